// Asks for the plan of a query in place of its rows.

import { emptyResult } from "./result.js";

/**
 * For the routes that take `explain`.
 * @param {import("./languages.js").QueryRequest} query
 * @returns {import("./languages.js").QueryRequest}
 */
export function explained(query) {
  const result = { ...emptyResult(), plan: "" };
  const decoder = { result, push: (/** @type {string} */ text) => (result.plan += text), finish: () => true };
  return { ...query, path: `${query.path}${query.path.includes("?") ? "&" : "?"}explain=1`, decoder };
}
