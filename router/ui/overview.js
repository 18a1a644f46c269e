// The Overview page: the health of the cluster, and charts of its load in the last hour.

import { requestJson } from "./api.js";
import { pageHeading, tile } from "./cards.js";
import { LineChart } from "./chart.js";
import { HealthBanner } from "./cluster/health.js";
import { element, notice, update } from "./dom.js";
import { counted, formatLatency, formatRate, formatSize } from "./format.js";
import { isDenied, Poll, POLL_TIMEOUT_MS } from "./poll.js";

/** @typedef {(number | null)[]} StepValues */

/**
 * @typedef {object} NodeLoad
 * @property {string} id
 * @property {StepValues} disk_bytes
 * @property {number | null} disk_total_bytes
 * @property {StepValues} memory_bytes
 * @property {number | null} memory_limit_bytes
 */

/**
 * The answer of `/api/overview`.
 * @typedef {{start: number, step_seconds: number, routers: number, nodes: NodeLoad[], unanswered: string[]}
 *   & Record<`${"points" | "queries" | "rejected" | "failed"}_per_second`, StepValues>
 *   & Record<`${"write" | "query"}_p${50 | 99}_seconds`, StepValues>} LoadOverview
 */

/** @typedef {{unit: string, factor?: number, lines: Record<string, StepValues>}} PanelData */

const REFRESH_MS = 5000;
/** A cluster that has just started shows this much time, and then more as its history grows. */
const SHOWN_STEPS_MIN = 60;
/** A tile shows the newest value within so many steps. */
const RECENT_STEPS = 3;
const NODE_LINES_MAX = 10;

/** @type {Record<string, (load: LoadOverview) => PanelData>} */
const PANELS = {
  Writes: (load) => ({ unit: "points per second", lines: { points: load.points_per_second } }),
  Queries: (load) => ({ unit: "per second", lines: { queries: load.queries_per_second } }),
  "Write latency": (load) => ({
    unit: "ms",
    factor: 1000,
    lines: { p50: load.write_p50_seconds, p99: load.write_p99_seconds },
  }),
  "Query latency": (load) => ({
    unit: "ms",
    factor: 1000,
    lines: { p50: load.query_p50_seconds, p99: load.query_p99_seconds },
  }),
  "Disk used": (load) => sizePanel(load.nodes.map((node) => [node.id, node.disk_bytes])),
  "Memory used": (load) => sizePanel(load.nodes.map((node) => [node.id, node.memory_bytes])),
  Errors: (load) => ({
    unit: "requests per second",
    lines: { rejected: load.rejected_per_second, failed: load.failed_per_second },
  }),
};

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, _parameters, signal) {
  const [statusPoll, loadPoll, health] = [new Poll(), new Poll(), new HealthBanner()];
  const figures = element("div", { class: "stack" });
  const panels = Object.entries(PANELS).map(([title, dataOf]) => new LoadPanel(title, dataOf));
  const charts = element("div", { class: "load-panels", hidden: true }, ...panels.map((panel) => panel.root));
  const drop = element(
    "span",
    { class: "muted" },
    "Drop a file anywhere to ",
    element("a", { href: "#/import" }, "import"),
    " it",
  );
  root.className = "stack";
  root.append(pageHeading("Overview", drop), loadPoll.failure, health.root, figures, charts);
  signal.addEventListener("abort", () => panels.forEach((panel) => panel.chart.destroy()));
  // A failure of either poll has the same cause, so only one reports it.
  statusPoll.run(async () => {
    const failure = await health.refresh(signal).then(
      () => null,
      (error) => error,
    );
    health.root.hidden = isDenied(failure);
    if (failure) throw failure;
  }, signal);
  const refresh = async () => {
    /** @type {LoadOverview} */
    const load = await requestJson("api/overview", { signal, timeoutMs: POLL_TIMEOUT_MS });
    const silent = load.unanswered.length > 0 && `No data from ${load.unanswered.join(", ")}.`;
    update(figures, silent && notice("warning", silent), totals(load));
    charts.hidden = false;
    for (const panel of panels) panel.show(load);
  };
  loadPoll.run(refresh, signal, REFRESH_MS);
}

