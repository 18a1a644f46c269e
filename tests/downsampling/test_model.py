"""Writes, overwrites, deletes and trims at random under each kind of continuous query.

A twin database gets everything but the trims. Each rollup must then equal its SELECT over the twin.
"""

import os
import random
import time
from dataclasses import dataclass

import pytest

from downsampling.test_continuous_queries import HOUR, RollupCase
from harness.http_client import query

WINDOWS = 120
SERIES = ["id=a,site=x", "id=b,site=x", "id=c,site=y"]
# Windows in a row that have all values. No query reaches across so many.
FULL_WINDOWS = 5


@dataclass(frozen=True)
class Kind:
    columns: str
    source: str = "m"
    groups: str = ", *"
    fill: str = "none"
    condition: str = ""
    # The measurement that it writes, if it shares one with another query.
    target: str = ""

    def select(self, into="", bound=""):
        conditions = " AND ".join(part for part in (self.condition, bound) if part)
        where = f"WHERE {conditions}" if conditions else ""
        groups = f"GROUP BY time(1h){self.groups} fill({self.fill})"
        return f"SELECT {self.columns} {into} FROM {self.source} {where} {groups}"


STEPS = "(SELECT non_negative_difference(last(v)) AS d FROM m GROUP BY time(1h), id)"
# The first of them run in the gate.
KINDS = [
    Kind("count(v), max(w)"),
    Kind("integral(v, 1h)"),
    Kind("non_negative_difference(last(v))"),
    Kind("sum(d)", "(SELECT difference(v) AS d FROM m GROUP BY *)", ", site"),
    Kind("mean(v), last(w)", fill="previous"),
    Kind("mean(v)", fill="linear"),
    Kind("sum(v) AS a", condition="v > 30", target="shared"),
    Kind("min(w) AS b", target="shared"),
    Kind("sum(*)", groups=", site"),
    Kind("median(v), mode(v), spread(w), stddev(v), percentile(v, 80), count(distinct(w)), first(v)"),
    Kind("max(v), w"),
    Kind("sum(v), count(w)", fill="0"),
    Kind("moving_average(max(v), 3)"),
    Kind("derivative(mean(*), 1h)"),
    Kind("elapsed(last(w), 1m), non_negative_derivative(max(v))"),
    Kind("moving_average(non_negative_difference(max(v)), 2)"),
    Kind("difference(max(v) + max(w))", condition="v > 30"),
    Kind("difference(last(v))", fill="previous"),
    Kind("sum(d)", STEPS, ""),
    Kind("sum(d)", STEPS, "", fill="0"),
    Kind("max(d)", "(SELECT moving_average(v, 3) AS d FROM m GROUP BY *)"),
    Kind("sum(d)", "(SELECT elapsed(v, 1m) AS d FROM m GROUP BY *)"),
    Kind("sum(e)", "(SELECT integral(v, 1h) AS e FROM m GROUP BY time(30m), id)", ""),
    Kind("integral(p, 1h)", "(SELECT v * w AS p FROM m GROUP BY *)"),
    Kind("difference(sum(x))", "(SELECT last(v) AS x FROM m GROUP BY time(1h), id fill(previous))", ""),
    Kind("mean(x)", "(SELECT mean(v) AS x FROM m GROUP BY time(20m), id fill(linear))", ", site"),
    Kind("mean(top)", "(SELECT top(v, 2) FROM m)"),
]
GATE_KINDS = 8
# A second level reads the rollup of the first of KINDS.
CHAINED = "SELECT difference(sum(count)) AS step, max(max) {} FROM {} GROUP BY time(2h), * fill(none)"


