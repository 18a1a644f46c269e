"""Asks random InfluxQL of Meridian and of an InfluxDB 1, and compares the answers.

Both get the same lines.
"""

from __future__ import annotations

import json
import math
import random
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from typing import Any

# 2025-10-25T22:00:00Z. Three hours later, clocks in Europe go back.
START = 1_761_429_600
HOURS = 6
HOSTS = ["a", "b", "c"]
NUMBERS = ["busy", "idle", "n"]
DATABASE = "random"
STEADY_ZONES = ["Asia/Kathmandu", "America/St_Johns", "Pacific/Auckland"]
CHANGING_ZONES = ["Europe/Berlin", "Europe/London"]


def post(url: str, body: bytes) -> None:
    """Sends a body, and fails unless it is taken."""
    with urllib.request.urlopen(urllib.request.Request(url, data=body, method="POST")) as answer:
        answer.read()


def ask(server: str, query: str) -> Any:
    """Returns the answer to a query as JSON, also if it is an error."""
    form = urllib.parse.urlencode({"db": DATABASE, "epoch": "s", "q": query}).encode()
    request = urllib.request.Request(f"{server}/query", data=form, method="POST")
    try:
        with urllib.request.urlopen(request) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        return json.load(error)


def lines(draw: random.Random, start: int = START) -> bytes:
    """Returns rows of two measurements. No two series have a row at the same time."""
    rows = []
    for number, host in enumerate(HOSTS):
        region = "east" if host == "a" else "west"
        for step in range(HOURS * 60):
            if draw.random() < 0.2 or 100 < step < 160:
                continue
            time = start + step * 60 + number * 7
            fields = [f"busy={draw.randrange(-(2**28), 2**30) / 2**24}"]
            if draw.random() < 0.8:
                fields.append(f"idle={draw.randrange(0, 2**30) / 2**24}")
            if draw.random() < 0.7:
                fields.append(f"n={draw.randrange(-5, 30)}i")
            if draw.random() < 0.3:
                fields.append(f'state="{draw.choice(["up", "down", "idle"])}"')
            if draw.random() < 0.3:
                fields.append(f"ok={draw.choice(['true', 'false'])}")
            rows.append(f"cpu,host={host},region={region} {','.join(fields)} {time}")
            if step % 10 == 0:
                rows.append(f"mem,host={host} used={draw.randrange(1000)}i {time + 3}")
    return "\n".join(rows).encode()


