// The table of nodes. Those that do not answer come first. A large cluster has totals by region, and lists only the
// nodes of a chosen region, or else those that need attention.

import { card, table } from "../cards.js";
import { badge, element } from "../dom.js";
import { formatCount } from "../format.js";
import { CATALOGUE, isLarge, sum } from "./status.js";

/** @import { ClusterStatus, NodeStatus } from "./status.js" */

/**
 * @param {ClusterStatus} status
 * @param {URLSearchParams} parameters
 * @returns {import("../dom.js").Child[]}
 */
export function nodeCards(status, parameters) {
  const { nodes, groups } = status;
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
  const nodesCard = (/** @type {string | null} */ remark, /** @type {NodeStatus[]} */ listed) =>
    card(
      "Nodes",
      remark,
      table(columns, listed, (node) => node.id),
    );
  if (!isLarge(status)) return [nodesCard(null, downFirst)];
  const region = parameters.get("region");
  const listed = downFirst.filter((node) =>
    region === null ? !node.reachable || node.drained_until || node.departure : node.region === region,
  );
  const remark = region === null ? "Those that need attention" : `In region ${region}`;
  return [regionsCard(downFirst, held, led), listed.length > 0 && nodesCard(remark, listed)];
}

/**
 * @param {NodeStatus[]} nodes
 * @param {Map<string | null, unknown[]>} held The replicas of each node.
 * @param {Map<string | null, unknown[]>} led The shards that each node leads.
 * @returns {HTMLElement}
 */
function regionsCard(nodes, held, led) {
  const countDown = (/** @type {NodeStatus[]} */ some) => some.filter((node) => !node.reachable).length;
  const total = (/** @type {typeof held} */ byNode, /** @type {NodeStatus[]} */ some) =>
    formatCount(sum(some.map((node) => byNode.get(node.id)?.length ?? 0)));
  const link = (/** @type {string} */ region) =>
    element("a", { href: `#/cluster?${new URLSearchParams({ region })}` }, region);
  /** @type {import("../cards.js").TableColumn<NodeStatus[]>[]} */
  const columns = [
    { title: "Region", cell: (some) => link(some[0].region) },
    {
      title: "State",
      cell: (some) => (countDown(some) ? badge("danger", `${countDown(some)} down`) : badge("good", "up")),
    },
    { title: "Nodes", kind: "number", cell: (some) => formatCount(some.length) },
    { title: "Replicas", kind: "number", cell: (some) => total(held, some) },
    { title: "Leaders", kind: "number", cell: (some) => total(led, some) },
  ];
  const regions = [...Map.groupBy(nodes, (node) => node.region).values()].sort(
    (a, b) => countDown(b) - countDown(a) || a[0].region.localeCompare(b[0].region, "en", { numeric: true }),
  );
  return card(
    "Regions",
    "Choose one to see its nodes",
    table(columns, regions, (some) => some[0].region),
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
