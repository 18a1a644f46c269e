"""Deletes and retention policies: input takes effect or is refused, and no row is lost."""

import json
import os
import shlex
import subprocess
import tarfile
import tempfile
import time
import unittest
from pathlib import Path

from harness.dev import dev_server
from harness.http_client import post, query
from harness.routers import add_router, small_cluster
from harness.settings import BINARY, REPOSITORY

RELEASED = REPOSITORY / "cli/testdata/released/1f31cf4/data.tar.xz"
DOORS = 'door,id=1 state="ok",v=1 1\ndoor,id=2 state="bad",v=2 1\ntemp,id=1 v=3 1'
ALWAYS = {"start": "1970-01-01T00:00:00Z", "stop": "2100-01-01T00:00:00Z"}


def old_and_new():
    """Returns a row of 100 days ago, and one of ten minutes ago."""
    now = int(time.time())
    return f"m v=1 {now - 100 * 86_400}\nm v=2 {now - 600}"


class DatabaseCase(unittest.TestCase):
    database = "t"

    def write(self, lines, status=204, **parameters):
        found, text = post(f"{self.url}/write", lines, **{"db": self.database, "precision": "s"} | parameters)
        self.assertEqual(found, status, text)
        return text

    def rows(self, statement, **parameters):
        result = query(self.url, statement, **{"db": self.database} | parameters)
        self.assertNotIn("error", result, statement)
        return [row for series in result.get("series", []) for row in series["values"]]

    def values(self, source="/./", **parameters):
        return sorted(row[1] for row in self.rows(f"SELECT v FROM {source}", **parameters))

    def policies(self):
        return [(row[0], row[1], row[4]) for row in self.rows("SHOW RETENTION POLICIES")]

    def refused(self, statement, reason, **parameters):
        self.assertIn(reason, query(self.url, statement, db=self.database, **parameters).get("error", ""), statement)

    def cli(self, line, code=0, stdin=subprocess.DEVNULL):
        command = [BINARY, *shlex.split(line), "--server", self.grpc]
        done = subprocess.run(command, stdin=stdin, capture_output=True, text=True, timeout=90, check=False)
        self.assertEqual(done.returncode, code, done.stderr)
        return done.stderr + done.stdout


