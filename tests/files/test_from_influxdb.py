"""Moves a real InfluxDB 1 by `import --from-influxdb` and by `influx_inspect export`, and compares the answers."""

import itertools
import json
import signal
import subprocess
import tempfile
import time
import unittest
import urllib.parse
from pathlib import Path

import pytest

from files.influx_proxy import ProxyAnswer, ProxyRequest, influx_proxy
from harness.http_client import post
from harness.influx_server import influx_server
from harness.intermediaries import BEHIND_PROXY, forward_proxy, openssl_certificate
from harness.routers import small_cluster

pytestmark = [pytest.mark.slow, pytest.mark.tools("influxdb", "influx_inspect", "tinyproxy", "openssl")]

SECOND = 10**9
HOUR = 3_600 * SECOND
WEEK = 168 * HOUR
NOW = int(time.time()) * SECOND
POLICIES = [("plant", "month"), ("plant", "all time"), ("lab", "autogen"), ("lab", "year")]
EXTREMES = r"""
kinds,t=a\ b\,c\=d f=1,i=9223372036854775807i,b=true,s="" 1
kinds f=-0,i=-9223372036854775808i,s="two
lines, \"quoted\" \\ <ü>" 2
kinds,u=x f=5e-324,i=9007199254740993i 3
kinds f=1.7976931348623157e308,b=false -8000000000000000000
温度\ a\,b,город=Київ قيمة=21 4
"""


def ask(url, statement, **parameters):
    status, text = post(f"{url}/query", urllib.parse.urlencode({"q": statement}), epoch="ns", **parameters)
    assert status == 200 and '"error"' not in text, f"{statement}: {text}"
    return json.loads(text)["results"][-1].get("series", [])


def write(url, database, lines, **parameters):
    answer = post(f"{url}/write", "\n".join(lines), db=database, **parameters)
    assert answer[0] == 204, answer


def readings(hours, offset=0):
    return [f"power,line=l{n % 3} kw={n / 4 + offset},n={n}i {NOW - n * HOUR // 4}" for n in range(4 * hours)]


class MigrationTest(unittest.TestCase):
    """Each class has an InfluxDB and a cluster of its own."""

    influx_settings = ()
    maxDiff = 3_000

    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.influx = cls.enterClassContext(influx_server(cls.folder / "influx", *cls.influx_settings))
        cls.cluster = small_cluster(str(cls.folder))
        cls.addClassCleanup(cls.cluster.stop)
        cls.meridian = f"http://{cls.cluster.http}"

    def setUp(self):
        self.home = Path(tempfile.mkdtemp(dir=self.folder))

    def start(self, *arguments, **variables):
        variables |= {"HOME": self.home, "MERIDIAN_SERVER": self.cluster.grpc}
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        process = self.enterContext(
            subprocess.Popen([self.cluster.binary, *arguments], cwd=self.home, env=variables, **pipes)
        )
        self.addCleanup(process.kill)
        return process

    def cli(self, *arguments, code=0, **variables):
        process = self.start(*arguments, **variables)
        stdout, self.stderr = process.communicate(timeout=180)
        self.assertEqual(process.returncode, code, stdout + self.stderr)
        return stdout

    def copy(self, url, *arguments, **options):
        return json.loads(self.cli("import", "--from-influxdb", url, "--json", *arguments, **options) or "null")

    def proxy(self, respond, certs=None):
        return self.enterContext(influx_proxy(self.influx, respond, certs))

    def state_files(self):
        return list(self.home.glob(".local/state/meridian/*.json"))

    def create(self, database, lines):
        ask(self.influx, f"CREATE DATABASE {database}")
        write(self.influx, database, lines)

    def create_plant_and_lab(self):
        ask(self.influx, "CREATE DATABASE plant WITH DURATION 30d SHARD DURATION 1w NAME month; CREATE DATABASE lab")
        ask(self.influx, 'CREATE RETENTION POLICY "all time" ON plant DURATION INF REPLICATION 1')
        ask(self.influx, "CREATE RETENTION POLICY year ON lab DURATION 365d REPLICATION 1 DEFAULT")
        for offset, (database, policy) in enumerate(POLICIES):
            write(self.influx, database, readings(300, offset), rp=policy)
        write(self.influx, "lab", [EXTREMES], rp="autogen")

    def assert_equal_answers(self, database, policy="autogen"):
        for statement in ("SELECT * FROM {}./.*/ GROUP BY *", "SHOW FIELD KEYS FROM {}./.*/"):
            theirs, ours = (
                ask(url, statement.format(f'"{policy}"'), db=database) for url in (self.influx, self.meridian)
            )
            # InfluxDB also lists the tag keys of other policies, with empty values.
            for series in theirs + ours:
                series["tags"] = {key: value for key, value in series.get("tags", {}).items() if value}
            self.assertTrue(theirs)
            self.assertEqual(ours, theirs)

    def policies(self, url, database):
        return sorted(
            (row[0], row[1], row[-1]) for row in ask(url, f"SHOW RETENTION POLICIES ON {database}")[0]["values"]
        )


