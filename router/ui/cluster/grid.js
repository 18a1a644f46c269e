// The grid of shards against nodes, or their list in a large cluster. The shards in the worst state come first.

import { card, paginate, table } from "../cards.js";
import { badge, element } from "../dom.js";
import { formatCount, formatSecond } from "../format.js";
import { CATALOGUE, isLarge, largest } from "./status.js";

/** @import { ClusterStatus, GroupStatus, NodeStatus, ReplicaMove } from "./status.js" */
/** @typedef {{group: GroupStatus, moves: ReplicaMove[], state: keyof typeof STATE_TONES}} GridRow */

/** States of a group, the worst first. */
const STATE_TONES = /** @type {const} */ ({
  "no quorum": "danger",
  "no leader": "danger",
  degraded: "warning",
  "no reader": "warning",
  pending: "",
  moving: "",
  ok: "good",
});
const STATES = Object.keys(STATE_TONES);
const VOTING_ROLES = ["leader", "follower", "candidate"];
/** With less of the window for each node, a cell has only the sign of its role, and a legend has the words. */
const WORDED_NODE_PX = 210;

/** @type {Record<string, string>} */
const ROLE_SIGNS = {
  leader: "★",
  follower: "●",
  reader: "◇",
  learner: "○",
  candidate: "◆",
  isolated: "☆",
  recovering: "↻",
  missing: "?",
  failed: "!",
  unreachable: "✕",
};

/**
 * @param {ClusterStatus} status
 * @param {URLSearchParams} parameters
 * @returns {HTMLElement}
 */
export function shardGrid(status, parameters) {
  const regions = Map.groupBy(status.nodes, (node) => node.region);
  const nodes = [...regions.values()].flat();
  const { rows, footer } = paginate(worstFirst(status), "#/cluster", parameters);
  const isDense = nodes.length * WORDED_NODE_PX > innerWidth;
  if (isLarge(status)) return card("Shards", null, shardList(rows, nodes), footer);
  const grid = element(
    "table",
    { class: isDense ? "shard-grid dense" : "shard-grid" },
    heading(regions, nodes),
    element(
      "tbody",
      {},
      rows.map((row) => shardRow(row, nodes)),
    ),
  );
  const roles = new Set(rows.flatMap(({ group }) => group.replicas.map((replica) => roleOf(group, replica))));
  const legend = isDense && element("p", { class: "row" }, [...roles].sort().map(roleMark));
  return card("Shards", legend, grid, footer);
}

/**
 * @param {GridRow[]} rows
 * @param {NodeStatus[]} nodes
 * @returns {HTMLElement}
 */
function shardList(rows, nodes) {
  const regions = new Map(nodes.map((node) => [node.id, node.region]));
  const replicasOf = (/** @type {GridRow} */ row) => {
    const { id, voters, replicas } = row.group;
    // All other nodes follow the catalogue.
    const holders = id === CATALOGUE ? voters : [...new Set(replicas.map((replica) => replica.node))];
    const listed = holders.map((node) =>
      element("li", {}, node, element("small", { class: "muted" }, regions.get(node)), replicaMarks(row, node)),
    );
    return element("ul", { class: "replica-list" }, listed);
  };
  /** @type {import("../cards.js").TableColumn<GridRow>[]} */
  const columns = [
    { title: "Shard", cell: ({ group }) => group.id },
    { title: "State", cell: ({ state }) => badge(STATE_TONES[state], state) },
    { title: "Replicas", cell: replicasOf },
    { title: "Placement", cell: ({ group }) => [group.placement, timeRange(group)] },
    { title: "Series", kind: "number", cell: ({ group }) => seriesOf(group) },
  ];
  return table(columns, rows, ({ group }) => group.id);
}

/**
 * @param {ClusterStatus} status
 * @returns {GridRow[]}
 */
function worstFirst(status) {
  const moving = Map.groupBy(status.moves?.filter((move) => !move.ended) ?? [], (move) => move.shard);
  return status.groups
    .map((group) => ({ group, moves: moving.get(group.id) ?? [], state: stateOf(group, moving.has(group.id)) }))
    .sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state));
}

