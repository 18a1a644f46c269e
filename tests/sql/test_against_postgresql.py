"""Queries and sessions get the answers of a real PostgreSQL. docs/reference/sql-differences.md has the exceptions."""

import math
import os
import random
import re
import struct
from contextlib import closing
from pathlib import Path

import psycopg
import pytest

from harness.postgres_server import PASSWORD
from harness.settings import SEED
from sql import random_sessions, typed_queries
from sql.random_sessions import RawSession

pytestmark = pytest.mark.tools("postgresql")

FLOATS, NUMERIC = {700, 701}, 1700
# Their numeric results may have other zeros at the end.
INEXACT = re.compile(r"greatest|least|min\(|max\(|UNION", re.IGNORECASE)
INTERNALS = re.compile(r"DataFusion|[Aa]rrow|Utf8|U?Int(8|16|32|64)\b|Float(32|64)|LargeBinary|Timestamp\(|\w \{ \w+:")


def answer(connection, text):
    """Returns the names and types of the columns and the text of the rows, or else an error."""
    result = connection.pgconn.exec_(text.encode())
    if result.status == psycopg.pq.ExecStatus.FATAL_ERROR:
        return result.error_message.decode()
    return table_of(result)


def table_of(result):
    columns = range(result.nfields)
    rows = [[result.get_value(row, column) for column in columns] for row in range(result.ntuples)]
    return [(result.fname(column), result.ftype(column)) for column in columns], rows


def first_difference(found, expected, text):
    (columns, rows), (their_columns, their_rows) = found, expected
    if columns != their_columns or len(rows) != len(their_rows):
        return f"{len(rows)} rows of {columns} instead of {len(their_rows)} of {their_columns}"
    if not re.search(r"ORDER BY[^()]*$", re.sub(r"\([^()]*\)", "", text), re.IGNORECASE) and " over " in text.lower():
        rows, their_rows = sorted(rows, key=repr), sorted(their_rows, key=repr)
    inexact = FLOATS | ({NUMERIC} if INEXACT.search(text) else set())
    for number, (row, their_row) in enumerate(zip(rows, their_rows, strict=True)):
        for (_, type_id), value, other in zip(columns, row, their_row, strict=True):
            is_float = type_id in inexact and value and other
            if value != other and not (is_float and math.isclose(float(value), float(other), rel_tol=1e-12)):
                return f"row {number} has {value} instead of {other}"
    return None


def compare(ours, theirs, queries):
    """Returns the queries that differ, those that only we refuse, and the number of equal ones."""
    wrong, refused, equal = [], [], 0
    for text in queries:
        found, expected = answer(ours, text), answer(theirs, text)
        if isinstance(found, str) and (INTERNALS.search(found) or not isinstance(expected, str)):
            (wrong if INTERNALS.search(found) else refused).append(f"{text}\n  {found.strip()}")
        elif not isinstance(expected, str):
            difference = first_difference(found, expected, text)
            wrong += [f"{text}\n  {difference}"] if difference else []
            equal += not difference
    return wrong, refused, equal


def shortest(failures):
    return f"{len(failures)} with seed {SEED}:\n" + "\n".join(sorted(failures, key=len)[:40])


LONG_RUN = [pytest.param(2_500, part, marks=pytest.mark.slow) for part in range(1, 9)]


@pytest.mark.parametrize(("count", "part"), [(300, 0), *LONG_RUN])
def test_generated_queries(db, theirs, count, part):
    rng = random.Random(f"{SEED} {part}")
    for statement in [typed_queries.TABLE, typed_queries.insert_rows(rng)]:
        db.connection.execute(statement)
        theirs.execute(statement)
    queries = (typed_queries.query(rng) for _ in range(count))
    wrong, refused, equal = compare(db.connection, theirs, (f"SET TimeZone = '{z}'; {text}" for z, text in queries))
    print(f"{equal} equal, {len(refused)} refused, {len(wrong)} wrong; refused: {shortest(refused)}")
    assert not wrong, shortest(wrong)
    assert equal > 0.95 * count, shortest(refused)


