"""Random rows with missing tags and fields around two clock changes, and random queries of them.

Each query comes in our dialect and in DuckDB's. differences.md says where and why the two differ.
"""

import random
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

# They lie ahead, since only there can a resize put its border.
CHANGES = [datetime(2036, 3, 30, 1, tzinfo=UTC), datetime(2036, 10, 26, 1, tzinfo=UTC)]
ZONES = ["UTC", "Europe/Berlin", "Asia/Kolkata"]
COLUMNS = "time TIMESTAMPTZ, host TEXT, site TEXT, b BOOL, f DOUBLE, i BIGINT, s TEXT"
HOSTS, SITES, TEXTS = ["a", "b", "a.b", "ü", "A"], ["x", "y%"], ["", "on", "off", "it's"]

Row = tuple[Any, ...]


@dataclass(frozen=True)
class Query:
    text: str
    zone: str
    is_ordered: bool


def in_dialect(text: str, is_ours: bool) -> str:
    """Chooses one side of each `<<ours|theirs>>`."""
    first, *others = text.split("<<")
    for other in others:
        choice, rest = other.split(">>")
        first += choice.split("|")[0 if is_ours else 1] + rest
    return first


def rows(draw: random.Random, count: int) -> list[Row]:
    """No two have the same time, so the order by time has no ties. Floats are quarters, whose sums are exact."""

    def maybe(value: Any) -> Any:
        return value if draw.random() < 0.7 else None

    found = []
    for minute in draw.sample(range(-2_500, 2_500), count):
        time = draw.choice(CHANGES) + timedelta(minutes=minute, microseconds=draw.choice([0, 0, 1, 59_999_999]))
        fields = [maybe(draw.random() < 0.5), maybe(draw.randint(-40, 40) / 4), maybe(draw.randint(-9, 9))]
        text = draw.choice(TEXTS) if fields == [None] * 3 else maybe(draw.choice(TEXTS))
        found.append((time, maybe(draw.choice(HOSTS)), maybe(draw.choice(SITES)), *fields, text))
    return sorted(found, key=lambda row: row[0])


