"""Rollups of power and meter readings: the values of InfluxDB's SELECT, which outlast trimmed raw rows."""

import json
import random
import tempfile
import time
from pathlib import Path

import pytest

from downsampling.test_continuous_queries import DAY, HOUR, PAST, RollupCase
from harness.http_client import post, query
from harness.influx_server import influx_server

pytestmark = pytest.mark.slow

MIDNIGHT = PAST - 12 * HOUR
DAILY = "SELECT sum(kwh) INTO year.meter FROM meter GROUP BY time(1d), *"
# The columns, the source with its condition, and what follows the windows.
QUERIES = [
    ("mean(w), last(kwh)", "m", ", * fill(linear)"),
    ("max(x)", "(SELECT abs(w - 50) AS x FROM m)", ", id fill(previous)"),
    ("difference(last(kwh))", "m", ", *"),
    ("non_negative_derivative(max(w), 1s)", "m", ", *"),
    ("non_negative_difference(last(kwh))", "m", ", *"),
    ("sum(d)", "(SELECT difference(kwh) AS d FROM m GROUP BY *)", ", *"),
    ("sum(d)", "(SELECT non_negative_difference(last(kwh)) AS d FROM m GROUP BY time(1h), id)", ""),
    ("sum(d)", "(SELECT moving_average(last(kwh), 2) AS d FROM m GROUP BY time(1h), id)", ""),
    ("difference(sum(w))", "m", ", * fill(0)"),
    ("derivative(last(kwh), 1s)", "m", ", * fill(previous)"),
]