def test_a_failed_parse_leaves_no_unnamed_statement(db):
    message = random_sessions.message
    with closing(RawSession(db.url)) as session:
        for text in ["SELECT 1", "SELECT 1; SELECT 2"]:
            session.exchange(message("P", "", text, bytes(2)) + message("S"))
        assert session.exchange(message("B", "", "", bytes(6)) + message("S"))[0] == ("E", b"26000")


def test_the_mean_of_decimals_keeps_their_fraction(db):
    for value in ["- -0.5", "-(-(0.5))", "arrow_cast(0.5, 'Decimal128(5, 2)')"]:
        assert db.connection.execute(f"SELECT avg({value})").fetchone() == (0.5,), value


TYPE_SPELLINGS = """
    bool, boolean, smallint, int2, int, integer, int4, bigint, int8, real, float4, float, float(24), float(25), float8,
    double precision, numeric, numeric(5), decimal, decimal(5), dec, text, varchar, varchar(5), character varying,
    character varying(5), char varying, char, char(5), character, character(5), bpchar, name, bytea, json, jsonb, uuid,
    oid, date, time, time without time zone, timestamp, timestamp(3), timestamptz,
    timestamp without time zone, timestamp(3) without time zone, timestamp with time zone, timestamp(3) with time zone,
    interval, pg_catalog.int4, pg_catalog.text, "int4"
"""


def test_a_cast_names_its_column_after_the_type(db, theirs):
    """Compares only names, since some of these types are sent as text."""
    types = [name.strip() for name in TYPE_SPELLINGS.split(",")]
    queries = [f"SELECT NULL::{name}{array}" for name in types for array in ["", "[]"]]
    found, expected = (
        {text: connection.execute(text).description[0].name for text in queries}
        for connection in (db.connection, theirs)
    )
    assert found == expected


TEXT_TYPES = ["varchar", "character varying", "char varying", "character", "char", "bpchar", "pg_catalog.varchar"]
# No text is shorter than its type, since Meridian refuses to pad it.
LIMITED_TYPES = [
    *((name + size, "abcäöü") for name in TEXT_TYPES for size in ["", "(4)"]),
    ('"char"', "abc"),
    *((name, "-12.55") for name in ["numeric(3, 1)", "decimal(2)", "dec(6, 4)", "numeric(2, -1)"]),
    *((name, "2026-01-01 23:59:59.9946") for name in ["timestamp(0)", "timestamptz(2)", "timestamp(3) with time zone"]),
]


@pytest.mark.parametrize(("name", "value"), LIMITED_TYPES)
def test_a_cast_applies_the_length_or_precision_of_its_type(db, theirs, name, value):
    rows = f"(VALUES (1, '{value}'), (2, NULL)) AS given (n, v)"
    queries = [
        (f"SELECT '{value}'::{name}, NULL::{name}, '{{\"{value}\",NULL}}'::{name}[], '{{}}'::{name}[]", None),
        (f"SELECT v::{name}, ARRAY[v]::{name}[], string_to_array(v, ',')::{name}[] FROM {rows} ORDER BY n", None),
        (f"SELECT array_agg(v ORDER BY n)::{name}[] FROM {rows}", None),
        (f"SELECT v::{name} = ANY(string_to_array(v, ',')::{name}[]) FROM {rows} WHERE n = 1", None),
        (f"SELECT %s::text::{name}, %s::text[]::{name}[]", [value, [value]]),
    ]
    for text, parameters in queries:
        found, expected = (connection.execute(text, parameters).fetchall() for connection in (db.connection, theirs))
        assert found == expected, text


@pytest.mark.parametrize("cast", ["'100'::numeric(2)", "string_to_array('1,100', ',')::numeric(2)[]"])
def test_a_cast_refuses_a_number_beyond_its_precision(db, theirs, cast):
    for connection in (db.connection, theirs):
        with pytest.raises(psycopg.errors.NumericValueOutOfRange):
            connection.execute(f"SELECT {cast}")


