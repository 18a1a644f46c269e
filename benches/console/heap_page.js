// The part of the heap benchmark that runs in the browser. It gives the Cluster page a fake router and a fake timer.
// Playwright's clock and locators would add their own code to the heap, and so flatter the ratio.

/** @import {ClusterStatus, GroupStatus} from "../../router/ui/cluster/status.js" */

const SHARDS = 1024;

/** @type {ClusterStatus} */
const REAL_STATUS = await (await fetch("../api/status")).json();

let refreshes = 0;

/**
 * Opens the page at first. From then on it is the callback of the page's timer.
 * @type {() => void}
 */
let wake = () => location.assign("#/cluster");

globalThis.fetch = async (url, options) => {
  // A request subscribes to the signal, as with the real `fetch`.
  new Request(url, options).signal.throwIfAborted();
  return Response.json(statusAt(++refreshes));
};

/**
 * Lets the page refresh, and checks that it shows each status.
 * @param {number} total
 * @returns {Promise<void>}
 */
export async function refreshUntil(total) {
  while (refreshes < total) {
    wake = await new Promise((resolve) => {
      Object.assign(globalThis, { setTimeout: resolve });
      wake();
    });
    if (refreshes % 10 === 0 || refreshes < 10) await new Promise(requestAnimationFrame);
    const first = document.querySelector(".shard-grid tbody th")?.textContent;
    if (first !== `s${refreshes}`) throw new Error(`refresh ${refreshes} shows ${first} as the broken shard`);
  }
}

/**
 * Each status has other figures, other leaders, another move and another shard without a quorum.
 * @param {number} refresh
 * @returns {ClusterStatus}
 */
function statusAt(refresh) {
  const shards = Array.from({ length: SHARDS }, (_, index) => shardAt(refresh, index + 1));
  const move = {
    id: `m${refresh}`,
    shard: `s${refresh + 1}`,
    from: "n1",
    to: "n2",
    phase: "copying",
    reason: "balance",
  };
  const progress = { arrived_bytes: refresh, arriving_bytes: 1000, lag: refresh };
  return {
    ...REAL_STATUS,
    verdict: `s${refresh} has no majority`,
    healthy: false,
    map_version: refresh,
    groups: [REAL_STATUS.groups[0], ...shards],
    moves: [{ ...move, ...progress, begun: new Date().toISOString(), ended: null }],
  };
}

/**
 * @param {number} refresh
 * @param {number} number
 * @returns {GroupStatus}
 */
function shardAt(refresh, number) {
  const shard = REAL_STATUS.groups[1];
  const leader = shard.voters[(refresh + number) % shard.voters.length];
  const replicas = shard.replicas.map((replica) => ({
    ...replica,
    role: replica.node === leader ? "leader" : "follower",
    lag: replica.node === leader ? 0 : (refresh + number) % 7,
    series: 1000 * number + refresh,
  }));
  return { ...shard, id: `s${number}`, leader, has_majority: number !== refresh, replicas };
}
