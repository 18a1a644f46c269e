// Shows a result as a chart, a table or a plan, with its errors and what is left out, and downloads it as CSV.

import { LineChart } from "../chart.js";
import { element, notice } from "../dom.js";
import { counted, formatCount } from "../format.js";
import { segments, select } from "../forms.js";
import { caption } from "./caption.js";
import { categoryBars, toCategories } from "./categories.js";
import { csvParts } from "./csv.js";
import { isHistogram, toHeatRows } from "./heat_map.js";
import { STYLES, VIEWS } from "./link.js";
import { countRows, countUndrawable, isZigzag, repeatsTimes, toLines } from "./result.js";
import { pagedTable } from "./table.js";
import { toRfc3339 } from "./time.js";

/** @import { ExploreState } from "./link.js" */
/** @import { QueryResult } from "./result.js" */
/** @import { TimeRange } from "./time.js" */

/**
 * @typedef {object} ResultContext
 * @property {HTMLElement} empty Shown if there is neither a row nor an error.
 * @property {number} [elapsedMs]
 * @property {TimeRange} [range] Missing if the query does not use the picker's.
 * @property {number} [stepMs] Missing if the query does not use the step.
 * @property {string} [expression] The title of the chart, if the names in the result do not make one.
 * @property {boolean} [isListing] The numbers of a listing are not drawn as bars.
 * @property {HTMLElement} [remedy] Shown below the error.
 */

/** @typedef {QueryResult & ResultContext} ShownResult */

const DOWNLOAD_LIFETIME_MS = 60_000;
const MIXED_HINT = "Many rows have the same time, so they are drawn as points. Group by a tag to get a line for each.";

export class ResultPanel {
  #summary = element("span", { class: "muted", role: "status" });
  #download = element("button", { onclick: () => this.#downloadCsv() }, "Download CSV");
  #notices = element("div", { class: "result-notices" });
  #caption = element("div", { class: "row result-caption" });
  #body = element("div", { class: "result-body" });
  #elapsed = element("small", { class: "result-elapsed" });
  /** @type {ShownResult | null} */
  #result = null;
  /** @type {LineChart | null} */
  #chart = null;
  /** @type {{whole: TimeRange, from: string, to: string} | null} */
  #zoom = null;
  #style = select("Chart style", [["", "Automatic"], ...Object.entries(STYLES)]);
  #drawnStyle = "";
  #isChart = true;
  #isUtc = true;
  #views;
  #onChange;

