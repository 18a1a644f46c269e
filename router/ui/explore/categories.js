// Shows a result that has numbers for categories, such as a mean for each city, as a table of bars.

import { table } from "../cards.js";
import { formatValue } from "../chart/tooltip.js";
import { element, update } from "../dom.js";
import { TableOrder } from "../sorting.js";
import { countRows, isNumber } from "./result.js";

/** @import { ResultCell, ResultSeries } from "./result.js" */

/** @typedef {{name: string, cells: ResultCell[]}} Category */
/** @typedef {{title: string, measures: {title: string, column: number}[], rows: Category[]}} Categories */

/** Larger results are easier to read as a plain table. */
const BARS_MAX = { rows: 200, columns: 6 };

/**
 * @param {ResultSeries[]} all
 * @returns {Categories | null} Null unless each row has a name of its own, and the rows do not differ in time.
 */
export function toCategories(all) {
  const count = countRows(all);
  if (count < 2 || count > BARS_MAX.rows) return null;
  const [{ columns, titles = columns, timeColumns, key }] = all;
  if (all.some((one) => String(one.columns) !== String(columns))) return null;
  const rows = all.flatMap((one) => one.rows.map((row) => row.concat(one.key)));
  const varies = (/** @type {number} */ column) => rows.some((row) => row[column] !== rows[0][column]);
  if (timeColumns.some(varies)) return null;
  const places = [...columns.keys()].filter((column) => !timeColumns.includes(column));
  const numeric = places.filter((column) => rows.some((row) => isNumber(row[column])));
  const measured = numeric.filter((column) => column < columns.length - key.length);
  const naming = places.filter((column) => !numeric.includes(column) && varies(column));
  // Whole numbers can be categories too, such as the hours of a day.
  if (naming.length === 0 && rows.every((row) => Number.isInteger(row[measured[0]])))
    naming.push(...measured.splice(0, 1));
  const names = rows.map((row) => naming.map((column) => String(row[column])).join(", "));
  if (measured.length === 0 || measured.length > BARS_MAX.columns || new Set(names).size < count) return null;
  return {
    title: naming.map((column) => columns[column]).join(", "),
    measures: measured.map((column) => ({ title: titles[column], column })),
    rows: rows.map((cells, index) => ({ name: names[index], cells })),
  };
}

/**
 * @param {Categories} categories
 * @returns {HTMLElement}
 */
export function categoryBars({ title, measures, rows }) {
  const root = element("div", { class: "scroll categories", tabindex: 0, role: "group", "aria-label": "Bars" });
  /** @type {import("../cards.js").TableColumn<Category>[]} */
  const columns = [{ title, kind: "wrap", cell: ({ name }) => name, sortBy: ({ name }) => name }];
  for (const { title, column } of measures) {
    const values = rows.map(({ cells }) => Number(cells[column])).filter(Number.isFinite);
    const textLength = Math.max(...rows.map(({ cells }) => textOf(cells[column]).length));
    const scale = { min: Math.min(0, ...values), max: Math.max(0, ...values), textLength };
    columns.push({
      title,
      kind: "bar",
      cell: ({ cells }) => bar(cells[column], scale),
      sortBy: ({ cells }) => cells[column],
    });
  }
  const order = new TableOrder(() =>
    update(
      root,
      table(columns, rows, ({ name }) => name, order),
    ),
  );
  order.onChange();
  return root;
}

/**
 * A bar begins at zero, and a negative one goes to the left.
 * @param {ResultCell} cell
 * @param {{min: number, max: number, textLength: number}} scale All bars of a column share it, so that they compare.
 * @returns {HTMLElement}
 */
function bar(cell, { min, max, textLength }) {
  const value = Number.isFinite(Number(cell)) ? Number(cell) : 0;
  const percent = (/** @type {number} */ length) => `${(100 * length) / (max - min || 1)}%`;
  const shape = element("i");
  Object.assign(shape.style, { marginLeft: percent(Math.min(value, 0) - min), width: percent(Math.abs(value)) });
  const text = element("span", { class: "number" }, textOf(cell));
  text.style.width = `${textLength + 1}ch`;
  return element("div", {}, text, element("span", {}, shape));
}

/**
 * @param {ResultCell} cell
 * @returns {string}
 */
function textOf(cell) {
  return typeof cell === "number" ? formatValue(cell) : String(cell);
}
