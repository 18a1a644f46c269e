// Opens a chart of Superset in Chromium, waits until it is drawn, saves a picture, and prints the rows that it got.

import { chromium } from "playwright-core";

const [url, picture] = process.argv.slice(2);
const args = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server"];
const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args });
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  await page.request.post(new URL("/login/", url).href, { form: { username: "admin", password: "admin" } });
  const [response] = await Promise.all([page.waitForResponse(/\/api\/v1\/chart\/data/), page.goto(url)]);
  if (!response.ok()) throw new Error(await response.text());
  await page.locator(".echarts_timeseries_line canvas").first().waitFor();
  await page.screenshot({ path: picture, animations: "disabled" });
  console.log(JSON.stringify((await response.json()).result[0].data));
} finally {
  await browser.close();
}
