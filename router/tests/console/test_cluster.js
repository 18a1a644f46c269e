// The Cluster page while nodes, the quorum and the router go away, and while a replica moves.

import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";

import { assertAccessible, ConsoleHarness, tabTo, until } from "./harness.js";

async function start(context, options) {
  const harness = await ConsoleHarness.start(options);
  context.after(() => harness.stop());
  return harness;
}

async function cliStatus(harness) {
  return JSON.parse((await harness.meridian("cluster", "status", "--json")).stdout);
}

function rows(page, card) {
  return page.getByRole("region", { name: card }).locator("tbody tr");
}

for (const signal of ["SIGKILL", "SIGSTOP"]) {
  test(`a fresh page has the summary of the CLI after ${signal} for one node, and for two`, async (context) => {
    const harness = await start(context);
    for (const [node, beginning, state] of [
      ["n3", "degraded", /degraded/],
      ["n1", "unavailable", /no quorum/],
    ]) {
      harness.signal(node, signal);
      // Leaders notice one after the other that a follower is gone.
      const summary = await until(async () => {
        const { summary } = await cliStatus(harness);
        return summary.startsWith(beginning) && summary.includes("g0, s1 to s8): start") && summary;
      });
      const page = await harness.open("#/cluster");
      await page.getByRole("status").getByText(summary.slice(1)).waitFor({ timeout: 10_000 });
      assert.match(await rows(page, "Nodes").first().innerText(), new RegExp(`${node}\\s+unreachable`));
      assert.match(await rows(page, "Shards").first().innerText(), state);
      await assertAccessible(page);
      await harness.closePages();
    }
  });
}

test("a silent router is named, and the last data stays with its age", async (context) => {
  const harness = await start(context, { flags: ["--processes"] });
  const page = await harness.open("#/cluster");
  const healthy = page.getByRole("status").getByText(/^Healthy/);
  await healthy.waitFor();
  harness.signal("router", "SIGSTOP");
  await page
    .getByRole("alert")
    .getByText(/The data below is \d+ s old/)
    .waitFor();
  assert.match(await page.getByRole("alert").innerText(), /^The router is not responding/);
  assert.match(await page.getByRole("status").innerText(), /^Unknown/);
  assert.equal(await rows(page, "Shards").count(), 9);
  harness.signal("router", "SIGCONT");
  await healthy.waitFor();
  assert.equal(await page.getByRole("alert").count(), 0);
});

test("the cold tier has a line, which names a store that is gone", async (context) => {
  const store = await mkdtemp(path.join(tmpdir(), "meridian-cold-"));
  context.after(() => rm(store, { recursive: true, force: true }));
  const harness = await start(context, { flags: [`--cold-store=${store}`, "--cold-cache-bytes=0", "--shards=1"] });
  await harness.meridian("db", "create", "old", "--cold-after=1d");
  await fetch(`http://${harness.http}/write?db=old`, { method: "POST", body: "m v=1 1" });
  await harness.meridian("cold", "sync");
  const page = await harness.open("#/cluster");
  await page.getByText(/^Cold tier: .+ in 1 object, 0 B waiting to move$/).waitFor();
  await rm(store, { recursive: true });
  await harness.meridian("cold", "verify", "--timeout=1s");
  await page.getByText(/^Cold tier: .+ waiting to move\. n\d: /).waitFor();
  await assertAccessible(page);
});

test("a move appears and ends", async (context) => {
  const harness = await start(context, { flags: ["--processes", "--regions=a,b,c,d", "--shards=1"] });
  const { nodes, groups } = await cliStatus(harness);
  const { voters, leader } = groups.find((group) => group.id === "s1");
  const from = voters.find((node) => node !== leader);
  const to = nodes.find((node) => !voters.includes(node.id)).id;
  const page = await harness.open("#/cluster");
  // The move cannot end while its target is paused.
  harness.signal(to, "SIGSTOP");
  const begun = await harness.meridian("shard", "move", "s1", `--from=${from}`, `--to=${to}`);
  assert.equal(begun.code, 0, begun.stderr);
  await rows(page, "Moves")
    .filter({ hasText: `copyings1${from}${to}` })
    .waitFor();
  await rows(page, "Shards").filter({ hasText: "leaving" }).filter({ hasText: "arriving" }).waitFor();
  await assertAccessible(page);
  harness.signal(to, "SIGCONT");
  await rows(page, "Moves")
    .filter({ hasText: `dones1${from}${to}` })
    .waitFor();
  await page.getByText("0 in progress").waitFor();
});

