// The Explore page in Chromium, against a real cluster.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, afterEach, before, test } from "node:test";

import { assertAccessible, ConsoleHarness, tabTo, until } from "./harness.js";

const ODD = `<img src=x> "it's", 온도 \${a} $timeFilter \\d`;
const ODD_DATABASE = "공장 #1 & (a+b)";
const LANGUAGES = ["influxql", "sql", "flux", "promql"];
const CHART_QUERY = "SELECT temperature FROM sensors WHERE $timeFilter GROUP BY city";
let harness;

before(async () => {
  harness = await ConsoleHarness.start({ flags: ["--processes"] });
  for (const name of ["air", "empty", "edge", ODD_DATABASE]) await harness.influxql(`CREATE DATABASE "${name}"`);
  await writeLines("air", 150, (n) => `sensors,city=c${n % 3},device=d${n} temperature=${n} ${secondsAgo(n * 20)}`);
  const key = ODD.replace(/[ ,=]/g, "\\$&");
  const measurement = `m${ODD.replace(/[ ,]/g, "\\$&")}`;
  await writeLines(ODD_DATABASE, 2, (n) => `${measurement},t${key}=${key}${n} f${key}=${n} ${secondsAgo(60)}`);
  await harness.write(
    "edge",
    `exact i=-9223372036854775807i,u=18446744073709551615u,s="=1+1" 1767225600000000001
     door,room=hall note="ajar",open=t ${secondsAgo(60)}`,
  );
  await writeLines("large", 250, (n) => `text,n=${n} s="${"x".repeat(10_000)}"\nm${n} f${n}=1`);
});
afterEach(() => harness.closePages());
after(() => harness.stop());

function secondsAgo(seconds) {
  return `${Date.now() - seconds * 1000}000000`;
}

function writeLines(database, count, line) {
  return harness.write(database, Array.from({ length: count }, (_, n) => line(n)).join("\n"));
}

function explore(parameters, options) {
  return harness.open(`#/explore?${new URLSearchParams(parameters)}`, options);
}

function button(page, name) {
  return page.getByRole("button", { name, exact: true });
}

function editor(page) {
  return page.getByRole("textbox", { name: "Query" });
}

function chart(page, lines) {
  return page.getByRole("application", { name: `Chart of ${lines} series` });
}

function resultSays(page, text) {
  return page.locator(".result").getByText(text).first().waitFor();
}

function linkOf(page) {
  return Object.fromEntries(new URLSearchParams(page.url().split("?")[1]));
}

async function run(page, query) {
  await editor(page).fill(query);
  await editor(page).press("Control+Enter");
}

async function downloadCsv(page) {
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download CSV").click()]);
  return readFile(await download.path(), "utf8");
}

async function listed(statement) {
  return (await harness.influxql(statement)).series?.[0].values?.flat() ?? [];
}

async function isAnyNodeScanning() {
  const urls = Array.from(harness.output.matchAll(/raft \S+ http ([\d.:]+)/g), (match) => `http://${match[1]}/metrics`);
  const pages = await Promise.all(urls.map(async (url) => (await fetch(url)).text()));
  return pages.some((metrics) => /^meridian_node_scans_under_way [1-9]/m.test(metrics));
}

test("the keyboard alone leads from a field to a chart, a table and a completed query", async () => {
  const page = await explore({ lang: "influxql" });
  await tabTo(button(page, "temperature"));
  await page.keyboard.press("Enter");
  await chart(page, 3).waitFor();
  await assertAccessible(page);
  await tabTo(editor(page));
  await page.keyboard.press("Control+A");
  await page.keyboard.type("SELECT * FROM sen");
  await page.getByRole("option", { name: "sensors" }).waitFor();
  for (const key of ["ArrowDown", "Enter", "Control+Enter"]) await page.keyboard.press(key);
  assert.equal(await editor(page).inputValue(), 'SELECT * FROM "sensors"');
  await chart(page, 1).waitFor();
  for (const name of ["Table", "Next"]) {
    await tabTo(button(page, name));
    await page.keyboard.press("Enter");
  }
  await resultSays(page, "Rows 101–150 of 150");
  await assertAccessible(page);
});

