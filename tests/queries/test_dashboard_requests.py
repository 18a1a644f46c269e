"""What dashboards and clients send: many panels at once, long lists of values, and any name or id of a bucket."""

import contextlib
import http.client
import json
import tempfile
import unittest
import urllib.parse

from harness.http_client import post, query
from harness.routers import small_cluster

ALWAYS = json.dumps({"start": "1970-01-01T00:00:00Z", "stop": "2100-01-01T00:00:00Z"})


class Dashboards(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = small_cluster(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.addClassCleanup(cls.cluster.stop)
        cls.url = f"http://{cls.cluster.http}"

    def write(self, bucket, lines, status=204):
        found, text = post(f"{self.url}/api/v2/write", lines, bucket=bucket, precision="s")
        self.assertEqual(found, status, text)
        return text

    def rows(self, database, statement):
        result = query(self.url, statement, db=database)
        self.assertNotIn("error", result)
        return [row for series in result.get("series", []) for row in series["values"]]

    def flux(self, source, rest=""):
        status, text = post(f"{self.url}/api/v2/query", f"from({source}) |> range(start: 0, stop: 9) {rest}")
        self.assertEqual(status, 200, text)
        return text

    def buckets(self, body=None, **parameters):
        method = "POST" if body else "GET"
        status, text = post(f"{self.url}/api/v2/buckets", json.dumps(body) if body else "", method, **parameters)
        return status, json.loads(text)

    def test_600_panels_at_once_are_all_answered(self):
        self.write("panels", "\n".join(f"m,host=h{row % 20} a={row // 200} {row // 20 * 6}" for row in range(2_000)))
        statement = "SELECT mean(a) FROM m WHERE time >= 0 AND time < 10m GROUP BY time(1m)"
        path = "/query?" + urllib.parse.urlencode({"db": "panels", "epoch": "m", "q": statement})
        panels = [http.client.HTTPConnection(self.cluster.http, timeout=90) for _ in range(600)]
        for panel in panels:
            self.enterContext(contextlib.closing(panel)).connect()
        for panel in panels:
            panel.request("GET", path)
        answers = {panel.getresponse().read() for panel in panels}
        self.assertEqual(len(answers), 1, answers)
        self.assertEqual(json.loads(answers.pop())["results"][0]["series"][0]["values"], [[n, n] for n in range(10)])

    def test_all_of_a_variable_with_5000_values(self):
        hosts = [f"web-7d9f8b6c5d-{number:05}.eu" for number in range(5_010)]
        self.write("pods", "\n".join(f"m,host={host} v=1 1" for host in hosts))
        chosen = hosts[10:]
        pattern = "/^(" + "|".join(chosen).replace(".", r"\.") + ")$/"
        either = " OR ".join(f"host = '{host}'" for host in chosen)
        for condition, count in [(f"host =~ {pattern}", 5_000), (f"host !~ {pattern}", 10), (either, 5_000)]:
            self.assertEqual(self.rows("pods", f"SELECT count(v) FROM m WHERE {condition}"), [[0, count]])
        self.assertEqual(len(self.rows("pods", f"SHOW TAG VALUES WITH KEY = host WHERE host =~ {pattern}")), 5_000)
        either = " or ".join(f'r.host == "{host}"' for host in chosen)
        for test in [f"r.host =~ {pattern}", f"contains(value: r.host, set: {json.dumps(chosen)})", either]:
            counted = self.flux('bucket: "pods"', f"|> filter(fn: (r) => {test}) |> group() |> count()")
            self.assertIn(",5000\r\n", counted)

    def test_buckets_keep_their_names(self):
        for name in ["Home Assistant", "15m", "3dprinter", "tg/autogen", "tg/1 year", "lab/week"]:
            with self.subTest(name):
                self.assertEqual(self.buckets(name=name, org="o")[0], 404)
                self.assertEqual(self.buckets(name=name)[1]["buckets"], [])
                status, bucket = self.buckets({"name": name, "retentionRules": None})
                self.assertEqual((status, bucket.get("name")), (201, name), bucket)
                self.assertEqual(self.buckets({"name": name})[0], 422)
                self.assertEqual(self.buckets(name=name, org="o")[1]["buckets"], [bucket])
                self.write(name, f'm s="{name}" 1')
                self.write(bucket["id"], 'm s="by id" 2')
                self.assertEqual(self.rows(name, "SELECT s FROM m"), [[1, name], [2, "by id"]])
                self.assertEqual(self.flux(f'bucketID: "{bucket["id"]}"'), self.flux(f'bucket: "{name}"'))
                self.assertEqual(post(f"{self.url}/api/v2/delete", ALWAYS, bucketID=bucket["id"], bucket="x")[0], 400)
                self.assertEqual(post(f"{self.url}/api/v2/delete", ALWAYS, bucketID=bucket["id"])[0], 204)
                self.assertEqual(self.rows(name, "SELECT s FROM m"), [])
        self.assertIn("no bucket has the id", self.write("000000000000ffff", "m v=1", 404))

    def test_the_longest_string_fits_a_line(self):
        quotes = 64 << 10
        self.write("logs", 'm s="' + '\\"' * quotes + '" 1')
        self.assertEqual(self.rows("logs", "SELECT s FROM m"), [[1, '"' * quotes]])
        long = "x" * (quotes + 1)
        for line in [f'm s="{long}"', f"m {long}=1", f"{long} v=1"]:
            self.assertIn("65537 bytes, over the limit", post(f"{self.url}/write", line, db="logs")[1])
