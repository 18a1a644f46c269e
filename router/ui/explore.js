// The Explore page. It connects the side bar, the editors and the result, and keeps their state in the URL.

import { messageOf } from "./api.js";
import { confirmAction } from "./dialogs.js";
import { element, notice } from "./dom.js";
import { suggest } from "./explore/completion.js";
import { EditorList } from "./explore/editor_list.js";
import { guessLanguage } from "./explore/guess_language.js";
import { LANGUAGES } from "./explore/languages.js";
import { QueryLibrary } from "./explore/library.js";
import { formatLink, isSameQuery, parseLink, queriesOf, withQueries } from "./explore/link.js";
import { emptyResult, NUMERIC_TYPES } from "./explore/result.js";
import { ResultPanel } from "./explore/result_panel.js";
import { fetchAll, prepareQueries, UNKNOWN_OUTCOME } from "./explore/run.js";
import { SchemaCache } from "./explore/schema.js";
import { ALL_TIME, parseDuration, resolveRange } from "./explore/time.js";
import { QueryToolbar } from "./explore/toolbar.js";
import { SchemaTree } from "./explore/tree.js";
import { readStored, store } from "./storage.js";

/** @import { SchemaColumn } from "./explore/languages.js" */
/** @import { ExploreState } from "./explore/link.js" */

/** The width up to which the result is below the side bar and the editor, as in explore.css. */
const NARROW = "(max-width: 860px)";

/**
 * A link without parameters opens the view that this tab had last. That view also gets back the text that has not run.
 * @param {HTMLElement} root
 * @param {URLSearchParams} parameters
 * @param {AbortSignal} signal
 * @returns {(parameters: URLSearchParams) => void}
 */
export function mount(root, parameters, signal) {
  const page = new ExplorePage(root, signal);
  const { link, texts } = readStored(sessionStorage, "draft") ?? {};
  if (typeof link === "string" && link.startsWith("#/explore?") && (parameters.size === 0 || link === location.hash)) {
    history.replaceState(null, "", link);
    page.openLink(
      new URLSearchParams(link.slice(link.indexOf("?"))),
      Array.isArray(texts) ? texts.map(String) : undefined,
    );
  } else {
    page.openLink(parameters);
  }
  page.loadSchema();
  return (changed) => page.openLink(changed);
}

