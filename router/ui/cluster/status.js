// The answer of `/api/status`, as far as the page reads it. A figure that no node reports is null.

/**
 * @typedef {object} ClusterStatus
 * @property {string} summary
 * @property {boolean} healthy
 * @property {number} age_ms
 * @property {string} cluster
 * @property {number} map_version
 * @property {string} writes
 * @property {NodeStatus[]} nodes
 * @property {GroupStatus[]} groups
 * @property {PlacementResize[]} resizes
 * @property {ReplicaMove[] | null} moves
 * @property {ColdTier | null} [cold]
 */

/**
 * @typedef {object} ColdTier
 * @property {string[]} problems
 * @property {Record<"cold_bytes" | "cold_files" | "waiting_bytes", number>[]} databases
 */

/**
 * @typedef {object} NodeStatus
 * @property {string} id
 * @property {string} region
 * @property {string | null} zone
 * @property {string} address
 * @property {boolean} reachable
 * @property {string | null} error
 * @property {string | null} version
 * @property {string | null} drained_until
 * @property {"leaves" | "lost" | null} departure
 */

/**
 * @typedef {object} GroupStatus
 * @property {string} id
 * @property {string} placement
 * @property {string | null} leader
 * @property {boolean} has_majority
 * @property {string[]} voters
 * @property {string[]} readers
 * @property {Record<"start" | "end" | "expires", string | null> | null} epoch Null until a shard is published.
 * @property {ReplicaStatus[]} replicas
 */

/** @typedef {{placement: string, phase: string, from: number, to: number | null}} PlacementResize */
/** @typedef {"term" | "lag" | "series" | "points"} ReplicaFigure */
/** @typedef {{node: string, role: string} & Record<ReplicaFigure, number | null>} ReplicaStatus */

/**
 * @typedef {object} ReplicaMove
 * @property {string} id
 * @property {string} shard
 * @property {string | null} from
 * @property {string | null} to
 * @property {string} phase
 * @property {string} reason
 * @property {number | null} arrived_bytes
 * @property {number | null} arriving_bytes
 * @property {number | null} lag
 * @property {string} begun
 * @property {string | null} ended
 */

/** Id of the group that replicates the catalogue. All other groups are shards. */
export const CATALOGUE = "g0";
const SHOWN_NODES_MAX = 24;

/**
 * Returns the largest value among the replicas of a group.
 * @param {GroupStatus} group
 * @param {ReplicaFigure} figure
 * @returns {number | null}
 */
export function largest(group, figure) {
  const known = group.replicas.map((replica) => replica[figure]).filter((value) => value !== null);
  return known.length > 0 ? Math.max(...known) : null;
}

/**
 * Counts the series of each placement's largest epoch. That is a lower bound where there are several epochs, since a
 * series is in each one in which it has rows.
 * @param {GroupStatus[]} shards Published shards.
 * @returns {number}
 */
export function leastSeries(shards) {
  const counts = [...Map.groupBy(shards, (shard) => shard.placement).values()].map((placement) => {
    const epochs = [...Map.groupBy(placement, (shard) => shard.epoch?.end).values()];
    return Math.max(...epochs.map((epoch) => sum(epoch.map((shard) => largest(shard, "series")))));
  });
  return sum(counts);
}

/**
 * @param {(number | null)[]} values
 * @returns {number}
 */
export function sum(values) {
  return values.filter((value) => value !== null).reduce((total, value) => total + value, 0);
}

/**
 * @param {ClusterStatus} status
 * @returns {boolean} True if a column or a row for each node is more than people read.
 */
export function isLarge(status) {
  return status.nodes.length > SHOWN_NODES_MAX;
}
