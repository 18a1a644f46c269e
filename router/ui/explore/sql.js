// SQL as a `QueryLanguage`: its words, its requests, and its answers in lines of JSON.

import { parseExact } from "./json.js";
import { emptyResult, isNumber, NUMERIC_TYPES } from "./result.js";
import { substitute, tokenize, tokenPattern } from "./syntax.js";
import { toRfc3339 } from "./time.js";

/** @import { QueryRequest, SchemaColumn } from "./languages.js" */
/** @import { ResultCell, ResultSeries } from "./result.js" */
/** @import { TimeRange } from "./time.js" */

export const TITLE = "SQL";
export const TOKENS = tokenPattern({
  comment: /--[^\n]*|\/\*.*?(?:\*\/|$)/,
  name: /"(?:[^"]|"")*"?/,
  string: /'(?:[^']|'')*'?/,
  variable: /\$\w*/,
});
export const WORDS = {
  variable: ["$timeFilter", "$__interval"],
  keyword: `SELECT DISTINCT FROM WHERE GROUP ORDER BY HAVING AND OR NOT IN IS NULL LIKE BETWEEN AS ASC DESC LIMIT OFFSET
    JOIN LEFT ASOF ON USING WITH UNION ALL CASE WHEN THEN ELSE END OVER PARTITION INTERVAL EXPLAIN SHOW TABLES COLUMNS
    INSERT INTO VALUES DELETE`.split(/\s+/),
  function: `abs anomaly_score avg coalesce count date_bin date_trunc epoch_ns first forecast interpolate lag last lead
    locf max median min now round row_number stddev sum time_bucket time_bucket_gapfill unnest`.split(/\s+/),
};

