// Shows what the router has said about a file: its mapping and first rows, notes, errors and rejected lines.

import { card, table } from "../cards.js";
import { element, notice } from "../dom.js";
import { counted, formatCount } from "../format.js";
import { FIELD_TYPES } from "./options.js";
import { PARTLY_REJECTED } from "./upload.js";

/** @import { Child } from "../dom.js" */
/** @import { ImportOptions } from "./options.js" */
/** @import { FilePreview, ImportReport, PreviewRow } from "./upload.js" */

const ROLES = {
  time: "Time",
  tag: "Tag",
  ...Object.fromEntries(FIELD_TYPES.map((type) => [type, `Field: ${type}`])),
  ignored: "Ignore",
};
const COLUMNS_MAX = 200;
const CELL_LENGTH_MAX = 200;

/**
 * @param {ImportReport & {outcomes?: {text: string, gives_up_rows: boolean}[]}} report
 * @param {ImportOptions} options
 * @returns {Child[]}
 */
export function findings({ error, choices = [], outcomes = [], messages, preview, summary }, options) {
  const counts = summary ?? preview;
  const rejected = [...(counts?.first_refused ?? []), ...(counts?.first_refused_cells ?? [])];
  const total = (counts?.refused ?? 0) + (counts?.refused_cells ?? 0);
  const buttons = choices.map((choice, at) => {
    const text = options.describe(choice);
    const button = element("button", { "data-key": text, onclick: () => options.apply(choice) }, text);
    return element("div", { class: "row" }, button, element("small", { class: "muted" }, outcomes[at]?.text ?? ""));
  });
  const allLoseRows = outcomes.length > 0 && outcomes.every((outcome) => outcome.gives_up_rows);
  const prompt = allLoseRows ? "No choice keeps every row. Correct the file, or accept a loss:" : "Choose one:";
  const warnings = messages.filter((text) => text.startsWith("warning: "));
  const remarks = messages.filter((text) => !warnings.includes(text)).map((text) => text.replace(/^note: /, ""));
  const notes = [...new Set([...(counts?.notes ?? []), ...remarks])];
  /** @type {import("../cards.js").TableColumn<import("./upload.js").RejectedLine>[]} */
  const columns = [
    { title: "Line", cell: ({ file, line }) => `${line}${file ? ` of ${file}` : ""}` },
    { title: "Reason", kind: "prose", cell: ({ reason }) => options.relabel(reason) },
  ];
  const help = buttons.length === 0 && rejected.length === 0 && options.relabel(error?.help ?? "");
  return [
    error &&
      notice(
        error.exit_code === PARTLY_REJECTED ? "warning" : "danger",
        options.relabel(error.message),
        help && element("small", {}, help),
      ),
    summary?.replaced
      ? notice(
          "warning",
          `${counted(summary.replaced, "point")} replaced by a later line for the same series, field and time.`,
          element("small", {}, "Lines without a timestamp get the same time, so give each its own."),
        )
      : null,
    ...warnings.map((text) => notice("warning", options.relabel(text.replace(/^warning: /, "")))),
    buttons.length > 0 && element("div", { class: "stack" }, element("div", {}, prompt), buttons),
    notes.length > 0 &&
      element("ul", { class: "import-notes muted" }, ...notes.map((note) => element("li", {}, options.relabel(note)))),
    rejected.length > 0 &&
      card(
        "Rejected",
        total > rejected.length && `the first ${rejected.length} of ${formatCount(total)}`,
        table(columns, rejected, () => ""),
      ),
  ];
}

/**
 * The first rows as they would be stored, below a control for the role of each column.
 * @param {FilePreview} preview
 * @param {ImportOptions} options
 * @returns {HTMLElement}
 */
export function previewCard({ file, format, measurement, columns, rows }, options) {
  const isMapped = columns.length > 0 && columns.every(({ role }) => roleOf(role));
  const head = isMapped
    ? columns
        .slice(0, COLUMNS_MAX)
        .map(({ column, role }) =>
          element("th", { scope: "col" }, element("div", {}, column), roleControl(column, roleOf(role), options)),
        )
    : ["Time", "Measurement", "Tags", "Fields"].map((title) => element("th", { scope: "col" }, title));
  /** @param {PreviewRow} row */
  const cells = (row) =>
    isMapped
      ? columns.slice(0, COLUMNS_MAX).map(({ role, name }) => cellOf(row, roleOf(role), name))
      : [row.time ?? "time of import", row.measurement, pairs(row.tags), pairs(row.fields)];
  const body = rows.map((row) =>
    element("tr", {}, ...cells(row).map((text) => element("td", {}, text.slice(0, CELL_LENGTH_MAX)))),
  );
  const grid = element(
    "table",
    { class: "preview" },
    element("thead", {}, element("tr", {}, head)),
    element("tbody", {}, body),
  );
  const facts = [
    format,
    measurement && `measurement "${measurement}"`,
    columns.length > COLUMNS_MAX && `${COLUMNS_MAX} of ${counted(columns.length, "column")}`,
  ];
  return card(`Preview of ${file}`, facts.filter(Boolean).join(" · "), grid);
}

/**
 * @param {string} role As `meridian import --dry-run` prints it.
 * @returns {string} A key of `ROLES`. Empty for the roles of files that name their fields in a column.
 */
function roleOf(role) {
  const key = role.replace(/ field$/, "");
  return Object.hasOwn(ROLES, key) || key === "field" || key === "measurement" ? key : "";
}

/**
 * @param {string} column
 * @param {string} role
 * @param {ImportOptions} options
 * @returns {HTMLElement}
 */
function roleControl(column, role, options) {
  const choices = Object.entries({ [role]: role, ...ROLES }).sort(
    ([a], [b]) => Object.keys(ROLES).indexOf(a) - Object.keys(ROLES).indexOf(b),
  );
  const onchange = (/** @type {{target: HTMLSelectElement}} */ { target }) => options.setRole(column, target.value);
  const items = choices.map(([value, text]) => element("option", { value, selected: value === role }, text));
  return element(
    "select",
    { "aria-label": `Role of ${column}`, "data-key": column, "data-role-of": role, onchange },
    items,
  );
}

/**
 * @param {PreviewRow} row
 * @param {string} role
 * @param {string} name
 * @returns {string}
 */
function cellOf({ time, measurement, tags, fields }, role, name) {
  if (role === "time" || role === "measurement") return role === "time" ? (time ?? "") : measurement;
  const values = role === "tag" ? tags : fields;
  return role !== "ignored" && Object.hasOwn(values, name) ? String(values[name]) : "";
}

/**
 * @param {Record<string, unknown>} values
 * @returns {string}
 */
function pairs(values) {
  return Object.entries(values)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ");
}
