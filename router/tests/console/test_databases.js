// The Databases page, and links that lead nowhere.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";

import { assertAccessible, confirmByName, ConsoleHarness, press, tabTo } from "./harness.js";

const harness = await ConsoleHarness.start({ flags: [] });
afterEach(() => harness.closePages());
after(() => harness.stop());

test("a database is created, given a retention and dropped, by keyboard", async () => {
  const [page, name] = [await harness.open("#/databases"), "공장 (a+b)"];
  await page.getByText("There are no databases").waitFor();
  await press(page, "Create database");
  await page.keyboard.type(name);
  await page.keyboard.press("Tab");
  await page.keyboard.type("30d");
  await assertAccessible(page);
  await page.keyboard.press("Enter");
  await page.getByRole("cell", { name: "30d" }).waitFor();

  await press(page, `Set retention of ${name}`);
  await page.getByLabel("Retention, such as").fill("");
  await confirmByName(page, name);
  await page.getByRole("cell", { name: "forever" }).waitFor();

  await press(page, `Drop ${name}`);
  for (const wrong of ["", "공장"]) {
    await page.keyboard.type(wrong);
    await page.keyboard.press("Enter");
    assert.deepEqual((await harness.influxql("SHOW DATABASES")).series[0].values, [[name]]);
  }
  await confirmByName(page, name);
  await page.getByText("There are no databases").waitFor();
});

test("of several retention policies only the chosen one is dropped, and a rejected change is explained", async () => {
  await harness.influxql("CREATE DATABASE two; CREATE RETENTION POLICY week ON two DURATION 7d REPLICATION 1");
  const page = await harness.open("#/databases");
  await press(page, "Drop two.week");
  await confirmByName(page, "two.week");
  assert.equal((await harness.influxql("SHOW RETENTION POLICIES ON two")).series[0].values[0][0], "autogen");
  await press(page, "Create database");
  await page.keyboard.type("two");
  await page.keyboard.press("Enter");
  await page.getByRole("dialog").getByText("already exists").waitFor();
  await harness.influxql("DROP DATABASE two");
});

test("retention and placement are listed, and series are counted on request", async () => {
  await harness.influxql("CREATE DATABASE plant WITH DURATION 30d");
  const lines = Array.from({ length: 6 }, (_, at) => `<b>"온도"\\,</b>,<i>=${at},site=${at % 2} v=1`);
  await harness.write("plant", [...lines, "small v=1"].join("\n"));
  const page = await harness.open("#/databases");
  assert.match(await page.getByRole("row", { name: "plant" }).innerText(), /–\s+30d\s+default/);
  await assertAccessible(page);
  await press(page, "Count sizes");
  await page.getByRole("row", { name: "plant 2 7 7 30d" }).waitFor();
  await tabTo(page.getByRole("link", { name: "plant", exact: true }));
  await page.keyboard.press("Enter");
  await page.getByText("7 series in 2 measurements · 7 rows").waitFor();
  const name = `<b>"온도",</b>`;
  await page.getByRole("row", { name: `${name} 6 6 20` }).waitFor();
  const tags = page.getByRole("region", { name: "Values per tag" }).getByRole("cell");
  assert.deepEqual(await tags.allTextContents(), ["<i>", name, "6", "site", name, "2"]);
  await assertAccessible(page);

  await page.getByRole("link", { name: "<i>" }).click();
  await page.getByText("6 series with 9 label values").waitFor();
  assert.equal(await page.getByLabel("Selector").inputValue(), '{"<i>"!=""}');
  const first = (await page.getByRole("cell").allTextContents()).slice(0, 8);
  assert.deepEqual(first, [name, "6", "<i>", "6", "site", "2", "__name__", "1"]);
  await assertAccessible(page);
  for (const [selector, text] of [
    ["", "7 series with"],
    ["absent", "No series matches."],
    ["{", "parse error"],
  ]) {
    await page.getByLabel("Selector").fill(selector);
    await page.keyboard.press("Enter");
    await page.getByText(text).waitFor();
  }
});

test("an empty database, a missing one and a missing page each have a message", async () => {
  await harness.influxql("CREATE DATABASE unused");
  await (await harness.open("#/databases?db=unused")).getByText("has no series").waitFor();
  assert.match(await (await harness.open("#/databases?db=absent")).getByRole("alert").innerText(), /absent/);
  for (const fragment of ["#/constructor", "#/%E0%A4%A?%", "#///"]) {
    assert.match(await (await harness.open(fragment)).getByRole("alert").innerText(), /There is no page/);
  }
});

test("an answer that is cut off has a message", async () => {
  const page = await harness.newPage();
  await page.route("**/api/databases", (route) => route.fulfill({ body: '{"databases":[{"na' }));
  await page.goto(`${harness.url}ui/#/databases`);
  assert.match(await page.getByRole("alert").innerText(), /cut off/);
});
