// Reduces a series to the first, least, greatest and last value of each pixel column, so that no spike is lost.

import { isValue } from "./series.js";

/** @import {LinearScale} from "./scale.js" */

const VISIBLE_WIDTH_MIN = 2;

/**
 * Adds the line to a path.
 * @param {import("./series.js").Samples} samples
 * @param {{x: LinearScale, y: LinearScale, pixelRatio: number}} scales
 * @param {Pick<CanvasPath, "moveTo" | "lineTo">} path
 * @returns {[x: number, y: number][]} The positions of single points, and of pieces too short to be seen.
 */
export function traceLine({ times, values }, { x, y, pixelRatio }, path) {
  /** @type {[number, number][]} */
  const isolated = [];
  let pieceStart = 0;
  for (let index = 0; index < times.length;) {
    const first = values[index];
    if (!isValue(first)) {
      index++;
      continue;
    }
    const isJoined = isValue(values[index - 1]);
    const left = x.toPixel(times[index]);
    if (!isJoined) pieceStart = left;
    const columnEnd = (Math.floor(left * pixelRatio) + 1) / pixelRatio;
    let min = first;
    let max = first;
    let last = first;
    for (index++; index < times.length && x.toPixel(times[index]) < columnEnd; index++) {
      const value = values[index];
      if (!isValue(value)) continue;
      min = Math.min(min, value);
      max = Math.max(max, value);
      last = value;
    }
    if (isJoined) path.lineTo(left, y.toPixel(first));
    else path.moveTo(left, y.toPixel(first));
    if (min < Math.min(first, last)) path.lineTo(left, y.toPixel(min));
    if (max > Math.max(first, last)) path.lineTo(left, y.toPixel(max));
    if (min < max) path.lineTo(left, y.toPixel(last));
    const continues = isValue(values[index - 1]) && isValue(values[index]);
    if (!continues && left - pieceStart < VISIBLE_WIDTH_MIN) isolated.push([left, y.toPixel(first)]);
  }
  return isolated;
}
