// The options of an import, which are the flags of `meridian import`. The roles of columns are four of them.

import { element } from "../dom.js";
import { labelled, select, textInput } from "../forms.js";

export const FIELD_TYPES = ["float", "integer", "unsigned", "boolean", "string"];

/** @type {Record<string, string>} */
const ROLE_OPTIONS = { time: "time_column", tag: "tags", ignored: "ignore" };

export class ImportOptions {
  /** @type {Record<string, HTMLInputElement | HTMLSelectElement>} */
  #controls = {
    db: textInput("Database", { list: "import-databases", required: true }),
    measurement: textInput("Measurement", { placeholder: "from the file" }),
    time_zone: textInput("Time zone", { list: "import-zones", placeholder: "UTC" }),
    time_column: textInput("Time columns", { placeholder: "date,hour" }),
    time_format: textInput("Time format", { placeholder: "%d.%m.%Y %H:%M" }),
    date_order: choice("Date order", ["dmy", "mdy", "ymd"]),
    precision: choice("Timestamp unit", ["s", "ms", "us", "ns"]),
    ambiguous_time: choice("Ambiguous local times", ["earlier", "later", "skip"]),
    tags: textInput("Tag columns", { placeholder: "site,device" }),
    ignore: textInput("Ignored columns"),
    types: textInput("Field types", { placeholder: "count=integer" }),
    null: textInput("Missing values", { placeholder: "-9999,MM" }),
    format: choice("File format", ["csv", "lp", "jsonl", "parquet", "xlsx"]),
    delimiter: textInput("Delimiter", { placeholder: "; or tab" }),
    decimal: choice("Decimal mark", ["point", "comma"]),
    encoding: textInput("Encoding", { placeholder: "shift_jis" }),
    skip_lines: textInput("Lines above the header", { type: "number", min: 0 }),
    header: textInput("Column names", { placeholder: "if there is no header" }),
    sheet: textInput("Sheet", { placeholder: "or table of JSON" }),
    member: textInput("File in the archive"),
    allow_overwrites: choice("Allow rows to overwrite each other", ["yes"], "no"),
  };
  #databases = element("datalist", { id: "import-databases" });
  #onChange;

  /** @param {() => void} onChange */
  constructor(onChange) {
    const [common, rare] = [[0, 3], [3]].map((range) =>
      Object.values(this.#controls)
        .slice(...range)
        .map(labelled),
    );
    const zones = element(
      "datalist",
      { id: "import-zones" },
      Intl.supportedValuesOf("timeZone").map((zone) => new Option(zone)),
    );
    const more = element(
      "details",
      {},
      element("summary", {}, "More options"),
      element("div", { class: "option-grid" }, rare),
    );
    this.root = element(
      "div",
      { class: "stack", onchange: onChange },
      element("div", { class: "option-grid" }, common),
      more,
      this.#databases,
      zones,
    );
    this.#onChange = onChange;
  }

  /** @returns {Record<string, string>} Those that are set. */
  get values() {
    const all = Object.entries(this.#controls).map(([name, { value }]) => [
      name,
      name === "delimiter" ? value : value.trim(),
    ]);
    return Object.fromEntries(all.filter(([, value]) => value));
  }

  /**
   * @param {string[]} names
   * @param {string} proposed Used unless a database is chosen already.
   */
  offerDatabases(names, proposed) {
    this.#databases.replaceChildren(...names.map((name) => new Option(name)));
    this.#controls.db.value ||= proposed;
  }

  /** Forgets all that was about the last file. */
  reset() {
    for (const [name, control] of Object.entries(this.#controls)) if (name !== "db") control.value = "";
  }

  /**
   * @param {string} column
   * @param {string} role `time`, `tag`, `ignored`, or the type of a field.
   */
  setRole(column, role) {
    for (const name of [...Object.values(ROLE_OPTIONS), "types"]) {
      const own = name === "types" ? FIELD_TYPES.map((type) => `${column}=${type}`) : [column];
      // A name may have commas of its own.
      const rest = own.reduce((list, item) => list.replace(`,${item},`, ","), `,${this.#controls[name].value},`);
      this.#controls[name].value = rest.slice(1, -1);
    }
    const name = ROLE_OPTIONS[role] ?? "types";
    this.apply([{ name, value: name === "types" ? `${column}=${role}` : column, adds: true }]);
  }

  /** @param {import("./upload.js").SuggestedOption[]} options */
  apply(options) {
    for (const { name, value, adds } of options) {
      const control = this.#controls[name];
      control.value = [adds && control.value, value ?? "yes"].filter(Boolean).join(",");
    }
    this.#onChange();
  }

  /**
   * @param {string} message
   * @returns {string} The same with the labels of this form in place of flags.
   */
  relabel(message) {
    return message.replace(/(?<=^|\s)--([a-z-]+)/g, (flag, name) => {
      const key = name.replaceAll("-", "_");
      return Object.hasOwn(this.#controls, key) ? `“${this.#controls[key].ariaLabel}”` : flag;
    });
  }

  /**
   * @param {import("./upload.js").SuggestedOption[]} options
   * @returns {string} Such as `Date order: dmy`.
   */
  describe(options) {
    return options.map(({ name, value }) => this.#controls[name].ariaLabel + (value ? `: ${value}` : "")).join("; ");
  }
}

/**
 * @param {string} label
 * @param {string[]} values
 * @param {string} unset
 * @returns {HTMLSelectElement}
 */
function choice(label, values, unset = "automatic") {
  return select(label, [["", unset], ...values.map((value) => [value, value])]);
}
