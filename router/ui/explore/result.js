// The result of a query in any language, and its forms as tables and as the lines of a chart.

import { valueExtent } from "../chart/series.js";
import { inZone } from "./time.js";

/** @typedef {string | number | bigint | boolean | null} ResultCell */

/**
 * @typedef {object} ResultSeries
 * @property {string[]} columns The names of the cells of a row, followed by those of `key`.
 * @property {ResultCell[][]} rows
 * @property {ResultCell[]} key Cells that all rows share, such as tags.
 * @property {number[]} timeColumns These hold RFC 3339 in UTC. The first is the axis of a chart.
 * @property {string[]} labels Parts of the name in a legend.
 * @property {string[]} [titles] Names of the columns for a chart, where those say more.
 * @property {ResultSeries[]} [parts] The same rows, divided into the lines of a chart.
 * @property {number} [stepMs] The distance between rows, if that is fixed.
 * @property {[upperBound: number, timeMs: number, count: number][]} [buckets] Those of native histograms.
 */

/** @typedef {{series: ResultSeries[], warnings: string[], error: string, plan?: string}} QueryResult */

/**
 * Decodes an answer as it arrives. `finish` keeps the whole rows of a cut-off answer, and returns false for one.
 * @typedef {{result: QueryResult, push(text: string): void, finish(): boolean}} ResultDecoder
 */

/** @typedef {{series: ResultSeries, column: number, band?: number[], names: string[]}} DrawnColumn */
/** @typedef {{columns: string[], rows: ResultCell[][]}} ResultTable */
/** @typedef {{times: number[], rows: (ResultCell[] | null)[]}} TimeAxis Rows by ascending time. Null is a gap. */

export const NUMERIC_TYPES = ["float", "integer", "unsigned"];
export const LINES_MAX = 100;
/** A pause breaks a line if it is this many times as long as the distances before and after it. */
const GAP_FACTOR = 10;
/** With more rows than the chart has pixels, a line that jumps up and down is a block of stripes. */
const ZIGZAG_ROWS_MIN = 1000;

/** @returns {QueryResult} */
export function emptyResult() {
  return { series: [], warnings: [], error: "" };
}

/**
 * @param {ResultCell} cell
 * @returns {boolean}
 */
export function isNumber(cell) {
  return typeof cell === "number" || typeof cell === "bigint";
}

/**
 * @param {string} text A float of Flux or PromQL, which may be `+Inf`, `-Inf` or `NaN`.
 * @returns {number}
 */
export function parseFloatCell(text) {
  return Number(text.replace(/Inf$/, "Infinity"));
}

/**
 * @param {ResultSeries[]} series
 * @returns {number}
 */
export function countRows(series) {
  return series.reduce((count, { rows }) => count + rows.length, 0);
}

/**
 * Returns the rows from `start` up to `end`. Neighbouring series with the same columns share a table.
 * @param {ResultSeries[]} series
 * @param {boolean} isUtc
 * @param {number} start
 * @param {number} end
 * @returns {ResultTable[]}
 */
export function toTables(series, isUtc, start, end) {
  /** @type {ResultTable[]} */
  const tables = [];
  let passed = 0;
  for (const { columns, rows, key, timeColumns } of series) {
    if (passed >= end) break;
    const wanted = rows.slice(Math.max(start - passed, 0), end - passed);
    passed += rows.length;
    if (wanted.length === 0) continue;
    if (JSON.stringify(tables.at(-1)?.columns) !== JSON.stringify(columns)) tables.push({ columns, rows: [] });
    for (const row of wanted) {
      const cells = row.concat(key);
      for (const column of timeColumns) cells[column] &&= inZone(String(cells[column]), isUtc);
      tables[tables.length - 1].rows.push(cells);
    }
  }
  return tables;
}

/**
 * Makes a line of each column of numbers over time, up to `LINES_MAX`.
 * @param {ResultSeries[]} all
 * @param {boolean} hasTwoAxes
 * @returns {{lines: import("../chart/series.js").ChartSeries[], names: string[][], total: number}} `names` has the
 *   parts of the full name of each line.
 */
export function toLines(all, hasTwoAxes = false) {
  const found = all
    .flatMap((one) => one.parts?.map((part) => ({ ...part, labels: [...one.labels, ...part.labels] })) ?? one)
    .flatMap(drawnColumns);
  const shown = found.slice(0, LINES_MAX);
  const names = shown.map((one) => one.names);
  const labels = shortLabels(names);
  const onRight = hasTwoAxes ? onSecondAxis(names) : [];
  /** @type {Map<ResultSeries, TimeAxis>} */
  const axes = new Map();
  const lines = shown.map(({ series, column, band }, index) => {
    const axis = axes.get(series) ?? timeAxis(series);
    axes.set(series, axis);
    const valuesOf = (/** @type {number} */ at) => axis.rows.map((row) => row && drawnValue(row[at]));
    const isRight = onRight[index];
    const label = labels[index] + (isRight ? " (right)" : "");
    return { label, times: axis.times, values: valuesOf(column), band: band?.map(valuesOf), isRight };
  });
  return { lines, names, total: found.length };
}

