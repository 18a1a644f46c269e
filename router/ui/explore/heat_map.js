// Turns a result into the rows of a heat map: the buckets of histograms, or else the distribution of all values.

import { formatValue } from "../chart/tooltip.js";
import { valueExtent } from "../chart/series.js";
import { valueAxis } from "../chart/value_axis.js";
import { isNumber, parseFloatCell, toLines } from "./result.js";

/** @import { ChartSeries } from "../chart/series.js" */
/** @import { ResultSeries } from "./result.js" */

/** @typedef {Map<number, Map<number, number>>} BucketCounts By upper bound, and then by time. */

const ROWS_MAX = 64;
const DISTRIBUTION = { rows: 40, columns: 120 };

/**
 * @param {ResultSeries[]} all
 * @returns {boolean} True for native histograms, and for the series of several buckets.
 */
export function isHistogram(all) {
  const bounds = new Set(all.map(upperBound));
  return all.some(({ buckets }) => buckets) || (bounds.size > 1 && !bounds.has(NaN));
}

/**
 * Histograms with different labels are added up.
 * @param {ResultSeries[]} all
 * @returns {ChartSeries[]} The lowest row first.
 */
export function toHeatRows(all) {
  const counts = !isHistogram(all)
    ? distribution(all)
    : all.some(({ buckets }) => buckets)
      ? native(all)
      : classic(all);
  const bounds = [...counts.keys()].sort((a, b) => a - b);
  const times = [...new Set([...counts.values()].flatMap((byTime) => [...byTime.keys()]))].sort((a, b) => a - b);
  const merged = Math.ceil(bounds.length / ROWS_MAX);
  return Array.from({ length: Math.ceil(bounds.length / merged) || 0 }, (_, row) => {
    const own = bounds.slice(row * merged, (row + 1) * merged);
    const bound = own[own.length - 1];
    const values = times.map((ms) => own.reduce((sum, one) => sum + (counts.get(one)?.get(ms) ?? 0), 0));
    return { label: bound === Infinity ? "+Inf" : `≤ ${formatValue(Number(bound.toPrecision(12)))}`, times, values };
  });
}

/**
 * @param {ResultSeries} series
 * @returns {number} The value of its label `le`, or NaN.
 */
function upperBound({ labels }) {
  const text = labels.map((label) => /^le="?([^"]+)/.exec(label)?.[1]).find(Boolean);
  return text ? parseFloatCell(text) : NaN;
}

/**
 * Each of these buckets also counts all that the lower ones have.
 * @param {ResultSeries[]} all
 * @returns {BucketCounts}
 */
function classic(all) {
  /** @type {BucketCounts} */
  const counts = new Map();
  for (const series of all) {
    const [line] = toLines([series]).lines;
    line?.values.forEach(
      (value, index) => value !== null && count(counts, upperBound(series), line.times[index], value),
    );
  }
  const descending = [...counts].sort(([a], [b]) => b - a).map(([, byTime]) => byTime);
  descending.forEach((byTime, row) => {
    for (const [ms, total] of byTime) byTime.set(ms, Math.max(0, total - (descending[row + 1]?.get(ms) ?? 0)));
  });
  return counts;
}

/**
 * @param {ResultSeries[]} all
 * @returns {BucketCounts}
 */
function native(all) {
  /** @type {BucketCounts} */
  const counts = new Map();
  for (const bucket of all.flatMap(({ buckets = [] }) => buckets)) count(counts, ...bucket);
  return counts;
}

/**
 * @param {ResultSeries[]} all
 * @returns {BucketCounts} The number of values in each cell of an even grid.
 */
function distribution(all) {
  const lines = all.flatMap((series) => toLines([series]).lines).filter(({ times }) => times.length > 0);
  const extent = valueExtent(lines);
  if (!extent) return new Map();
  const [min, max] = extent;
  // The ticks of an axis are round numbers.
  const { ticks } = valueAxis(extent, DISTRIBUTION.rows);
  const height = ticks[1].value - ticks[0].value;
  const [first, last] = [min, max].map((value) => Math.ceil(value / height));
  const startMs = lines.reduce((ms, { times }) => Math.min(ms, times[0]), Infinity);
  const endMs = lines.reduce((ms, { times }) => Math.max(ms, times[times.length - 1]), startMs);
  // Columns of whole steps, or some would hold one sample more than their neighbours.
  const stepMs = lines[0].times[1] - lines[0].times[0] || 1;
  const widthMs = Math.max(1, Math.ceil((endMs - startMs) / DISTRIBUTION.columns / stepMs)) * stepMs;
  /** @type {BucketCounts} */
  const counts = new Map(Array.from({ length: last - first + 1 }, (_, row) => [(first + row) * height, new Map()]));
  for (const { times, values } of lines) {
    values.forEach((value, index) => {
      if (!isNumber(value)) return;
      count(counts, Math.ceil(Number(value) / height) * height, times[index] - ((times[index] - startMs) % widthMs), 1);
    });
  }
  return counts;
}

/**
 * @param {BucketCounts} counts
 * @param {number} bound
 * @param {number} ms
 * @param {number} added
 * @returns {void}
 */
function count(counts, bound, ms, added) {
  const byTime = counts.get(bound) ?? new Map();
  counts.set(bound, byTime.set(ms, (byTime.get(ms) ?? 0) + added));
}
