// The history and the saved queries, which the browser keeps, and the side bar that has them beside the schema.

import { showDialog } from "../dialogs.js";
import { element, notice, update } from "../dom.js";
import { formatAge } from "../format.js";
import { labelled, segments, textInput } from "../forms.js";
import { readStored, store } from "../storage.js";
import { LANGUAGES } from "./languages.js";
import { formatLink, parseLink, queriesOf } from "./link.js";

/** @import { ExploreState } from "./link.js" */
/** @typedef {{state: ExploreState, name: string, timeMs: number}} StoredQuery */
/** @typedef {"history" | "saved"} Shelf */

const HISTORY_MAX = 100;
/** Longer queries are left out of the history, so that it never fills the storage. */
const HISTORY_LINK_MAX = 20_000;
const SECRET = /password|token\s*:|mrd_/i;
const EMPTY_TEXTS = {
  history: "Queries that you run appear here.",
  saved: "Press Save to keep a query in this browser.",
};

export class QueryLibrary {
  #tabs = segments("Side bar", { schema: "Schema", history: "History", saved: "Saved" }, (tab) => this.#open(tab));
  #search = textInput("Search the queries", { type: "search", placeholder: "Search", oninput: () => this.#render() });
  #clear = element("button", { class: "quiet", onclick: () => this.#write("history", []) }, "Clear");
  #list = element("div", { class: "scroll" });
  #panel = element(
    "div",
    { class: "library" },
    element("header", { class: "row" }, this.#search, this.#clear),
    this.#list,
  );
  /** @type {Shelf} */
  #shelf = "history";
  #schema;

  /** @param {HTMLElement} schema */
  constructor(schema) {
    this.#schema = schema;
    this.root = element(
      "aside",
      { class: "card side-bar", "aria-label": "Side bar" },
      this.#tabs.root,
      schema,
      this.#panel,
    );
    this.#open("schema");
  }

  /**
   * Puts a query at the top of the history, unless it may have a secret.
   * @param {ExploreState} state
   */
  remember(state) {
    if (SECRET.test(queriesOf(state).join()) || formatLink(state).length > HISTORY_LINK_MAX) return;
    const identity = (/** @type {ExploreState} */ one) => JSON.stringify([one.db, one.lang, queriesOf(one)]);
    const others = read("history").filter((entry) => identity(entry.state) !== identity(state));
    this.#write("history", [{ state, name: "", timeMs: Date.now() }, ...others].slice(0, HISTORY_MAX));
  }

  /** @param {ExploreState} state */
  async save(state) {
    const name = textInput("Name", { required: true, maxlength: 100, pattern: ".*\\S.*", autofocus: true });
    const remark = element(
      "p",
      { class: "muted" },
      "It is kept in this browser, and replaces a query of the same name.",
    );
    const failure = element("div");
    await showDialog(
      "Save query",
      element("button", { class: "primary" }, "Save"),
      [labelled(name), remark, failure],
      async () => {
        const entry = { state, name: name.value.trim(), timeMs: Date.now() };
        const all = [entry, ...read("saved").filter((other) => other.name !== entry.name)];
        const isSaved = this.#write(
          "saved",
          all.sort((a, b) => a.name.localeCompare(b.name)),
        );
        if (isSaved) this.#open("saved");
        else update(failure, notice("danger", "The browser's storage is full. Delete some saved queries."));
        return isSaved;
      },
    );
  }

  /** @param {string} tab */
  #open(tab) {
    this.#tabs.show(tab);
    this.#schema.hidden = tab !== "schema";
    this.#panel.hidden = tab === "schema";
    this.#shelf = tab === "saved" ? "saved" : "history";
    this.#render();
  }

  /**
   * @param {Shelf} shelf
   * @param {StoredQuery[]} entries
   * @returns {boolean}
   */
  #write(shelf, entries) {
    const isStored = store(localStorage, shelf, entries);
    this.#render();
    return isStored;
  }

  #render() {
    if (this.#panel.hidden) return this.#list.replaceChildren();
    const [all, search] = [read(this.#shelf), this.#search.value.trim().toLowerCase()];
    const found = all.filter(({ name, state }) =>
      [name, state.db, ...queriesOf(state)].join("\n").toLowerCase().includes(search),
    );
    const empty = element("p", { class: "muted" }, all.length > 0 ? "No match." : EMPTY_TEXTS[this.#shelf]);
    this.#clear.hidden = this.#shelf === "saved";
    update(this.#list, found.length > 0 ? element("ul", {}, ...found.map((entry) => this.#item(entry))) : empty);
  }

  /**
   * Opening an entry is following a link, so it changes nothing without a confirmation.
   * @param {StoredQuery} entry
   * @returns {HTMLElement}
   */
  #item({ state, name, timeMs }) {
    const facts = [state.db, LANGUAGES[state.lang].TITLE, !name && `${formatAge(Date.now() - timeMs)} ago`];
    const text = element("code", {}, queriesOf(state).join("\n").slice(0, 300));
    const link = element(
      "a",
      { href: formatLink(state) },
      name && element("b", {}, name),
      text,
      element("small", {}, facts.filter(Boolean).join(" · ")),
    );
    const remove = () => {
      this.#write(
        "saved",
        read("saved").filter((other) => other.name !== name),
      );
      this.#search.focus();
    };
    const button = name && element("button", { class: "quiet", "aria-label": `Delete ${name}`, onclick: remove }, "✕");
    return element("li", { "data-key": name }, link, button);
  }
}

/**
 * Reads the storage each time, since other tabs change it too.
 * @param {Shelf} shelf
 * @returns {StoredQuery[]}
 */
function read(shelf) {
  const stored = readStored(localStorage, shelf);
  return (Array.isArray(stored) ? stored : [])
    .filter((entry) => entry?.state?.constructor === Object)
    .map(({ state, name, timeMs }) => ({
      state: parseLink(new URLSearchParams(state), Date.now()).state,
      name: String(name ?? ""),
      timeMs: Number(timeMs) || 0,
    }));
}