class ExplorePage {
  #state = parseLink(new URLSearchParams(), Date.now()).state;
  #toolbar = new QueryToolbar((change) => this.#change(change));
  #panel = new ResultPanel((change) => this.#change(change));
  #editors = new EditorList({
    onRun: () => this.#submit(),
    onEdit: () => this.#keepDraft(),
    onRemove: () => this.#change({}),
    suggest: (q, caret) => suggest({ ...this.#state, q }, caret, this.#schema),
  });
  #runButton = element("button", { class: "primary", onclick: () => this.#submit() }, "Run");
  #cancelButton = element("button", { hidden: true, onclick: () => this.#cancel() }, "Cancel");
  /** The one task that may show a result. Starting another aborts it, so a late answer never replaces a newer one. */
  #task = { controller: new AbortController(), isChange: false };
  /** @type {{column: SchemaColumn, q: string} | null} The last query that a click in the tree wrote. */
  #generated = null;
  /** @type {{column: SchemaColumn, signal: AbortSignal} | null} A click in the tree, until its task ends. */
  #picking = null;
  #refreshTimer = 0;
  /** True from a link or a click in the tree until its result, which a phone must scroll to. */
  #scrollsToResult = false;
  #schema;
  #tree;
  #library;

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
    this.#library = new QueryLibrary(this.#tree.root);
    signal.addEventListener("abort", () => {
      clearTimeout(this.#refreshTimer);
      this.#task.controller.abort();
      this.#panel.destroyChart();
    });
    const keys = [element("kbd", {}, "Ctrl-Enter"), " runs ", element("kbd", {}, "Ctrl-Space"), " completes"];
    const hint = element("small", { id: "editor-keys" }, keys);
    const save = element(
      "button",
      { onclick: () => this.#library.save({ ...this.#state, ...withQueries(this.#editors.texts) }) },
      "Save",
    );
    const actions = element(
      "div",
      { class: "row end" },
      hint,
      this.#editors.addButton,
      save,
      this.#cancelButton,
      this.#runButton,
    );
    const form = element("div", { class: "card stack query-form" }, this.#toolbar.root, this.#editors.root, actions);
    const title = element("h1", { class: "visually-hidden" }, "Explore");
    root.className = "explore";
    root.append(title, this.#library.root, element("div", { class: "stack" }, form, this.#panel.root));
  }

  /**
   * @param {URLSearchParams} parameters
   * @param {string[]} [drafts]
   */
  openLink(parameters, drafts) {
    const { state, problems } = parseLink(parameters, Date.now());
    const isRestyled = formatLink(state) !== formatLink(this.#state);
    const keepsResult = isRestyled && state.q !== "" && isSameQuery(state, this.#state);
    this.#show(state, drafts);
    if (problems.length > 0) return this.#showMessage("", `This link is broken. ${problems.join(" ")}`);
    if (keepsResult) return this.#scheduleRefresh();
    this.#scrollsToResult = state.q !== "";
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
    const { texts } = this.#editors;
    if (["view", "style", "tz", "refresh"].some((key) => key in change)) {
      const keepsResult = isSameQuery({ ...this.#state, ...change }, this.#state);
      // Explain is about the text that the user sees.
      this.#navigate(keepsResult ? change : { ...change, ...withQueries(texts) }, texts);
      return keepsResult ? this.#scheduleRefresh() : this.#run();
    }
    const { db, lang } = { ...this.#state, ...change };
    const isGenerated = texts.length === 1 && this.#generated?.q === texts[0];
    const picked = this.#picking?.signal.aborted === false ? this.#picking : isGenerated && this.#generated;
    if ((change.db || change.lang) && picked && canRead(lang, picked.column)) {
      return this.#pick({ ...picked.column, database: db }, lang);
    }
    this.#navigate({ ...change, ...withQueries(texts) }, texts);
    if (change.lang) this.#showIntroduction();
    else this.#run();
  }

  /**
   * @param {SchemaColumn} column
   * @param {string} preferredLanguage
   */
  #pick(column, preferredLanguage) {
    this.#startTask(async (signal) => {
      this.#picking = { column, signal };
      const lang = canRead(preferredLanguage, column) ? preferredLanguage : "influxql";
      const isNumeric = NUMERIC_TYPES.includes(column.type);
      const q = LANGUAGES[lang].columnQuery(column, isNumeric ? await this.#schema.groupingTag(column) : undefined);
      signal.throwIfAborted();
      this.#generated = { column, q };
      this.#scrollsToResult = true;
      // With several editors, a click fills the last one.
      const isKept = isNumeric && lang === this.#state.lang && column.database === this.#state.db;
      const queries = withQueries([...(isKept ? this.#editors.texts.slice(0, -1) : []), q]);
      this.#navigate({ db: column.database, lang, ...queries, view: isNumeric ? "chart" : "table" });
      this.#run();
    });
  }

  /** Runs the text of the editors. This is the only way to a change. */
  async #submit() {
    this.#navigate(withQueries(this.#editors.texts));
    const { lang, q, q2, db, view } = this.#state;
    const prepare = () => LANGUAGES[lang].prepare(q, db, resolveRange(this.#state, Date.now()), view);
    if (q2 || !prepare().change) return this.#run();
    // The confirmation shows the range that will be used, which for all time depends on the data.
    const query = await prepareQueries(this.#state, this.#schema).then(
      ({ queries }) => queries[0],
      (error) => this.#showMessage("", messageOf(error)),
    );
    if (!query?.change) return;
    const { statements, path } = query.change;
    const isConfirmed = await confirmAction({
      title: "Confirm this change",
      text: `It cannot be undone.${db && ` The selected database is "${db}".`}`,
      code: statements.join(";\n"),
      action: "Confirm",
    });
    if (!isConfirmed) return;
    this.#library.remember(this.#state);
    this.#startTask(async (signal) => {
      this.#task.isChange = true;
      const result = await fetchAll([{ ...query, path }], signal);
      for (const [typed, offset] of result.errorsAt) this.#editors.markError(typed, offset);
      this.#finish({ ...result, remedy: this.#languageOffer(result.error), empty: placeholder("Done.") });
      this.#refreshSchema();
    });
  }

  /**
   * Runs the queries of the URL, if they only read.
   * @param {boolean} isRefresh A refresh leaves the history, the caret and the last result alone while it runs.
   */
  #run(isRefresh = false) {
    if (!this.#state.q) return this.#showIntroduction();
    if (!isRefresh) this.#library.remember(this.#state);
    this.#startTask(async (signal) => {
      const { queries, range } = await prepareQueries(this.#state, this.#schema);
      signal.throwIfAborted();
      if (queries.some(({ change }) => change)) {
        const remedy = queries.length > 1 ? "Remove the other queries, and press Run" : "Press Run to confirm it";
        throw new Error(`This query makes a change, so it was not sent. ${remedy}.`);
      }
      if (!isRefresh || this.#state.from === ALL_TIME) this.#toolbar.showRange(range);
      const result = await fetchAll(queries, signal);
      for (const [typed, offset] of isRefresh ? [] : result.errorsAt) this.#editors.markError(typed, offset);
      const usesRange = queries.every((query) => query.usesRange);
      this.#finish({
        ...result,
        range: usesRange ? range : undefined,
        stepMs: queries.every((query) => query.usesStep) ? range.windowMs : undefined,
        expression: this.#state.lang === "promql" ? queriesOf(this.#state).join("; ") : undefined,
        isListing: /^\s*show\b/i.test(this.#state.q),
        remedy: this.#languageOffer(result.error),
        empty: usesRange ? this.#emptyRangeMessage() : placeholder("No data. The query returned no rows."),
      });
      this.#scheduleRefresh();
    }, isRefresh);
  }

  /** The wait begins when a result has come, so slow queries never pile up. */
  #scheduleRefresh() {
    clearTimeout(this.#refreshTimer);
    if (!this.#state.refresh || !this.#task.controller.signal.aborted) return;
    const refresh = () => (document.hidden || this.#panel.isInUse ? this.#scheduleRefresh() : this.#run(true));
    this.#refreshTimer = window.setTimeout(refresh, parseDuration(this.#state.refresh));
  }

  /**
   * @param {string} error
   * @returns {HTMLElement | undefined} A way to the language that all the queries seem to be in, if they have failed.
   */
  #languageOffer(error) {
    const [lang, ...others] = new Set(queriesOf(this.#state).map((q) => guessLanguage(q, this.#state.lang)));
    if (!error || others.length > 0 || lang === this.#state.lang) return undefined;
    const onclick = () => {
      this.#navigate({ lang }, this.#editors.texts);
      this.#runButton.focus();
      this.#submit();
    };
    const { TITLE } = LANGUAGES[lang];
    return notice("", `This looks like ${TITLE}. `, element("button", { onclick }, `Run as ${TITLE}`));
  }

  /** @returns {HTMLElement} */
  #emptyRangeMessage() {
    const button = element("button", { onclick: () => this.#change({ from: ALL_TIME, to: "now" }) }, "Show all time");
    return placeholder("No data in this time range.", this.#state.from === ALL_TIME ? undefined : button);
  }

  /**
   * @param {Partial<ExploreState>} change
   * @param {string[]} [drafts] Texts that stay in the editors, although they have not run.
   */
  #navigate(change, drafts) {
    const state = { ...this.#state, ...change };
    const link = formatLink(state);
    if (link === formatLink(this.#state)) history.replaceState(null, "", link);
    else history.pushState(null, "", link);
    this.#show(state, drafts);
  }

  /**
   * @param {ExploreState} state
   * @param {string[]} texts
   */
  #show(state, texts = queriesOf(state)) {
    if (state.db !== this.#state.db) this.#tree.reveal(state.db);
    this.#state = state;
    this.#toolbar.show(state);
    this.#editors.show(texts, LANGUAGES[state.lang]);
    this.#panel.showAs(state);
    this.#keepDraft();
  }

  #keepDraft() {
    const link = location.hash.startsWith("#/explore?") ? location.hash : formatLink(this.#state);
    store(sessionStorage, "draft", { link, texts: this.#editors.texts });
  }

  /**
   * @param {(signal: AbortSignal) => Promise<void>} work It ends by showing a result, or by starting another task.
   * @param {boolean} isQuiet
   */
  #startTask(work, isQuiet = false) {
    clearTimeout(this.#refreshTimer);
    this.#task.controller.abort();
    const controller = new AbortController();
    this.#task = { controller, isChange: false };
    this.#cancelButton.hidden = isQuiet;
    if (!isQuiet) this.#panel.showRunning();
    work(controller.signal).catch((error) => {
      if (controller.signal.aborted) return;
      this.#showMessage("", messageOf(error));
      if (isQuiet) this.#scheduleRefresh();
    });
  }

  #cancel() {
    this.#showMessage(this.#task.isChange ? UNKNOWN_OUTCOME : "The query was cancelled.");
  }

  #showIntroduction() {
    const { TITLE, WORDS } = LANGUAGES[this.#state.lang];
    const variables = new Intl.ListFormat("en-GB").format(WORDS.variable);
    this.#showMessage(
      `Choose a field in the schema, or write a query in ${TITLE}.\n${variables} are replaced by the selected time range and step.`,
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
    if (this.#scrollsToResult && matchMedia(NARROW).matches) this.#panel.root.scrollIntoView();
    this.#scrollsToResult = false;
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