/** One chart with its title. */
class LoadPanel {
  #unit = element("span", { class: "muted" });
  #dataOf;

  /**
   * @param {string} title
   * @param {(load: LoadOverview) => PanelData} dataOf
   */
  constructor(title, dataOf) {
    const header = element("header", { class: "row" }, element("h2", {}, title), this.#unit);
    this.root = element("section", { class: "card load-panel", "aria-label": title }, header);
    this.chart = new LineChart(this.root);
    this.#dataOf = dataOf;
  }

  /** @param {LoadOverview} load */
  show(load) {
    const { unit, factor = 1, lines } = this.#dataOf(load);
    const times = load.points_per_second.map((_, step) => 1000 * (load.start + step * load.step_seconds));
    const isKnown = (/** @type {number} */ step) => load.nodes.some((node) => node.memory_bytes[step] !== null);
    const first = times.findIndex(
      (_, step) => step >= times.length - SHOWN_STEPS_MIN || load.points_per_second[step] !== null || isKnown(step),
    );
    const series = Object.entries(lines).map(([label, values]) => ({
      label,
      times,
      values: values.map((value) => value && value * factor),
    }));
    this.#unit.textContent = unit;
    this.chart.draw({ series, utc: true, range: [times[first], times[times.length - 1]], style: "areas" });
  }
}

/**
 * @param {[string, StepValues][]} lines In bytes.
 * @returns {PanelData}
 */
function sizePanel(lines) {
  const isLarge = lines.some(([, values]) => values.some((bytes) => (bytes ?? 0) >= 2 ** 30));
  const [unit, factor] = isLarge ? ["GiB", 2 ** -30] : ["MiB", 2 ** -20];
  if (lines.length <= NODE_LINES_MAX) return { unit, factor, lines: Object.fromEntries(lines) };
  const highest = lines.toSorted(([, a], [, b]) => (recent(b) ?? 0) - (recent(a) ?? 0)).slice(0, NODE_LINES_MAX);
  const chosen = Object.fromEntries(lines.filter((line) => highest.includes(line)));
  return { unit: `${unit}, the highest ${NODE_LINES_MAX} of ${lines.length} nodes`, factor, lines: chosen };
}

/**
 * @param {LoadOverview} load
 * @returns {HTMLElement}
 */
function totals(load) {
  const rate = (/** @type {StepValues} */ values) => (recent(values) === null ? "–" : formatRate(recent(values) ?? 0));
  const p99 = (/** @type {StepValues} */ values) =>
    recent(values) ? `p99 ${formatLatency(1000 * (recent(values) ?? 0))}` : "idle";
  const errors = load.failed_per_second.map((failed, step) =>
    failed === null ? null : failed + (load.rejected_per_second[step] ?? 0),
  );
  return element(
    "dl",
    { class: "totals" },
    tile("Points per second", rate(load.points_per_second), p99(load.write_p99_seconds)),
    tile("Queries per second", rate(load.queries_per_second), p99(load.query_p99_seconds)),
    tile("Errors per second", rate(errors), `on ${counted(load.routers, "router")}`),
    fullest(
      "Highest disk usage",
      load.nodes.map((node) => [node.id, recent(node.disk_bytes), node.disk_total_bytes]),
    ),
    fullest(
      "Highest memory usage",
      load.nodes.map((node) => [node.id, recent(node.memory_bytes), node.memory_limit_bytes]),
    ),
  );
}

/**
 * @param {string} name
 * @param {[id: string, used: number | null, limit: number | null][]} nodes
 * @returns {HTMLElement}
 */
function fullest(name, nodes) {
  const known = nodes.flatMap(([id, used, limit]) => (used !== null && limit ? [{ id, used, limit }] : []));
  const [node] = known.sort((a, b) => b.used / b.limit - a.used / a.limit);
  if (!node) return tile(name, "–", "no data yet");
  return tile(
    name,
    `${Math.round((100 * node.used) / node.limit)}%`,
    `${node.id}: ${formatSize(node.used)} of ${formatSize(node.limit)}`,
  );
}

/**
 * @param {StepValues} values
 * @returns {number | null}
 */
function recent(values) {
  return values.slice(-RECENT_STEPS).findLast((value) => value !== null) ?? null;
}
