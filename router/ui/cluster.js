// The Cluster page: the verdict, and then nodes, moves and shards, with problems first.

import { pageHeading, tile } from "./cards.js";
import { shardGrid } from "./cluster/grid.js";
import { HealthBanner } from "./cluster/health.js";
import { movesCard } from "./cluster/moves.js";
import { nodeCards } from "./cluster/nodes.js";
import { isLarge, largest, leastSeries, sum } from "./cluster/status.js";
import { element, update } from "./dom.js";
import { counted, formatCount, formatSize } from "./format.js";
import { Poll } from "./poll.js";

/** @typedef {import("./cluster/status.js").ClusterStatus} ClusterStatus */

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, parameters, signal) {
  const poll = new Poll();
  const health = new HealthBanner();
  const details = element("div", { class: "stack" });
  /** @type {ClusterStatus} */
  let status;
  root.className = "stack";
  root.append(pageHeading("Cluster", poll.age), poll.failure, health.root, details);
  poll.run(async () => {
    status = await health.refresh(signal);
    update(details, sections(status, parameters));
    return status.age_ms;
  }, signal);
  return (changed) => {
    parameters = changed;
    if (status) update(details, sections(status, parameters));
  };
}

/**
 * @param {ClusterStatus} status
 * @param {URLSearchParams} parameters
 * @returns {import("./dom.js").Child[]}
 */
function sections(status, parameters) {
  const areNodesFirst = isLarge(status) || status.nodes.some((node) => !node.reachable);
  const nodes = nodeCards(status, parameters);
  const isMoving = status.moves?.some((move) => !move.ended);
  const identity = `Cluster ${status.cluster} · map version ${status.map_version} · cluster version ${status.writes}`;
  return [
    ...status.resizes.map(resizeNotice),
    totals(status),
    status.cold && coldNotice(status.cold),
    ...(areNodesFirst ? nodes : []),
    isMoving && movesCard(status.moves),
    shardGrid(status, parameters),
    ...(areNodesFirst ? [] : nodes),
    !isMoving && movesCard(status.moves),
    element("p", { class: "muted" }, identity),
  ];
}

/**
 * @param {import("./cluster/status.js").PlacementResize} resize
 * @returns {HTMLElement}
 */
function resizeNotice({ placement, phase, from, to }) {
  const change = to === null ? "" : ` from ${formatCount(from)} to ${counted(to, "shard")}`;
  return element("p", { class: "notice" }, `Resize of placement ${placement}${change}: ${phase}`);
}

/**
 * @param {import("./cluster/status.js").ColdTier} cold
 * @returns {HTMLElement}
 */
function coldNotice({ databases, problems }) {
  const stored = formatSize(sum(databases.map((database) => database.cold_bytes)));
  const objects = counted(sum(databases.map((database) => database.cold_files)), "object");
  const waiting = formatSize(sum(databases.map((database) => database.waiting_bytes)));
  const text = [`Cold tier: ${stored} in ${objects}, ${waiting} waiting to move`, ...problems.slice(0, 1)].join(". ");
  return element("p", { class: problems.length > 0 ? "notice" : "muted" }, text);
}

/**
 * @param {ClusterStatus} status
 * @returns {HTMLElement}
 */
function totals({ nodes, groups }) {
  const shards = groups.filter((group) => group.epoch);
  const replicas = shards.flatMap((shard) => shard.replicas);
  const reporting = replicas.filter((replica) => replica.term !== null);
  const regions = new Set(nodes.map((node) => node.region));
  const series = shards.map((shard) => largest(shard, "series"));
  const points = sum(shards.map((shard) => largest(shard, "points")));
  const lags = groups.map((group) => largest(group, "lag")).filter((lag) => lag !== null);
  const bound = series.includes(null) ? "≥ " : "";
  const seriesBound = shards.some((shard) => shard.epoch?.end) ? "≥ " : bound;
  return element(
    "dl",
    { class: "totals" },
    tile(
      "Nodes up",
      share(
        nodes.filter((node) => node.reachable),
        nodes,
      ),
      `in ${counted(regions.size, "region")}`,
    ),
    tile(
      "Shards with quorum",
      share(
        shards.filter((shard) => shard.has_majority),
        shards,
      ),
      `${share(reporting, replicas)} replicas up`,
    ),
    tile("Series", seriesBound + formatCount(leastSeries(shards)), bound + counted(points, "point")),
    tile("Maximum lag", lags.length > 0 ? formatCount(Math.max(...lags)) : "unknown", "log entries to apply"),
  );
}

/**
 * @param {unknown[]} part
 * @param {unknown[]} whole
 * @returns {string}
 */
function share(part, whole) {
  return `${formatCount(part.length)} of ${formatCount(whole.length)}`;
}
