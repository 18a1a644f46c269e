"""A commit that fails changes nothing, or says that its outcome is unknown."""

import tempfile
from concurrent.futures import ThreadPoolExecutor

import adbc_driver_flightsql.dbapi
import psycopg
import pytest

from harness.processes import wait_until
from sql.server import Database, SqlCluster

TABLE = "CREATE TABLE {} (time timestamptz, dev text, v float8, PRIMARY KEY (time, dev))"
# Rows of both shards.
GOOD = ", ".join(f"(now(), 'd{number}', 1)" for number in range(8))
BAD_ROWS = {
    "('2020-01-01', 'd0', 2)": "older than the retention",
    "('2200-01-01', 'd0', 2)": "`future` setting",
    "(now(), repeat('x', 70000), 2)": "bytes",
}


@pytest.fixture
def tables(db):
    """Has the empty tables `t` and `u`, and keeps rows for 30 days."""
    db.influxql(f'ALTER RETENTION POLICY autogen ON "{db.name}" DURATION 30d')
    db.connection.execute(f"{TABLE.format('t')}; {TABLE.format('u')}")
    return db


def counts(db):
    return [db.value(f"SELECT count(*) FROM {table}") for table in "tu"]


def copy(connection, lines):
    with connection.cursor().copy("COPY t FROM STDIN") as copying:
        copying.write("".join(lines))


@pytest.mark.parametrize(("row", "reason"), BAD_ROWS.items(), ids=["old", "ahead", "large"])
def test_one_bad_row_keeps_all_rows_out(tables, row, reason):
    db, insert = tables, f"INSERT INTO t VALUES {GOOD}, {row}"
    for text in [insert, f"INSERT INTO u VALUES {GOOD}; {insert}", f"BEGIN; {insert}; COMMIT"]:
        error = db.error(text)
        assert reason in error and not error.startswith("40003"), error
    status, text = db.ask(insert)
    assert status in (400, 413) and reason in text
    options = {"adbc.flight.sql.rpc.call_header.database": db.name}
    with (
        adbc_driver_flightsql.dbapi.connect(f"grpc://{db.cluster.grpc}", db_kwargs=options, autocommit=True) as flight,
        flight.cursor() as cursor,
        pytest.raises(flight.Error, match=reason),
    ):
        cursor.execute(insert)
    assert counts(db) == [0, 0]


def test_the_last_batch_is_checked_before_the_first_is_stored(tables):
    rows = "SELECT now() - g * interval '1 s', repeat('d', 50), 1 FROM generate_series(1, 25000) g"
    assert tables.ask(f"INSERT INTO t {rows} UNION ALL SELECT timestamptz '2020-01-01', 'd', 1")[0] == 400
    with pytest.raises(psycopg.DataError, match="retention"):
        copy(tables.connection, [*(f"now\td{number}\t1\n" for number in range(8)), "2020-01-01\td\t1\n"])
    assert counts(tables) == [0, 0]


def test_a_failed_commit_neither_creates_nor_drops(tables):
    db, old = tables, "VALUES ('2020-01-01', 'd', 1)"
    db.connection.execute(f"INSERT INTO t VALUES {GOOD}")
    assert "retention" in db.error(f"DROP TABLE t; {TABLE.format('t')}; INSERT INTO t {old}")
    assert "retention" in db.error(f"{TABLE.format('made')}; INSERT INTO made {old}")
    assert db.error("DROP TABLE t; SELECT 1 / 0").startswith("22012")
    assert db.error("SELECT * FROM made").startswith("42P01")
    assert counts(db) == [8, 0]
    texts = TABLE.format("t").replace("float8", "text")
    db.connection.execute(f"DROP TABLE t; {texts}; INSERT INTO t VALUES (now(), 'd', 'a')")
    assert db.value("SELECT v FROM t") == "a"


def test_a_type_that_has_changed_before_the_commit_keeps_all_rows_out(tables):
    with psycopg.connect(tables.url) as connection:
        connection.execute(f"INSERT INTO u VALUES {GOOD}; INSERT INTO t VALUES {GOOD}")
        tables.connection.execute(f"DROP TABLE t; {TABLE.format('t').replace('float8', 'text')}")
        with pytest.raises(psycopg.errors.DatatypeMismatch):
            connection.commit()
    assert counts(tables) == [0, 0]


@pytest.mark.parametrize("flag", ["--max-series", "--max-active-series"])
def test_a_limit_on_series_keeps_all_rows_out(tables, flag):
    db, probes = tables, iter(range(10_000))
    db.connection.execute(f"INSERT INTO u VALUES {GOOD}")
    db.cluster.meridian("db", "alter", db.name, flag, "8")
    wait_until(lambda: db.ask(f"INSERT INTO t VALUES (now(), 'p{next(probes)}', 1)")[0] != 200, "the limit holds")
    before = counts(db)
    for rest in [", (now(), 'new', 1)", f"; {TABLE.format('w')}; INSERT INTO w VALUES (now(), 'd', 1)"]:
        error = db.error(f"INSERT INTO u VALUES {GOOD}{rest}")
        assert error.startswith("54000") and flag in error, error
    assert counts(db) == before
    db.connection.execute(f"INSERT INTO u VALUES {GOOD}")


@pytest.mark.slow
def test_a_commit_that_reaches_a_limit_on_its_way_is_stored_whole(tables):
    tables.cluster.meridian("db", "alter", tables.name, "--max-series", "10", "--max-points-per-second", "10")
    copy(tables.connection, (f"now\t{number:0100}\t1\n" for number in range(150_000)))
    assert counts(tables) == [150_000, 0]


