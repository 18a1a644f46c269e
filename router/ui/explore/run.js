// Runs the queries of the page, and merges their results.

import { messageOf, RequestError } from "../api.js";
import { queryLetter } from "./editor_list.js";
import { fetchResult } from "./fetch_result.js";
import { LANGUAGES } from "./languages.js";
import { queriesOf } from "./link.js";
import { locateError, tokenize, unquoted } from "./syntax.js";
import { ALL_TIME, resolveRange } from "./time.js";

/** @import { QueryRequest } from "./languages.js" */
/** @import { ExploreState } from "./link.js" */
/** @import { QueryResult } from "./result.js" */
/** @import { TimeRange } from "./time.js" */

/** @typedef {QueryRequest & {typed: string}} TypedQuery */
/** @typedef {QueryResult & {elapsedMs: number, errorsAt: [typed: string, offset: number][]}} MergedResult */

export const UNKNOWN_OUTCOME = "The outcome is unknown: the change may have been made.";

/**
 * @param {ExploreState} state
 * @param {import("./schema.js").SchemaCache} schema
 * @returns {Promise<{queries: TypedQuery[], range: TimeRange}>}
 */
export async function prepareQueries(state, schema) {
  const { TOKENS, prepare } = LANGUAGES[state.lang];
  const texts = queriesOf(state);
  const words = texts.flatMap((text) => tokenize(text, TOKENS)).map(({ text }) => unquoted(text));
  const extent = state.from === ALL_TIME && state.db ? await schema.extent(state.db, words) : undefined;
  const range = resolveRange(state, Date.now(), extent);
  return { queries: texts.map((typed) => ({ ...prepare(typed, state.db, range, state.view), typed })), range };
}

/**
 * With several queries, their letters tell their series and their messages apart.
 * @param {TypedQuery[]} queries
 * @param {AbortSignal} signal
 * @returns {Promise<MergedResult>}
 */
export async function fetchAll(queries, signal) {
  const startedMs = performance.now();
  const results = await Promise.all(queries.map((query) => fetchOne(query, signal)));
  signal.throwIfAborted();
  const isSingle = queries.length === 1;
  const named = (/** @type {string} */ text, /** @type {number} */ index) =>
    isSingle || !text ? text : `${queryLetter(index)}: ${text}`;
  const lettered = (/** @type {import("./result.js").ResultSeries} */ one, /** @type {string} */ letter) => ({
    ...one,
    labels: [`${letter}:`, ...one.labels],
    columns: [...one.columns, "query"],
    key: [...one.key, letter],
  });
  return {
    series: results.flatMap(({ series }, index) =>
      isSingle ? series : series.map((one) => lettered(one, queryLetter(index))),
    ),
    warnings: results.flatMap(({ warnings }, index) => warnings.map((warning) => named(warning, index))),
    error: results
      .map(({ error }, index) => named(error, index))
      .filter(Boolean)
      .join("\n"),
    plan: results
      .map(({ plan = "" }, index) => named(plan, index))
      .filter(Boolean)
      .join("\n\n"),
    errorsAt: results.flatMap(({ offset }, index) => (offset === undefined ? [] : [[queries[index].typed, offset]])),
    elapsedMs: Math.round(performance.now() - startedMs),
  };
}

/**
 * @param {TypedQuery} query
 * @param {AbortSignal} signal
 * @returns {Promise<QueryResult & {offset?: number}>} `offset` is the place of the error in the typed text.
 */
async function fetchOne(query, signal) {
  const result = await fetchResult(query, signal).catch((error) => {
    const isRefused = error instanceof RequestError && error.status >= 400 && error.status < 500;
    return { series: [], warnings: query.change && !isRefused ? [UNKNOWN_OUTCOME] : [], error: messageOf(error) };
  });
  const { message, offset } = locateError(result.error, query.typed, query.substitution);
  return { ...result, error: message, offset };
}
