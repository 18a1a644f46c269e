// The parts of the chart that need no browser.

import assert from "node:assert/strict";
import { test } from "node:test";

import { LinearScale } from "../../ui/chart/scale.js";
import { clip, pointNear, timeExtent, valueExtent } from "../../ui/chart/series.js";
import { styleOf } from "../../ui/chart/styles.js";
import { formatTime, timeTicks } from "../../ui/chart/time_axis.js";
import { formatValue } from "../../ui/chart/tooltip.js";
import { traceLine } from "../../ui/chart/trace.js";
import { valueAxis } from "../../ui/chart/value_axis.js";

test("value ticks are round and share a notation", () => {
  for (const [min, max, expected] of [
    [0, 100, "0 20 40 60 80 100"],
    [0.1, 0.5, "0.1 0.2 0.3 0.4 0.5"],
    [-2e9, 2e9, "-2G -1G 0 1G 2G"],
    [1e6, 1e6 + 3, "1000000 1000001 1000002 1000003"],
    [0, 3e-9, "0 1e-9 2e-9 3e-9"],
    [42, 42, "38 40 42 44 46"],
    [0, 0, "-1.0 -0.5 0 0.5 1.0"],
  ]) {
    const labels = valueAxis([min, max], 6).ticks.map(({ label }) => label);
    assert.equal(labels.join(" "), expected);
  }
});

test("any two finite values fit an axis with distinct labels", () => {
  const sizes = [0, Number.MIN_VALUE, 1e-310, 1e-7, 0.3, 0.1 + 0.2, 1, 1 + 2e-13, 2 ** 63, 2 ** 63 + 2e6, 1e21];
  const values = [...sizes, Number.MAX_VALUE].flatMap((size) => [size, -size]);
  for (const min of values) {
    for (const max of values.filter((value) => value >= min)) {
      const { domain, ticks } = valueAxis([min, max], 7);
      const scale = new LinearScale(domain, [0, 100]);
      const pixels = [min, max, ...ticks.map(({ value }) => value)].map((value) => Math.round(scale.toPixel(value)));
      assert.ok(Math.min(...pixels) >= 0 && Math.max(...pixels) <= 100, `${min} to ${max}: ${pixels}`);
      assert.ok(ticks.length >= 2 && ticks.length <= 8, `${min} to ${max}`);
      assert.equal(new Set(ticks.map(({ label }) => label)).size, ticks.length);
    }
  }
});

test("time ticks follow the calendar and the clocks of the zone", () => {
  for (const [zone, start, end, expected] of [
    ["UTC", "2023-12-31T22:30Z", "2024-01-01T01:30Z", "23:00 Dec 31, 2023|00:00 Jan 1, 2024|01:00"],
    ["UTC", "1969-12-31T23:59:59.999Z", "1970", "23:59:59.999 Dec 31, 1969|00:00:00.000 Jan 1, 1970"],
    ["UTC", "2024-02-28", "2024-03-02", "Feb 28 2024|Feb 29|Mar 1|Mar 2"],
    ["UTC", "2024-01-03", "2024-01-28", "Jan 8 2024|Jan 15|Jan 22"],
    ["Europe/Berlin", "2023-08-15", "2024-07-15", "Oct 2023|Jan 2024|Apr|Jul"],
    ["Europe/Berlin", "1677", "2262", "1800|2000|2200"],
    ["Europe/Berlin", "2024-03-31T00:00Z", "2024-03-31T03:00Z", "01:00 Mar 31, 2024|03:00|04:00|05:00"],
    ["Europe/Berlin", "2024-10-27T00:00Z", "2024-10-27T03:00Z", "02:00 Oct 27, 2024|02:00|03:00|04:00"],
    ["America/Santiago", "2024-09-07", "2024-09-10", "Sep 7 2024|Sep 8|Sep 9"],
    ["Asia/Kathmandu", "2024-01-01T00:00Z", "2024-01-01T03:00Z", "06:00 Jan 1, 2024|07:00|08:00"],
  ]) {
    process.env.TZ = zone === "UTC" ? "Asia/Seoul" : zone;
    const ticks = timeTicks([Date.parse(start), Date.parse(end)], 4, zone === "UTC");
    assert.equal(ticks.map(({ label, context }) => `${label} ${context}`.trim()).join("|"), expected);
  }
});

test("a time names its zone, and a value shows no digit that it lacks", () => {
  process.env.TZ = "America/St_Johns";
  assert.equal(formatTime(0, true), "1970-01-01 00:00:00 UTC");
  assert.equal(formatTime(250.5, false), "1969-12-31 20:30:00.250 -03:30");
  assert.equal(
    [0.1 + 0.2, 1e-9, 1234567.5, 2 ** 63].map(formatValue).join(" "),
    "0.3 1e-9 1,234,567.5 9.2233720368548e+18",
  );
});

test("a column has at most four vertices, and keeps its extremes", () => {
  const values = Array.from({ length: 100_000 }, (_, index) => index % 7);
  const { commands } = trace(values.with(50_500, 99).with(50_501, -99), 1 / 1000);
  assert.ok(commands.length <= 400);
  assert.match(commands.join(" "), /L50,-99 L50,99/);
});

test("gaps break the line, and pieces too short to see are marked", () => {
  const { commands, isolated } = trace([1, 2, null, 3, NaN, Infinity, 4, 5], 10);
  assert.equal(commands.join(" "), "M0,1 L10,2 M30,3 M60,4 L70,5");
  assert.deepEqual(isolated, [[30, 3]]);
  assert.deepEqual(trace([null, null, null, 7, 7, null], 1 / 4).isolated, [[1, 7]]);
});

test("a range cuts lines at its ends, and the cursor stays inside it", () => {
  const line = { times: [0, 10, 20, 30], values: [0, 100, null, 7] };
  assert.deepEqual(clip(line, [2, 5]), { times: [2, 5], values: [20, 50] });
  assert.deepEqual(valueExtent([clip(line, [5, 25])]), [50, 100]);
  assert.equal(valueExtent([clip(line, [40, 50])]), null);
  assert.equal(pointNear(line, 21, [0, 30]).index, 3);
  assert.equal(pointNear(line, 21, [0, 25]).index, 1);
  assert.equal(pointNear(line, 3, [2, 5]), null);
  assert.deepEqual(timeExtent([{ times: [] }, { times: [0] }]), [-60_000, 60_000]);
});

test("100 series differ in style, and ten do without colour", () => {
  const styles = Array.from({ length: 100 }, (_, id) => styleOf(id));
  assert.equal(new Set(styles.map((style) => JSON.stringify(style))).size, 100);
  assert.equal(new Set(styles.slice(0, 10).map(({ shape, fill, stroke }) => shape + (fill === stroke))).size, 10);
});

function trace(values, pixelsPerSample) {
  const commands = [];
  const path = { moveTo: (...to) => commands.push(`M${to}`), lineTo: (...to) => commands.push(`L${to}`) };
  const scales = {
    x: new LinearScale([0, 1], [0, pixelsPerSample]),
    y: new LinearScale([0, 1], [0, 1]),
    pixelRatio: 1,
  };
  return { commands, isolated: traceLine({ times: [...values.keys()], values }, scales, path) };
}
