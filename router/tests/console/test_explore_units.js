// The parts of the Explore page that need no browser.

import assert from "node:assert/strict";
import { test } from "node:test";

import { toCategories } from "../../ui/explore/categories.js";
import { suggest } from "../../ui/explore/completion.js";
import { csvParts, csvRecord } from "../../ui/explore/csv.js";
import { guessLanguage } from "../../ui/explore/guess_language.js";
import { parseExact } from "../../ui/explore/json.js";
import { LANGUAGES } from "../../ui/explore/languages.js";
import { formatLink, parseLink } from "../../ui/explore/link.js";
import { toLines, toTables } from "../../ui/explore/result.js";
import { locateError } from "../../ui/explore/syntax.js";
import { inZone, resolveRange, toRfc3339 } from "../../ui/explore/time.js";
import { formatCount, formatRate } from "../../ui/format.js";
import { TableOrder } from "../../ui/sorting.js";

const NOW_MS = Date.parse("2026-01-02T00:00:00Z");
const HOUR = resolveRange({ from: "now-1h", to: "now" }, NOW_MS);

function prepare(lang, text) {
  return LANGUAGES[lang].prepare(text, "db", HOUR);
}

function decode(lang, ...pieces) {
  const { decoder } = prepare(lang, "");
  for (const piece of pieces) decoder.push(piece);
  const isWhole = decoder.finish();
  return { isWhole, ...decoder.result, values: decoder.result.series.flatMap(({ rows }) => rows.map((row) => row[1])) };
}

function seriesAt(seconds, options = {}) {
  const rows = seconds.map((second) => [toRfc3339(second * 1000), second]);
  return { columns: ["time", "v"], rows, key: [], timeColumns: [0], labels: ["m"], ...options };
}

const ANSWERS = {
  influxql: {
    text:
      '{"results":[{"series":[{"columns":["time","v"],"values":[["t",1],["t","a],[b"]],"partial":true}],' +
      '"partial":true}]}\n{"results":[{"series":[{"columns":["time","v"],"values":[["t",null],["t",4]]}]}]}',
    values: [1, "a],[b", null, 4],
  },
  flux: {
    text:
      "#datatype,string,long,dateTime:RFC3339,string\r\n#default,_result,,,\r\n,result,table,_time,_value\r\n" +
      ',,0,t,"a,""b""\r\n\r\nc"\r\n,,0,t,#d\r\n\r\n',
    values: ['a,"b"\r\n\r\nc', "#d"],
  },
  promql: {
    text: '{"data":{"resultType":"matrix","result":[{"metric":{"a":"],["},"values":[[1,"1.5"],[2,"-Inf"],[3,"NaN"]]}]}}',
    values: [1.5, -Infinity, NaN],
  },
};

for (const [lang, { text, values }] of Object.entries(ANSWERS)) {
  test(`${lang}: an answer may be split anywhere, and one that ends there keeps only whole rows`, () => {
    for (let at = 1; at < text.length; at++) {
      const split = decode(lang, text.slice(0, at), text.slice(at));
      assert.deepEqual([split.isWhole, split.series.length, split.values], [true, 1, values]);
      const cut = decode(lang, text.slice(0, at));
      assert.deepEqual([cut.isWhole, cut.values], [false, values.slice(0, cut.values.length)]);
    }
    assert.ok(decode(lang, text.slice(0, -1)).values.length >= values.length - 1);
  });
}

test("an error behind the rows of a Flux answer is reported with them", () => {
  const { error, values } = decode("flux", ANSWERS.flux.text, ',error,reference\r\n,"too late, sorry",\r\n\r\n');
  assert.deepEqual([error, values], ["too late, sorry", ANSWERS.flux.values]);
});

test("long integers keep their digits, and text or floats that look like them stay as they are", () => {
  const parsed = parseExact('[-9223372036854775807,"\\",9007199254740993,",0.12345678901234568,9007199254740993]');
  assert.deepEqual(parsed, [-9223372036854775807n, '",9007199254740993,', 0.12345678901234568, 9007199254740993n]);
});

test("CSV text is no formula, and negative numbers stay numbers", () => {
  const formulas = ["=1+1", "+1", "-1+2", "@a", " =a", "\tb", "a;=b"];
  assert.equal(csvRecord(formulas), `'=1+1,'+1,'-1+2,'@a,' =a,"'\tb","a;'=b"\r\n`);
  assert.equal(csvRecord([-1.5, -1e-7, -5n, null, "", 'a"b']), '-1.5,-1e-7,-5,,"","a""b"\r\n');
});

