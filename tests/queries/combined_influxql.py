"""Draws InfluxQL requests with two or three similar scans, each of which shards can compute."""

import random
from collections.abc import Callable
from dataclasses import dataclass

from harness.random_influxql import HOURS, START, lines
from harness.similar_scans import Scan, similar_scans

MEASUREMENTS = ["cpu", "gpu", "npu"]
FIELDS = ["busy", "idle"]
CONDITIONS = ["", "", "host = 'a'", "host = 'b'", "host != 'a'", "host != 'c'", "host =~ /[ab]/", "region = 'west'"]
CALLS = ["count", "sum", "mean", "min", "max", "first", "last", "spread", "stddev"]
# InfluxDB 1.6 passes on the deviation of a single value as NaN, which spoils the functions around it.
INNER_CALLS = [call for call in CALLS if call != "stddev"]
# It holds for every row. Shards cannot test it, and so compute nothing.
OPAQUE_CONDITION = "busy * 0 = 0"


def twin_lines(draw: random.Random) -> str:
    """Returns rows of MEASUREMENTS, which have the same tags and fields. No two have the same time."""
    rows = []
    for number, name in enumerate(MEASUREMENTS):
        for row in lines(draw, START + number).decode().splitlines():
            key, fields, time = row.split()
            if key.startswith("cpu") and draw.random() < 0.15:
                kept = ",".join(field for field in fields.split(",") if field.split("=")[0] in FIELDS)
                rows.append(f"{name}{key.removeprefix('cpu')} {kept} {time}")
    return "\n".join(rows)


def time_range(draw: random.Random) -> str:
    """Returns two times in seconds, with a space between them."""
    first = START + 1800 * draw.randrange(HOURS)
    return f"{first} {first + 1800 * draw.randrange(3, 8)}"


@dataclass(frozen=True)
class CombinedRequest:
    # Makes the text of the scans, whose conditions are whole WHERE clauses by then.
    form: Callable[[list[Scan]], str]
    scans: list[Scan]

    def text(self, is_pushed_down: bool = True) -> str:
        def where(scan: Scan) -> str:
            start, end = scan["range"].split()
            parts = [f"time >= {start}s", f"time < {end}s", scan["condition"]]
            return " AND ".join(filter(None, parts if is_pushed_down else [*parts, OPAQUE_CONDITION]))

        return self.form([scan | {"where": f"WHERE {where(scan)}"} for scan in self.scans])


