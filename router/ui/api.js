// Sends requests to the router's public routes, and asks for a token when it wants one.

import { currentToken, signIn } from "./session.js";

/** @typedef {{name?: string, tags?: Record<string, string>, columns: string[], values?: any[][]}} InfluxqlSeries */

/** A refusal by the router, or the lack of an answer. */
export class RequestError extends Error {
  /**
   * @param {string} message
   * @param {number} status The HTTP status, or 0 if no whole answer came.
   */
  constructor(message, status) {
    super(message);
    this.status = status;
  }
}

/**
 * Sends a request, and returns a successful response whose body is not read yet. After a 401 it waits until the user
 * has signed in, and sends it again. Throws a `RequestError`, or the reason of `signal` if that aborts.
 * @param {string} path Without a leading slash, since a proxy may serve the router under a prefix.
 * @param {RequestInit & {timeoutMs?: number}} options The time for signing in does not count for `timeoutMs`.
 * @returns {Promise<Response>}
 */
export async function request(path, options = {}) {
  for (;;) {
    const token = currentToken();
    const response = await send(path, token, options);
    if (response.ok) return response;
    const message = await refusalMessage(response);
    // A parallel request may have brought a new token meanwhile.
    const canRetry = response.status === 401 && (token !== currentToken() || (await signIn(token && message)));
    if (!canRetry) throw new RequestError(message, response.status);
  }
}

/**
 * Like `request`, for a JSON answer without integers beyond 2^53.
 * @param {string} path
 * @param {RequestInit & {timeoutMs?: number}} options
 * @returns {Promise<any>}
 */
export async function requestJson(path, options = {}) {
  const response = await request(path, options);
  try {
    return await response.json();
  } catch {
    options.signal?.throwIfAborted();
    throw new RequestError("The router's response was cut off, or is not JSON.", 0);
  }
}

/**
 * Runs one InfluxQL statement with a small answer, such as a listing. It changes nothing unless `isChange` says so.
 * @param {string} statement
 * @param {{database?: string, isChange?: boolean, signal?: AbortSignal, timeoutMs?: number}} options
 * @returns {Promise<InfluxqlSeries[]>}
 */
export async function influxql(statement, { database = "", isChange = false, ...options } = {}) {
  const body = new URLSearchParams({ q: statement, db: database });
  const answer = await requestJson(isChange ? "query" : "query?read_only=true", { method: "POST", body, ...options });
  const [result] = answer.results;
  if (result.error) throw new RequestError(result.error, 200);
  return result.series ?? [];
}

/**
 * Runs one SQL statement with a small answer. It changes nothing unless `isChange` says so.
 * @param {string} q
 * @param {{db: string, isChange?: boolean, signal?: AbortSignal}} options
 * @returns {Promise<Record<string, any>[]>} The rows.
 */
export function sql(q, { db, isChange = false, signal }) {
  const body = new Blob([JSON.stringify({ db, q })], { type: "application/json" });
  return requestJson(`api/v3/query_sql${isChange ? "" : "?read_only=true"}`, { method: "POST", body, signal });
}

/**
 * @param {unknown} error
 * @returns {string}
 */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

/**
 * @param {unknown} error
 * @returns {boolean} True if a change may have been made in spite of this error.
 */
export function isOutcomeUnknown(error) {
  return error instanceof RequestError && (error.status === 0 || error.status >= 500);
}

/**
 * @param {string} path
 * @param {string} token
 * @param {RequestInit & {timeoutMs?: number}} options
 * @returns {Promise<Response>}
 */
async function send(path, token, { timeoutMs, signal, ...options }) {
  const headers = new Headers(options.headers);
  if (token) headers.set("Authorization", `Bearer ${token}`);
  const limits = [signal, timeoutMs ? AbortSignal.timeout(timeoutMs) : null].filter((limit) => limit != null);
  try {
    return await fetch(`../${path}`, { ...options, headers, signal: AbortSignal.any(limits), cache: "no-store" });
  } catch {
    signal?.throwIfAborted();
    throw new RequestError("The router is not responding.", 0);
  }
}

/**
 * Reads the reason of a refusal in any of the router's dialects. A proxy's own error page has none.
 * @param {Response} response
 * @returns {Promise<string>}
 */
async function refusalMessage(response) {
  const body = await response.json().catch(() => null);
  const reason = body?.message ?? body?.error ?? body?.results?.at(-1)?.error;
  if (typeof reason === "string") return reason;
  return `${response.status >= 502 ? "The router is not responding" : "The request was rejected"} (HTTP ${response.status}).`;
}
