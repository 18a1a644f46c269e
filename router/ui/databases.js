// The Databases page: retention and placement, and on request the cardinality of one database.

import { messageOf, requestJson } from "./api.js";
import { card, pageHeading, paginate, table } from "./cards.js";
import { element, notice, update } from "./dom.js";
import { counted, formatCount } from "./format.js";

/** @typedef {{name: string, retention: string | null, placement: string, shard_by: string | null}} DatabaseRecord */

/**
 * @typedef {object} Cardinality
 * @property {number} series
 * @property {number} measurement_count
 * @property {number} tag_count
 * @property {{name: string, series: number}[]} measurements
 * @property {{measurement: string, name: string, values: number}[]} tags
 */

/** @typedef {{names: string[], count: number}} RankedCount */

/** @type {import("./cards.js").TableColumn<DatabaseRecord>[]} */
const COLUMNS = [
  { title: "Name", kind: "wrap", cell: ({ name }) => element("a", { href: link("explore", name) }, name) },
  { title: "Retention", cell: ({ retention }) => retention ?? "for ever" },
  { title: "Placement", cell: ({ placement }) => placement },
  { title: "Sharded by", cell: ({ shard_by: tag }) => (tag ? `tag ${tag}` : "series") },
  { title: "Cardinality", cell: ({ name }) => element("a", { href: link("databases", name) }, "Count series") },
];

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, parameters, signal) {
  const db = parameters.get("db");
  const back = db && element("a", { href: "#/databases" }, "All databases");
  const content = element("div", { class: "stack" }, element("p", { class: "empty" }, db ? "Counting…" : "Loading…"));
  root.className = "stack";
  root.append(pageHeading(db ? `Cardinality of ${db}` : "Databases", back), content);
  (db ? cardinality(db, signal) : databaseList(parameters, signal))
    .catch((error) => notice("danger", messageOf(error)))
    .then((loaded) => update(content, loaded));
}

/**
 * @param {URLSearchParams} parameters
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement>}
 */
async function databaseList(parameters, signal) {
  /** @type {{databases: DatabaseRecord[]}} */
  const { databases } = await requestJson("api/databases", { signal });
  if (databases.length === 0) {
    const command = element("code", {}, "meridian db create NAME");
    return element("p", { class: "card empty" }, "There is no database that you may see. Create one with ", command);
  }
  const { rows, footer } = paginate(databases, "#/databases", parameters);
  const remark = counted(databases.length, "retention policy", "retention policies");
  return card(
    "Retention and placement",
    remark,
    table(COLUMNS, rows, ({ name }) => name),
    footer,
  );
}

/**
 * @param {string} db
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement[]>}
 */
async function cardinality(db, signal) {
  /** @type {Cardinality} */
  const counts = await requestJson(`api/cardinality?${new URLSearchParams({ db })}`, { signal });
  if (counts.series === 0) return [element("p", { class: "card empty" }, "This database has no series.")];
  const measurements = counts.measurements.map(({ name, series }) => ({ names: [name], count: series }));
  const tags = counts.tags.map(({ measurement, name, values }) => ({ names: [name, measurement], count: values }));
  return [
    element("p", {}, `${formatCount(counts.series)} series in ${counted(counts.measurement_count, "measurement")}`),
    element(
      "div",
      { class: "columns" },
      ranking("Series per measurement", ["Measurement"], measurements, counts.measurement_count),
      ranking("Values per tag", ["Tag", "Measurement"], tags, counts.tag_count),
    ),
  ];
}

/**
 * @param {string} title
 * @param {string[]} nameTitles
 * @param {RankedCount[]} rows The largest first.
 * @param {number} total The number of rows with those that are left out.
 * @returns {HTMLElement}
 */
function ranking(title, nameTitles, rows, total) {
  const bar = { max: rows[0]?.count, "aria-hidden": "true" };
  /** @type {import("./cards.js").TableColumn<RankedCount>[]} */
  const columns = nameTitles.map((title, index) => ({ title, kind: "wrap", cell: ({ names }) => names[index] }));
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
 * @param {string} page
 * @param {string} db
 * @returns {string}
 */
function link(page, db) {
  return `#/${page}?${new URLSearchParams({ db })}`;
}
