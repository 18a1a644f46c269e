// Compares the calls to nodes that twenty open Overview pages cause with those of one.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { mediansInTurns } from "./turns.js";

/** @import {ConsoleHarness} from "../../router/tests/console/harness.js" */

const TURNS = 3;
const TURN_MS = 20_000;
const STAGGER_MS = 100;

/** The page refreshes the status 2 s after each answer, as the Cluster page does, and also asks for the load. */
const REFRESHES_MIN = 8;

/** @type {import("./main.js").Benchmark} */
export async function measureViewers(harness) {
  const first = await harness.open("#/none");
  const tabs = [first];
  while (tabs.length < 20) {
    // Tabs with an opener share its process, which leaves the cores to the cluster.
    const [tab] = await Promise.all([first.waitForEvent("popup"), first.evaluate(() => void open(location.href))]);
    await tab.waitForLoadState();
    tabs.push(tab);
  }
  const [one, twenty] = await mediansInTurns(TURNS, [[first], tabs], (viewers) => callsCausedBy(harness, viewers));
  const detail = `${twenty} and ${one} calls in ${TURN_MS / 1000} s`;
  return [{ name: "node calls of 20 viewers against one", value: twenty / one, limit: 1.5, detail }];
}

/**
 * Pages open one after the other, so their requests do not coincide.
 * @param {ConsoleHarness} harness
 * @param {import("playwright-core").Page[]} tabs
 * @returns {Promise<number>}
 */
async function callsCausedBy(harness, tabs) {
  const refreshes = tabs.map(() => 0);
  for (const [viewer, tab] of tabs.entries()) {
    tab.on("response", (response) => {
      if (response.ok() && response.url().endsWith("/api/status")) refreshes[viewer]++;
    });
    await tab.evaluate(() => location.assign("#/overview"));
    await sleep(STAGGER_MS);
  }
  const before = await nodeCalls(harness);
  refreshes.fill(0);
  await sleep(TURN_MS);
  const calls = (await nodeCalls(harness)) - before;
  assert.ok(Math.min(...refreshes) >= REFRESHES_MIN, `the viewers refreshed only ${refreshes} times`);
  assert.ok(calls >= 3 * REFRESHES_MIN, `${calls} calls do not keep the status of three nodes fresh`);
  for (const tab of tabs) await tab.removeAllListeners("response").evaluate(() => location.assign("#/none"));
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
