// The page of one database: its measurements with their sizes, and a way to drop one.

import { sql } from "./api.js";
import { labelsLink, selectorForm, tagRanking } from "./cardinality.js";
import { card, inOrder, table } from "./cards.js";
import { element } from "./dom.js";
import { formatLink } from "./explore/link.js";
import { quote } from "./explore/sql.js";
import { counted, formatCount, formatSecond } from "./format.js";
import { failureNotice, ManagedList, rowButton } from "./management.js";
import { countColumn, countRows, countSeries } from "./sizes.js";
import { TableOrder } from "./sorting.js";

/** @import { MeasurementSize } from "./sizes.js" */
/** @typedef {import("./cards.js").TableColumn<MeasurementSize>} MeasurementColumn */

/** The rows of a larger database are counted only on request, since that may read them all. */
const UNASKED_MAX = { series: 10_000, measurements: 50 };
const SHOWN_MAX = 200;

export class MeasurementsPage {
  #order = new TableOrder(() => this.#show());
  /** @type {Awaited<ReturnType<typeof countSeries>> | null} */
  #loaded = null;
  /** @type {HTMLElement | null} */
  #failure = null;
  /** @type {AbortController | null} Present while rows are counted. */
  #counting = null;
  #db;
  #signal;
  #list;

  /**
   * @param {HTMLElement} root
   * @param {string} db
   * @param {AbortSignal} signal
   */
  constructor(root, db, signal) {
    this.#db = db;
    this.#signal = signal;
    const actions = [
      element("a", { href: `#/connect?${new URLSearchParams({ db })}` }, "Connect a client"),
      element("a", { href: "#/databases" }, "All databases"),
    ];
    this.#list = new ManagedList(root, { title: `Database ${db}`, actions, load: () => this.#load() });
    root.append(selectorForm(db, ""));
    this.#list.reload();
  }

  /** @returns {Promise<import("./dom.js").Child[]>} */
  async #load() {
    this.#counting?.abort();
    this.#failure = this.#counting = null;
    this.#loaded = await countSeries(this.#db, this.#signal);
    const { counts, measurements } = this.#loaded;
    const isSmall = counts.series <= UNASKED_MAX.series && measurements.length <= UNASKED_MAX.measurements;
    if (isSmall && measurements.length > 0) this.#countRows();
    return this.#content();
  }

  /** Counts one measurement after the other, and stops at the first failure. */
  async #countRows() {
    if (this.#counting) return;
    this.#failure = null;
    this.#counting = new AbortController();
    const signal = AbortSignal.any([this.#signal, this.#counting.signal]);
    try {
      for (const one of this.#loaded?.measurements.filter(({ rows }) => rows === undefined) ?? []) {
        this.#show();
        Object.assign(one, await countRows(this.#db, one.name, signal));
      }
    } catch (error) {
      if (signal.aborted) return;
      this.#failure = failureNotice(error);
    }
    this.#counting = null;
    this.#show();
  }

  #show() {
    this.#list.show(this.#content());
  }

  /** @returns {import("./dom.js").Child[]} */
  #content() {
    if (!this.#loaded?.measurements.length)
      return [element("p", { class: "card empty" }, "This database has no series.")];
    const { counts, measurements } = this.#loaded;
    const rows = measurements.reduce((sum, one) => sum + (one.rows ?? NaN), 0);
    const total = `${formatCount(counts.series)} series in ${counted(measurements.length, "measurement")}`;
    const button = element("button", { class: "quiet", onclick: () => this.#countRows() }, "Count rows");
    const pending = this.#counting ? "counting rows…" : button;
    const remark = element("span", {}, `${total} · `, Number.isNaN(rows) ? pending : counted(rows, "row"));
    const columns = this.#columns();
    const shown = inOrder(columns, measurements, this.#order).slice(0, SHOWN_MAX);
    const footer =
      shown.length < measurements.length &&
      element("footer", { class: "muted" }, `The first ${SHOWN_MAX} in this order are shown.`);
    return [
      this.#failure?.cloneNode(true),
      card(
        "Measurements",
        remark,
        table(columns, shown, ({ name }) => name, this.#order),
        footer,
      ),
      counts.tags.length > 0 && tagRanking(this.#db, counts),
    ];
  }

  /** @returns {MeasurementColumn[]} */
  #columns() {
    const db = this.#db;
    const newestRows = (/** @type {string} */ name) =>
      formatLink({ db, lang: "sql", q: `SELECT * FROM ${quote(name)} ORDER BY time DESC LIMIT 100`, view: "table" });
    /** @type {(title: string, end: "first" | "last") => MeasurementColumn} */
    const timeColumn = (title, end) => ({
      title,
      cell: (one) => formatSecond(one[end] ?? "–"),
      sortBy: (one) => one[end],
    });
    return [
      {
        title: "Name",
        kind: "wrap",
        cell: ({ name }) => element("a", { href: newestRows(name) }, name),
        sortBy: ({ name }) => name,
      },
      countColumn("Series", ({ series }) => series),
      countColumn("Rows", ({ rows }) => rows),
      timeColumn("First row (UTC)", "first"),
      timeColumn("Last row (UTC)", "last"),
      {
        title: "Actions",
        kind: "actions",
        cell: ({ name }) => [
          element("a", { class: "quiet", href: labelsLink(db, name), "aria-label": `Labels of ${name}` }, "Labels"),
          rowButton("Drop", name, () => this.#drop(name)),
        ],
      },
    ];
  }

  /**
   * `DROP TABLE` covers only the policy that the page shows. `DROP MEASUREMENT` would cover the others too.
   * @param {string} name
   * @returns {Promise<boolean>}
   */
  #drop(name) {
    const perform = async () => {
      await sql(`DROP TABLE ${quote(name)}`, { db: this.#db, isChange: true });
      return `Dropped measurement "${name}".`;
    };
    const text = `This deletes all rows of "${name}" in "${this.#db}", and the types of its fields.`;
    return this.#list.ask({
      title: `Drop ${name}?`,
      action: "Drop",
      content: [element("p", {}, text, " Only a backup can bring them back.")],
      nameToType: name,
      perform,
    });
  }
}
