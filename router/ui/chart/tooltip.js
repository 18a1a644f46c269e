// Lists the values of the series at the cursor.

import { element } from "../dom.js";
import { pointsNear } from "./picking.js";
import { clamp } from "./scale.js";
import { timeOf, valueAt, valueOf } from "./series.js";
import { swatch } from "./styles.js";
import { formatTime } from "./time_axis.js";

const ROWS_MAX = 8;

/**
 * Lists the selected point among its neighbours above and below. A series that has a gap at that time is left out.
 * One that has no sample at exactly that time shows its nearest one, marked as approximate.
 * @param {import("./plot.js").Plot} plot
 * @param {import("./series.js").ChartPoint} selected
 * @returns {HTMLElement}
 */
export function tooltip(plot, selected) {
  const timeMs = timeOf(selected);
  const points = pointsNear(plot, timeMs)
    .map((point) => (point.line === selected.line ? selected : point))
    .filter((point) => point === selected || valueAt(point.line, timeMs) !== null);
  const start = clamp(points.indexOf(selected) - ROWS_MAX / 2, 0, points.length - ROWS_MAX);
  const rows = points.slice(start, start + ROWS_MAX).map((point) => {
    const label = element("span", { class: "chart-label" }, point.line.label);
    const value = element("span", { class: "number" }, timeOf(point) !== timeMs && "≈ ", formatValue(valueOf(point)));
    const ends = point.line.band?.map((edge) => formatValue(edge[point.index] ?? NaN));
    const range = ends && element("span", { class: "muted" }, `(${ends.join(" to ")})`);
    return element(
      "div",
      { class: point === selected && "chart-selected" },
      swatch(point.line.id),
      label,
      value,
      range,
    );
  });
  return element(
    "div",
    { class: "chart-tooltip" },
    element("p", {}, formatTime(timeMs, plot.utc)),
    rows,
    points.length > ROWS_MAX && element("p", {}, `${points.length - ROWS_MAX} more series`),
  );
}

/**
 * Rounds a fraction to four decimals, or to six digits if that is more. Beyond 2^53 the last digits of an integer are
 * unknown, and are not shown.
 * @param {number} value
 * @returns {string}
 */
export function formatValue(value) {
  const magnitude = Math.abs(value);
  if (magnitude > Number.MAX_SAFE_INTEGER) return Number(value.toPrecision(14)).toExponential();
  if (magnitude < 100) return String(Number(value.toPrecision(6)));
  return value.toLocaleString("en", { maximumFractionDigits: 4 });
}