def outcome(connection, text):
    """Returns the answer, or the SQLSTATE. Leaves no transaction open."""
    result = connection.pgconn.exec_(text.encode())
    connection.execute("ROLLBACK")
    sqlstate = result.error_field(psycopg.pq.DiagnosticField.SQLSTATE)
    return sqlstate.decode() if sqlstate else table_of(result)


JOINED_TABLES = """
    CREATE TABLE a (time timestamptz, k int8, x float8);
    CREATE TABLE b (time timestamptz, y float8, k int8);
    INSERT INTO a VALUES ('2026-01-01 00:00:00.6', 1, 0.5), ('2026-01-02', 2, 1.5), ('2026-01-03', 4, 4);
    INSERT INTO b VALUES ('2026-01-02', 10, 2), ('2026-01-04', 20, NULL), ('2026-01-05', 30, 1)
"""


def test_edge_cases(db, theirs):
    for connection in (db.connection, theirs):
        connection.execute(JOINED_TABLES)
    rows, wrong = db.rows("SELECT * FROM a ORDER BY time"), []
    for line in Path(__file__).with_name("edge_cases.sql").read_text().splitlines():
        text, _, refusal = line.partition("-- ")
        if text and (found := outcome(db.connection, text)) != (expected := refusal or outcome(theirs, text)):
            wrong.append(f"{text}\n  {found}\n  {expected}")
    assert not wrong, shortest(wrong)
    assert db.rows("SELECT * FROM a ORDER BY time") == rows


def test_describing_a_change_does_not_make_it(db):
    message = random_sessions.message
    describe = message("D", b"S", "") + message("B", "", "", bytes(6)) + message("D", b"P", "") + message("S")
    changes = ["DELETE FROM sensors", "DROP TABLE sensors", "INSERT INTO sensors (count) VALUES (1)"]
    with closing(RawSession(db.url)) as session:
        for text in [start + change for change in changes for start in ["", "\ufeff", "/* /* */ */ ", ";"]]:
            assert "E" not in dict(session.exchange(message("P", "", text, bytes(2)) + describe)), text
    assert db.value("SELECT count(*) FROM sensors") == 4


def random_pattern(rng, depth):
    def atom():
        text = rng.choice(["a", "b", "ä", ".", "[ab]"])
        if depth and rng.random() < 0.5:
            text = f"({rng.choice(['', '', '?:'])}{random_pattern(rng, depth - 1)})"
        quantifier = rng.choice(["", "", "", "?", "*", "+", "{2}", "{1,2}"])
        return text + quantifier + ("?" if quantifier and rng.random() < 0.2 else "")

    branches = ("".join(atom() for _ in range(rng.randint(1, 3))) for _ in range(rng.choice([1, 1, 2])))
    return "|".join(branch + rng.choice(["", "", "", "", "$"]) for branch in branches)


@pytest.mark.parametrize("count", [60, pytest.param(1_000, marks=pytest.mark.slow)])
def test_generated_patterns_match_the_same_parts(db, theirs, count):
    rng = random.Random(SEED)

    def query():
        texts = ", ".join(f"('{''.join(rng.choices('aabbä', k=length))}')" for length in range(8))
        pattern = random_pattern(rng, 2)
        calls = f"regexp_match(t, '{pattern}'), regexp_replace(t, '{pattern}', '<\\&>', 'g')"
        return f"SELECT t, {calls} FROM (VALUES {texts}) texts (t)"

    wrong, refused, equal = compare(db.connection, theirs, (query() for _ in range(count)))
    assert not wrong + refused and equal > 0.9 * count, shortest(wrong + refused)


