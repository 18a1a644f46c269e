"""Subqueries of the same shape keep their own values, and one that a rule copies runs once."""

import json

import pytest

X, Y = (f"(SELECT max(v) FROM a WHERE d = '{device}')" for device in "xy")
DAY = "time >= '2026-01-01' AND time < '2026-01-02'"
FILLED = f"SELECT time_bucket_gapfill('1 hour', time), max(v) AS m FROM a WHERE {DAY} AND d = '{{}}' GROUP BY 1"


@pytest.fixture
def db(db):
    db.write("a,d=x v=1 1767225600", "a,d=y v=5 1767225601", precision="s")
    for table, value in [("p", 1), ("q", 5)]:
        db.connection.execute(f"CREATE TABLE {table} (time timestamptz, v float8)")
        db.connection.execute(f"INSERT INTO {table} VALUES ('2026-01-01', {value})")
    return db


@pytest.mark.parametrize("pushdown", ["on", "off"])
@pytest.mark.parametrize(
    ("query", "first", "second"),
    [
        ("SELECT max(v) FROM a WHERE d = '{}'", "x", "y"),
        ("SELECT v FROM a WHERE d = '{}'", "x", "y"),
        ("SELECT v FROM a ORDER BY time {} LIMIT 1", "ASC", "DESC"),
        ("SELECT max(v) FROM {} AS t", "p", "q"),
        ("SELECT count(*) FROM generate_series(1, {}) g", 1, 5),
        ("SELECT count(*) FROM generate_series('2026-01-01'::timestamptz, '2026-01-0{}', '1 day') g", 1, 5),
        ("SELECT (array_agg(v))[1] FROM (SELECT v FROM a ORDER BY v {}) sorted", "ASC", "DESC"),
        (f"SELECT max(m) FROM ({FILLED}) filled", "x", "y"),
    ],
    ids=["aggregate", "row", "order", "declared", "numbers", "days", "sorted", "filled"],
)
def test_two_subqueries_of_one_shape_differ(db, query, first, second, pushdown):
    db.connection.execute(f"SET pushdown = {pushdown}")
    assert db.rows(f"SELECT ({query.format(first)}), ({query.format(second)})") == [(1, 5)]


def test_uncommitted_rows_of_two_tables_differ(db):
    db.connection.execute("BEGIN; INSERT INTO p VALUES ('2026-01-01', 2); INSERT INTO q VALUES ('2026-01-01', 6)")
    assert db.rows("SELECT (SELECT max(v) FROM p t), (SELECT max(v) FROM q t)") == [(2, 6)]


def test_gaps_are_filled_beside_uncommitted_rows(db):
    db.connection.execute("BEGIN; INSERT INTO a (time, d, v) VALUES ('2026-01-01 03:00', 'x', 2)")
    assert db.rows(f"SELECT count(*), sum(m) FROM ({FILLED.format('x')}) filled") == [(24, 3)]


def test_subqueries_need_no_aliases(db):
    status, text = db.ask(f"SELECT {X}, {Y}")
    assert (status, json.loads(text)) == (200, [{"max(a.v)": 1, "max(a.v):1": 5}])
    assert db.ask("SELECT (SELECT v AS x FROM p), (SELECT v AS x FROM p)", format="csv") == (200, "x,x\n1.0,1.0\n")
    assert db.rows(f"SELECT sum(v - {X}), sum(v - {Y}) FROM a") == [(4, -4)]


def test_each_subquery_draws_its_own_random_values(db):
    assert db.value("SELECT (SELECT random()) <> (SELECT random())") is True


def test_a_subquery_that_a_rule_copies_runs_once(db):
    assert db.plan(f"SELECT coalesce(nullif({X}, 0), {Y})").count("Read 1 rows") == 2
