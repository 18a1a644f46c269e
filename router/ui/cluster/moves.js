// The table of replicas that move between nodes, and of the last ones that have.

import { card, table } from "../cards.js";
import { badge, element } from "../dom.js";
import { counted, formatCount, formatSecond, formatSize } from "../format.js";

/** @import { ReplicaMove } from "./status.js" */

const ENDED_MOVES_MAX = 5;

/** @type {import("../cards.js").TableColumn<ReplicaMove>[]} */
const COLUMNS = [
  { title: "Move", cell: (move) => move.id },
  { title: "Phase", cell: (move) => badge(move.phase === "done" ? "good" : "", move.phase) },
  { title: "Shard", cell: (move) => move.shard },
  { title: "From", cell: (move) => move.from ?? "–" },
  { title: "To", cell: (move) => move.to ?? "–" },
  { title: "Progress", cell: progress },
  { title: "Started (UTC)", cell: (move) => formatSecond(move.begun) },
  { title: "Reason", cell: (move) => move.reason },
];

/**
 * @param {ReplicaMove[] | null} moves
 * @returns {HTMLElement | null}
 */
export function movesCard(moves) {
  if (!moves) return card("Moves", null, element("p", { class: "empty" }, "Unknown: the catalogue is not responding."));
  if (moves.length === 0) return null;
  const active = moves.filter((move) => !move.ended);
  const ended = moves.filter((move) => move.ended).sort((a, b) => Date.parse(b.begun) - Date.parse(a.begun));
  const rows = [...active, ...ended.slice(0, ENDED_MOVES_MAX)];
  return card(
    "Moves",
    `${formatCount(active.length)} in progress`,
    table(COLUMNS, rows, (move) => move.id),
  );
}

/**
 * @param {ReplicaMove} move
 * @returns {import("../dom.js").Child[]}
 */
function progress({ arrived_bytes: value, arriving_bytes: max, lag }) {
  if (value === null || max === null) return [lag === null ? "–" : `${counted(lag, "entry", "entries")} behind`];
  return [element("progress", { value, max, "aria-hidden": "true" }), ` ${formatSize(value)} of ${formatSize(max)}`];
}
