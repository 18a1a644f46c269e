// The layer over the plot that takes mouse, touch and keys. It shows the crosshair and the range being selected.

import { element } from "../dom.js";
import { pointAfterKey, pointAtPixel, pointsNear } from "./picking.js";
import { clamp, interpolate } from "./scale.js";
import { pointNear, timeOf, valueOf } from "./series.js";
import { styleOf } from "./styles.js";
import { formatTime } from "./time_axis.js";
import { formatValue, tooltip } from "./tooltip.js";

/** @import {Plot} from "./plot.js" */
/** @import {ChartLine, ChartPoint} from "./series.js" */

/**
 * @typedef {object} CursorListener
 * @property {(line?: ChartLine) => void} onEmphasis
 * @property {(range: import("./scale.js").Interval | null) => void} onZoom Null asks for the whole range.
 */

export const KEYS_HINT = "← → time · ↑ ↓ series · + − zoom · Shift+← → select, Enter zoom · 0 reset";

const ZOOM_FACTORS = new Map(Object.entries({ "+": 0.5, "=": 0.5, "-": 2 }));
const DRAG_PIXELS_MIN = 8;
const TOOLTIP_GAP = 14;

export class ChartCursor {
  #marks = element("div", { class: "chart-marks", "aria-hidden": "true" });
  #announcement = element("p", { class: "visually-hidden", "aria-live": "polite" });
  #listener;
  /** @type {Plot | null} */
  #plot = null;
  /** @type {ChartPoint | null} */
  #point = null;
  /** @type {[anchorMs: number, headMs: number] | null} */
  #selection = null;

