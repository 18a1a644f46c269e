// The Import page: takes a file or pasted text, previews it with the checks of `meridian import`, and imports it.

import { influxql, isOutcomeUnknown, messageOf, requestJson } from "./api.js";
import { pageHeading } from "./cards.js";
import { element, notice, update } from "./dom.js";
import { quote } from "./explore/influxql.js";
import { formatLink } from "./explore/link.js";
import { NUMERIC_TYPES } from "./explore/result.js";
import { SchemaCache } from "./explore/schema.js";
import { columnQuery } from "./explore/sql.js";
import { ALL_TIME } from "./explore/time.js";
import { counted, formatSize } from "./format.js";
import { ImportOptions } from "./import/options.js";
import { findings, previewCard } from "./import/report.js";
import { FILE_BYTES_MAX, PARTLY_REJECTED, upload } from "./import/upload.js";
import { currentToken } from "./session.js";

/** @import { FilePreview, ImportReport } from "./import/upload.js" */

const NEW_DATABASE = "imports";
const PARTLY_WRITTEN = "Some rows may have been written. Importing the file again is safe if its rows have timestamps.";

/** @type {ImportPage | null} */
let mounted = null;
/** @type {File[]} Dropped on another page. */
let dropped = [];

/**
 * Lets files be dropped anywhere in the console. That only opens their preview.
 * @returns {void}
 */
export function takeDroppedFiles() {
  const hasFiles = (/** @type {DragEvent} */ event) => event.dataTransfer?.types.includes("Files");
  addEventListener("dragover", (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    document.body.classList.add("dropping");
  });
  addEventListener("dragleave", () => document.body.classList.remove("dropping"));
  addEventListener("drop", (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    document.body.classList.remove("dropping");
    const files = [...(event.dataTransfer?.files ?? [])];
    if (mounted) return mounted.open(files);
    dropped = files;
    location.hash = "#/import";
  });
}

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, _parameters, signal) {
  mounted = new ImportPage(root, signal);
  signal.addEventListener("abort", () => (mounted = null));
  mounted.open(dropped.splice(0));
}

