// Sends a query, and reads its answer up to a size that a tab can hold.

import { request } from "../api.js";

const ANSWER_BYTES_MAX = 20_000_000;
/** After this many bytes the browser gets a turn, so that it paints and takes a click on Cancel. */
const TURN_BYTES = 500_000;

/**
 * Throws if the query is refused or `signal` aborts, which closes the connection and so stops the query on the nodes.
 * An answer that ends early gives the rows that came, with a warning or an error.
 * @param {import("./languages.js").QueryRequest} query
 * @param {AbortSignal} signal
 * @returns {Promise<import("./result.js").QueryResult>}
 */
export async function fetchResult({ path, body, decoder }, signal) {
  const response = await request(path, { method: "POST", body, signal });
  const ending = await readBody(response, decoder);
  signal.throwIfAborted();
  const isWhole = decoder.finish();
  const { result } = decoder;
  if (ending === "limit") {
    result.warnings.push(
      `Reading stopped at ${ANSWER_BYTES_MAX / 1e6} MB. The remaining rows are omitted, also from the CSV. ` +
        "Aggregate, filter or choose a shorter range.",
    );
  } else if (ending === "broken" || !isWhole) {
    result.error ||= "The response was cut off, so the result is incomplete. Run the query again.";
  }
  return result;
}

/**
 * @param {Response} response
 * @param {import("./result.js").ResultDecoder} decoder
 * @returns {Promise<"end" | "limit" | "broken">}
 */
async function readBody(response, decoder) {
  const reader = response.body?.getReader();
  const utf8 = new TextDecoder();
  let bytes = 0;
  for (;;) {
    const piece = await reader?.read().catch(() => null);
    if (!piece) return "broken";
    if (piece.done) return "end";
    decoder.push(utf8.decode(piece.value.subarray(0, ANSWER_BYTES_MAX - bytes), { stream: true }));
    bytes += piece.value.length;
    if (bytes > ANSWER_BYTES_MAX) {
      await reader?.cancel().catch(() => null);
      return "limit";
    }
    if (bytes % TURN_BYTES < piece.value.length) await new Promise((resolve) => setTimeout(resolve));
  }
}