def line(row: Row) -> str:
    time, host, site, b, f, i, s = row
    tags = "".join(f",{name}={value}" for name, value in [("host", host), ("site", site)] if value)
    fields = [(b, f"b={str(b).lower()}"), (f, f"f={f}"), (i, f"i={i}i"), (s, f's="{s}"')]
    micros = (time - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(microseconds=1)
    return f"m{tags} {','.join(text for value, text in fields if value is not None)} {micros}000"


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


class Queries:
    def __init__(self, draw: random.Random) -> None:
        self.draw, self.zone = draw, "UTC"

    def query(self) -> Query:
        self.zone = self.draw.choice(ZONES)
        kinds = [self.raw, self.aggregate, self.aggregate, self.aggregate, self.newest, self.analytic]
        text, is_ordered = self.draw.choice(kinds)()
        return Query(text, self.zone, is_ordered)

    def time(self) -> str:
        time = self.draw.choice(CHANGES) + timedelta(minutes=self.draw.randint(-2_000, 2_000))
        return quoted(time.isoformat())

    def comparison(self) -> str:
        pick = self.draw.choice
        operator, negation = pick(["=", "<>", "<", "<=", ">", ">="]), pick(["", "NOT "])
        column, values = pick([("host", [*HOSTS, ""]), ("site", SITES), ("s", TEXTS)])
        listed = ", ".join(quoted(pick(values)) for _ in range(self.draw.randint(1, 5)))
        return pick(
            [
                f"{column} {pick(['=', '<>', operator])} {quoted(pick(values))}",
                f"{column} {negation}IN ({listed})",
                f"{column} {negation}{pick(['LIKE', 'ILIKE'])} {quoted(pick(['a%', '_', '%.%', 'o%', '%']))}",
                f"<<{column} ~ '^a.'|regexp_matches({column}, '^a.')>>",
                f"{pick(['f', 'i'])} {operator} {pick([0, 2, -3, 1.5])}",
                f"{pick(['f', 'i'])} {negation}{pick(['BETWEEN -2 AND 5', 'IN (1, 2, 3, 4)', 'IN (1, NULL)'])}",
                f"{pick(['host', 'site', 'b', 'f', 'i', 's'])} IS {negation}NULL",
                pick(["b", "b = false", "f > i", "b IS NOT TRUE", "i + 1 > 3"]),
                f"time {operator} {self.time()}",
            ]
        )

    def condition(self, depth: int = 2) -> str:
        if depth == 0 or self.draw.random() < 0.5:
            return self.comparison()
        joined = f" {self.draw.choice(['AND', 'OR'])} ".join(self.condition(depth - 1) for _ in range(2))
        return f"{self.draw.choice(['', 'NOT '])}({joined})"

    def source(self) -> str:
        conditions = [self.condition(), f"time >= {self.time()}", f"time < {self.time()}"]
        conditions = [
            one for one, chance in zip(conditions, [0.7, 0.2, 0.2], strict=True) if self.draw.random() < chance
        ]
        return f"{self.draw.choice(['m', 'm AS t'])} WHERE {' AND '.join(conditions) or 'true'}"

    def some(self, items: list[str], least: int = 1, most: int = 3) -> list[str]:
        return self.draw.sample(items, self.draw.randint(least, min(most, len(items))))

    def raw(self) -> tuple[str, bool]:
        columns = ", ".join(self.some(["time", "host", "site", "b", "f", "i", "s", "f * 2 + i", "f::int"]))
        order = self.draw.choice(
            ["", "time", "time DESC", "time LIMIT 7", "time DESC LIMIT 5 OFFSET 2", "m.f DESC NULLS LAST, time LIMIT 9"]
        )
        source = self.source().replace("m AS t", "m")
        return f"SELECT {columns} FROM {source} {order and 'ORDER BY'} {order}", bool(order)

    def window(self) -> str:
        pick = self.draw.choice
        width, unit = (
            pick(["20 minutes", "1 hour", "6 hours", "1 day", "7 days", "1 month"]),
            pick(["day", "week", "month", "quarter"]),
        )
        return pick(
            [
                f"<<time_bucket('{width}', time)|timezone('UTC', time_bucket(INTERVAL '{width}', timezone('UTC', "
                "time)))>>",
                f"time_bucket(INTERVAL '{pick(['1 day', '7 days', '1 month'])}', time, '{pick(ZONES)}')",
                "<<date_bin(INTERVAL '50 minutes', time)|to_timestamp(floor(epoch(time) / 3000) * 3000)>>",
                f"date_trunc('{unit}', time)",
                "time::date",
                "floor(extract(epoch from time) / 900) * 900",
                "extract(hour from time)",
            ]
        )

    def aggregate(self) -> tuple[str, bool]:
        groups = self.some(["host", "site", self.window(), self.draw.choice(["host || 'x'", "b", self.window()])], 0)
        field, any_field = self.draw.choice("fi"), self.draw.choice("fibs")
        edge, theirs = self.draw.choice([("first", "arg_min"), ("last", "arg_max")])
        aggregates = self.some(
            [
                "count(*)",
                f"count({self.draw.choice(['f', 's', 'host', 'DISTINCT host'])})",
                *(f"{name}({field})" for name in ["sum", "avg", "min", "max", "stddev", "stddev_pop"]),
                f"{self.draw.choice(['min', 'max'])}(time)",
                f"<<{edge}|{theirs}>>({any_field}, time)",
                f"<<selector_{edge}({field}, time)['time']|{theirs[4:]}(time) FILTER ({field} IS NOT NULL)>>",
                f"<<selector_max({field}, time)['time']|first(time ORDER BY {field} DESC, time) FILTER ({field} IS "
                "NOT NULL)>>",
            ],
            0 if groups else 1,
        )
        grouping = f"GROUP BY {', '.join(str(place + 1) for place in range(len(groups)))}" if groups else ""
        order = self.draw.choice(["", "ORDER BY 1 DESC NULLS LAST LIMIT 4"]) if len(groups) == 1 else ""
        having = self.draw.choice(["", "", "", "HAVING count(*) > 2"])
        return f"SELECT {', '.join(groups + aggregates)} FROM {self.source()} {grouping} {having} {order}", bool(order)

    def newest(self) -> tuple[str, bool]:
        tags, order = ", ".join(self.some(["host", "site"])), self.draw.choice(["time", "time DESC"])
        rank = f"row_number() OVER (PARTITION BY {tags} ORDER BY {order}) AS n"
        places = self.draw.choice(["= 1", "<= 3", "= 2"])
        choices = [
            f"SELECT DISTINCT {tags} FROM {self.source()}",
            f"SELECT DISTINCT ON ({tags}) {tags}, time, f FROM {self.source()} ORDER BY {tags}, {order}",
            f"SELECT time, i, n FROM (SELECT *, {rank} FROM {self.source()}) r WHERE n {places}",
        ]
        return self.draw.choice(choices), False

    def analytic(self) -> tuple[str, bool]:
        frame = self.draw.choice(["", "ROWS 3 PRECEDING", "ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING"])
        function = self.draw.choice(["sum(f)", "sum(i)", "avg(i)", "max(f)", "count(s)", "stddev(f)"])
        left, right = (f"(SELECT * FROM {self.source()})" for _ in range(2))
        tags, direction = ", ".join(self.some(["host", "site"])), self.draw.choice(["", "DESC"])
        over = f"OVER (PARTITION BY {tags} ORDER BY time {direction} {frame})"
        # The scan declares its order, so a wrong claim about NULL or a direction would leave out one of these sorts.
        ways = ["NULLS FIRST", "NULLS FIRST", "NULLS LAST", "DESC NULLS FIRST", "DESC NULLS LAST"]
        order = ", ".join([*(f"{tag} {self.draw.choice(ways)}" for tag in tags.split(", ")), "time"])
        if self.draw.random() < 0.2:
            return f"SELECT {tags}, time, {function} {over} FROM {self.source()} ORDER BY {order} LIMIT 150", True
        choices = [
            f"SELECT time, {function} {over} FROM {self.source()}",
            f"SELECT time, {function} {over}, lag(i) OVER (PARTITION BY site ORDER BY time) FROM {self.source()}",
            f"SELECT time, f - lag(f) OVER (ORDER BY time) FROM {self.source()}",
            f"SELECT a.time, b.f FROM {left} a <<ASOF JOIN|ASOF LEFT JOIN>> {right} b "
            "<<MATCH_CONDITION (a.time >= b.time) ON|ON a.time >= b.time AND>> a.host = b.host",
            f"SELECT a.site, count(*), sum(b.i) FROM {left} a JOIN {right} b ON a.host = b.host GROUP BY 1",
            f"SELECT time FROM {left} a WHERE f > (SELECT avg(f) FROM {self.source()})",
            f"SELECT host, sum(f), avg(i) FROM (SELECT * FROM {left} a UNION ALL SELECT * FROM {right} b) u GROUP BY 1",
        ]
        return self.draw.choice(choices), False