class CombinedInfluxql:
    def __init__(self, draw: random.Random) -> None:
        self.draw = draw
        self.details: dict[str, Callable[[], str]] = {
            "measurement": lambda: draw.choice(MEASUREMENTS),
            "field": lambda: draw.choice(FIELDS),
            "condition": lambda: draw.choice(CONDITIONS),
            "range": lambda: time_range(draw),
        }

    def request(self) -> CombinedRequest:
        kinds = [self.statements, self.sources, self.calls, self.merged_subqueries, self.subqueries_side_by_side]
        return self.draw.choices(kinds, [2, 1, 1, 3, 3])[0]()

    def scans(self, *varied: str) -> list[Scan]:
        """Draws scans that differ only in the named details, or in any."""
        fixed = {name: detail() for name, detail in self.details.items()}
        details = {name: self.details[name] for name in varied or self.details}
        return [fixed | scan for scan in similar_scans(self.draw, details)]

    def groups(self, windows: list[str], tags: list[str], may_fill: bool = True) -> str:
        groups = ", ".join(filter(None, [self.draw.choice(windows), self.draw.choice(tags)]))
        fill = self.draw.choice(["", " fill(none)", " fill(0)" * may_fill]) if "time" in groups else ""
        return f" GROUP BY {groups}{fill}" if groups else ""

    def select(self) -> str:
        """Returns a statement with the names of a scan's details in braces."""
        draw, tags = self.draw, ["", "host", "region", "*"]
        if draw.random() < 0.25:
            ending = f"{self.groups([''], tags)}{draw.choice(['', ' ORDER BY time DESC'])} LIMIT {draw.randrange(1, 9)}"
            return f"SELECT {{field}} AS x FROM {{measurement}} {{where}}{ending}"
        groups = self.groups(["", "time(30m)", "time(1h)"], tags)
        return f"SELECT {draw.choice(CALLS)}({{field}}) AS x FROM {{measurement}} {{where}}{groups}"

    def statements(self) -> CombinedRequest:
        select = self.select()
        return CombinedRequest(lambda scans: "; ".join(select.format(**scan) for scan in scans), self.scans())

    def sources(self) -> CombinedRequest:
        select, is_pattern = self.select(), self.draw.random() < 0.3

        def form(scans: list[Scan]) -> str:
            names = dict.fromkeys(scan["measurement"] for scan in scans)
            sources = f"/{'|'.join(names)}/" if is_pattern else ", ".join(names)
            return select.format(**scans[0] | {"measurement": sources})

        return CombinedRequest(form, self.scans("measurement"))

    def calls(self) -> CombinedRequest:
        draw = self.draw
        groups = self.groups(["", "time(30m)", "time(1h)"], ["", "host", "region"])
        call, joint = draw.choice(INNER_CALLS), draw.choice([", ", ", ", " - ", " + 2 * "])
        # A function of windows reads a range of its own, which begins earlier.
        wrappers = ["{}", "{}", "difference({})", "moving_average({}, 2)"] if "time" in groups else ["{}"]
        wrapped = [draw.choice(wrappers) for _ in range(3)]

        def form(scans: list[Scan]) -> str:
            columns = joint.join(
                outer.format(f"{call}({scan['field']})") for outer, scan in zip(wrapped, scans, strict=False)
            )
            return f"SELECT {columns} FROM {scans[0]['measurement']} {scans[0]['where']}{groups}"

        return CombinedRequest(form, self.scans("field"))

    def subquery(self, tag: str, calls: list[str]) -> str:
        """Returns a source whose column is called {name}."""
        draw = self.draw
        column = draw.choice(["{field}", *(f"{call}({{field}})" for call in calls)])
        # InfluxDB 1.6 fills windows several times if the outer query has fewer tags.
        groups = self.groups(["", "time(10m)", "time(30m)"] if "(" in column else [""], [tag], may_fill=not tag)
        source = f"(SELECT {column} AS {{name}} FROM {{measurement}} {{where}}{groups})"
        if draw.random() < 0.2:
            return f"(SELECT {{name}} * 2 AS {{name}} FROM {source}{self.groups([''], [tag])})"
        return source

    def outer_clauses(self, tag: str) -> str:
        where = f"WHERE time >= {START}s AND time < {START + 2 * HOURS * 3600}s"
        # InfluxDB 1.6 does not always merge the groups of a subquery by time.
        return where + self.draw.choice([self.groups([""], ["", tag]), self.groups(["time(1h)"], [tag])])

    def merged_subqueries(self) -> CombinedRequest:
        tag = self.draw.choice(["", "host", "region"])
        source, clauses = self.subquery(tag, INNER_CALLS), self.outer_clauses(tag)
        columns = ", ".join(f"{call}(x)" for call in self.draw.sample(["sum", "mean", "count", "min", "max"], 2))

        def form(scans: list[Scan]) -> str:
            return f"SELECT {columns} FROM {', '.join(source.format(name='x', **scan) for scan in scans)} {clauses}"

        return CombinedRequest(form, self.scans())

    def subqueries_side_by_side(self) -> CombinedRequest:
        tag = self.draw.choice(["", "host", "region"])
        # InfluxDB 1.6 loses a column of integers that the first source lacks.
        source = self.subquery(tag, [call for call in INNER_CALLS if call != "count"])
        clauses = self.outer_clauses(tag)
        call, joint = self.draw.choice(["sum", "mean", "min", "max"]), self.draw.choice([", ", ", ", " - "])

        def form(scans: list[Scan]) -> str:
            named = dict(zip("xyz", scans, strict=False))
            sources = ", ".join(source.format(name=name, **scan) for name, scan in named.items())
            return f"SELECT {joint.join(f'{call}({name})' for name in named)} FROM {sources} {clauses}"

        return CombinedRequest(form, self.scans())
