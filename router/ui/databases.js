// The Databases page: lists, counts, creates and drops databases, and sets their retention.

import { influxql, messageOf, requestJson } from "./api.js";
import { mountCardinality } from "./cardinality.js";
import { card, inOrder, paginate, table } from "./cards.js";
import { element, notice } from "./dom.js";
import { quote } from "./explore/influxql.js";
import { counted } from "./format.js";
import { DURATION, labelled, textInput } from "./forms.js";
import { ManagedList, rowButton } from "./management.js";
import { MeasurementsPage } from "./measurements.js";
import { countColumn, countRows, countSeries } from "./sizes.js";
import { TableOrder } from "./sorting.js";

/**
 * A retention policy.
 * @typedef {object} DatabaseRecord
 * @property {string} name The name under which it is stored.
 * @property {string} id
 * @property {string} database
 * @property {string | null} policy
 * @property {string | null} retention
 * @property {string} placement
 * @property {string[] | null} shard_by
 * @property {string} [drop_grace]
 */

/**
 * `source` names it in queries. `policies` are all of its database. The counts are missing until they are asked for.
 * @typedef {DatabaseRecord & {source: string, policies: DatabaseRecord[]}
 *   & Partial<Record<"measurements" | "series" | "rows", number>>} DatabaseRow
 */

/** It outlasts a turn to the next page of the list. */
const ORDER = new TableOrder();

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, parameters, signal) {
  const [db, match] = [parameters.get("db"), parameters.get("match")];
  if (!db) new DatabasesPage(root, parameters, signal);
  else if (match === null) new MeasurementsPage(root, db, signal);
  else mountCardinality(root, db, match, signal);
}

class DatabasesPage {
  /** @type {DatabaseRow[]} */
  #rows = [];
  /** @type {HTMLElement} */
  #countButton = element("button", { onclick: () => this.#count() }, "Count sizes");
  /** @type {HTMLElement[]} */
  #failures = [];
  #parameters;
  #signal;
  /** @type {ManagedList} */
  #list;