  /** @param {(change: Partial<ExploreState>) => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
    this.#views = segments("View", VIEWS, (view) => onChange({ view }));
    this.#style.addEventListener("change", () => onChange({ style: this.#style.value }));
    const header = element("header", { class: "row" }, this.#views.root, this.#summary, this.#style, this.#download);
    this.root = element(
      "section",
      { class: "card result", "aria-label": "Result" },
      header,
      this.#notices,
      this.#caption,
      this.#body,
      this.#elapsed,
    );
  }

  /** @param {ExploreState} state */
  showAs({ view, tz, style }) {
    this.#views.show(view);
    this.#style.hidden = view !== "chart";
    if (this.#isChart === (view === "chart") && this.#isUtc === (tz === "utc") && this.#drawnStyle === style) return;
    this.#isChart = view === "chart";
    this.#isUtc = tz === "utc";
    this.#style.value = this.#drawnStyle = style;
    this.#render();
  }

  /** @returns {boolean} True while the user reads a table or a plan, whose place a refresh would lose. */
  get isInUse() {
    return !this.#chart && this.#body.contains(document.activeElement);
  }

  /** Dims the last result until the next one comes. */
  showRunning() {
    this.#summary.textContent = "Running…";
    this.#body.ariaBusy = "true";
    this.#download.disabled = true;
    this.#notices.replaceChildren();
  }

  /** @param {ShownResult} result */
  show(result) {
    const { series, elapsedMs = 0 } = result;
    const rowCount = countRows(series);
    const facts = [counted(series.length, "series", "series"), counted(rowCount, "row")];
    this.#elapsed.textContent = rowCount > 0 ? `Answered in ${formatCount(elapsedMs)} ms` : "";
    this.#summary.textContent = rowCount > 0 ? facts.join(" · ") : "";
    this.#body.ariaBusy = null;
    this.#download.disabled = rowCount === 0;
    this.#result = result;
    this.#render();
  }

  destroyChart() {
    this.#chart?.destroy();
    this.#chart = null;
    this.#zoom = null;
  }

  #render() {
    if (!this.#result) return;
    const { series, warnings, error, empty, range, plan, stepMs, expression, isListing, remedy } = this.#result;
    this.#notices.replaceChildren(...warnings.map((warning) => notice("warning", warning)));
    if (error) this.#notices.prepend(notice("danger", error), remedy ?? "");
    this.#caption.replaceChildren();
    const isZoomed = this.#zoom && range?.from === this.#zoom.from && range.to === this.#zoom.to;
    if (!isZoomed) this.#zoom = null;
    const mayHaveBars = this.#isChart && !stepMs && !isListing && !isZoomed;
    const categories = mayHaveBars ? toCategories(series) : null;
    if (categories) {
      this.destroyChart();
      return this.#body.replaceChildren(categoryBars(categories));
    }
    const { lines, names, total } = toLines(this.#isChart ? series : [], this.#drawnStyle === "axes");
    const style = this.#styleFor(series, lines);
    if (total > lines.length && style !== "heatmap") {
      const text = `Showing ${lines.length} of ${formatCount(total)} series. The table and the CSV have the others.`;
      this.#notices.append(notice("warning", text));
    }
    const undrawable = total > 0 ? countUndrawable(series) : 0;
    if (undrawable > 0) {
      const text = `The chart leaves out ${counted(undrawable, "series", "series")} without numbers. See the table.`;
      this.#notices.append(notice("", text));
    }
    const hasRows = countRows(series) > 0;
    // A zoom into a gap keeps the chart, which has the button that leads back.
    if (total > 0 || (this.#isChart && isZoomed && !hasRows)) {
      this.#chart ??= this.#createChart();
      const hasBands = style === "lines" && lines.some(({ band }) => band);
      this.#caption.append(...caption({ names, expression, stepMs, hasBands }));
      const drawn = style === "heatmap" ? toHeatRows(series) : lines;
      this.#chart.draw({ series: drawn, utc: this.#isUtc, range: range && [range.startMs, range.endMs], style });
      return;
    }
    this.destroyChart();
    if (plan) return this.#body.replaceChildren(element("pre", { class: "plan", tabindex: 0 }, plan));
    if (!hasRows) return this.#body.replaceChildren(error || warnings.length > 0 ? "" : empty);
    if (this.#isChart)
      this.#notices.append(notice("", "This result has no numbers over time, so it is shown as a table."));
    this.#body.replaceChildren(pagedTable(series, this.#isUtc));
  }

  /**
   * @param {import("./result.js").ResultSeries[]} series
   * @param {import("../chart/series.js").ChartSeries[]} lines
   * @returns {import("../chart/shapes.js").ChartStyle}
   */
  #styleFor(series, lines) {
    const chosen = /** @type {keyof typeof STYLES | ""} */ (this.#drawnStyle);
    if (chosen) return chosen === "axes" ? "lines" : chosen;
    if (isHistogram(series)) return "heatmap";
    if (!lines.some(repeatsTimes)) return lines.some((line) => !line.band && isZigzag(line)) ? "points" : "lines";
    this.#notices.append(notice("", MIXED_HINT));
    return "points";
  }

  /** @returns {LineChart} */
  #createChart() {
    const frame = element("div", { class: "result-chart" });
    this.#body.replaceChildren(frame);
    return new LineChart(frame, { onZoom: (startMs, endMs) => this.#queryZoomedRange(startMs, endMs) });
  }

  /**
   * Runs the query again, with windows that suit the zoom. A reset brings back a range such as the last hour.
   * @param {number} startMs
   * @param {number} endMs
   */
  #queryZoomedRange(startMs, endMs) {
    const whole = this.#zoom?.whole ?? this.#result?.range;
    if (!whole) return;
    const isReset = startMs === whole.startMs && endMs === whole.endMs;
    const { from, to } = isReset ? whole : { from: toRfc3339(startMs), to: toRfc3339(endMs) };
    this.#zoom = isReset ? null : { whole, from, to };
    this.#onChange({ from, to });
  }

  async #downloadCsv() {
    const parts = [];
    for (const part of csvParts(this.#result?.series ?? [], this.#isUtc)) {
      parts.push(part);
      await new Promise((resolve) => setTimeout(resolve));
    }
    // Without a byte order mark, Excel reads text beyond ASCII in a legacy encoding.
    if (parts.some((part) => /\P{ASCII}/u.test(part))) parts.unshift("\ufeff");
    const href = URL.createObjectURL(new Blob(parts, { type: "text/csv;charset=utf-8" }));
    element("a", { href, download: "meridian.csv" }).click();
    setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_LIFETIME_MS);
  }
}
