"""Parameters, JSON keys and headers on the APIs of InfluxDB and Prometheus.

What the original knows takes effect, changes nothing or is refused by name. What it would ignore is ignored, counted
and logged. Deletes, drops and Meridian's own paths refuse it.
"""

import json

from harness.prometheus_api import PROTOBUF
from harness.prometheus_wire import snappy
from http_api.input_case import METRICS, InputCase

FLUX = {"query": 'from(bucket: "t") |> range(start: 0, stop: 9) |> keep(columns: ["_value"])'}
FLUX_ROWS = ",result,table,_value\r\n,_result,0,7\r\n\r\n"
SELECT = {"db": "t", "q": "SELECT v FROM m"}
ALWAYS = {"start": "1970-01-01T00:00:00Z", "stop": "2100-01-01T00:00:00Z"}
PROMQL = {"query": "m_v", "time": 2}


class Input(InputCase):
    def test_writes(self):
        for at, (endpoint, path, headers) in enumerate(
            [
                ("write_v1", "/write?db=t&precison=s", {}),
                ("write_v1", "/write?db=t", {"Content-Encoding": "utf-8"}),
                ("write_v2", "/api/v2/write?bucket=t&precision=ns&precision=s", {}),
                (None, "/write?db=t&db=t&rp=&org=o&u=user&p=secret&consistency=all&unknown=", {}),
            ]
        ):
            self.accepted(path, ignored_by=endpoint, content=f"written v=1 {at}", headers=headers)
            self.assertEqual(self.rows("SELECT last(v) FROM written"), [[at, 1]], path)
        self.refused("precision", "/write?db=t&precision=weeks", content="m v=1")
        self.refused("db and rp", "/write?db=t/autogen&rp=other", content="m v=1")
        self.refused("zstd", "/write?db=t", content="m v=1", headers={"Content-Encoding": "zstd"})

    def test_influxql(self):
        expected = self.accepted("/query", params=SELECT).json()
        for more in [{"async": "false"}, {"params": "null"}, {"epoch": "s", "time_format": "rfc3339"}, {"node_id": 1}]:
            self.assertEqual(self.accepted("/query", params=SELECT | more).json(), expected)
        for more in [{"epoc": "s"}, {"chunk_size": -1}, {"pretty": ["false", "true"]}]:
            for request in [{"params": SELECT | more}, {"data": SELECT | more}]:
                self.assertEqual(self.accepted("/query", ignored_by="influxql", **request).json(), expected)
        self.accepted("/query", ignored_by="influxql", params={"q": "CREATE DATABASE made", "unknown": 1})
        self.assertIn(["made"], self.rows("SHOW DATABASES"))
        for name, value in [("async", "true"), ("time_format", "iso"), ("read_only", ["false", "true"])]:
            self.refused(name, "/query", params=SELECT | {name: value})
        self.refused(
            "time_format", "/query", params=SELECT | {"time_format": "rfc3339"}, headers={"Accept": "text/csv"}
        )
        two_types = json.dumps({"v": {"integer": 1, "string": "a"}})
        self.refused("bind parameter v", "/query", params={"q": "SELECT v FROM m WHERE v = $v", "params": two_types})

    def test_flux(self):
        def answer(body, **more):
            return self.accepted("/api/v2/query", json=body, **more).text

        for more in [
            {"dialect": {"quoteChar": '"', "commentPrefix": "#", "dateTimeFormat": "RFC3339Nano"}},
            dict.fromkeys(["type", "dialect", "extern", "params", "now", "ast", "unknown"]),
            {"dialect": dict.fromkeys(["header", "delimiter", "annotations", "quoteChar", "unknown"])},
            {"ast": {"type": "Package"}, "spec": {}, "PreferNoContent": False, "extern": {}},
        ]:
            self.assertEqual(answer(FLUX | more), FLUX_ROWS)
        for more in [{"param": {}}, *({"dialect": {key: "'"}} for key in ["quoteChar", "commentPrefix", "unknown"])]:
            self.assertEqual(answer(FLUX | more, ignored_by="flux"), FLUX_ROWS)
        self.assertEqual(answer(FLUX, params={"bucket": "t"}), FLUX_ROWS)
        in_capitals = {"Query": FLUX["query"], "DIALECT": {"Header": False, "Delimiter": ";"}}
        self.assertEqual(answer(in_capitals), ";_result;0;7\r\n\r\n")
        for name, body in [
            ("ast", {"ast": {"type": "Package"}}),
            ("spec", {"query": "", "spec": {}}),
            ("params", FLUX | {"params": [1]}),
            ("now", FLUX | {"now": "today"}),
            ("header", FLUX | {"dialect": {"header": "no"}}),
            ("delimiter", FLUX | {"dialect": {"delimiter": "||"}}),
            ("groups", FLUX | {"dialect": {"annotations": ["groups"]}}),
        ]:
            self.refused(name, "/api/v2/query", json=body)

    def test_buckets(self):
        def seconds(answer):
            return [rule["everySeconds"] for rule in answer.json()["retentionRules"]]

        rule = {"everySeconds": 7_200}
        made = self.accepted(
            "/api/v2/buckets", json={"Name": "b", "orgId": "1", "RetentionRules": [{"EverySeconds": 3_600}]}
        )
        self.assertEqual(seconds(made), [3_600])
        path = made.json()["links"]["self"]
        for ignored_by, body, expected in [
            (None, {"retentionRules": [{"everySeconds": None, "shardGroupDurationSeconds": 60}], "name": None}, 3_600),
            ("buckets", {"retention_rules": [rule]}, 3_600),
            ("buckets", {"retentionRules": [rule | {"unknown": 1}]}, 7_200),
        ]:
            self.assertEqual(seconds(self.accepted(path, "PATCH", ignored_by, json=body)), [expected])
        self.refused("one rule", "/api/v2/buckets", json={"name": "u", "retentionRules": [rule, rule]})
        self.refused("schemaType", "/api/v2/buckets", json={"name": "u", "schemaType": "explicit"})
        self.refused("everySeconds", path, "PATCH", json={"retentionRules": [{"everySeconds": "1h"}]})

    def test_pages_of_buckets_and_organisations(self):
        def ids(path, **more):
            page = self.accepted(path, "GET", **more).json()
            return [one["id"] for one in page["buckets"]] + (
                ids(page["links"]["next"]) if "next" in page["links"] else []
            )

        for name in ["p1", "p2", "p3"]:
            self.accepted("/api/v2/buckets", json={"name": name})
        ascending = ids("/api/v2/buckets?name=&sortBy=name&descending=false")
        self.assertEqual(ids("/api/v2/buckets?limit=1&unknown=1", ignored_by="buckets"), ascending)
        self.assertEqual(ids(f"/api/v2/buckets?limit=1&after={ascending[0]}"), ascending[1:])
        self.assertEqual(ids(f"/api/v2/buckets?limit=1&descending=true&after={ascending[-1]}"), ascending[-2::-1])
        self.assertEqual(self.accepted("/api/v2/orgs?offset=1", "GET").json(), {"orgs": []})

    def test_prometheus(self):
        path = f"{METRICS}/query"
        expected = self.accepted(path, params=PROMQL).json()
        self.assertEqual(expected["data"]["result"][0]["value"], [2, "7"])
        for request in [
            {"params": PROMQL | {"dedup": "true", "partial_response": "false", "max_source_resolution": "auto"}},
            {"data": PROMQL | {"engine": "thanos", "analyze": "true", "storeMatch[]": "", "nocache": 1}},
            {"files": {name: (None, str(value)) for name, value in PROMQL.items()}},
        ]:
            self.assertEqual(self.accepted(path, **request).json(), expected)
        for request in [
            {"params": PROMQL | {"match[]": "other"}},
            {"data": PROMQL | {"time": [2, 9_000]}},
            {"params": PROMQL, "json": {"time": 9_000}},
        ]:
            self.assertEqual(self.accepted(path, ignored_by="prometheus_api", **request).json(), expected)
        self.accepted(f"{METRICS}/metadata?start=1&end=2", "GET", "prometheus_api")
        write = {"content": snappy(b""), "headers": PROTOBUF}
        self.accepted(f"{METRICS}/write?unknown=1", ignored_by="prometheus_api", **write)
        self.refused("extra_label", f"{METRICS}/write?extra_label=team=a", **write)
        for name in ["extra_label", "extra_filters[]", "storeMatch[]", "replicaLabels[]", "shard_info"]:
            self.refused(name, path, params=PROMQL | {name: "a"})

    def test_statistics_are_added_to_short_and_to_streamed_answers(self):
        many = " or ".join(f'label_replace(vector(1 / 3), "n", "{number}", "", "")' for number in range(5))
        for path, parameters, size_min in [
            ("query", PROMQL, 0),
            ("query", {"query": "1", "time": 1}, 0),
            ("query_range", {"query": many, "start": 1, "end": 11_000, "step": 1}, 1 << 20),
        ]:
            answer = self.accepted(f"{METRICS}/{path}", data=parameters | {"stats": "all"})
            self.assertGreater(len(answer.content), size_min)
            found = answer.json()
            self.assertGreater(found["data"].pop("stats")["timings"]["execTotalTime"], 0)
            self.assertTrue(found == self.accepted(f"{METRICS}/{path}", data=parameters).json())

    def test_deletes_and_drops_refuse_what_they_do_not_know(self):
        self.accepted("/write?db=doomed", content="m,host=a v=1 1\nm,host=b v=2 2")
        for statement in [
            "DELETE FROM m",
            "DROP SERIES FROM m",
            "DROP MEASUREMENT m",
            "DROP RETENTION POLICY autogen ON doomed",
            "DROP CONTINUOUS QUERY q ON doomed",
            "CREATE DATABASE never; DROP DATABASE doomed",
        ]:
            self.refused("dry_run", "/query?db=doomed&dry_run=true", data={"q": statement})
            self.refused("dry_run", "/query?db=doomed", data={"q": statement, "dry_run": "true"})
            self.refused("second value", "/query?db=doomed&epoch=s&epoch=ms", data={"q": statement})
        self.assertNotIn(["never"], self.rows("SHOW DATABASES"))
        path = "/api/v2/delete?bucket=doomed"
        self.refused("dry_run", f"{path}&dry_run=true", json=ALWAYS)
        self.refused("predicat", path, json=ALWAYS | {"predicat": 'host="a"'})
        self.refused("more than one", path, json=ALWAYS | {"predicate": 'host="a"', "Predicate": ""})
        self.refused("utf-8", path, json=ALWAYS, headers={"Content-Encoding": "utf-8"})
        [bucket] = self.client.get("/api/v2/buckets?name=doomed").json()["buckets"]
        self.refused("dry_run", f"/api/v2/buckets/{bucket['id']}?dry_run=true", "DELETE")
        self.accepted(path, json=ALWAYS | {"Predicate": 'host="a"'})
        self.assertEqual(self.rows("SELECT v FROM m", "doomed"), [[2, 2]])

    def test_own_paths_refuse_what_they_do_not_know(self):
        for path in ["status?", "databases?", "cardinality?db=t&", "changes?db=t&follow=false&"]:
            self.refused("unknown", f"/api/{path}unknown=1", "GET")


class Log(InputCase):
    """It has a router of its own, because it uses up the lines that a router logs."""

    def test_names_are_logged_once_as_text_and_without_their_values(self):
        name = "line\nERROR \x1b[31m" + "x" * 1_000
        for _ in range(2):
            self.accepted("/query", ignored_by="influxql", params=SELECT | {name: "secret"})
        [line] = [line for line in self.log().splitlines() if "is ignored" in line]
        self.assertRegex(line, r"line\\+nERROR \\+u\{1b\}\[31mx{40,64}[^x]")
        self.assertNotIn("secret", self.log())
        before = self.counts()
        for number in range(50):
            self.client.get("/query", params=SELECT | {f"name{number}": 1}).raise_for_status()
        self.assertEqual(self.counts(), before | {"influxql": before["influxql"] + 50})
        self.assertEqual(self.log().count("is ignored"), 32)
