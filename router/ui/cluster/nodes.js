// The table of nodes. Those that do not answer come first.

import { card, table } from "../cards.js";
import { badge } from "../dom.js";
import { formatCount } from "../format.js";
import { CATALOGUE } from "./status.js";

/** @import { ClusterStatus, NodeStatus } from "./status.js" */

/**
 * @param {ClusterStatus} status
 * @returns {HTMLElement}
 */
export function nodesCard({ nodes, groups }) {
  const shards = groups.filter((group) => group.id !== CATALOGUE);
  const led = Map.groupBy(shards, (shard) => shard.leader);
  const held = Map.groupBy(
    shards.flatMap((shard) => shard.replicas),
    (replica) => replica.node,
  );
  /** @type {import("../cards.js").TableColumn<NodeStatus>[]} */
  const columns = [
    { title: "Node", cell: (node) => node.id },
    { title: "State", cell: stateBadges },
    { title: "Region", cell: (node) => (node.zone ? `${node.region}/${node.zone}` : node.region) },
    { title: "Address", cell: (node) => node.address },
    { title: "Version", cell: (node) => node.version ?? "–" },
    { title: "Replicas", kind: "number", cell: (node) => formatCount(held.get(node.id)?.length ?? 0) },
    { title: "Leaders", kind: "number", cell: (node) => formatCount(led.get(node.id)?.length ?? 0) },
  ];
  if (nodes.some((node) => node.error)) columns.push({ title: "Error", kind: "prose", cell: (node) => node.error });
  const downFirst = nodes.toSorted((a, b) => Number(a.reachable) - Number(b.reachable));
  return card(
    "Nodes",
    null,
    table(columns, downFirst, (node) => node.id),
  );
}

/**
 * @param {NodeStatus} node
 * @returns {import("../dom.js").Child[]}
 */
function stateBadges(node) {
  return [
    node.reachable ? badge("good", "up") : badge("danger", "unreachable"),
    node.drained_until && badge("warning", "drained"),
    node.departure && badge("warning", node.departure === "lost" ? "lost" : "decommissioning"),
  ];
}