class Meters(RollupCase):
    def setUp(self):
        self.start_cluster()
        self.prepare()

    def rounded(self, url, statement):
        found = query(url, statement, db="plant").get("series", [])
        return [(one.get("tags"), [[round(cell, 9) for cell in row] for row in one["values"]]) for one in found]

    @pytest.mark.tools("influxdb")
    def test_the_values_are_those_that_influxdb_selects_over_all_time(self):
        peer = self.enterContext(influx_server(Path(self.enterContext(tempfile.TemporaryDirectory()))))
        query(peer, "CREATE DATABASE plant; CREATE RETENTION POLICY year ON plant DURATION INF REPLICATION 1")
        draw, lines, ended = random.Random(1), [], f"time < {PAST + 10 * HOUR}s"
        for sensor in (1, 2):
            times = [at for hour in (0, 1, 2, 4, 5, 8) for at in draw.sample(range(hour * HOUR, (hour + 1) * HOUR), 3)]
            lines += [f"m,id={sensor} w={draw.randrange(100)},kwh={at * sensor / 8} {PAST + at}" for at in times]
        for url in [peer, self.url]:
            self.assertEqual(post(f"{url}/write", "\n".join(lines), db="plant", precision="s")[0], 204)
        for number, (columns, source, rest) in enumerate(QUERIES):
            select = f"SELECT {columns} INTO year.t{number} FROM {source} {{}} GROUP BY time(1h){rest}"
            self.create(f"q{number}", select.format(""))
            self.assertNotIn("error", query(peer, select.format(f"WHERE {ended}"), db="plant"))
        for number, (columns, *_) in enumerate(QUERIES):
            with self.subTest(columns):
                statement = f"SELECT * FROM year.t{number} WHERE {ended} GROUP BY *"
                expected = self.rounded(peer, statement)
                self.assertTrue(expected)
                self.eventually(lambda statement=statement: self.rounded(self.url, statement), expected)

    def test_a_late_reading_corrects_its_hour_and_the_next(self):
        self.write("\n".join(f"meter kwh={10 * hour} {PAST + hour * HOUR}" for hour in range(3)))
        self.create("hourly", "SELECT difference(last(kwh)) AS used INTO year.meter FROM meter GROUP BY time(1h)")
        self.shows([[PAST + HOUR, 10], [PAST + 2 * HOUR, 10]], "SELECT used FROM year.meter")
        self.settle()
        self.write(f"meter kwh=17 {PAST + HOUR + 60}")
        self.shows([[PAST + HOUR, 17], [PAST + 2 * HOUR, 3]], "SELECT used FROM year.meter")

    def test_a_late_reading_corrects_the_total_of_several_meters(self):
        self.write("\n".join(f"meter,id={n} kwh={n * hour} {PAST + hour * HOUR}" for hour in range(3) for n in (1, 9)))
        steps = "SELECT difference(last(kwh)) AS d FROM meter GROUP BY time(1h), id"
        select = f"SELECT sum(d) INTO year.total FROM ({steps}) GROUP BY time(1h)"
        self.create("total", select)
        self.shows([[PAST + HOUR, 10], [PAST + 2 * HOUR, 10]], "SELECT sum FROM year.total")
        self.settle()
        self.write(f"meter,id=9 kwh=12 {PAST + HOUR + 60}")
        self.shows([[PAST + HOUR, 13], [PAST + 2 * HOUR, 7]], "SELECT sum FROM year.total")

    def test_a_query_writes_another_field_of_its_source_and_comes_to_rest(self):
        self.write(f"meter,id=a e=1 {PAST}\nmeter,id=a e=3 {PAST + 60}")
        self.create("beside", "SELECT mean(e) AS e_mean INTO meter FROM meter GROUP BY time(1h), *")
        self.shows([[PAST, 1, 2], [PAST + 60, 3, None]], "SELECT e, e_mean FROM meter")
        self.write(f"meter,id=a e=8 {PAST + 120}")
        self.shows([[PAST, 4]], "SELECT e_mean FROM meter")
        self.settle()

    def write_a_day(self):
        lines = ["meter,id=a kwh=1", "meter,id=b kwh=1", "room c=20"]
        self.write("\n".join(f"{line} {MIDNIGHT + hour * HOUR}" for line in lines for hour in range(24)))

    def sums(self):
        return [row[1] for row in self.rows("SELECT sum FROM year.meter GROUP BY id")]

    def test_trimmed_rows_change_no_rollup_even_after_a_restore(self):
        self.write_a_day()
        self.create("daily", DAILY)
        self.eventually(self.sums, [24, 24])
        self.ask(f"DELETE FROM autogen.meter WHERE id = 'a' AND time < {MIDNIGHT + 18 * HOUR}s")
        self.create("rooms", "SELECT mean(c) INTO year.room FROM room GROUP BY time(1d)")
        self.write(f"meter,id=b kwh=1 {MIDNIGHT + 1}")
        self.shows([[MIDNIGHT, 20]], "SELECT mean FROM year.room")
        self.eventually(self.sums, [24, 25])
        archive = str(Path(self.cluster.folder) / "backups")
        self.cluster.meridian("backup", "create", archive)
        self.ask("DROP DATABASE plant")
        self.cluster.meridian("backup", "restore", archive, "--db", "plant")
        self.write(f"meter,id=b kwh=1 {MIDNIGHT + 2}")
        self.eventually(self.sums, [24, 26])

    def test_no_kind_of_trim_lets_a_later_write_shrink_a_total(self):
        evening = MIDNIGHT + 18 * HOUR
        stop = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(evening))
        ranged = {"start": "2020-01-01T00:00:00Z", "stop": stop, "predicate": '_measurement="ranged"'}
        trims = {
            "ranged": ("/api/v2/delete", json.dumps(ranged), {"bucket": "plant/autogen"}),
            "retired": ("/query", "", {"q": "DROP SERIES FROM retired WHERE id = 'b'"}),
            "listed": ("/query", "", {"q": "DELETE FROM autogen.listed WHERE id = 'b' OR id = 'c.d'"}),
            "several": (
                "/query",
                "",
                {"q": f"DELETE FROM autogen.several WHERE id =~ /^[ab]$/ AND time > 1s AND time < {evening}s"},
            ),
            "mixed": (
                "/query",
                "",
                {"q": f"DELETE FROM autogen.mixed WHERE time >= {MIDNIGHT}s AND time < {evening}s"},
            ),
            "sql": ("/api/v3/query_sql", "", {"q": f"DELETE FROM sql WHERE time > '2020-01-01' AND time < '{stop}'"}),
            "part": ("/query", "", {"q": "DROP MEASUREMENT part", "rp": "autogen"}),
        }
        series = [f"{name},id={sensor}" for name in [*trims, "middle"] for sensor in "ab"]
        self.write("\n".join(f"{one} kwh=1 {MIDNIGHT + hour * HOUR}" for one in series for hour in range(24)))
        # One series of this measurement has an older row.
        self.write(f"mixed,id=a kwh=1 {MIDNIGHT - 9 * DAY}")
        self.ask("CREATE RETENTION POLICY other ON plant DURATION INF REPLICATION 1")
        self.write(f"part,id=c kwh=1 {MIDNIGHT}", rp="other")
        for name in [*trims, "middle"]:
            source = "autogen.part, other.part" if name == "part" else name
            self.create(f"q_{name}", f"SELECT sum(kwh) INTO year.total_{name} FROM {source} GROUP BY time(1d)")
        totals = f"SELECT sum FROM year./^total_/ WHERE time = {MIDNIGHT}s"
        self.eventually(lambda: len(self.rows(totals)), 8)
        before = self.ask(totals)
        self.settle()
        for path, body, parameters in trims.values():
            status, text = post(self.url + path, body, **(parameters if body else parameters | {"db": "plant"}))
            self.assertTrue(status < 300 and "error" not in text, text)
        for late in ["room", *trims]:
            self.write(f"{late},id=a kwh=1 {MIDNIGHT + 20 * HOUR + 1}")
        self.settle()
        self.assertEqual(self.ask(totals), before)

        # A delete in the middle is not a trim.
        self.ask(f"DELETE FROM autogen.middle WHERE time > {MIDNIGHT}s AND time < {evening}s")
        self.shows([[MIDNIGHT, 14]], "SELECT sum FROM year.total_middle")
        # A retired sensor has no part in other days.
        for name in ["retired", "listed"]:
            self.write(f"{name},id=a kwh=3 {MIDNIGHT - DAY}")
            self.shows([[MIDNIGHT - DAY, 3], [MIDNIGHT, 48]], f"SELECT sum FROM year.total_{name}")

    def test_rows_that_replace_an_emptied_source_are_rolled_up(self):
        self.write_a_day()
        self.create("daily", DAILY)
        self.eventually(self.sums, [24, 24])
        self.ask("DELETE FROM autogen.meter WHERE time < now()")
        self.write(f"meter,id=a kwh=5 {MIDNIGHT}")
        self.eventually(self.sums, [5, 24])

    def test_a_query_that_is_created_again_keeps_what_a_trim_by_tag_has_cut(self):
        days = range(MIDNIGHT - DAY, MIDNIGHT + DAY, HOUR)
        self.write("\n".join(f"meter,id={name} kwh=1 {at}" for name in "ab" for at in days))
        total = "SELECT sum(kwh) INTO year.total FROM meter GROUP BY time(1d)"
        totals = [[MIDNIGHT - DAY, 48], [MIDNIGHT, 48]]
        self.create("daily", DAILY)
        self.create("total", total)
        self.eventually(self.sums, [24, 24, 24, 24])
        self.shows(totals, "SELECT sum FROM year.total")
        self.ask(f"DELETE FROM autogen.meter WHERE id = 'a' AND time < {MIDNIGHT + 18 * HOUR}s")
        self.ask("DROP CONTINUOUS QUERY daily ON plant; DROP CONTINUOUS QUERY total ON plant")
        self.create("daily", DAILY)
        self.create("total", total)
        self.settle()
        self.write(f"meter,id=b kwh=1 {MIDNIGHT + 1}")
        self.eventually(self.sums, [24, 24, 24, 25])
        self.settle()
        self.shows(totals, "SELECT sum FROM year.total")

    def test_an_imported_rollup_keeps_the_window_whose_raw_rows_begin_late(self):
        self.write("\n".join(f"meter kwh=1 {MIDNIGHT - DAY + hour * HOUR}" for hour in range(18, 48)))
        self.write(f"meter sum=24 {MIDNIGHT - DAY}\nmeter sum=99 {MIDNIGHT}", rp="year")
        self.create("daily", DAILY)
        self.shows([[MIDNIGHT - DAY, 24], [MIDNIGHT, 24]], "SELECT sum FROM year.meter")
        self.settle()
        self.assertEqual(self.sums(), [24, 24])

    def test_two_queries_share_a_field_by_a_tag_but_not_by_a_field(self):
        self.write(f'm,kind=a v=1 {PAST}\nm,kind=b v=2 {PAST}\nm,kind=b v=4,state="on" {PAST + 1}')
        select = "SELECT {}(v) AS v INTO year.{} FROM m WHERE {} GROUP BY time(1h), *"
        self.create("a", select.format("sum", "m", "kind = 'a'"))
        self.create("b", select.format("mean", "m", "kind = 'b'"))
        self.shows([[PAST, "a", 1], [PAST, "b", 3]], "SELECT * FROM year.m")
        self.create("started", select.format("sum", "n", "state = 'on'"))
        self.assertIn("is a field", self.refusal("stopped", select.format("sum", "n", "state = 'off'")))

    def test_a_policy_that_keeps_one_window_has_the_open_one(self):
        self.ask("CREATE RETENTION POLICY today ON plant DURATION 1d REPLICATION 1")
        self.write(f"meter kwh=3 {int(time.time())}")
        start = int(time.time()) - 12 * HOUR
        self.create("today", f"SELECT sum(kwh) INTO today.meter FROM meter GROUP BY time(1d, {start % DAY}s)")
        self.shows([[start, 3]], "SELECT sum FROM today.meter")