class ExportFile(MigrationTest):
    def test_each_part_goes_to_its_database_and_policy(self):
        self.create_plant_and_lab()
        file = self.home / "export.lp.gz"
        export = ["influx_inspect", "export", "-datadir", "data", "-waldir", "wal", "-compress", "-out", file]
        subprocess.run(export, cwd=self.folder / "influx", check=True, capture_output=True)
        self.cli("import", file)
        for database, policy in POLICIES:
            self.assert_equal_answers(database, policy)


class WholeServer(MigrationTest):
    def test_a_killed_copy_resumes(self):
        self.create_plant_and_lab()
        self.create("_internal", ["runtime v=1"])
        ask(self.influx, "CREATE CONTINUOUS QUERY daily ON lab BEGIN SELECT max(v) INTO b FROM a GROUP BY time(1d) END")
        reads = []

        def respond(request):
            if request.reads_rows:
                reads.append(request.parameters)
                if len(reads) == 5:
                    time.sleep(1.1)  # Progress is saved once a second.
                if len(reads) == 7:
                    process.kill()
            return request.forward()

        url = self.proxy(respond)
        plan = self.copy(url, "--dry-run")["policies"]
        self.assertCountEqual([(one["database"], one["policy"]) for one in plan], POLICIES)
        self.assertEqual(plan[0]["measurements"], {"power": {"kw": "float", "n": "integer"}})
        self.assertIn('continuous query "daily"', self.stderr)
        self.assertEqual((self.cli("db", "list", "--json"), self.state_files()), ("", []))

        process = self.start("import", "--from-influxdb", url, "--json")
        self.assertEqual(process.wait(180), -signal.SIGKILL)
        summary = self.copy(url)
        self.assertIn("resuming", self.stderr)
        self.assertTrue(summary["equal"])
        self.assertTrue(0 < summary["points"] < sum(one["influxdb"] for one in summary["measurements"]), summary)
        self.assertLess(len(reads), 60, "centuries without rows are no slices")
        self.assertEqual(self.state_files(), [])
        for database, policy in POLICIES:
            self.assert_equal_answers(database, policy)
            self.assertEqual(self.policies(self.meridian, database), self.policies(self.influx, database))


