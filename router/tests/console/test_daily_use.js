// The parts of Explore that keep work between visits, and its further kinds of charts.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";

import { assertAccessible, ConsoleHarness, press, tabTo, until } from "./harness.js";

const MEAN = "SELECT mean(v) FROM m WHERE $timeFilter GROUP BY time($__interval), site fill(none)";
const harness = await ConsoleHarness.start({ flags: [] });
afterEach(() => harness.closePages());
after(() => harness.stop());

const NOW_MS = Date.now();
const minutesAgo = (minutes) => `${NOW_MS - minutes * 60_000}000000`;
const lines = (count, line) => Array.from({ length: count }, (_, n) => line(n)).join("\n");
await harness.write(
  "air",
  lines(40, (n) => `m,site=s${n % 2} v=${1 + (n % 2)} ${minutesAgo(n >> 1)}`),
);
await harness.write(
  "air",
  lines(1461, (n) => `daily kwh=${n} ${Date.UTC(2020, 0, 1 + n)}000000`),
);
await harness.write(
  "air",
  lines(
    60,
    (n) =>
      `wait_bucket,le=${["0.1", "1", "+Inf"][n % 3]} value=${[10, 30, 35][n % 3]} ${minutesAgo(Math.floor(n / 3))}`,
  ),
);

function explore(parameters) {
  return harness.open(`#/explore?${new URLSearchParams({ db: "air", ...parameters })}`);
}

function editor(page, name = "Query") {
  return page.getByRole("textbox", { name, exact: true });
}

function chart(page, name) {
  return page.getByRole("application", { name });
}

/** Returns the rows of the tooltip at the end of the chart. */
async function valuesAtEnd(page) {
  await chart(page, "Chart").focus();
  await page.keyboard.press("End");
  return page.locator(".chart-tooltip > div").allTextContents();
}

test("a draft is there after a visit to another page, and after a reload", async () => {
  const page = await explore({ q: MEAN });
  await editor(page).fill("SELECT half of a thought");
  for (const name of ["Cluster", "Explore"]) await page.getByRole("link", { name }).click();
  await chart(page, "Chart of 2 series").waitFor();
  assert.equal(await editor(page).inputValue(), "SELECT half of a thought");
  await page.reload();
  assert.equal(await editor(page).inputValue(), "SELECT half of a thought");
});

test("history and saved queries are text, outlive the tab, and change nothing when they are opened", async () => {
  const [page, name] = [await explore({ q: MEAN }), "<img src=x>"];
  await chart(page, "Chart of 2 series").waitFor();
  await editor(page).fill("CREATE USER u WITH PASSWORD 'hunter2'");
  await press(page, "Run");
  await press(page, "Confirm");
  await editor(page).fill("DROP DATABASE air");
  await press(page, "Save");
  await page.keyboard.type(name);
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name }).waitFor();
  await assertAccessible(page);

  await page.evaluate(() => sessionStorage.clear());
  await page.goto("about:blank");
  await page.goto(`${harness.url}ui/#/explore`);
  await press(page, "Saved");
  await page.getByRole("link", { name }).click();
  await page.getByText("so it was not sent").waitFor();
  assert.equal(await page.locator("main img").count(), 0);
  await press(page, `Delete ${name}`);
  await page.getByText("Press Save").waitFor();
  await press(page, "History");
  assert.ok(!(await page.evaluate(() => JSON.stringify(localStorage))).includes("hunter2"));
  await page.getByRole("link", { name: "mean(v)" }).click();
  await chart(page, "Chart of 2 series").waitFor();
  await press(page, "Clear");
  await page.getByText("Queries that you run appear here").waitFor();
});

test("storage that something else has written does no harm", async () => {
  const page = await explore({});
  for (const junk of ["{", "7", '[null, {"state": {"lang": "constructor", "q": 1}}]']) {
    await page.evaluate(
      (text) => ["history", "saved"].forEach((name) => localStorage.setItem(`meridian-${name} /some/prefix/`, text)),
      junk,
    );
    for (const name of ["History", "Saved"]) await press(page, name);
  }
  assert.equal(await page.locator(".library li").count(), 1);
});

