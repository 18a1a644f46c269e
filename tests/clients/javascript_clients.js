// InfluxDB's clients for JavaScript, unchanged: each of their methods that reads, writes or manages buckets.
// Needs MERIDIAN_URL, and the packages on NODE_PATH.
"use strict";
const assert = require("node:assert/strict");
const { after, before, describe, test } = require("node:test");
const { InfluxDB, Point, flux, fluxDuration } = require("@influxdata/influxdb-client");
const apis = require("@influxdata/influxdb-client-apis");
const Influx = require("influx");

const url = process.env.MERIDIAN_URL;
const org = "any";
const START = new Date("2026-01-01T00:00:00Z");
const STOP = new Date("2026-01-02T00:00:00Z");
const BASE = START.getTime() / 1000;

async function ignoredRequests() {
  return (await (await fetch(`${url}/metrics`)).text()).match(/^meridian_router_ignored_input_total.*/gm);
}

let ignoredBefore;
before(async () => (ignoredBefore = await ignoredRequests()));

describe("@influxdata/influxdb-client", () => {
  const client = new InfluxDB({ url, token: "unused" });
  const buckets = new apis.BucketsAPI(client);
  const queries = client.getQueryApi(org);
  const bucket = "javascript";
  let created;

  const rowsOf = (measurement) =>
    flux`from(bucket: ${bucket}) |> range(start: ${START}, stop: ${STOP})
      |> filter(fn: (r) => r._measurement == ${measurement})`;
  const valuesOf = async (measurement) => (await queries.collectRows(rowsOf(measurement))).map((row) => row._value);

  before(async () => {
    created = await buckets.postBuckets({ body: { orgID: "0000000000000001", name: bucket } });
    const body = `air level=1.5 ${BASE}\nair level=2.5 ${BASE + 60}`;
    await new apis.WriteAPI(client).postWrite({ org, bucket, precision: "s", body });
  });
  after(() => buckets.deleteBucketsID({ bucketID: created.id }));

  test("each way to read rows", async () => {
    const query = rowsOf("air");
    const response = () => queries.response(query);
    const value = ({ values, tableMeta }) => tableMeta.toObject(values)._value;
    const row = (values, tableMeta) => ({ values, tableMeta });
    for (const rows of [
      await queries.collectRows(query, row),
      await response().collectRows(row),
      await iterated(queries.iterateRows(query)),
      await iterated(response().iterateRows()),
      await observed((observer) => queries.rows(query).subscribe(observer)),
      await observed((observer) => response().rows().subscribe(observer)),
      await observed((observer) => queries.queryRows(query, observer), row),
      await observed((observer) => response().consumeRows(observer), row),
      await queries.with({ gzip: true, type: "flux" }).collectRows(query, row),
    ]) {
      assert.deepEqual(rows.map(value), [1.5, 2.5]);
    }
  });

  test("each way to read lines", async () => {
    const query = `${rowsOf("air")} |> keep(columns: ["_value"])`;
    const response = () => queries.response(query);
    const dialect = { annotations: ["datatype", "group", "default"] };
    const head = ["#datatype,string,long,double", "#group,false,false,false", "#default,_result,,"];
    for (const lines of [
      await queries.collectLines(query),
      await response().collectLines(),
      await iterated(queries.iterateLines(query)),
      await iterated(response().iterateLines()),
      await observed((observer) => queries.lines(query).subscribe(observer)),
      await observed((observer) => response().lines().subscribe(observer)),
      await observed((observer) => queries.queryLines(query, observer)),
      await observed((observer) => response().consumeLines(observer)),
      (await queries.queryRaw(query)).split("\r\n"),
      (await new apis.QueryAPI(client).postQuery({ org, body: { query, dialect } })).split("\r\n"),
    ]) {
      assert.deepEqual(lines.filter(Boolean), [...head, ",result,table,_value", ",,0,1.5", ",,0,2.5"]);
    }
  });

  test("a query with its own time, and one that fails", async () => {
    const relative = flux`from(bucket: ${bucket}) |> range(start: ${fluxDuration("-45s")})
      |> filter(fn: (r) => r._measurement == "air")`;
    const [row, ...others] = await queries.with({ now: () => "2026-01-01T00:01:30Z" }).collectRows(relative);
    assert.deepEqual([row._value, others], [2.5, []]);
    await assert.rejects(queries.collectRows("from("), { statusCode: 400, code: "invalid" });
  });

  test("each way to write, with each precision", async () => {
    for (const [precision, zeros] of Object.entries({ s: "", ms: "000", us: "000000", ns: "000000000" })) {
      const options = { maxRetries: 0, consistency: "all", gzipThreshold: precision === "ns" ? 0 : undefined };
      const writes = client.getWriteApi(org, bucket, precision, options).useDefaultTags({ site: "a b" });
      const point = (n) => new Point(precision).intField("n", n).timestamp(new Date((BASE + n) * 1000));
      const line = (n) => `${precision},site=a\\ b n=${n}i ${BASE + n}${zeros}`;
      writes.writePoint(point(0));
      writes.writePoints([point(1), point(2)]);
      await writes.flush();
      writes.writeRecord(line(3));
      writes.writeRecords([line(4), line(5)]);
      await writes.close();
      assert.deepEqual(await valuesOf(precision), [0, 1, 2, 3, 4, 5]);
    }
  });

  test("each type of field", async () => {
    const writes = client.getWriteApi(org, bucket, "s", { maxRetries: 0 });
    const point = new Point("types").booleanField("a", true).floatField("b", 0.5).intField("c", -1);
    writes.writePoint(point.stringField("d", 'x,"y"').uintField("e", 1).timestamp(START));
    await writes.close();
    const rows = await queries.collectRows(rowsOf("types"));
    const fields = Object.fromEntries(rows.map((row) => [row._field, row._value]));
    assert.deepEqual(fields, { a: true, b: 0.5, c: -1, d: 'x,"y"', e: 1 });
  });

  test("deletes by name and by id", async () => {
    const body = [1, 2, 3].map((n) => `gone,n=${n} v=${n} ${BASE}`).join("\n");
    await new apis.WriteAPI(client).postWrite({ org, bucket, precision: "s", body });
    const deletes = new apis.DeleteAPI(client);
    const rows = (n) => ({ start: START, stop: STOP, predicate: `_measurement="gone" AND n="${n}"` });
    await deletes.postDelete({ org, bucket, body: rows(1) });
    await deletes.postDelete({ orgID: created.orgID, bucketID: created.id, body: rows(2) });
    assert.deepEqual(await valuesOf("gone"), [3]);
  });

  test("buckets", async () => {
    const [{ id: orgID }] = (await new apis.OrgsAPI(client).getOrgs({ org })).orgs;
    const rules = (everySeconds) => [{ type: "expire", everySeconds }];
    const made = await buckets.postBuckets({ body: { orgID, name: "javascript_2", retentionRules: rules(3600) } });
    const bucketID = made.id;
    assert.deepEqual(await buckets.getBucketsID({ bucketID }), made);
    const page = { org, after: created.id, offset: 0, limit: 1 };
    for (const filter of [{ orgID, name: made.name }, { id: bucketID }, page]) {
      assert.deepEqual((await buckets.getBuckets(filter)).buckets, [made]);
    }
    const changed = await buckets.patchBucketsID({ bucketID, body: { ...made, retentionRules: rules(7200) } });
    assert.deepEqual(changed.retentionRules, rules(7200));
    // Buckets have no labels, members or owners.
    assert.deepEqual(await buckets.getBucketsIDLabels({ bucketID }), { labels: [] });
    for (const part of ["Labels", "Members", "Owners"]) {
      const request = { bucketID, labelID: "1", userID: "1", body: {} };
      const methods = [`getBucketsID${part}`, `postBucketsID${part}`, `deleteBucketsID${part}ID`];
      for (const method of methods.filter((name) => name !== "getBucketsIDLabels")) {
        await assert.rejects(buckets[method](request), { statusCode: 404, message: /is not served/ });
      }
    }
    await buckets.deleteBucketsID({ bucketID });
    await assert.rejects(buckets.getBucketsID({ bucketID }), { statusCode: 404 });
  });

  test("probes", async () => {
    await new apis.PingAPI(client).getPing();
    assert.equal((await new apis.HealthAPI(client).getHealth()).status, "pass");
    assert.equal((await new apis.ReadyAPI(client).getReady()).status, "ready");
  });
});