class OneDatabase(MigrationTest):
    def test_types_that_differ_between_shards_and_a_tag_of_the_same_name(self):
        values = ["v=1.5,n=7i", "v=2i", 'v="off"', "v=true"]
        self.create("mixed", [f"m,v=tag,n=tag {value} {10 * n * WEEK}" for n, value in enumerate(values)])
        self.copy(self.influx, "--db", "mixed")
        self.assertIn('its strings go to "v_string"', self.stderr)
        (series,) = ask(self.meridian, "SELECT n::field, v::field, v_string, v_boolean FROM m GROUP BY *", db="mixed")
        self.assertEqual(series["tags"], {"n": "tag", "v": "tag"})
        want = [[7, 1.5, None, None], [None, 2, None, None], [None, None, "off", None], [None, None, None, True]]
        self.assertEqual([row[1:] for row in series["values"]], want)

    def test_names_are_never_read_as_influxql(self):
        self.create("names", [r"""a"b.c/d';\x,where=" from=1,e"f\g&h+%=2i 1"""])
        self.copy(self.influx, "--db", "names")
        self.assert_equal_answers("names")

    def test_a_selection_and_the_catch_up(self):
        self.create("part", [*(f"m v={n} {n * SECOND}" for n in range(5)), "other v=1 1"])
        selection = ["--db", "part/autogen", "--into", "renamed", "--measurement", "m"]
        self.assertEqual(self.copy(self.influx, *selection, "--start", "1s", "--end", "3s")["points"], 2)
        self.assertEqual(self.copy(self.influx, *selection, "--start", "3s")["points"], 2)
        (series,) = ask(self.meridian, "SELECT v FROM /.*/", db="renamed")
        self.assertEqual([value for _, value in series["values"]], [1, 2, 3, 4])
        for typo in (["--db", "prat"], ["--db", "part/no"], ["--db", "part", "--measurement", "no"]):
            self.copy(self.influx, *typo, code=4)
        self.cli("import", "-", "--db", "part", "--start", "1s", code=2)

    def test_broken_answers_are_asked_for_again(self):
        self.create("faults", readings(50))
        faults = [
            lambda text: ProxyAnswer(503, ""),
            lambda text: ProxyAnswer(200, text, is_cut=True),
            lambda text: ProxyAnswer(200, ""),
            lambda text: ProxyAnswer(200, text.splitlines(keepends=True)[0]),
            lambda text: ProxyAnswer(200, '{"results":[{"error":"query-timeout limit exceeded"}]}\n'),
        ]
        statements = []

        def respond(request):
            statements.append(request.statement)
            answer = request.forward()
            return faults.pop()(answer.text) if faults and request.reads_rows and "partial" in answer.text else answer

        self.copy(self.proxy(respond), "--db", "faults")
        self.assertEqual(faults, [])
        self.assertEqual(sum("count(" in one for one in statements), 1, "the comparison has nothing to repair")
        self.assert_equal_answers("faults")

    def test_a_source_that_is_written_all_the_time(self):
        self.create("live", readings(2))
        late = itertools.count(NOW - HOUR + 1)

        def respond(request):
            answer = request.forward()
            if request.statement.startswith("SELECT"):
                write(self.influx, "live", [f"power kw=1,added=2i {next(late)}", f"added v=1 {next(late)}"])
            return answer

        summary = self.copy(self.proxy(respond), "--db", "live")
        self.assertEqual([one["measurement"] for one in summary["measurements"]], ["added", "power"])
        self.assertTrue(ask(self.meridian, "SELECT added FROM power", db="live"))

    def test_floats_that_begin_during_the_copy_are_not_truncated(self):
        self.create("retyped", ["m v=1i 1"])

        def respond(request):
            if request.reads_rows:
                write(self.influx, "retyped", [f"m v=1.5 {NOW}"])
            return request.forward()

        url = self.proxy(respond)
        self.copy(url, "--db", "retyped", code=9)
        self.cli("db", "alter", "retyped", "--float", "m", "v")
        self.copy(url, "--db", "retyped")
        self.assertEqual(ask(self.meridian, "SELECT v FROM m", db="retyped")[0]["values"], [[1, 1], [NOW, 1.5]])

    def test_rows_that_expire_are_no_difference(self):
        edge = time.time_ns() - 2 * HOUR
        self.create("expiring", [f"m v=1 {edge + n * SECOND // 200}" for n in range(-100, 4_000)] + [f"m v=2 {NOW}"])
        ask(self.influx, "ALTER RETENTION POLICY autogen ON expiring DURATION 2h SHARD DURATION 1h")
        self.assertEqual(self.copy(self.influx, "--db", "expiring")["measurements"][0]["meridian"], 1)
        self.assertIn("older than the retention", self.stderr)

    def test_a_shorter_retention_is_refused(self):
        self.create("short", readings(30))
        self.cli("db", "create", "short", "--retention", "1d")
        self.copy(self.influx, "--db", "short", code=3)
        self.copy(self.influx, "--db", "short", "--start", "-1d")

    def test_differences_are_named(self):
        self.create("differs", ["extra v=1 1", f"forecast v=1 {NOW + WEEK}", "hidden _name=1,v=1 1"])
        write(self.meridian, "differs", [f"extra v=1 {NOW}"])
        summary = self.copy(self.influx, "--db", "differs", code=9)
        extra, forecast, hidden = summary["measurements"]
        self.assertEqual(summary["points"], 2)
        self.assertEqual((extra["extra"], forecast["missing"], hidden["unreadable_fields"]), (1, 1, ["_name"]))
        self.assertIn("--future", forecast["refusal"])
        self.cli("db", "alter", "differs", "--future", "30d")
        table = self.cli("import", "--from-influxdb", self.influx, "--db", "differs", code=9)
        self.assertRegex(table, "forecast +1 +1 +equal")

    def test_state_belongs_to_one_source_and_target(self):
        self.create("bound", readings(2))
        outage = ProxyAnswer(503, "")
        url = self.proxy(lambda request: outage if outage and "count(" in request.statement else request.forward())
        flags = ["--db", "bound", "--state-file", "state.json"]
        self.copy(url, *flags, "--timeout", "3s", code=6)
        self.copy(self.influx, *flags, code=2)
        self.cli("db", "drop", "bound", "--yes")
        outage = None
        self.assertEqual(self.copy(url, *flags)["points"], 16)
        self.assert_equal_answers("bound")

    def test_https_with_an_own_ca(self):
        self.create("tls", readings(1))
        self.cli("cert", "create-ca", "--out", "ca")
        self.cli("cert", "create", "router", "127.0.0.1", "--ca", "ca", "--out", "proxy")
        url = self.proxy(ProxyRequest.forward, self.home / "proxy")
        self.copy(url, "--db", "tls", code=5)
        self.copy(f"{url}/", "--db", "tls", "--influxdb-ca-cert", "ca/ca.crt")
        self.assert_equal_answers("tls")

    def test_a_self_signed_certificate_behind_a_forward_proxy(self):
        self.create("far", readings(1))
        certs = openssl_certificate(self.home / "certs", BEHIND_PROXY)
        url = self.proxy(ProxyRequest.forward, certs).replace("127.0.0.1", BEHIND_PROXY)
        proxy = self.enterContext(forward_proxy(self.home / "proxy"))
        flags = ["--db", "far", "--influxdb-ca-cert", certs / "tls.crt"]
        self.copy(url, *flags, code=3, HTTPS_PROXY=proxy.address)
        self.assertIn("407", self.stderr)
        self.copy(url, *flags, HTTPS_PROXY=proxy.url)
        self.assert_equal_answers("far")

    def test_a_mock_of_influxdb_2(self):
        self.create("two", readings(1))
        bucket = {"id": "b1", "orgID": "o1", "name": "any", "retentionRules": [{"everySeconds": 86_400}]}
        documents = {
            "/api/v2/buckets": {"buckets": [bucket, bucket | {"id": "b2", "name": "unmapped"}]},
            "/api/v2/dbrps": {"content": [{"database": "two", "retention_policy": "autogen", "bucketID": "b1"}]},
        }

        def respond(request):
            if request.path == "/ping":
                return ProxyAnswer(204, "", version="v2.7.1")
            if request.authorization != "Token abc==":
                return ProxyAnswer(401, '{"code":"unauthorized","message":"Unauthorized"}')
            return (
                ProxyAnswer(200, json.dumps(documents[request.path]))
                if request.path in documents
                else request.forward()
            )

        url = self.proxy(respond)
        self.copy(url, "--db", "two", INFLUX_TOKEN="abc==")
        self.assertEqual(self.policies(self.meridian, "two"), [("autogen", "24h0m0s", True)])
        self.assert_equal_answers("two")
        documents["/api/v2/dbrps"] = {"content": []}
        self.copy(url, "--dry-run", "--start", "-1h", INFLUX_TOKEN="abc==")
        self.assertIn('bucket "unmapped" is not copied', self.stderr)
        self.assertIn('does not report the retention of "two/autogen"', self.stderr)


