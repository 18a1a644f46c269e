"""Further drivers list tables, bind parameters and read exact values. So do the statements of Grafana and Metabase."""

import asyncio
import os
import subprocess
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import adbc_driver_flightsql.dbapi
import adbc_driver_postgresql.dbapi
import asyncpg
import duckdb
import pandas as pd
import polars
import pytest
import sqlalchemy

pytestmark = pytest.mark.slow

NEW_YEAR = datetime(2026, 1, 1, tzinfo=UTC)
COLUMNS = ["time", "city", "id", "bytes", "count", "note", "ok", "temperature"]
FIRST_ROW = (NEW_YEAR, "oslo", "1", Decimal(2**64 - 1), 7, 'a, "b"', True, 3.5)


def test_asyncpg(db):
    async def run():
        async with asyncpg.create_pool(db.url, min_size=1, max_size=1) as pool:
            text = "SELECT * FROM sensors WHERE city = ANY($1) AND time >= $2 AND count = $3 ORDER BY time LIMIT $4"
            assert tuple(await pool.fetchrow(text, ["oslo"], NEW_YEAR, 7, 1)) == FIRST_ROW
            assert (
                await pool.fetchval("SELECT time_bucket($1::interval, max(time)) FROM sensors", timedelta(days=1))
                == NEW_YEAR
            )
            assert await pool.fetchval("SELECT table_name FROM information_schema.tables") == "sensors"
            assert await pool.execute("INSERT INTO sensors (time, count) VALUES ($1, $2)", NEW_YEAR, 5) == "INSERT 0 1"
            db.write("sensors added=1 1")
            # It prepares the statement again when it is told that the columns have changed.
            assert (await pool.fetchrow(text, ["oslo"], NEW_YEAR, 7, 1))["count"] == 7
            async with pool.acquire() as connection, connection.transaction():
                assert len([row async for row in connection.cursor("SELECT time FROM sensors", prefetch=2)]) == 6

    asyncio.run(run())


def test_sqlalchemy_and_pandas(db):
    engine = sqlalchemy.create_engine(db.url.replace("postgresql", "postgresql+psycopg"))
    inspector = sqlalchemy.inspect(engine)
    assert (inspector.get_table_names(), inspector.get_view_names(), inspector.default_schema_name) == (
        ["sensors"],
        [],
        "public",
    )
    table = sqlalchemy.Table("sensors", sqlalchemy.MetaData(), autoload_with=engine)
    assert table.columns.keys() == COLUMNS
    with engine.connect() as connection:
        assert (
            tuple(connection.execute(table.select().where(table.c.count == 7, table.c.time >= NEW_YEAR).limit(1)).one())
            == FIRST_ROW
        )
    assert pd.read_sql_table("sensors", engine)["temperature"].sum() == 7
    engine.dispose()


def test_adbc_for_postgresql_with_polars_and_duckdb(db):
    with adbc_driver_postgresql.dbapi.connect(db.url) as connection, connection.cursor() as cursor:
        assert connection.adbc_get_table_schema("sensors").names == COLUMNS
        objects = connection.adbc_get_objects(catalog_filter=db.name).read_all().to_pylist()
        assert [
            table["table_name"] for schema in objects[0]["catalog_db_schemas"] for table in schema["db_schema_tables"]
        ] == ["sensors"]
        cursor.execute("SELECT time, temperature FROM sensors WHERE count = $1", [7])
        assert cursor.fetchall() == [(NEW_YEAR, 3.5)]
        cursor.execute("SELECT * FROM sensors")
        stream = cursor.fetch_record_batch()
        assert duckdb.from_arrow(stream).aggregate("sum(temperature), max(bytes)").fetchall() == [(7, str(2**64 - 1))]
    frame = polars.read_database_uri(
        "SELECT city, count FROM sensors WHERE count > 0 ORDER BY time", db.url, engine="adbc"
    )
    assert frame.rows() == [("oslo", 7), ("서울", 9)]


def test_adbc_for_flight(db):
    options = {"adbc.flight.sql.rpc.call_header.database": db.name}
    with (
        adbc_driver_flightsql.dbapi.connect(
            f"grpc://{db.cluster.grpc}", db_kwargs=options, autocommit=True
        ) as connection,
        connection.cursor() as cursor,
    ):
        assert connection.adbc_get_info()["vendor_name"] == "Meridian"
        assert connection.adbc_get_table_types() == ["BASE TABLE"]
        [schema] = connection.adbc_get_objects().read_all().to_pylist()[0]["catalog_db_schemas"]
        assert [column["column_name"] for column in schema["db_schema_tables"][0]["table_columns"]] == COLUMNS
        cursor.execute(
            "SELECT epoch_ns(time), bytes FROM sensors WHERE city = $1 AND time >= $2 AND count = $3",
            ["oslo", NEW_YEAR, 7],
        )
        assert cursor.fetchall() == [(1767225600000000001, 2**64 - 1)]
        cursor.executemany("INSERT INTO sensors (city, count) VALUES ($1, $2)", [("rio", 1)])
        assert db.value("SELECT count FROM sensors WHERE city = 'rio'") == 1
        cursor.adbc_prepare("DELETE FROM sensors")
        cursor.adbc_execute_schema("DROP TABLE sensors")
        assert db.value("SELECT count(*) FROM sensors") == 5
        # The change is made although nothing is fetched.
        cursor.execute("DELETE FROM sensors WHERE city = $1", ["rio"])
        assert db.value("SELECT count(*) FROM sensors") == 4