@pytest.mark.parametrize("count", [100, pytest.param(1_000, marks=pytest.mark.slow)])
def test_generated_powers_and_logarithms_have_the_same_digits(db, theirs, count):
    rng = random.Random(SEED)

    def number(digits):
        whole = rng.choice([0, 1, rng.randrange(10**digits), rng.randrange(10)])
        return f"{whole}.{rng.randrange(10 ** rng.randint(0, 4)):0{rng.choice([1, 1, 4, 20])}}"

    def query():
        small = rng.choice(["", "-"]) + number(2)
        calls = ["sqrt({0})", "ln({0})", "log({0})", "log({1}, {0})", "exp({2})", "power({1}, {2})", "power(-{1}, {3})"]
        return "SELECT " + rng.choice(calls).format(number(30), number(3), small, rng.randint(-90, 90))

    wrong, refused, equal = compare(db.connection, theirs, (query() for _ in range(count)))
    refused = [one for one in refused if "up to 1000 digits" not in one]
    assert not wrong + refused and equal > 0.7 * count, shortest(wrong + refused)


NARROW_COLUMNS = {
    "int2": ["32767", "32768", "-32769"],
    "integer": ["-2147483648", "2147483648"],
    "real": ["0.1", "16777217", "0.123456789", "1e39", "1e-50", "Infinity"],
    "float(24)": ["0.123456789"],
    "float8": ["1e999", "-Infinity"],
    "varchar(3)": ["äöü", "ab    ", "abcd"],
    "character varying(1)": ["a", "ab"],
    "json": ['{"b":1,  "a":2}', "{"],
    "jsonb": ['{"b":1,  "a":2}', "{"],
}


def test_a_declared_type_limits_what_is_stored(db, theirs):
    def fill(connection, table, own, values):
        connection.execute(f"CREATE TABLE {table} (time timestamptz(0) PRIMARY KEY, v {own})")
        errors = []
        for day, value in enumerate(values, 1):
            row = f"'2026-01-{day} 00:00:00.6'::timestamptz, '{value}'"
            selected = f"SELECT '2026-02-{day} 00:00:00.4', '{value}'"
            errors += [outcome(connection, f"INSERT INTO {table} {rows}") for rows in [f"VALUES ({row})", selected]]
            try:
                with connection.cursor().copy(f"COPY {table} FROM STDIN") as copy:
                    copy.write_row([f"2026-03-{day} 00:00:00.5", value])
            except psycopg.Error as error:
                errors.append(error.sqlstate)
        shown = "v::real" if own in ("real", "float(24)") else "v::text"
        return errors, answer(connection, f"SELECT time, {shown} FROM {table} ORDER BY time")

    for number, (own, values) in enumerate(NARROW_COLUMNS.items()):
        assert fill(db.connection, f"t{number}", own, values) == fill(theirs, f"t{number}", own, values), own
    db.connection.execute("INSERT INTO t2 (v) VALUES (0.123456789)")
    assert db.rows("SELECT epoch_ns(time) % 1000000000, v FROM t2 ORDER BY time DESC LIMIT 1") == [(0, 0.12345679)]
    for own in ["char(3)", "numeric(5, 2)", "numeric", "uuid", "pg_catalog.varchar(3)"]:
        assert db.error(f"CREATE TABLE refused (time timestamptz PRIMARY KEY, v {own})").startswith("0A000"), own


def name_two_mistakes(found, expected):
    """Of two errors that both apply, PostgreSQL may report the other one."""
    pairs = [(("E", own), ("E", other)) for own in (b"25P02", b"42P05") for other in (b"42601", b"42P01")]
    pairs += [(("E", own), ("E", b"25P02")) for own in (b"55000", b"34000")]
    pairs += [(("E", b"25P02"), ("E", b"26000"))]
    return len(found) == len(expected) and all(a == b or (a, b) in pairs for a, b in zip(found, expected, strict=True))


