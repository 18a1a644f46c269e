// The Explore page. It connects the schema tree, the editor and the result, and keeps their state in the URL.

import { messageOf, RequestError } from "./api.js";
import { confirmAction } from "./dialogs.js";
import { element } from "./dom.js";
import { suggest } from "./explore/completion.js";
import { QueryEditor } from "./explore/editor.js";
import { fetchResult } from "./explore/fetch_result.js";
import { LANGUAGES } from "./explore/languages.js";
import { formatLink, isSameQuery, parseLink } from "./explore/link.js";
import { emptyResult, NUMERIC_TYPES } from "./explore/result.js";
import { ResultPanel } from "./explore/result_panel.js";
import { SchemaCache } from "./explore/schema.js";
import { locateError } from "./explore/syntax.js";
import { resolveRange, toRfc3339 } from "./explore/time.js";
import { QueryToolbar } from "./explore/toolbar.js";
import { SchemaTree } from "./explore/tree.js";

/** @import { QueryRequest, SchemaColumn } from "./explore/languages.js" */
/** @import { ExploreState } from "./explore/link.js" */
/** @import { QueryResult } from "./explore/result.js" */

const UNKNOWN_OUTCOME = "The outcome is unknown: the change may have been made.";

/**
 * @param {HTMLElement} root
 * @param {URLSearchParams} parameters
 * @param {AbortSignal} signal
 * @returns {(parameters: URLSearchParams) => void}
 */
export function mount(root, parameters, signal) {
  const page = new ExplorePage(root, signal);
  page.openLink(parameters);
  page.loadSchema();
  return (changed) => page.openLink(changed);
}

class ExplorePage {
  #state = parseLink(new URLSearchParams(), Date.now()).state;
  #toolbar = new QueryToolbar((change) => this.#change(change));
  #panel = new ResultPanel((change) => this.#change(change));
  #editor = new QueryEditor({
    onRun: () => this.#submit(),
    suggest: (q, caret) => suggest({ ...this.#state, q }, caret, this.#schema),
  });
  #runButton = element("button", { class: "primary", onclick: () => this.#submit() }, "Run");
  #cancelButton = element("button", { hidden: true, onclick: () => this.#cancel() }, "Cancel");
  /** The one task that may show a result. Starting another aborts it, so a late answer never replaces a newer one. */
  #task = { controller: new AbortController(), isChange: false };
  /** @type {{column: SchemaColumn, q: string} | null} The last query that a click in the tree wrote. */
  #generated = null;
  #schema;
  #tree;

