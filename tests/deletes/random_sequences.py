"""Sends random writes, deletes, and database and policy statements to Meridian and to an InfluxDB 1.

Both must take or refuse each step alike, and be left with the same policies and rows. Each step goes to one of two
routers. docs/start/influxdb-differences.md lists where the two are meant to differ: a delete that only Meridian
refuses is not sent to InfluxDB.
"""

import random
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness.http_client import post, query
from harness.influx_server import influx_server
from harness.routers import add_router, small_cluster

STEPS = 14
# In these sequences InfluxDB's default index gets a delete wrong, so they are compared with its other index, tsi1.
TSI_SEEDS = {501, 645}
POLICIES = ["autogen", "week", "one year"]
# `state` is a field of one measurement, and a tag of another.
TAGS = {"cpu": ["host", "site"], "door": ["host"], "disk": ["site", "state"]}
FIELDS = {"cpu": ["v"], "door": ["v", "state"], "disk": ["v"]}
VALUES = ["a", "b", "ab", "a.b", "ü"]
PATTERNS = ["a", "^a", "b$", "^(a|b)$", r"a\.b", "^$", ".", "^ü$"]


@dataclass
class Condition:
    text: str
    names: set[str]
    # The names whose comparison holds for a series without such a tag.
    true_if_missing: set[str]