@pytest.mark.parametrize("fetch", ["FETCH 2 FROM c", "FETCH 3 FROM c", "FETCH ALL FROM c"])
def test_a_suspended_fetch_has_taken_its_rows(db, peer, fetch):
    message = random_sessions.message
    two_rows = message("E", "p", struct.pack("!i", 2)) + message("S")
    begin = message("Q", "BEGIN; DECLARE c CURSOR FOR SELECT g FROM generate_series(1, 6) g")
    suspend = message("P", "", fetch, b"\0\0") + message("B", "p", "", bytes(6)) + two_rows
    for exchanges in [begin, suspend, message("Q", "FETCH c")], [begin, suspend, two_rows, message("Q", "FETCH c")]:
        with closing(RawSession(db.url)) as ours, closing(RawSession(peer.url(), password=PASSWORD)) as other:
            assert [*map(ours.exchange, exchanges)] == [*map(other.exchange, exchanges)]
    with closing(RawSession(db.url)) as ours:
        resumed = [*map(ours.exchange, [begin, suspend, message("Q", "FETCH c"), two_rows])][-1]
        assert resumed[0] == (("C", b"FETCH 0\0") if fetch == "FETCH 2 FROM c" else ("E", b"0A000"))


@pytest.mark.parametrize("count", [40, pytest.param(2_000, marks=pytest.mark.slow)])
def test_generated_sessions(db, peer, theirs, count):
    rng, wrong = random.Random(SEED + count), []
    for number in range(count):
        table = f"t{number}"
        for connection in (db.connection, theirs):
            connection.execute(random_sessions.TABLE.format(table))
        with closing(RawSession(db.url)) as ours, closing(RawSession(peer.url(), password=PASSWORD)) as other:
            exchanges = random_sessions.session(rng, table)
            for done, messages in enumerate(exchanges, 1):
                found, expected = ours.exchange(messages), other.exchange(messages)
                # A stray `Bind` may repeat a row, or have a bad parameter, which we report only when it is used.
                if {b"23505", b"22P02", b"22007"} & {code for kind, code in expected if kind == "E"}:
                    break
                if found != expected and not name_two_mistakes(found, expected):
                    wrong.append("\n".join(map(str, ["session", *exchanges[:done], found, expected])))
                    break
        for connection in (db.connection, theirs):
            connection.execute(f"DROP TABLE {table}")
    assert not wrong, shortest(wrong)


@pytest.mark.slow
@pytest.mark.parametrize("topic", ["date", "timestamp", "timestamptz", "horology", "interval", "aggregates", "window"])
def test_queries_of_regression_files(db, theirs, topic):
    """Takes the queries that need no table of theirs, and neither the clock nor a listed difference."""
    folder = os.environ.get("MERIDIAN_POSTGRESQL_REGRESS")
    if not folder:
        pytest.skip("MERIDIAN_POSTGRESQL_REGRESS does not name src/test/regress/sql of PostgreSQL's source")
    paragraphs = Path(folder, f"{topic}.sql").read_text().split("\n\n")
    text = "\n".join(one for one in paragraphs if not re.search("crash|segfault|CVE|secur", one, re.IGNORECASE))
    statements = [one.strip() for one in re.split(r";\s*\n", re.sub(r"--.*", "", text))]
    volatile, listed = r"now|today|tomorrow|yesterday|current_|localtime|random", r"'nan'|var_.*inf|'inf'|1e20|outer_c"
    left_out = re.compile(rf"\binto\b|{volatile}|{listed}", re.IGNORECASE | re.DOTALL)
    queries = [one for one in statements if one[:6].lower() == "select" and not left_out.search(one)]
    for connection in (db.connection, theirs):
        connection.execute("SET TimeZone = 'America/Los_Angeles'; SET statement_timeout = '10s'")
    # PostgreSQL gets only those that Meridian answers. Among the others are tests of its own internal functions.
    errors = {text: found for text in queries if isinstance(found := answer(db.connection, text), str)}
    wrong, _, equal = compare(db.connection, theirs, [text for text in queries if text not in errors])
    wrong += [f"{text}\n  {error}" for text, error in errors.items() if INTERNALS.search(error)]
    print(f"{equal} equal, {len(errors)} refused, {len(wrong)} wrong")
    assert equal and not wrong, shortest(wrong)
