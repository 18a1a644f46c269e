// InfluxQL as a `QueryLanguage`: its words, its requests, and its answers in chunks of JSON.

import { parseExact, parsePrefix } from "./json.js";
import { explained } from "./plan.js";
import { emptyResult, NUMERIC_TYPES } from "./result.js";
import { DOUBLE_QUOTED, quoted, SINGLE_QUOTED, substitute, tokenize, tokenPattern, unquoted } from "./syntax.js";
import { toRfc3339 } from "./time.js";

/** @import { InfluxqlSeries } from "../api.js" */
/** @import { QueryRequest, SchemaColumn } from "./languages.js" */
/** @import { TimeRange } from "./time.js" */

export const TITLE = "InfluxQL";
export const TOKENS = tokenPattern({
  comment: /--[^\n]*|\/\*.*?(?:\*\/|$)/,
  name: DOUBLE_QUOTED,
  string: SINGLE_QUOTED,
  pattern: /\/(?<=(?:[~=,.(]|\b(?:from|by|select|where|and|or))\s*\/)(?:[^/\\]|\\.)*\/?/,
  variable: /\$\w*/,
});
export const WORDS = {
  variable: ["$timeFilter", "$__interval"],
  keyword: `SELECT FROM WHERE GROUP ORDER BY AND OR AS ASC DESC LIMIT OFFSET SLIMIT SOFFSET SHOW DATABASES MEASUREMENTS
    SERIES FIELD TAG KEY KEYS VALUES WITH ON IN CARDINALITY RETENTION POLICIES QUERIES CREATE ALTER DROP DELETE KILL
    DATABASE MEASUREMENT POLICY DURATION QUERY`.split(/\s+/),
  function: `abs bottom ceil count cumulative_sum derivative difference distinct elapsed fill first floor integral last
    max mean median min mode moving_average non_negative_derivative non_negative_difference now percentile round sample
    spread sqrt stddev sum time top tz`.split(/\s+/),
};

/**
 * @param {string} name
 * @param {string} [kind]
 * @returns {string}
 */
export function quote(name, kind) {
  return quoted(name, kind === "value" ? "'" : '"');
}

/**
 * @param {SchemaColumn} column
 * @param {string} [groupBy]
 * @returns {string}
 */
export function columnQuery({ measurement, name, type }, groupBy) {
  const from = `FROM ${quote(measurement)}`;
  if (type === "tag") return `SHOW TAG VALUES ${from} WITH KEY = ${quote(name)}`;
  if (!NUMERIC_TYPES.includes(type)) {
    return `SELECT ${quote(name)}, *::tag ${from}\nWHERE $timeFilter\nORDER BY time DESC LIMIT 1000`;
  }
  const groups = `time($__interval)${groupBy ? `, ${quote(groupBy)}` : ""}`;
  const [mean, min, max] = ["mean", "min", "max"].map(
    (call) => `${call}(${quote(name)}) AS ${quote(`${call} ${name}`)}`,
  );
  return `SELECT ${mean},\n  ${min}, ${max}\n${from} WHERE $timeFilter GROUP BY ${groups} fill(none)`;
}

/**
 * @param {string} text
 * @param {string} database
 * @param {TimeRange} [range]
 * @param {string} [view]
 * @returns {QueryRequest}
 */
export function prepare(text, database, range, view) {
  // Spaces keep the positions of errors.
  const statement = text.replace(/^\s*explain(\s+analyze)?\b/i, (words) => words.replace(/\S/g, " "));
  const substitution = substitute(statement, TOKENS, range ? variables(range) : {});
  const statements = changingStatements(substitution.text);
  const query = {
    path: "query?read_only=true",
    body: new URLSearchParams({ q: substitution.text, db: database, chunked: "true", chunk_size: "2000" }),
    decoder: new InfluxqlDecoder(columnTitles(statement)),
    substitution,
    usesRange: substitution.replaced.some(({ token }) => token.text === "$timeFilter"),
    usesStep: substitution.replaced.some(({ token }) => token.text.endsWith("interval")),
    change: statements.length > 0 ? { statements, path: "query" } : undefined,
  };
  // EXPLAIN never makes a change: the router rejects the statement.
  return statement !== text || (view === "plan" && !query.change) ? { ...explained(query), change: undefined } : query;
}

/**
 * @param {TimeRange} range
 * @returns {Record<string, string>}
 */
function variables({ startMs, endMs, windowMs }) {
  const $timeFilter = `(time >= '${toRfc3339(startMs)}' AND time < '${toRfc3339(endMs)}')`;
  return { $timeFilter, $__interval: `${windowMs}ms`, $interval: `${windowMs}ms` };
}

/**
 * InfluxQL calls the column of `mean(kwh)` just `mean`.
 * @param {string} text
 * @returns {Map<string, string>} Titles such as `mean kwh`, for the functions that are called once, on a plain field.
 */
function columnTitles(text) {
  const words = tokenize(text, TOKENS).map((token) => token.text);
  const calls = [...words.keys()].filter((at) => words[at + 1] === "(");
  const titles = new Map();
  for (const [name, [at, ...others]] of Map.groupBy(calls, (at) => words[at].toLowerCase())) {
    const isPlain = /^(select|,)$/i.test(words[at - 1]) && /^\)(from|,)$/i.test(words[at + 3] + words[at + 4]);
    if (isPlain && others.length === 0) titles.set(name, `${name} ${unquoted(words[at + 2])}`);
  }
  return titles;
}

