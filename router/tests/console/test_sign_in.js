// The console of a cluster that needs tokens.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";

import { assertAccessible, ConsoleHarness } from "./harness.js";

const token = "the-secret-of-the-admin-of-this-test-cluster";
const harness = await ConsoleHarness.start({ token });
afterEach(() => harness.closePages());
after(() => harness.stop());

async function enterToken(page, secret) {
  await page.getByRole("dialog").waitFor();
  await page.keyboard.type(secret);
  await page.keyboard.press("Enter");
}

test("a wrong token is named, and the right one travels only as a header", async () => {
  const page = await harness.open();
  const sent = [];
  page.on("request", (request) => sent.push(request.url(), request.postData()));
  await enterToken(page, "wrong");
  assert.match(await page.getByRole("dialog").getByRole("alert").innerText(), /token/);
  await assertAccessible(page);
  await enterToken(page, ` ${token} `);
  await page.getByText(/^Healthy/).waitFor();
  await page.getByRole("link", { name: "Queries" }).click();
  await page.reload();
  await page.getByText("No query is running").waitFor();
  assert.deepEqual(await page.evaluate(() => Object.values(sessionStorage)), [token]);
  assert.ok(!JSON.stringify([sent, page.url(), await page.context().storageState()]).includes(token));

  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("dialog").waitFor();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});

test("a closed form can be opened again", async () => {
  const page = await harness.open();
  await page.getByRole("dialog").waitFor();
  await page.keyboard.press("Escape");
  await page.getByRole("button", { name: "Enter a token" }).click();
  await enterToken(page, token);
  await page.getByText(/^Healthy/).waitFor();
});

test("a reader opens a link, sees only its databases, and is told what needs the admin role", async () => {
  await harness.influxql("CREATE DATABASE hidden");
  const { stdout } = await harness.meridian("token", "create", "reader", "--read=demo");
  const page = await harness.open("#/explore?db=demo&lang=influxql&q=SHOW+MEASUREMENTS&view=table");
  await enterToken(page, stdout.trim());
  await page.getByRole("cell", { name: "sensors" }).waitFor();
  for (const name of ["Overview", "Cluster", "Queries", "Jobs", "Tokens"]) {
    await page.getByRole("link", { name }).click();
    await page.getByRole("heading", { name, exact: true }).waitFor();
    assert.match(await page.getByRole("alert").innerText(), /admin/);
  }
  await page.getByRole("link", { name: "Databases" }).click();
  await page.getByRole("link", { name: "demo", exact: true }).waitFor();
  assert.equal(await page.getByText("hidden").count(), 0);
});

test("signing in needs no quorum", async () => {
  harness.signal("n1", "SIGKILL");
  harness.signal("n2", "SIGKILL");
  const page = await harness.open();
  await enterToken(page, token);
  await page
    .getByRole("status")
    .getByText(/^Unavailable/)
    .waitFor({ timeout: 10_000 });
});