/**
 * @param {ResultSeries[]} all
 * @returns {number} The number of series that have rows, but nothing to draw.
 */
export function countUndrawable(all) {
  return all.filter((one) => one.rows.length > 0 && !one.buckets && numericColumns(one).length === 0).length;
}

/**
 * True if a line has several values at many of its times, as that of a query without GROUP BY does.
 * @param {import("../chart/series.js").Samples} line
 * @returns {boolean}
 */
export function repeatsTimes({ times }) {
  return times.filter((time, index) => time === times[index - 1]).length > times.length / 10;
}

/**
 * @param {import("../chart/series.js").Samples} line
 * @returns {boolean} True if it jumps up and down so often that its points say more.
 */
export function isZigzag({ times, values }) {
  const [min, max] = valueExtent([{ times, values }]) ?? [0, 0];
  const jumps = values.filter(
    (value, index) => Math.abs((value ?? NaN) - (values[index - 1] ?? NaN)) > (max - min) / 5,
  );
  return times.length > ZIGZAG_ROWS_MIN && jumps.length > times.length / 4;
}

/**
 * A mean takes the minimum and the maximum of the same name as its band, as in `mean kwh`, `min kwh` and `max kwh`.
 * @param {ResultSeries} series
 * @returns {DrawnColumn[]}
 */
function drawnColumns(series) {
  const titles = series.titles ?? series.columns;
  const all = numericColumns(series).map((column, _, numeric) => {
    const subject = /^(?:mean|avg)([ _(].*|)$/s.exec(titles[column])?.[1];
    const ends = subject === undefined ? [] : ["min", "max"].map((end) => titles.indexOf(end + subject));
    const band = ends.length > 0 && ends.every((end) => numeric.includes(end)) ? ends : undefined;
    return { series, column, band, names: [...series.labels, titles[column]] };
  });
  const inBands = new Set(all.flatMap(({ band }) => band ?? []));
  return all.filter(({ column }) => !inBands.has(column));
}

/**
 * The second axis is for the last of several queries, or else of several columns, fields or lines.
 * @param {string[][]} names
 * @returns {boolean[]}
 */
function onSecondAxis(names) {
  const untagged = names.map((parts) => parts.filter((part) => !part.includes("=")).join());
  const queries = names.map(([first]) => /^[A-Z]:$/.exec(first)?.[0]);
  const kinds = [queries, untagged, names.map(String)].find((kinds) => new Set(kinds).size > 1) ?? [];
  return kinds.map((kind) => kind === kinds.at(-1));
}

/**
 * Leaves out the parts that all names share, and the name of a tag if they differ in nothing else.
 * @param {string[][]} names
 * @returns {string[]}
 */
function shortLabels(names) {
  const distinct = names.map((parts) => parts.filter((part, index) => names.some((other) => other[index] !== part)));
  const tag = /^\w+=/.exec(distinct[0]?.[0] ?? "")?.[0];
  if (tag && distinct.every((parts) => parts.length === 1 && parts[0].startsWith(tag))) {
    // A bare number would say too little.
    const values = distinct.map(([part]) => part.slice(tag.length));
    if (values.every((value) => /^\p{L}/u.test(value))) return values;
  }
  return distinct.map((parts, index) => {
    const kept = parts.length > 0 ? parts : names[index].filter((part) => !/^(_?value|_result)$/.test(part));
    return kept.join(" ").trim() || "value";
  });
}

/**
 * @param {ResultSeries} series
 * @returns {number[]}
 */
function numericColumns({ rows, timeColumns }) {
  if (timeColumns.length === 0 || rows.length === 0) return [];
  return [...rows[0].keys()].filter((column) => rows.some((row) => isNumber(row[column])));
}

/**
 * @param {ResultSeries} series
 * @returns {TimeAxis}
 */
function timeAxis({ rows, key, timeColumns: [time], stepMs }) {
  const points = rows
    .map((row) => ({ ms: Date.parse(String(row[time] ?? key[time - row.length])), row }))
    .filter(({ ms }) => !Number.isNaN(ms))
    .sort((a, b) => a.ms - b.ms);
  /** @type {TimeAxis} */
  const axis = { times: [], rows: [] };
  points.forEach(({ ms, row }, index) => {
    const previousMs = index > 0 ? points[index - 1].ms : ms;
    const isInner = index > 1 && index + 1 < points.length;
    const usualMs = isInner ? Math.max(previousMs - points[index - 2].ms, points[index + 1].ms - ms) : 0;
    const pauseMsMax = stepMs ?? GAP_FACTOR * usualMs;
    if (pauseMsMax > 0 && ms - previousMs > pauseMsMax) {
      axis.times.push((previousMs + ms) / 2);
      axis.rows.push(null);
    }
    axis.times.push(ms);
    axis.rows.push(row);
  });
  return axis;
}

/**
 * @param {ResultCell} cell
 * @returns {number | null}
 */
function drawnValue(cell) {
  return isNumber(cell) && Number.isFinite(Number(cell)) ? Number(cell) : null;
}
