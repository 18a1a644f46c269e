// Shows a result as a chart or a table, with its errors and what is left out, and downloads it as CSV.

import { LineChart } from "../chart.js";
import { element, notice } from "../dom.js";
import { counted, formatCount } from "../format.js";
import { csvParts } from "./csv.js";
import { countRows, toLines } from "./result.js";
import { pagedTable } from "./table.js";
import { toRfc3339 } from "./time.js";

/** @import { ExploreState } from "./link.js" */
/** @import { QueryResult } from "./result.js" */
/** @import { TimeRange } from "./time.js" */

/**
 * `range` is missing if the query does not use the picker's. `empty` is shown if there is neither a row nor an error.
 * @typedef {QueryResult & {empty: HTMLElement, elapsedMs?: number, range?: TimeRange}} ShownResult
 */

const DOWNLOAD_LIFETIME_MS = 60_000;

export class ResultPanel {
  #summary = element("span", { class: "muted", role: "status" });
  #download = element("button", { onclick: () => this.#downloadCsv() }, "Download CSV");
  #notices = element("div", { class: "result-notices" });
  #body = element("div", { class: "result-body" });
  /** @type {ShownResult | null} */
  #result = null;
  /** @type {LineChart | null} */
  #chart = null;
  /** @type {{whole: TimeRange, from: string, to: string} | null} */
  #zoom = null;
  #isChart = true;
  #isUtc = true;
  #viewButtons;
  #onChange;

  /** @param {(change: Partial<ExploreState>) => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
    this.#viewButtons = Object.entries({ chart: "Chart", table: "Table" }).map(([view, name]) =>
      element("button", { value: view, onclick: () => onChange({ view }) }, name),
    );
    const views = element("div", { class: "segments" }, this.#viewButtons);
    const header = element("header", { class: "row" }, views, this.#summary, this.#download);
    this.root = element("section", { class: "card result", "aria-label": "Result" }, header, this.#notices, this.#body);
  }

  /** @param {ExploreState} state */
  showAs({ view, tz }) {
    for (const button of this.#viewButtons) button.ariaPressed = String(button.value === view);
    if (this.#isChart === (view === "chart") && this.#isUtc === (tz === "utc")) return;
    this.#isChart = view === "chart";
    this.#isUtc = tz === "utc";
    this.#render();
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
    const facts = [
      counted(series.length, "series", "series"),
      counted(rowCount, "row"),
      `${formatCount(elapsedMs)} ms`,
    ];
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
    const { series, warnings, error, empty, range } = this.#result;
    this.#notices.replaceChildren(...warnings.map((warning) => notice("warning", warning)));
    if (error) this.#notices.prepend(notice("danger", error));
    const { lines, total } = toLines(this.#isChart ? series : []);
    if (total > lines.length) {
      const text = `Showing ${lines.length} of ${formatCount(total)} series. The table and the CSV have the others.`;
      this.#notices.append(notice("warning", text));
    }
    const hasRows = countRows(series) > 0;
    const isZoomed = this.#zoom && range?.from === this.#zoom.from && range.to === this.#zoom.to;
    if (!isZoomed) this.#zoom = null;
    // A zoom into a gap keeps the chart, which has the button that leads back.
    if (total > 0 || (this.#isChart && isZoomed && !hasRows)) {
      this.#chart ??= this.#createChart();
      this.#chart.draw({ series: lines, utc: this.#isUtc, range: range && [range.startMs, range.endMs] });
      return;
    }
    this.destroyChart();
    if (!hasRows) return this.#body.replaceChildren(error || warnings.length > 0 ? "" : empty);
    if (this.#isChart) this.#notices.append(notice("", "This result has no numbers over time, so it is a table."));
    this.#body.replaceChildren(pagedTable(series, this.#isUtc));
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
