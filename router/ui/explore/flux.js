// Flux as a `QueryLanguage`: its words, its requests, and its answers in annotated CSV.

import { CsvReader } from "./csv.js";
import { explained } from "./plan.js";
import { emptyResult, NUMERIC_TYPES, parseFloatCell } from "./result.js";
import { DOUBLE_QUOTED, quoted, tokenize, tokenPattern } from "./syntax.js";
import { toRfc3339 } from "./time.js";

/** @import { QueryRequest, SchemaColumn } from "./languages.js" */
/** @import { TimeRange } from "./time.js" */
/** @import { ResultCell, ResultSeries } from "./result.js" */

/** @typedef {{name: string, index: number, type: string, isKey: boolean, fallback: string}} FluxColumn */

export const TITLE = "Flux";
export const TOKENS = tokenPattern({
  comment: /\/\/[^\n]*/,
  string: DOUBLE_QUOTED,
  pattern: /\/(?<=[~=:,([]\s*\/)(?:[^/\\\n]|\\.)*\/?/,
  variable: /v\.\w*/,
});
export const WORDS = {
  variable: ["v.timeRangeStart", "v.timeRangeStop", "v.windowPeriod"],
  keyword: "and else exists false if import not option or return then true with".split(" "),
  function: `aggregateWindow bottom buckets count cumulativeSum derivative difference distinct drop fill filter first
    from group increase join keep last limit map max mean median min movingAverage pivot quantile range reduce rename
    sort spread stddev sum tail top union unique window yield`.split(/\s+/),
};
/** Orders columns: the time first, and last those that say least. All others have the rank 0. */
const COLUMN_RANKS = new Map(Object.entries({ _time: -1, _start: 1, _stop: 2, result: 3, table: 4 }));

/**
 * @param {string} name
 * @returns {string}
 */
export function quote(name) {
  return quoted(name).replaceAll("${", "\\${");
}

/**
 * @param {SchemaColumn} column
 * @param {string} [groupBy]
 * @returns {string}
 */
export function columnQuery({ database, measurement, name, type }, groupBy) {
  const field = type === "tag" ? "" : ` and r._field == ${quote(name)}`;
  const steps = [
    `from(bucket: ${quote(database)})`,
    "range(start: v.timeRangeStart, stop: v.timeRangeStop)",
    `filter(fn: (r) => r._measurement == ${quote(measurement)}${field})`,
  ];
  if (type === "tag") {
    steps.push("first()", `keep(columns: [${quote(name)}])`, "group()", `distinct(column: ${quote(name)})`);
  } else if (NUMERIC_TYPES.includes(type)) {
    steps.push(`group(columns: ["_field"${groupBy ? `, ${quote(groupBy)}` : ""}])`);
    steps.push("aggregateWindow(every: v.windowPeriod, fn: mean, createEmpty: false)");
  } else {
    steps.push("group()", 'top(n: 1000, columns: ["_time"])');
  }
  return steps.join("\n  |> ");
}

/**
 * @param {string} text
 * @param {string} _database A program names its buckets itself.
 * @param {TimeRange} range
 * @param {string} [view]
 * @returns {QueryRequest}
 */
export function prepare(text, _database, range, view) {
  const tokens = tokenize(text, TOKENS).map((token) => token.text);
  // The option in `extern` would override a program's own.
  const hasOwnOption = tokens.some((token, index) => token === "option" && tokens[index + 1] === "v");
  const used = hasOwnOption ? [] : WORDS.variable.filter((variable) => tokens.includes(variable));
  const dialect = { annotations: ["datatype", "group", "default"] };
  const json = JSON.stringify({ query: text, dialect, extern: used.length > 0 ? rangeOption(range) : undefined });
  const query = {
    path: "api/v2/query?read_only=true",
    body: new Blob([json], { type: "application/json" }),
    decoder: new FluxDecoder(),
    substitution: { text, replaced: [] },
    usesRange: used.includes("v.timeRangeStart"),
    usesStep: used.includes("v.windowPeriod"),
  };
  // An explanation writes nothing.
  if (view === "plan") return explained(query);
  return mayWrite(tokens) ? { ...query, change: { statements: [text], path: "api/v2/query" } } : query;
}

/**
 * Decides if a program needs a confirmation. The guard against writes is the router's `read_only`, not this.
 * @param {string[]} tokens
 * @returns {boolean}
 */
function mayWrite(tokens) {
  // A parameter or a column may have such a name, too.
  const isFunction = (/** @type {number} */ at) =>
    tokens[at + 1] === "(" || (tokens[at - 1] !== "." && tokens[at + 1] !== ":");
  return tokens.some((token, at) => (token === "to" || token === "wideTo") && isFunction(at));
}

/**
 * @param {TimeRange} range
 * @returns {object} The syntax tree of `option v = {…}`.
 */
function rangeOption({ startMs, endMs, windowMs }) {
  const properties = Object.entries({
    timeRangeStart: { type: "DateTimeLiteral", value: toRfc3339(startMs) },
    timeRangeStop: { type: "DateTimeLiteral", value: toRfc3339(endMs) },
    windowPeriod: { type: "DurationLiteral", values: [{ magnitude: windowMs, unit: "ms" }] },
  }).map(([name, value]) => ({ type: "Property", key: { type: "Identifier", name }, value }));
  const init = { type: "ObjectExpression", properties };
  const assignment = { type: "VariableAssignment", id: { type: "Identifier", name: "v" }, init };
  return { type: "File", body: [{ type: "OptionStatement", assignment }] };
}

/** Decodes blocks of annotations, a header and rows. An empty line ends each block. */
class FluxDecoder {
  result = emptyResult();
  #reader = new CsvReader();
  /** @type {Map<string, string[]>} */
  #annotations = new Map();
  /** @type {{values: FluxColumn[], key: FluxColumn[], isError: boolean} | null} */
  #header = null;
  #tableId = "";

  /** @param {string} text */
  push(text) {
    for (const record of this.#reader.push(text)) {
      if (record.length === 1 && !record[0]) this.#endBlock();
      else if (record[0]) this.#annotations.set(record[0], record);
      else if (!this.#header) this.#readHeader(record);
      else if (this.#header.isError) this.result.error = record[1];
      else this.#readRow(record, this.#header.values, this.#header.key);
    }
  }

  /** @returns {boolean} */
  finish() {
    return !this.#reader.isInRecord && this.#annotations.size === 0;
  }

  #endBlock() {
    this.#annotations.clear();
    this.#header = null;
    this.#tableId = "";
  }

  /** @param {string[]} names */
  #readHeader(names) {
    const [, ...columns] = names.map((name, index) => ({
      name,
      index,
      type: this.#annotations.get("#datatype")?.[index] ?? "string",
      isKey: index <= 2 || this.#annotations.get("#group")?.[index] === "true",
      fallback: this.#annotations.get("#default")?.[index] ?? "",
    }));
    columns.sort((a, b) => (COLUMN_RANKS.get(a.name) ?? 0) - (COLUMN_RANKS.get(b.name) ?? 0));
    const values = columns.filter(({ isKey }) => !isKey);
    this.#header = { values, key: columns.filter(({ isKey }) => isKey), isError: names[1] === "error" };
  }

  /**
   * @param {string[]} record
   * @param {FluxColumn[]} values
   * @param {FluxColumn[]} key
   */
  #readRow(record, values, key) {
    const tableId = `${record[1]},${record[2]}`;
    if (tableId !== this.#tableId) this.result.series.push(startSeries(record, values, key));
    this.#tableId = tableId;
    this.result.series.at(-1)?.rows.push(values.map((column) => readCell(record, column)));
  }
}

/**
 * @param {string[]} record
 * @param {FluxColumn[]} values
 * @param {FluxColumn[]} key
 * @returns {ResultSeries}
 */
function startSeries(record, values, key) {
  const columns = [...values, ...key];
  const times = columns.filter(({ type }) => type.startsWith("dateTime"));
  const named = key.filter((column) => column.name !== "table" && !times.includes(column));
  return {
    columns: columns.map(({ name }) => name),
    rows: [],
    key: key.map((column) => readCell(record, column)),
    timeColumns: times.map((column) => columns.indexOf(column)),
    labels: named.map(
      (column) => (/^_|^result$/.test(column.name) ? "" : `${column.name}=`) + readCell(record, column),
    ),
  };
}

/**
 * @param {string[]} record
 * @param {FluxColumn} column
 * @returns {ResultCell}
 */
function readCell(record, { index, type, fallback }) {
  const text = record[index] || fallback;
  if (text === "") return type === "string" ? "" : null;
  if (type === "long" || type === "unsignedLong") return BigInt(text);
  return type === "double" ? parseFloatCell(text) : text;
}