const INSTANT = /^\d{4}-\d\d-\d\dT[\d:.]+Z$/;
/** A key with its colon, or a string. Keys give way to a list, which keeps their order and their long integers. */
const KEY_OR_STRING = /([{,])("[^"\\]*(?:\\.[^"\\]*)*"):|"[^"\\]*(?:\\.[^"\\]*)*"|[{}]/g;
/** With more combinations of texts, the rows stay in their order, and are not told apart as lines. */
const SERIES_MAX = 1000;

/**
 * @param {string} name
 * @param {string} [kind]
 * @returns {string}
 */
export function quote(name, kind) {
  const mark = kind === "value" ? "'" : '"';
  return mark + name.replaceAll(mark, mark + mark) + mark;
}

/**
 * @param {SchemaColumn} column
 * @param {string} [groupBy]
 * @returns {string}
 */
export function columnQuery({ measurement, name, type }, groupBy) {
  const from = `FROM ${quote(measurement)}`;
  if (type === "tag") return `SELECT DISTINCT ${quote(name)} ${from} ORDER BY 1`;
  if (!NUMERIC_TYPES.includes(type)) return `SELECT * ${from}\nWHERE $timeFilter\nORDER BY time DESC LIMIT 1000`;
  const [tag, groups] = groupBy ? [`${quote(groupBy)}, `, "1, 2"] : ["", "1"];
  const columns = `${tag}time_bucket($__interval, time) AS time, avg(${quote(name)}) AS ${quote(`mean ${name}`)}`;
  const extremes = ["min", "max"].map((end) => `${end}(${quote(name)}) AS ${quote(`${end} ${name}`)}`).join(", ");
  return `SELECT ${columns},\n  ${extremes}\n${from} WHERE $timeFilter GROUP BY ${groups} ORDER BY ${groups}`;
}

/**
 * @param {string} text
 * @param {string} database
 * @param {TimeRange} range
 * @param {string} [view]
 * @returns {QueryRequest}
 */
export function prepare(text, database, { startMs, endMs, windowMs }, view) {
  const substitution = substitute(text, TOKENS, {
    $timeFilter: `(time >= '${toRfc3339(startMs)}' AND time < '${toRfc3339(endMs)}')`,
    $__interval: `INTERVAL '${windowMs} milliseconds'`,
  });
  const first = tokenize(text, TOKENS).find(({ kind }) => kind !== "comment");
  const isChange = /^(create|delete|drop|insert|kill)$/i.test(first?.text ?? "");
  const isExplain = /^explain$/i.test(first?.text ?? "");
  const isPlan = isExplain || (view === "plan" && !isChange);
  if (isPlan && !isExplain) {
    substitution.text = `EXPLAIN ${substitution.text}`;
    substitution.replaced.unshift({ token: { kind: "word", text: "", start: 0, end: 0 }, value: "EXPLAIN " });
  }
  const json = JSON.stringify({ db: database, q: substitution.text, format: "jsonl" });
  return {
    path: "api/v3/query_sql?read_only=true",
    body: new Blob([json], { type: "application/json" }),
    decoder: new SqlDecoder(isPlan),
    substitution,
    usesRange: substitution.replaced.some(({ token }) => token.text === "$timeFilter"),
    usesStep: substitution.replaced.some(({ token }) => token.text === "$__interval"),
    change: isChange ? { statements: [substitution.text.trim()], path: "api/v3/query_sql" } : undefined,
  };
}

/** Decodes one row from each line. An answer that breaks off ends with a line of text. */
class SqlDecoder {
  result = emptyResult();
  #line = "";
  /** @type {string[]} */
  #columns = [];
  /** @type {ResultCell[][]} */
  #rows = [];
  #isPlan;

  /** @param {boolean} isPlan */
  constructor(isPlan) {
    this.#isPlan = isPlan;
  }

  /** @param {string} text */
  push(text) {
    const lines = (this.#line + text).split("\n");
    this.#line = lines.pop() ?? "";
    for (const line of lines.filter(Boolean)) {
      const pairs = line.startsWith("{") ? parseExact(asLists(line)) : undefined;
      if (!Array.isArray(pairs)) this.result.error ||= line;
      else this.#addRow(pairs);
    }
  }

  /** @returns {boolean} */
  finish() {
    if (this.#isPlan) this.result.plan = this.#rows.map((row) => row.at(-1)).join("\n");
    else this.result.series = toSeries(this.#columns, this.#rows);
    return this.#line === "";
  }

  /** @param {any[]} pairs Names and values in turn. */
  #addRow(pairs) {
    if (this.#rows.length === 0) this.#columns = pairs.filter((_, index) => index % 2 === 0);
    const values = pairs.filter((_, index) => index % 2 === 1);
    this.#rows.push(values.map((value) => (Array.isArray(value) ? `[${value.join(", ")}]` : value)));
  }
}

/**
 * @param {string} json
 * @returns {string} The same with each object as a list of its names and values.
 */
function asLists(json) {
  return json.replace(KEY_OR_STRING, (token, before, key) => {
    if (key) return `${before === "{" ? "[" : ","}${key},`;
    return { "{": "[", "}": "]" }[token] ?? token;
  });
}

/**
 * Makes a series of the rows with the same texts, so that a chart has a line for each. The table keeps the order of the
 * answer, so rows that take turns stay one series, with `parts` for the chart.
 * @param {string[]} columns
 * @param {ResultCell[][]} rows
 * @returns {ResultSeries[]}
 */
function toSeries(columns, rows) {
  const samples = columns.map((_, column) => rows.find((row) => row[column] !== null)?.[column] ?? null);
  const places = [...columns.keys()];
  const timeColumns = places.filter((column) =>
    rows.every((row) => INSTANT.test(String(row[column] ?? samples[column]))),
  );
  const texts = places.filter((column) => typeof samples[column] === "string" && !timeColumns.includes(column));
  const whole = { columns, rows, key: [], timeColumns, labels: [] };
  if (rows.length === 0) return [];
  if (timeColumns.length === 0 || !samples.some(isNumber)) return [whole];
  /** @type {Map<string, ResultSeries>} */
  const series = new Map();
  let last = "";
  let takeTurns = false;
  for (const row of rows) {
    const labels = texts.map((column) => `${columns[column]}=${row[column] ?? ""}`);
    const name = JSON.stringify(labels);
    if (series.size > SERIES_MAX) return [whole];
    takeTurns ||= name !== last && series.has(name);
    if (!series.has(name)) series.set(name, { ...whole, rows: [], labels });
    series.get(name)?.rows.push(row);
    last = name;
  }
  if (!takeTurns) return [...series.values()];
  // If no time repeats, the texts may be remarks on the rows of one series.
  const repeatsTimes = new Set(rows.map((row) => row[timeColumns[0]])).size < rows.length;
  return [repeatsTimes ? { ...whole, parts: [...series.values()] } : whole];
}
