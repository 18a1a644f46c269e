// The Jobs page: continuous queries, tasks and groups of rules, each with its last run and error.

import { influxql, request, requestJson } from "./api.js";
import { card, table } from "./cards.js";
import { badge, element } from "./dom.js";
import { quote } from "./explore/influxql.js";
import { counted, formatSecond } from "./format.js";
import { ManagedList, rowButton } from "./management.js";

/**
 * @typedef {object} JobRecord
 * @property {string} name
 * @property {string | null} id The id of a task, or the file of a group of rules.
 * @property {string | null} database
 * @property {string} description
 * @property {boolean} paused
 * @property {string | null} last_run
 * @property {string[]} errors
 */

/** @typedef {import("./cards.js").TableColumn<JobRecord>} JobColumn */

/** @type {JobColumn} */
const DATABASE = { title: "Database", kind: "wrap", cell: ({ database }) => database };

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, _parameters, signal) {
  /** @type {ManagedList} */
  const page = new ManagedList(root, { title: "Jobs", actions: [], load: () => jobCards(page, signal) });
  page.reload();
}

/**
 * @param {ManagedList} page
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement[]>}
 */
async function jobCards(page, signal) {
  /** @type {Record<"continuous_queries" | "tasks" | "rule_groups", JobRecord[]>} */
  const jobs = await requestJson("api/jobs", { signal });
  return [
    jobCard("Continuous queries", jobs.continuous_queries, "CREATE CONTINUOUS QUERY", [
      DATABASE,
      { title: "Statement", kind: "prose", cell: ({ description }) => element("code", {}, description) },
      { title: "Actions", kind: "actions", cell: (job) => rowButton("Drop", job.name, () => dropQuery(page, job)) },
    ]),
    jobCard("Tasks", jobs.tasks, "POST /api/v2/tasks", [
      { title: "Schedule", cell: ({ description }) => description },
      { title: "Actions", kind: "actions", cell: (job) => taskButtons(page, job) },
    ]),
    jobCard("Rules", jobs.rule_groups, "meridian rules load", [
      DATABASE,
      { title: "File", kind: "wrap", cell: ({ id }) => id },
      { title: "Group", cell: ({ description }) => description },
    ]),
  ];
}

/**
 * Those that fail come first.
 * @param {string} title
 * @param {JobRecord[]} jobs
 * @param {string} command The way to create one.
 * @param {JobColumn[]} ownColumns
 * @returns {HTMLElement}
 */
function jobCard(title, jobs, command, ownColumns) {
  if (jobs.length === 0)
    return card(
      title,
      null,
      element("p", { class: "empty" }, "None yet. Create one with ", element("code", {}, command), "."),
    );
  const failing = jobs.filter(({ errors }) => errors.length > 0).length;
  /** @type {JobColumn[]} */
  const columns = [
    { title: "Name", kind: "wrap", cell: ({ name }) => name },
    { title: "State", cell: stateBadge },
    { title: "Last run (UTC)", cell: ({ last_run: time }) => (time ? formatSecond(time) : "–") },
  ];
  if (failing > 0) columns.push({ title: "Error", kind: "prose", cell: ({ errors }) => errors.join("\n") });
  const rows = jobs.toSorted((a, b) => Math.sign(b.errors.length) - Math.sign(a.errors.length));
  const remark = counted(jobs.length, "job") + (failing > 0 ? `, ${failing} failing` : "");
  return card(
    title,
    remark,
    table([...columns, ...ownColumns], rows, ({ id, database, name }) => JSON.stringify([id, database, name])),
  );
}

/**
 * @param {JobRecord} job
 * @returns {HTMLElement}
 */
function stateBadge({ paused, errors, last_run: time }) {
  if (paused) return badge("warning", "paused");
  if (errors.length > 0) return badge("danger", "failing");
  return time ? badge("good", "ok") : badge("", "waiting");
}

/**
 * @param {ManagedList} page
 * @param {JobRecord} job
 * @returns {Promise<boolean>}
 */
function dropQuery(page, { name, database }) {
  const perform = async () => {
    await influxql(`DROP CONTINUOUS QUERY ${quote(name)} ON ${quote(database ?? "")}`, { isChange: true });
    return `Dropped continuous query "${name}".`;
  };
  const content = [element("p", {}, "The query stops running. The rows that it has written are kept.")];
  return page.ask({ title: `Drop ${name}?`, action: "Drop", content, nameToType: name, perform });
}

/**
 * @param {ManagedList} page
 * @param {JobRecord} task
 * @returns {HTMLElement[]}
 */
function taskButtons(page, { id, name, paused }) {
  const path = `api/v2/tasks/${id}`;
  const toggle = async () => {
    await request(path, { method: "PATCH", body: JSON.stringify({ status: paused ? "active" : "inactive" }) });
    return `${paused ? "Resumed" : "Paused"} task "${name}".`;
  };
  const perform = async () => {
    await request(path, { method: "DELETE" });
    return `Deleted task "${name}".`;
  };
  const content = [element("p", {}, "The script and its runs are deleted. The rows that it has written are kept.")];
  return [
    rowButton(paused ? "Resume" : "Pause", name, () => page.change(toggle)),
    rowButton("Delete", name, () =>
      page.ask({ title: `Delete ${name}?`, action: "Delete", content, nameToType: name, perform }),
    ),
  ];
}
