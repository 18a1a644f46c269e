// The Tokens and Jobs pages, and uploads with narrow roles, on a cluster that needs tokens.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { after, afterEach, test } from "node:test";

import { assertAccessible, confirmByName, ConsoleHarness, dropFile, press, until } from "./harness.js";

const token = "the-secret-of-the-admin-of-this-test-cluster";
const harness = await ConsoleHarness.start({ flags: [], token });
afterEach(() => harness.closePages());
after(() => harness.stop());
await harness.write("plant", `m v=1 ${Date.now() - 60_000}000000\ntyped v="text"`);

async function openAs(secret, fragment) {
  const page = await harness.open(fragment);
  await page.getByRole("dialog").waitFor();
  await page.keyboard.type(secret);
  await page.keyboard.press("Enter");
  return page;
}

async function writeStatus(secret) {
  return (
    await harness.fetch("write?db=plant", {
      method: "POST",
      body: "m v=2",
      headers: { Authorization: `Bearer ${secret}` },
    })
  ).status;
}

test("a token is created with its roles, shown once, and revoked", async () => {
  const page = await openAs(token, "#/tokens");
  await page.getByRole("cell", { name: "admin" }).first().waitFor();
  await press(page, "Create token");
  await page.keyboard.type("agent");
  await page.keyboard.press("Enter");
  await page.getByRole("dialog").getByRole("alert").getByText("role").waitFor();
  await page.getByLabel("May write to").fill("plant, other");
  await page.getByLabel("Expires after").fill("90d");
  await assertAccessible(page);
  await page.keyboard.press("Enter");
  const secret = await page.getByLabel("Secret", { exact: true }).inputValue();
  assert.match(secret, /^mrd_[0-9a-f]{64}$/);
  assert.equal(await writeStatus(secret), 204);
  await press(page, "Copy");
  await press(page, "Close");
  await page.getByRole("cell", { name: "write other,plant" }).waitFor();
  await until(async () => !(await page.content()).includes(secret));
  await press(page, "Revoke agent");
  await confirmByName(page, "agent");
  await until(async () => (await writeStatus(secret)) === 401);
});

test("an import needs the write role", async () => {
  for (const [role, expected] of Object.entries({ read: /--write/, write: /Ready to import/ })) {
    const { stdout } = await harness.meridian("token", "create", role, `--${role}=plant`);
    const page = await openAs(stdout.trim(), "#/import");
    await dropFile(page, "a.csv", "time,v\n2026-01-01,1\n");
    await page.getByText(expected).first().waitFor();
    if (role === "read") continue;
    await press(page, "Import");
    await page.getByText('Wrote 1 point to "plant"').waitFor();
  }
});

test("jobs have their last run and error, and can be paused and removed", async () => {
  for (const [name, target] of Object.entries({ "<b>good</b>": "means", bad: "typed" })) {
    await harness.influxql(
      `CREATE CONTINUOUS QUERY "${name}" ON plant BEGIN SELECT mean(v) AS v INTO ${target} FROM m GROUP BY time(1s) END`,
      "plant",
    );
  }
  const flux = 'option task = {name: "copy", every: 1s}\nfrom(bucket: "absent") |> range(start: -1m)';
  await harness.fetch("api/v2/tasks", { method: "POST", body: JSON.stringify({ flux }) });
  const rules = { groups: [{ name: "recorded", interval: "1s", rules: [{ record: "r", expr: "m_v" }] }] };
  await writeFile(`${harness.folder}/rules.yml`, JSON.stringify(rules));
  await harness.meridian("rules", "load", `${harness.folder}/rules.yml`, "--db=plant");
  await until(async () => {
    const jobs = Object.values(await (await harness.fetch("api/jobs")).json()).flat();
    return jobs.filter((job) => job.last_run).length === 4 && jobs.filter((job) => job.errors.length > 0).length === 2;
  });

  const page = await openAs(token, "#/jobs");
  for (const row of [/^<b>good<\/b> ok 20/, /^bad failing 20.*type/, /^copy failing 20.*absent/, /^recorded ok 20/]) {
    await page.getByRole("row", { name: row }).waitFor();
  }
  await assertAccessible(page);
  await press(page, "Pause copy");
  await page.getByRole("row", { name: /^copy paused/ }).waitFor();
  await press(page, "Resume copy");
  await page.getByRole("row", { name: /^copy failing/ }).waitFor();
  for (const [action, name] of [
    ["Delete", "copy"],
    ["Drop", "bad"],
  ]) {
    await press(page, `${action} ${name}`);
    await confirmByName(page, name);
    await page.getByRole("row", { name: new RegExp(`^${name} `) }).waitFor({ state: "detached" });
  }
});