test("pages and CSV go on across series, with a header wherever the columns change", () => {
  const series = [seriesAt([...Array(10_001).keys()]), seriesAt([1]), seriesAt([2, 3], { columns: ["time", "w"] })];
  const page = toTables(series, true, 10_000, 10_003).map(({ rows }) => rows.map((row) => row[1]));
  assert.deepEqual(page, [[10_000, 1], [2]]);
  const csv = [...csvParts(series, true)].join("");
  assert.deepEqual([csv.match(/time,./g), csv.match(/Z,/g).length], [["time,v", "time,w"], 10_004]);
});

test("a line ascends, and breaks at a pause but not where the pace changes", () => {
  const series = [seriesAt([122, 121, 120, 60, 0]), seriesAt([0, 1, 50, 51]), seriesAt([0, 2], { stepMs: 1000 })];
  const drawn = toLines(series).lines.map(({ values }) => values.join());
  assert.deepEqual(drawn, ["0,60,120,121,122", "0,1,,50,51", "0,,2"]);
});

test("variables are filled in, but not in names, strings, patterns and comments", () => {
  const kept = `SELECT "$interval" FROM /'$interval/ -- $timeFilter\nWHERE a = '$timeFilter' AND b / 2 > $intervals`;
  const filter = "(time >= '2026-01-01T23:00:00Z' AND time < '2026-01-02T00:00:00Z')";
  assert.equal(prepare("influxql", `${kept} AND $timeFilter`).body.get("q"), `${kept} AND ${filter}`);
  assert.equal(prepare("flux", "option v = {timeRangeStart: -1d}\nv.timeRangeStart").usesRange, false);
});

test("an error inside a variable is at the variable", () => {
  const source = "SELECT\n'😀' $timeFilter";
  const located = locateError("line 2, column 30: no", source, prepare("influxql", source).substitution);
  assert.deepEqual(located, { message: "line 2, column 5: no", offset: source.indexOf("$") });
});

test("a change is found behind comments and padding, and not in text", () => {
  const hidden = `SHOW DATABASES;${"\n".repeat(99)}/* ' */ drop\n\nDATABASE "a;b"`;
  assert.deepEqual(prepare("influxql", hidden).change.statements, ['drop DATABASE "a;b"']);
  assert.equal(prepare("influxql", "SELECT drop FROM /;drop/ WHERE a = ';DROP' -- ;DROP").change, undefined);
});

test("SELECT with INTO is a change, and a name or a text like it is none", () => {
  const into = "select mean(temperature) into daily FROM weather";
  assert.deepEqual(prepare("influxql", `SHOW DATABASES; ${into}`).change, { statements: [into], path: "query" });
  assert.equal(prepare("influxql", `SELECT "into", into_a FROM /into/ WHERE a = 'into' -- INTO b`).change, undefined);
});

test("a link holds the state, and what is wrong with one is named", () => {
  const state = { db: "a&b/c", lang: "flux", q: "1 + 2 #\n%한", view: "table", from: "now-7d", to: "now", tz: "local" };
  Object.assign(state, { q2: "b", q3: "c", q4: "", style: "bars", step: "5m", refresh: "30s" });
  assert.deepEqual(parseLink(new URLSearchParams(formatLink(state).split("?")[1]), NOW_MS), { state, problems: [] });
  for (const broken of ["lang=constructor", "toString=1", "from=5", "from=now", "to=9999-01-01T00:00:00Z"]) {
    assert.equal(parseLink(new URLSearchParams(broken), NOW_MS).problems.length, 1, broken);
  }
});

test("local times keep their nanoseconds, and follow daylight saving time", () => {
  process.env.TZ = "America/St_Johns";
  assert.equal(inZone("2026-01-01T00:00:00.000000001Z", false), "2025-12-31T20:30:00.000000001-03:30");
  assert.equal(inZone("2026-07-01T12:00:00Z", false), "2026-07-01T09:30:00-02:30");
});

test("the first suggestion fits the place of the caret", async () => {
  const schema = {
    databases: async () => ["plant"],
    measurements: async () => ["cpu", "disk"],
    tagValues: async () => ["o'hare"],
    columns: async () => [
      { measurement: "disk", name: "lost", type: "float" },
      { measurement: "cpu", name: "load", type: "float" },
      { measurement: "cpu", name: "host name", type: "tag" },
    ],
  };
  for (const [lang, typed, expected] of [
    ["influxql", "sel|", "SELECT"],
    ["influxql", 'SELECT "lo| FROM "cpu"', 'SELECT "load" FROM "cpu"'],
    ["influxql", 'FROM "d|i" LIMIT 1', 'FROM "disk" LIMIT 1'],
    ["influxql", `FROM cpu WHERE "host name" != '|`, `FROM cpu WHERE "host name" != 'o\\'hare'`],
    ["influxql", "-- sel|", undefined],
    ["flux", 'from(bucket: "|")', 'from(bucket: "plant")'],
    ["flux", 'r["_measurement"] == "d|', 'r["_measurement"] == "disk"'],
    ["flux", "r.ho|", 'r["host name"]'],
    ["flux", "every: v.w|", "every: v.windowPeriod"],
    ["promql", "rate(cp|", "rate(cpu_load"],
    ["promql", "cpu_load{h|}", 'cpu_load{"host name"}'],
  ]) {
    const q = typed.replace("|", "");
    const [first] = await suggest({ q, lang, db: "plant" }, typed.indexOf("|"), schema);
    assert.equal(first && q.slice(0, first.start) + first.text + q.slice(first.end), expected);
  }
});

