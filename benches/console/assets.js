// Adds up the console's files as the router serves them, without compression.

import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";

const SOURCES = new URL("../../router/ui/", import.meta.url);

/** @type {import("./main.js").Benchmark} */
export async function measureAssets(harness) {
  const names = (await readdir(SOURCES, { recursive: true })).filter((name) => name.includes("."));
  let bytes = 0;
  for (const name of names) {
    const served = Buffer.from(await (await fetch(`${harness.url}ui/${name}`)).arrayBuffer());
    assert.ok(served.equals(await readFile(new URL(name, SOURCES))), `the router serves another ${name}: build it`);
    bytes += served.length;
  }
  return [{ name: "assets in KB", value: bytes / 1000, limit: 400, detail: `${names.length} files` }];
}
