// Measures the console against its targets: `node benches/console/main.js [NAME...]`. Exits with 1 if one is missed.

import assert from "node:assert/strict";

import { ConsoleHarness } from "../../router/tests/console/harness.js";
import { measureAssets } from "./assets.js";
import { measureDrawing } from "./drawing.js";
import { measureHeap } from "./heap.js";
import { measureViewers } from "./viewers.js";

/** @typedef {{name: string, value: number, limit: number, detail: string}} BenchmarkResult */
/** @typedef {(harness: ConsoleHarness) => Promise<BenchmarkResult[]>} Benchmark */

/** @type {Record<string, Benchmark>} */
const BENCHMARKS = { assets: measureAssets, drawing: measureDrawing, viewers: measureViewers, heap: measureHeap };

const known = Object.keys(BENCHMARKS);
const names = process.argv.length > 2 ? process.argv.slice(2) : known;
for (const name of names) assert.ok(known.includes(name), `no benchmark "${name}": choose from ${known.join(", ")}`);

const harness = await ConsoleHarness.start({ flags: [] });
const results = [];
try {
  for (const name of names) {
    console.error(`measuring ${name}`);
    results.push(...(await BENCHMARKS[name](harness)));
    await harness.closePages();
  }
} finally {
  await harness.stop();
}
for (const { name, value, limit, detail } of results) {
  const isMet = value <= limit;
  console.log(`${isMet ? "met   " : "MISSED"} ${name}: ${value.toFixed(2)}, at most ${limit} (${detail})`);
  if (!isMet) process.exitCode = 1;
}
