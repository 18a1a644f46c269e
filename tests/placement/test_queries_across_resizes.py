"""Queries across the borders of resizes. Three nodes must answer byte for byte as a single shard does.

MERIDIAN_TEST_SEED chooses rows and queries, and MERIDIAN_TEST_QUERIES the number of queries in each language.
"""

import json
import os
import random
import re
import subprocess
import tempfile
import unittest
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import pytest

from harness import random_influxql
from harness.cluster import Cluster
from harness.http_client import post
from harness.influx_server import influx_server
from harness.prometheus_api import EVERYTHING, PLAIN_CLIENT, PrometheusApi, succeeded
from harness.prometheus_wire import STALE, series
from harness.random_promql import RandomPromql
from harness.settings import SEED
from placement.random_queries import RandomQueries

pytestmark = [pytest.mark.slow, pytest.mark.tools("influxdb")]

QUERIES = int(os.environ.get("MERIDIAN_TEST_QUERIES", "1000"))
# 2098-10-25T22:00:00Z, since a border lies after the clock. Three hours later, clocks in Europe go back.
START = 4_065_112_800
END = START + random_influxql.HOURS * 3600
METRICS_START = START + 3600
# The number of shards from each border on. Samples lie on borders, and windows span up to four epochs.
EPOCHS = {METRICS_START + 300: 5, METRICS_START + 360: 1, METRICS_START + 907: 4, START + 4 * 3600: 3}
BORDERS = list(EPOCHS)
TIMES = [*range(START, END + 1, 2700), *(border + shift for border in BORDERS for shift in (-1, 0, 1))]


class FlushingCluster(Cluster):
    """Rows move to files and series leave the memory while the tests run, as in old shards. Queries may be long."""

    def start(self, name, *arguments):
        if arguments[0] == "node":
            super().start(name, *arguments, "--flush-after=5s")
        else:
            at = arguments.index("--request-timeout") + 1
            super().start(name, *arguments[:at], "60s", *arguments[at + 1 :], "--query-timeout=90s")


