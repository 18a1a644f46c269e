"""Statements with several scans get PostgreSQL's answers, with and without pushdown, by every protocol."""

import csv
import io
import itertools
import random
from contextlib import suppress
from datetime import datetime

import pytest
from influxdb_client_3 import InfluxDBClient3

from harness.settings import SEED
from sql import combined_queries
from sql.answers import is_same, normal
from sql.combined_queries import COLUMNS, DECLARED, RESULT_COLUMNS, RUN, WRITTEN
from sql.random_queries import in_dialect

pytestmark = pytest.mark.tools("postgresql")


def from_csv(text):
    def value(cell):
        for parse in (float, datetime.fromisoformat):
            with suppress(ValueError):
                return parse(cell)
        return {"": None, "true": True, "false": False}.get(cell, cell)

    # A row with one NULL is an empty line.
    return [list(map(value, row or [""])) for row in csv.reader(io.StringIO(text))][1:]


def over_postgres(connection, pushdown=None, **options):
    def run(text):
        if pushdown:
            connection.execute(f"SET pushdown = {pushdown}")
        cursor = connection.execute(text.encode(), **options)
        return cursor.fetchall() if cursor.description else []

    return run


@pytest.fixture
def protocols(db):
    """Each takes a statement and returns its rows."""

    def over_http(text):
        status, answer = db.ask(text, format="csv")
        assert status == 200, answer
        return from_csv(answer)

    with InfluxDBClient3(host=db.http, database=db.name, token="") as flight:
        yield {
            "simple": over_postgres(db.connection, "on", prepare=False),
            "without pushdown": over_postgres(db.connection, "off", prepare=False),
            "prepared": over_postgres(db.connection, "on", prepare=True, binary=True),
            "HTTP": over_http,
            "Flight": lambda text: list(zip(*(one.to_pylist() for one in flight.query(text).columns), strict=True)),
            "command line": lambda text: from_csv(
                db.cluster.meridian("query", "--db", db.name, "--format", "csv", "--sql", text)
            ),
        }


def load(db, theirs, draw):
    for connection in (db.connection, theirs):
        connection.execute(f"CREATE TABLE results ({RESULT_COLUMNS})")
    for table in WRITTEN + DECLARED:
        rows = combined_queries.rows(draw, 80)
        statements = [f"CREATE TABLE {table} ({COLUMNS}, PRIMARY KEY (time, d, site))"]
        statements.append(combined_queries.insert(table, rows))
        for statement in statements:
            theirs.execute(statement)
            if table in DECLARED:
                db.connection.execute(statement)
        if table in WRITTEN:
            db.write(*(row.line(table) for row in rows))


def answer(connection, run, statement, is_ours, name):
    """Returns the rows, or else an error. `connection` gets the uncommitted rows."""
    texts = [in_dialect(text, is_ours).replace(RUN, name) for text in (statement.text, statement.check) if text]
    try:
        if statement.uncommitted:
            connection.execute(f"BEGIN; {statement.uncommitted}")
        return normal([run(text) for text in texts][-1], statement.is_ordered)
    except Exception as error:
        return [[f"{type(error).__name__}: {error}"]]
    finally:
        if statement.uncommitted:
            connection.execute("ROLLBACK")


LONG_RUN = [pytest.param(1_000, part, marks=pytest.mark.slow) for part in range(1, 21)]


@pytest.mark.parametrize(("count", "part"), [(60, 0), *LONG_RUN])
def test_combined_statements(db, theirs, protocols, count, part):
    draw = random.Random(f"{SEED} {part}")
    load(db, theirs, draw)
    statements, wrong, with_values = combined_queries.Statements(draw), [], 0
    in_turn = itertools.cycle(["simple", "HTTP", "Flight", "prepared"] * 5 + ["command line"])
    for number in range(count):
        statement = statements.statement()
        expected = answer(theirs, over_postgres(theirs), statement, False, str(number))
        with_values += any(value is not None for row in expected for value in row)
        # Only PostgreSQL's protocol has transactions.
        for name in ["simple" if statement.uncommitted else next(in_turn), "without pushdown"]:
            found = answer(db.connection, protocols[name], statement, True, f"{number} {name}")
            if not is_same(found, expected):
                text = in_dialect(statement.text, True) + (" -- uncommitted rows" if statement.uncommitted else "")
                wrong.append(f"{number}, {name}: {text}\n  {str(found)[:300]}\n  {str(expected)[:300]}")
                print(wrong[-1], flush=True)
                break
    assert len(wrong) == 0, f"the shortest with seed {SEED} is {min(wrong, key=len)}"
    assert with_values > 0.7 * count