class ImportPage {
  /** @type {HTMLInputElement} */
  #picker = element("input", {
    type: "file",
    hidden: true,
    onchange: () => this.open([...(this.#picker.files ?? [])]),
  });
  #pasted = element("textarea", {
    "aria-label": "Text to import",
    placeholder: "weather,city=oslo temperature=3.5",
    spellcheck: "false",
  });
  #options = new ImportOptions(() => this.#preview());
  #fileName = element("h2");
  #button = element("button", { class: "primary", onclick: () => this.#import() }, "Import");
  #cancel = element("button", { hidden: true, onclick: () => this.#stop() }, "Cancel");
  #status = element("div", { role: "status", class: "stack" });
  #findings = element("div", { class: "stack" });
  #previews = element("div", { class: "stack" });
  #settings = element("fieldset", { class: "stack" }, this.#options.root);
  #chosen = element("section", { class: "card stack import-file", hidden: true });
  #task = new AbortController();
  /** @type {File | null} */
  #file = null;
  /** @type {FilePreview[]} */
  #mappings = [];
  #isImporting = false;
  #schema;
  #databases;

  /**
   * @param {HTMLElement} root
   * @param {AbortSignal} signal
   */
  constructor(root, signal) {
    this.#schema = new SchemaCache(signal);
    // A token that may only write can still type a name.
    this.#databases = this.#schema
      .databases()
      .catch(() => /** @type {string[]} */ ([]))
      .then(async (names) => {
        this.#options.offerDatabases(names, await proposedDatabase(names, signal));
        return names;
      });
    signal.addEventListener("abort", () => this.#isImporting || this.#task.abort());
    addEventListener("beforeunload", (event) => this.#isImporting && event.preventDefault(), { signal });
    const zone = element(
      "div",
      { class: "drop-zone" },
      element("strong", {}, "Drop a file here"),
      element(
        "p",
        { class: "muted" },
        `CSV, line protocol, JSON, Parquet or Excel, up to ${FILE_BYTES_MAX / 2 ** 20} MiB. It may be compressed.`,
      ),
      element("button", { onclick: () => this.#picker.click() }, "Choose a file"),
      this.#picker,
    );
    const paste = element(
      "button",
      { onclick: () => this.open([new File([this.#pasted.value], "pasted")]) },
      "Preview text",
    );
    const text = element(
      "div",
      { class: "card paste" },
      element("label", {}, element("strong", {}, "Or paste line protocol or CSV"), this.#pasted),
      paste,
    );
    const header = element(
      "div",
      { class: "row spread" },
      this.#fileName,
      element("div", { class: "row" }, this.#cancel, this.#button),
    );
    this.#chosen.append(header, this.#settings);
    root.className = "stack import";
    root.append(
      pageHeading("Import", null),
      element("div", { class: "columns" }, zone, text),
      this.#chosen,
      this.#status,
      this.#findings,
      this.#previews,
    );
  }

  /** @param {File[]} files */
  open(files) {
    if (files.length === 0 || this.#isImporting) return;
    const [file] = files;
    this.#task.abort();
    this.#picker.value = "";
    for (const shown of [this.#status, this.#findings, this.#previews]) shown.replaceChildren();
    const problem =
      (files.length > 1 && "Import one file at a time, or put them into a ZIP archive.") ||
      (file.size === 0 && "There is nothing to import: the input is empty.") ||
      (file.size > FILE_BYTES_MAX &&
        `${file.name} has ${formatSize(file.size)}, over the limit of ${formatSize(FILE_BYTES_MAX)}. Compress it with gzip, or use "meridian import".`);
    this.#file = problem ? null : file;
    this.#chosen.hidden = Boolean(problem);
    if (problem) return update(this.#findings, notice("danger", problem));
    this.#fileName.replaceChildren(file.name, element("span", { class: "muted" }, formatSize(file.size)));
    this.#options.reset();
    this.#preview();
  }

  async #preview() {
    const [file, signal] = [this.#file, this.#restart()];
    if (!file) return;
    update(this.#status, element("p", { class: "muted" }, "Checking the file…"));
    await this.#databases;
    const { values } = this.#options;
    const report = await upload(file, { ...values, dry_run: "true" }, signal).catch(failedReport);
    if (signal.aborted) return;
    if (!report.done)
      report.error ??= { message: 'The check was cut off. If that happens again, use "meridian import".' };
    const { preview, error } = report;
    const isReady = Boolean(preview?.lines) && (!error || error.exit_code === PARTLY_REJECTED);
    const isNew = !(await this.#databases).includes(values.db?.split("/")[0]);
    const target = `${isNew ? "the new database" : "database"} "${values.db}"`;
    update(
      this.#status,
      isReady &&
        preview &&
        notice("", `Ready to import ${counted(preview.lines - preview.refused, "line")} into ${target}.`),
    );
    if (preview?.lines === 0) report.error ??= { message: "The file has no rows." };
    update(this.#findings, findings(report, this.#options));
    // After an error, the last mapping stays, so that the choice that has caused it can be taken back.
    if (preview) this.#showMappings(preview.previews);
    this.#button.ariaDisabled = isReady ? null : "true";
  }

  /** @param {FilePreview[]} mappings */
  #showMappings(mappings) {
    this.#mappings = mappings;
    update(
      this.#previews,
      mappings.map((mapping) => previewCard(mapping, this.#options)),
    );
    for (const control of this.#previews.querySelectorAll("select")) control.value = control.dataset.roleOf ?? "";
  }

  async #import() {
    if (!this.#file || this.#button.ariaDisabled) return;
    const [file, signal, { values }] = [this.#file, this.#restart(), this.#options];
    const [bar, written] = [
      element("progress", { "aria-label": "Progress" }),
      element("span", { "aria-live": "off" }, "Uploading…"),
    ];
    this.#setImporting(true);
    this.#status.replaceChildren(element("p", { class: "row" }, bar, written));
    update(this.#findings);
    /** @param {ImportReport} report */
    const showProgress = ({ progress }) => {
      if (progress?.total) Object.assign(bar, { max: progress.total, value: progress.read });
      if (progress) written.textContent = `${counted(progress.points, "point")} written`;
    };
    const report = await this.#createDatabase(values.db)
      .then(() => upload(file, values, signal, showProgress))
      .catch(failedReport);
    if (signal.aborted) return;
    const { summary, done, error } = report;
    if (!done && !error) report.error = { message: `The import was cut off. ${PARTLY_WRITTEN}` };
    if (error && (summary?.unknown || summary?.not_stored)) error.help = PARTLY_WRITTEN;
    const link = summary?.points ? await this.#chartLink(values.db) : null;
    this.#setImporting(false);
    this.#status.replaceChildren(
      summary?.points
        ? notice(done ? "good" : "", `Wrote ${counted(summary.points, "point")} to "${values.db}".`, link)
        : "",
    );
    update(this.#findings, findings(report, this.#options));
    this.#button.ariaDisabled = summary?.points && !summary.unknown && !summary.not_stored ? "true" : null;
    link?.focus();
  }

  /** @param {string} name */
  async #createDatabase(name) {
    const known = await this.#databases;
    if (name.includes("/") || known.includes(name)) return;
    // It may be the stored name of a retention policy. Any other cause shows in the import, too.
    await influxql(`CREATE DATABASE ${quote(name)}`, { isChange: true }).then(
      () => known.push(name),
      () => null,
    );
  }

  /**
   * @param {string} database
   * @returns {Promise<HTMLElement | null>} Null if the token may not read what it has written.
   */
  async #chartLink(database) {
    const rows = this.#mappings.flatMap((mapping) => mapping.rows);
    const order = this.#mappings[0]?.columns.map(({ name }) => name) ?? [];
    try {
      this.#schema.clear();
      const stored = await this.#schema.columns(database, rows[0].measurement);
      const fields = stored.filter(({ name }) => rows.some((row) => Object.hasOwn(row.fields, name)));
      fields.sort((a, b) => order.indexOf(a.name) - order.indexOf(b.name));
      const numeric = fields.find(({ type }) => NUMERIC_TYPES.includes(type));
      const q = columnQuery(numeric ?? fields[0], numeric && (await this.#schema.groupingTag(numeric)));
      const href = formatLink({ db: database, lang: "sql", q, view: numeric ? "chart" : "table", from: ALL_TIME });
      return element("a", { href }, numeric ? "Show chart" : "Show rows");
    } catch {
      return null;
    }
  }

  /** @returns {AbortSignal} That of the one request whose answer counts. */
  #restart() {
    this.#task.abort();
    this.#task = new AbortController();
    this.#button.ariaDisabled = "true";
    return this.#task.signal;
  }

  #stop() {
    this.#task.abort();
    this.#setImporting(false);
    this.#button.ariaDisabled = null;
    this.#button.focus();
    this.#status.replaceChildren(notice("warning", `The import was cancelled. ${PARTLY_WRITTEN}`));
  }

  /** @param {boolean} isImporting */
  #setImporting(isImporting) {
    this.#isImporting = this.#settings.disabled = this.#previews.inert = isImporting;
    this.#cancel.hidden = !isImporting;
  }
}

/**
 * A file stays apart from existing data, unless the token has one database and may not create another.
 * @param {string[]} names
 * @param {AbortSignal} signal
 * @returns {Promise<string>}
 */
async function proposedDatabase(names, signal) {
  if (!currentToken() || names.length !== 1) return NEW_DATABASE;
  // Only admins may list tokens, and create databases.
  return requestJson("api/tokens", { signal }).then(
    () => NEW_DATABASE,
    () => names[0],
  );
}

/**
 * @param {unknown} error
 * @returns {ImportReport}
 */
function failedReport(error) {
  return { messages: [], error: { message: messageOf(error), help: isOutcomeUnknown(error) ? "Try again." : null } };
}