test("a copied URL restores the view, and Back returns to the one before", async () => {
  const seoul = { timezoneId: "Asia/Seoul" };
  const page = await explore({ db: "edge", lang: "influxql", q: "SHOW MEASUREMENTS", view: "table" }, seoul);
  await run(page, "SELECT i FROM exact WHERE $timeFilter");
  await page.getByLabel("Time zone").selectOption("Local");
  await page.getByLabel("Time range").selectOption("Custom");
  await page.getByLabel("From", { exact: true }).fill("2026-01-01T09:00");
  await page.getByLabel("To", { exact: true }).fill("2026-01-01T09:01");
  await button(page, "Apply").click();
  await until(() => linkOf(page).from === "2026-01-01T00:00:00Z");
  const copy = await harness.open(new URL(page.url()).hash, seoul);
  await resultSays(copy, "2026-01-01T09:00:00.000000001+09:00");
  await page.goBack();
  await resultSays(page, "No data in this time range");
  await page.goBack();
  await page.goBack();
  await resultSays(page, "door");
  assert.equal(await editor(page).inputValue(), "SHOW MEASUREMENTS");
});

test("a zoom becomes the range of the query, and its reset brings the last hour back", async () => {
  const page = await explore({ q: CHART_QUERY });
  const positions = { sourcePosition: { x: 300, y: 90 }, targetPosition: { x: 400, y: 90 }, steps: 3 };
  await chart(page, 3).dragTo(chart(page, 3), positions);
  await resultSays(page, / \d\d rows/);
  assert.match(linkOf(page).from, /Z$/);
  await button(page, "Reset zoom").click();
  await until(() => linkOf(page).from === "now-1h");
});

for (const lang of LANGUAGES) {
  test(`${lang}: odd names stay text in the tree, the query, the result and the CSV`, async () => {
    const page = await explore({ db: ODD_DATABASE, lang });
    await button(page, `f${ODD}`).click();
    await chart(page, 2).waitFor();
    await resultSays(page, "<img src=x>");
    assert.equal(linkOf(page).lang, lang);
    await button(page, `t${ODD}`).click();
    await page.getByRole("cell", { name: `${ODD}1`, exact: true }).waitFor();
    assert.ok((await downloadCsv(page)).includes(`"${ODD.replaceAll('"', '""')}1"`));
    assert.equal(await page.locator("main img").count(), 0);
  });

  test(`${lang}: booleans and text give a table`, async () => {
    const page = await explore({ db: "edge", lang });
    await button(page, "door").click();
    await button(page, "open").click();
    await page
      .getByRole("cell", { name: /^(true|1)$/ })
      .first()
      .waitFor();
    await button(page.locator(".schema"), "note").click();
    await page.getByRole("row", { name: /ajar.*hall|hall.*ajar/ }).waitFor();
  });

  test(`${lang}: a cut-off answer says so, and shows the rows that came`, async () => {
    const page = await explore({ lang });
    await button(page, "temperature").click();
    await chart(page, 3).waitFor();
    await page.route(/query/, async (route) => {
      const text = await (await route.fetch()).text();
      await route.fulfill({ body: text.slice(0, text.length / 2) });
    });
    await button(page, "Run").click();
    await resultSays(page, "The response was cut off");
    await chart(page, 2).waitFor();
  });
}

test("tables and CSV keep every digit, and CSV has no formula", async () => {
  const cells = ["2026-01-01T00:00:00.000000001Z", "-9223372036854775807", "18446744073709551615"];
  const flux = 'from(bucket: "edge") |> range(start: 0) |> filter(fn: (r) => r._measurement == "exact")';
  for (const [lang, q] of Object.entries({ influxql: "SELECT * FROM exact", flux })) {
    const page = await explore({ db: "edge", lang, q, view: "table" });
    for (const cell of [...cells, "=1+1"]) await resultSays(page, cell);
    const fields = (await downloadCsv(page)).split(/,|\r\n/);
    for (const cell of [...cells, "'=1+1"]) assert.ok(fields.includes(cell), `${cell} in ${fields}`);
  }
});

