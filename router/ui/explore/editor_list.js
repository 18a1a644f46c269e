// The editors of the queries that share one chart.

import { element } from "../dom.js";
import { QueryEditor } from "./editor.js";
import { LANGUAGES } from "./languages.js";
import { QUERY_KEYS } from "./link.js";

/**
 * @param {number} index
 * @returns {string} The name of a query in legends and messages.
 */
export function queryLetter(index) {
  return String.fromCharCode("A".charCodeAt(0) + index);
}

export class EditorList {
  root = element("div", { class: "editors" });
  addButton = element("button", { onclick: () => this.#add() }, "Add query");
  /** @type {{editor: QueryEditor, row: HTMLElement}[]} */
  #rows = [];
  #language = LANGUAGES.sql;
  #listeners;

  /** @param {import("./editor.js").EditorListeners & {onRemove(): void}} listeners */
  constructor(listeners) {
    this.#listeners = listeners;
  }

  /** @returns {string[]} */
  get texts() {
    return this.#rows.map(({ editor }) => editor.text);
  }

  /**
   * @param {string[]} texts
   * @param {import("./languages.js").QueryLanguage} language
   */
  show(texts, language) {
    const count = Math.min(Math.max(texts.length, 1), QUERY_KEYS.length);
    const hadFocus = this.root.contains(document.activeElement);
    this.#language = language;
    for (const { row } of this.#rows.splice(count)) row.remove();
    while (this.#rows.length < count) this.#append();
    this.#rows.forEach(({ editor }, index) => editor.show(texts[index] ?? "", language));
    this.addButton.disabled = count === QUERY_KEYS.length;
    if (hadFocus && !this.root.contains(document.activeElement)) this.#rows[count - 1].editor.focus();
  }

  /**
   * Underlines an error, unless the query was edited since it was sent.
   * @param {string} text
   * @param {number} offset
   */
  markError(text, offset) {
    this.#rows.find(({ editor }) => editor.text === text)?.editor.markError(offset);
  }

  #add() {
    this.show([...this.texts, ""], this.#language);
    this.#rows.at(-1)?.editor.focus();
  }

  #append() {
    const [index, editor] = [this.#rows.length, new QueryEditor(this.#listeners)];
    const remove = () => {
      this.show(this.texts.toSpliced(index, 1), this.#language);
      this.#listeners.onRemove();
    };
    const button = element(
      "button",
      { class: "quiet", "aria-label": `Remove query ${queryLetter(index)}`, onclick: remove },
      "✕",
    );
    const row = element("div", {}, element("b", { "aria-hidden": "true" }, queryLetter(index)), editor.root, button);
    if (index > 0) editor.setLabel(`Query ${queryLetter(index)}`);
    this.#rows.push({ editor, row });
    this.root.append(row);
  }
}
