// The Queries page.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, test } from "node:test";

import { assertAccessible, ConsoleHarness, press, tabTo, until } from "./harness.js";

const harness = await ConsoleHarness.start({ flags: ["--processes", "--query-timeout=10m"] });
after(() => harness.stop());

/** Returns 1,000 binary digits without a period. A pattern that looks far back is slow on them. */
function digits(seed) {
  return createHash("shake128", { outputLength: 1000 })
    .update(String(seed))
    .digest()
    .map((byte) => byte % 2)
    .join("");
}

async function scansOnNodes() {
  const { nodes } = await (await harness.fetch("api/status")).json();
  let scans = 0;
  for (const node of nodes) {
    const metrics = await (await fetch(`http://${node.http_address}/metrics`)).text();
    scans += Number(/^meridian_node_scans_under_way (\d+)/m.exec(metrics)[1]);
  }
  return scans;
}

test("a query that is cancelled by keyboard stops on the nodes", async () => {
  await harness.write("slow", Array.from({ length: 4000 }, (_, at) => `logs,t=${at} text="${digits(at)}"`).join("\n"));
  const page = await harness.open("#/queries");
  await page.getByText("No query is running").waitFor();

  const statement = `SELECT count(text) AS "<b>수</b>" FROM logs WHERE text =~ /1[01]{500}[a-z]/;`;
  const body = new URLSearchParams({ db: "slow", q: statement.repeat(100) });
  const answer = harness.fetch("query", { method: "POST", body });
  await page.getByRole("cell", { name: statement }).waitFor();
  await assertAccessible(page);
  await tabTo(page.getByRole("button", { name: "Cancel" }));
  await page.keyboard.press("Enter");
  await tabTo(page.getByRole("button", { name: "Cancel query" }));
  await until(async () => (await scansOnNodes()) > 0);
  await page.keyboard.press("Enter");

  await page.getByRole("status").getByText("was cancelled").waitFor();
  assert.match(await (await answer).text(), /interrupted by KILL QUERY/);
  await until(async () => (await scansOnNodes()) === 0, 5000);
  await page.getByText("No query is running").waitFor();
});

test("the log has slow and failed queries as text, and leads to Explore", async () => {
  await harness.write("logged", "m v=1");
  await harness.meridian("config", "set", "slow_query_threshold", "0");
  await harness.influxql("SELECT v AS fine FROM m", "logged");
  await harness.fetch("query?db=logged&q=SELECT avg(v) AS %22<img src=x>%22 FROM m");
  const page = await harness.open("#/queries");
  await page.getByRole("link", { name: "AS fine" }).waitFor();
  await press(page, "Failed");
  await page.getByRole("link", { name: "AS fine" }).waitFor({ state: "detached" });
  await page.getByRole("cell", { name: "invalid query" }).waitFor();
  await assertAccessible(page);
  await page.getByRole("link", { name: "<img src=x>" }).click();
  await page.getByRole("alert").getByText("did you mean mean()?").waitFor();
});