@pytest.mark.tools("jdbc")
def test_jdbc(db):
    url = f"jdbc:postgresql://{db.cluster.postgres}/{db.name}?user=anyone"
    command = [
        "java",
        "-Duser.timezone=Europe/Berlin",
        "-cp",
        "/usr/share/java/postgresql.jar",
        str(Path(__file__).with_name("Jdbc.java")),
        url,
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False, env=os.environ)
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines() == [
        "public.sensors",
        "time timestamptz, city text, id text, bytes numeric, count int8, note text, ok bool, temperature float8",
        *["2026-01-01T00:00Z 18446744073709551615 3.5 true"] * 7,
        "4 rows",
    ]


GRAFANA_SCHEMAS = """quote_ident(table_schema) IN (
    SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
    FROM generate_series(array_lower(string_to_array(current_setting('search_path'),','),1),
        array_upper(string_to_array(current_setting('search_path'),','),1)) as i,
    string_to_array(current_setting('search_path'),',') s)"""


@pytest.mark.parametrize(
    ("text", "first_row"),
    [
        ("SELECT current_setting('server_version_num')::int/100 as version", (1500,)),
        ("SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'", None),
        (
            f"SELECT CASE WHEN {GRAFANA_SCHEMAS} THEN quote_ident(table_name) ELSE quote_ident(table_schema) || '.' || "
            'quote_ident(table_name) END AS "table" FROM information_schema.tables WHERE quote_ident(table_schema) '
            "NOT IN "
            f"('information_schema', 'pg_catalog') ORDER BY CASE WHEN {GRAFANA_SCHEMAS} THEN 0 ELSE 1 END, 1",
            ("sensors",),
        ),
        (
            'SELECT quote_ident(column_name) AS "column", data_type AS "type" FROM information_schema.columns WHERE '
            "CASE WHEN "
            "array_length(parse_ident('sensors'),1) = 2 THEN quote_ident(table_schema) = (parse_ident('sensors'))[1] "
            "AND "
            "quote_ident(table_name) = (parse_ident('sensors'))[2] ELSE quote_ident(table_name) = 'sensors' AND "
            f"{GRAFANA_SCHEMAS} END",
            ('"time"', "timestamp with time zone"),
        ),
        (
            'SELECT floor(extract(epoch from "time")/60)*60 AS "time", avg(temperature) AS "value" FROM sensors '
            'WHERE "time" '
            "BETWEEN '2026-01-01T00:00:00Z' AND '2026-01-02T00:00:00.5Z' GROUP BY 1 ORDER BY 1",
            (1767225600, 1.25),
        ),
        (
            "SELECT n.nspname, c.relname, d.description, NULLIF(s.n_live_tup, 0) FROM pg_catalog.pg_class c "
            "JOIN pg_catalog.pg_namespace n ON c.relnamespace = n.oid LEFT JOIN pg_catalog.pg_description d ON c.oid "
            "= d.objoid "
            "AND d.objsubid = 0 AND d.classoid = 'pg_class'::regclass LEFT JOIN pg_stat_user_tables s ON n.nspname = "
            "s.schemaname "
            "AND c.relname = s.relname WHERE n.nspname !~ '^pg_' AND has_table_privilege(current_user, c.relname, "
            "'select')",
            ("public", "sensors", None, None),
        ),
        (
            '-- Metabase\nSELECT CAST("public"."sensors"."time" AS date) AS "time", COUNT(*) AS "count" FROM '
            '"public"."sensors" '
            'WHERE "public"."sensors"."time" >= DATE_TRUNC(\'month\', (NOW() + INTERVAL \'-1200 month\')) '
            'GROUP BY CAST("public"."sensors"."time" AS date) ORDER BY CAST("public"."sensors"."time" AS date) ASC',
            (NEW_YEAR.date(), 4),
        ),
        (
            "SELECT DATE_TRUNC('hour', time) AS time, AVG(temperature) AS \"AVG(temperature)\" FROM public.sensors "
            "WHERE time >= "
            "TO_TIMESTAMP('2026-01-01 01:00:00.000000', 'YYYY-MM-DD HH24:MI:SS.US') GROUP BY DATE_TRUNC('hour', time) "
            'ORDER BY "AVG(temperature)" ASC LIMIT 10000',
            (NEW_YEAR + timedelta(hours=1), 4.5),
        ),
    ],
    ids=["version", "extension", "tables", "columns", "panel", "sync", "question", "chart"],
)
def test_a_statement_of_a_dashboard_tool(db, text, first_row):
    assert db.connection.execute(text).fetchone() == first_row


@pytest.mark.parametrize("join", ["JOIN", "LEFT JOIN"], ids=["power_bi", "npgsql"])
def test_types_are_found_by_their_receive_functions(db, join):
    found = db.rows(f"""
        SELECT listed.typname, kind, item.typname FROM (
            SELECT t.oid, typname, typnamespace, relkind, typnotnull,
                CASE WHEN p.proname = 'array_recv' THEN 'a' ELSE t.typtype END AS kind,
                CASE WHEN p.proname = 'array_recv' THEN t.typelem WHEN t.typtype = 'r' THEN rngsubtype
                    WHEN t.typtype = 'd' THEN t.typbasetype END AS item_id
            FROM pg_type t {join} pg_proc p ON p.oid = t.typreceive
            LEFT JOIN pg_class c ON c.oid = t.typrelid LEFT JOIN pg_range ON pg_range.rngtypid = t.oid
        ) listed LEFT JOIN pg_type item ON item.oid = item_id JOIN pg_namespace n ON n.oid = listed.typnamespace""")
    assert {("timestamptz", "b", None), ("_int8", "a", "int8"), ("numeric", "b", None)} <= set(found)
