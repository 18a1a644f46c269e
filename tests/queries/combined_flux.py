"""Draws Flux programs with two or three similar pipelines, and computes their answers from those of the pipelines."""

import csv
import itertools
import json
import math
import random
from collections.abc import Callable
from dataclasses import dataclass

from harness.random_influxql import DATABASE
from harness.similar_scans import Scan, similar_scans
from queries.combined_influxql import FIELDS, MEASUREMENTS, time_range

# Cells by the names of their columns, without nulls. `result` is one of them.
Row = dict[str, str | float]

CONDITIONS = ["", "", 'r.host == "a"', 'r.host == "b"', 'r.host != "a"', "r.host =~ /[ab]/", 'r.region == "west"']
FOLDS = ["count", "sum", "mean", "min", "max"]
# It changes nothing, and shards compute no step behind it.
OPAQUE_STEP = "timeShift(duration: 0s)"


@dataclass(frozen=True)
class Shape:
    """The steps behind the filters."""

    # They may have {fold}, which is one of FOLDS.
    steps: list[str]
    # Columns that tell the rows apart.
    keys: list[str]


SHAPES = [
    Shape(["{fold}()"], ["host"]),
    Shape(["first()"], ["host"]),
    Shape(["last()"], ["host"]),
    Shape(["group()", "{fold}()"], []),
    Shape(['group(columns: ["region"])', "{fold}()"], ["region"]),
    Shape(["aggregateWindow(every: 30m, fn: {fold}, createEmpty: false)"], ["host", "_time"]),
    Shape(['group(columns: ["region"])', "aggregateWindow(every: 30m, fn: {fold})"], ["region", "_time"]),
    Shape(["limit(n: 1, offset: 2)"], ["host"]),
    Shape(["tail(n: 1)"], ["host"]),
    Shape(["top(n: 1)"], ["host"]),
    Shape(['sort(columns: ["_time"], desc: true)', "limit(n: 3)"], ["host", "_time"]),
]


@dataclass(frozen=True)
class Form:
    """A way to combine the pipelines `a`, `b` and `c`. With two pipelines, `c` is `a` again."""

    # KEYS stands for the columns that tell rows apart.
    text: str
    # Takes the rows of the three pipelines.
    model: Callable[[list[Row], list[Row], list[Row]], list[Row]]


def values(rows: list[Row]) -> list[float]:
    return [float(row["_value"]) for row in rows if "_value" in row]


def marked(column: str, *parts: list[Row]) -> list[Row]:
    return [row | {column: name} for name, rows in zip("abc", parts, strict=False) for row in rows]


def key(row: Row) -> Row:
    return {name: cell for name, cell in row.items() if name != "_value"}


def joined(left: list[Row], right: list[Row], keeps_left: bool = False) -> list[Row]:
    rows = []
    for row in left:
        for other in [other for other in right if key(other) == key(row)] or [{}] * keeps_left:
            sides = {"_value_a": row, "_value_b": other}
            rows.append(key(row) | {name: side["_value"] for name, side in sides.items() if "_value" in side})
    return rows


def total(rows: list[Row]) -> float:
    return math.fsum(values(rows))


def with_totals(a: list[Row], b: list[Row], c: list[Row]) -> list[Row]:
    return [row | {"b": total(b), "c": total(c)} for row in a]


# It has a row even if its input has none.
TOTAL = """total = (tables=<-) =>
    union(tables: [tables |> keep(columns: ["_value"]), array.from(rows: [{_value: 0.0}])]) |> sum()
"""
JOINED = "(l, r) => ({l with _value_a: l._value, _value_b: r._value})"
SAME_KEY = "(l, r) => SAME_KEYS"
FORMS = [
    Form("union(tables: [a, b, c])", lambda a, b, c: a + b + c),
    Form(
        'union(tables: [a |> set(key: "n", value: "a"), b |> set(key: "n", value: "b")])',
        lambda a, b, _: marked("n", a, b),
    ),
    Form(
        f"{TOTAL}union(tables: [a, union(tables: [b, c])]) |> total()", lambda a, b, c: [{"_value": total(a + b + c)}]
    ),
    Form(
        'a |> yield(name: "a")\nb |> yield(name: "b")\nc |> yield(name: "c")', lambda *parts: marked("result", *parts)
    ),
    Form(
        'union(tables: [a |> yield(name: "a"), b |> yield(name: "b")]) |> yield(name: "c")',
        lambda a, b, _: marked("result", a, b, a + b),
    ),
    Form("join(tables: {a, b}, on: KEYS)", lambda a, b, _: joined(a, b)),
    Form("union(tables: [join(tables: {a, b}, on: KEYS), c])", lambda a, b, c: joined(a, b) + c),
    Form(
        f'import "join"\njoin.inner(left: a, right: b, on: {SAME_KEY}, as: {JOINED}) |> drop(columns: ["_value"])',
        lambda a, b, _: joined(a, b),
    ),
    Form(
        f'import "join"\njoin.left(left: a, right: b, on: {SAME_KEY}, as: {JOINED}) |> drop(columns: ["_value"])',
        lambda a, b, _: joined(a, b, keeps_left=True),
    ),
    Form(
        f"""{TOTAL}of = (tables) => (tables |> total() |> findRecord(fn: (key) => true, idx: 0))._value
        totals = {{b: of(tables: b), c: of(tables: c)}}
        a |> map(fn: (r) => ({{r with b: totals.b, c: totals.c}}))""",
        with_totals,
    ),
    Form(
        f"""{TOTAL}of = (tables) => (tables |> total() |> findColumn(fn: (key) => true, column: "_value"))[0]
        a |> total() |> map(fn: (r) => ({{r with b: of(tables: b), c: of(tables: c)}}))""",
        lambda a, b, c: with_totals([{"_value": total(a)}], b, c),
    ),
    Form(
        f"""{TOTAL}of = (tables) => (tables |> total() |> tableFind(fn: (key) => true) |> getRecord(idx: 0))._value
        array.from(rows: [{{a: of(tables: a), b: of(tables: b), c: of(tables: c)}}])""",
        lambda a, b, c: [{"a": total(a), "b": total(b), "c": total(c)}],
    ),
    Form(
        """known = b |> group() |> findColumn(fn: (key) => true, column: "_value")
        a |> filter(fn: (r) => exists r._value and not contains(value: r._value, set: known))""",
        lambda a, b, _: [row for row in a if "_value" in row and row["_value"] not in values(b)],
    ),
]


