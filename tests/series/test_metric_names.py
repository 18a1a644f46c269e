"""Samples of remote write as InfluxQL, Flux, deletes and the command line see them: each name is a measurement."""

import csv
import json

import pytest

from harness.http_client import post, query
from harness.prometheus_api import succeeded
from harness.prometheus_peers import PeerTest
from harness.prometheus_wire import STALE, series

pytestmark = pytest.mark.slow

ALL_TIME = {"start": "1970-01-01T00:00:00Z", "stop": "1971-01-01T00:00:00Z"}


class MetricNames(PeerTest):
    def setUp(self) -> None:
        """Each metric has two series of two samples and a stale marker. `load` is a measurement as well."""
        self.db = self._testMethodName
        self.api = self.meridian.database(self.db)
        self.assertEqual(post(f"{self.meridian.url}/write", "load,job=a value=5i 500000000", db=self.db)[0], 204)
        samples = [(1000, 1.0), (2000, 2.0), (3000, STALE)]
        batch = [series(name, samples, job=job) for name in ["load", "up"] for job in "ab"]
        batch += [series("requests", samples, job=job, code="200", type=job) for job in "ab"]
        batch[0].metadata = ("gauge", "The load", "")
        succeeded(self.api.write(batch, version=2))

    def test_influxql(self) -> None:
        self.assertEqual(self.rows("SHOW MEASUREMENTS"), [["load"], ["requests"], ["up"]])
        self.assertEqual(self.rows("SHOW TAG KEYS FROM up"), [["job"]])
        self.assertEqual(self.rows("SHOW SERIES FROM load"), [["load,job=a"], ["load,job=b"]])
        self.assertEqual(self.rows("SELECT * FROM up WHERE job = 'a' ORDER BY time DESC LIMIT 1"), [[2, "a", 2]])
        self.assertEqual(self.rows("SELECT count(value), sum(value) FROM load GROUP BY *"), [[0, 3, 8], [0, 2, 3]])
        self.assertEqual(self.rows("SELECT count(value) FROM __metrics__ WHERE value != 1"), [[0, 6]])

    def test_flux(self) -> None:
        text = f'from(bucket: "{self.db}") |> range(start: 0) |> group(columns: ["_measurement", "_field"]) |> count()'
        rows = csv.DictReader(self.cluster.meridian("query", "--flux", text, "--format", "csv").splitlines())
        self.assertEqual({row["_measurement"]: int(row["_value"]) for row in rows}, {"load": 5, "requests": 4, "up": 4})

    def test_command_line(self) -> None:
        self.assertEqual(self.selected("up --where job=a"), ["job,value", "a,1.0", "a,2.0"])
        self.assertEqual(self.command("query load --agg count --format csv").split(), ["count(value)", "5"])
        steps = "--start 2s --end 4s --every 1s --period 5s --agg sum --function"
        self.assertEqual(self.selected(f"load {steps} count")[1:], ["5.0", "5.0"])
        self.assertEqual(self.selected(f"up {steps} newest")[1:], ["4.0"])
        self.assertRegex(self.command("schema requests"), "(?s)code.*job")
        self.assertRaisesRegex(AssertionError, "does not exist", self.command, "query absent")
        self.assertRaisesRegex(AssertionError, "its tags are job", self.command, "query up --group-by code")

    def test_deletes_by_statement(self) -> None:
        self.assertIn("after FROM", query(self.meridian.url, "DELETE WHERE __name__ = 'up'", db=self.db)["error"])
        self.assertIn("is not a tag", query(self.meridian.url, "DELETE FROM up WHERE code != '1'", db=self.db)["error"])
        for statement, left in [
            ("DELETE FROM up WHERE time < 2s", {"load": 5, "requests": 4, "up": 2}),
            ("DROP SERIES WHERE job =~ /b/", {"load": 3, "requests": 2, "up": 1}),
            ("DROP MEASUREMENT load", {"requests": 2, "up": 1}),
            ("DROP MEASUREMENT up", {"requests": 2}),
        ]:
            self.rows(statement)
            self.assertEqual(self.counts(), left, statement)
        self.assertEqual(self.rows("SHOW MEASUREMENTS"), [["requests"]])

    def test_deletes_by_request(self) -> None:
        for name, condition, status in [("up", 'code!="1"', 400), ("up", 'job="a"', 204), ("absent", 'job="b"', 204)]:
            body = json.dumps({**ALL_TIME, "predicate": f'_measurement="{name}" AND {condition}'})
            self.assertEqual(post(f"{self.meridian.url}/api/v2/delete", body, bucket=self.db)[0], status, body)
        body = json.dumps({**ALL_TIME, "predicate": 'type="a"'})
        self.assertEqual(post(f"{self.meridian.url}/api/v2/delete", body, bucket=self.db), (204, ""))
        self.assertEqual(self.counts()["requests"], 2)
        self.command("delete load --start 0s --end 2s --where job=a --yes")
        self.command("delete requests --start 0s --end 9s --yes")
        self.assertEqual(self.counts(), {"load": 3, "up": 2})

    def test_a_restore_keeps_stale_markers(self) -> None:
        archive = str(self.folder / "archive")
        self.cluster.meridian("backup", "create", archive)
        self.cluster.meridian("backup", "restore", archive, "--db", self.db, "--as", "restored")
        ((found,),) = self.meridian.database("restored").read([("__name__", "=", "up"), ("job", "=", "a")])
        self.assertEqual(found.bits()[2:], [(3000, "7ff0000000000002")])

    def rows(self, statement: str) -> list[list[object]]:
        result = query(self.meridian.url, statement, db=self.db)
        self.assertNotIn("error", result)
        return [row for one in result.get("series", []) for row in one["values"]]

    def counts(self) -> dict[str, int]:
        result = query(self.meridian.url, "SELECT count(value) FROM /./", db=self.db)
        return {one["name"]: one["values"][0][1] for one in result["series"]}

    def command(self, line: str) -> str:
        return str(self.cluster.meridian(*line.split(), "--db", self.db))

    def selected(self, arguments: str) -> list[str]:
        """Returns the lines of `meridian query` without their times."""
        return [line.partition(",")[2] for line in self.command(f"query {arguments} --format csv").splitlines()]
