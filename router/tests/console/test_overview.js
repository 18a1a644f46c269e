// The Overview page, also when nodes go away.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { assertAccessible, ConsoleHarness, tabTo, until } from "./harness.js";

const harness = await ConsoleHarness.start({ flags: [] });
after(() => harness.stop());

async function overview() {
  return (await harness.fetch("api/overview")).json();
}

function total(load, name) {
  return load[name].reduce((sum, rate) => sum + rate * load.step_seconds, 0);
}

test("the charts have the points, queries and errors that were sent", async () => {
  // The first sample covers less than a step.
  await until(async () => (await overview()).points_per_second.some((rate) => rate !== null));
  assert.ok(!(await overview()).queries_per_second.some((rate) => Object.is(rate, -0)));
  await harness.write("a", Array.from({ length: 1000 }, (_, n) => `m,n=${n} v=1`).join("\n"));
  await harness.influxql("SELECT count(v) FROM m", "a");
  for (let sent = 0; sent < 10; sent++) await harness.fetch("write?db=a", { method: "POST", body: "m v=" });
  const load = await until(async () => {
    const load = await overview();
    return total(load, "rejected_per_second") > 8 && load;
  });
  assert.ok(Math.abs(total(load, "points_per_second") - 1000) < 300, String(total(load, "points_per_second")));
  assert.ok(total(load, "queries_per_second") > 0.5 && load.query_p99_seconds.some(Boolean));
  assert.deepEqual([load.points_per_second.length, total(load, "failed_per_second")], [720, 0]);

  const page = await harness.open();
  await page
    .getByText(/%n\d: .+iB of .+iB$/)
    .first()
    .waitFor();
  assert.equal(await page.getByRole("application").count(), 7);
  await tabTo(page.getByRole("region", { name: "Memory used" }).getByRole("application", { name: "3 series" }));
  await page.keyboard.press("End");
  assert.equal(await page.locator(".chart-tooltip > div").count(), 3);
  await assertAccessible(page);
  await harness.closePages();
});

test("without a quorum, the charts stay and name the nodes that are down", async (context) => {
  const harness = await ConsoleHarness.start();
  context.after(() => harness.stop());
  for (const node of ["n1", "n2"]) harness.signal(node, "SIGKILL");
  const page = await harness.open();
  await page.getByText("No data from n1, n2.").waitFor();
  await page.getByText(/^Unavailable/).waitFor();
  await page.getByRole("region", { name: "Disk used" }).getByRole("application", { name: "1 series" }).waitFor();
});
