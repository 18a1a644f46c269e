// Lays out the axes and paints them and the lines. Coordinates are CSS pixels.

import { clamp, fractionOf, interpolate, LinearScale } from "./scale.js";
import { clip, drawn, heightOf, isValue, pointNear, timeOf, valueExtent } from "./series.js";
import { arrange, paintArea, paintBand, paintShapes } from "./shapes.js";
import { styleOf } from "./styles.js";
import { timeTicks } from "./time_axis.js";
import { traceLine } from "./trace.js";
import { valueAxis } from "./value_axis.js";

/** @import {ChartLine, ChartPoint} from "./series.js" */

const MARGIN = { top: 10, right: 12, bottom: 40 };
const LABEL_GAP = 8;
const TICK_SPACING = { time: 96, value: 32 };
const MARKER_SPACING = 200;
const BAND_OPACITY = { alone: 0.22, shared: 0.11 };

/** A line with more isolated points than this shows them as small dots. */
const ISOLATED_MARKERS_MAX = 100;

/** With more lines or samples than this, lines are one device pixel wide. Wider ones take far longer to rasterize. */
const CROWDED = { lines: 20, samples: 20_000 };

/** One picture of the chart. Any change of data, range, size or theme makes another. */
export class Plot {
  pixelRatio = devicePixelRatio;
  #theme;
  #size;