@dataclass
class ChangeSequence:
    """One sequence, in a database of its own."""

    seed: int
    routers: list[str]
    influxdb: str
    log: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    # Tags of each measurement by policy, until it is dropped: a delete leaves them known.
    schema: dict[tuple[str, str], set[str]] = field(default_factory=dict)
    drops: Counter[str] = field(default_factory=Counter)

    def __post_init__(self) -> None:
        self.draw = random.Random(self.seed)
        self.database = f"d{self.seed}"
        self.start = int(time.time()) - 600

    def run(self) -> Counter[str]:
        steps = [self.write, self.delete, self.drop_measurement, self.change_policy, self.change_database]
        try:
            self.create_database()
            for step in self.draw.choices(steps, [10, 6, 1, 6, 1], k=STEPS):
                step()
            self.compare()
        except AssertionError as difference:
            print("\n    ".join([f"seed {self.seed}: {difference}", *self.log]), flush=True)
            self.counts["sequences that differ"] += 1
        for server in self.servers():
            query(server, f"DROP DATABASE {self.database}")
        return self.counts

    def servers(self) -> list[str]:
        return [self.draw.choice(self.routers), self.influxdb]

    def misspelt(self, name: str) -> str:
        return self.draw.choice([name.upper(), name + "x"]) if self.draw.random() < 0.06 else name

    def statement(self, text: str) -> bool:
        """Sends a statement to both. Returns true if they take it."""
        self.log.append(text)
        ours, theirs = (query(server, text, db=self.database).get("error") for server in self.servers())
        # Before it deletes, InfluxDB 1.6 looks at the shards of all databases, even those that another sequence drops.
        for _ in range(100):
            if theirs == "engine is closed":
                time.sleep(0.1)
                theirs = query(self.influxdb, text, db=self.database).get("error")
        if ours is None and theirs and self.repeats_default_policy(text):
            self.counts["statements without effect that only InfluxDB refuses"] += 1
            return True
        assert (ours is None) == (theirs is None), f"Meridian: {ours}; InfluxDB: {theirs}"
        self.counts["statements refused by both" if ours else "statements taken by both"] += 1
        return ours is None

    def repeats_default_policy(self, text: str) -> bool:
        """True for a CREATE DATABASE that names no policy, and the duration that the default one has."""
        asked = text.removeprefix(f"CREATE DATABASE {self.database} WITH DURATION ")
        shown = {"INF": "0s", "200d": "4800h0m0s", "52w": "8736h0m0s"}.get(asked, "")
        return (shown, True) in self.policies(self.influxdb).values()

    def write(self) -> None:
        policies = self.policies(self.influxdb)
        named = self.draw.choice([*policies, *policies, "", "", self.draw.choice(POLICIES)])
        named = named and self.misspelt(named)
        rows = [self.row() for _ in range(self.draw.randint(3, 10))]
        body = "\n".join(line for _, _, line in rows)
        database = self.misspelt(self.database)
        self.log.append(f"write to {database}/{named}: {body!r}")
        ours, theirs = (post(f"{to}/write", body, db=database, rp=named, precision="s") for to in self.servers())
        assert ours[0] == (204 if theirs[0] == 204 else 404), f"Meridian: {ours}; InfluxDB: {theirs}"
        self.counts["writes taken by both" if ours[0] == 204 else "writes refused by both"] += 1
        if ours[0] == 204:
            policy = named or next(name for name, (_, is_default) in policies.items() if is_default)
            for measurement, tags, _ in rows:
                self.schema.setdefault((policy, measurement), set()).update(tags)

    def row(self) -> tuple[str, list[str], str]:
        measurement = self.draw.choice(list(TAGS))
        tags = [tag for tag in TAGS[measurement] if self.draw.random() < 0.85]
        series = ",".join([measurement, *(f"{tag}={self.draw.choice(VALUES)}" for tag in tags)])
        # After each drop, the fields have another type.
        value = ["{}i", '"{}"', "{}.5"][self.drops[measurement] % 3].format(self.draw.randrange(100))
        fields = ",".join(f"{name}={value}" for name in FIELDS[measurement])
        return measurement, tags, f"{series} {fields} {self.start + self.draw.randrange(6)}"

    def condition(self, tags: list[str], depth: int) -> Condition:
        if depth > 0 and self.draw.random() < 0.5:
            left, right = (self.condition(tags, depth - 1) for _ in range(2))
            text = f"({left.text} {self.draw.choice(['AND', 'OR'])} {right.text})"
            return Condition(text, left.names | right.names, left.true_if_missing | right.true_if_missing)
        name = self.misspelt(self.draw.choice(["state", "v"] if self.draw.random() < 0.07 else tags))
        sign = self.draw.choice(["=", "=", "!=", "=~", "=~", "!~"])
        value = f"/{self.draw.choice(PATTERNS)}/" if "~" in sign else f"'{self.draw.choice([*VALUES, ''])}'"
        holds = (value in ("''", "/^$/")) != ("!" in sign)
        return Condition(f"{name} {sign} {value}", {name}, {name} if holds else set())

    def delete(self) -> None:
        one = self.misspelt(self.draw.choice(list(TAGS)))
        several = [("", list(TAGS)), ("FROM /^d/", ["door", "disk"]), ("FROM cpu, disk", ["cpu", "disk"])]
        source, covered = self.draw.choice([(f"FROM {one}", [one])] * 4 + several)
        condition = self.condition(TAGS.get(covered[0], ["host"]), 2)
        if source and self.draw.random() < 0.1:
            condition = Condition("", set(), set())
        parts = [condition.text] if condition.text else []
        verb = self.draw.choice(["DELETE", "DELETE", "DROP SERIES"])
        if verb == "DELETE" and self.draw.random() < 0.6:
            parts.append(f"time {self.draw.choice(['<', '<=', '=', '>'])} {self.start + self.draw.randrange(6)}s")
        text = f"{verb} {source} {'WHERE' if parts else ''} {' AND '.join(parts)}"
        if refusal := self.intended_refusal(covered, condition):
            self.log.append(f"only to Meridian: {text}")
            result = query(self.servers()[0], text, db=self.database)
            assert refusal in result.get("error", ""), f"not refused with {refusal!r}: {result}"
            self.counts[f"deletes refused as intended ({refusal})"] += 1
        else:
            self.statement(text)
        self.compare()

    def intended_refusal(self, covered: list[str], condition: Condition) -> str | None:
        stored = {measurement for _, measurement in self.schema if measurement in covered}
        if any(condition.names & set(FIELDS[measurement]) for measurement in stored):
            return "is a field"
        tags = {tag for (_, measurement), some in self.schema.items() if measurement in covered for tag in some}
        unknown = (condition.names if len(stored) == 1 else condition.true_if_missing) - tags
        return "is not a tag" if stored and unknown else None

    def drop_measurement(self) -> None:
        measurement = self.misspelt(self.draw.choice(list(TAGS)))
        if self.statement(f"DROP MEASUREMENT {measurement}"):
            self.drops[measurement] += 1
            self.schema = {key: tags for key, tags in self.schema.items() if key[1] != measurement}

    def duration(self) -> str:
        return f"DURATION {self.draw.choice(['INF', 'INF', '200d', '200d', '52w', '52w', '6m'])}"

    def change_policy(self) -> None:
        policy = self.misspelt(self.draw.choice(POLICIES))
        database = self.misspelt(self.database)
        named = f'RETENTION POLICY "{policy}" ON {database}'
        default = self.draw.choice(["", "", "DEFAULT"])
        create = f"CREATE {named} {self.duration()} REPLICATION 1 {default}"
        alter = [f"ALTER {named} {self.duration()} {default}", f"ALTER {named} DEFAULT"]
        text = self.draw.choice([create] * 4 + [*alter, f"DROP {named}"])
        if self.statement(text) and text.startswith("DROP") and database == self.database:
            self.schema = {key: tags for key, tags in self.schema.items() if key[0] != policy}

    def change_database(self) -> None:
        database = self.misspelt(self.database)
        if self.draw.random() < 0.5 and self.statement(f"DROP DATABASE {database}") and database == self.database:
            self.schema = {}
        if self.draw.random() < 0.9:
            self.create_database()

    def create_database(self) -> None:
        name = f'NAME "{self.draw.choice(POLICIES)}"'
        settings = ["", "", "", f"WITH {self.duration()}", f"WITH {name}", f"WITH {self.duration()} {name}"]
        self.statement(f"CREATE DATABASE {self.database} {self.draw.choice(settings)}")

    def policies(self, server: str) -> dict[str, tuple[str, bool]]:
        series = query(server, f"SHOW RETENTION POLICIES ON {self.database}").get("series", [{}])
        return {row[0]: (row[1], row[4]) for row in series[0].get("values", [])}

    def compare(self) -> None:
        policies, expected = (self.policies(server) for server in self.servers())
        assert policies == expected, f"Meridian: {policies}; InfluxDB: {expected}"
        for prefix in ["", *(f'"{policy}".' for policy in policies)]:
            ours, theirs = (self.rows(server, prefix) for server in self.servers())
            assert ours == theirs, f"{prefix}*: only Meridian: {ours - theirs}; only InfluxDB: {theirs - ours}"
            self.counts["rows compared"] += ours.total()

    def rows(self, server: str, prefix: str) -> Counter[Any]:
        found: Counter[Any] = Counter()
        for measurement in TAGS:
            result = query(server, f"SELECT * FROM {prefix}{measurement}", db=self.database)
            for series in result.get("series", []):
                for row in series["values"]:
                    cells = zip(series["columns"], row, strict=True)
                    found[(measurement, *(cell for cell in cells if cell[1] is not None))] += 1
        return found


def run_sequences(seeds: range) -> Counter[str]:
    """Runs one sequence for each seed. Prints each difference, and returns how often what has happened."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        inmem, tsi = (
            stack.enter_context(influx_server(folder / index, "log-enabled = false", index=index))
            for index in ("inmem", "tsi1")
        )
        cluster = small_cluster(str(folder))
        stack.callback(cluster.stop)
        routers = [add_router(cluster) for _ in range(2)]
        sequences = (ChangeSequence(seed, routers, tsi if seed in TSI_SEEDS else inmem) for seed in seeds)
        with ThreadPoolExecutor(4) as pool:
            counts: Counter[str] = sum(pool.map(ChangeSequence.run, sequences), Counter())
    print(f"{len(seeds)} sequences:", *(f"{n} {what}" for what, n in sorted(counts.items())), sep="\n    ")
    return counts
