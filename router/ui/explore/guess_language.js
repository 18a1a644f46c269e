// Tells from its typical words in which language a query is. The guess is only offered, after the query has failed.

const QUOTED_OR_COMMENT = /"[^"\n]*"|'[^'\n]*'|(--|\/\/|#).*/g;
const STATEMENT = /^(alter|create|delete|describe|drop|explain|insert|kill|select|show|values|with)\s/i;
const FLUX = /\|>|^(import\s+"|(from|buckets)\s*\()/;
const PROMQL = [
  /^(up|\w+[_:][\w:]+)$/,
  /\{\s*\w+\s*[=!]/,
  /\[(\d+[a-z]+|\$\w+)[\]:]/,
  /^\w+\s+(by|without)\s*\(/,
  /^\w+\([\w:]+\)$/,
];
const INFLUXQL = [
  /\b(time|fill|tz)\s*\(|\b\d+(ns|u|ms|[smhdw])\b|=~|::(tag|field)\b|\bslimit\b|\b(from\s+\/|by\s+\*)/i,
  /^show\s+(measurements?|series|tag|field|retention|continuous)\b|^select\b.*\binto\b/is,
  /^(alter|create|drop)\s+(database|retention|measurement|series|continuous)\b/i,
];
const SQL = [
  /\b(avg|time_bucket\w*|date_\w+|over|in)\s*\(|\b(interval|join|having|union|case|like|between)\s|\bby\s+\d/i,
  /^(with|insert|values|describe)\b|^\w+\s+(tables?|columns|schemas)\b|\bis\s+(not\s+)?null\b|\bdistinct\s+on\b/i,
];

/**
 * @param {string} text
 * @param {string} chosen The language in which it has failed.
 * @returns {string} Another language, or `chosen` if nothing points to one.
 */
export function guessLanguage(text, chosen) {
  const bare = text.replace(QUOTED_OR_COMMENT, (_, comment) => (comment ? "" : '""')).trim();
  const has = (/** @type {RegExp[]} */ patterns) => patterns.some((pattern) => pattern.test(bare));
  if (FLUX.test(bare)) return "flux";
  if (!STATEMENT.test(bare)) return has(PROMQL) ? "promql" : chosen;
  if (has(SQL) !== has(INFLUXQL)) return has(SQL) ? "sql" : "influxql";
  return chosen === "influxql" ? chosen : "sql";
}
