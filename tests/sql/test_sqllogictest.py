"""The queries of SQLite's sqllogictest get PostgreSQL's answers. Its files are not in the repository.

Their tables have no time. So PostgreSQL runs the statements that fill them, Meridian gets a copy with a time, and each
query reads that copy under the table's name.
"""

import os
import random
import re
from pathlib import Path

import psycopg
import pytest

from harness.settings import SEED
from sql.answers import is_same, normal

pytestmark = [pytest.mark.slow, pytest.mark.tools("postgresql")]

QUERIES_OF_A_FILE = 500
TOPICS = [
    *(f"select{number}.test" for number in range(1, 5)),
    *(f"random/{name}/*.test" for name in ["aggregates", "expr", "groupby", "select"]),
    *(f"index/{name}/10/*.test" for name in ["between", "commute", "in", "orderby", "random"]),
]
STORED_TYPES = [(r"\bINTEGER\b", "bigint"), (r"\bFLOAT\b", "float8"), (r"\bVARCHAR\(\d+\)", "text")]


def records(file, kind):
    """Yields the SQL of each record of this kind that is meant for PostgreSQL."""
    for record in file.read_text().split("\n\n"):
        found = re.search(rf"^{kind}.*\n((?s:.*?))(\n----|\Z)", record, re.MULTILINE)
        if found and not re.search(r"^(skipif postgresql|onlyif (?!postgresql))", record, re.MULTILINE):
            yield found[1]


def copy_tables(file, db, theirs):
    """Returns the query of `WITH` for each table."""
    for statement in records(file, "statement ok"):
        for written, stored in STORED_TYPES:
            statement = re.sub(written, stored, statement)
        theirs.execute(statement.encode())
    columns = """SELECT table_name::text, string_agg(column_name, ', ' ORDER BY ordinal_position),
        string_agg(column_name || ' ' || data_type, ', ' ORDER BY ordinal_position)
        FROM information_schema.columns WHERE table_schema = 'public' GROUP BY 1"""
    readers = {}
    for table, names, declared in theirs.execute(columns).fetchall():
        db.connection.execute(f"CREATE TABLE {table}_rows (time timestamptz PRIMARY KEY, is_row bool, {declared})")
        rows = f"SELECT to_timestamp(row_number() OVER ()), true, {names} FROM {table}"
        with (
            theirs.cursor().copy(f"COPY ({rows}) TO STDOUT") as source,
            db.connection.cursor().copy(f"COPY {table}_rows FROM STDIN") as target,
        ):
            for data in source:
                target.write(data)
        readers[table] = f"{table} AS (SELECT {names} FROM {table}_rows)"
    return readers


def answer(connection, text):
    """Returns the rows, or else an error. Their order is left out, since the keys of these sorts have ties."""
    try:
        return normal(connection.execute(text.encode(), prepare=False).fetchall(), is_ordered=False)
    except psycopg.Error as error:
        return str(error)


@pytest.mark.parametrize("topic", TOPICS)
def test_queries_of_sqllogictest(db, theirs, topic):
    folder = os.environ.get("MERIDIAN_SQLLOGICTEST")
    if not folder:
        pytest.skip("MERIDIAN_SQLLOGICTEST does not name the folder `test` of SQLite's sqllogictest")
    draw = random.Random(SEED)
    file = draw.choice(sorted(Path(folder).glob(topic)))
    readers, queries = copy_tables(file, db, theirs), list(records(file, "query"))
    wrong, refused, equal = [], [], 0
    for text in draw.sample(queries, min(len(queries), QUERIES_OF_A_FILE)):
        used = ", ".join(reader for table, reader in readers.items() if re.search(rf"\b{table}\b", text))
        expected = answer(theirs, text)
        if isinstance(expected, str):
            continue
        found = answer(db.connection, f"WITH {used} {text}" if used else text)
        if is_same(found, expected):
            equal += 1
        else:
            (refused if isinstance(found, str) else wrong).append(f"{text}\n  {found}"[:900])
    print(f"{equal} equal, {len(refused)} refused, {len(wrong)} wrong", *sorted(refused, key=len)[:10], sep="\n")
    assert not wrong, f"{len(wrong)} of {file} differ:\n" + "\n".join(sorted(wrong, key=len)[:10])
    assert equal > 9 * len(refused)
