"""The requests of clients that cannot be installed for a test, as their source code builds them.

None may be refused, or be counted as having ignored input. Needs MERIDIAN_URL.
"""

import csv
import gzip
import json
import os
import unittest

import httpx
import pytest

pytestmark = pytest.mark.usefixtures("dev_server")

BUCKET = "requests_of_clients"
ORG = {"org": "any"}
ORG_ID = "0000000000000001"
START, STOP = "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"
BASE = 1_767_225_600
FLUX = f'from(bucket: "{BUCKET}") |> range(start: {START}, stop: {STOP})'
ANNOTATED = {"header": True, "delimiter": ",", "annotations": ["datatype", "group", "default"]}
# The dialect of the generated APIs for Java and C#, and that of their older clients for Flux alone.
GENERATED = ANNOTATED | {"commentPrefix": "#", "dateTimeFormat": "RFC3339"}
OLDER = ANNOTATED | {"commentPrefix": "#", "quoteChar": '"'}


def literal(kind, value):
    return {"type": f"{kind}Literal", "value": value}


def assignment(name, value):
    return {"type": "VariableAssignment", "id": {"type": "Identifier", "name": name}, "init": value}


class ClientCase(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.client = cls.enterClassContext(
            httpx.Client(base_url=os.environ["MERIDIAN_URL"], timeout=60, trust_env=False)
        )

    def setUp(self):
        before = self.ignored()
        self.assertTrue(before)
        self.addCleanup(lambda: self.assertEqual(self.ignored(), before))
        self.addCleanup(self.send, "POST", "/query", data={"db": BUCKET, "q": "DELETE FROM air"})
        lines = f"air,city=oslo level=1 {BASE}\nair,city=rome level=2 {BASE}"
        self.send("POST", "/write", params={"db": BUCKET, "precision": "s"}, content=lines)

    def ignored(self):
        return [line for line in self.client.get("/metrics").text.splitlines() if "ignored_input_total{" in line]

    def send(self, method, path, **request):
        answer = self.client.request(method, path, **request)
        self.assertTrue(answer.is_success, f"{method} {path} {request}: {answer.text}")
        return answer

    def column(self, body, name="_value", **request):
        """Returns a column of the answer to Flux, whose tables must share a header."""
        lines = self.send("POST", "/api/v2/query", json=body, **{"params": ORG} | request).text.splitlines()
        return [row[name] for row in csv.DictReader(line for line in lines if not line.startswith("#"))]

    def write_and_delete(self, write_parameters, delete_parameters, times):
        headers = {"Content-Encoding": "identity", "Content-Type": "text/plain; charset=utf-8"}
        parameters = ORG | {"bucket": BUCKET, "precision": "s"} | write_parameters
        self.send("POST", "/api/v2/write", params=parameters, content=f"air,city=lima level=3 {BASE}", headers=headers)
        self.send("POST", "/api/v2/delete", params=delete_parameters, json=times | {"predicate": 'city="rome"'})
        self.assertCountEqual(self.column({"query": FLUX}), ["1", "3"])

    def manage_bucket(self, created, rule, listing):
        """Creates a bucket, finds it in each way, changes its retention and drops it."""
        bucket = self.send("POST", "/api/v2/buckets", json={"orgID": ORG_ID, "name": "managed"} | created).json()
        path = f"/api/v2/buckets/{bucket['id']}"
        self.addCleanup(self.send, "DELETE", path)
        self.assertEqual(self.send("GET", path).json(), bucket)
        # Java and C# ask for these when they clone a bucket.
        self.assertEqual(self.send("GET", f"{path}/labels").json(), {"labels": []})
        for parameters in [{"name": "managed"}, listing | ORG, listing | {"orgID": ORG_ID}]:
            self.assertIn(bucket, self.send("GET", "/api/v2/buckets", params=parameters).json()["buckets"])
        change = {"name": "managed", "retentionRules": [rule | {"everySeconds": 7_200}]}
        changed = self.send("PATCH", path, json=change).json()
        self.assertEqual(changed["retentionRules"], [{"type": "expire", "everySeconds": 7_200}])


class Go(ClientCase):
    """influxdb-client-go, which Grafana also uses for Flux."""

    def test_queries(self):
        body = {"dialect": ANNOTATED, "query": FLUX, "type": "flux"}
        self.assertEqual(self.column(body, headers={"Accept-Encoding": "gzip"}), ["1", "2"])
        bound = {"query": f"{FLUX} |> filter(fn: (r) => r.city == params.city)", "params": {"city": "rome"}}
        self.assertEqual(self.column({"type": "flux"} | bound), ["2"])

    def test_writes_and_deletes_by_id(self):
        [bucket] = self.send("GET", "/api/v2/buckets", params={"name": BUCKET}).json()["buckets"]
        ids = {"orgID": ORG_ID, "bucketID": bucket["id"]}
        self.write_and_delete({"consistency": "quorum"}, ids, {"start": "2026-01-01T01:00:00+01:00", "stop": STOP})

    def test_buckets(self):
        [org] = self.send("GET", "/api/v2/orgs", params=ORG | {"offset": 0, "descending": "false"}).json()["orgs"]
        self.assertEqual(org["id"], ORG_ID)
        self.manage_bucket({"retentionRules": None}, {"shardGroupDurationSeconds": 3_600}, {"offset": 0, "limit": 100})


class Java(ClientCase):
    """influxdb-client-java, and influxdb-java for InfluxDB 1."""

    def test_queries(self):
        self.assertEqual(self.column({"query": FLUX, "type": "flux", "params": {}, "dialect": GENERATED}), ["1", "2"])
        self.assertEqual(self.column({"query": FLUX, "dialect": OLDER}, params={}), ["1", "2"])
        assigned = {"imports": [], "body": [assignment("city", literal("String", "rome"))]}
        body = {"query": f"{FLUX} |> filter(fn: (r) => r.city == city)", "extern": assigned}
        self.assertEqual(self.column(body), ["2"])

    def test_writes_and_deletes(self):
        times = {"start": "2026-01-01T00:00:00.000000000Z", "stop": STOP}
        self.write_and_delete({"consistency": "all"}, ORG | {"bucket": BUCKET}, times)

    def test_buckets(self):
        created = {"description": "any", "rp": "0", "retentionRules": [{"type": "expire", "everySeconds": 3_600}]}
        self.manage_bucket(created, {"type": "expire"}, {"limit": 100})

    def test_influxdb_1(self):
        parameters = {"db": BUCKET, "rp": "autogen", "precision": "n", "consistency": "one"}
        line = gzip.compress(f"air,city=lima level=3 {BASE}000000000\n".encode())
        self.send("POST", "/write", params=parameters, content=line, headers={"Content-Encoding": "gzip"})
        query = {"q": "SELECT level FROM air WHERE city = $city"}
        for more in [{"epoch": "ms"}, {"chunked": "true", "chunk_size": 10}]:
            parameters = {"db": BUCKET, "params": json.dumps({"city": "lima"})} | more
            for method, request in [
                ("GET", {"params": parameters | query}),
                ("POST", {"params": parameters, "data": query}),
            ]:
                [result] = self.send(method, "/query", **request).json()["results"]
                self.assertEqual(result["series"][0]["values"][0][1], 3)


class CSharp(ClientCase):
    """InfluxDB.Client, with its provider for LINQ."""

    def test_queries(self):
        for dialect in [GENERATED, OLDER]:
            self.assertEqual(self.column({"query": FLUX, "dialect": dialect}), ["1", "2"])
        self.assertEqual(self.column({"query": FLUX, "extern": {"type": "File"}}), ["1", "2"])

    def test_linq(self):
        values = {
            "p1": literal("String", BUCKET),
            "p2": literal("DateTime", "2026-01-01T00:00:00.0000000Z"),
            "p3": literal("Float", 1.5),
            "p4": literal("Integer", "5"),
            "p5": {"type": "ArrayExpression", "elements": [literal("String", "rome")]},
        }
        body = [{"type": "OptionStatement", "assignment": assignment(*value)} for value in values.items()]
        rows = """start_shifted = int(v: time(v: p2))
            from(bucket: p1) |> range(start: time(v: start_shifted))
            |> pivot(rowKey: ["_time"], columnKey: ["_field"], valueColumn: "_value")
            |> drop(columns: ["_start", "_stop", "_measurement"])"""
        count = "linq_result_column"
        for rest, name, expected in [
            ('filter(fn: (r) => (r["level"] > p3)) |> limit(n: p4)', "city", ["rome"]),
            ('filter(fn: (r) => contains(value: r["city"], set: p5)) |> tail(n: p4)', "level", ["2"]),
            (
                f'group() |> stateCount(fn: (r) => true, column: "{count}") |> last(column: "{count}")'
                f' |> keep(columns: ["{count}"])',
                count,
                ["2"],
            ),
        ]:
            request = {"extern": {"body": body}, "query": f"{rows} |> {rest}", "dialect": GENERATED}
            self.assertEqual(self.column(request, name), expected)

    def test_writes_and_deletes(self):
        self.write_and_delete({}, ORG | {"bucket": BUCKET}, {"start": "2026-01-01T00:00:00.0000000Z", "stop": STOP})

    def test_buckets(self):
        # A rule without a duration has no `everySeconds`.
        self.manage_bucket({"retentionRules": [{"type": "expire"}]}, {"type": "expire"}, {"offset": 0, "limit": 100})


class TelegrafAndGrafana(ClientCase):
    def test_outputs_of_telegraf(self):
        headers = {"Content-Type": "text/plain; charset=utf-8", "Content-Encoding": "gzip"}
        for level, path, parameters in [
            (3, "/write", {"db": BUCKET, "rp": "autogen", "consistency": "any"}),
            (4, "/api/v2/write", ORG | {"bucket": BUCKET}),
        ]:
            line = f"air,city=oslo level={level} {BASE}000000000\n".encode()
            self.send("POST", path, params=parameters, content=gzip.compress(line), headers=headers)
            self.assertEqual(self.column({"query": FLUX}), [str(level), "2"])

    def test_influxql_of_grafana(self):
        parameters, query = {"db": BUCKET, "epoch": "ms", "rp": "autogen"}, {"q": "SELECT max(level) FROM air"}
        for method, request in [
            ("GET", {"params": parameters | query}),
            ("POST", {"params": parameters, "data": query}),
        ]:
            [result] = self.send(method, "/query", **request).json()["results"]
            self.assertEqual(result["series"][0]["values"], [[BASE * 1_000, 2]])


class PrometheusTools(ClientCase):
    def data(self, path, **request):
        return self.send("POST", f"/prometheus/{BUCKET}/api/v1/{path}", **request).json()["data"]

    def test_grafana_with_statistics_and_the_parameters_of_thanos(self):
        """Grafana adds the custom parameters of a data source to the URL of each request."""
        custom = {"dedup": "true", "partial_response": "false", "max_source_resolution": "5m"}
        steps = {"query": "sum(air_level)", "start": BASE, "end": BASE + 15, "step": 15, "timeout": "60s"}
        data = self.data("query_range", params=custom | {"stats": "all"}, data=steps)
        self.assertEqual(data["result"][0]["values"], [[BASE, "3"], [BASE + 15, "3"]])
        self.assertIn("timings", data["stats"])
        self.assertEqual(self.data("labels", params=custom, data={"limit": 40_000}), ["__name__", "city"])
        self.assertEqual(len(self.data("series", params=custom, data={"match[]": "air_level"})), 2)

    def test_ruler_of_thanos(self):
        options = {"dedup": "true", "explain": "false", "analyze": "false", "engine": "", "partial_response": "false"}
        data = self.data("query", data={"query": "sum(air_level)", "time": START} | options)
        self.assertEqual(data, {"resultType": "vector", "result": [{"metric": {}, "value": [BASE, "3"]}]})