class Borders(unittest.TestCase):
    DATABASE_FLAGS = ()

    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.resized = cls.start_cluster("resized", nodes=3, shards=2)
        cls.reference = cls.start_cluster("reference", nodes=1, shards=1)
        cls.clusters = [cls.resized, cls.reference]
        cls.create("marks")
        for border, shards in EPOCHS.items():
            cls.resize(border, shards)
        cls.lines = random_influxql.lines(random.Random(SEED), START).decode()
        cls.create("random", cls.lines)
        cls.create("metrics")
        batch = RandomPromql(SEED, True, METRICS_START).data()
        for number, border in enumerate(BORDERS[:3]):
            labels = {"job": "api", "host": f"h{3 + number}"}
            batch.append(series("level", [(border * 1000 - 1, 1), (border * 1000, STALE)], **labels))
            batch.append(series("state", [(border * 1000 - 1, STALE), (border * 1000, 2)], **labels))
        batch[0] = replace(batch[0], metadata=("gauge", "Level of a tank", ""))
        for cluster in cls.clusters:
            succeeded(prometheus(cluster).write(batch))

    @classmethod
    def start_cluster(cls, name, **size):
        (cls.folder / name).mkdir()
        cluster = FlushingCluster(cls.folder / name, **size)
        cls.addClassCleanup(cluster.stop)
        return cluster

    @classmethod
    def create(cls, db, lines=""):
        for cluster in cls.clusters:
            cluster.meridian("db", "create", db, "--future", "6000w", *cls.DATABASE_FLAGS)
            if lines:
                write(f"http://{cluster.http}", db, lines)

    @classmethod
    def resize(cls, border, shards):
        """The border is `--start-in` after the newest point, rounded up. A shorter one would grow with a retry."""
        write(f"http://{cls.resized.http}", "marks", f"mark v=1 {border * 1000 - 20_500}", precision="ms")
        file = cls.folder / "default.toml"
        file.write_text(f'name = "default"\nshards = {shards}\nvoters = 3\n')
        flags = ["--start-in", "20s", "--max-delay", "36500d", "--json"]
        applied = json.loads(cls.resized.meridian("placement", "apply", str(file), *flags))
        assert datetime.fromisoformat(applied["border"]).timestamp() == border, applied

    def same(self, ask, *arguments, **parameters):
        """Returns the answer that both clusters give."""
        found, expected = (str(ask(cluster, *arguments, **parameters)) for cluster in self.clusters)
        at = max(0, len(os.path.commonprefix([found, expected])) - 100)
        self.assertEqual(found[at : at + 300], expected[at : at + 300], f"seed {SEED}: {arguments} {parameters}")
        return found

    def assert_mostly(self, sign_of_rows, answers):
        self.assertGreater(sum(sign_of_rows in answer for answer in answers), len(answers) / 2)

    def test_influxql(self):
        draw = random_influxql.Statements(random.Random(SEED), START)
        self.assert_mostly('"values"', [self.same(influxql, draw.statement()) for _ in range(QUERIES)])

    def test_influxql_equals_influxdb(self):
        servers = f"http://{self.resized.http}", self.enterContext(influx_server(self.folder / "influxdb"))
        random_influxql.ask(servers[1], "CREATE DATABASE random")
        write(servers[1], "random", self.lines)
        draw = random_influxql.Statements(random.Random(SEED + 1), START)
        for statement in (draw.statement() for _ in range(QUERIES)):
            answers = [random_influxql.plain(random_influxql.ask(server, statement)) for server in servers]
            if not random_influxql.is_same(*answers):
                self.fail(f"seed {SEED}: {statement}\n{random_influxql.first_difference(*answers)}")

    def test_flux(self):
        draw = RandomQueries(SEED, TIMES)
        self.assert_mostly(",_result,", [self.same(flux, draw.flux()) for _ in range(QUERIES)])

    def test_promql(self):
        draw = RandomPromql(SEED, True, METRICS_START)
        rules = ["query"] * QUERIES + ["names"] * (QUERIES // 10)
        self.assert_mostly('"metric"', [self.same(promql, draw.expression(rule), **draw.times()) for rule in rules])

    def test_meridian_query(self):
        draw = RandomQueries(SEED, TIMES)
        self.assert_mostly('"time"', [self.same(command, "query", *draw.arguments()) for _ in range(QUERIES // 2)])

    def test_lists_and_remote_read_of_prometheus(self):
        draw = RandomQueries(SEED, TIMES)
        self.assertIn("Level of a tank", self.same(prometheus_list, "metadata"))
        self.assertIn("7ff0000000000002", self.same(lambda cluster: prometheus(cluster).dump()))
        for _ in range(QUERIES // 20):
            start, end = draw.range()
            selector = {"match[]": draw.random.choice([EVERYTHING, "level", '{job="api"}'])}
            for path in "series", "labels", "label/host/values", "label/__name__/values":
                self.same(prometheus_list, path, start=start, end=end, limit=draw.random.choice([0, 2, 5]), **selector)
            self.same(remote_read, start=start * 1000, end=end * 1000)

    def test_a_series_is_listed_and_counted_once(self):
        """Each non-empty set of epochs has a series of its own, in a measurement and in a metric of the same name."""
        times = [START, *BORDERS]
        rows = [(bits, time) for bits in range(32) for epoch, time in enumerate(times) if bits >> epoch & 1]
        lines = [f"id={bits:02},t{bits.bit_length()}=x value={time % 97} {time}" for bits, time in rows]
        self.create("sets", "\n".join(f"{name},{line}" for name in ("m", "__metrics__,__name__=m") for line in lines))
        self.assertEqual(json.loads(self.same(cardinality, "sets"))["series"], 31)
        delete = ["delete", "m", "--db", "sets", "--dry-run"]
        self.assertIn("160 rows of 62 series", self.same(command, *delete, f"--start={START}s", f"--end={END}s"))
        self.assertIn("t1", self.same(command, "schema", "--db", "sets"))
        draw = RandomQueries(SEED, TIMES)
        for _ in range(QUERIES // 20):
            start, end = draw.range()
            self.same(command, *delete, "--where=t3!=x", f"--start={start}s", f"--end={end}s")
            self.same(command, "query", "m", "--db=sets", "--group-by=t1", f"--start={start}s", f"--end={end}s")
            self.same(flux, f'from(bucket: "sets") |> range(start: {start}, stop: {end}) |> cumulativeSum()')
            for statement in [
                "SHOW SERIES {} LIMIT 9 OFFSET 3",
                "SHOW SERIES EXACT CARDINALITY {}",
                "SHOW TAG KEYS {}",
                "SHOW TAG VALUES WITH KEY = id {} LIMIT 5",
                "SELECT * FROM m {} ORDER BY time DESC LIMIT 9",
                "SELECT last(value) FROM m {} GROUP BY * SLIMIT 4 SOFFSET 2",
            ]:
                answer = self.same(influxql, statement.format(f"WHERE time >= {start}s AND time < {end}s"), db="sets")
                self.assertNotIn("error", answer)

    def test_long_windows_of_many_series(self):
        """Samples cross the border, and states for `deriv`. Series' numbers differ between shards."""
        border = BORDERS[-1]
        times = [border - 20, border - 1, border, border + 600]
        lines = [f"m,host={host},rack={host % 7} v={host * at % 1000} {at}" for host in range(2500) for at in times]
        random.Random(SEED).shuffle(lines)
        self.create("many", "\n".join(lines))
        steps = {
            "sum by (rack) (rate(m_v[1h]))": 1,
            "topk(3, avg_over_time(m_v[1h]))": 10,
            "max(deriv(m_v[1h]))": 200,
            "m_v": 10,
        }
        for query, step in steps.items():
            answer = self.same(promql, query, db="many", start=border - 50, end=border + 1000, step=step)
            self.assertIn('"metric"', answer)

    def test_a_query_after_the_border_scans_only_the_newest_shards(self):
        border = BORDERS[-1]
        for start, shards in (border, 3), (border - 1, 7):
            explanations = [
                influxql(self.resized, f"SELECT last(busy) FROM cpu WHERE time >= {start}s", explain="1"),
                flux(self.resized, f'from(bucket: "random") |> range(start: {start}, stop: {END})', explain="1"),
                promql(self.resized, "sum(rate(cpu_busy[5m]))", db="random", time=start + 300, explain="1"),
            ]
            for text in explanations:
                self.assertEqual(set(re.findall(r"(\d+) shards", text)), {str(shards)}, text)


class ShardedByHost(Borders):
    """The same, while queries that name their hosts ask only the shards of these."""

    DATABASE_FLAGS = ("--shard-by", "host")

    def test_a_query_of_one_host_asks_the_shards_of_its_measurement_and_its_metric(self):
        start, end = BORDERS[0] + 10, BORDERS[0] + 50
        rows = f'from(bucket: "random") |> range(start: {start}, stop: {end})'
        times = f"time >= {start}s AND time < {end}s"
        for operator, expected in ("=", {"1", "2"}), ("!=", {"5"}):
            condition = f'r._measurement == "cpu" and r.host {operator.ljust(2, "=")} "a"'
            explanations = [
                influxql(self.resized, f"SELECT busy FROM cpu WHERE host {operator} 'a' AND {times}", explain="1"),
                flux(self.resized, f"{rows} |> filter(fn: (r) => {condition})", explain="1"),
                promql(self.resized, f'max_over_time(level{{host{operator}"h1"}}[30s])', time=end, explain="1"),
            ]
            for text in explanations:
                asked = set(re.findall(r"(\d+) shard", text))
                self.assertTrue(asked and asked <= expected, text)


def write(server, db, lines, precision="s"):
    status, text = post(f"{server}/write", lines, db=db, precision=precision)
    assert status == 204, text


def influxql(cluster, statement, db="random", **parameters):
    return post(f"http://{cluster.http}/query", "", q=statement, db=db, **parameters)[1]


def flux(cluster, query, **parameters):
    return PLAIN_CLIENT.post(f"http://{cluster.http}/api/v2/query", json={"query": query}, params=parameters).text


def prometheus(cluster, db="metrics"):
    return PrometheusApi(f"http://{cluster.http}").database(db)


def promql(cluster, query, db="metrics", **parameters):
    return prometheus(cluster, db).evaluate(query, **parameters).text


def prometheus_list(cluster, path, **parameters):
    return succeeded(prometheus(cluster).get(path, **parameters)).text


def remote_read(cluster, **times):
    (found,) = prometheus(cluster).read([("job", "=", "api")], **times)
    return [(one.labels, one.bits()) for one in found]


def cardinality(cluster, db):
    return succeeded(PLAIN_CLIENT.get(f"http://{cluster.http}/api/cardinality", params={"db": db})).text


def command(cluster, *arguments):
    """Returns all that the binary prints, also if it fails."""
    line = [cluster.binary, *arguments, "--server", cluster.grpc]
    done = subprocess.run(line, capture_output=True, text=True, timeout=90, check=False)
    return done.stdout + done.stderr
