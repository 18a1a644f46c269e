// Ranks what causes the series of one database: its tags, or the labels of the series that match a selector.

import { requestJson } from "./api.js";
import { card, pageHeading, table } from "./cards.js";
import { element, update } from "./dom.js";
import { counted, formatCount } from "./format.js";
import { textInput } from "./forms.js";
import { failureNotice } from "./management.js";

/**
 * @typedef {object} Cardinality
 * @property {number} series
 * @property {number} measurement_count
 * @property {number} tag_count
 * @property {{name: string, series: number}[]} measurements
 * @property {{measurement: string, name: string, values: number}[]} tags
 */

/**
 * @typedef {object} RankedCount
 * @property {string[]} names
 * @property {number} count
 * @property {string} match A selector of its series.
 */

/** The length of each list of labels. */
const LIMIT = 20;

/**
 * @param {HTMLElement} root
 * @param {string} db
 * @param {string} match A selector, which is empty for all series.
 * @param {AbortSignal} signal
 */
export function mountCardinality(root, db, match, signal) {
  const content = element("div", { class: "stack" }, element("p", { class: "empty" }, "Counting…"));
  root.className = "stack";
  root.append(
    pageHeading(`Cardinality of ${db}`, element("a", { href: link(db) }, "All measurements")),
    selectorForm(db, match),
    content,
  );
  labels(db, match, signal)
    .catch(failureNotice)
    .then((loaded) => update(content, loaded));
}

/**
 * @param {string} db
 * @param {string} match
 * @returns {HTMLElement}
 */
export function selectorForm(db, match) {
  const input = textInput("Selector", { value: match, size: 48, placeholder: '{job="api"}, or empty for all' });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    location.hash = link(db, input.value.trim());
  };
  return element("form", { class: "row", onsubmit }, input, element("button", {}, "Count labels"));
}

/**
 * @param {string} db
 * @param {Cardinality} counts
 * @returns {HTMLElement}
 */
export function tagRanking(db, counts) {
  const tags = counts.tags.slice(0, LIMIT).map(({ measurement, name, values }) => ({
    names: [name, measurement],
    count: values,
    match: selector(name, "!=", ""),
  }));
  return ranking(db, "Values per tag", ["Tag", "Measurement"], tags, counts.tag_count);
}

/**
 * @param {string} db
 * @param {string} measurement
 * @returns {string} A link to the counts of its labels.
 */
export function labelsLink(db, measurement) {
  return link(db, selector("__name__", "=", measurement));
}

/**
 * @param {string} db
 * @param {string} match
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement[]>}
 */
async function labels(db, match, signal) {
  const parameters = new URLSearchParams({ limit: String(LIMIT), ...(match && { "match[]": match }) });
  const { data } = await requestJson(`prometheus/${encodeURIComponent(db)}/api/v1/status/tsdb?${parameters}`, {
    signal,
  });
  const { numSeries, numLabelPairs } = data.headStats;
  if (numSeries === 0) return [element("p", { class: "card empty" }, "No series matches.")];
  const rows = (/** @type {string} */ list, /** @type {(name: string) => string} */ selectorOf) =>
    /** @type {{name: string, value: number}[]} */ (data[list]).map(({ name, value }) => ({
      names: [name],
      count: value,
      match: selectorOf(name),
    }));
  const ofMetric = (/** @type {string} */ name) => selector("__name__", "=", name);
  const ofLabel = (/** @type {string} */ name) => selector(name, "!=", "");
  const ofPair = (/** @type {string} */ pair) =>
    selector(pair.slice(0, pair.indexOf("=")), "=", pair.slice(pair.indexOf("=") + 1));
  return [
    element("p", {}, `${formatCount(numSeries)} series with ${counted(numLabelPairs, "label value")}`),
    element(
      "div",
      { class: "columns" },
      ranking(db, "Series per metric", ["Metric"], rows("seriesCountByMetricName", ofMetric)),
      ranking(db, "Values per label", ["Label"], rows("labelValueCountByLabelName", ofLabel)),
    ),
    element(
      "div",
      { class: "columns" },
      ranking(db, "Series per label value", ["Value"], rows("seriesCountByLabelValuePair", ofPair), numLabelPairs),
      ranking(db, "Bytes per label", ["Label"], rows("memoryInBytesByLabelName", ofLabel)),
    ),
  ];
}

/**
 * @param {string} db
 * @param {string} title
 * @param {string[]} nameTitles
 * @param {RankedCount[]} rows The largest first.
 * @param {number} total The number of rows with those that are left out, if that is known.
 * @returns {HTMLElement}
 */
function ranking(db, title, nameTitles, rows, total = 0) {
  const bar = { max: rows[0]?.count, "aria-hidden": "true" };
  /** @type {import("./cards.js").TableColumn<RankedCount>[]} */
  const columns = nameTitles.map((title, index) => ({
    title,
    kind: "wrap",
    cell: ({ names, match }) => (index > 0 ? names[index] : element("a", { href: link(db, match) }, names[0])),
  }));
  columns.push({
    title: "Count",
    kind: "number",
    cell: ({ count }) => [formatCount(count), element("progress", { ...bar, value: count })],
  });
  const remark = rows.length < total && `the largest ${formatCount(rows.length)} of ${formatCount(total)}`;
  return card(
    title,
    remark,
    table(columns, rows, ({ names }) => names.join()),
  );
}

/**
 * @param {string} label
 * @param {string} operator
 * @param {string} value
 * @returns {string}
 */
function selector(label, operator, value) {
  return `{${/^[A-Za-z_]\w*$/.test(label) ? label : JSON.stringify(label)}${operator}${JSON.stringify(value)}}`;
}

/**
 * @param {string} db
 * @param {string} [match]
 * @returns {string}
 */
function link(db, match) {
  return `#/databases?${new URLSearchParams(match === undefined ? { db } : { db, match })}`;
}
