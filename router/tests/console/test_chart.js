// The chart alone in a page, used with mouse, keyboard and touch.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";

import { assertAccessible, ConsoleHarness, tabTo, until } from "./harness.js";

const MARKUP = `<img src=x>, "서울"`;
const TIMES = [0, 1000, 2000, 3000, 4000];
const SERIES = [
  { label: MARKUP, times: TIMES, values: [48, 49, 50, 51, 52] },
  { label: "gaps", times: TIMES, values: [0, 1, null, NaN, 4] },
  { label: "unaligned", times: [100, 2100, 3900], values: [98, 99, 100] },
];

let harness;
before(async () => (harness = await ConsoleHarness.start({ flags: ["--shards=1"] })));
afterEach(() => harness.closePages());
after(() => harness.stop());

test("the mouse reads values, zooms and resets", async () => {
  const { page, plot } = await openChart(SERIES);
  await plot.hover();
  assert.deepEqual(await tooltip(page), ["1970-01-01 00:00:02 UTC", "unaligned≈ 99", `${MARKUP}50`]);
  await plot.click();
  assert.deepEqual(await zooms(page), []);

  await page.mouse.down();
  await page.mouse.move(0, 0);
  await page.mouse.up();
  const [range] = await zooms(page);
  assert.ok(range[0] === 0 && Math.abs(range[1] - 2000) < 100, String(range));
  await assertAccessible(page);
  await draw(page, SERIES, range);
  await page.getByRole("button", { name: "Reset zoom" }).click();
  assert.deepEqual(await zooms(page), [[0, 4000]]);
});

test("the keyboard does all that the mouse does", async () => {
  const { page, plot } = await openChart(SERIES);
  await tabTo(plot);
  await press(page, "Home ArrowDown ArrowDown ArrowRight Shift+ArrowRight");
  assert.equal(await plot.locator("[aria-live]").textContent(), "gaps: 4 at 1970-01-01 00:00:04 UTC");
  await press(page, "Enter + - 0 Escape");
  assert.equal((await zooms(page)).join(" "), "1000,4000 2500,4000 1000,4000 0,4000");
  assert.deepEqual(await tooltip(page), []);
  await press(page, "Tab ArrowRight Enter");
  assert.deepEqual(await visible(page), ["gaps"]);
  await press(page, "End Shift+Enter");
  assert.deepEqual(await visible(page), ["gaps", "unaligned"]);
});

test("a finger reads values and zooms, and long names fit a phone", async () => {
  const phone = { viewport: { width: 360, height: 700 }, hasTouch: true };
  const { page, plot } = await openChart([{ ...SERIES[0], label: "long".repeat(200) }], phone);
  await plot.tap();
  assert.match((await tooltip(page))[1], /long50$/);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  const session = await page.context().newCDPSession(page);
  for (const [type, x] of Object.entries({ touchStart: 100, touchMove: 250, touchEnd: 250 })) {
    await session.send("Input.dispatchTouchEvent", { type, touchPoints: [{ x, y: 200 }] });
  }
  await page.getByRole("button", { name: "Reset zoom" }).waitFor();
});

test("the legend isolates and hides series, and its choice outlasts a refresh", async () => {
  const { page } = await openChart(SERIES);
  await page.getByRole("button", { name: "gaps" }).click();
  await draw(page, SERIES);
  assert.deepEqual(await visible(page), ["gaps"]);
  assert.equal(await firstSeriesPixels(page), 0);
  await page.getByRole("button", { name: "gaps" }).click();
  assert.ok((await firstSeriesPixels(page)) > 0);
  await page.getByRole("button", { name: MARKUP }).locator("svg").click();
  await draw(page, [...SERIES, { ...SERIES[0], label: "added" }]);
  assert.deepEqual(await visible(page), ["gaps", "unaligned", "added"]);
});

test("among 100 series a spike of one sample can be picked", async () => {
  const times = [...Array(2001).keys()];
  const series = Array.from({ length: 100 }, (_, id) => ({ label: `s${id}:`, times: [0, 2000], values: [id, id] }));
  series[7] = { label: "spike:", times, values: times.map((time) => (time === 1999 ? 500 : 7)) };
  const { page, plot } = await openChart(series);
  await plot.hover({ position: { x: (await plot.boundingBox()).width - 12, y: 30 } });
  const lines = await tooltip(page);
  assert.deepEqual([lines[1], lines.at(-1)], ["spike:500", "92 more series"]);
});

test("any values give a picture or a message", async () => {
  const { page, plot } = await openChart([]);
  const { MAX_VALUE, MIN_VALUE } = Number;
  for (const values of [[], [5], [null, 5, null], [0, 0], [-MAX_VALUE, MAX_VALUE], [0, MIN_VALUE], [NaN, Infinity]]) {
    await draw(page, [{ label: "v", times: TIMES.slice(0, values.length), values }]);
    await plot.hover();
    await plot.press("End");
    const hasValues = values.some(Number.isFinite);
    assert.equal((await firstSeriesPixels(page)) > 0, hasValues, String(values));
    assert.equal(await page.getByText("No data in this range").isHidden(), hasValues);
  }
});

test("the picture follows the theme and the width, in device pixels", async () => {
  const { page } = await openChart(SERIES);
  await page.emulateMedia({ colorScheme: "dark" });
  await until(() => firstSeriesPixels(page));
  await page.setViewportSize({ width: 500, height: 700 });
  const canvas = page.locator("canvas").first();
  await until(() => canvas.evaluate(({ width, clientWidth }) => width < 1000 && width === 2 * clientWidth));
  await page.evaluate(() => globalThis.chart.destroy());
  assert.equal(await page.locator("main *").count(), 0);
});

async function openChart(series, options = {}) {
  const page = await harness.open("#/none", { deviceScaleFactor: 2, ...options });
  await page.evaluate(async () => {
    const { LineChart } = await import("./chart.js");
    const main = document.querySelector("main");
    main.replaceChildren();
    globalThis.zooms = [];
    globalThis.chart = new LineChart(main, { onZoom: (...range) => globalThis.zooms.push(range) });
  });
  await draw(page, series);
  return { page, plot: page.getByRole("application") };
}

function draw(page, series, range) {
  return page.evaluate((data) => globalThis.chart.draw(data), { series, range, utc: true });
}

async function press(page, keys) {
  for (const key of keys.split(" ")) await page.keyboard.press(key);
}

/** Returns the ranges that `onZoom` was given since the last call. */
function zooms(page) {
  return page.evaluate(() => globalThis.zooms.splice(0));
}

function tooltip(page) {
  return page.locator(".chart-tooltip > *").allTextContents();
}

function visible(page) {
  return page.getByRole("button", { pressed: true }).allTextContents();
}

/** Counts the pixels that have the colour of the first swatch. */
function firstSeriesPixels(page) {
  return page.evaluate(() => {
    const canvas = document.querySelector("canvas");
    const channels = getComputedStyle(document.querySelector(".chart-legend svg")).stroke.match(/\d+/g);
    const [color] = new Uint32Array(Uint8Array.of(...channels, 255).buffer);
    const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
    return new Uint32Array(data.buffer).filter((pixel) => pixel === color).length;
  });
}