describe("influx", () => {
  const database = "javascript_1";
  const client = new Influx.InfluxDB(`${url}/${database}`);
  const names = (rows) => rows.map((row) => row.name);

  before(() => client.createDatabase(database));
  after(async () => {
    await client.dropDatabase(database);
    assert.ok(!(await client.getDatabaseNames()).includes(database));
  });

  test("ping and databases", async () => {
    assert.equal((await client.ping(5000))[0].online, true);
    assert.ok((await client.getDatabaseNames()).includes(database));
  });

  test("writes and queries with each precision", async () => {
    for (const precision of Object.values(Influx.Precision)) {
      const point = { tags: { precision }, fields: { v: 1.5 }, timestamp: START };
      await client.writeMeasurement("air", [point], { precision, retentionPolicy: "autogen" });
      for (const method of ["GET", "POST"]) {
        const options = { precision, method, retentionPolicy: "autogen", placeholders: { precision } };
        const [row] = await client.query("SELECT v FROM air WHERE precision = $precision", options);
        assert.deepEqual([row.time.getTime(), row.v], [START.getTime(), 1.5]);
      }
    }
    const [[first], [second]] = await client.query(["SELECT count(v) FROM air", "SELECT max(v) FROM air"]);
    assert.deepEqual([first.count, second.max], [6, 1.5]);
    const { results } = await client.queryRaw("SELECT last(v) FROM air", { precision: "s" });
    assert.deepEqual(results[0].series[0].values, [[BASE, 1.5]]);
  });

  test("lists and drops", async () => {
    await client.writePoints(["a", "b"].map((host) => ({ measurement: "cpu", tags: { host }, fields: { v: 1 } })));
    assert.ok((await client.getMeasurements()).includes("cpu"));
    await client.dropSeries({ measurement: (m) => m.name("cpu"), where: (e) => e.tag("host").equals.value("a") });
    assert.deepEqual(await client.getSeries({ measurement: "cpu" }), ["cpu,host=b"]);
    await client.dropMeasurement("cpu");
    assert.ok(!(await client.getMeasurements()).includes("cpu"));
  });

  test("retention policies and continuous queries", async () => {
    await client.createRetentionPolicy("week", { duration: "7d", replication: 1 });
    await client.alterRetentionPolicy("week", { duration: "8d", replication: 1 });
    assert.equal((await client.showRetentionPolicies()).find((one) => one.name === "week").duration, "192h0m0s");
    await client.createContinuousQuery("hourly", "SELECT mean(v) INTO week.hourly FROM raw GROUP BY time(1h)");
    assert.ok(names(await client.showContinousQueries()).includes("hourly"));
    await client.dropContinuousQuery("hourly");
    await client.dropRetentionPolicy("week");
    assert.deepEqual(names(await client.showRetentionPolicies()), ["autogen"]);
  });

  test("shards are refused by name", async () => {
    await assert.rejects(client.showShards(), /shards/i);
    await assert.rejects(client.dropShard(1), /shard/i);
  });
});

test("nothing that these clients send is logged as ignored", async () => {
  assert.ok(ignoredBefore);
  assert.deepEqual(await ignoredRequests(), ignoredBefore);
});

async function iterated(iterable) {
  const all = [];
  for await (const item of iterable) all.push(item);
  return all;
}

/** Resolves to all that `subscribe` hands to its observer. `convert` makes one item of the arguments of `next`. */
function observed(subscribe, convert = (item) => item) {
  const all = [];
  return new Promise((resolve, error) =>
    subscribe({ next: (...parts) => void all.push(convert(...parts)), error, complete: () => resolve(all) }),
  );
}