  /**
   * @param {HTMLElement} root
   * @param {AbortSignal} signal
   */
  constructor(root, signal) {
    this.#schema = new SchemaCache(signal);
    this.#tree = new SchemaTree(this.#schema, {
      onPick: (column) => this.#pick(column, this.#state.lang),
      onRefresh: () => this.#refreshSchema(),
    });
    signal.addEventListener("abort", () => {
      this.#task.controller.abort();
      this.#panel.destroyChart();
    });
    const keys = [element("kbd", {}, "Ctrl-Enter"), " runs ", element("kbd", {}, "Ctrl-Space"), " completes"];
    const hint = element("small", { id: "editor-keys" }, keys);
    const actions = element("div", { class: "row end" }, hint, this.#cancelButton, this.#runButton);
    const form = element("div", { class: "card stack query-form" }, this.#toolbar.root, this.#editor.root, actions);
    const title = element("h1", { class: "visually-hidden" }, "Explore");
    root.className = "explore";
    root.append(title, this.#tree.root, element("div", { class: "stack" }, form, this.#panel.root));
  }

  /** @param {URLSearchParams} parameters */
  openLink(parameters) {
    const { state, problems } = parseLink(parameters, Date.now());
    const isRestyled = state.view !== this.#state.view || state.tz !== this.#state.tz;
    const keepsResult = isRestyled && state.q !== "" && isSameQuery(state, this.#state);
    this.#show(state);
    if (problems.length > 0) return this.#showMessage("", `This link is broken. ${problems.join(" ")}`);
    if (keepsResult) return;
    this.#startTask(async (signal) => {
      const [db = ""] = state.db ? [state.db] : await this.#schema.databases();
      signal.throwIfAborted();
      this.#state.db = db;
      this.#toolbar.show(this.#state);
      this.#run();
    });
  }

  async loadSchema() {
    this.#tree.show(this.#state.db);
    // The tree reports a failure.
    const names = await this.#schema.databases().catch(() => []);
    this.#state.db ||= names[0] ?? "";
    this.#toolbar.showDatabases(names, this.#state.db);
  }

  #refreshSchema() {
    this.#schema.clear();
    this.loadSchema();
  }

  /** @param {Partial<ExploreState>} change */
  #change(change) {
    if (change.view || change.tz) return this.#navigate(change, this.#editor.text);
    const q = this.#editor.text;
    const { db, lang } = { ...this.#state, ...change };
    if ((change.db || change.lang) && this.#generated?.q === q && canRead(lang, this.#generated.column)) {
      return this.#pick({ ...this.#generated.column, database: db }, lang);
    }
    this.#navigate({ ...change, q });
    if (change.lang) this.#showIntroduction();
    else this.#run();
  }

  /**
   * @param {SchemaColumn} column
   * @param {string} preferredLanguage
   */
  #pick(column, preferredLanguage) {
    this.#startTask(async (signal) => {
      const lang = canRead(preferredLanguage, column) ? preferredLanguage : "influxql";
      const isNumeric = NUMERIC_TYPES.includes(column.type);
      const q = LANGUAGES[lang].columnQuery(column, isNumeric ? await this.#schema.groupingTag(column) : undefined);
      signal.throwIfAborted();
      this.#generated = { column, q };
      this.#navigate({ db: column.database, lang, q, view: isNumeric ? "chart" : "table" });
      this.#run();
    });
  }

  /** Runs the editor's text. This is the only way to a change. */
  async #submit() {
    this.#navigate({ q: this.#editor.text });
    const { query } = this.#prepare();
    if (!query.change) return this.#run();
    const { statements, path } = query.change;
    const isConfirmed = await confirmAction({
      title: "Confirm this change",
      text: `It cannot be undone.${this.#state.db && ` The selected database is "${this.#state.db}".`}`,
      code: statements.join(";\n"),
      action: "Confirm",
    });
    if (!isConfirmed) return;
    this.#startTask(async (signal) => {
      this.#task.isChange = true;
      const result = await this.#fetch({ ...query, path }, signal);
      this.#finish({ ...result, empty: placeholder("Done.") });
      this.#refreshSchema();
    });
  }

  /** Runs the query of the URL, if it only reads. */
  #run() {
    if (!this.#state.q.trim()) return this.#showIntroduction();
    this.#startTask(async (signal) => {
      const { query, range } = this.#prepare();
      if (query.change) throw new Error("This query changes something, so it was not sent. Press Run to confirm it.");
      const result = await this.#fetch(query, signal);
      if (query.usesRange) this.#finish({ ...result, range, empty: this.#emptyRangeMessage() });
      else this.#finish({ ...result, empty: placeholder("No data. The query returned no rows.") });
    });
  }

  /** @returns {{query: QueryRequest, range: import("./explore/time.js").TimeRange}} */
  #prepare() {
    const { lang, q, db } = this.#state;
    const range = resolveRange(this.#state, Date.now());
    return { query: LANGUAGES[lang].prepare(q, db, range), range };
  }

  /**
   * Fetches a result, and marks the position of its error in the editor.
   * @param {QueryRequest} query
   * @param {AbortSignal} signal
   * @returns {Promise<QueryResult & {elapsedMs: number}>}
   */
  async #fetch(query, signal) {
    const startedMs = performance.now();
    const result = await fetchResult(query, signal).catch((error) => {
      const isRefused = error instanceof RequestError && error.status >= 400 && error.status < 500;
      return { series: [], warnings: query.change && !isRefused ? [UNKNOWN_OUTCOME] : [], error: messageOf(error) };
    });
    signal.throwIfAborted();
    const { message, offset } = locateError(result.error, this.#state.q, query.substitution);
    if (offset !== undefined && this.#editor.text === this.#state.q) this.#editor.markError(offset);
    return { ...result, error: message, elapsedMs: Math.round(performance.now() - startedMs) };
  }

  /** @returns {HTMLElement} */
  #emptyRangeMessage() {
    const column = this.#generated?.q === this.#state.q && { ...this.#generated.column, database: this.#state.db };
    if (!column || column.type === "tag") return placeholder("No data in this time range.");
    const button = element("button", { onclick: () => this.#showNewest(column) }, "Go to the newest data");
    return placeholder("No data in this time range.", button);
  }

  /** @param {SchemaColumn} field */
  #showNewest(field) {
    this.#startTask(async (signal) => {
      const newestMs = await this.#schema.newestMs(field);
      signal.throwIfAborted();
      if (Number.isNaN(newestMs)) return this.#showMessage("This field has no values.");
      const { startMs, endMs, windowMs } = resolveRange(this.#state, Date.now());
      const toMs = newestMs + windowMs;
      this.#change({ from: toRfc3339(toMs - (endMs - startMs)), to: toRfc3339(toMs) });
    });
  }

  /**
   * @param {Partial<ExploreState>} change
   * @param {string} [draft] Text that stays in the editor, although it has not run.
   */
  #navigate(change, draft) {
    const state = { ...this.#state, ...change };
    const link = formatLink(state);
    if (link === formatLink(this.#state)) history.replaceState(null, "", link);
    else history.pushState(null, "", link);
    this.#show(state, draft);
  }

  /**
   * @param {ExploreState} state
   * @param {string} text
   */
  #show(state, text = state.q) {
    if (state.db !== this.#state.db) this.#tree.reveal(state.db);
    this.#state = state;
    this.#toolbar.show(state);
    this.#editor.show(text, LANGUAGES[state.lang]);
    this.#panel.showAs(state);
  }

  /** @param {(signal: AbortSignal) => Promise<void>} work It ends by showing a result, or by starting another task. */
  #startTask(work) {
    this.#task.controller.abort();
    const controller = new AbortController();
    this.#task = { controller, isChange: false };
    this.#cancelButton.hidden = false;
    this.#panel.showRunning();
    work(controller.signal).catch((error) => {
      if (!controller.signal.aborted) this.#showMessage("", messageOf(error));
    });
  }

  #cancel() {
    this.#showMessage(this.#task.isChange ? UNKNOWN_OUTCOME : "The query was cancelled.");
  }

  #showIntroduction() {
    const { TITLE, WORDS } = LANGUAGES[this.#state.lang];
    const variables = new Intl.ListFormat("en-GB").format(WORDS.variable);
    this.#showMessage(
      `Choose a field in the schema, or write a query in ${TITLE}.\nThe time range fills ${variables}.`,
    );
  }

  /**
   * @param {string} text
   * @param {string} error
   */
  #showMessage(text, error = "") {
    this.#finish({ ...emptyResult(), error, empty: placeholder(text) });
  }

  /** @param {import("./explore/result_panel.js").ShownResult} result */
  #finish(result) {
    if (document.activeElement === this.#cancelButton) this.#runButton.focus();
    this.#cancelButton.hidden = true;
    this.#panel.show(result);
    this.#task.controller.abort();
  }
}

/**
 * @param {string} lang
 * @param {SchemaColumn} column
 * @returns {boolean} False for text in PromQL, which has only numbers.
 */
function canRead(lang, { type }) {
  return lang !== "promql" || (type !== "string" && type !== "tag");
}

/**
 * @param {string} text
 * @param {HTMLElement} [action]
 * @returns {HTMLElement}
 */
function placeholder(text, action) {
  return element("div", { class: "empty" }, element("p", {}, text), action);
}
