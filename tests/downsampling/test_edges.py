"""Rollups at the edges of windows, across gaps and after deletes, and the deletes that would take them away."""

import json

import pytest

from downsampling.test_continuous_queries import HOUR, PAST, RollupCase
from harness.http_client import post, query

STEPS = "(SELECT difference(kwh) AS d FROM meter GROUP BY *)"


class Edges(RollupCase):
    database = "edges"

    def setUp(self):
        self.start_cluster()
        self.prepare()

    def values(self, measurement):
        return [row[1] for row in self.rows(f"SELECT * FROM year.{measurement} GROUP BY *")]

    def test_meters_have_the_values_of_their_select_and_lose_deleted_rows(self):
        self.write("\n".join(f"meter w=60,kwh={minute} {PAST + 60 * minute}" for minute in range(181)))
        self.write("\n".join(f"silent kwh={10 * hour} {PAST + hour * HOUR}" for hour in (0, 1, 3, 4)))
        expected = {
            "energy": ("integral(w, 1h)", "meter", [60, 60, 60]),
            "steps": ("sum(d)", STEPS, [59, 60, 60, 1]),
            "used": ("non_negative_difference(last(kwh))", "silent", [10, 20, 10]),
            "late": ("count(w)", f"meter WHERE time >= {PAST + 2 * HOUR}s", [60, 1]),
            "counts": ("count(w)", "meter", [60, 60, 60, 1]),
        }
        for name, (columns, source, _) in expected.items():
            select = f"SELECT {columns} INTO year.{name} FROM {source} GROUP BY time(1h)"
            created = query(self.url, f"CREATE CONTINUOUS QUERY {name} ON edges RESAMPLE EVERY 2h BEGIN {select} END")
            self.assertEqual(created, {"statement_id": 0}, "neither an error nor a warning")
        for name, (*_, values) in expected.items():
            self.eventually(lambda name=name: [round(value, 6) for value in self.values(name)], values)
        self.ask(f"DELETE FROM meter WHERE time >= {PAST + 600}s AND time < {PAST + 1_200}s")
        self.ask(f"DELETE FROM silent WHERE time = {PAST + 3 * HOUR}s")
        self.eventually(lambda: self.values("counts"), [50, 60, 60, 1])
        self.shows([[PAST + HOUR, 10], [PAST + 4 * HOUR, 30]], "SELECT * FROM year.used")

    def test_an_old_row_with_another_field_leaves_imported_history(self):
        queries = {"total": "sum(kwh)", "filled": "sum(kwh)", "used": "non_negative_difference(last(kwh))"}
        self.write("\n".join(f"{name} v=7 {PAST + hour * HOUR}" for name in queries for hour in range(4)), rp="year")
        self.write(f"m battery=1 {PAST}\nm kwh=10 {PAST + 3 * HOUR}\nm kwh=30 {PAST + 4 * HOUR}")
        for name, column in queries.items():
            fill = "fill(0)" if name == "filled" else ""
            self.create(name, f"SELECT {column} AS v INTO year.{name} FROM m GROUP BY time(1h) {fill}")
        self.settle()
        found = {name: self.values(name)[:5] for name in queries}
        self.assertEqual(found, {"total": [7, 7, 7, 10, 30], "filled": [7, 7, 7, 10, 30], "used": [7, 7, 7, 7, 20]})

    def test_a_late_row_does_not_have_a_fill_replace_imported_history(self):
        self.write("\n".join(f"filled v=7 {PAST + hour * HOUR}" for hour in range(4)), rp="year")
        self.write(f"m kwh=10 {PAST + 4 * HOUR}")
        self.create("filled", "SELECT sum(kwh) AS v INTO year.filled FROM m GROUP BY time(1h) fill(0)")
        self.eventually(lambda: self.values("filled")[:6], [7, 7, 7, 7, 10, 0])
        self.write(f"m kwh=1 {PAST}\nm kwh=5 {PAST + 5 * HOUR}")
        self.settle()
        self.assertEqual(self.values("filled")[:6], [7, 7, 7, 7, 10, 5])

    def test_the_policy_of_the_request_applies_to_a_new_query(self):
        statement = "CREATE CONTINUOUS QUERY q ON edges BEGIN SELECT sum(v) INTO t FROM m GROUP BY time(1h) END"
        self.assertNotIn("error", query(self.url, statement, db="edges", rp="year"))
        self.assertIn("INTO edges.year.t FROM edges.year.m", self.rows("SHOW CONTINUOUS QUERIES")[0][1])

    def test_what_cannot_equal_its_select_is_rejected(self):
        for select, reason in [
            ("cumulative_sum(sum(w)) INTO year.t FROM meter", "cumulative_sum() depends on all earlier windows"),
            ("sum(v) INTO year.both FROM x1, x2", "INTO policy.:MEASUREMENT"),
            ("sum(v) INTO year.t FROM meter WHERE time > now() - 1h", "a condition on now()"),
        ]:
            self.assertIn(reason, self.refusal("q", f"SELECT {select} GROUP BY time(1h)"))

    def test_a_delete_without_a_policy_does_not_take_a_rollup_with_its_source(self):
        rows = "\n".join(f"{name},id=a v=1 {PAST}" for name in ["s", "near", "near_sum", "other"])
        self.write(rows)
        self.write(f"s,id=a sum=1 {PAST}\nother,id=a v=1 {PAST}", rp="year")
        self.create("hourly", "SELECT sum(v) INTO year.s FROM s GROUP BY time(1h), *")
        self.create("beside", "SELECT sum(v) INTO near_sum FROM near GROUP BY time(1h), *")
        for statement in [
            "DELETE FROM s WHERE time < now() - 1d",
            "DELETE FROM /^s/",
            "DELETE WHERE time < now() - 1d",
            "DROP SERIES FROM s WHERE id = 'a'",
            "DROP SERIES WHERE id = 'a'",
            "DROP MEASUREMENT s",
            "DELETE FROM /^near/",
        ]:
            self.assertRegex(query(self.url, statement, db="edges")["error"], 'as in DELETE FROM "autogen"."(s|near)"')
        everything = json.dumps({"start": "1970-01-01T00:00:00Z", "stop": "2200-01-01T00:00:00Z"})
        status, text = post(f"{self.url}/api/v2/delete", everything, bucket="edges")
        self.assertEqual((status, "near_sum" in text), (400, True), text)
        self.assertEqual(len(self.rows("SELECT v FROM /./")), 4)

        self.ask("DELETE FROM other")
        self.assertNotIn("error", query(self.url, "DROP MEASUREMENT s", db="edges", rp="autogen"))
        self.assertEqual(self.rows("SELECT sum, v FROM year././"), [[PAST, 1, None]])
        self.ask("DELETE FROM autogen.s, year.s")
        self.assertEqual(self.rows("SELECT * FROM year././"), [])

    @pytest.mark.slow
    def test_a_value_behind_a_gap_outlives_the_trimmed_row_before_the_gap(self):
        rows = [("a", hour) for hour in range(12)] + [("b", hour) for hour in (0, 1, 9, 10)]
        self.write("\n".join(f"meter,id={name} kwh={hour} {PAST + hour * HOUR + 60}" for name, hour in rows))
        self.create("total", f"SELECT sum(d) INTO year.total FROM {STEPS} GROUP BY time(1h)")
        self.create("area", "SELECT integral(kwh, 1h) INTO year.area FROM meter GROUP BY time(1h), *")
        self.create("used", "SELECT difference(last(kwh)) INTO year.used FROM meter GROUP BY time(1h), *")
        self.settle()
        before = self.ask("SELECT * FROM year././ GROUP BY *")
        self.assertIn([PAST + 9 * HOUR, 9], self.rows("SELECT sum FROM year.total"))
        self.ask(f"DELETE FROM autogen.meter WHERE time < {PAST + 3 * HOUR}s")
        self.write(f"meter,id=b kwh=9 {PAST + 9 * HOUR + 60}")
        self.settle()
        self.assertEqual(self.ask("SELECT * FROM year././ GROUP BY *"), before)

    @pytest.mark.slow
    def test_a_delete_leaves_the_points_of_retired_and_imported_series(self):
        self.write("\n".join(f"m,id={name} v=1 {PAST + hour * HOUR}" for name in "ab" for hour in range(3)))
        self.write(f"m,id=imported sum=7 {PAST + HOUR}\nm,id=a,extra=x sum=8 {PAST + HOUR}", rp="year")
        self.create("hourly", "SELECT sum(v) INTO year.m FROM m GROUP BY time(1h), *")
        self.settle()
        self.ask("DROP SERIES FROM autogen.m WHERE id = 'b'")
        self.ask(f"DELETE FROM autogen.m WHERE time = {PAST + HOUR}s")
        left = f"SELECT sum, id FROM year.m WHERE time = {PAST + HOUR}s"
        self.eventually(lambda: sorted(row[1:] for row in self.rows(left)), [[1, "b"], [7, "imported"], [8, "a"]])