/**
 * @param {GroupStatus} group
 * @param {boolean} isMoving
 * @returns {GridRow["state"]}
 */
function stateOf(group, isMoving) {
  if (!group.epoch && group.id !== CATALOGUE) return "pending";
  if (!group.has_majority) return "no quorum";
  if (!group.leader) return "no leader";
  const voting = group.replicas.filter((replica) => VOTING_ROLES.includes(replica.role)).map((replica) => replica.node);
  if (group.voters.some((node) => !voting.includes(node))) return "degraded";
  if (group.replicas.filter((replica) => replica.role === "reader").length < group.readers.length) return "no reader";
  return isMoving ? "moving" : "ok";
}

/**
 * A leader that has lost its quorum goes on reporting that it leads.
 * @param {GroupStatus} group
 * @param {import("./status.js").ReplicaStatus} replica
 * @returns {string}
 */
function roleOf(group, { role, node }) {
  return role === "leader" && group.leader !== node ? "isolated" : role;
}

/**
 * @param {Map<string, NodeStatus[]>} regions
 * @param {NodeStatus[]} nodes
 * @returns {HTMLElement}
 */
function heading(regions, nodes) {
  const first = element(
    "tr",
    {},
    ["Shard", "State"].map((title) => element("th", { scope: "col", rowspan: 2 }, title)),
    [...regions].map(([region, { length }]) =>
      element("th", { scope: "colgroup", colspan: length, class: "replica" }, `Region ${region}`),
    ),
    element("th", { scope: "col", rowspan: 2 }, "Placement"),
    element("th", { scope: "col", rowspan: 2, class: "number" }, "Series"),
  );
  const second = nodes.map((node) => element("th", { scope: "col", class: "replica" }, node.id));
  return element("thead", {}, first, element("tr", {}, second));
}

/**
 * @param {GridRow} row
 * @param {NodeStatus[]} nodes
 * @returns {HTMLElement}
 */
function shardRow(row, nodes) {
  const { group, state } = row;
  return element(
    "tr",
    {},
    element("th", { scope: "row" }, group.id),
    element("td", {}, badge(STATE_TONES[state], state)),
    nodes.map((node) => element("td", { class: "replica" }, replicaMarks(row, node.id))),
    element("td", { class: "muted" }, group.placement, timeRange(group)),
    element("td", { class: "number" }, seriesOf(group)),
  );
}

/**
 * @param {GroupStatus} group
 * @returns {string}
 */
function seriesOf(group) {
  const series = group.id === CATALOGUE ? null : largest(group, "series");
  return series === null ? "–" : formatCount(series);
}

/**
 * @param {GroupStatus} group
 * @returns {HTMLElement | null} Null unless its placement has several epochs.
 */
function timeRange({ epoch }) {
  if (!epoch || (!epoch.start && !epoch.end)) return null;
  const bounds = Object.entries({ from: epoch.start, before: epoch.end, expires: epoch.expires });
  const lines = bounds.map(([word, time]) => time && element("div", {}, `${word} ${formatSecond(time)} UTC`));
  return element("div", { class: "time-range" }, lines);
}

/**
 * @param {GridRow} row
 * @param {string} node
 * @returns {import("../dom.js").Child[]}
 */
function replicaMarks({ group, moves }, node) {
  const replica = group.replicas.findLast((replica) => replica.node === node);
  return [
    replica && roleMark(roleOf(group, replica)),
    moves.some((move) => move.from === node) && badge("", "leaving"),
    moves.some((move) => move.to === node) && badge("", "arriving"),
    replica?.lag ? element("small", { class: "muted" }, `lag ${formatCount(replica.lag)}`) : null,
  ];
}

/**
 * @param {string} role
 * @returns {HTMLElement}
 */
function roleMark(role) {
  const sign = element("i", { "aria-hidden": "true" }, ROLE_SIGNS[role] ?? "?");
  return element("span", { "data-role": role, title: role }, sign, element("span", {}, role));
}
