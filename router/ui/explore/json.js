// Reads JSON that `JSON.parse` alone would round or refuse: 64-bit integers, and documents that are cut off.

const LONG_INTEGER = /[[,]\s*-?\d{16,}\s*[,\]]/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|[-\d][-+.\deE]*/g;
/** A separator may also stand inside a string, so the last few are tried. */
const REPAIRS_MAX = 4;

/**
 * @param {string} text
 * @returns {any} The value, with a `bigint` for each long integer in an array. Undefined if the text is not JSON.
 */
export function parseExact(text) {
  try {
    const rounded = JSON.parse(text);
    if (!LONG_INTEGER.test(text)) return rounded;
    // The router's answers have no empty key of their own.
    const boxed = text.replace(STRING_OR_NUMBER, (token) => (/^-?\d{16,}$/.test(token) ? `{"":"${token}"}` : token));
    return JSON.parse(boxed, (_, value) => (value?.[""] ? BigInt(value[""]) : value));
  } catch {
    return undefined;
  }
}

/**
 * Parses a cut-off document up to its last whole item.
 * @param {string} text
 * @param {string} separator The text between two items.
 * @param {string} closing The text that ends the document in place of a separator.
 * @returns {any} Undefined if there is no whole item.
 */
export function parsePrefix(text, separator, closing) {
  let end = text.lastIndexOf(separator);
  for (let repairs = 0; repairs < REPAIRS_MAX && end > 0; repairs++) {
    const value = parseExact(text.slice(0, end) + closing);
    if (value) return value;
    end = text.lastIndexOf(separator, end - 1);
  }
  return undefined;
}