class Statements:
    """Draws statements."""

    def __init__(self, draw: random.Random, start: int = START) -> None:
        self.draw = draw
        self.start = start

    def number(self) -> str:
        """A field of numbers."""
        return self.draw.choice(NUMBERS)

    def call(self) -> str:
        """A function over rows."""
        field, pick = self.number(), self.draw.random()
        if pick < 0.1:
            return f"count({self.draw.choice([*NUMBERS, 'state', 'ok'])})"
        if pick < 0.15:
            return f"{self.draw.choice(['first', 'last'])}({self.draw.choice(['state', 'ok'])})"
        if pick < 0.2:
            # Of equal values InfluxDB takes any, so these have none. Where a window has no value, it ends the answer.
            return f"percentile({self.draw.choice(['busy', 'idle'])}, {self.draw.choice([50, 90, 99.9])})"
        if pick < 0.23:
            return f"mode({self.draw.choice(['busy', 'idle'])})"
        names = ["mean", "sum", "min", "max", "count", "first", "last", "spread", "median", "stddev"]
        return f"{self.draw.choice(names)}({field})"

    def condition(self) -> str:
        """A condition on tags or fields."""
        draw = self.draw
        return draw.choice(
            [
                f"host = '{draw.choice([*HOSTS, 'z'])}'",
                f"host != '{draw.choice(HOSTS)}'",
                "host =~ /[ab]/",
                "region !~ /^e/",
                f"{self.number()} {draw.choice(['>', '<', '>=', '<=', '=', '!='])} {draw.randrange(0, 40) / 4}",
                f"state = '{draw.choice(['up', 'down'])}'",
                "ok = true",
                "busy > idle",
                "nothing = ''",
                "busy + n > 10",
                # InfluxDB 1.6 keeps the sign in abs() of an integer, and finds no row if an argument has arithmetic.
                f"{draw.choice(['round', 'floor', 'ceil'])}({self.number()}) > {draw.randrange(0, 20)}",
                f"{draw.choice(['sqrt(idle)', 'pow(busy, 2)', 'ln(idle) * 2', 'abs(busy)'])} < 2 * 3",
            ]
        )

    def where(self, must_end: bool) -> str:
        """A whole WHERE, with a range if the windows need an end."""
        parts = []
        if must_end or self.draw.random() < 0.5:
            first = self.start + self.draw.randrange(0, HOURS * 1800)
            last = first + self.draw.randrange(600, HOURS * 3600)
            parts += [f"time >= {first}s", f"time {self.draw.choice(['<', '<='])} {last}s"]
        conditions = [self.condition() for _ in range(self.draw.choice([0, 0, 1, 1, 2]))]
        if len(conditions) == 2 and self.draw.random() < 0.5:
            conditions = [f"({' OR '.join(conditions)})"]
        parts += conditions
        return f" WHERE {' AND '.join(parts)}" if parts else ""

    def ending(self, is_windowed: bool) -> str:
        """Groups, fill, order and limits."""
        draw, groups = self.draw, []
        if is_windowed:
            window = draw.choice(["5m", "10m", "17m", "1h", "90s", "10m, 3m", "1d"])
            groups.append(f"time({window})")
        groups += draw.choice([[], [], ["host"], ["region"], ["region", "host"], ["*"]])
        text = f" GROUP BY {', '.join(groups)}" if groups else ""
        if is_windowed and draw.random() < 0.6:
            text += f" fill({draw.choice(['null', 'none', 'previous', 'linear', '0', '7.5'])})"
        if draw.random() < 0.2:
            text += " ORDER BY time DESC"
        if draw.random() < 0.3:
            text += f" LIMIT {draw.randrange(1, 20)}"
            if draw.random() < 0.3:
                text += f" OFFSET {draw.randrange(1, 9)}"
        return text

    def transformed(self, inner: str) -> str:
        """A function over a series."""
        return self.draw.choice(
            [
                f"derivative({inner}, 1m)",
                f"derivative({inner})",
                f"non_negative_derivative({inner}, 10s)",
                f"difference({inner})",
                f"non_negative_difference({inner})",
                f"moving_average({inner}, {self.draw.randrange(2, 5)})",
                f"cumulative_sum({inner})",
                f"elapsed({inner}, 1s)",
            ]
        )

    def subquery(self) -> str:
        """A statement over subqueries, whose column is x."""
        draw = self.draw
        tags = draw.choice(["", ", host", ", region, host"])
        call = f"{draw.choice(['max', 'mean', 'sum', 'count', 'last', 'median'])}({self.number()})"
        column = draw.choice(["busy", "busy * 2", "abs(busy)"])
        rows = f"(SELECT {column} AS x FROM cpu{self.where(False)}{tags.replace(',', ' GROUP BY', 1)})"
        windows = f"(SELECT {call} AS x FROM cpu{self.where(False)} GROUP BY time(10m){tags})"
        first = self.start + 1800 * draw.randrange(HOURS)
        where = f" WHERE time >= {first}s AND time < {first + 1800 * draw.randrange(1, 8)}s"
        where += draw.choice(["", "", " AND x > 9", " AND x * 2 < 70"])
        order = draw.choice(["", " ORDER BY time DESC"])
        by_host = draw.choice(["", " GROUP BY host"]) if tags else ""
        if draw.random() < 0.3:
            # InfluxDB 1.6 does not always merge the groups of a subquery by time.
            by_all = " GROUP BY host" if tags else ""
            outer = draw.choice(["x", "x + 1", self.transformed("x")])
            limit = draw.choice(["", " LIMIT 5", " LIMIT 3 OFFSET 2"])
            return f"SELECT {outer} FROM {draw.choice([rows, windows])}{where}{by_all}{order}{limit}"
        other = f"(SELECT idle AS x FROM cpu{tags.replace(',', ' GROUP BY', 1)})"
        inherited = f"(SELECT {call} AS x FROM cpu{tags.replace(',', ' GROUP BY', 1)})"
        nested = f"(SELECT sum(x) AS x FROM {windows} GROUP BY time(30m){tags})"
        source = draw.choice([rows, windows, windows, inherited, nested, f"{rows}, {other}"])
        names = draw.sample(["mean", "max", "min", "sum", "count", "spread", "median"], draw.choice([1, 2]))
        fill = draw.choice(["null", "none", "previous", "0"])
        groups = draw.choice([by_host, f" GROUP BY time(30m){by_host.replace(' GROUP BY', ',')} fill({fill})"])
        return f"SELECT {', '.join(f'{name}(x)' for name in names)} FROM {source}{where}{groups}{order}"

    def statement(self) -> str:
        """Any statement, at times in a time zone."""
        if self.draw.random() < 0.2:
            return self.subquery()
        text = self.plain_statement()
        # InfluxDB 1.6 keeps the windows of a subquery in UTC.
        if text.startswith("SHOW") or self.draw.random() < 0.75 or "FROM (" in text:
            return text
        # Where clocks change, InfluxDB has other windows unless they divide the hour or the day.
        is_even = "17m" not in text and "3m)" not in text
        return f"{text} tz('{self.draw.choice(STEADY_ZONES + CHANGING_ZONES if is_even else STEADY_ZONES)}')"

    def plain_statement(self) -> str:
        """A statement in UTC."""
        draw, kind = self.draw, self.draw.random()
        if kind < 0.2:
            columns = draw.choice(
                ["*", "busy", "busy, host", "busy, idle, n", "state, ok", "busy * 2 + n", "n / 3, busy - idle"]
            )
            return f"SELECT {columns} FROM cpu{self.where(False)}{self.ending(False)}"
        if kind < 0.45:
            calls = ", ".join(self.call() for _ in range(draw.choice([1, 1, 2, 3])))
            return f"SELECT {calls} FROM cpu{self.where(False)}{self.ending(False)}"
        if kind < 0.75:
            called, ending = [self.call() for _ in range(draw.choice([1, 1, 2, 3]))], self.ending(True)
            if len(called) > 1 and "fill(none)" in ending:
                # InfluxDB limits each column for itself.
                ending = ending.split(" LIMIT")[0]
            return f"SELECT {', '.join(called)} FROM cpu{self.where(True)}{ending}"
        if kind < 0.8:
            # InfluxDB fills host and busy with null if it skipped the row that they come from.
            call = f"{draw.choice(['max', 'min', 'first', 'last'])}({self.number()}), host, busy"
            return f"SELECT {call} FROM cpu{self.where(True)}{self.ending(draw.random() < 0.5).split(' OFFSET')[0]}"
        if kind < 0.85:
            # With a limit, InfluxDB looks at the first rows only. It turns windows around, but not the rows in them.
            call = f"{draw.choice(['top', 'bottom'])}({draw.choice(['busy', 'idle'])}, {draw.randrange(1, 5)})"
            ending = self.ending(draw.random() < 0.5).split(" LIMIT")[0].replace(" ORDER BY time DESC", "")
            return f"SELECT {call} FROM cpu{self.where(True)}{ending}"
        if kind < 0.9:
            by_host = " GROUP BY host" if draw.random() < 0.8 else ""
            return f"SELECT {self.transformed(self.number())} FROM cpu{self.where(False)}{by_host}"
        if kind < 0.95:
            inner = f"{draw.choice(['mean', 'max', 'sum', 'last'])}({self.number()})"
            ending = self.ending(True)
            beside = "" if "LIMIT" in ending else draw.choice(["", ", mean(busy)"])
            return f"SELECT {self.transformed(inner)}{beside} FROM cpu{self.where(True)}{ending}"
        if kind < 0.98:
            inner = f"SELECT {draw.choice(['max', 'mean', 'sum'])}({self.number()}) AS x FROM cpu{self.where(True)}"
            outer = draw.choice(["mean(x)", "max(x)", "sum(x)", "count(x)"])
            return f"SELECT {outer} FROM ({inner} GROUP BY time(10m), host)"
        return draw.choice(
            [
                "SHOW MEASUREMENTS",
                "SHOW MEASUREMENTS WHERE region != 'north'",
                "SHOW SERIES EXACT CARDINALITY WHERE host != 'a'",
                "SHOW TAG KEYS",
                "SHOW TAG VALUES WITH KEY = host",
                "SHOW FIELD KEYS",
                "SHOW SERIES FROM cpu WHERE region = 'west'",
                "SELECT count(*) FROM cpu, mem",
                "SELECT mean(*) FROM /.*/ GROUP BY host",
            ]
        )


