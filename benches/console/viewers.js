// Compares the calls to nodes that twenty open Cluster pages cause with those of one.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { mediansInTurns } from "./turns.js";

/** @import {ConsoleHarness} from "../../router/tests/console/harness.js" */

const TURNS = 3;
const TURN_MS = 20_000;

/** A page refreshes 2 s after each answer. */
const REFRESHES_MIN = 8;

/** @type {import("./main.js").Benchmark} */
export async function measureViewers(harness) {
  const [one, twenty] = await mediansInTurns(TURNS, [1, 20], (viewers) => callsCausedBy(harness, viewers));
  const detail = `${twenty} and ${one} calls in ${TURN_MS / 1000} s`;
  return [{ name: "node calls of 20 viewers against one", value: twenty / one, limit: 1.5, detail }];
}

/**
 * Pages open one after the other, so their requests do not coincide.
 * @param {ConsoleHarness} harness
 * @param {number} viewers
 * @returns {Promise<number>}
 */
async function callsCausedBy(harness, viewers) {
  const refreshes = Array.from({ length: viewers }, () => 0);
  for (const viewer of refreshes.keys()) {
    const page = await harness.open();
    await page.getByText("map version").waitFor();
    page.on("response", (response) => {
      if (response.ok() && response.url().endsWith("/api/status")) refreshes[viewer]++;
    });
  }
  const before = await nodeCalls(harness);
  refreshes.fill(0);
  await sleep(TURN_MS);
  const calls = (await nodeCalls(harness)) - before;
  assert.ok(Math.min(...refreshes) >= REFRESHES_MIN, `the viewers refreshed only ${refreshes} times`);
  assert.ok(calls >= 3 * REFRESHES_MIN, `${calls} calls do not keep the status of three nodes fresh`);
  await harness.closePages();
  return calls;
}

/**
 * @param {ConsoleHarness} harness
 * @returns {Promise<number>}
 */
async function nodeCalls(harness) {
  const metrics = await (await harness.fetch("metrics")).text();
  const counter = /^meridian_router_node_status_calls_total\S* (\d+)/m.exec(metrics);
  assert.ok(counter, "the router does not count its status calls");
  return Number(counter[1]);
}
