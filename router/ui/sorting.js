// The order of a table's rows, and the headings that change it.

import { element } from "./dom.js";

/** @typedef {string | number | bigint | boolean | null | undefined} SortValue */

const COLLATOR = new Intl.Collator("en", { numeric: true });
const INSTANT = /^\d{4}-\d\d-\d\dT[\d:.]+Z$/;

export class TableOrder {
  /** The title of the column that decides, or null for the order in which the rows came. */
  column = /** @type {string | null} */ (null);
  #isDescending = false;

  /** @param {() => void} onChange Shows the table again. */
  constructor(onChange = () => {}) {
    this.onChange = onChange;
  }

  /**
   * Clicks on a heading sort upwards, then downwards, and then not at all.
   * @param {string} title
   * @param {string} [style]
   * @returns {HTMLElement}
   */
  heading(title, style) {
    const direction = this.column === title && (this.#isDescending ? "descending" : "ascending");
    const onclick = () => {
      const isSame = this.column === title;
      this.column = isSame && this.#isDescending ? null : title;
      this.#isDescending = isSame && !this.#isDescending;
      this.onChange();
    };
    const button = element("button", { class: "sort", "data-key": title, onclick }, title);
    return element("th", { scope: "col", class: style, "aria-sort": direction }, button);
  }

  /**
   * Rows without a value come last in both directions.
   * @template Row
   * @param {Row[]} rows
   * @param {((row: Row) => SortValue) | undefined} valueOf Reads the column that decides.
   * @returns {Row[]}
   */
  sorted(rows, valueOf) {
    if (!valueOf) return rows;
    const sign = this.#isDescending ? -1 : 1;
    const isMissing = (/** @type {SortValue} */ value) => value == null || Number.isNaN(value);
    return rows.toSorted((one, other) => {
      const [a, b] = [valueOf(one), valueOf(other)];
      return isMissing(a) || isMissing(b) ? Number(isMissing(a)) - Number(isMissing(b)) : sign * compare(a, b);
    });
  }
}

/**
 * @param {any} a
 * @param {any} b
 * @returns {number}
 */
function compare(a, b) {
  if (typeof a !== "string" && typeof b !== "string") return Number(a > b) - Number(a < b);
  if (!INSTANT.test(a) || !INSTANT.test(b)) return COLLATOR.compare(a, b);
  // Without the Z, times with fractions of any length are in the order of their characters.
  return a === b ? 0 : a.slice(0, -1) < b.slice(0, -1) ? -1 : 1;
}