@dataclass(frozen=True)
class CombinedProgram:
    form: Form
    shape: Shape
    scans: list[Scan]
    # True if the steps with which all pipelines begin are one variable.
    shares_steps: bool

    def steps(self, scan: Scan, is_pushed_down: bool = True) -> list[str]:
        start, stop = scan["range"].split()
        conditions = [f'r._measurement == "{scan["measurement"]}"', f'r._field == "{scan["field"]}"', scan["condition"]]
        return [
            f'from(bucket: "{DATABASE}")',
            f"range(start: {start}, stop: {stop})",
            *([] if is_pushed_down else [OPAQUE_STEP]),
            *(f"filter(fn: (r) => {condition})" for condition in conditions if condition),
            *(step.format(**scan) for step in self.shape.steps),
            f"keep(columns: {json.dumps([*self.shape.keys, '_value'])})",
            # A join needs a column to compare, and a union one type.
            'set(key: "all", value: "1")',
            "toFloat()",
        ]

    def parts(self) -> list[str]:
        """Returns each pipeline as a program of its own."""
        return [" |> ".join(self.steps(scan)) for scan in self.scans]

    def text(self, is_pushed_down: bool = True) -> str:
        pipelines = [self.steps(scan, is_pushed_down) for scan in self.scans]
        keys = [*self.shape.keys, "all"]
        form = self.form.text.replace("SAME_KEYS", " and ".join(f"l.{name} == r.{name}" for name in keys))
        body = form.replace("KEYS", json.dumps(keys)).splitlines()
        lines = ['import "array"', *(line for line in body if line.startswith("import"))]
        if self.shares_steps:
            side_by_side = zip(*pipelines, strict=False)
            shared = [steps[0] for steps in itertools.takewhile(lambda steps: len(set(steps)) == 1, side_by_side)]
            lines.append(f"shared = {' |> '.join(shared)}")
            pipelines = [["shared", *steps[len(shared) :]] for steps in pipelines]
        lines += [f"{name} = {' |> '.join(steps)}" for name, steps in zip("abc", [*pipelines, ["a"]], strict=False)]
        return "\n".join(lines + [line for line in body if not line.startswith("import")])

    def expected(self, parts: list[list[Row]]) -> list[Row]:
        """Takes the rows of each pipeline, or of the first alone."""
        a, b, c = (parts * 3)[:3]
        return [{"result": "_result"} | row for row in self.form.model(a, b, c)]


def program(draw: random.Random) -> CombinedProgram:
    shape = draw.choice(SHAPES)
    details = {
        "measurement": lambda: draw.choice(MEASUREMENTS),
        "field": lambda: draw.choice(FIELDS),
        "condition": lambda: draw.choice(CONDITIONS),
        "range": lambda: time_range(draw),
    }
    if "{fold}" in shape.steps[-1]:
        details["fold"] = lambda: draw.choice(FOLDS)
    return CombinedProgram(draw.choice(FORMS), shape, similar_scans(draw, details), draw.random() < 0.5)


def rows_of(text: str) -> list[Row]:
    """Reads CSV with the annotation `datatype`."""
    rows: list[Row] = []
    for block in filter(str.strip, text.replace("\r", "").split("\n\n")):
        types, names, *lines = csv.reader(block.splitlines())
        for line in lines:
            cells = [cell for cell in zip(names, types, line, strict=True) if cell[2] and cell[0] != "table"]
            rows.append({name: float(cell) if kind == "double" else cell for name, kind, cell in cells})
    return rows


def in_any_order(rows: list[Row]) -> list[str]:
    return sorted(json.dumps(row, sort_keys=True) for row in rows)
