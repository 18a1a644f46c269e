// The query editor: a textarea with suggestions. Two copies of its text lie behind it, for colours and for the error.

import { element } from "../dom.js";
import { SUGGESTIONS_MAX } from "./completion.js";
import { LANGUAGES } from "./languages.js";
import { tokenize } from "./syntax.js";

/** @import { QuerySuggestion } from "./completion.js" */
/** @import { QueryLanguage } from "./languages.js" */

/** @typedef {{onRun(): void, onEdit(): void, suggest(text: string, caret: number): Promise<QuerySuggestion[]>}} EditorListeners */

const HIGHLIGHTED_LENGTH_MAX = 10_000;

/** Makes the ids of each editor its own. */
let editorCount = 0;

export class QueryEditor {
  #input = element("textarea", {
    "aria-label": "Query",
    "aria-autocomplete": "list",
    "aria-describedby": "editor-keys",
    placeholder: "Type a query, or choose a field in the schema",
    autocapitalize: "off",
    spellcheck: "false",
  });
  #colours = element("div", { "aria-hidden": "true" });
  #marks = element("div", { "aria-hidden": "true", class: "marks" });
  #list = element("ul", { id: `suggestions-${++editorCount}`, role: "listbox", "aria-label": "Suggestions" });
  #popup = element("div", { class: "suggestions", hidden: true }, this.#list);
  #language = LANGUAGES.influxql;
  /** @type {QuerySuggestion[]} */
  #suggestions = [];
  #selected = -1;
  /** Grows whenever suggestions that are still being fetched become stale. */
  #generation = 0;
  #listeners;

  /** @param {EditorListeners} listeners */
  constructor(listeners) {
    this.#listeners = listeners;
    this.#input.setAttribute("aria-controls", this.#list.id);
    const layers = element("div", { class: "layers" }, this.#marks, this.#colours, this.#input);
    this.root = element("div", { class: "editor" }, element("div", { class: "scroll" }, layers), this.#popup);
    this.#input.addEventListener("keydown", (event) => {
      if (!event.isComposing && this.#handleKey(event)) event.preventDefault();
    });
    this.#input.addEventListener("input", (event) => {
      this.#paint();
      listeners.onEdit();
      if (/^[\p{L}\p{N}_$."'{-]$/u.test(/** @type {InputEvent} */ (event).data ?? "")) this.#open(-1);
      else this.#close();
    });
    for (const name of ["blur", "click"]) this.#input.addEventListener(name, () => this.#close());
    // The textarea keeps the focus.
    this.#popup.addEventListener("mousedown", (event) => event.preventDefault());
  }

  /** @returns {string} */
  get text() {
    return this.#input.value;
  }

  /**
   * @param {string} text
   * @param {QueryLanguage} language
   */
  show(text, language) {
    this.#language = language;
    if (text !== this.text) this.#input.value = text;
    this.#close();
    this.#paint();
  }

  /** @param {string} label */
  setLabel(label) {
    this.#input.ariaLabel = label;
  }

  focus() {
    this.#input.focus();
  }

  /** @param {number} offset The start of the token to underline until the next edit. */
  markError(offset) {
    const token = tokenize(this.text, this.#language.TOKENS).find(({ end }) => end > offset);
    const end = token?.end ?? offset;
    const mark = element("mark", {}, this.text.slice(offset, end) || "\u00a0");
    this.#marks.replaceChildren(this.text.slice(0, offset), mark, this.text.slice(end));
    this.#input.ariaInvalid = "true";
    this.#input.setSelectionRange(offset, offset);
    mark.scrollIntoView({ block: "nearest" });
  }

  #paint() {
    // A last line that is empty would have no height.
    const text = `${this.text} `;
    this.#colours.replaceChildren(...highlight(text, this.#language));
    this.#marks.replaceChildren(text);
    this.#input.ariaInvalid = null;
  }

  /**
   * @param {KeyboardEvent} event
   * @returns {boolean} False for a key that keeps its usual effect.
   */
  #handleKey({ key, ctrlKey, metaKey, shiftKey }) {
    const count = shiftKey ? 0 : this.#suggestions.length;
    if (key === "Enter" && (ctrlKey || metaKey)) this.#listeners.onRun();
    else if (key === " " && ctrlKey) this.#open(0);
    else if (count > 0 && key === "ArrowDown") this.#select((this.#selected + 1) % count);
    else if (count > 0 && key === "ArrowUp") this.#select((Math.max(this.#selected, 0) + count - 1) % count);
    else if (count > 0 && (key === "Tab" || (key === "Enter" && this.#selected >= 0))) this.#accept(this.#selected);
    else {
      if (/^(Escape|Arrow|Home|End|Page)/.test(key)) this.#close();
      return false;
    }
    return true;
  }

  /** @param {number} selected The suggestion to select, or -1 so that Enter still starts a line. */
  async #open(selected) {
    this.#close();
    const generation = this.#generation;
    const found = await this.#listeners.suggest(this.text, this.#input.selectionStart);
    const isTyped = found.every(({ name, start, end }) => name === this.text.slice(start, end));
    if (generation !== this.#generation || isTyped) return;
    this.#suggestions = found.slice(0, SUGGESTIONS_MAX);
    const options = this.#suggestions.map(({ name, kind }, index) => {
      const attributes = { id: `${this.#list.id}-${index}`, role: "option", onclick: () => this.#accept(index) };
      return element("li", attributes, element("span", {}, name), element("small", {}, kind));
    });
    const limit = element("p", { class: "muted" }, `The first ${SUGGESTIONS_MAX} are shown. Type more.`);
    this.#list.replaceChildren(...options);
    this.#popup.replaceChildren(this.#list, found.length > SUGGESTIONS_MAX ? limit : "");
    this.#popup.hidden = false;
    this.#placePopup(found[0].start);
    if (selected >= 0) this.#select(selected);
  }

  /** @param {number} offset */
  #placePopup(offset) {
    this.#paint();
    const character = new Range();
    character.setStart(this.#marks.childNodes[0], offset);
    character.setEnd(this.#marks.childNodes[0], offset + 1);
    const { left, bottom } = character.getBoundingClientRect();
    const frame = this.root.getBoundingClientRect();
    this.#popup.style.left = `${Math.max(0, Math.min(left - frame.left, frame.width - this.#popup.offsetWidth))}px`;
    this.#popup.style.top = `${bottom - frame.top}px`;
  }

  /** @param {number} index */
  #select(index) {
    const option = this.#list.children[index];
    this.#list.children[this.#selected]?.removeAttribute("aria-selected");
    this.#selected = index;
    option.ariaSelected = "true";
    option.scrollIntoView({ block: "nearest" });
    this.#input.setAttribute("aria-activedescendant", option.id);
  }

  /** @param {number} index */
  #accept(index) {
    const { text, start, end } = this.#suggestions[Math.max(index, 0)];
    this.#input.setSelectionRange(start, end);
    // Unlike `setRangeText`, this can be undone.
    document.execCommand("insertText", false, text);
    this.#close();
  }

  #close() {
    this.#generation++;
    this.#suggestions = [];
    this.#selected = -1;
    this.#popup.hidden = true;
    this.#input.removeAttribute("aria-activedescendant");
  }
}

/**
 * @param {string} source
 * @param {QueryLanguage} language
 * @returns {(Node | string)[]}
 */
function highlight(source, { TOKENS, WORDS }) {
  const keywords = new Set(WORDS.keyword.map((word) => word.toLowerCase()));
  const pieces = [];
  let copied = 0;
  for (const { kind, text, start, end } of tokenize(source.slice(0, HIGHLIGHTED_LENGTH_MAX), TOKENS)) {
    let style = kind === "word" && source[end] === "(" ? "function" : kind;
    if (keywords.has(text.toLowerCase())) style = "keyword";
    if (style === "word" || style === "sign") continue;
    pieces.push(source.slice(copied, start), element("span", { class: `token-${style}` }, text));
    copied = end;
  }
  return [...pieces, source.slice(copied)];
}
