"""Continuous queries: rollups equal their query, through late rows, failures and changes of the router."""

import os
import re
import signal
import subprocess
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path

import pytest

from harness.http_client import post, query
from harness.routers import add_router, small_cluster

HOUR, DAY = 3_600, 86_400
# Noon of the day before yesterday.
PAST = int(time.time()) // DAY * DAY - 2 * DAY + 12 * HOUR
HOURLY = "SELECT mean(value) INTO year.sensors FROM sensors GROUP BY time(1h), *"
WAIT_SECONDS = 120


def metric(url, name):
    with urllib.request.urlopen(f"{url}/metrics", timeout=30) as answer:
        return float(re.search(rf"^meridian_router_continuous_{name} (\S+)$", answer.read().decode(), re.MULTILINE)[1])


class RollupCase(unittest.TestCase):
    database = "plant"

    def prepare(self):
        self.ask(f"DROP DATABASE {self.database}; CREATE DATABASE {self.database}")
        self.ask(f"CREATE RETENTION POLICY year ON {self.database} DURATION INF REPLICATION 1")

    def start_cluster(self):
        self.cluster = small_cluster(self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(self.cluster.stop)
        self.url = f"http://{self.cluster.http}"

    def ask(self, statement):
        result = query(self.url, statement, db=self.database)
        self.assertNotIn("error", result, statement)
        return result.get("series", [])

    def write(self, lines, database="", **parameters):
        status, text = post(f"{self.url}/write", lines, db=database or self.database, precision="s", **parameters)
        self.assertEqual(status, 204, text)

    def create(self, name, select, resample=""):
        self.ask(f"CREATE CONTINUOUS QUERY {name} ON {self.database} {resample} BEGIN {select} END")

    def refusal(self, name, select):
        statement = f"CREATE CONTINUOUS QUERY {name} ON {self.database} BEGIN {select} END"
        return query(self.url, statement).get("error", "")

    def rows(self, statement):
        return [row for series in self.ask(statement) for row in series["values"]]

    def eventually(self, find, expected, pause_seconds=0.2):
        deadline = time.monotonic() + WAIT_SECONDS
        while (found := find()) != expected and time.monotonic() < deadline:
            time.sleep(pause_seconds)
        self.assertEqual(found, expected)

    def shows(self, expected, statement="SELECT mean FROM year.sensors"):
        self.eventually(lambda: self.rows(statement), expected)

    def settle(self):
        """Waits until everything written so far is rolled up and checked."""
        for _ in range(2):
            since = time.monotonic()
            self.eventually(lambda since=since: metric(self.url, "lag_seconds") + 1.5 < time.monotonic() - since, True)


@pytest.mark.usefixtures("dev_server")
class MainPath(RollupCase):
    def test_existing_and_late_rows_are_rolled_up(self):
        self.url, self.database = os.environ["MERIDIAN_URL"], "rollups"
        self.prepare()
        self.addCleanup(self.ask, "DROP DATABASE rollups")
        self.write(f"sensors,city=oslo value=1 {PAST}\nsensors,city=oslo value=3 {PAST + 60}")
        self.create("hourly", HOURLY)
        self.shows([[PAST, "oslo", 2]], "SELECT * FROM year.sensors")
        self.write(f"sensors,city=oslo value=8 {PAST + 120}")
        self.shows([[PAST, 4]])
        listed = HOURLY.replace("INTO ", "INTO rollups.").replace("FROM ", "FROM rollups.autogen.")
        statement = f"CREATE CONTINUOUS QUERY hourly ON rollups BEGIN {listed} END"
        self.assertIn(["hourly", statement], self.listed())
        self.ask("DROP CONTINUOUS QUERY hourly ON rollups")
        self.assertNotIn(["hourly", statement], self.listed())

    def listed(self):
        return [row for series in self.ask("SHOW CONTINUOUS QUERIES") for row in series.get("values", [])]


@pytest.mark.slow
class Rollups(RollupCase):
    def setUp(self):
        self.start_cluster()
        self.prepare()

    def test_statements(self):
        self.ask("CREATE RETENTION POLICY hour ON plant DURATION 1h REPLICATION 1; CREATE DATABASE empty")
        self.create("hourly", HOURLY)
        self.create("hourly", HOURLY.replace("1h", "60m").lower())
        for name, select, reason in [
            ("hourly", HOURLY.replace("mean", "max"), "continuous query already exists"),
            ("again", HOURLY.replace("1h", "1d"), "same points"),
            ("back", "SELECT max(mean) AS value INTO sensors FROM year.sensors GROUP BY time(1d)", "cycle"),
            ("cut", "SELECT max(v) INTO year.m FROM hour.m GROUP BY time(2h)", "retention"),
            ("lost", "SELECT max(v) INTO nowhere.m FROM m GROUP BY time(2h)", "retention policy not found"),
            ("total", "SELECT elapsed(cumulative_sum(max(v))) INTO t FROM m GROUP BY time(2h)", "all earlier windows"),
            ("rate", "SELECT derivative(max(v)) INTO year.m FROM hour.m GROUP BY time(30m)", "retention"),
            ("long", f"SELECT max(v) INTO year.{'m' * 9_000} FROM m GROUP BY time(2h)", "over the limit"),
        ]:
            self.assertIn(reason, self.refusal(name, select))
        filled = "CREATE CONTINUOUS QUERY f ON plant BEGIN SELECT max(v) INTO f FROM m GROUP BY time(1h) fill(0) END"
        self.assertEqual(query(self.url, filled), {"statement_id": 0})
        self.ask("DROP CONTINUOUS QUERY absent ON plant; DROP CONTINUOUS QUERY f ON nowhere")
        listed = {one["name"]: [row[0] for row in one.get("values", [])] for one in self.ask("SHOW CONTINUOUS QUERIES")}
        self.assertEqual(listed, {"empty": [], "plant": ["hourly", "f"]})
        self.ask("DROP DATABASE plant; CREATE DATABASE plant")
        self.assertFalse(any("values" in series for series in self.ask("SHOW CONTINUOUS QUERIES")))
        self.eventually(lambda: metric(self.url, "lease"), 0)

    def test_years_of_data_in_three_levels_equal_their_queries(self):
        times = [1, *range(PAST - 800 * DAY, PAST, 7 * HOUR + 11)]
        self.write("\n".join(f"{name},id={at % 3} v={at % 50},n={at % 7}i {at}" for at in times for name in "ab"))
        self.ask("CREATE DATABASE other")
        levels = [
            ("sum(*)", "plant.year", "plant.autogen", "time(1h), *"),
            ("max(*)", "other.autogen", "plant.year", "time(1d), * fill(none) tz('Europe/Berlin')"),
        ]
        for number, (columns, target, source, groups) in enumerate(levels):
            self.create(
                f"q{number}", f"SELECT {columns} INTO {target}.:MEASUREMENT FROM {source}./^[ab]$/ GROUP BY {groups}"
            )
        self.create("q2", "SELECT count(max_sum_v) INTO other..weekly FROM other..a GROUP BY time(1w)")
        for late in ["", f"a,id=new v=1000 {PAST - 400 * DAY}"]:
            if late:
                self.write(late)
            for columns, target, source, groups in levels:
                groups = groups if "fill" in groups else f"{groups} fill(none)"
                expected = self.ask(f"SELECT {columns} FROM {source}./^[ab]$/ GROUP BY {groups}")
                self.eventually(lambda target=target: self.ask(f"SELECT * FROM {target}./^[ab]$/ GROUP BY *"), expected)
            ended = f"time < {(int(time.time()) - HOUR) // (7 * DAY) * 7 * DAY}s"
            weekly = self.rows(f"SELECT count(max_sum_v) FROM other..a WHERE {ended} GROUP BY time(1w) fill(none)")
            self.shows(weekly, f"SELECT count FROM other..weekly WHERE {ended}")
        self.settle()
        runs = metric(self.url, "runs_total")
        self.settle()
        self.assertLessEqual(metric(self.url, "runs_total"), runs + 3, "only a window that has just ended may run")
        self.assertLess(runs, 300)
        self.assertEqual(metric(self.url, "errors_total"), 0)

    def test_a_window_is_written_when_it_ends_and_before_only_with_resample(self):
        self.create("short", "SELECT count(v) INTO year.short FROM m GROUP BY time(2s)")
        # The open window ends in half a year.
        open_window = f"time(52w, {(PAST - 26 * 7 * DAY) % (52 * 7 * DAY)}s)"
        self.create("closed", f"SELECT count(v) INTO year.closed FROM m GROUP BY {open_window}")
        self.create(
            "open", f"SELECT count(v) INTO year.open FROM m GROUP BY {open_window}", "RESAMPLE EVERY 1s FOR 99w"
        )
        self.settle()
        soon = int(time.time()) // 2 * 2 + 10
        for count in [1, 2]:
            self.write(f"m,id={count} v=1 {soon}")
            self.shows([[PAST - 26 * 7 * DAY, count]], "SELECT count FROM year.open")
        self.shows([[soon, 2]], "SELECT count FROM year.short")
        self.assertGreaterEqual(time.time(), soon + 1)
        self.assertEqual(self.rows("SELECT count FROM year.closed"), [])

    def test_a_trim_changes_no_rollup_and_an_overwritten_one_is_repaired(self):
        self.write("\n".join(f"sensors value={at} {PAST + at * HOUR // 2}" for at in range(6)))
        self.create("hourly", HOURLY)
        expected = [[PAST, 0.5], [PAST + HOUR, 2.5], [PAST + 2 * HOUR, 4.5]]
        self.shows(expected)
        self.settle()
        self.ask(f"DELETE FROM autogen.sensors WHERE time <= {PAST + HOUR}s")
        self.write(f"sensors mean=99 {PAST + 2 * HOUR}", rp="year")
        self.settle()
        self.assertEqual(self.rows("SELECT mean FROM year.sensors"), expected)
        self.assertEqual(metric(self.url, "rows_written_total"), 4)

    def test_a_trim_waits_until_its_rows_are_rolled_up(self):
        self.write(f"sensors value=1 {PAST}")
        self.create("hourly", HOURLY)
        self.ask(f"DELETE FROM autogen.sensors WHERE time < {PAST + HOUR}s")
        self.write(f"sensors value=2 {PAST + HOUR}")
        self.ask(f"DELETE FROM autogen.sensors WHERE time < {PAST + 2 * HOUR}s")
        self.assertEqual(self.rows("SELECT mean FROM year.sensors"), [[PAST, 1], [PAST + HOUR, 2]])

    def test_a_window_that_retention_has_cut_is_left_alone(self):
        self.write(f"sensors value=1 {PAST - 11 * HOUR}\nsensors value=3 {PAST + 11 * HOUR}")
        self.create("daily", HOURLY.replace("1h", "1d"))
        self.shows([[PAST - 12 * HOUR, 2]])
        self.ask(f"ALTER RETENTION POLICY autogen ON plant DURATION {int(time.time()) - PAST}s")
        self.shows([[PAST + 11 * HOUR, 3]], "SELECT value FROM sensors")
        self.write(f"sensors value=5 {PAST + 10 * HOUR}\nsensors value=7 {PAST + DAY}")
        self.shows([[PAST - 12 * HOUR, 2], [PAST + 12 * HOUR, 7]])

    def test_a_failing_query_holds_up_no_other_and_recovers(self):
        self.write(f"sensors mean=1i {PAST - DAY}", rp="year")
        self.write(f'sensors value=1.5 {PAST}\nfine value=2 {PAST}\ntexts value="a" {PAST}')
        self.create("all", "SELECT mean(value) INTO year.:MEASUREMENT FROM sensors, fine GROUP BY time(1h)")
        for number in range(6):
            self.create(f"bad{number}", f"SELECT mean(value) INTO year.bad{number} FROM texts GROUP BY time(1h)")
        self.shows([[PAST, 2]], "SELECT mean FROM year.fine")
        self.eventually(lambda: metric(self.url, "failing"), 7)
        self.assertIn("field type conflict", self.cluster.tail("router", 500))
        self.write(f"fine value=4 {PAST + 1}")
        self.shows([[PAST, 3]], "SELECT mean FROM year.fine")
        self.cluster.meridian("db", "alter", "plant/year", "--float", "sensors", "mean")
        self.shows([[PAST - DAY, 1], [PAST, 1.5]])

    def test_a_query_keeps_its_policies_and_waits_for_a_dropped_one(self):
        self.write(f"sensors value=1 {PAST}")
        self.create("hourly", HOURLY)
        self.shows([[PAST, 1]])
        self.ask("DROP RETENTION POLICY year ON plant")
        self.eventually(lambda: metric(self.url, "failing"), 1)
        self.ask("CREATE RETENTION POLICY year ON plant DURATION INF REPLICATION 1 DEFAULT")
        self.shows([[PAST, 1]])
        self.eventually(lambda: metric(self.url, "failing"), 0)

    def test_another_router_goes_on_from_the_saved_progress(self):
        first = self.url
        self.write(f"sensors value=1 {PAST}\nsensors value=3 {PAST + 1}\nsensors value=5 {PAST + HOUR}")
        self.create("hourly", HOURLY)
        self.shows([[PAST, 2], [PAST + HOUR, 5]])
        version = self.map_version()
        self.eventually(lambda: self.map_version() > version, True)
        self.url = add_router(self.cluster)
        self.ask(f"DELETE FROM autogen.sensors WHERE time = {PAST}s")
        self.assertEqual([metric(first, "lease"), metric(self.url, "lease")], [1, 0])
        self.cluster.processes["router"].send_signal(signal.SIGSTOP)
        self.write(f"sensors value=7 {PAST + HOUR + 1}")
        self.shows([[PAST, 2], [PAST + HOUR, 6]])
        self.cluster.processes["router"].send_signal(signal.SIGCONT)
        self.eventually(lambda: [metric(first, "lease"), metric(self.url, "lease")], [0, 1])

    def map_version(self):
        with urllib.request.urlopen(f"{self.url}/metrics", timeout=30) as answer:
            return int(re.search(r"^meridian_router_map_version (\d+)", answer.read().decode(), re.MULTILINE)[1])

    def test_a_restore_brings_queries_back_unless_it_renames_their_database(self):
        archive = (Path(self.cluster.folder) / "backups").as_uri()
        self.write(f"sensors value=1 {PAST}")
        self.create("hourly", HOURLY)
        self.shows([[PAST, 1]])
        self.cluster.meridian("backup", "create", archive)
        self.cluster.meridian("backup", "restore", archive, "--db", "plant", "--as", "copy")
        self.assertEqual(
            [series["name"] for series in self.ask("SHOW CONTINUOUS QUERIES") if "values" in series], ["plant"]
        )
        for options in [["--db", "plant"], []]:
            self.start_cluster()
            self.cluster.meridian("backup", "restore", archive, *options)
            self.write(f"sensors value=3 {PAST + 1}")
            self.shows([[PAST, 2]])

    def back_up(self):
        archive = str(Path(self.cluster.folder) / "backups")
        self.cluster.meridian("backup", "create", archive)
        return archive

    def restore(self, archive, *options):
        command = [self.cluster.binary, "backup", "restore", archive, *options, "--server", self.cluster.grpc]
        return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False)

    def test_a_restore_with_a_longer_retention_keeps_the_rollup_of_a_window_that_was_cut(self):
        self.write("\n".join(f"sensors value={value} {PAST + at}" for value, at in [(1, 0), (3, 3000), (7, HOUR)]))
        self.create("hourly", HOURLY)
        rollups = [[PAST, 2], [PAST + HOUR, 7]]
        self.shows(rollups)
        self.ask(f"ALTER RETENTION POLICY autogen ON plant DURATION {int(time.time()) - PAST - 1500}s")
        self.shows([[PAST + 3000, 3], [PAST + HOUR, 7]], "SELECT value FROM sensors")
        archive = self.back_up()
        # The second backup has a policy without a retention, and without a cutoff in its shards.
        for _ in range(2):
            self.ask("DROP DATABASE plant")
            self.assertEqual(self.restore(archive, "--db", "plant", "--retention", "0").returncode, 0)
            rollups.append([rollups[-1][0] + HOUR, 9])
            self.write(f"sensors value=9 {rollups[-1][0]}")
            self.shows(rollups[-1:], f"SELECT mean FROM year.sensors WHERE time >= {rollups[-1][0]}s")
            self.settle()
            self.assertEqual(self.rows("SELECT mean FROM year.sensors"), rollups)
            self.back_up()

    def test_a_restore_of_one_database_overwrites_no_rollup_in_another(self):
        self.ask("CREATE DATABASE reports")
        select = "SELECT sum(value) INTO reports.autogen.sensors FROM plant.autogen.sensors GROUP BY time(1h)"
        report = "SELECT sum FROM reports.autogen.sensors"
        self.create("hourly", HOURLY)
        self.create("outward", select)
        self.write(f"sensors value=1 {PAST}")
        archive = self.back_up()
        self.write(f"sensors value=10 {PAST + 1}")
        self.shows([[PAST, 11]], report)
        self.ask("DROP DATABASE plant")
        done = self.restore(archive, "--db", "plant")
        self.assertRegex(done.stderr, 'left out, because .* database "reports".*outward')
        self.shows([[PAST, 1]])
        self.settle()
        self.assertEqual(self.rows(report), [[PAST, 11]])

        # A query that belongs to the other database outlives the drop.
        self.ask(f"CREATE CONTINUOUS QUERY inward ON reports BEGIN {select} END; DROP DATABASE plant")
        for dry_run in (["--dry-run"], []):
            done = self.restore(archive, "--db", "plant", *dry_run)
            self.assertEqual((done.returncode, '"inward" on "reports"' in done.stderr), (3, True), done.stderr)
        self.assertEqual(self.restore(archive, "--db", "plant", "--as", "copy").returncode, 0)