class Model(RollupCase):
    def begin(self, seed, kinds):
        self.start_cluster()
        self.database = f"model{seed}"
        self.twin, self.draw = f"twin{seed}", random.Random(seed)
        self.start = (int(time.time()) // (2 * HOUR) * 2 - WINDOWS - 2) * HOUR
        self.end = self.start + WINDOWS * HOUR
        # Rows that are not trimmed, by series and time. Those before the floor must not change any more.
        self.stored, self.floor, self.history = {}, self.start, []
        self.prepare()
        self.ask(f"CREATE DATABASE {self.twin}")
        self.write_rows({(series, self.start): "v=1,w=1" for series in SERIES})
        bounded = f"time >= {self.start + 90 * 60}s AND time < {self.end - 20 * HOUR - 60}s"
        self.kinds = [*kinds, Kind("difference(sum(v)), count(w)", condition=bounded)]
        for number, kind in enumerate(self.kinds):
            self.create(f"q{number}", kind.select(f"INTO year.{kind.target or f't{number}'}"))
        self.create("chained", CHAINED.format("INTO year.chained", "year.t0"))

    def write_rows(self, rows):
        lines = "\n".join(f"m,{series} {fields} {at}" for (series, at), fields in rows.items())
        self.history.append(lines)
        self.stored |= rows
        self.write(lines)
        self.write(lines, database=self.twin)

    def any_fields(self):
        names = self.draw.choice(["v", "w", "vw", "vw"])
        return ",".join(f"{name}={self.draw.randrange(100)}" for name in names)

    def any_time(self):
        # Most rows are close together, and gaps of any length lie between the others.
        reach = self.draw.choice([6 * HOUR, 6 * HOUR, self.end - self.floor])
        return self.floor + self.draw.randrange(1_200, min(reach, self.end - self.floor), 1_200)

    def change(self):
        draw = self.draw
        late = sorted(row for row in self.stored if row[1] > self.floor)
        action = draw.choice(["write", "overwrite", "delete", "delete", "repeat"]) if late else "write"
        if action == "write":
            self.write_rows({(draw.choice(SERIES), self.any_time()): self.any_fields() for _ in range(12)})
        elif action == "overwrite":
            self.write_rows({draw.choice(late): self.any_fields() for _ in range(3)})
        elif action == "repeat":
            # It changes nothing, but has windows computed whose neighbours may be trimmed.
            oldest = sorted(self.stored, key=lambda row: row[1])[:9]
            self.write_rows({row: self.stored[row] for row in oldest})
        else:
            series, start = draw.choice(late)
            end = start + draw.choice([1, HOUR, 5 * HOUR, 10 * WINDOWS * HOUR])
            self.delete(start, end, draw.choice([series[:4], series[:4], ""]), [self.database, self.twin])

    def delete(self, start, end, tag, databases):
        conditions = [f"time >= {start}s"] * (start > 0) + [f"time < {end}s"] + [f"id = '{tag[3:]}'"] * bool(tag)
        statement = f"DELETE FROM autogen.m WHERE {' AND '.join(conditions)}"
        self.history.append(f"{statement} in {databases}")
        for database in databases:
            self.assertNotIn("error", query(self.url, statement, db=database))
        self.stored = {row: it for row, it in self.stored.items() if not (tag in row[0] and start <= row[1] < end)}

    def trim(self):
        """A rollup cannot follow changes beside trimmed rows, so full windows keep the later ones away from these."""
        border = self.floor + self.draw.randrange(1_200, 6 * HOUR, 1_200)
        full = (border // HOUR + self.draw.randrange(5, 12)) * HOUR
        rows = [(series, full + step * 1_200) for series in SERIES for step in range(3 * FULL_WINDOWS)]
        self.write_rows({row: f"v={100 + (row[1] - self.start) // 1_200},w=1" for row in rows})
        self.check()
        self.floor = full + FULL_WINDOWS * HOUR
        start, tag = self.draw.choice([0, self.start - 9 * HOUR]), self.draw.choice(["", "", "id=a"])
        self.delete(start, border, tag, [self.database])

    def points(self, statement, database):
        """Returns the values of an answer by their tags, time and column."""
        result = query(self.url, statement, db=database)
        self.assertNotIn("error", result, statement)
        points = {}
        for series in result.get("series", []):
            tags = ",".join(value for value in series.get("tags", {}).values() if value)
            for at, *values in series["values"]:
                cells = zip(series["columns"][1:], values, strict=True)
                hour = (at - self.start) // HOUR
                points |= {(tags, hour, name): round(value, 6) for name, value in cells if value is not None}
        return points

    def differences(self):
        ended, expected = f"time < {self.end}s", {}
        for number, kind in enumerate(self.kinds):
            points = self.points(kind.select(bound=ended), self.twin)
            expected.setdefault(kind.target or f"t{number}", {}).update(points)
        expected["chained"] = self.points(CHAINED.format("", f"({KINDS[0].select()}) WHERE {ended}"), self.twin)
        found = {}
        for target, points in expected.items():
            stored = self.points(f"SELECT * FROM year.{target} WHERE {ended} GROUP BY *", self.database)
            keys = sorted(key for key in stored.keys() | points.keys() if stored.get(key) != points.get(key))
            found |= {(target, *key): f"{stored.get(key)}, and must be {points.get(key)}" for key in keys[:3]}
        return found

    def check(self):
        try:
            self.eventually(self.differences, {}, pause_seconds=1)
        except AssertionError as error:
            error.add_note(f"{self.database} begins at {self.start}:\n" + "\n".join(self.history))
            raise

    def play(self, seed, kinds, rounds):
        self.maxDiff = None
        self.begin(seed, kinds)
        for number in range(rounds):
            for _ in range(6):
                self.change()
            if number % 2:
                self.check()
            else:
                self.trim()
        self.settle()
        self.assertEqual(self.differences(), {})


class RandomChanges(Model):
    def test_the_common_kinds_equal_their_select(self):
        self.play(1, KINDS[:GATE_KINDS], rounds=2)

    @pytest.mark.slow
    def test_every_kind_equals_its_select(self):
        first = int(os.environ.get("MERIDIAN_SEED", "2"))
        for seed in range(first, first + int(os.environ.get("MERIDIAN_SEEDS", "4"))):
            self.play(seed, KINDS, rounds=8)
            self.doCleanups()