  /**
   * Paints the picture.
   * @param {HTMLCanvasElement} canvas
   * @param {ChartLine[]} lines
   * @param {import("./scale.js").Interval} range
   * @param {boolean} utc
   * @param {import("./shapes.js").ChartStyle} style
   */
  constructor(canvas, lines, range, utc, style = "lines") {
    arrange(lines, style);
    this.style = style;
    this.lines = lines;
    this.utc = utc;
    this.#theme = getComputedStyle(canvas);
    this.#size = canvas.getBoundingClientRect();
    const context = this.#clear(canvas);
    const bottom = this.#size.height - MARGIN.bottom;
    const bandOf = (/** @type {ChartLine} */ { times, band = [] }) =>
      style === "lines" ? band.map((values) => clip({ times, values }, range)) : [];
    const [leftExtent, rightExtent] = [false, true].map((isRight) => {
      const own = lines.filter((line) => Boolean(line.isRight) === isRight);
      return valueExtent(own.flatMap((line) => [clip(drawn(line), range), ...bandOf(line)]));
    });
    const extent = leftExtent ?? rightExtent;
    const stepsMax = Math.max(5, bottom / TICK_SPACING.value);
    const { domain, ticks } = verticalAxis(this, extent ?? [0, 1], stepsMax);
    const second = rightExtent && valueAxis(rightExtent, stepsMax);
    const widthOf = (/** @type {{label: string}[]} */ labelled) =>
      Math.ceil(Math.max(...labelled.map(({ label }) => context.measureText(label).width))) + 2 * LABEL_GAP;
    this.x = new LinearScale(range, [
      widthOf(ticks),
      this.#size.width - (second ? widthOf(second.ticks) : MARGIN.right),
    ]);
    this.y = new LinearScale(domain, [bottom, MARGIN.top]);
    this.isEmpty = !extent;
    if (this.isEmpty) return;

    const rightY = second ? new LinearScale(second.domain, this.y.pixels) : this.y;
    for (const line of lines.filter(({ isRight }) => isRight)) {
      line.heights = line.values.map((value) =>
        isValue(value) ? interpolate(domain, fractionOf(rightY.domain, value)) : null,
      );
    }
    for (const { value, label } of second?.ticks ?? []) {
      context.fillText(label, this.x.pixels[1] + LABEL_GAP, rightY.toPixel(value));
    }
    this.#paintValueAxis(context, ticks);
    this.#paintTimeAxis(context);
    if (!this.hasLines) {
      paintShapes(this, context, (variable) => this.#theme.getPropertyValue(variable));
      return;
    }
    context.globalAlpha = lines.length === 1 ? BAND_OPACITY.alone : BAND_OPACITY.shared;
    for (const line of lines.filter(({ band }) => band && style === "lines")) {
      context.fillStyle = this.#theme.getPropertyValue(styleOf(line.id).stroke);
      paintBand(context, { x: this.x, y: line.isRight ? rightY : this.y }, bandOf(line));
    }
    context.globalAlpha = 1;
    const clipped = lines.map((line) => clip(drawn(line), range));
    const samples = clipped.reduce((sum, { times }) => sum + times.length, 0);
    context.lineWidth = lines.length > CROWDED.lines || samples > CROWDED.samples ? 1 / this.pixelRatio : 1.5;
    lines.forEach((line, index) => this.#paintLine(context, line, clipped[index]));
  }

  /** @returns {boolean} */
  get hasLines() {
    return this.style === "lines" || this.style === "areas";
  }

  /**
   * Paints one line in bold and fades the others, on a canvas that lies over the picture.
   * @param {HTMLCanvasElement} overlay
   * @param {ChartLine} line
   * @returns {void}
   */
  paintEmphasis(overlay, line) {
    const context = this.#clear(overlay);
    context.globalAlpha = this.lines.length > CROWDED.lines ? 0.6 : 0.4;
    context.fillStyle = this.#theme.getPropertyValue("--surface");
    context.fillRect(this.x.pixels[0] - LABEL_GAP / 2, 0, this.#size.width, this.y.pixels[0] + LABEL_GAP / 2);
    context.globalAlpha = 1;
    context.lineWidth = 2;
    this.#paintLine(context, line, clip(drawn(line), this.x.domain));
  }

  /**
   * @param {ChartPoint} point
   * @returns {[x: number, y: number]}
   */
  positionOf(point) {
    return [this.x.toPixel(timeOf(point)), this.y.toPixel(heightOf(point))];
  }

  /**
   * @param {HTMLCanvasElement} canvas
   * @returns {CanvasRenderingContext2D}
   */
  #clear(canvas) {
    canvas.width = Math.round(this.#size.width * this.pixelRatio);
    canvas.height = Math.round(this.#size.height * this.pixelRatio);
    const context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
    context.scale(this.pixelRatio, this.pixelRatio);
    context.font = `${this.#theme.fontSize} ${this.#theme.fontFamily}`;
    context.textBaseline = "middle";
    context.lineJoin = "bevel";
    context.fillStyle = this.#theme.getPropertyValue("--text-muted");
    context.strokeStyle = this.#theme.getPropertyValue("--border");
    context.lineWidth = 1 / this.pixelRatio;
    return context;
  }

  /**
   * @param {CanvasRenderingContext2D} context
   * @param {{value: number, label: string}[]} ticks
   * @returns {void}
   */
  #paintValueAxis(context, ticks) {
    const [left, right] = this.x.pixels;
    context.textAlign = "right";
    for (const { value, label } of ticks) {
      const y = this.#snap(this.y.toPixel(value));
      if (this.style !== "heatmap") context.strokeRect(left, y, right - left, 0);
      context.fillText(label, left - LABEL_GAP, y);
    }
  }

  /**
   * @param {CanvasRenderingContext2D} context
   * @returns {void}
   */
  #paintTimeAxis(context) {
    const [left, right] = this.x.pixels;
    const [bottom, top] = this.y.pixels;
    const freeFrom = [0, 0];
    context.textAlign = "left";
    for (const tick of timeTicks(this.x.domain, Math.max(4, (right - left) / TICK_SPACING.time), this.utc)) {
      const x = this.#snap(this.x.toPixel(tick.timeMs));
      context.strokeRect(x, top, 0, bottom - top + LABEL_GAP / 2);
      for (const [row, text] of [tick.label, tick.context].entries()) {
        const { width } = context.measureText(text);
        const start = clamp(x - width / 2, 0, this.#size.width - width);
        if (start < freeFrom[row]) continue;
        context.fillText(text, start, bottom + (row + 1) * 2 * LABEL_GAP);
        freeFrom[row] = start + width + LABEL_GAP;
      }
    }
    context.strokeStyle = this.#theme.getPropertyValue("--border-strong");
    context.strokeRect(left, this.#snap(bottom), right - left, 0);
  }

  /**
   * @param {CanvasRenderingContext2D} context
   * @param {ChartLine} line
   * @param {import("./series.js").Samples} clipped
   * @returns {void}
   */
  #paintLine(context, line, clipped) {
    const { stroke, fill, shape } = styleOf(line.id);
    context.strokeStyle = context.fillStyle = this.#theme.getPropertyValue(stroke);
    if (this.style === "areas") paintArea(this, context, clipped);
    context.beginPath();
    const isolated = traceLine(clipped, this, context);
    context.stroke();
    const marked = this.#markedPoints(line).map((point) => this.positionOf(point));
    if (isolated.length <= ISOLATED_MARKERS_MAX) marked.push(...isolated);
    else for (const [x, y] of isolated) context.fillRect(x - 1.5, y - 1.5, 3, 3);

    const marker = new Path2D(shape);
    context.fillStyle = this.#theme.getPropertyValue(fill);
    for (const [x, y] of marked) {
      context.save();
      context.translate(x, y);
      context.fill(marker);
      context.stroke(marker);
      context.restore();
    }
  }

  /**
   * Returns a few points along a line. Multiples of the golden ratio keep the markers of different lines apart.
   * @param {ChartLine} line
   * @returns {ChartPoint[]}
   */
  #markedPoints(line) {
    if (this.lines.length === 1) return [];
    const count = this.lines.length > CROWDED.lines ? 1 : Math.ceil(this.#size.width / MARKER_SPACING);
    const phase = (0.5 + line.id * 0.618) % 1;
    const times = Array.from({ length: count }, (_, index) => interpolate(this.x.domain, (index + phase) / count));
    return times.flatMap((timeMs) => pointNear(line, timeMs, this.x.domain) ?? []);
  }

  /**
   * @param {number} coordinate
   * @returns {number} The middle of its device pixel, where a thin line is sharp.
   */
  #snap(coordinate) {
    return (Math.floor(coordinate * this.pixelRatio) + 0.5) / this.pixelRatio;
  }
}

/**
 * A heat map has a row for each line. Bars, stacks and areas begin at zero.
 * @param {{lines: ChartLine[], style: import("./shapes.js").ChartStyle}} plot
 * @param {import("./scale.js").Interval} extent
 * @param {number} stepsMax
 * @returns {ReturnType<typeof valueAxis>}
 */
function verticalAxis({ lines, style }, [min, max], stepsMax) {
  if (style === "heatmap") {
    const every = Math.ceil(lines.length / (1.5 * stepsMax));
    const ticks = lines.map(({ label }, row) => ({ value: row + 0.5, label })).filter((_, row) => row % every === 0);
    return { domain: [0, lines.length], ticks };
  }
  if (style === "lines" || style === "points") return valueAxis([min, max], stepsMax);
  return valueAxis([Math.min(min, 0), min === 0 && max === 0 ? 1 : Math.max(max, 0)], stepsMax);
}
