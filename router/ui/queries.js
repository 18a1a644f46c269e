// The Queries page: lists the running queries of this router and cancels them, and has the query log below.

import { influxql, isOutcomeUnknown, messageOf, request } from "./api.js";
import { card, pageHeading, table } from "./cards.js";
import { confirmAction } from "./dialogs.js";
import { badge, element, notice, update } from "./dom.js";
import { counted } from "./format.js";
import { Poll, POLL_TIMEOUT_MS } from "./poll.js";
import { queryLog } from "./query_log.js";
import { currentToken } from "./session.js";

/** @typedef {{id: string, text: string, database: string, duration: string, status: string}} RunningQuery */

const LISTING = "SHOW QUERIES";

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, _parameters, signal) {
  const poll = new Poll();
  const outcome = element("div", { role: "status" });
  const list = element("div");
  const options = { signal, timeoutMs: POLL_TIMEOUT_MS };
  let adminToken = "";
  root.className = "stack";
  root.append(pageHeading("Queries", poll.age), poll.failure, outcome, list, queryLog(signal));
  poll.run(async () => {
    const [series] = await influxql(LISTING, options);
    if (adminToken !== currentToken()) {
      // Without the admin role the listing has only the token's own queries, and the router would look idle.
      await (await request("api/status", options)).body?.cancel();
      adminToken = currentToken();
    }
    const queries = (series?.values ?? [])
      .map(([id, text, database, duration, status]) => ({ id: String(id), text, database, duration, status }))
      .filter(({ text }) => text !== LISTING);
    update(list, queriesCard(queries, outcome));
  }, signal);
}

/**
 * @param {RunningQuery[]} queries
 * @param {HTMLElement} outcome
 * @returns {HTMLElement}
 */
function queriesCard(queries, outcome) {
  if (queries.length === 0) return element("p", { class: "card empty" }, "No query is running on this router.");
  /** @type {import("./cards.js").TableColumn<RunningQuery>[]} */
  const columns = [
    { title: "Id", cell: ({ id }) => id },
    { title: "State", cell: ({ status }) => badge(status === "running" ? "" : "warning", status) },
    { title: "Duration", kind: "number", cell: ({ duration }) => duration },
    { title: "Database", cell: ({ database }) => database },
    { title: "Query", kind: "prose", cell: ({ text }) => element("code", {}, text) },
    { title: "Action", cell: (query) => element("button", { onclick: () => cancel(query, outcome) }, "Cancel") },
  ];
  return card(
    "Running on this router",
    counted(queries.length, "query", "queries"),
    table(columns, queries, ({ id }) => id),
  );
}

/**
 * @param {RunningQuery} query
 * @param {HTMLElement} outcome
 * @returns {Promise<void>}
 */
async function cancel({ id, text: code }, outcome) {
  const text = "The query stops, and its client gets an error.";
  if (!(await confirmAction({ title: `Cancel query ${id}?`, text, code, action: "Cancel query" }))) return;
  try {
    await influxql(`KILL QUERY ${id}`, { isChange: true, timeoutMs: POLL_TIMEOUT_MS });
    update(outcome, notice("good", `Query ${id} was cancelled.`));
  } catch (error) {
    update(
      outcome,
      notice("danger", messageOf(error), isOutcomeUnknown(error) && ` Query ${id} may still be running.`),
    );
  }
}