test("an error is marked where it was typed", async () => {
  const page = await explore({});
  for (const [lang, line] of Object.entries({
    influxql: "SELECT a FROM b WHERE $timeFilter AND c = '한😀' AND $timeFilter oops LIMIT 1",
    sql: "SELECT a FROM b WHERE $timeFilter AND c = '한😀' AND $timeFilter oops LIMIT 1",
    flux: 'x = [v.timeRangeStart, "한😀", oops]',
    promql: 'rate(a{b="한😀"}[$__interval]) oops + 1',
  })) {
    await page.getByLabel("Language").selectOption(lang);
    await run(page, `\n${line}`);
    await resultSays(page, `line 2, column ${[...line.split("oops")[0]].length + 1}`);
    assert.equal(await page.locator(".editor mark").textContent(), "oops");
  }
});

test("little data and broken links give a result or a clear message", async () => {
  const page = await explore({ db: "empty" });
  await page.getByText("No measurements yet").waitFor();
  for (const [link, expected] of Object.entries({
    "db=empty&q=SELECT * FROM nothing": "No data",
    "db=edge&q=SELECT i FROM exact": "1 series · 1 row",
    "db=edge&q=SELECT s FROM exact": "no numbers over time",
    "db=edge&q=SELECT last(note) FROM door WHERE $timeFilter GROUP BY time(10m)&view=table": "null",
    "db=air&lang=promql&q=sensors_temperature[1d]": "150 rows",
    "db=missing&q=SELECT * FROM a": "missing",
    "db=air&lang=cobol&q=1": 'lang is "cobol"',
    "db=air&from=yesterday": 'Invalid time "yesterday"',
    "db=air&q=SELECT%20%E0%A4%A": "line 1, column 8",
  })) {
    await page.goto(`${harness.url}ui/#/explore?${link}`);
    await resultSays(page, expected);
  }
});

test("a field of another policy leads to its data, however old, and follows the language", async () => {
  await harness.influxql("CREATE DATABASE plant; CREATE RETENTION POLICY archive ON plant DURATION INF REPLICATION 1");
  await harness.write("plant/archive", "pump flow=1 1500000000000000000");
  const page = await explore({ db: "plant" });
  for (const name of ["archive", "flow", "Show all time"]) await button(page, name).click();
  for (const lang of LANGUAGES) {
    await page.getByLabel("Language").selectOption(lang);
    await resultSays(page, "1 series ·");
    assert.deepEqual([linkOf(page).db, linkOf(page).lang], ["plant/archive", lang]);
  }
});

test("a link drops nothing, and Run does so only after a confirmation", async () => {
  await harness.influxql("CREATE DATABASE precious");
  const page = await harness.newPage();
  const unguarded = [];
  page.on("request", (request) => /query(?!\?read_only=true|_log)/.test(request.url()) && unguarded.push(request));
  await page.goto(`${harness.url}ui/#/explore?q=SHOW DATABASES; DROP DATABASE precious`);
  await resultSays(page, "so it was not sent");
  await page.getByLabel("Time range").selectOption("Last 7 days");
  assert.equal(await page.getByRole("dialog").count(), 0);
  await button(page, "Run").click();
  await button(page, "Close").click();
  assert.deepEqual([unguarded.length, (await listed("SHOW DATABASES")).includes("precious")], [0, true]);
  await run(page, "DROP DATABASE precious");
  await button(page, "Confirm").click();
  await resultSays(page, "Done.");
  assert.deepEqual([unguarded.length, (await listed("SHOW DATABASES")).includes("precious")], [1, false]);
  await page.route(/query$/, (route) => route.abort());
  for (const name of ["Run", "Confirm"]) await button(page, name).click();
  await resultSays(page, "The outcome is unknown");
});

test("to() in Flux writes only after a confirmation, and the router guards that", async () => {
  await harness.write("scaled", "m v=1 1700000000000000000");
  const value = async () => (await harness.influxql("SELECT v FROM m", "scaled")).series[0].values[0][1];
  const q = `from(bucket: "scaled") |> range(start: 0)
    |> map(fn: (r) => ({r with _value: r._value * 10.0})) |> to(bucket: "scaled")`;
  const page = await explore({ db: "scaled", lang: "flux", q, refresh: "1s" });
  await resultSays(page, "so it was not sent");
  const guarded = await harness.fetch("api/v2/query?read_only=true", { method: "POST", body: q });
  assert.match(await guarded.text(), /without read_only/);
  assert.equal(await value(), 1);
  for (const name of ["Run", "Confirm"]) await button(page, name).click();
  await resultSays(page, "1 row");
  assert.equal(await value(), 10);
});

