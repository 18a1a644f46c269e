// Reads CSV as it arrives, and writes CSV that is safe to open in a spreadsheet.

import { countRows, toTables } from "./result.js";

/** @import { ResultCell, ResultSeries } from "./result.js" */

/** A spreadsheet that expects another delimiter begins a cell after each of these. */
const CELLS = /[^;\t\r\n]*[;\t\r\n]?/g;
const FORMULA = /^(?:'|[\s\p{Cc}"]*[=+\-@＝＋－＠])/u;
const NEGATIVE_NUMBER = /^-\d+(?:\.\d+)?(?:e[-+]?\d+)?$/;
const ROWS_PER_PART = 10_000;

/**
 * Writes all rows, a part at a time. Where the columns change, an empty line and another header follow.
 * @param {ResultSeries[]} series
 * @param {boolean} isUtc
 * @returns {Generator<string>}
 */
export function* csvParts(series, isUtc) {
  const rowCount = countRows(series);
  let lastHeader = "";
  for (let start = 0; start < rowCount; start += ROWS_PER_PART) {
    let part = "";
    for (const { columns, rows } of toTables(series, isUtc, start, start + ROWS_PER_PART)) {
      const header = csvRecord(columns);
      if (header !== lastHeader) part += lastHeader ? `\r\n${header}` : header;
      lastHeader = header;
      part += rows.map(csvRecord).join("");
    }
    yield part;
  }
}

/**
 * Writes one line. An apostrophe before text that looks like a formula makes a spreadsheet take it as text.
 * @param {ResultCell[]} cells
 * @returns {string}
 */
export function csvRecord(cells) {
  const fields = cells.map((cell) => {
    const text = String(cell ?? "");
    const safe = NEGATIVE_NUMBER.test(text) ? text : escapeFormulas(text);
    return cell === "" || /[",;\t\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
  });
  return `${fields.join(",")}\r\n`;
}

/**
 * The rule of `--format excel-csv`, which `meridian import` reverses.
 * @param {string} text
 * @returns {string}
 */
function escapeFormulas(text) {
  return text.replace(CELLS, (cell, at) =>
    FORMULA.test(cell) || (at === 0 && /^[\t\r\n]/.test(cell)) ? `'${cell}` : cell,
  );
}

/** Splits text into records, wherever its pieces are cut. */
export class CsvReader {
  /** @type {string[]} */
  #record = [];
  #field = "";
  #isInQuotes = false;

  /** @returns {boolean} True if the text so far ends inside a record. */
  get isInRecord() {
    return this.#field !== "" || this.#record.length > 0;
  }

  /**
   * @param {string} text
   * @returns {string[][]} The records that this text completes.
   */
  push(text) {
    const records = [];
    let start = 0;
    for (let index = 0; index < text.length; index++) {
      const character = text[index];
      if (character === '"') this.#isInQuotes = !this.#isInQuotes;
      if (this.#isInQuotes || (character !== "," && character !== "\n")) continue;
      let field = this.#field + text.slice(start, index);
      if (field.endsWith("\r")) field = field.slice(0, -1);
      this.#record.push(field.startsWith('"') ? field.slice(1, -1).replaceAll('""', '"') : field);
      if (character === "\n") records.push(this.#record.splice(0));
      this.#field = "";
      start = index + 1;
    }
    this.#field += text.slice(start);
    return records;
  }
}
