// Suggests names and words for the place of the caret in a query. It knows nothing of the editor.

import { LANGUAGES } from "./languages.js";
import { metricName } from "./promql.js";
import { quoted, tokenize, unquoted } from "./syntax.js";

/** @import { SchemaCache } from "./schema.js" */

/** @typedef {{name: string, kind: string}} CompletionCandidate */

/**
 * Choosing a suggestion puts its `text` in place of the query from `start` up to `end`.
 * @typedef {CompletionCandidate & {text: string, start: number, end: number}} QuerySuggestion
 */

/**
 * @typedef {object} CaretContext
 * @property {number} start
 * @property {number} end
 * @property {string} typed The token at the caret, up to the caret.
 * @property {string[]} before The tokens before that one, without quotes, the nearest first.
 * @property {Set<string>} mentioned All tokens, without quotes.
 */

export const SUGGESTIONS_MAX = 100;
const FLUX_COLUMNS = ["_measurement", "_field", "_value", "_time"];

/**
 * @param {{q: string, lang: string, db: string}} query
 * @param {number} caret
 * @param {SchemaCache} schema
 * @returns {Promise<QuerySuggestion[]>} The best first. One beyond `SUGGESTIONS_MAX` shows that there are more.
 */
export async function suggest({ q, lang, db }, caret, schema) {
  const { TOKENS, WORDS } = LANGUAGES[lang];
  const context = caretContext(q, caret, TOKENS);
  if (!context) return [];
  const database = (lang === "flux" && /bucket:\s*"([^"\n]+)"/.exec(q)?.[1]) || db;
  // The tree reports a schema that cannot be read. Words are suggested without it.
  const names = await schemaNames(context, lang, database, schema).catch(() => []);
  const takesWords = !/^["']/.test(context.typed) && !/^(\.|from)$/i.test(context.before[0]);
  const words = takesWords ? Object.entries(WORDS).flatMap(([kind, list]) => candidates(list, kind)) : [];
  const part = unquoted(context.typed).toLowerCase();
  const matching = [...names, ...words].filter(({ name }) => name.toLowerCase().includes(part));
  const leading = matching.filter(({ name }) => name.toLowerCase().startsWith(part));
  const ranked = [...new Set([...leading, ...matching])].slice(0, SUGGESTIONS_MAX + 1);
  return ranked.map((candidate) => ({ ...candidate, end: context.end, ...replacement(candidate, context, lang) }));
}

/**
 * @param {string} text
 * @param {number} caret
 * @param {RegExp} pattern
 * @returns {CaretContext | null} Null in comments, patterns and numbers.
 */
function caretContext(text, caret, pattern) {
  const tokens = tokenize(text.slice(0, caret), pattern);
  const last = tokens.at(-1);
  const current = last?.end === caret && last.kind !== "sign" ? tokens.pop() : undefined;
  const typed = current?.text ?? "";
  const isClosed = /^(["'])(?:\\.|[^\\])*\1$/s.test(typed);
  if (isClosed || ["comment", "pattern", "number"].includes(current?.kind ?? "")) return null;
  // A quote that is not closed yet must not swallow the rest of the query.
  let end = typed ? caret + text.slice(caret).search(/[^\p{L}\p{N}_]|$/u) : caret;
  if (/^["']/.test(typed) && text[end] === typed[0]) end++;
  const before = tokens.map((token) => unquoted(token.text)).reverse();
  const after = tokenize(text.slice(end), pattern).map((token) => unquoted(token.text));
  return { start: caret - typed.length, end, typed, before, mentioned: new Set([...before, ...after]) };
}

/**
 * @param {CaretContext} context
 * @param {string} lang
 * @param {string} database
 * @param {SchemaCache} schema
 * @returns {Promise<CompletionCandidate[]>}
 */
async function schemaNames({ typed, before, mentioned }, lang, database, schema) {
  const isPromql = lang === "promql";
  const isCompared = ["=", ":"].includes(before[0]);
  const subject = (isCompared ? before.find((token) => !/^[=!:\]]$/.test(token)) : before[0]) ?? "";
  if (!isPromql && /^(on|database|bucket)$/i.test(subject)) return candidates(await schema.databases(), "database");
  if (/^(from|_?measurement)$/i.test(subject)) return candidates(await schema.measurements(database), "measurement");
  if (lang === "flux" && !isCompared && !typed.startsWith('"') && subject !== ".") return [];

  const all = await schema.columns(database);
  const named = all.filter((column) => mentioned.has(isPromql ? metricName(column) : column.measurement));
  const measurements = new Set(named.map(({ measurement }) => measurement));
  const columns = named.length > 0 ? all.filter(({ measurement }) => measurements.has(measurement)) : all;
  const tag = isCompared && columns.find(({ name, type }) => type === "tag" && name === subject);
  if (tag) return candidates(await schema.tagValues(tag, SUGGESTIONS_MAX + 1, unquoted(typed)), "value");

  const tags = columns.filter(({ type }) => type === "tag").map(({ name }) => name);
  if (isPromql) {
    const bracket = before.findIndex((token) => /^[(){}]$/.test(token));
    const isInLabels = /^(\{|\((by|without|on|ignoring)$)/.test(before[bracket] + before[bracket + 1]);
    if (isInLabels) return candidates(tags, "tag");
    return candidates(all.filter(({ type }) => type !== "tag" && type !== "string").map(metricName), "metric");
  }
  if (lang === "flux" && subject === ".") return candidates([...FLUX_COLUMNS, ...tags], "column");
  const fields = columns.filter(({ type }) => type !== "tag").map(({ name }) => name);
  return [...candidates(fields, "field"), ...candidates(subject === "_field" ? [] : tags, "tag")];
}

/**
 * @param {string[]} names
 * @param {string} kind
 * @returns {CompletionCandidate[]}
 */
function candidates(names, kind) {
  return [...new Set(names)].map((name) => ({ name, kind }));
}

/**
 * @param {CompletionCandidate} candidate
 * @param {CaretContext} context
 * @param {string} lang
 * @returns {{text: string, start: number}}
 */
function replacement({ name, kind }, { start, typed }, lang) {
  const { WORDS, quote } = LANGUAGES[lang];
  if (kind in WORDS || (kind === "column" && /^[a-z_]\w*$/i.test(name))) return { text: name, start };
  if (kind === "column") return { text: `[${quote(name, kind)}]`, start: start - ".".length };
  return { text: kind === "metric" && typed.startsWith('"') ? quoted(name) : quote(name, kind), start };
}