def is_same(a: Any, b: Any) -> bool:
    """Compares values. Floats may differ by what the order of additions changes."""
    if float in (type(a), type(b)) and isinstance(a, (int, float)) and isinstance(b, (int, float)):
        return math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-9)
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(is_same(x, y) for x, y in zip(a, b))
    if isinstance(a, dict) and isinstance(b, dict):
        return a.keys() == b.keys() and all(is_same(a[key], b[key]) for key in a)
    return bool(a == b)


def plain(answer: Any) -> Any:
    """Leaves out the words of errors and the order of series."""
    results: list[dict[str, Any]] = []
    for result in answer.get("results", [{"error": True}]):
        if "error" in result:
            results.append({"error": True})
            continue
        series = result.get("series", [])
        for one in series:
            one.pop("partial", None)
        series.sort(key=lambda one: (one.get("name", ""), json.dumps(one.get("tags", {}))))
        results.append({"series": series})
    return results


def first_difference(a: Any, b: Any, place: str = "") -> str:
    """Names the place at which two answers begin to differ."""
    if isinstance(a, dict) and isinstance(b, dict) and a.keys() == b.keys():
        for key in a:
            if not is_same(a[key], b[key]):
                return first_difference(a[key], b[key], f"{place}.{key}")
    if isinstance(a, list) and isinstance(b, list):
        for number, (x, y) in enumerate(zip(a, b)):
            if not is_same(x, y):
                return first_difference(x, y, f"{place}[{number}]")
        return f"{place}: {len(a)} and {len(b)} items"
    return f"{place}: {json.dumps(a)[:300]} and {json.dumps(b)[:300]}"


def differences(ours: str, theirs: str, seed: int, count: int) -> int:
    """Loads both servers and asks both. Prints each difference, and returns their number."""
    draw = random.Random(seed)
    body = lines(draw)
    for server in (ours, theirs):
        ask(server, f"DROP DATABASE {DATABASE}")
        ask(server, f"CREATE DATABASE {DATABASE}")
        post(f"{server}/write?db={DATABASE}&precision=s", body)
    source, different = Statements(draw), 0
    statements = [source.statement() for _ in range(count)]
    with ThreadPoolExecutor(4) as pool:
        both = list(pool.map(lambda statement: [ask(server, statement) for server in (ours, theirs)], statements))
    for statement, answers in zip(statements, both):
        if not is_same(plain(answers[0]), plain(answers[1])):
            different += 1
            place = first_difference(plain(answers[0]), plain(answers[1]))
            print(f"{statement}\n    {place}\n    {json.dumps(answers[0])[:200]}\n    {json.dumps(answers[1])[:200]}")
    print(f"{count} statements of seed {seed}, {different} differ")
    return different
