// The Databases page, and links that lead nowhere.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";

import { assertAccessible, ConsoleHarness, tabTo } from "./harness.js";

const harness = await ConsoleHarness.start({ flags: [] });
afterEach(() => harness.closePages());
after(() => harness.stop());

test("a cluster without databases says how to create one", async () => {
  await (await harness.open("#/databases")).getByText("meridian db create").waitFor();
});

test("retention and placement are listed, and series are counted on request", async () => {
  await harness.influxql("CREATE DATABASE plant WITH DURATION 30d");
  const lines = Array.from({ length: 6 }, (_, at) => `<b>"온도"\\,</b>,<i>=${at},site=${at % 2} v=1`);
  await harness.write("plant", [...lines, "small v=1"].join("\n"));
  const page = await harness.open("#/databases");
  assert.match(await page.getByRole("row", { name: "plant" }).innerText(), /30d\s+default/);
  await assertAccessible(page);
  await tabTo(page.getByRole("link", { name: "Count series" }));
  await page.keyboard.press("Enter");
  await page.getByText("7 series in 2 measurements").waitFor();
  const name = `<b>"온도",</b>`;
  const cells = [name, "6", "small", "1", "<i>", name, "6", "site", name, "2"];
  assert.deepEqual(await page.getByRole("cell").allTextContents(), cells);
  await assertAccessible(page);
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