  /** @param {CursorListener} listener */
  constructor(listener) {
    this.#listener = listener;
    this.element = element("div", {
      class: "chart-cursor",
      role: "application",
      tabindex: 0,
      "aria-description": KEYS_HINT,
      onpointerdown: (event) => this.#track(event),
      onpointermove: (event) => this.#track(event),
      onpointerup: () => this.#endSelection(DRAG_PIXELS_MIN),
      // A finger leaves with every tap, and its values must stay to be read.
      onpointerleave: (event) => event.pointerType !== "touch" && this.#dismiss(),
      onpointercancel: () => this.#dismiss(),
      onblur: () => this.#dismiss(),
      ondblclick: () => listener.onZoom(null),
      onkeydown: (event) => this.#handleKey(event) && event.preventDefault(),
    });
    this.element.append(this.#marks, this.#announcement);
  }

  /**
   * Moves to another picture, and stays on the same series and time if it can.
   * @param {Plot} plot
   * @returns {void}
   */
  attach(plot) {
    const [start, end] = plot.x.domain.map((timeMs) => formatTime(timeMs, plot.utc));
    const line = plot.lines.find(({ label }) => label === this.#point?.line.label);
    this.element.ariaLabel = `Chart of ${plot.lines.length} series from ${start} to ${end}`;
    this.#plot = plot;
    this.#show(line && this.#point ? pointNear(line, timeOf(this.#point), plot.x.domain) : null);
  }

  /**
   * @param {PointerEvent} event
   * @returns {void}
   */
  #track(event) {
    if (!this.#plot || !event.isPrimary) return;
    const timeMs = this.#plot.x.toValue(event.offsetX);
    if (event.type === "pointerdown" && event.button === 0) {
      this.element.setPointerCapture(event.pointerId);
      this.#selection = [timeMs, timeMs];
    }
    this.#selection = this.#selection && event.buttons === 1 ? [this.#selection[0], timeMs] : null;
    this.#show(pointAtPixel(this.#plot, event.offsetX, event.offsetY));
  }

  /**
   * @param {KeyboardEvent} event
   * @returns {boolean} False leaves the key to the browser.
   */
  #handleKey({ key, shiftKey, ctrlKey, metaKey, altKey }) {
    if (!this.#plot || ctrlKey || metaKey || altKey) return false;
    const range = this.#plot.x.domain;
    const timeMs = this.#point ? timeOf(this.#point) : interpolate(range, 0.5);
    const factor = ZOOM_FACTORS.get(key);
    if (factor) this.#listener.onZoom([timeMs + (range[0] - timeMs) * factor, timeMs + (range[1] - timeMs) * factor]);
    else if (key === "0") this.#listener.onZoom(null);
    else if (key === "Enter") this.#endSelection(0);
    else if (key === "Escape") this.#dismiss();
    else {
      const from = this.#point ?? pointsNear(this.#plot, timeMs).at(0);
      const to = from && pointAfterKey(this.#plot, from, key);
      if (!to) return false;
      this.#selection = shiftKey ? [this.#selection?.[0] ?? timeOf(from), timeOf(to)] : null;
      this.#show(to);
      const time = formatTime(timeOf(to), this.#plot.utc);
      this.#announcement.textContent = `${to.line.label}: ${formatValue(valueOf(to))} at ${time}`;
    }
    return true;
  }

  /**
   * Zooms to the selection if it is wider than `pixelsMin`.
   * @param {number} pixelsMin
   * @returns {void}
   */
  #endSelection(pixelsMin) {
    if (!this.#plot || !this.#selection) return;
    const [startMs, endMs] = this.#selection.sort((a, b) => a - b);
    const width = this.#plot.x.toPixel(endMs) - this.#plot.x.toPixel(startMs);
    this.#selection = null;
    this.#show(this.#point);
    if (width > pixelsMin) this.#listener.onZoom([startMs, endMs]);
  }

  /** @returns {void} */
  #dismiss() {
    this.#selection = null;
    this.#show(null);
  }

  /**
   * @param {ChartPoint | null} point
   * @returns {void}
   */
  #show(point) {
    const plot = this.#plot;
    this.#point = point;
    this.#listener.onEmphasis(point?.line);
    this.#marks.replaceChildren();
    if (!plot) return;
    if (this.#selection) this.#marks.append(band("chart-selection", plot, this.#selection));
    if (!point) return;
    const [x, y] = plot.positionOf(point);
    const dot = element("div", { class: "chart-dot" });
    dot.style.translate = `${x}px ${y}px`;
    dot.style.color = `var(${styleOf(point.line.id).stroke})`;
    const values = tooltip(plot, point);
    this.#marks.append(band("chart-crosshair", plot, [timeOf(point)]), dot, values);
    placeBeside(values, x, y, this.element);
  }
}

/**
 * @param {string} className
 * @param {Plot} plot
 * @param {number[]} times
 * @returns {HTMLElement} A box that spans the times, as high as the plot.
 */
function band(className, plot, times) {
  const edges = times.map((timeMs) => Math.round(clamp(plot.x.toPixel(timeMs), ...plot.x.pixels)));
  const [bottom, top] = plot.y.pixels;
  const box = element("div", { class: className });
  box.style.translate = `${Math.min(...edges)}px ${top}px`;
  box.style.width = `${Math.max(...edges) - Math.min(...edges)}px`;
  box.style.height = `${bottom - top}px`;
  return box;
}

/**
 * Puts a box diagonally beside a point, where it covers little of the point's line.
 * @param {HTMLElement} box
 * @param {number} x
 * @param {number} y
 * @param {HTMLElement} bounds
 * @returns {void}
 */
function placeBeside(box, x, y, bounds) {
  const { clientWidth } = bounds;
  const { offsetWidth: width, offsetHeight: height } = box;
  const beside = x < clientWidth / 2 ? x + TOOLTIP_GAP : x - TOOLTIP_GAP - width;
  const left = clamp(beside, 0, clientWidth - width);
  const below = Math.min(y + TOOLTIP_GAP, innerHeight - bounds.getBoundingClientRect().top - height);
  const top = y > height + TOOLTIP_GAP ? y - TOOLTIP_GAP - height : below;
  box.style.translate = `${Math.round(left)}px ${Math.round(top)}px`;
}