test("of 1,024 shards the broken one is first, and the keyboard reaches the others", async (context) => {
  const harness = await start(context, { flags: ["--shards=1"] });
  const json = await (await harness.fetch("api/status")).json();
  const shard = { ...json.groups[1], leader: "n1" };
  json.groups = Array.from({ length: 1024 }, (_, at) => ({ ...shard, id: `s${at + 1}`, has_majority: at !== 899 }));
  json.nodes[0].region = `<img src=x>, "서울"`;
  const page = await harness.newPage();
  await page.route("**/api/status", (route) => route.fulfill({ json }));
  await page.goto(`${harness.url}ui/#/cluster`);
  assert.match(await rows(page, "Shards").first().innerText(), /^s900\s+no quorum/);
  await page.getByRole("columnheader", { name: json.nodes[0].region }).waitFor();

  await tabTo(page.getByRole("link", { name: "Next" }));
  await page.keyboard.press("Enter");
  await page.getByText("51 to 100 of 1,024").waitFor();
  json.map_version = 4242;
  await page.getByText("map version 4242").waitFor();
  await page.keyboard.press("Enter");
  await page.getByText("101 to 150 of 1,024").waitFor();
  await page.goBack();
  await page.getByText("51 to 100 of 1,024").waitFor();
});

test("150 nodes are summed up by region, and a shard lists its replicas", async (context) => {
  const harness = await start(context, { flags: ["--shards=1"] });
  const json = await (await harness.fetch("api/status")).json();
  const node = (_, at) => ({ ...json.nodes[0], id: `n${at + 1}`, region: `city ${at % 7}`, reachable: at !== 9 });
  json.nodes = Array.from({ length: 150 }, node);
  const page = await harness.newPage();
  await page.route("**/api/status", (route) => route.fulfill({ json }));
  await page.goto(`${harness.url}ui/#/cluster`);
  assert.match(await rows(page, "Regions").first().innerText(), /^city 2\s+1 down\s+22/);
  assert.match((await rows(page, "Nodes").allInnerTexts()).join("|"), /^n10\s+unreachable[^|]+$/);
  assert.match(await rows(page, "Shards").last().innerText(), /n1\s+city 0.+n2\s+city 1.+n3\s+city 2/s);
  await page.getByRole("link", { name: "city 6" }).click();
  await page.getByText("In region city 6").waitFor();
  assert.equal(await rows(page, "Nodes").count(), 21);
  await assertAccessible(page);
});

test("old and new shards show their times and readers, and their series are not added up", async (context) => {
  const harness = await start(context, { flags: ["--shards=1"] });
  const json = await (await harness.fetch("api/status")).json();
  const border = "2026-12-28T09:10:00Z";
  const shards = [
    [{ end: border, expires: "2027-01-27T09:10:00Z" }, 700, "reader"],
    [{ start: border }, 400, "reader"],
    [{ start: border }, 500, "unreachable"],
    [null, 0, "reader"],
  ];
  const shard = { ...json.groups[1], leader: "n1", has_majority: true, voters: ["n1"], readers: ["n2"] };
  json.groups = shards.map(([epoch, series, role], at) => {
    const leader = { ...shard.replicas[0], node: "n1", role: "leader", series };
    return { ...shard, id: `s${at + 1}`, epoch, replicas: [leader, { ...leader, node: "n2", role }] };
  });
  json.resizes = [{ placement: "default", phase: "preparing", from: 2, to: 1 }];
  const page = await harness.newPage();
  await page.route("**/api/status", (route) => route.fulfill({ json }));
  await page.goto(`${harness.url}ui/#/cluster`);
  await page.getByText("Resize of placement default from 2 to 1 shard: preparing").waitFor();
  await page.getByText("≥ 900").waitFor();
  const [lacking, pending, old] = await rows(page, "Shards").allInnerTexts();
  assert.match(lacking, /^s3\s+no reader.*from 2026-12-28 09:10:00 UTC/s);
  assert.match(pending, /^s4\s+pending/);
  assert.match(old, /^s1\s+ok.*reader.*before 2026-12-28.*expires 2027-01-27/s);
  await assertAccessible(page);
});