test("all time follows the database and the policy that a query names, and text is not left out silently", async () => {
  await harness.influxql("CREATE DATABASE far; CREATE RETENTION POLICY old ON far DURATION INF REPLICATION 1");
  await harness.write("far/old", 'past v=4242,s="a" 1000000000000000000');
  const flux = 'from(bucket: "far/old") |> range(start: v.timeRangeStart, stop: v.timeRangeStop)';
  await resultSays(await explore({ db: "air", lang: "flux", q: flux, from: "all", view: "table" }), "4242");
  const [q, q2] = ["v", "s"].map((field) => `SELECT ${field} FROM far.old.past WHERE $timeFilter`);
  await resultSays(await explore({ db: "air", q, q2, from: "all" }), "leaves out 1 series");
});

test("SELECT with INTO writes only after a confirmation", async () => {
  await harness.influxql("CREATE DATABASE copies");
  const q = "SELECT count(temperature) INTO copies..counts FROM sensors";
  const page = await explore({ db: "air", q, view: "table" });
  await resultSays(page, "so it was not sent");
  assert.deepEqual(await listed("SHOW MEASUREMENTS ON copies"), []);
  for (const name of ["Run", "Confirm"]) await button(page, name).click();
  await resultSays(page, "written");
  assert.deepEqual(await listed("SHOW MEASUREMENTS ON copies"), ["counts"]);
  await harness.influxql("DROP DATABASE copies");
});

test("a newer query aborts the one before", async () => {
  const page = await explore({ db: "air", lang: "influxql" });
  await page.route(/query/, (route) => route.request().postData().includes("held") || route.continue());
  await run(page, "SELECT temperature AS held FROM sensors");
  const [aborted] = await Promise.all([page.waitForEvent("requestfailed"), run(page, CHART_QUERY)]);
  assert.match(aborted.postData(), /held/);
  await chart(page, 3).waitFor();
  assert.equal(await page.getByRole("alert").count(), 0);
});

test("large results show a part, and say what is left out", async () => {
  const page = await explore({ q: "SELECT temperature FROM sensors GROUP BY *" });
  await resultSays(page, "Showing 100 of 150 series");
  await chart(page, 100).waitFor();
  await run(page, `SELECT ${Array(10).fill("s")} FROM large..text`);
  await resultSays(page, "Reading stopped at 20 MB");
  await resultSays(page, "Rows 1–100 of 199");
});

test("a large schema is shown in pages, and is searched whole", async () => {
  const page = await explore({ db: "large", lang: "influxql" });
  await button(page, "Show more (151 left)").click();
  await button(page, "Show more (51 left)").waitFor();
  await editor(page).fill("SELECT * FROM ");
  await editor(page).press("Control+Space");
  await page.getByText("The first 100 are shown").waitFor();
  assert.equal(await page.getByRole("listbox").getByRole("option").count(), 100);
  await page.getByRole("searchbox", { name: "schema" }).fill("F99");
  await button(page, "f99").click();
  await chart(page, 1).waitFor();
});

test("a query stops on the nodes when it is cancelled, and when the page is left", async () => {
  // A pattern that looks far back is slow on digits without a period.
  await writeLines("slow", 2000, (n) => `logs,n=${n} text="${(3n ** BigInt(n + 700)).toString(2)}"`);
  const q = "SELECT count(text) FROM logs WHERE text =~ /1[01]{500}[a-z]/;".repeat(100);
  const page = await explore({ db: "slow", lang: "influxql" });
  for (const control of [button(page, "Cancel"), page.getByRole("link", { name: "Databases" })]) {
    await run(page, q);
    await until(isAnyNodeScanning);
    await control.click();
    await until(async () => !(await listed("SHOW QUERIES")).join().includes("logs"), 15_000);
    await until(async () => !(await isAnyNodeScanning()), 15_000);
  }
});
