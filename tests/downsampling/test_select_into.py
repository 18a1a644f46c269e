"""SELECT INTO: the same statements give the same answers and the same stored rows as in InfluxDB 1."""

import json
import os
import random
import tempfile
import unittest
from pathlib import Path

import pytest

from harness.http_client import post, query
from harness.influx_server import influx_server
from harness.settings import SEED

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("dev_server"), pytest.mark.tools("influxdb")]

URL = os.environ["MERIDIAN_URL"]
ROWS = """m,a=1,b=x v=1,n=2i,s="k",ok=true 10
m,a=2 v=3 20
m,a=2 v=4.5,n=7i 130
m,a=1,b=x v=8 140
m,a=odd\\ \\,one v=16,s="say \\"no\\"" 200
k,a=1 w=5 11"""
RANGE = "WHERE time >= 0 AND time < 240s"


class Into(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.servers = [URL, cls.enterClassContext(influx_server(folder))]

    def setUp(self):
        for database in ["into_a", "into_b"]:
            self.same(f"DROP DATABASE {database}; CREATE DATABASE {database}")
        self.same("CREATE RETENTION POLICY year ON into_a DURATION INF REPLICATION 1")
        self.same("CREATE RETENTION POLICY hour ON into_a DURATION 1h REPLICATION 1")
        self.write(ROWS)

    def write(self, lines):
        for server in self.servers:
            self.assertEqual(post(f"{server}/write", lines, db="into_a", precision="s")[0], 204)

    def same(self, statement, **parameters):
        ours, theirs = (query(server, statement, db="into_a", **parameters) for server in self.servers)
        self.assertEqual(ours, theirs, statement)
        self.assertNotIn("error", ours, statement)
        return ours

    def same_rows(self, columns, target, rest):
        statement = f"SELECT {columns} INTO {target} {rest}"
        with self.subTest(statement):
            self.same(statement)
            self.same(f"SELECT * FROM {target} GROUP BY *")
            self.same(f"SHOW FIELD KEYS FROM {target}")

    def test_groups_stay_tags_and_columns_become_fields(self):
        cases = [
            ("*", "FROM m"),
            ("*", "FROM m GROUP BY *"),
            ("*", "FROM m, k"),
            ("v, v", "FROM m GROUP BY a"),
            ("v * 2 AS twice, n", "FROM m WHERE a = '2' GROUP BY b"),
            ("v", "FROM m ORDER BY time DESC LIMIT 1"),
            ("v", "FROM nothing"),
            ("mean(v)", "FROM m"),
            ("max(v), a", "FROM m"),
            ("top(v, a, 2)", "FROM m"),
            ("bottom(v, 2), a", "FROM m"),
            ("mean(*)", "FROM m GROUP BY time(1m), *"),
            ("mean(v), count(n)", f"FROM m {RANGE} GROUP BY time(1m), a"),
            ("count(v)", f"FROM m {RANGE} GROUP BY time(1m) fill(7)"),
            ("sum(v)", f"FROM m {RANGE} GROUP BY time(1m) fill(previous)"),
            ("difference(sum(v))", f"FROM m {RANGE} GROUP BY time(1m)"),
            ("last(s), first(ok)", f"FROM m {RANGE} GROUP BY time(1d) tz('Europe/Berlin')"),
            ("count", f"FROM (SELECT count(v) FROM m {RANGE} GROUP BY time(1m))"),
        ]
        for number, (columns, rest) in enumerate(cases):
            self.same_rows(columns, f"copy{number}", rest)

    def test_targets_in_other_policies_and_databases(self):
        for target, stored in [
            ("year.:MEASUREMENT", "year./.*/"),
            ('"into_b".."a b"', 'into_b.."a b"'),
            ("into_b.autogen.:MEASUREMENT", "into_b../^[mk]$/"),
        ]:
            self.same(f"SELECT * INTO {target} FROM /^[mk]$/ GROUP BY *")
            self.assertIn("series", self.same(f"SELECT * FROM {stored} GROUP BY *"))
        self.same("SELECT v INTO by_parameter FROM autogen.m", rp="year")
        self.assertIn("series", self.same("SELECT * FROM year.by_parameter"))

    def test_errors_have_the_words_of_influxdb(self):
        self.write("typed v=1 1")
        for statement, words in [
            ("SELECT v INTO nowhere..t FROM m", "database not found: nowhere"),
            ("SELECT v INTO nowhere.t FROM m", "retention policy not found: nowhere"),
            ("SELECT v INTO hour.t FROM m", "partial write: points beyond retention policy"),
            ("SELECT v INTO hour.t FROM m", "dropped=5"),
            ("SELECT s AS v INTO typed FROM m", "partial write: field type conflict"),
            ("SELECT v INTO /t/ FROM m", "expected identifier"),
        ]:
            for server in self.servers:
                self.assertIn(words, query(server, statement, db="into_a").get("error", ""), (server, statement))

    def test_get_warns_and_read_only_refuses(self):
        statement = "SELECT v INTO t FROM m"
        refused = post(f"{URL}/query", "", db="into_a", q=statement, read_only="true")[1]
        self.assertIn("changes something", refused)
        self.assertNotIn("series", self.same("SELECT * FROM t"))
        for server in self.servers:
            [result] = json.loads(post(f"{server}/query", "", "GET", db="into_a", q=statement)[1])["results"]
            self.assertEqual(result["series"][0]["values"], [["1970-01-01T00:00:00Z", 5]])
            self.assertIn("in a read only context", result["messages"][0]["text"])

    def test_many_batches(self):
        for first in range(0, 30_000, 3_000):
            self.write("\n".join(f"big,id={at % 70} v={at},w={at}i {at}" for at in range(first, first + 3_000)))
        self.same("SELECT * INTO year.big FROM big GROUP BY *")
        self.same("SELECT count(v), sum(v), sum(w) FROM year.big GROUP BY id")

    def test_random_statements(self):
        draw = random.Random(SEED)
        tags, fields = ["", ",a=1", ",a=2", ",b=1", ",a=1,b=2"], ["v={}", "n={}i", "n=3i,v={}.5"]
        times = draw.sample(range(240), 120)
        self.write("\n".join(f"r{draw.choice(tags)} {draw.choice(fields).format(at % 17)} {at}" for at in times))
        functions = ["count", "sum", "min", "max", "first", "last", "spread", "median"]
        for number in range(60):
            columns = [f"{function}({draw.choice('vn*')})" for function in draw.sample(functions, draw.randint(1, 3))]
            condition = draw.choice(["", " AND a = '1'", " AND b != '2'"])
            groups = draw.choice(["", ", a", ", a, b", ", *"])
            windows = f"time({draw.choice(['7s', '30s', '1m, 10s'])}){groups} fill({draw.choice(['null', 'none'])})"
            self.same_rows(", ".join(columns), f"random{number}", f"FROM r {RANGE}{condition} GROUP BY {windows}")