test("several queries share a chart and a link, and an error names its query", async () => {
  const page = await explore({ q: MEAN });
  await press(page, "Add query");
  await page.keyboard.type("SELECT oops(v) FROM m");
  await page.keyboard.press("Control+Enter");
  await page.getByRole("alert").getByText(/^B: /).waitFor();
  await editor(page, "Query B").fill("SELECT sum(v) FROM m WHERE $timeFilter GROUP BY time(1m) fill(none)");
  await page.keyboard.press("Control+Enter");
  await chart(page, "Chart of 3 series").waitFor();
  await assertAccessible(page);
  await chart(await harness.open(new URL(page.url()).hash), "Chart of 3 series").waitFor();
  await press(page, "Remove query A");
  await chart(page, "Chart of 1 series").waitFor();
});

test("auto-refresh shows new rows, and leaves the editor alone", async () => {
  await harness.write("air", "live v=1");
  const page = await explore({ q: "SELECT v FROM live" });
  await page.getByText("· 1 row").waitFor();
  await page.getByLabel("Auto-refresh").selectOption("1s");
  await editor(page).fill("unsent");
  await harness.write("air", "live v=2");
  await page.getByText("· 2 rows").waitFor();
  assert.equal(await editor(page).inputValue(), "unsent");
});

test("all time is the range of the query's own data, which can be widened, moved and given a step", async () => {
  const page = await explore({ q: "SELECT mean(kwh) FROM daily WHERE $timeFilter GROUP BY time($__interval)" });
  await press(page, "Show all time");
  await chart(page, /from 2020-01-01.* to 2023-12-31/).waitFor();
  await page.getByLabel("Step").fill("1d");
  await page.keyboard.press("Enter");
  await page.getByText("1,461 rows").waitFor();
  await press(page, "Zoom out");
  await chart(page, /from 2018-01-01.* to 2025-12-30/).waitFor();
  await press(page, "Earlier");
  await chart(page, /from 2014-01-0.* to 2021-12-31/).waitFor();
  await press(page, "Later");
  await chart(page, /from 2018-01-01/).waitFor();
});

test("each style draws another picture, and its cursor reads the values themselves", async () => {
  const page = await explore({ q: MEAN });
  const pictures = new Set();
  for (const style of ["Lines", "Points", "Bars", "Stacked"]) {
    await page.getByLabel("Chart style").selectOption(style);
    assert.deepEqual(await valuesAtEnd(page), ["s12", "s01"]);
    pictures.add(
      await page
        .locator("canvas")
        .first()
        .evaluate((canvas) => canvas.toDataURL()),
    );
  }
  assert.equal(pictures.size, 4);
});

test("rows of several series in one line become points, with a hint", async () => {
  const page = await explore({ q: "SELECT v FROM m" });
  await page.getByText("Group by a tag").waitFor();
  assert.equal(await page.locator(".chart").getAttribute("data-style"), "points");
});

test("the buckets of a histogram are a heat map of their own counts", async () => {
  const page = await explore({ lang: "promql", q: "sum by (le) (wait_bucket)" });
  assert.deepEqual(await valuesAtEnd(page), ["+Inf5", "≤ 120", "≤ 0.110"]);
  await assertAccessible(page);
  const histogram = {
    count: "7",
    sum: "9",
    buckets: [
      [0, "1", "2", "3"],
      [0, "2", "4", "4"],
    ],
  };
  const result = [{ metric: {}, histograms: [[Date.now() / 1000 - 60, histogram]] }];
  await page.route(/query_range/, (route) => route.fulfill({ json: { data: { resultType: "matrix", result } } }));
  await press(page, "Run");
  await chart(page, "Chart of 2 series").waitFor();
  assert.deepEqual(await valuesAtEnd(page), ["≤ 44", "≤ 23"]);
});

test("a table of PromQL has a row for each series, and a column for each label", async () => {
  const page = await explore({ lang: "promql", q: "avg by (site) (m_v)" });
  await chart(page, "Chart of 2 series").waitFor();
  await press(page, "Table");
  await page.getByRole("columnheader", { name: "site" }).waitFor();
  assert.deepEqual(await page.getByRole("cell").allTextContents(), ["s0", "1", "s1", "2"]);
});

test("each language explains its query", async () => {
  const flux = 'from(bucket: "air") |> range(start: -1h) |> mean()';
  for (const [lang, q] of Object.entries({ influxql: MEAN, sql: "SELECT avg(v) FROM m", flux, promql: "sum(m_v)" })) {
    const page = await explore({ lang, q });
    await press(page, "Explain");
    await until(async () => /shard/i.test(await page.locator(".plan").innerText()));
    await tabTo(page.locator(".plan"));
    await page.close();
  }
  await (await explore({ q: `EXPLAIN ${MEAN}` })).locator(".plan").waitFor();
});
