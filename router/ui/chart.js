// A chart of time series, with a legend, a cursor and zoom. It knows nothing of queries.

import { ChartCursor, KEYS_HINT } from "./chart/cursor.js";
import { ChartLegend, LEGEND_HINT } from "./chart/legend.js";
import { Plot } from "./chart/plot.js";
import { timeExtent } from "./chart/series.js";
import { element } from "./dom.js";

/** @import {Interval} from "./chart/scale.js" */
/** @import {ChartLine, ChartSeries} from "./chart/series.js" */
/** @import {ChartStyle} from "./chart/shapes.js" */

const POINTER_HINT = "Drag to zoom · Click a name to show it alone, or its marker to hide it";

export class LineChart {
  #canvas = element("canvas");
  #overlay = element("canvas", { hidden: true });
  #empty = element("p", { class: "empty", hidden: true }, "No data in this range.");
  #reset = element("button", { type: "button", hidden: true, onclick: () => this.#resetZoom() }, "Reset zoom");
  #legend = new ChartLegend({ onChange: () => this.#paint(), onEmphasis: (line) => this.#emphasize(line) });
  #cursor = new ChartCursor({ onZoom: (range) => this.#zoom(range), onEmphasis: (line) => this.#emphasize(line) });
  #destroyed = new AbortController();
  #onZoom;
  /** @type {{whole: Interval, range: Interval, utc: boolean, style: ChartStyle}} */
  #view = { whole: [0, 1], range: [0, 1], utc: true, style: "lines" };
  #root;
  /** @type {{plot: Plot, width: number, emphasized?: ChartLine} | null} */
  #painted = null;

  /**
   * @param {HTMLElement} parent
   * @param {{onZoom?: (startMs: number, endMs: number) => void}} options `onZoom` follows each zoom and reset.
   */
  constructor(parent, { onZoom } = {}) {
    this.#onZoom = onZoom;
    const layers = [this.#canvas, this.#overlay, this.#empty, this.#cursor.element, this.#reset];
    const hints = Object.entries({ pointer: POINTER_HINT, cursor: KEYS_HINT, legend: LEGEND_HINT });
    const root = element(
      "div",
      { class: "chart" },
      element("div", { class: "chart-plot" }, layers),
      this.#legend.element,
      element("p", { class: "chart-scale" }, "Fewer", element("span"), "More"),
      hints.map(([input, text]) => element("p", { class: "chart-hint", "data-input": input }, text)),
    );
    parent.append(root);
    this.#root = root;

    const { signal } = this.#destroyed;
    const resizes = new ResizeObserver(() => this.#canvas.clientWidth !== this.#painted?.width && this.#paint());
    resizes.observe(this.#canvas);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.#paint(), { signal });
    this.#watchPixelRatio();
    signal.addEventListener("abort", () => {
      resizes.disconnect();
      root.remove();
    });
  }

  /**
   * Replaces the data. The zoom stays if the range is the same as before, or the one that `onZoom` was given.
   * The default range is that of the series. In a heat map, each series is a row, the lowest first.
   * @param {{series: ChartSeries[], utc: boolean, range?: Interval, style?: ChartStyle}} data
   * @returns {void}
   */
  draw({ series, utc, range, style = "lines" }) {
    const whole = timeExtent(series, range);
    const keepsZoom = isSame(whole, this.#view.whole) || isSame(whole, this.#view.range);
    this.#view = keepsZoom ? { ...this.#view, utc, style } : { whole, range: whole, utc, style };
    this.#root.dataset.style = style;
    if (style === "heatmap") this.#legend.setLines([]);
    this.#legend.setLines(series.map((one, id) => ({ ...one, id })));
    this.#paint();
  }

  /** @returns {void} */
  destroy() {
    this.#destroyed.abort();
  }

  /** @returns {void} */
  #paint() {
    const { whole, range, utc, style } = this.#view;
    const width = this.#canvas.clientWidth;
    this.#painted = width > 0 ? { plot: new Plot(this.#canvas, this.#legend.visible, range, utc, style), width } : null;
    if (!this.#painted) return;
    this.#empty.hidden = !this.#painted.plot.isEmpty;
    this.#reset.hidden = isSame(range, whole);
    this.#cursor.attach(this.#painted.plot);
  }

  /**
   * @param {ChartLine} [line]
   * @returns {void}
   */
  #emphasize(line) {
    const { visible } = this.#legend;
    const isEmphasized = line && visible.length > 1 && visible.includes(line) && this.#painted?.plot.hasLines;
    this.#overlay.hidden = !isEmphasized;
    if (!isEmphasized || !this.#painted || this.#painted.emphasized === line) return;
    this.#painted.emphasized = line;
    this.#painted.plot.paintEmphasis(this.#overlay, line);
  }

  /**
   * @param {Interval | null} wanted
   * @returns {void}
   */
  #zoom(wanted) {
    const { whole } = this.#view;
    const [startMs, endMs] = wanted ?? whole;
    /** @type {Interval} */
    const range = [Math.max(Math.floor(startMs), whole[0]), Math.min(Math.ceil(endMs), whole[1])];
    if (range[0] >= range[1] || isSame(range, this.#view.range)) return;
    this.#view.range = range;
    this.#paint();
    this.#onZoom?.(...range);
  }

  /** @returns {void} */
  #resetZoom() {
    // The button is about to vanish, and the focus would go with it.
    this.#cursor.element.focus();
    this.#zoom(null);
  }

  /**
   * Paints again when the window moves to a screen of another density.
   * @returns {void}
   */
  #watchPixelRatio() {
    matchMedia(`(resolution: ${devicePixelRatio}dppx)`).addEventListener(
      "change",
      () => {
        this.#paint();
        this.#watchPixelRatio();
      },
      { once: true, signal: this.#destroyed.signal },
    );
  }
}

/**
 * @param {Interval} a
 * @param {Interval} b
 * @returns {boolean}
 */
function isSame(a, b) {
  return a[0] === b[0] && a[1] === b[1];
}