test("a legend has only what tells lines apart", () => {
  for (const [tags, expected] of [
    [["city=oslo"], "m city=oslo v"],
    [["city=oslo", "city=rome"], "oslo,rome"],
    [["core=0", "core=1"], "core=0,core=1"],
  ]) {
    const { lines } = toLines(tags.map((tag) => seriesAt([0], { labels: ["m", tag] })));
    assert.equal(lines.map(({ label }) => label).join(), expected);
  }
});

test("a query is recognized from every other language, and never taken from its own", () => {
  const column = { database: "d", measurement: "m", name: "fill(avg(", type: "float" };
  for (const [lang, texts] of Object.entries({
    sql: [
      "SELECT time_bucket('15 minutes', time) FROM m GROUP BY 1",
      "show tables",
      "-- it's\nWITH a AS (SELECT 1) TABLE a",
    ],
    influxql: [
      "SELECT v FROM m WHERE time > now() - 1h",
      "SHOW TAG KEYS",
      "DROP MEASUREMENT m",
      "SELECT v FROM m GROUP BY *",
    ],
    flux: ['// it\'s\nfrom(bucket: "a")', "buckets()"],
    promql: ["up", "node_load1", 'up{job="a"}', "rate(a[5m])", "sum(up)"],
  })) {
    for (const text of [...texts, LANGUAGES[lang].columnQuery(column, "city")]) {
      for (const chosen of Object.keys(LANGUAGES)) assert.equal(guessLanguage(text, chosen), lang, text);
    }
  }
  for (const text of ["SELECT v FROM m WHERE a = '1h |>'", "SELEC avg(v) FROM m", ""]) {
    for (const chosen of ["sql", "influxql"]) assert.equal(guessLanguage(text, chosen), chosen, text);
  }
});

test("a link is in SQL, unless it has a query and no language", () => {
  const languages = ["db=a", "q=1", "q=1&lang=sql"].map(
    (link) => parseLink(new URLSearchParams(link), NOW_MS).state.lang,
  );
  assert.deepEqual(languages, ["sql", "influxql", "sql"]);
});

test("only a mean with its own minimum and maximum has a band", () => {
  for (const [names, lines] of Object.entries({
    "mean,min,max": 1,
    "avg(m.v),min(m.v),max(m.v)": 1,
    "mean_v,min_v,max_v": 1,
    "mean v,min w,max v": 3,
    "meaning,mining,maxing": 3,
  })) {
    const series = seriesAt([], { columns: ["time", ...names.split(",")], rows: [[toRfc3339(0), 2, 1, 3]] });
    const drawn = toLines([series]).lines;
    assert.deepEqual([drawn.length, drawn[0].band], [lines, lines === 1 ? [[1], [3]] : undefined], names);
  }
});

test("rows are categories only if each has its own name, and they do not differ in time", () => {
  const names = (rows, timeColumns = []) =>
    toCategories([{ columns: ["a", "b"], rows, key: [], timeColumns, labels: [] }])?.rows.map(({ name }) => name);
  assert.deepEqual(
    names([
      ["x", 1],
      [null, 2],
    ]),
    ["x", "null"],
  );
  assert.deepEqual(
    names([
      [0, 1.5],
      [1, 2],
    ]),
    ["0", "1"],
  );
  assert.equal(
    names([
      ["x", 1],
      ["x", 2],
      ["y", 3],
    ]),
    undefined,
  );
  assert.equal(
    names([
      [0.5, 1],
      [1.5, 2],
    ]),
    undefined,
  );
  assert.equal(names(seriesAt([0, 1]).rows, [0]), undefined);
});

test("numbers, times and names are sorted by their value, and missing ones last", () => {
  for (const sorted of [
    [-1, 2, 10, 9007199254740992n, 9007199254740993n, null],
    ["2026-01-01T00:00:00Z", "2026-01-01T00:00:00.45Z", "2026-01-01T00:00:00.5Z"],
    ["a", "B", "d2", "d10"],
  ]) {
    assert.deepEqual(
      new TableOrder().sorted(sorted.toReversed(), (value) => value),
      sorted,
    );
  }
});

test("zero has no sign", () => {
  assert.deepEqual([formatRate(-0), formatCount(-0)], ["0", "0"]);
});
