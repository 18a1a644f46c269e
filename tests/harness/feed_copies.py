"""Random writes and deletes, and copies of a database that are built from the JSON events of its change feed."""

import calendar
import json
import random
import time
from collections.abc import Iterable
from typing import Any

from harness.http_client import post

# Fields by measurement, sorted tags and nanoseconds.
Rows = dict[tuple[str, tuple[tuple[str, str], ...], int], dict[str, Any]]
NEW_YEAR = 1_767_225_600 * 10**9
MINUTE = 60 * 10**9


def nanoseconds(text: str) -> int:
    """Parses RFC 3339 in UTC. Python's own times end at microseconds."""
    seconds, _, fraction = text.removesuffix("Z").partition(".")
    return calendar.timegm(time.strptime(seconds, "%Y-%m-%dT%H:%M:%S")) * 10**9 + int(fraction.ljust(9, "0"))


def copy_of(events: Iterable[dict[str, Any]]) -> Rows:
    """Applies events in their order, as the manual describes them."""
    rows: Rows = {}
    for event in events:
        if event["event"] == "write":
            key = (event["measurement"], tuple(sorted(event["tags"].items())), nanoseconds(event["time"]))
            rows.setdefault(key, {}).update(event["fields"])
        elif event["event"] == "delete":
            times = range(nanoseconds(event["start"]), nanoseconds(event["end"]))
            for measurement, tags, at in list(rows):
                holds = [(dict(tags).get(c["tag"], "") == c["value"]) == (c["op"] == "=") for c in event["where"]]
                if event["measurement"] in (None, measurement) and at in times and all(holds):
                    del rows[measurement, tags, at]
    return rows


class Database:
    """A database, by the HTTP address of a router."""

    def __init__(self, http: str, name: str) -> None:
        self.url, self.name = f"http://{http}", name
        self.influxql(f'CREATE DATABASE "{name}"')

    def write(self, *lines: str) -> None:
        status, text = post(f"{self.url}/write", "\n".join(lines), db=self.name)
        assert status == 204, text

    def influxql(self, statement: str) -> Any:
        status, text = post(f"{self.url}/query", "", db=self.name, q=statement, epoch="ns")
        assert status == 200 and "error" not in json.loads(text)["results"][0], f"{statement}: {text}"
        return json.loads(text)["results"][0].get("series", [])

    def delete_everywhere(self, start: str, stop: str) -> None:
        """Deletes from all measurements. `stop` is included."""
        status, text = post(f"{self.url}/api/v2/delete", json.dumps({"start": start, "stop": stop}), bucket=self.name)
        assert status == 204, text

    def rows(self) -> Rows:
        rows: Rows = {}
        for series in self.influxql("SELECT * FROM /.*/ GROUP BY *"):
            tags = tuple(sorted((key, value) for key, value in series.get("tags", {}).items() if value))
            for at, *values in series["values"]:
                fields = zip(series["columns"][1:], values, strict=True)
                rows[series["name"], tags, at] = {name: value for name, value in fields if value is not None}
        return rows


class RandomChanges:
    """Changes few series at few times, so that most writes overwrite and most deletes hit."""

    def __init__(self, database: Database, seed: int) -> None:
        self.database, self.random = database, random.Random(seed)
        # Deletes refuse a tag that a measurement never had, so these rows are before all others.
        database.write(*(f"{name},city=oslo,line=1 level=0.5 0" for name in ("pumps", "tanks")))

    def run(self, steps: int) -> None:
        for _ in range(steps):
            if self.random.random() < 0.8:
                self.database.write(*(self.line() for _ in range(self.random.randint(1, 30))))
            elif self.random.random() < 0.9:
                self.database.influxql(self.delete())
            else:
                minute = self.random.randrange(20)
                self.database.delete_everywhere(f"2026-01-01T00:{minute:02}:00Z", f"2026-01-01T00:{minute + 1:02}:00Z")

    def time(self) -> int:
        return NEW_YEAR + self.random.randrange(20) * MINUTE + self.random.choice([0, 1, 999, 1_000])

    def line(self) -> str:
        draw = self.random
        tags = draw.choice(["", ",city=oslo", ",city=lima", ",city=bern"]) + draw.choice(["", ",line=1", ",line=2"])
        fields = [
            f"level={draw.uniform(-9, 9)}",
            f"count={draw.randint(-(2**63), 2**63 - 1)}i",
            f"total={draw.getrandbits(64)}u",
            f"open={draw.choice('tf')}",
            f'note="é \\"{draw.randrange(99)}\'"',
        ]
        chosen = ",".join(draw.sample(fields, draw.randint(1, 3)))
        return f"{draw.choice(['pumps', 'tanks'])}{tags} {chosen} {self.time()}"

    def delete(self) -> str:
        draw, start = self.random, self.time()
        conditions = ["city = 'oslo'", "city != 'lima'", "city = ''", "line != ''", "(line = '2' OR city =~ /^[bl]/)"]
        where = [f"time >= {start}", f"time < {start + draw.choice([1, 999, MINUTE, 5 * MINUTE])}"]
        where += draw.sample(conditions, draw.randint(0, 2))
        return f"DELETE FROM {draw.choice(['pumps', 'tanks'])} WHERE {' AND '.join(where)}"