/**
 * Finds the statements that need a confirmation. The guard against changes is the router's `read_only`, not this.
 * @param {string} text
 * @returns {string[]}
 */
function changingStatements(text) {
  const tokens = tokenize(text, TOKENS).filter(({ kind }) => kind !== "comment");
  const statements = [{ text: "", hasInto: false }];
  for (const [index, token] of tokens.entries()) {
    const statement = statements[statements.length - 1];
    if (token.text === ";") statements.push({ text: "", hasInto: false });
    else statement.text += (tokens[index - 1]?.end < token.start ? " " : "") + token.text;
    // INTO is reserved, so a name like it has quotes.
    statement.hasInto ||= token.text.toLowerCase() === "into";
  }
  return statements
    .filter(({ text, hasInto }) => /^ ?(alter|create|delete|drop|kill)\b/i.test(text) || hasInto)
    .map(({ text }) => text.trim());
}

/** Decodes one JSON document from each line. A series may go on over several of them. */
class InfluxqlDecoder {
  result = emptyResult();
  #line = "";
  #expectsMore = true;
  #isDamaged = false;
  #continuesSeries = false;
  #titles;

  /** @param {Map<string, string>} titles */
  constructor(titles) {
    this.#titles = titles;
  }

  /** @param {string} text */
  push(text) {
    const [first, ...others] = text.split("\n");
    this.#line += first;
    for (const next of others) {
      this.#decodeLine();
      this.#line = next;
    }
  }

  /** @returns {boolean} */
  finish() {
    this.#decodeLine();
    return !this.#expectsMore && !this.#isDamaged;
  }

  #decodeLine() {
    if (!this.#line.trim()) return;
    const whole = parseExact(this.#line);
    const chunk = whole ?? parsePrefix(this.#line, "],[", "]]}]}]}");
    this.#isDamaged ||= !whole;
    this.#expectsMore = false;
    this.result.error ||= chunk?.error ?? "";
    for (const { series = [], messages = [], error = "", partial = false } of chunk?.results ?? []) {
      for (const each of series) this.#addSeries(each);
      for (const { text } of messages) this.result.warnings.push(text);
      this.result.error ||= error;
      this.#expectsMore = partial;
    }
  }

  /** @param {InfluxqlSeries & {partial?: boolean}} series */
  #addSeries({ name = "", tags = {}, columns, values = [], partial = false }) {
    if (this.#continuesSeries) {
      this.result.series.at(-1)?.rows.push(...values);
    } else {
      const key = Object.entries(tags);
      const labels = [name, ...key.map((tag) => tag.join("="))];
      // Lists of databases and of measurements have a title in place of a measurement.
      if (name && columns[0] !== "name") key.push(["measurement", name]);
      this.result.series.push({
        columns: [...columns, ...key.map(([column]) => column)],
        rows: values,
        key: key.map(([, value]) => value),
        timeColumns: columns[0] === "time" ? [0] : [],
        labels,
        titles: columns.map((column) => this.#titles.get(column) ?? column),
      });
    }
    this.#continuesSeries = partial;
  }
}
