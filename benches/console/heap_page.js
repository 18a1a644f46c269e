// The part of the heap benchmark that runs in the browser. It gives a page a fake router and a fake timer.
// Playwright's clock and locators would add their own code to the heap, and so flatter the ratio.

/** @import {ClusterStatus, GroupStatus} from "../../router/ui/cluster/status.js" */

const SHARDS = 1024;

/** @type {ClusterStatus} */
const REAL_STATUS = await (await fetch("../api/status")).json();

const REAL_LOAD = await (await fetch("../api/overview")).json();

/**
 * The link of each page, the path and the answer of its refresh, and the text by which the page shows that answer.
 * @type {Record<string, {link: string, path: string, answer(refresh: number): object, shown(): string | undefined}>}
 */
const PAGES = {
  cluster: {
    link: "#/cluster",
    path: "status",
    answer: statusAt,
    shown: () => textOf(".shard-grid tbody th")?.slice(1),
  },
  overview: {
    link: "#/overview",
    path: "overview",
    answer: loadAt,
    shown: () => textOf(".totals :nth-child(3) dd")?.match(/on ([\d,]+)/)?.[1],
  },
  explore: {
    link: "#/explore?db=a&q=SELECT&refresh=5s",
    path: "query",
    answer: rowsAt,
    shown: () => textOf(".chart-label"),
  },
};
/** The other timers of a page keep their real times. */
const REFRESH_MS = { cluster: 2000, overview: 5000, explore: 5000 };

const realSetTimeout = setTimeout;
let refreshes = 0;
/** @type {(() => void) | null} The callback of the page's timer. */
let wake = null;

/**
 * Lets a page refresh, and checks that it shows each answer.
 * @param {{name: string, total: number}} goal
 * @returns {Promise<void>}
 */
export async function refreshUntil({ name, total }) {
  const { link, path, answer, shown } = PAGES[name];
  globalThis.fetch = async (url, options) => {
    // A request subscribes to the signal, as with the real `fetch`.
    new Request(url, options).signal.throwIfAborted();
    if (String(options?.body).includes("SHOW")) return Response.json({ results: [{}] });
    return Response.json(String(url).includes(path) ? answer(++refreshes) : REAL_STATUS);
  };
  while (refreshes < total) {
    wake = await new Promise((resolve) => {
      /** @type {(callback: () => void, ms: number) => unknown} */
      const fake = (callback, ms) =>
        ms === REFRESH_MS[/** @type {"cluster"} */ (name)] ? resolve(callback) : realSetTimeout(callback, ms);
      Object.assign(globalThis, { setTimeout: fake });
      if (wake) wake();
      else location.assign(link);
    });
    if (refreshes % 10 === 0 || refreshes < 10) await new Promise(requestAnimationFrame);
    if (shown()?.replace(",", "") !== String(refreshes)) throw new Error(`refresh ${refreshes} shows ${shown()}`);
  }
}

/**
 * @param {string} selector
 * @returns {string | undefined}
 */
function textOf(selector) {
  return document.querySelector(selector)?.textContent ?? undefined;
}

/**
 * @param {number} refresh
 * @returns {object} A whole hour, which moves by one step.
 */
function loadAt(refresh) {
  const values = Array.from({ length: 720 }, (_, step) => 1.5 + Math.sin(refresh + step));
  const lines = Object.keys(REAL_LOAD).filter((key) => /second(s)?$/.test(key) && key !== "step_seconds");
  const nodes = REAL_LOAD.nodes.map((/** @type {object} */ node) => ({
    ...node,
    disk_bytes: values,
    memory_bytes: values,
  }));
  return {
    ...REAL_LOAD,
    ...Object.fromEntries(lines.map((key) => [key, values])),
    start: REAL_LOAD.start + 5 * refresh,
    routers: refresh,
    nodes,
  };
}

/**
 * @param {number} refresh
 * @returns {object} Ten series of 360 rows, of which the first has another name each time.
 */
function rowsAt(refresh) {
  const values = Array.from({ length: 360 }, (_, step) => [
    new Date(1e4 * (refresh + step)).toISOString(),
    Math.sin(step / 50),
  ]);
  const series = Array.from({ length: 10 }, (_, at) => ({
    name: String(at === 0 ? refresh : -at),
    columns: ["time", "v"],
    values,
  }));
  return { results: [{ series }] };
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
    summary: `unavailable: s${refresh} has lost quorum`,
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
