// Paints the styles other than lines: points, bars, stacks, areas, bands and heat maps.

import { indexesIn, isValue } from "./series.js";
import { styleOf } from "./styles.js";

/** @import {Plot} from "./plot.js" */
/** @import {LinearScale} from "./scale.js" */
/** @import {ChartLine} from "./series.js" */

/** @typedef {"lines" | "areas" | "points" | "bars" | "stacks" | "heatmap"} ChartStyle */

/** Bars that are narrower have no gap between them. */
const GAP_FROM_PX = 5;
const BAR_PX_MAX = 80;

/**
 * Gives each line the heights at which it is drawn, where those are not its values. Negative values stack downwards.
 * @param {ChartLine[]} lines
 * @param {ChartStyle} style
 * @returns {void}
 */
export function arrange(lines, style) {
  const [above, below] = [new Map(), new Map()];
  lines.forEach((line, row) => {
    line.heights = undefined;
    if (style === "heatmap") line.heights = line.values.map((value) => (isValue(value) ? row + 0.5 : null));
    if (style !== "stacks") return;
    line.heights = line.values.map((value, index) => {
      if (!isValue(value)) return null;
      const sums = value < 0 ? below : above;
      const top = (sums.get(line.times[index]) ?? 0) + value;
      sums.set(line.times[index], top);
      return top;
    });
  });
}

/**
 * @param {Plot} plot
 * @param {CanvasRenderingContext2D} context
 * @param {(variable: string) => string} colorOf
 * @returns {void}
 */
export function paintShapes(plot, context, colorOf) {
  const { lines, style, x, y } = plot;
  const slot = x.toPixel(x.domain[0] + usualStepMs(lines, (x.domain[1] - x.domain[0]) / 20)) - x.pixels[0];
  const width = style === "heatmap" ? slot : Math.min(slot < GAP_FROM_PX ? slot : slot * 0.8, BAR_PX_MAX);
  const largest = style === "heatmap" ? largestValue(lines) : 1;
  context.save();
  context.beginPath();
  context.rect(x.pixels[0] - 3, 0, x.pixels[1] - x.pixels[0] + 6, y.pixels[0] + 3);
  context.clip();
  lines.forEach((line, row) => {
    const radius = line.times.length > 2000 ? 1 : 2.5;
    const isBeside = style === "bars" && width >= lines.length;
    const [offset, own] = isBeside ? [(row * width) / lines.length, width / lines.length] : [0, width];
    context.fillStyle = colorOf(style === "heatmap" ? "--series-0" : styleOf(line.id).stroke);
    context.globalAlpha = style === "points" || (style === "bars" && !isBeside && lines.length > 1) ? 0.7 : 0.9;
    const [start, end] = indexesIn(line, x.domain);
    for (let index = start; index < end; index++) {
      const value = line.values[index];
      if (!isValue(value)) continue;
      const [center, height] = [x.toPixel(line.times[index]), line.heights?.[index] ?? value];
      if (style === "points") {
        paintDot(context, center, y.toPixel(value), radius);
        continue;
      }
      if (style === "heatmap") context.globalAlpha = value > 0 ? 0.08 + 0.92 * Math.sqrt(value / largest) : 0;
      const [from, to] = (style === "heatmap" ? [row, row + 1] : [height - value, height]).map((edge) =>
        y.toPixel(edge),
      );
      fillSharp(context, plot.pixelRatio, [center - width / 2 + offset, to], [center - width / 2 + offset + own, from]);
    }
  });
  context.restore();
}

/**
 * Tints the space below a line.
 * @param {Plot} plot
 * @param {CanvasRenderingContext2D} context
 * @param {import("./series.js").Samples} samples
 * @returns {void}
 */
export function paintArea({ x, y }, context, { times, values }) {
  context.beginPath();
  values.forEach((value, index) => {
    if (!isValue(value)) return;
    const left = x.toPixel(times[index]);
    if (!isValue(values[index - 1])) context.moveTo(left, y.toPixel(0));
    context.lineTo(left, y.toPixel(value));
    if (!isValue(values[index + 1])) context.lineTo(left, y.toPixel(0));
  });
  context.globalAlpha = 0.08;
  context.fill();
  context.globalAlpha = 1;
}

/**
 * Tints the space between two edges that have the same times.
 * @param {CanvasRenderingContext2D} context
 * @param {{x: LinearScale, y: LinearScale}} scales
 * @param {import("./series.js").Samples[]} edges
 * @returns {void}
 */
export function paintBand(context, { x, y }, [{ times, values: lows }, { values: highs }]) {
  const has = (/** @type {number} */ index) => isValue(lows[index]) && isValue(highs[index]);
  context.beginPath();
  for (let start = 0, end; start < times.length; start = end + 1) {
    for (end = start; has(end); end++) context.lineTo(x.toPixel(times[end]), y.toPixel(Number(highs[end])));
    for (let at = end - 1; at >= start; at--) context.lineTo(x.toPixel(times[at]), y.toPixel(Number(lows[at])));
    // A point without neighbours has no area, so its range is a narrow bar.
    if (end === start + 1) {
      const [top, bottom] = [highs[start], lows[start]].map((value) => y.toPixel(Number(value)));
      context.rect(x.toPixel(times[start]) - 2, top, 4, bottom - top);
    }
    context.fill();
    context.beginPath();
  }
}

/**
 * @param {ChartLine[]} lines
 * @param {number} fallbackMs For lines of one point.
 * @returns {number} The median distance between the first times of each line, for the densest line.
 */
function usualStepMs(lines, fallbackMs) {
  const steps = lines.flatMap(({ times }) => {
    const distances = times
      .slice(1, 1000)
      .map((time, index) => time - times[index])
      .filter(Boolean);
    return distances.sort((a, b) => a - b)[(distances.length - 1) >> 1] ?? [];
  });
  return steps.length > 0 ? Math.min(...steps) : fallbackMs;
}

/**
 * @param {ChartLine[]} lines
 * @returns {number}
 */
function largestValue(lines) {
  let largest = 0;
  for (const { values } of lines) for (const value of values) if (isValue(value) && value > largest) largest = value;
  return largest;
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {number} x
 * @param {number} y
 * @param {number} radius
 * @returns {void}
 */
function paintDot(context, x, y, radius) {
  // So small a square looks the same, and is far quicker.
  if (radius <= 1) return context.fillRect(x - radius, y - radius, 2 * radius, 2 * radius);
  context.beginPath();
  context.arc(x, y, radius, 0, 2 * Math.PI);
  context.fill();
}

/**
 * Fills whole device pixels, so that neighbours meet without a seam.
 * @param {CanvasRenderingContext2D} context
 * @param {number} pixelRatio
 * @param {number[]} corner
 * @param {number[]} opposite
 * @returns {void}
 */
function fillSharp(context, pixelRatio, corner, opposite) {
  const [left, top, right, bottom] = [...corner, ...opposite].map((edge) => Math.round(edge * pixelRatio) / pixelRatio);
  context.fillRect(left, top, Math.max(right - left, 1 / pixelRatio), bottom - top);
}
