// The heading of a page, and cards with tables.

import { element } from "./dom.js";
import { formatCount } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * @template Row
 * @typedef {object} TableColumn
 * @property {string} title
 * @property {"number" | "wrap" | "prose" | "actions" | "bar"} [kind]
 * @property {(row: Row) => Child | Child[]} cell
 * @property {(row: Row) => import("./sorting.js").SortValue} [sortBy]
 */

const PAGE_ROWS = 50;

/**
 * @param {string} title
 * @param {Child} remark
 * @returns {HTMLElement}
 */
export function pageHeading(title, remark) {
  return element("div", { class: "row spread" }, element("h1", {}, title), remark);
}

/**
 * @param {string} title
 * @param {Child} remark
 * @param {Child} content It scrolls sideways on a narrow screen.
 * @param {Child} [footer]
 * @returns {HTMLElement}
 */
export function card(title, remark, content, footer) {
  return element(
    "section",
    { class: "card clipped", "aria-label": title, "data-key": title },
    element("header", { class: "row spread" }, element("h2", {}, title), element("div", { class: "muted" }, remark)),
    element("div", { class: "scroll", tabindex: 0 }, content),
    footer,
  );
}

/**
 * @template Row
 * @param {TableColumn<Row>[]} columns
 * @param {Row[]} rows
 * @param {(row: Row) => string} keyOf Identifies a row across refreshes.
 * @param {import("./sorting.js").TableOrder} [order] Lets the user sort by the columns that have `sortBy`.
 * @returns {HTMLElement}
 */
export function table(columns, rows, keyOf, order) {
  const titles = columns.map(({ title, kind, sortBy }) =>
    order && sortBy ? order.heading(title, kind) : element("th", { scope: "col", class: kind }, title),
  );
  const body = (order ? inOrder(columns, rows, order) : rows).map((row) => {
    const cells = columns.map(({ kind, cell }) => element("td", { class: kind }, cell(row)));
    return element("tr", { "data-key": keyOf(row) }, cells);
  });
  return element("table", {}, element("thead", {}, element("tr", {}, titles)), element("tbody", {}, body));
}

/**
 * @template Row
 * @param {TableColumn<Row>[]} columns
 * @param {Row[]} rows
 * @param {import("./sorting.js").TableOrder} order
 * @returns {Row[]}
 */
export function inOrder(columns, rows, order) {
  return order.sorted(rows, columns.find(({ title }) => title === order.column)?.sortBy);
}

/**
 * Returns the rows of the page that the parameter `page` names, and a footer with links to its neighbours.
 * @template Row
 * @param {Row[]} all
 * @param {string} route Such as `#/cluster`.
 * @param {URLSearchParams} parameters
 * @returns {{rows: Row[], footer: Child}}
 */
export function paginate(all, route, parameters) {
  const last = Math.ceil(all.length / PAGE_ROWS);
  const page = Math.max(1, Math.min(Number.parseInt(parameters.get("page") ?? "") || 1, last));
  const skipped = (page - 1) * PAGE_ROWS;
  const rows = all.slice(skipped, skipped + PAGE_ROWS);
  const range = `${formatCount(skipped + 1)} to ${formatCount(skipped + rows.length)} of ${formatCount(all.length)}`;
  const footer = element(
    "footer",
    { class: "row end muted" },
    range,
    element("a", { href: page > 1 && `${route}?page=${page - 1}` }, "Previous"),
    element("a", { href: page < last && `${route}?page=${page + 1}` }, "Next"),
  );
  return { rows, footer: last > 1 && footer };
}

/**
 * @param {string} name
 * @param {string} figure
 * @param {string} remark
 * @returns {HTMLElement} A figure for a list of the class `totals`.
 */
export function tile(name, figure, remark) {
  const value = element("dd", {}, element("strong", {}, figure), remark);
  return element("div", { class: "card" }, element("dt", {}, name), value);
}
