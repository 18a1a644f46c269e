// Searches and cuts series. A null, a NaN or an infinity is a gap.

import { fractionOf, interpolate } from "./scale.js";

/** @import {Interval} from "./scale.js" */

/** @typedef {{times: number[], values: (number | null)[]}} Samples Times are in ms, ascending. */
/**
 * `band` has the lower and the upper edge of a shade around the line. A line that `isRight` has the second axis.
 * @typedef {Samples & {label: string, band?: (number | null)[][], isRight?: boolean}} ChartSeries
 */
/**
 * The id is the position in the legend, and selects the colour. In stacks, in heat maps and on the second axis,
 * `heights` has the place of each value on the first axis.
 * @typedef {ChartSeries & {id: number, heights?: (number | null)[]}} ChartLine
 */
/** @typedef {{line: ChartLine, index: number}} ChartPoint */

export const isValue = /** @type {(value: unknown) => value is number} */ (Number.isFinite);

/**
 * @param {Samples[]} series
 * @param {Interval} [wanted] Takes the place of the first and last time of the series.
 * @returns {Interval} Never empty.
 */
export function timeExtent(series, wanted) {
  const ends = wanted ?? series.flatMap(({ times }) => [...times.slice(0, 1), ...times.slice(-1)]);
  const startMs = ends.length > 0 ? Math.min(...ends) : 0;
  const endMs = Math.max(startMs, ...ends);
  return startMs < endMs ? [Math.floor(startMs), Math.ceil(endMs)] : [startMs - 60_000, endMs + 60_000];
}

/**
 * @param {Samples[]} series
 * @returns {Interval | null}
 */
export function valueExtent(series) {
  let min = Infinity;
  let max = -Infinity;
  for (const { values } of series) {
    for (const value of values) {
      if (!isValue(value)) continue;
      if (value < min) min = value;
      if (value > max) max = value;
    }
  }
  return min <= max ? [min, max] : null;
}

/**
 * Returns the samples in a range, and one more wherever the line crosses an end of it.
 * @param {Samples} samples
 * @param {Interval} range
 * @returns {Samples}
 */
export function clip(samples, range) {
  const [start, end] = indexesIn(samples, range);
  if (end - start === samples.times.length) return samples;
  return {
    times: [range[0]].concat(samples.times.slice(start, end), range[1]),
    values: [valueAt(samples, range[0])].concat(samples.values.slice(start, end), valueAt(samples, range[1])),
  };
}

/**
 * @param {Samples} samples
 * @param {number} timeMs
 * @returns {number | null} The height of the line, or null where there is none.
 */
export function valueAt({ times, values }, timeMs) {
  const index = partitionPoint(times, (time) => time < timeMs);
  const before = values[index - 1];
  const after = values[index];
  if (!isValue(after)) return null;
  if (times[index] === timeMs) return after;
  return isValue(before) ? interpolate([before, after], fractionOf([times[index - 1], times[index]], timeMs)) : null;
}

/**
 * @param {ChartLine} line
 * @param {number} timeMs
 * @param {Interval} range
 * @returns {ChartPoint | null} The point in the range that is nearest in time.
 */
export function pointNear(line, timeMs, range) {
  const index = partitionPoint(line.times, (time) => time < timeMs);
  const before = nextPoint({ line, index }, -1, range);
  const after = nextPoint({ line, index: index - 1 }, 1, range);
  if (!before || !after) return before ?? after;
  return timeMs - timeOf(before) < timeOf(after) - timeMs ? before : after;
}

/**
 * @param {ChartPoint} point
 * @param {1 | -1} direction
 * @param {Interval} range
 * @returns {ChartPoint | null} The neighbour in the range, across gaps.
 */
export function nextPoint({ line, index }, direction, range) {
  const [start, end] = indexesIn(line, range);
  const first = direction > 0 ? Math.max(index + 1, start) : Math.min(index, end) - 1;
  for (let next = first; next >= start && next < end; next += direction) {
    if (isValue(line.values[next])) return { line, index: next };
  }
  return null;
}

/**
 * @param {ChartPoint} point
 * @returns {number}
 */
export function timeOf({ line, index }) {
  return line.times[index];
}

/**
 * @param {ChartPoint} point
 * @returns {number}
 */
export function valueOf({ line, index }) {
  return line.values[index] ?? NaN;
}

/**
 * @param {ChartPoint} point
 * @returns {number} Its place on the vertical axis.
 */
export function heightOf({ line, index }) {
  return (line.heights ?? line.values)[index] ?? NaN;
}

/**
 * @param {ChartLine} line
 * @returns {Samples} The line as it is drawn.
 */
export function drawn(line) {
  return line.heights ? { times: line.times, values: line.heights } : line;
}

/**
 * @param {Samples} samples
 * @param {Interval} range Includes its end.
 * @returns {Interval} Excludes its end.
 */
export function indexesIn({ times }, [startMs, endMs]) {
  return [partitionPoint(times, (time) => time < startMs), partitionPoint(times, (time) => time <= endMs)];
}

/**
 * @param {number[]} times
 * @param {(timeMs: number) => boolean} isBefore
 * @returns {number}
 */
function partitionPoint(times, isBefore) {
  let low = 0;
  let high = times.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(times[middle])) low = middle + 1;
    else high = middle;
  }
  return low;
}
