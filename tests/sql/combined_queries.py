"""Statements that combine two or three queries which the shards can answer.

The queries of one statement have the same shape, and most differ in one thing only: a table, a field, a tag or a time.
That is where an engine takes one for the other.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

START = datetime(2026, 1, 1, tzinfo=UTC)
HOURS = 96
# Line protocol creates the first two, and CREATE TABLE the others.
WRITTEN, DECLARED = ["a", "b"], ["c", "e"]
COLUMNS = "time timestamptz, d text, site text, v float8, w float8, n bigint"
DEVICES, SITES = ["x", "y", "z"], ["north", "south"]
RESULT_COLUMNS = "time timestamptz, run text, k text, x float8, y float8, one bigint, PRIMARY KEY (time, run, k)"
# Stands for a text that differs in each run of a statement.
RUN = "@run"


@dataclass(frozen=True)
class Row:
    time: datetime
    d: str
    site: str
    v: float | None
    w: float | None
    n: int

    def line(self, table: str) -> str:
        floats = "".join(f",{name}={value}" for name, value in [("v", self.v), ("w", self.w)] if value is not None)
        return f"{table},d={self.d},site={self.site} n={self.n}i{floats} {int(self.time.timestamp())}000000000"

    def values(self) -> str:
        v, w = ("NULL" if value is None else value for value in (self.v, self.w))
        return f"('{self.time.isoformat()}', '{self.d}', '{self.site}', {v}, {w}, {self.n})"


def rows(draw: random.Random, count: int, second: int = 0) -> list[Row]:
    """No two have the same time, so the order by time has no ties. Floats are quarters, whose sums are exact."""

    def quarter() -> float | None:
        return draw.randint(-400, 400) / 4 if draw.random() < 0.85 else None

    times = [START + timedelta(minutes=minute, seconds=second) for minute in draw.sample(range(60 * HOURS), count)]
    return [
        Row(time, draw.choice(DEVICES), draw.choice(SITES), quarter(), quarter(), draw.randint(-99, 99))
        for time in times
    ]


def insert(table: str, added: list[Row]) -> str:
    return f"INSERT INTO {table} (time, d, site, v, w, n) VALUES {', '.join(row.values() for row in added)}"


def hour(number: int) -> str:
    return f"timestamptz '{(START + timedelta(hours=number)).isoformat()}'"


@dataclass(frozen=True)
class Scan:
    """The things in which the queries of a statement differ."""

    table: str
    field: str
    tags: str
    values: str
    start: int
    length: int
    limit: int
    direction: str

    def times(self) -> str:
        return f"time >= {hour(self.start)} AND time < {hour(self.start + self.length)}"

    def source(self, *more: str) -> str:
        conditions = [self.tags, self.values, self.times() if self.length < HOURS else "", *more]
        return f"{self.table} WHERE {' AND '.join(filter(None, conditions)) or 'true'}"


@dataclass(frozen=True)
class Statement:
    """`<<ours|theirs>>` stands where PostgreSQL lacks one of our functions."""

    text: str
    is_ordered: bool = False
    # An INSERT that comes first, and is not committed.
    uncommitted: str = ""
    # The query that shows what `text` has inserted.
    check: str = ""


Shape = Callable[[Scan], str]


class Statements:
    def __init__(self, draw: random.Random) -> None:
        self.draw, self.pick = draw, draw.choice
        self.scans: list[Scan] = []

    def statement(self) -> Statement:
        first = self.scan()
        self.scans = [first, self.sibling(first), self.sibling(first)]
        self.draw.shuffle(self.scans)
        kinds = [self.selected, self.filtered, self.grouped, self.windowed, self.tested, self.joined]
        kinds += [self.set_operation, self.named, self.correlated, self.inserted]
        statement = self.pick(kinds)()
        if self.draw.random() < 0.15:
            # Their times lie between those of the stored rows.
            return replace(statement, uncommitted=insert(self.pick(self.scans).table, rows(self.draw, 4, second=30)))
        return statement

    def scan(self) -> Scan:
        device = self.pick(DEVICES)
        tags = ["", f"d = '{device}'", f"d <> '{device}'", f"site = '{self.pick(SITES)}'", f"d IN ('x', '{device}')"]
        return Scan(
            table=self.pick(WRITTEN + DECLARED),
            field=self.pick("vvwn"),
            tags=self.pick(tags),
            values=self.pick(["", "", "", f"n > {self.draw.randint(-60, 20)}", "w IS NOT NULL", "n % 2 = 0"]),
            start=self.draw.randrange(0, HOURS // 2, 6),
            length=self.pick([24, 48, HOURS]),
            limit=self.draw.randint(1, 4),
            direction=self.pick(["ASC", "DESC"]),
        )

    def sibling(self, scan: Scan) -> Scan:
        """Mostly changes one thing. An equal scan and a wholly different one have their chances too."""
        other = self.scan()
        names = self.pick([["table"], ["field"], ["tags"], ["tags"], ["values"], ["start"], ["limit", "direction"]])
        changed = replace(scan, **{name: getattr(other, name) for name in names})
        return other if self.draw.random() < 0.1 else changed

    def aggregate(self) -> Callable[[str], str]:
        def edge(name: str, direction: str) -> Callable[[str], str]:
            ordered = "(array_agg({0} ORDER BY time " + direction + ") FILTER (WHERE {0} IS NOT NULL))[1]"
            return ("<<" + name + "({0}, time)|" + ordered + ">>").format

        plain = ["max({})", "min({})", "sum({})", "avg({})", "count({})", "count(*)", "sum(abs({}))"]
        return self.pick([*(one.format for one in plain), edge("first", "ASC"), edge("last", "DESC")])

    def table_shape(self, is_by_time: bool) -> Shape:
        """Returns queries with a key `k`, which is a tag or a time, and a number `x`."""
        aggregate = self.aggregate()
        window = self.pick(["date_trunc('day', time)", f"date_bin('12 hours', time, {hour(0)})"])
        key = window if is_by_time else "d"

        def filled(s: Scan) -> str:
            starts = f"generate_series({hour(s.start)}, {hour(s.start + s.length - 6)}, '6 hours') AS starts (k)"
            theirs = f"k, x FROM {starts} LEFT JOIN (SELECT date_bin('6 hours', time, {hour(0)})"
            return (
                f"SELECT <<time_bucket_gapfill('6 hours', time)|{theirs}>> AS k, {aggregate(s.field)} AS x "
                f"FROM {s.source(s.times())} GROUP BY 1<<|) AS windows USING (k)>>"
            )

        shapes: list[Shape] = [
            lambda s: f"SELECT {key} AS k, {aggregate(s.field)} AS x FROM {s.source()} GROUP BY 1",
            lambda s: (
                f"SELECT {key} AS k, {aggregate(s.field)} AS x FROM {s.source()} GROUP BY 1 "
                f"ORDER BY 1 {s.direction} LIMIT {s.limit}"
            ),
            lambda s: (
                f"SELECT {key} AS k, {s.field} AS x FROM {s.source()} ORDER BY time {s.direction} LIMIT {s.limit}"
            ),
            lambda s: f"SELECT {key} AS k, {s.field} AS x FROM {s.source(f'n % 7 = {s.limit}')}",
            lambda s: (
                f"SELECT k, x FROM (SELECT {key} AS k, {s.field} AS x, row_number() OVER (PARTITION BY d "
                f"ORDER BY time {s.direction}) AS place FROM {s.source()}) ranked WHERE place <= {s.limit}"
            ),
        ]

        def newest(s: Scan) -> str:
            return f"SELECT DISTINCT ON (d) d AS k, {s.field} AS x FROM {s.source()} ORDER BY d, time {s.direction}"

        return self.pick([*shapes, filled if is_by_time else newest])

    def value_shape(self) -> Shape:
        """Returns queries with one number."""
        aggregate, table = self.aggregate(), self.table_shape(self.draw.random() < 0.5)
        alias, outer = self.pick(["", "", " AS x"]), self.pick(["max(x)", "min(x)", "count(*)", "count(x)"])
        step = self.pick(["'1 day'", "'5 hours'"])
        shapes: list[Shape] = [
            lambda s: f"SELECT {aggregate(s.field)}{alias} FROM {s.source()}",
            lambda s: f"SELECT {aggregate(s.field)}{alias} FROM {s.source()}",
            lambda s: f"SELECT {s.field}{alias} FROM {s.source()} ORDER BY time {s.direction} LIMIT 1 OFFSET {s.limit}",
            lambda s: f"SELECT {outer} FROM ({table(s)}) parts",
            lambda s: f"SELECT count(*) FROM (SELECT DISTINCT d, site FROM {s.source()}) series",
            lambda s: (
                f"SELECT (array_agg(x))[{s.limit}] FROM "
                f"(SELECT {s.field} AS x FROM {s.source()} ORDER BY n {s.direction}, time) sorted"
            ),
            lambda s: self.series(s, step),
        ]
        return self.pick(shapes)

    @staticmethod
    def series(scan: Scan, step: str) -> str:
        times = f"generate_series({hour(scan.start)}, {hour(HOURS + 24 * scan.limit)}, {step})"
        return f"SELECT count(*) FROM {times} g, generate_series(1, {scan.limit + len(scan.tags)}) h"

    def values(self) -> list[str]:
        shape = self.value_shape()
        return [f"({shape(scan)})" for scan in self.scans]

    def tables(self, is_by_time: bool | None = None) -> list[str]:
        shape = self.table_shape(self.draw.random() < 0.5 if is_by_time is None else is_by_time)
        return [f"({shape(scan)})" for scan in self.scans]

    def items(self, *expressions: str) -> str:
        """Returns a list of columns, with or without aliases."""
        has_aliases = self.draw.random() < 0.5
        return ", ".join(f"{one} AS c{place}" if has_aliases else one for place, one in enumerate(expressions))

    def outer(self) -> str:
        return self.pick(self.scans).source()

    def selected(self) -> Statement:
        p, q, r = self.values()
        columns = [
            [p, q],
            [p, q, r],
            [f"{p} - {q}"],
            [f"{p} + 1", f"{q} + 1"],
            [f"{p} = {q}", f"{q} < {r}"],
            [f"CASE WHEN {p} > {q} THEN {p} ELSE {r} END"],
            [f"CASE {p} WHEN {q} THEN 1 WHEN {r} THEN 2 ELSE 3 END"],
            [f"coalesce({p}, {q})", f"nullif({q}, {r})"],
            [f"greatest({p}, {q}, {r})", f"least({p}, {q})"],
            [f"{p} IN ({q}, {r})", f"{p} IS DISTINCT FROM {q}"],
        ]
        if self.draw.random() < 0.1:
            return Statement(f"SELECT * FROM (VALUES (1, {p}), (2, {q}), (3, {r})) AS listed (place, x)")
        return Statement(f"SELECT {self.items(*self.pick(columns))}")

    def filtered(self) -> Statement:
        p, q, r = self.values()
        conditions = [
            f"v BETWEEN {p} AND {q}",
            f"v >= {p} AND v >= {q}",
            f"(v > {p} OR v > {q} OR n = {r})",
            f"n IN ({p}, {q}, {r})",
            f"v < CASE WHEN d = 'x' THEN {p} ELSE {q} END",
            f"{p} <> {q}",
        ]
        columns = self.pick(["count(*), sum(n)", "time, v", f"count(*) + {r}"])
        return Statement(f"SELECT {columns} FROM {self.outer()} AND {self.pick(conditions)}")

    def grouped(self) -> Statement:
        (p, q, r), outer = self.values(), self.outer()
        counts = (f"count(*) FILTER (WHERE v > {one})" for one in (p, q))
        texts = [
            f"SELECT d, max(v) FROM {outer} GROUP BY d HAVING max(v) >= {p} AND min(v) < {q}",
            f"SELECT d, {self.items(f'max(v) - {p}', f'max(v) - {q}')} FROM {outer} GROUP BY d HAVING sum(n) <> {r}",
            f"SELECT {self.items(f'sum(v - {p})', f'sum(v - {q})')} FROM {outer}",
            f"SELECT d, {self.items(*counts)} FROM {outer} GROUP BY d",
            f"SELECT {self.items(f'v > {p}', f'v > {q}')}, count(*) FROM {outer} GROUP BY 1, 2",
            f"SELECT DISTINCT {self.items(f'n > {p}', f'n > {q}')} FROM {outer}",
        ]
        return Statement(self.pick(texts))

    def windowed(self) -> Statement:
        (p, q, r), outer = self.values(), self.outer()
        over = self.pick(["OVER (PARTITION BY d ORDER BY time)", "OVER (ORDER BY time ROWS 2 PRECEDING)", "OVER ()"])
        ranks = (f"rank() OVER (ORDER BY v > {one})" for one in (p, q))
        parts = (f"count(*) OVER (PARTITION BY v > {one})" for one in (p, q))
        if self.draw.random() < 0.25:
            text = f"SELECT time, {self.items(f'n > {p}')} FROM {outer} ORDER BY n > {q}, n > {r} DESC, time LIMIT 9"
            return Statement(text, is_ordered=True)
        if self.draw.random() < 0.25:
            union = " UNION ALL ".join(
                f"SELECT {place} AS side, * FROM {one} t" for place, one in enumerate(self.tables())
            )
            return Statement(f"SELECT side, k, x, x - max(x) OVER (PARTITION BY k) FROM ({union}) sides")
        columns = self.pick([[f"max(v - {p}) {over}", f"max(v - {q}) {over}"], list(ranks), list(parts)])
        return Statement(f"SELECT time, {self.items(*columns)} FROM {outer}")

    def tested(self) -> Statement:
        """Subqueries with several rows."""
        shape = self.pick(
            [
                "d IN (SELECT k FROM {} t WHERE x > 0)",
                "n NOT IN (SELECT x FROM {} t)",
                "EXISTS (SELECT 1 FROM {} t WHERE x > 50)",
                "v > ALL (SELECT x FROM {} t)",
                "v < ANY (SELECT x FROM {} t)",
            ]
        )
        p, q, _ = (shape.format(one) for one in self.tables(is_by_time=False))
        outer = self.outer()
        texts = [
            f"SELECT time FROM {outer} AND {p} AND {q}",
            f"SELECT time FROM {outer} AND ({p} OR NOT ({q}))",
            f"SELECT time, {self.items(p, q)} FROM {outer}",
            f"SELECT {self.items(*(f'sum(CASE WHEN {one} THEN n ELSE 0 END)' for one in (p, q)))} FROM {outer}",
        ]
        return Statement(self.pick(texts))

    def joined(self) -> Statement:
        p, q, r = self.tables()
        one, other = (self.pick(["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]) for _ in range(2))
        left, right = (f"(SELECT * FROM {scan.source()})" for scan in self.scans[:2])
        first, second, third = self.values()
        texts = [
            f"SELECT p.k, q.k, {self.items('p.x', 'q.x')} FROM {p} p {one} {q} q ON p.k = q.k",
            f"SELECT p.k, p.x - q.x, r.x FROM {p} p {one} {q} q ON p.k = q.k {other} {r} r ON r.k = p.k",
            f"SELECT k, sum(p.x), sum(q.x) FROM {p} p JOIN {q} q USING (k) GROUP BY k",
            f"SELECT p.d, count(*), sum(q.n) FROM {left} p {one} {right} q ON p.d = q.d AND p.n = q.n GROUP BY 1",
            f"SELECT * FROM {first} p (x), {second} q (y), {third} r (z)",
            f"SELECT p.k, q.x FROM {p} p LEFT JOIN {q} q ON p.k = q.k AND p.x <= {first} AND q.x >= {second}",
        ]
        return Statement(self.pick(texts))

    def set_operation(self) -> Statement:
        parts = self.pick([self.tables(), self.values(), [f"SELECT {one}" for one in self.values()]])
        operators = [self.pick(["UNION", "INTERSECT", "EXCEPT"]) + self.pick(["", " ALL"]) for _ in range(2)]
        return Statement(f"{parts[0]} {operators[0]} {parts[1]}" + self.pick(["", f" {operators[1]} {parts[2]}"]))

    def named(self) -> Statement:
        (p, q, _), (first, second, _) = self.tables(), self.values()
        hint = self.pick(["", "", "MATERIALIZED "])
        tables = f"WITH p AS {hint}{p}, q AS {q}"
        narrowed = (f"(SELECT max(v) FROM r WHERE {scan.tags or 'true'} AND {scan.times()})" for scan in self.scans)
        texts = [
            f"{tables} SELECT {self.items('(SELECT max(x) FROM p)', '(SELECT max(x) FROM q)')}",
            f"{tables} SELECT p.k, p.x, q.x FROM p JOIN q ON p.k = q.k WHERE p.x <= (SELECT max(x) FROM p)",
            f"{tables} SELECT * FROM p UNION ALL SELECT * FROM q UNION ALL SELECT * FROM p",
            f"WITH r AS {hint}(SELECT * FROM {self.scans[0].table}) SELECT {self.items(*narrowed)}",
            f"WITH p (x) AS {hint}{first}, q (x) AS {second} SELECT (SELECT x FROM p) - (SELECT x FROM q)",
            f"SELECT {self.items(*(f'(WITH t AS {hint}{one} SELECT min(x) FROM t)' for one in (p, q)))}",
        ]
        return Statement(self.pick(texts))

    def correlated(self) -> Statement:
        aggregate = self.aggregate()
        shapes: list[Shape] = [
            lambda s: f"(SELECT {aggregate(s.field)} AS x FROM {s.source('d = o.k')})",
            lambda s: f"(SELECT {s.field} AS x FROM {s.source('d = o.k')} ORDER BY time {s.direction} LIMIT 1)",
            lambda s: f"(SELECT {aggregate(s.field)} AS x FROM {s.source('d <= o.k')})",
        ]
        p, q, _ = map(self.pick(shapes), self.scans)
        first, second, _ = self.values()
        outer = f"(SELECT DISTINCT d AS k FROM {self.outer()}) o"
        texts = [
            f"SELECT k, {self.items(p, q)} FROM {outer}",
            f"SELECT k, {self.items(p, first, second)} FROM {outer}",
            f"SELECT k FROM {outer} WHERE {p} >= {q}",
            f"SELECT k, p.x, q.x FROM {outer}, LATERAL {p} p, LATERAL {q} q",
            f"SELECT k, p.x, q.x FROM {outer} LEFT JOIN LATERAL {p} p ON true LEFT JOIN LATERAL {q} q ON p.x > q.x",
            f"SELECT k, {self.items(f'p.x - {first}', f'p.x - {second}')} FROM {outer} CROSS JOIN LATERAL {p} p",
        ]
        return Statement(self.pick(texts))

    def inserted(self) -> Statement:
        (first, second, _), (p, q, _) = self.values(), self.tables(is_by_time=False)
        key = f"{hour(0)}, '{RUN}'"
        sources = [
            f"SELECT {key}, 'all', {first}, {second}, 1",
            f"VALUES ({key}, 'first', {first}, {second}, 1), ({key}, 'second', {second}, NULL, 1)",
            f"SELECT {key}, p.k, max(p.x), min(q.x), 1 FROM {p} p LEFT JOIN {q} q ON p.k = q.k GROUP BY p.k",
        ]
        text = f"INSERT INTO results (time, run, k, x, y, one) {self.pick(sources)}"
        return Statement(text, check=f"SELECT k, x, y FROM results WHERE run = '{RUN}'")
