// Converts between the state of the page and the parameters of its URL.

import { LANGUAGES } from "./languages.js";
import { resolveRange } from "./time.js";

/** @typedef {Record<"db" | "lang" | QueryKey | "view" | "style" | "from" | "to" | "step" | "tz" | "refresh", string>} ExploreState */
/** @typedef {"q" | "q2" | "q3" | "q4"} QueryKey */

/** @type {QueryKey[]} */
export const QUERY_KEYS = ["q", "q2", "q3", "q4"];
export const VIEWS = { chart: "Chart", table: "Table", plan: "Explain" };
export const STYLES = {
  lines: "Lines",
  axes: "Two axes",
  points: "Points",
  bars: "Bars",
  stacks: "Stacked",
  heatmap: "Heat map",
};
export const REFRESH_INTERVALS = ["1s", "5s", "30s", "5m"];

/** @type {ExploreState} */
const DEFAULTS = {
  ...{ db: "", lang: "sql", q: "", q2: "", q3: "", q4: "", view: "chart", style: "" },
  ...{ from: "now-1h", to: "now", step: "", tz: "utc", refresh: "" },
};
/** @type {Record<string, string[] | undefined>} */
const CHOICES = {
  lang: Object.keys(LANGUAGES),
  view: Object.keys(VIEWS),
  style: Object.keys(STYLES),
  tz: ["utc", "local"],
  refresh: REFRESH_INTERVALS,
};

/**
 * Reads a link. A parameter that cannot be used is named in `problems`, and has its default in `state`.
 * A query without a language is InfluxQL.
 * @param {URLSearchParams} parameters
 * @param {number} nowMs
 * @returns {{state: ExploreState, problems: string[]}}
 */
export function parseLink(parameters, nowMs) {
  const state = { ...DEFAULTS };
  // Links that people have written and shared rely on this.
  if (QUERY_KEYS.some((key) => parameters.get(key))) state.lang = "influxql";
  const problems = [];
  for (const [name, value] of parameters) {
    if (!value) continue;
    const choices = CHOICES[name];
    if (!Object.hasOwn(DEFAULTS, name)) problems.push(`"${name}" is not one of ${Object.keys(DEFAULTS).join(", ")}.`);
    else if (choices && !choices.includes(value)) problems.push(`${name} is "${value}", not ${choices.join(" or ")}.`);
    else Object.assign(state, { [name]: value });
  }
  // A textarea does the same, and the positions of errors must agree with its text.
  Object.assign(state, withQueries(queriesOf(state).map((q) => q.replace(/\r\n?/g, "\n"))));
  try {
    resolveRange(state, nowMs);
  } catch (error) {
    problems.push(/** @type {Error} */ (error).message);
    Object.assign(state, { from: DEFAULTS.from, to: DEFAULTS.to, step: DEFAULTS.step });
  }
  return { state, problems };
}

/**
 * @param {Partial<ExploreState>} state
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
  // A plan is another request, and so is a table of PromQL.
  const request = (/** @type {ExploreState} */ state) =>
    formatLink({
      ...state,
      style: "",
      tz: "",
      refresh: "",
      view: state.view === "plan" || state.lang === "promql" ? state.view : "",
    });
  return request(a) === request(b);
}

/**
 * @param {ExploreState} state
 * @returns {string[]} The queries that are not empty.
 */
export function queriesOf(state) {
  return QUERY_KEYS.map((key) => state[key]).filter((q) => q.trim());
}

/**
 * @param {string[]} queries
 * @returns {Record<QueryKey, string>}
 */
export function withQueries(queries) {
  const [q = "", q2 = "", q3 = "", q4 = ""] = queries.filter((text) => text.trim());
  return { q, q2, q3, q4 };
}
