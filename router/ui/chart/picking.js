// Finds the point that a pointer or a key selects.

import { drawn, heightOf, indexesIn, isValue, nextPoint, pointNear, timeOf, valueAt, valueOf } from "./series.js";

/** @import {Plot} from "./plot.js" */
/** @import {ChartPoint} from "./series.js" */

/**
 * Returns the nearest point of the nearest line. All samples within a pixel compete, so that a spike can be picked.
 * @param {Plot} plot
 * @param {number} x
 * @param {number} y
 * @returns {ChartPoint | null}
 */
export function pointAtPixel(plot, x, y) {
  const timeMs = plot.x.toValue(x);
  let best = null;
  let bestDistance = Infinity;
  for (let point of pointsNear(plot, timeMs)) {
    const { line } = point;
    const [start, end] = indexesIn(line, [plot.x.toValue(x - 1), plot.x.toValue(x + 1)]);
    for (let index = start; index < end; index++) {
      const other = { line, index };
      if (isValue(valueOf(other)) && distanceTo(plot, other, x, y) < distanceTo(plot, point, x, y)) point = other;
    }
    const value = valueAt(drawn(line), timeMs);
    const lineDistance = value === null ? Infinity : Math.abs(plot.y.toPixel(value) - y);
    const distance = Math.min(distanceTo(plot, point, x, y), lineDistance);
    if (distance < bestDistance) [best, bestDistance] = [point, distance];
  }
  return best;
}

/**
 * @param {Plot} plot
 * @param {ChartPoint} point
 * @param {string} key
 * @returns {ChartPoint | null} Null if the key is not one that moves the cursor.
 */
export function pointAfterKey(plot, point, key) {
  const range = plot.x.domain;
  const direction = ["ArrowLeft", "ArrowUp", "PageUp"].includes(key) ? -1 : 1;
  switch (key) {
    case "ArrowLeft":
    case "ArrowRight":
      return nextPoint(point, direction, range) ?? point;
    case "PageUp":
    case "PageDown":
      return pointNear(point.line, timeOf(point) + (direction * (range[1] - range[0])) / 10, range);
    case "Home":
    case "End":
      return pointNear(point.line, range[key === "Home" ? 0 : 1], range);
    case "ArrowUp":
    case "ArrowDown": {
      const points = pointsNear(plot, timeOf(point));
      return points[points.findIndex(({ line }) => line === point.line) + direction] ?? point;
    }
    default:
      return null;
  }
}

/**
 * @param {Plot} plot
 * @param {number} timeMs
 * @returns {ChartPoint[]} The nearest point of each line, the highest first.
 */
export function pointsNear(plot, timeMs) {
  const points = plot.lines.flatMap((line) => pointNear(line, timeMs, plot.x.domain) ?? []);
  return points.sort((a, b) => heightOf(b) - heightOf(a));
}

/**
 * @param {Plot} plot
 * @param {ChartPoint} point
 * @param {number} x
 * @param {number} y
 * @returns {number}
 */
function distanceTo(plot, point, x, y) {
  const [pointX, pointY] = plot.positionOf(point);
  return Math.hypot(pointX - x, pointY - y);
}