def test_a_message_that_fails_deletes_nothing(db):
    insert = "INSERT INTO sensors (id, temperature) VALUES ('9', {})"
    for rest, sqlstate in [
        (insert.format("'oops'"), "22P02"),
        (insert.format(1), "0A000"),
        ("DROP TABLE sensors", "0A000"),
        ("SELECT 1 / 0", "22012"),
        ("SET TimeZone = 'Nowhere'", "22023"),
        ("DELETE FROM missing", "42P01"),
    ]:
        assert db.error(f"DELETE FROM sensors; {rest}").startswith(sqlstate), rest
    assert db.error(f"{insert.format(1)}; DELETE FROM sensors").startswith("0A000")
    with pytest.raises(psycopg.errors.FeatureNotSupported), db.connection.pipeline():
        db.connection.execute("DELETE FROM sensors WHERE id = %s", ["1"])
        db.connection.execute(insert.format("%s"), [1.5])
    with pytest.raises(psycopg.DataError):
        db.connection.cursor().executemany("DELETE FROM sensors WHERE time < %s", [["2030-01-01"], ["oops"]])
    db.connection.execute("DELETE FROM sensors; BEGIN; ROLLBACK")
    assert db.value("SELECT count(*) FROM sensors") == 4


def test_the_statements_after_a_delete_do_not_see_its_rows(db):
    def last_row(text):
        cursor = db.connection.execute(text)
        while cursor.nextset():
            pass
        return cursor.fetchone()

    count = "SELECT count(*), max(temperature) FROM sensors"
    assert db.error(f"DELETE FROM sensors WHERE id = '1' AND time < '2026-01-01 00:30Z'; {count}").startswith("0A000")
    assert last_row(f"SET TimeZone = 'UTC'; DELETE FROM sensors WHERE time >= '2026-01-01 02:00'; {count}") == (3, 4.5)
    assert last_row(f"DELETE FROM sensors WHERE city = 'oslo'; {count}") == (1, -1)
    db.write(*(f"sensors,id=n{number} temperature=1 1" for number in range(3)))
    cursor = db.connection.cursor()
    cursor.executemany("DELETE FROM sensors WHERE id = %s", [["n0"], ["n1"], ["n0"], ["2"]])
    assert (cursor.rowcount, db.rows("SELECT id FROM sensors")) == (3, [("n2",)])


@pytest.mark.parametrize("level", ["SERIALIZABLE", "REPEATABLE READ"])
def test_an_isolation_level_with_a_snapshot_is_refused(db, level):
    for text in [
        f"BEGIN ISOLATION LEVEL {level}",
        f"START TRANSACTION READ ONLY, ISOLATION LEVEL {level}, DEFERRABLE",
        f"SET TRANSACTION ISOLATION LEVEL {level}",
        f"SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {level}",
        f"SET default_transaction_isolation = '{level}'",
        f"SET LOCAL transaction_isolation TO '{level}'",
        f"SELECT set_config('default_transaction_isolation', '{level}', false)",
    ]:
        assert db.error(text).startswith("0A000"), text
        assert db.value("SHOW transaction_isolation") == "read committed"
    with pytest.raises(psycopg.OperationalError, match="READ COMMITTED"):
        psycopg.connect(db.url, options="-c default_transaction_isolation=" + level.replace(" ", "\\ "))
    assert db.error("SET extra_float_digits = 0").startswith("22023")
    db.connection.execute("SET extra_float_digits = 3; BEGIN ISOLATION LEVEL READ UNCOMMITTED; COMMIT")


@pytest.mark.slow
def test_a_copy_beyond_the_memory_says_that_a_part_is_stored():
    with tempfile.TemporaryDirectory() as folder:
        cluster = SqlCluster(folder, 2, "--memory-limit-bytes", str(256 << 20))
        try:
            with Database(cluster, "large") as db:
                db.connection.execute("CREATE TABLE t (time timestamptz PRIMARY KEY, note text)")
                lines = [f"2025-01-01 00:00:00.{number:06}\t{'x' * 10_000}\n" for number in range(5_000)]
                with pytest.raises(psycopg.errors.StatementCompletionUnknown, match="may be stored"):
                    copy(db.connection, [*lines, "soon\tx\n"])
                stored = db.value("SELECT count(*) FROM t")
                again = "DROP TABLE t; CREATE TABLE t (time timestamptz PRIMARY KEY, note text); COPY t FROM STDIN"
                connection = db.connection.pgconn
                connection.send_query(again.encode())
                while connection.get_result().status != psycopg.pq.ExecStatus.COPY_IN:
                    pass
                connection.nonblocking = 0
                connection.put_copy_data("".join(lines).encode())
                connection.put_copy_end()
                assert b"commit more often" in connection.get_result().error_message
                assert connection.get_result() is None
                assert db.value("SELECT count(*) FROM t") == stored > 0
        finally:
            cluster.stop()


@pytest.mark.slow
def test_an_outage_during_a_commit_is_an_unknown_outcome():
    rows = "SELECT now() - g * interval '1 ms', repeat('d', 200), 1 FROM generate_series(1, 100000) g"
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor() as pool:
        cluster = SqlCluster(folder)
        try:
            for name, send, expected in [("postgres", Database.error, "40003"), ("http", Database.ask, "(504, ")]:
                with Database(cluster, name) as db, Database(cluster, name) as watcher:
                    db.connection.execute(TABLE.format("t"))
                    answer = pool.submit(send, db, f"INSERT INTO t {rows}")
                    wait_until(lambda: watcher.rows("SELECT 1 FROM t LIMIT 1"), "the first rows are stored")
                    cluster.kill_node(0)
                    assert str(answer.result()).startswith(expected), answer.result()
                    cluster.start_node(0)
                    wait_until(lambda: watcher.ask("SELECT 1 FROM t LIMIT 1")[0] == 200, "the node is back")
        finally:
            cluster.stop()
