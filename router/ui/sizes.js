// Counts the measurements, series and rows of a retention policy, by queries that any reader may send.

import { requestJson, sql } from "./api.js";
import { quote } from "./explore/sql.js";
import { formatCount } from "./format.js";

/** @typedef {{rows: number, first: string | null, last: string | null}} RowCount */
/** @typedef {{name: string, series?: number} & Partial<RowCount>} MeasurementSize Unknown figures are missing. */

/** The longest list that `/api/cardinality` gives. */
const LISTED_MAX = 1000;

/**
 * Lists measurements without rows too, since they keep the types of their fields.
 * @param {string} db
 * @param {AbortSignal} signal
 * @returns {Promise<{counts: import("./cardinality.js").Cardinality, measurements: MeasurementSize[]}>} Those with the
 *   most series come first.
 */
export async function countSeries(db, signal) {
  /** @type {import("./cardinality.js").Cardinality} */
  const counts = await requestJson(`api/cardinality?${new URLSearchParams({ db, limit: `${LISTED_MAX}` })}`, {
    signal,
  });
  const listed = new Set(counts.measurements.map(({ name }) => name));
  const series = listed.size === counts.measurement_count ? 0 : undefined;
  // The other schemas are the other policies of the database.
  const others = (await sql("SHOW TABLES", { db, signal }))
    .filter((row) => row.table_schema === "iox" && !listed.has(row.table_name))
    .map((row) => ({ name: row.table_name, series }));
  return { counts, measurements: [...counts.measurements, ...others] };
}

/**
 * This may read all rows of the measurement.
 * @param {string} db
 * @param {string} measurement
 * @param {AbortSignal} signal
 * @returns {Promise<RowCount>}
 */
export async function countRows(db, measurement, signal) {
  const q = `SELECT count(*) AS rows, min(time) AS first, max(time) AS last FROM ${quote(measurement)}`;
  const [{ rows, first, last }] = await sql(q, { db, signal });
  return { rows, first, last };
}

/**
 * @template Row
 * @param {string} title
 * @param {(row: Row) => number | undefined} countOf
 * @returns {import("./cards.js").TableColumn<Row>} It has a dash where the count is not known.
 */
export function countColumn(title, countOf) {
  const cell = (/** @type {Row} */ row) => {
    const count = countOf(row);
    return count === undefined ? "–" : formatCount(count);
  };
  return { title, kind: "number", cell, sortBy: countOf };
}
