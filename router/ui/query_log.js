// The log of slow and failed queries. It is loaded only on request, since that asks every node and router.

import { requestJson } from "./api.js";
import { card, table } from "./cards.js";
import { badge, element, notice, update } from "./dom.js";
import { LANGUAGES } from "./explore/languages.js";
import { formatLink } from "./explore/link.js";
import { counted, formatCount, formatLatency, formatSecond, formatSize } from "./format.js";
import { segments } from "./forms.js";
import { failureNotice } from "./management.js";
import { TableOrder } from "./sorting.js";

/**
 * @typedef {Record<"time" | "language" | "text" | "outcome" | "router", string>
 *   & Record<"duration_ms" | "rows_read" | "peak_memory_bytes", number>
 *   & {databases: string[], token: string | null, error: string | null}} LoggedQuery
 */

/** @type {Record<string, import("./dom.js").Tone>} */
const TONES = { ok: "good", cancelled: "warning" };
/** @type {Record<string, string>} The names of other errors read well as words. */
const OUTCOMES = {
  BadQuery: "invalid query",
  NoDatabase: "unknown database",
  NoMeasurement: "unknown name",
  OverLimit: "over a limit",
  Unknown: "outcome unknown",
};

/** @type {import("./cards.js").TableColumn<LoggedQuery>[]} */
const COLUMNS = [
  { title: "Started (UTC)", cell: ({ time }) => formatSecond(time), sortBy: ({ time }) => time },
  {
    title: "Outcome",
    cell: ({ outcome }) =>
      badge(TONES[outcome] ?? "danger", OUTCOMES[outcome] ?? outcome.replace(/\B[A-Z]/g, " $&").toLowerCase()),
    sortBy: ({ outcome }) => outcome,
  },
  {
    title: "Duration",
    kind: "number",
    cell: (query) => formatLatency(query.duration_ms),
    sortBy: (query) => query.duration_ms,
  },
  {
    title: "Query",
    kind: "prose",
    cell: (query) => [queryText(query), query.error && element("p", { class: "muted" }, query.error)],
  },
  { title: "Database", kind: "wrap", cell: ({ databases }) => databases.join(", ") },
  { title: "Token", cell: ({ token }) => token ?? "–" },
  {
    title: "Rows read",
    kind: "number",
    cell: (query) => formatCount(query.rows_read),
    sortBy: (query) => query.rows_read,
  },
  {
    title: "Memory",
    kind: "number",
    cell: (query) => formatSize(query.peak_memory_bytes),
    sortBy: (query) => query.peak_memory_bytes,
  },
];

/**
 * @param {AbortSignal} signal
 * @returns {HTMLElement}
 */
export function queryLog(signal) {
  const content = element("div", { class: "stack" });
  const orders = segments("Queries to list", { latest: "Latest", slowest: "Slowest", failed: "Failed" }, load);
  const sorting = new TableOrder();
  let chosen = "latest";

  /** @param {string} order */
  async function load(order) {
    orders.show((chosen = order));
    const render = await requestJson(`api/query-log${order === "latest" ? "" : `?${order}=true`}`, { signal }).then(
      (log) => () => entries(log, sorting),
      (error) => () => [failureNotice(error)],
    );
    if (order !== chosen) return;
    sorting.onChange = () => update(content, render());
    sorting.onChange();
  }

  load(chosen);
  const controls = element(
    "div",
    { class: "row" },
    element("button", { onclick: () => load(chosen) }, "Refresh"),
    orders.root,
  );
  return element(
    "div",
    { class: "stack" },
    element("div", { class: "row spread" }, element("h2", {}, "Slow and failed queries"), controls),
    content,
  );
}

/**
 * @param {{queries: LoggedQuery[], unanswered: string[]}} log
 * @param {TableOrder} sorting
 * @returns {HTMLElement[]}
 */
function entries({ queries, unanswered }, sorting) {
  const list =
    queries.length === 0
      ? element("p", { class: "card empty" }, "No such queries are logged for the databases that you may read.")
      : card(
          "On all routers",
          counted(queries.length, "query", "queries"),
          table(COLUMNS, queries, ({ router, time }) => router + time, sorting),
        );
  return [...unanswered.map((text) => notice("warning", text)), list];
}

/**
 * @param {LoggedQuery} query
 * @returns {HTMLElement} A link to Explore, if that knows the language.
 */
function queryText({ language: lang, text: q, databases: [db] }) {
  const code = element("code", {}, q);
  return Object.hasOwn(LANGUAGES, lang)
    ? element("a", { href: formatLink({ db, lang, q }), class: "plain" }, code)
    : code;
}
