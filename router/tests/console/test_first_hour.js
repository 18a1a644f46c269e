// The questions that follow a first chart, on a cluster without authentication and on one with it.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, afterEach, before, describe, test } from "node:test";
import { promisify } from "node:util";

import { assertAccessible, confirmByName, ConsoleHarness, dropFile, press } from "./harness.js";

const ADMIN = "the-secret-of-the-admin-of-this-test-cluster";
const START_MS = Date.UTC(2024, 0, 1);
const CITIES = ["<b>lima</b>", "oslo", "rome"];
const PHONE = { viewport: { width: 390, height: 700 } };

const lines = (count, line) => Array.from({ length: count }, (_, n) => line(n)).join("\n");
const hour = (n) => `${START_MS + n * 3_600_000}000000`;
const chart = (page, count) => page.getByRole("application", { name: `Chart of ${count} series` });
const column = (page, index) => page.locator(`tbody td:nth-child(${index})`).allTextContents();

for (const token of ["", ADMIN]) {
  describe(`authentication is ${token ? "on" : "off"}`, () => {
    let harness;
    before(async () => {
      harness = await ConsoleHarness.start({ flags: ["--shards=2"], token });
      const row = (n) => `weather,city=${CITIES[n % 3]} heat=${10 * (n % 3) - 8 + (n % 2 ? 3 : -3)},hpa=1000`;
      await harness.write(
        "air",
        lines(1440, (n) => `${row(n)} ${hour(Math.floor(n / 3))}`),
      );
      await harness.write(
        "air",
        lines(1100, (n) => `noise v=${n % 2} ${hour(n)}`),
      );
    });
    afterEach(() => harness.closePages());
    after(() => harness.stop());

    async function open(fragment, options, secret = token) {
      const page = await harness.open(fragment, options);
      if (!secret) return page;
      await page.getByRole("dialog").getByLabel("Token").fill(secret);
      await page.keyboard.press("Enter");
      return page;
    }

    function explore(parameters, options) {
      return open(`#/explore?${new URLSearchParams({ db: "air", from: "all", ...parameters })}`, options);
    }

    test("a field gives a chart in SQL that names it, its step and the range behind each mean", async () => {
      const page = await explore({});
      assert.equal(await page.getByLabel("Language").inputValue(), "sql");
      for (const name of ["weather", "heat"]) await page.getByRole("button", { name, exact: true }).click();
      for (const lang of ["sql", "influxql"]) {
        await page.getByLabel("Language").selectOption(lang);
        await page
          .getByRole("heading", { name: lang === "sql" ? /^mean heat by city/ : /^weather, mean heat/ })
          .waitFor();
        await page.getByText("in steps of 2h, shaded from minimum to maximum").waitFor();
        await chart(page, 3).focus();
        await page.keyboard.press("End");
        assert.equal(await page.locator(".chart-tooltip > div").first().textContent(), "city=rome12(9 to 15)");
      }
      assert.equal(await page.getByLabel("Step").getAttribute("placeholder"), "auto: 2h");
      await assertAccessible(page);
    });

    test("a field stays chosen if the language changes before its query is written", async () => {
      const page = await explore({});
      await page.getByRole("button", { name: "weather", exact: true }).click();
      const language = await page.getByLabel("Language").elementHandle();
      await page.getByRole("button", { name: "heat", exact: true }).evaluate((field, select) => {
        field.click();
        select.value = "influxql";
        select.dispatchEvent(new Event("change", { bubbles: true }));
      }, language);
      await page.getByRole("heading", { name: /^weather, mean heat/ }).waitFor();
    });

    test("a link without a language is InfluxQL, and text in another language runs after one click", async () => {
      const page = await explore({ q: "SELECT mean(heat) FROM weather WHERE $timeFilter GROUP BY time(1d)" });
      await page.getByRole("heading", { name: "weather, mean heat" }).waitFor();
      for (const [title, q, count] of [
        ["SQL", "SELECT time_bucket('1 day', time) AS time, city, avg(heat) FROM weather GROUP BY 1, 2 ORDER BY 1", 3],
        ["InfluxQL", "SELECT max(v) FROM noise WHERE $timeFilter GROUP BY time(1d)", 1],
      ]) {
        await page.getByRole("textbox", { name: "Query" }).fill(q);
        await page.keyboard.press("Control+Enter");
        await page.getByRole("button", { name: `Run as ${title}` }).click();
        await chart(page, count).waitFor();
      }
    });

    test("DROP TABLE in a link is not sent, and asks before it runs", async () => {
      await harness.write("air", "spare v=1");
      const page = await explore({ lang: "sql", q: "DROP TABLE spare" });
      await page.getByText("so it was not sent").waitFor();
      for (const name of ["Run", "Confirm"]) await page.getByRole("button", { name, exact: true }).click();
      await page.getByText("Done.").waitFor();
      assert.equal((await harness.influxql("SELECT v FROM spare", "air")).series, undefined);
    });

    test("a noisy sensor is not taken for several, and a phone shows its chart at once", async () => {
      const page = await explore({ lang: "sql", q: "SELECT time, v FROM noise" }, PHONE);
      const { y, height } = await chart(page, 1).boundingBox();
      assert.ok(y >= 0 && y + height <= PHONE.viewport.height, `from ${y}, ${height} high`);
      assert.equal(await page.locator(".result .notice").count(), 0);
    });

    test("the last column can have the second axis, and keeps its values", async () => {
      const q = "SELECT time, heat, hpa FROM weather WHERE city = 'oslo'";
      const page = await explore({ lang: "sql", q, style: "axes" });
      await chart(page, 2).focus();
      await page.keyboard.press("End");
      assert.deepEqual((await page.locator(".chart-tooltip > div").allTextContents()).sort(), [
        "heat-1",
        "hpa (right)1,000",
      ]);
    });

    test("a number for each city is a bar, which begins at zero", async () => {
      for (const [lang, q] of Object.entries({
        sql: "SELECT city, avg(heat) AS mean FROM weather GROUP BY city",
        influxql: "SELECT mean(heat) FROM weather GROUP BY city",
        flux: 'from(bucket: "air") |> range(start: 0) |> filter(fn: (r) => r._field == "heat") |> mean()',
      })) {
        const page = await explore({ lang, q });
        await page.getByRole("group", { name: "Bars" }).getByRole("button").last().click();
        assert.deepEqual([await column(page, 1), await column(page, 2)], [CITIES, ["-8", "2", "12"]]);
        const bars = await page
          .locator("td.bar i")
          .evaluateAll((all) => all.map(({ style }) => style.marginLeft + style.width));
        assert.deepEqual(bars, ["0%40%", "40%10%", "40%60%"]);
        if (lang === "sql") await assertAccessible(page);
      }
    });

    test("a heading sorts the rows of all pages and series, up, down and back", async () => {
      const page = await explore({ q: "SELECT heat FROM weather GROUP BY city", view: "table" });
      const heading = page.getByRole("button", { name: "heat", exact: true });
      await heading.focus();
      for (const first of [
        ["-11", "-11"],
        ["15", "15"],
        ["-11", "-5"],
      ]) {
        await page.keyboard.press("Enter");
        assert.deepEqual((await column(page, 2)).slice(0, 2), first);
      }
    });

    test("a measurement is counted, and dropped by name from one policy only, even without rows", async () => {
      const name = `<i>"Odd"`;
      await harness.influxql("CREATE DATABASE two; CREATE RETENTION POLICY old ON two DURATION INF REPLICATION 1");
      await harness.write("two", `${name} a=1 ${hour(0)}\n${name} b=1 ${hour(1)}\nemptied v="text"`);
      await harness.write("two/old", `${name} a=1`);
      await harness.influxql("DELETE FROM emptied", "two");
      const page = await open("#/databases");
      await page.getByRole("link", { name: "two", exact: true }).click();
      await page.getByRole("row", { name: `${name} 1 2 2024-01-01 00:00:00 2024-01-01 01:00:00` }).waitFor();
      await page.getByRole("row", { name: "emptied 0 0" }).waitFor();
      await assertAccessible(page);
      for (const dropped of [name, "emptied"]) {
        await press(page, `Drop ${dropped}`);
        await page.keyboard.press("Enter");
        await confirmByName(page, dropped);
        await page.getByRole("link", { name: dropped, exact: true }).waitFor({ state: "detached" });
      }
      await harness.write("two", "emptied v=1.5");
      assert.equal((await harness.influxql("SELECT a FROM old./Odd/", "two")).series[0].values.length, 1);
    });

    if (token) {
      test("a reader sees sizes, and cannot drop", async () => {
        const { stdout } = await harness.meridian("token", "create", "reader", "--read=air");
        const page = await open("#/databases?db=air", {}, stdout.trim());
        await page.getByRole("row", { name: "weather 3 1,440" }).waitFor();
        await press(page, "Drop weather");
        await page.keyboard.type("weather");
        await page.keyboard.press("Enter");
        await page.getByRole("dialog").getByRole("alert").getByText("--delete").waitFor();
      });
    }

    test("a file is proposed for a database of its own", async () => {
      const page = await open("#/import");
      await dropFile(page, "a.lp", "a v=1");
      await page.getByText('into the new database "imports"').waitFor();
    });

    test("the snippets for curl and Node.js run as they are shown, and none has the token", async () => {
      const db = "plant #1 & (온도)";
      const page = await open(`#/connect?${new URLSearchParams({ db })}`);
      await page.locator("datalist option").first().waitFor({ state: "attached" });
      const env = { PATH: process.env.PATH, MERIDIAN_TOKEN: token };
      for (const [title, [program, flag]] of Object.entries({ curl: ["sh", "-ec"], "Node.js": ["node", "-e"] })) {
        await press(page, title);
        const { stdout } = await promisify(execFile)(program, [flag, await page.locator("pre").textContent()], { env });
        assert.match(stdout, /21\.5/);
      }
      assert.equal((await harness.influxql("SELECT * FROM example", db)).series[0].values.length, 2);
      for (const tab of await page.getByRole("group", { name: "Client" }).getByRole("button").all()) {
        await tab.click();
        const snippet = await page.locator("pre").textContent();
        assert.ok(snippet.includes(harness.url.slice(0, -1)) && !snippet.includes(ADMIN), snippet);
      }
      await assertAccessible(page);
    });
  });
}