class Changes(DatabaseCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = small_cluster(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.addClassCleanup(cls.cluster.stop)
        cls.url = add_router(cls.cluster)
        cls.grpc = cls.cluster.grpc

    def setUp(self):
        self.rows("DROP DATABASE t; CREATE DATABASE t")

    def add_policy(self, name, settings=""):
        self.rows(f"CREATE RETENTION POLICY {name} ON t DURATION INF REPLICATION 1 {settings}")

    def test_a_delete_is_checked_before_its_first_effect(self):
        self.write(DOORS + "\nbell,state=off v=4 1")
        for statement, reason in [
            ("DELETE WHERE state != 'ok'", "is a field"),
            ("DELETE FROM temp, door WHERE state != 'ok'", "is a field"),
            ("DELETE FROM /./ WHERE state = ''", "is a field"),
            ("DELETE WHERE id = '1' OR v > 1", "is a field"),
            ("DELETE WHERE di != '1'", "is not a tag"),
            ("DELETE FROM door WHERE id = 1", "single quotes"),
            ("DELETE FROM door WHERE id = '2' OR time < 5s", "under OR"),
            ("DELETE FROM temp, old.door", "retention policy not found: old"),
        ]:
            self.refused(statement, reason)
        self.refused("DELETE FROM door", "without explain", explain="1")
        self.refused("DROP MEASUREMENT door", "retention policy not found", rp="old")
        for body, reason in [({"predicate": 'state=""'}, "is a field"), ({"predicat": 'id="9"'}, "predicat")]:
            status, text = post(f"{self.url}/api/v2/delete", json.dumps(ALWAYS | body), bucket="t")
            self.assertEqual((status, reason in text), (400, True), text)
        self.assertIn("is a field", self.cli("query --db t --influxql 'DELETE WHERE v = 1'", code=3))
        self.assertEqual(self.values(), [1, 2, 3, 4])

    def test_a_delete_takes_alternatives_and_patterns_of_many_values(self):
        self.write("\n".join(f"m,h=web.{n:040} v={n} 1" for n in range(6_000)) + "\nm v=-1 1\nn v=-2 1")
        self.rows("DELETE FROM m WHERE " + " OR ".join(f"h = 'web.{n:040}'" for n in range(1_000)))
        self.assertEqual(len(self.values("m")), 5_001)
        self.rows(r"DROP SERIES WHERE h =~ /^web\./ AND h !~ /5999$/ OR _name = 'n'")
        self.assertEqual(self.values(), [-1, 5_999])

    def test_a_refused_policy_statement_changes_nothing(self):
        self.write(old_and_new())
        for statement, reason in [
            ("CREATE RETENTION POLICY autogen ON t DURATION 1d REPLICATION 1", "already exists"),
            ("ALTER RETENTION POLICY autogen ON t DURATION 6m", "at least 1h"),
            ("CREATE RETENTION POLICY p ON t DURATION 1s REPLICATION 1", "at least 1h"),
            ("ALTER RETENTION POLICY typo ON t DURATION 3d", "retention policy not found"),
            ("CREATE RETENTION POLICY p ON typo DURATION 3d REPLICATION 1", "database not found"),
            ('CREATE RETENTION POLICY "." ON t DURATION 3d REPLICATION 1', "invalid name"),
            ("CREATE RETENTION POLICY p ON t DURATION 3d REPLICATION xyz", "found xyz"),
            ("CREATE DATABASE t WITH DURATION 1d", "conflicts"),
        ]:
            self.refused(statement, reason)
        self.assertEqual((self.policies(), self.values()), ([("autogen", "0s", True)], [1, 2]))

    def test_an_unknown_policy_is_refused_or_created_like_a_database(self):
        self.write("m v=97 1")
        self.assertIn("retention policy not found: year", self.write("m v=12.5 1", 404, rp="year"))
        self.assertEqual(post(f"{self.url}/api/v2/write", "m v=12.5 1", bucket="t/year", precision="s")[0], 404)
        self.assertEqual(post(f"{self.url}/api/v2/query", 'from(bucket: "t/year") |> range(start: 0)')[0], 404)
        self.refused("SELECT v FROM year.m", "retention policy not found")
        creating = f"http://{self.cluster.http}/write"
        self.assertEqual(post(creating, "m v=12.5 1", db="t", rp="year", precision="s")[0], 204)
        self.assertEqual((self.values("m"), self.values("year.m")), ([97], [12.5]))

    def test_the_default_policy_is_the_same_on_every_path(self):
        self.write("m v=11 1")
        self.add_policy("week", "DEFAULT")
        self.write("m v=22 1")
        self.assertEqual([self.values(source) for source in ("m", "week.m", "autogen.m")], [[22], [22], [11]])
        for name, value in [("t", 22), ("t/week", 22), ("t.week", 22), ("t/autogen", 11)]:
            self.assertEqual(self.values(db=name), [value])
            self.assertIn(f",{value}", self.cli(f"query m --db {name} --format csv"))
            flux = f'from(bucket: "{name}") |> range(start: 0)'
            self.assertIn(f",{value},", post(f"{self.url}/api/v2/query", flux)[1])
        self.rows("ALTER RETENTION POLICY autogen ON t DEFAULT")
        self.assertEqual(self.values(), [11])
        self.assertEqual(post(f"{self.url}/api/v2/delete", json.dumps(ALWAYS), bucket="t/autogen")[0], 204)
        self.assertEqual((self.values(), self.values(rp="week")), ([], [22]))

    def test_the_first_policy_has_its_name(self):
        self.rows("DROP DATABASE t; CREATE DATABASE t WITH DURATION 30d NAME month")
        self.write("m v=1", rp="month")
        self.rows("ALTER RETENTION POLICY month ON t DURATION 365d")
        self.assertEqual((self.policies(), self.values("month.m")), ([("month", "8760h0m0s", True)], [1]))
        self.cli("db alter t --policy-name year")
        self.assertEqual(self.values("year.m"), [1])

    def test_listings_deletes_and_drops_cover_all_policies(self):
        self.add_policy("y")
        self.write("m,h=a v=1 1")
        self.write("m,h=a v=2 1\nm,h=b v=3 1\nn,u=x v=4 1\nk v=5 1", rp="y")
        self.assertEqual(self.rows("SHOW DATABASES"), [["t"]])
        self.assertEqual(self.rows("SHOW MEASUREMENTS"), [["k"], ["m"], ["n"]])
        self.assertEqual(self.rows("SHOW FIELD KEYS"), [["v", "float"]] * 3)
        self.assertEqual(self.rows("SHOW TAG VALUES FROM m WITH KEY = h"), [["h", "a"], ["h", "b"]])
        self.assertEqual(self.rows("SHOW SERIES CARDINALITY"), [[4]])
        self.rows("DELETE FROM m; DROP MEASUREMENT n")
        self.assertEqual((self.values(), self.values(rp="y")), ([], [5]))
        for drop in ["DROP DATABASE t; CREATE DATABASE t", "DROP RETENTION POLICY y ON t"]:
            self.write("k v=5 1", rp="y")
            self.rows(drop)
            self.refused("SELECT v FROM y.k", "retention policy not found")
            self.add_policy("y")
            self.assertEqual(self.values(rp="y"), [])

    def test_a_bucket_is_one_policy(self):
        self.add_policy("y")
        self.write("m v=1 1", rp="y")
        [bucket] = json.loads(post(f"{self.url}/api/v2/buckets", "", "GET", name="t/autogen")[1])["buckets"]
        self.assertEqual(post(f"{self.url}/api/v2/buckets/{bucket['id']}", "", "DELETE")[0], 204)
        self.assertEqual((self.policies(), self.values(rp="y")), ([("y", "0s", False)], [1]))

    def test_a_dropped_measurement_frees_its_types(self):
        self.write("x,h=a v=1i 1")
        self.write('x,h=a v="a" 2', 400)
        self.rows("DROP MEASUREMENT x")
        self.write('x,h=a v="a" 2')
        self.assertEqual(self.values(), ["a"])

    def test_a_flux_request_sets_the_time(self):
        self.write("m v=77 100")
        body = {"query": 'from(bucket: "t") |> range(start: -1m)', "now": "1970-01-01T00:02:01Z"}
        self.assertIn(",77,", post(f"{self.url}/api/v2/query", json.dumps(body))[1])

    def test_commands_say_what_they_discard(self):
        self.add_policy("y")
        self.write(old_and_new())
        self.write("m v=3", rp="y")
        self.assertIn("with --retention 0, not 30d", self.cli("db create t --retention 30d --if-absent"))
        self.assertIn("12m (less than an hour) deletes 1 row", self.cli("db alter t --retention 12m --dry-run"))
        self.assertIn("3 rows in its retention policies autogen, y", self.cli("db drop t --dry-run"))
        self.assertIn("deletes 2 rows", self.cli("delete m --db t --start 0s --end now --dry-run --yes"))
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, b"no\n")
        self.assertIn("nothing was changed", self.cli("db alter t --retention 12m", code=2, stdin=terminal))
        self.assertEqual((self.policies()[0], self.values()), (("autogen", "0s", True), [1, 2]))
        self.cli("db alter t --retention 1d")
        self.cli("db drop t/y --yes")
        self.assertEqual(self.policies(), [("autogen", "24h0m0s", True)])


class EarlierRelease(DatabaseCase):
    """The directory of 0.2, which stores a policy as the database `plant.week`."""

    database = "plant"

    def setUp(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        with tarfile.open(RELEASED) as archive:
            archive.extractall(folder)
        server = self.enterContext(dev_server(Path(folder, "d")))
        self.url, self.grpc = server.url, server.grpc

    def check_names(self):
        count = "SELECT count(temperature) FROM {}weather"
        expected = self.rows(count.format(""), db="plant.week")
        self.assertNotIn(expected, ([], self.rows(count.format(""))))
        for prefix in ["week.", "plant.week.", '"plant.week"..', '"plant.week".autogen.']:
            self.assertEqual(self.rows(count.format(prefix)), expected)
        self.assertEqual(self.rows('CREATE DATABASE "plant.week"; ' + count.format(""), rp="week"), expected)

    def test_policies_before_and_after_the_upgrade(self):
        self.check_names()
        self.refused("CREATE RETENTION POLICY day ON plant DURATION 1d REPLICATION 1 DEFAULT", "cluster upgrade")
        self.rows("CREATE RETENTION POLICY other ON plant DURATION INF REPLICATION 1")
        self.assertEqual([name for name, _, _ in self.policies()], ["autogen", "other", "week"])
        for policy in ["", "week", "other"]:
            self.write("x,h=a v=1\nx,h=b v=2\nx,h=c v=3", rp=policy)
        self.rows("DELETE FROM x WHERE h =~ /a|b/")
        self.assertEqual((self.values("x"), self.values("other.x")), ([3], [1, 2, 3]))

        self.assertIn("db alter plant.other --detach", self.cli("cluster upgrade --yes"))
        self.check_names()
        self.cli("db alter plant.other --detach")
        self.rows("DELETE FROM x")
        self.assertEqual(self.values("week.x"), [])
        self.rows("DROP DATABASE plant")
        self.assertNotIn("plant.week", self.cli("db list"))
        self.assertEqual(self.values("x", db="plant.other"), [1, 2, 3])
