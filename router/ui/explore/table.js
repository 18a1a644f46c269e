// Shows the rows of a result, a page at a time. Sorting covers all pages.

import { element, notice, update } from "../dom.js";
import { counted, formatCount } from "../format.js";
import { TableOrder } from "../sorting.js";
import { countRows, isNumber, toTables } from "./result.js";

/** @import { ResultCell, ResultSeries, ResultTable } from "./result.js" */

const PAGE_ROWS = 100;
const COLUMNS_MAX = 100;
const CELL_LENGTH_MAX = 1000;

/**
 * @param {ResultSeries[]} series
 * @param {boolean} isUtc
 * @returns {HTMLElement}
 */
export function pagedTable(series, isUtc) {
  const rowCount = countRows(series);
  const lastPage = Math.ceil(rowCount / PAGE_ROWS) - 1;
  const body = element("div", { class: "scroll result-rows", tabindex: 0, role: "group", "aria-label": "Rows" });
  const position = element("span", { class: "muted", "aria-live": "polite" });
  const moves = Object.entries({ First: -Infinity, Previous: -1, Next: 1, Last: Infinity });
  const buttons = moves.map(([name, pages]) => element("button", { onclick: () => turn(pages) }, name));
  const order = new TableOrder(() => {
    sorted = sortSeries(series, order);
    turn(-Infinity);
  });
  let sorted = series;
  let page = 0;

  /** @param {number} pages */
  function turn(pages) {
    page = Math.max(0, Math.min(page + pages, lastPage));
    const start = page * PAGE_ROWS;
    const end = Math.min(start + PAGE_ROWS, rowCount);
    update(
      body,
      toTables(sorted, isUtc, start, end).flatMap((table) => renderTable(table, order)),
    );
    body.scrollTop = 0;
    position.textContent = `Rows ${formatCount(start + 1)}–${formatCount(end)} of ${formatCount(rowCount)}`;
    moves.forEach(([, move], index) => (buttons[index].ariaDisabled = String(page === (move < 0 ? 0 : lastPage))));
  }

  turn(0);
  const footer = element("footer", { class: "row spread" }, position, element("div", { class: "segments" }, buttons));
  return element("div", {}, body, lastPage > 0 && footer);
}

/**
 * Merges the series that have the same columns, since their rows are sorted together.
 * @param {ResultSeries[]} series
 * @param {TableOrder} order
 * @returns {ResultSeries[]}
 */
function sortSeries(series, order) {
  const { column } = order;
  if (column === null) return series;
  return Array.from(Map.groupBy(series, ({ columns }) => JSON.stringify(columns)).values(), (alike) => {
    const rows = alike.flatMap(({ rows, key }) => rows.map((row) => row.concat(key)));
    const index = alike[0].columns.indexOf(column);
    return { ...alike[0], key: [], rows: order.sorted(rows, (row) => row[index]) };
  });
}

/**
 * @param {ResultTable} table
 * @param {TableOrder} order
 * @returns {HTMLElement[]}
 */
function renderTable({ columns, rows }, order) {
  const shown = columns.slice(0, COLUMNS_MAX);
  const styles = shown.map((_, index) => (rows.some((row) => isNumber(row[index])) ? "number" : ""));
  const head = shown.map((name, index) => order.heading(name, styles[index]));
  const body = rows.map((row) => element("tr", {}, ...styles.map((style, index) => renderCell(row[index], style))));
  const table = element("table", {}, element("thead", {}, element("tr", {}, head)), element("tbody", {}, body));
  if (columns.length <= COLUMNS_MAX) return [table];
  return [
    notice("warning", `Showing ${COLUMNS_MAX} of ${counted(columns.length, "column")}. The CSV has all of them.`),
    table,
  ];
}

/**
 * @param {ResultCell} cell
 * @param {string} style
 * @returns {HTMLElement}
 */
function renderCell(cell, style) {
  if (cell === null) return element("td", { class: style }, element("i", { class: "muted" }, "null"));
  const text = String(cell);
  const rest = text.length > CELL_LENGTH_MAX && element("i", { class: "muted" }, "… (the CSV has the rest)");
  return element("td", { class: text.length > 80 ? "wrap" : style }, text.slice(0, CELL_LENGTH_MAX), rest);
}
