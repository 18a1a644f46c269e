// Compares the time that the console's chart and uPlot take to draw the same series.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";

import { mediansInTurns } from "./turns.js";

const TURNS = 21;
const WARM_UP_TURNS = 3;

/** Files that the page gets beside the console's own. */
const EXTRA_FILES = {
  "drawing_page.js": "./drawing_page.js",
  "uplot.js": "uplot/dist/uPlot.esm.js",
  "uplot.css": "uplot/dist/uPlot.min.css",
};

/** @type {import("./main.js").Benchmark} */
export async function measureDrawing(harness) {
  const results = [];
  for (const deviceScaleFactor of [1, 2]) {
    const page = await harness.open("#/none", { deviceScaleFactor });
    for (const [name, specifier] of Object.entries(EXTRA_FILES)) {
      await page.route(`**/ui/${name}`, (route) =>
        route.fulfill({ path: fileURLToPath(import.meta.resolve(specifier)) }),
      );
    }
    await page.addStyleTag({ url: "uplot.css" });
    await timeBoth(page, WARM_UP_TURNS);
    const [consoleMs, uplotMs] = await timeBoth(page, TURNS);
    results.push({
      name: `drawing against uPlot, pixel ratio ${deviceScaleFactor}`,
      value: consoleMs / uplotMs,
      limit: 2,
      detail: `${consoleMs.toFixed(1)} and ${uplotMs.toFixed(1)} ms`,
    });
  }
  return results;
}

/**
 * @param {import("playwright-core").Page} page
 * @param {number} turns
 * @returns {Promise<number[]>}
 */
async function timeBoth(page, turns) {
  /** @type {import("./drawing_page.js").TimedDrawing[]} */
  const drawings = [];
  const medians = await mediansInTurns(turns, ["console", "uplot"], async (library) => {
    const drawing = await page.evaluate(async (name) => (await import("./drawing_page.js")).timeDrawing(name), library);
    drawings.push(drawing);
    return drawing.elapsedMs;
  });
  for (const { pixels, linePixels, spikes, labels } of drawings) {
    assert.deepEqual({ pixels, spikes, labels }, { pixels: drawings[0].pixels, spikes: 100, labels: 100 });
    const expected = drawings[0].linePixels;
    assert.ok(Math.abs(linePixels / expected - 1) < 0.2, `the lines cover ${linePixels} and ${expected} pixels`);
  }
  return medians;
}
