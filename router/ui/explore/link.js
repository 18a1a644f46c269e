// Converts between the state of the page and the parameters of its URL.

import { LANGUAGES } from "./languages.js";
import { resolveRange } from "./time.js";

/** @typedef {Record<"db" | "lang" | "q" | "view" | "from" | "to" | "tz", string>} ExploreState */

/** @type {ExploreState} */
const DEFAULTS = { db: "", lang: "influxql", q: "", view: "chart", from: "now-1h", to: "now", tz: "utc" };
/** @type {Record<string, string[] | undefined>} */
const CHOICES = { lang: Object.keys(LANGUAGES), view: ["chart", "table"], tz: ["utc", "local"] };

/**
 * Reads a link. A parameter that cannot be used is named in `problems`, and has its default in `state`.
 * @param {URLSearchParams} parameters
 * @param {number} nowMs
 * @returns {{state: ExploreState, problems: string[]}}
 */
export function parseLink(parameters, nowMs) {
  const state = { ...DEFAULTS };
  const problems = [];
  for (const [name, value] of parameters) {
    if (!value) continue;
    const choices = CHOICES[name];
    if (!Object.hasOwn(DEFAULTS, name)) problems.push(`"${name}" is not one of ${Object.keys(DEFAULTS).join(", ")}.`);
    else if (choices && !choices.includes(value)) problems.push(`${name} is "${value}", not ${choices.join(" or ")}.`);
    else Object.assign(state, { [name]: value });
  }
  // A textarea does the same, and the positions of errors must agree with its text.
  state.q = state.q.replace(/\r\n?/g, "\n");
  try {
    resolveRange(state, nowMs);
  } catch (error) {
    problems.push(/** @type {Error} */ (error).message);
    Object.assign(state, { from: DEFAULTS.from, to: DEFAULTS.to });
  }
  return { state, problems };
}

/**
 * @param {ExploreState} state
 * @returns {string} The fragment of the URL.
 */
export function formatLink(state) {
  const given = Object.entries(state).filter(([, value]) => value);
  return `#/explore?${String(new URLSearchParams(given)).replaceAll("+", "%20")}`;
}

/**
 * @param {ExploreState} a
 * @param {ExploreState} b
 * @returns {boolean} True if they differ at most in how the result is shown.
 */
export function isSameQuery(a, b) {
  return a.db === b.db && a.lang === b.lang && a.q === b.q && a.from === b.from && a.to === b.to;
}