class RowLimit(MigrationTest):
    influx_settings = ("max-row-limit = 20",)

    def test_rows_beyond_the_limit_arrive(self):
        self.create("limited", readings(50))
        unchunked = self.proxy(lambda request: request.forward(chunked="false"))
        for name, url in (("chunked", self.influx), ("unchunked", unchunked)):
            self.copy(url, "--db", "limited", "--into", name)
            self.assertEqual(ask(self.meridian, "SELECT count(kw) FROM power", db=name)[0]["values"], [[0, 200]])


class Authentication(MigrationTest):
    influx_settings = ("auth-enabled = true",)

    def test_a_reader_copies_and_the_password_shows_nowhere(self):
        password = "s3cret:ü &"
        admin = {"u": "admin", "p": "admin"}
        ask(self.influx, "CREATE USER admin WITH PASSWORD 'admin' WITH ALL PRIVILEGES")
        ask(self.influx, f"CREATE USER reader WITH PASSWORD '{password}'", **admin)
        ask(self.influx, "CREATE DATABASE open; CREATE DATABASE closed; GRANT READ ON open TO reader", **admin)
        write(self.influx, "open", readings(1), **admin)
        log = self.folder / "influx" / "log"
        logged = log.stat().st_size
        login = {"INFLUX_USERNAME": "reader", "INFLUX_PASSWORD": password}
        (self.home / "login").write_text(f"reader:{password}\r\n")
        for code, arguments, variables in [
            (5, [self.influx], {}),
            (5, [self.influx], login | {"INFLUX_PASSWORD": "s3cret"}),
            (2, [self.influx], login | {"INFLUX_TOKEN": "s3cret"}),
            (2, [self.influx.replace("//", "//reader:s3cret@")], {}),
            (2, [f"{self.influx}?u=reader&p=s3cret"], {}),
            (2, [self.influx, "--influxdb-credentials", "reader:s3cret"], {}),
            (4, [self.influx, "--db", "closed"], login),
            (0, [self.influx], login),
            (0, [self.influx, "--influxdb-credentials", "login"], {}),
        ]:
            summary = self.copy(*arguments, code=code, **variables)
            self.assertEqual(summary and summary["points"], None if code else 8)
            self.assertNotIn("s3cret", self.stderr)
        write(self.meridian, "open", ["power kw=1"])
        self.copy(self.influx, code=9, **login)
        (state,) = self.state_files()
        self.assertNotIn(b"s3cret", state.read_bytes() + log.read_bytes()[logged:])
