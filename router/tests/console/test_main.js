// The way of a newcomer: from the address of a router to a chart.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, test } from "node:test";

import { ConsoleHarness, dropFile } from "./harness.js";

const harness = await ConsoleHarness.start();
after(() => harness.stop());

test("a chart of the demo is two clicks from the first page, and its URL restores it", async () => {
  assert.ok(harness.output.includes(`http://${harness.http}/ui/`), harness.output);
  const page = await harness.newPage();
  const response = await page.goto(harness.url);
  assert.equal(page.url(), `${harness.url}ui/`);
  assert.equal(response.headers()["content-security-policy"], "default-src 'self'");
  await page
    .getByRole("status")
    .getByText(/^Healthy/)
    .waitFor();

  await page.getByRole("link", { name: "Explore" }).click();
  await page.getByRole("button", { name: "temperature" }).click();
  await page.locator("canvas").first().waitFor();

  const copy = await harness.open(new URL(page.url()).hash);
  await copy.locator("canvas").first().waitFor();
  assert.equal(await copy.locator("textarea").inputValue(), await page.locator("textarea").inputValue());

  const [download] = await Promise.all([
    copy.waitForEvent("download"),
    copy.getByRole("button", { name: "CSV" }).click(),
  ]);
  assert.match(await readFile(await download.path(), "utf8"), /oslo/i);

  await page.goBack();
  await page.goBack();
  await page.getByRole("heading", { name: "Overview" }).waitFor();
});

test("a CSV file that is dropped on the first page is a chart after two clicks", async () => {
  const page = await harness.open();
  await page.getByRole("application").first().waitFor();
  await dropFile(page, "meter.csv", "day,kwh\n2021-03-01,4.5\n2022-03-02,5\n2024-03-03,3.25\n");
  await page.getByText("Ready to import 3 lines").waitFor();
  await page.getByRole("button", { name: "Import", exact: true }).click();
  await page.getByRole("link", { name: "Show chart" }).click();
  await page.getByRole("application", { name: /^Chart of 1 series from 2021-03-01.* to 2024-03-03/ }).waitFor();
});
