// PromQL as a `QueryLanguage`: its words, its requests, and its answers in Prometheus' JSON.

import { parseExact, parsePrefix } from "./json.js";
import { explained } from "./plan.js";
import { emptyResult, parseFloatCell } from "./result.js";
import { DOUBLE_QUOTED, quoted, SINGLE_QUOTED, substitute, tokenize, tokenPattern } from "./syntax.js";
import { toRfc3339 } from "./time.js";

/** @import { QueryRequest, SchemaColumn } from "./languages.js" */
/** @import { TimeRange } from "./time.js" */

export const TITLE = "PromQL";
export const TOKENS = tokenPattern({
  comment: /#[^\n]*/,
  string: new RegExp(`${DOUBLE_QUOTED.source}|${SINGLE_QUOTED.source}|\`[^\`]*\`?`),
  variable: /\$\w*/,
  word: /[\p{L}_][\p{L}\p{N}_:]*/u,
});
export const WORDS = {
  variable: ["$__interval", "$__range"],
  keyword:
    `and atan2 avg bool bottomk by count count_values group group_left group_right ignoring inf max min nan offset
    on or quantile stddev stdvar sum topk unless without`.split(/\s+/),
  function: `abs absent avg_over_time ceil changes clamp count_over_time delta deriv floor histogram_quantile increase
    irate label_join label_replace last_over_time max_over_time min_over_time predict_linear quantile_over_time rate
    resets round scalar sort sort_desc sum_over_time time timestamp vector`.split(/\s+/),
};

/**
 * @param {string} name
 * @param {string} kind
 * @returns {string}
 */
export function quote(name, kind) {
  if (kind !== "metric") return kind === "tag" && /^[a-z_]\w*$/i.test(name) ? name : quoted(name);
  return /^[a-z_][\w:]*$/i.test(name) && !WORDS.keyword.includes(name.toLowerCase()) ? name : `{${quoted(name)}}`;
}

/**
 * @param {SchemaColumn} field
 * @returns {string}
 */
export function metricName({ measurement, name }) {
  return name === "value" ? measurement : `${measurement}_${name}`;
}

/**
 * @param {SchemaColumn} column
 * @param {string} [groupBy]
 * @returns {string}
 */
export function columnQuery(column, groupBy) {
  const metric = metricName(column);
  const selector = quote(metric, "metric");
  const label = metric.endsWith("_bucket") ? "le" : groupBy;
  const by = label ? ` by (${quote(label, "tag")}) ` : "";
  if (column.type === "boolean") return selector;
  const isCounter = column.name === "value" && /_(total|count|sum|bucket)$/.test(metric);
  return isCounter ? `sum${by}(rate(${selector}[5m]))` : `avg${by}(${selector})`;
}

/**
 * @param {string} text
 * @param {string} database
 * @param {TimeRange} range
 * @param {string} [view] A table has one row for each series, with its value at the end of the range.
 * @returns {QueryRequest}
 */
export function prepare(text, database, { startMs, endMs, windowMs }, view) {
  const substitution = substitute(text, TOKENS, { $__interval: `${windowMs}ms`, $__range: `${endMs - startMs}ms` });
  // Only an instant query can return the raw samples of a range selector, such as `up[5m]`.
  const isRaw = tokenize(text, TOKENS).findLast((token) => [")", "]"].includes(token.text))?.text === "]";
  const isInstant = isRaw || view === "table";
  const query = substitution.text;
  const end = toRfc3339(endMs);
  // The last step falls on the end, so that it has the newest sample.
  const start = toRfc3339(startMs + ((endMs - startMs) % windowMs));
  const prefix = database && `prometheus/${encodeURIComponent(database)}/`;
  const request = {
    path: `${prefix}api/v1/${isInstant ? "query" : "query_range"}`,
    body: new URLSearchParams(isInstant ? { query, time: end } : { query, start, end, step: `${windowMs}ms` }),
    decoder: new PromqlDecoder(isInstant ? undefined : windowMs),
    substitution,
    usesRange: !isRaw,
    usesStep: !isInstant,
  };
  return view === "plan" ? explained(request) : request;
}

