// Splits a query into tokens, fills in its variables, and finds the position of an error. Only the router parses it.

/** @typedef {{kind: string, text: string, start: number, end: number}} QueryToken */

/**
 * The text that is sent, and the tokens of the user's text that were replaced to make it.
 * @typedef {{text: string, replaced: {token: QueryToken, value: string}[]}} Substitution
 */

/** A string in double quotes. It may lack its end, since the user may be typing it. */
export const DOUBLE_QUOTED = /"(?:[^"\\]|\\.)*"?/;
export const SINGLE_QUOTED = /'(?:[^'\\]|\\.)*'?/;

/**
 * Joins the patterns of a language's own kinds of tokens with those that all languages have.
 * @param {Record<string, RegExp>} kinds
 * @returns {RegExp}
 */
export function tokenPattern(kinds) {
  const all = { ...kinds, number: /\d[\w.]*/, word: kinds.word ?? /[\p{L}_][\p{L}\p{N}_]*/u, sign: /\S/ };
  const groups = Object.entries(all).map(([kind, { source }]) => `(?<${kind}>${source})`);
  return new RegExp(groups.join("|"), "gisu");
}

/**
 * @param {string} text
 * @param {RegExp} pattern
 * @returns {QueryToken[]}
 */
export function tokenize(text, pattern) {
  return Array.from(text.matchAll(pattern), ({ 0: token, index, groups = {} }) => {
    const kind = Object.keys(groups).find((name) => groups[name]) ?? "sign";
    return { kind, text: token, start: index, end: index + token.length };
  });
}

/**
 * @param {string} text
 * @param {string} mark
 * @returns {string} The text between quotation marks, with the escapes that all languages but SQL read.
 */
export function quoted(text, mark = '"') {
  const escaped = text.replaceAll("\\", "\\\\").replaceAll(mark, `\\${mark}`).replaceAll("\n", "\\n");
  return mark + escaped + mark;
}

/**
 * @param {string} token
 * @returns {string} The name for which a token stands, with or without quotes.
 */
export function unquoted(token) {
  const inner = /^(["'])((?:\\.|[^\\])*?)\1?$/s.exec(token)?.[2];
  return inner?.replace(/\\(.)/gs, (_, character) => (character === "n" ? "\n" : character)) ?? token;
}

/**
 * Replaces variables, except in strings, patterns and comments.
 * @param {string} source
 * @param {RegExp} pattern
 * @param {Record<string, string>} values
 * @returns {Substitution}
 */
export function substitute(source, pattern, values) {
  const variables = tokenize(source, pattern).filter((token) => Object.hasOwn(values, token.text));
  const replaced = variables.map((token) => ({ token, value: values[token.text] }));
  let text = "";
  let copied = 0;
  for (const { token, value } of replaced) {
    text += source.slice(copied, token.start) + value;
    copied = token.end;
  }
  return { text: text + source.slice(copied), replaced };
}

/**
 * Moves the position in an error message from the text that was sent to the text that was typed. The router counts
 * columns in code points, and `offset` is in UTF-16 units.
 * @param {string} message
 * @param {string} source
 * @param {Substitution} sent
 * @returns {{message: string, offset?: number}}
 */
export function locateError(message, source, sent) {
  const position = /^(\d+):(\d+):/.exec(message) ?? /line:? (\d+), column:? (\d+):?/i.exec(message);
  if (!position) return { message };
  const lines = sent.text.split("\n", Number(position[1]));
  const lastLine = [...(lines.pop() ?? "")].slice(0, Number(position[2]) - 1).join("");
  let offset = [...lines, lastLine].join("\n").length;
  for (const { token, value } of sent.replaced) {
    if (offset <= token.start) break;
    offset = offset < token.start + value.length ? token.start : offset - value.length + token.text.length;
  }
  const before = source.slice(0, offset).split("\n");
  const column = [...before[before.length - 1]].length + 1;
  const place = `line ${before.length}, column ${column}${position[0].endsWith(":") ? ":" : ""}`;
  return { message: message.replace(position[0], place), offset };
}