  /**
   * @param {HTMLElement} root
   * @param {URLSearchParams} parameters
   * @param {AbortSignal} signal
   */
  constructor(root, parameters, signal) {
    this.#parameters = parameters;
    this.#signal = signal;
    const createButton = element("button", { class: "primary", onclick: () => create(this.#list) }, "Create database");
    this.#list = new ManagedList(root, {
      title: "Databases",
      actions: [this.#countButton, createButton],
      load: () => this.#load(),
    });
    ORDER.onChange = () => this.#list.show(this.#content());
    this.#list.reload();
  }

  /** @returns {Promise<Node[]>} */
  async #load() {
    /** @type {{databases: DatabaseRecord[]}} */
    const { databases } = await requestJson("api/databases", { signal: this.#signal });
    const byDatabase = Map.groupBy(databases, ({ database }) => database);
    this.#failures = [];
    this.#rows = databases.map((record) => {
      const policies = byDatabase.get(record.database) ?? [];
      // A bare name stands for the default policy, which may be another.
      const source = policies.length > 1 && record.policy ? `${record.database}/${record.policy}` : record.name;
      return { ...record, source, policies };
    });
    return this.#content();
  }

  /** Counts the databases of this page, one query at a time. One that may not be read does not stop the others. */
  async #count() {
    if (this.#countButton.ariaDisabled) return;
    Object.assign(this.#countButton, { ariaDisabled: "true", textContent: "Counting…" });
    this.#failures = [];
    for (const row of this.#page().rows) {
      try {
        const { counts, measurements } = await countSeries(row.source, this.#signal);
        Object.assign(row, { measurements: measurements.length, series: counts.series, rows: undefined });
        this.#list.show(this.#content());
        let rows = 0;
        for (const { name } of measurements) rows += (await countRows(row.source, name, this.#signal)).rows;
        row.rows = rows;
      } catch (error) {
        if (this.#signal.aborted) return;
        this.#failures.push(notice("warning", `"${row.name}" was not counted: ${messageOf(error)}`));
      }
      this.#list.show(this.#content());
    }
    Object.assign(this.#countButton, { ariaDisabled: null, textContent: "Count sizes" });
  }

  /** @returns {ReturnType<typeof paginate<DatabaseRow>>} */
  #page() {
    return paginate(inOrder(this.#columns(), this.#rows, ORDER), "#/databases", this.#parameters);
  }

  /** @returns {Node[]} */
  #content() {
    if (this.#rows.length === 0)
      return [element("p", { class: "card empty" }, "There are no databases that you may see.")];
    const { rows, footer } = this.#page();
    // A row that is kept keeps its listeners, so the key has all that they go by.
    const keyOf = (/** @type {DatabaseRow} */ row) => JSON.stringify([row.id, row.policies]);
    const remark = counted(this.#rows.length, "retention policy", "retention policies");
    const failures = this.#failures.map((failure) => failure.cloneNode(true));
    return [
      ...failures,
      card("Size, retention and placement", remark, table(this.#columns(), rows, keyOf, ORDER), footer),
    ];
  }

  /** @returns {import("./cards.js").TableColumn<DatabaseRow>[]} */
  #columns() {
    return [
      {
        title: "Name",
        kind: "wrap",
        cell: ({ name, source }) => element("a", { href: link("databases", source) }, name),
        sortBy: ({ name }) => name,
      },
      countColumn("Measurements", ({ measurements }) => measurements),
      countColumn("Series", ({ series }) => series),
      countColumn("Rows", ({ rows }) => rows),
      { title: "Retention", cell: ({ retention }) => retention ?? "forever" },
      { title: "Placement", cell: ({ placement }) => placement, sortBy: ({ placement }) => placement },
      { title: "Sharded by", cell: ({ shard_by: tag }) => (tag ? `tag ${tag}` : "series") },
      {
        title: "Actions",
        kind: "actions",
        cell: (row) => [
          element(
            "a",
            { class: "quiet", href: link("explore", row.source), "aria-label": `Query ${row.name}` },
            "Query",
          ),
          rowButton("Set retention", `of ${row.name}`, () => setRetention(this.#list, row)),
          rowButton("Drop", row.name, () => drop(this.#list, row, row.policies)),
        ],
      },
    ];
  }
}

/**
 * @param {ManagedList} page
 * @returns {Promise<boolean>}
 */
function create(page) {
  const [name, retention] = [textInput("Name", { required: true }), retentionInput("")];
  const perform = async () => {
    const [database, duration] = [name.value.trim(), retention.value.trim()];
    // The statement succeeds for a database that exists, and so would not say that it has another retention.
    const existing = (await influxql("SHOW DATABASES"))[0]?.values?.flat() ?? [];
    if (existing.includes(database)) throw new Error(`Database "${database}" already exists.`);
    await influxql(`CREATE DATABASE ${quote(database)}${duration && ` WITH DURATION ${duration}`}`, { isChange: true });
    return `Created database "${database}".`;
  };
  return page.ask({ title: "Create database", action: "Create", content: [name, retention].map(labelled), perform });
}

/**
 * @param {ManagedList} page
 * @param {DatabaseRecord} record
 * @returns {Promise<boolean>}
 */
function setRetention(page, { name, database, policy, retention }) {
  const input = retentionInput(retention ?? "");
  const perform = async () => {
    const duration = input.value.trim();
    await influxql(
      `ALTER RETENTION POLICY ${quote(policy ?? "")} ON ${quote(database)} DURATION ${duration || "INF"}`,
      { isChange: true },
    );
    return `The retention of "${name}" is now ${duration || "forever"}.`;
  };
  const content = [element("p", {}, "Points older than the retention are permanently deleted."), labelled(input)];
  return page.ask({
    title: `Set the retention of ${name}`,
    action: "Set retention",
    content,
    nameToType: name,
    perform,
  });
}

/**
 * Drops the database if this is its only retention policy, and otherwise that policy alone.
 * @param {ManagedList} page
 * @param {DatabaseRecord} record
 * @param {DatabaseRecord[]} policies All of its database.
 * @returns {Promise<boolean>}
 */
function drop(page, { name, database, policy, drop_grace: grace }, policies) {
  const isWhole = policies.length === 1;
  const object = isWhole ? `database "${database}"` : `retention policy "${policy}" of "${database}"`;
  const perform = async () => {
    // A policy may have been added since the list was loaded, and nobody has agreed to lose it.
    const [current] = await influxql(`SHOW RETENTION POLICIES ON ${quote(database)}`);
    if (isWhole && (current?.values?.length ?? 0) > 1)
      throw new Error("The database has a new retention policy. Close this, and look again.");
    await influxql(
      isWhole
        ? `DROP DATABASE ${quote(database)}`
        : `DROP RETENTION POLICY ${quote(policy ?? "")} ON ${quote(database)}`,
      { isChange: true },
    );
    return `Dropped ${object}.`;
  };
  const undo = grace ? `For ${grace}, "meridian db undrop" can bring it back.` : "This cannot be undone.";
  const content = [element("p", {}, `This deletes the ${object} with all its data. ${undo}`)];
  return page.ask({ title: `Drop ${name}?`, action: "Drop", content, nameToType: name, perform });
}

/**
 * @param {string} value
 * @returns {HTMLInputElement}
 */
function retentionInput(value) {
  return textInput("Retention, such as 30d", { ...DURATION, value, placeholder: "forever" });
}

/**
 * @param {string} page
 * @param {string} db
 * @returns {string}
 */
function link(page, db) {
  return `#/${page}?${new URLSearchParams({ db })}`;
}
