// Compares the heap of each page that refreshes itself after 1,000 refreshes with that after ten.

import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** The deadlines of requests run on the real clock. After this time none is pending. */
const SETTLE_MS = 9000;

/** @type {import("./main.js").Benchmark} */
export async function measureHeap(harness) {
  const results = [];
  for (const name of ["cluster", "overview", "explore"]) {
    const page = await harness.open("#/none");
    const path = fileURLToPath(import.meta.resolve("./heap_page.js"));
    await page.route("**/ui/heap_page.js", (route) => route.fulfill({ path }));
    const early = await heapAfter(page, name, 10);
    const late = await heapAfter(page, name, 1000);
    for (const heap of Object.keys(early)) {
      const detail = `${Math.round(late[heap] / 1000)} and ${Math.round(early[heap] / 1000)} KB`;
      results.push({
        name: `${name}: ${heap} heap after 1,000 refreshes against ten`,
        value: late[heap] / early[heap],
        limit: 1.2,
        detail,
      });
    }
    await harness.closePages();
  }
  return results;
}

/**
 * @param {import("playwright-core").Page} page
 * @param {string} name Of the page.
 * @param {number} refreshes Counted from the opening of the page.
 * @returns {Promise<Record<string, number>>} The live bytes of each heap.
 */
async function heapAfter(page, name, refreshes) {
  await page.evaluate(async (goal) => (await import("./heap_page.js")).refreshUntil(goal), { name, total: refreshes });
  await sleep(SETTLE_MS);
  const session = await page.context().newCDPSession(page);
  // Objects that a finalizer releases go in the next collection.
  for (let pass = 0; pass < 3; pass++) await session.send("HeapProfiler.collectGarbage");
  const { usedSize, embedderHeapUsedSize } = await session.send("Runtime.getHeapUsage");
  await session.detach();
  return { JavaScript: usedSize, DOM: embedderHeapUsedSize };
}