/** @typedef {{count: string, sum: string, buckets?: [rule: number, lower: string, upper: string, count: string][]}} NativeHistogram */

/**
 * @typedef {object} PromqlSeries
 * @property {Record<string, string>} metric
 * @property {[number, string]} [value]
 * @property {[number, string][]} [values]
 * @property {[number, NativeHistogram]} [histogram]
 * @property {[number, NativeHistogram][]} [histograms]
 */

/** Decodes a matrix into a series for each of its own, and any other result into one table. */
class PromqlDecoder {
  result = emptyResult();
  #text = "";
  #stepMs;

  /** @param {number | undefined} stepMs */
  constructor(stepMs) {
    this.#stepMs = stepMs;
  }

  /** @param {string} text */
  push(text) {
    this.#text += text;
  }

  /** @returns {boolean} */
  finish() {
    const whole = parseExact(this.#text);
    const answer = whole ?? parsePrefix(this.#text, '"],[', '"]]}]}}') ?? parsePrefix(this.#text, "]]},{", "]]}]}}");
    this.#text = "";
    this.result.warnings.push(...(answer?.warnings ?? []), ...(answer?.infos ?? []));
    const { resultType, result = [] } = answer?.data ?? {};
    if (resultType === "matrix") for (const series of result) this.#addSeries(series);
    else if (resultType === "vector") this.#addTable(result);
    else if (resultType === "scalar") this.#addTable([{ metric: {}, value: result }]);
    else if (resultType)
      this.result.series.push({ columns: ["value"], rows: [[result[1]]], key: [], timeColumns: [], labels: [] });
    return whole !== undefined;
  }

  /** @param {PromqlSeries} series */
  #addSeries({ metric: { __name__: name = "", ...labels }, values, histograms }) {
    const pairs = Object.entries(labels).map(([label, value]) => `${quote(label, "tag")}=${quoted(value)}`);
    const shared = {
      key: [`${name}{${pairs.join(", ")}}`],
      timeColumns: [0],
      labels: [name, ...pairs],
      stepMs: this.#stepMs,
    };
    if (values) {
      const rows = values.map(([seconds, value]) => [toRfc3339(toMs(seconds)), parseFloatCell(value)]);
      this.result.series.push({ ...shared, columns: ["time", "value", "series"], rows });
    }
    if (histograms) {
      const rows = histograms.map(([seconds, { count, sum }]) => [
        toRfc3339(toMs(seconds)),
        ...[count, sum].map(parseFloatCell),
      ]);
      const buckets = histograms.flatMap(([seconds, histogram]) =>
        (histogram.buckets ?? []).map(
          ([, , upper, count]) =>
            /** @type {[number, number, number]} */ ([parseFloatCell(upper), toMs(seconds), parseFloatCell(count)]),
        ),
      );
      this.result.series.push({ ...shared, columns: ["time", "count", "sum", "series"], rows, buckets });
    }
  }

  /** @param {PromqlSeries[]} all */
  #addTable(all) {
    const labels = [...new Set(all.flatMap(({ metric }) => Object.keys(metric)))].sort();
    const rows = all.map(({ metric, value, histogram }) => [
      ...labels.map((label) => (Object.hasOwn(metric, label) ? metric[label] : "")),
      value ? parseFloatCell(value[1]) : `count ${histogram?.[1].count}, sum ${histogram?.[1].sum}`,
    ]);
    if (rows.length > 0)
      this.result.series.push({ columns: [...labels, "value"], rows, key: [], timeColumns: [], labels: [] });
  }
}

/**
 * @param {number} seconds
 * @returns {number}
 */
function toMs(seconds) {
  return Math.round(seconds * 1000);
}
