"""Random queries have DuckDB's answers, with and without pushdown, and across resizes."""

import json
import random
import tempfile
from datetime import datetime
from pathlib import Path

import duckdb
import pytest

from harness.settings import SEED
from sql import random_queries
from sql.answers import is_same, normal
from sql.random_queries import in_dialect
from sql.server import Database, SqlCluster

ROWS = random_queries.rows(random.Random(SEED), 600)


def allow_future(database):
    database.cluster.meridian("db", "alter", database.name, "--future", "6000w")


def compare(database, count, seed):
    oracle = duckdb.connect()
    oracle.execute(f"SET threads = 1; CREATE TABLE m ({random_queries.COLUMNS})")
    oracle.executemany("INSERT INTO m VALUES (?, ?, ?, ?, ?, ?, ?)", ROWS)
    queries, wrong, with_rows = random_queries.Queries(random.Random(seed)), [], 0
    for _ in range(count):
        query = queries.query()
        expected = normal(
            oracle.execute(f"SET TimeZone = '{query.zone}'; {in_dialect(query.text, False)}").fetchall(),
            query.is_ordered,
        )
        with_rows += bool(expected)
        answers = []
        for pushdown in ["on", "off"]:
            database.connection.execute(f"SET TimeZone = '{query.zone}'; SET pushdown = {pushdown}")
            try:
                answers.append(normal(database.rows(in_dialect(query.text, True)), query.is_ordered))
            except Exception as error:
                answers.append([[str(error)]])
        if not is_same(answers[0], expected) or answers[0] != answers[1]:
            wrong.append(
                f"{query.zone}: {in_dialect(query.text, True)}\n"
                + "\n".join(f"  {len(one)} {str(one)[:250]}" for one in [*answers, expected])
            )
    assert not wrong, f"{len(wrong)} differ with seed {SEED}:\n" + "\n".join(wrong[:10])
    assert with_rows > count / 2


@pytest.mark.parametrize("count", [100, pytest.param(2_000, marks=pytest.mark.slow)])
def test_answers_are_those_of_duckdb(db, count):
    allow_future(db)
    db.write(*map(random_queries.line, ROWS))
    compare(db, count, SEED + count)


@pytest.mark.slow
def test_five_shards_in_three_epochs_give_the_same():
    with tempfile.TemporaryDirectory() as folder:
        cluster = SqlCluster(folder, 2)
        with Database(cluster, "resized") as database:
            allow_future(database)
            for border, shards in zip(random_queries.CHANGES, [1, 2], strict=True):
                # The border is `--start-in` after the newest point, rounded up.
                database.write(f"mark v=1 {int(border.timestamp()) * 1000 - 20_500}", precision="ms")
                file = Path(folder, "default.toml")
                file.write_text(f'name = "default"\nshards = {shards}\nvoters = 1\n')
                flags = ["--start-in", "20s", "--max-delay", "36500d", "--json"]
                applied = json.loads(cluster.meridian("placement", "apply", str(file), *flags))
                assert datetime.fromisoformat(applied["border"]) == border
            database.write(*map(random_queries.line, ROWS))
            # A restart leaves the rows in files, whose statistics answer some aggregates.
            cluster.end("n1", in_order=True)
            cluster.start_node(0)
            cluster.wait_ready()
            compare(database, 500, SEED)
        cluster.stop()
