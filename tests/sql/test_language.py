"""Tables, pushdown, the functions for time series, changes, and what is refused."""

import math
import random
from datetime import UTC, date, datetime, timedelta
from itertools import pairwise

import pytest

from harness.prometheus_api import PrometheusApi
from harness.prometheus_wire import series

NEW_YEAR = datetime(2026, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)
DAY = "time >= '2026-01-01' AND time < '2026-01-01 05:00'"


def names(db, text):
    return [column.name for column in db.connection.execute(text).description]


def test_a_table_has_time_tags_and_fields(db):
    assert names(db, "SELECT * FROM sensors") == ["time", "city", "id", "bytes", "count", "note", "ok", "temperature"]
    assert db.rows("SELECT city, temperature FROM iox.sensors WHERE id = '3'") == [(None, None)]
    assert db.value("SELECT epoch_ns(min(time)) FROM public.sensors") == 1767225600000000001
    db.write("Mixed,v=tag,Room=a v=1 1")
    assert names(db, 'SELECT * FROM "Mixed"') == ["time", "Room", "v::tag", "v::field"]
    assert db.error("SELECT * FROM Mixed") == '42P01 table "mixed" does not exist: write "Mixed", with the quotes'
    assert db.error('SELECT Room FROM "Mixed"') == '42703 column "room" does not exist: write "Room", with the quotes'


def test_a_policy_is_a_schema(db):
    db.influxql(f'CREATE RETENTION POLICY year ON "{db.name}" DURATION INF REPLICATION 1')
    db.write("sensors mean=2 1", rp="year")
    assert db.value("SELECT mean FROM year.sensors") == 2
    db.connection.execute("SET search_path = year")
    assert db.value("SELECT count(*) FROM sensors") == 1
    db.influxql(f'ALTER RETENTION POLICY year ON "{db.name}" DEFAULT')
    assert db.rows("SELECT count(*) FROM autogen.sensors UNION ALL SELECT count(*) FROM public.sensors ORDER BY 1") == [
        (1,),
        (4,),
    ]


def test_a_metric_is_a_table_and_nan_is_skipped_by_aggregates(db):
    samples = [(1_000, 1.0), (2_000, math.nan), (3_000, 3.0)]
    PrometheusApi(db.http).database(db.name).write([series("up", samples, job="node")]).raise_for_status()
    assert names(db, "SELECT * FROM up") == ["time", "job", "value"]
    assert ("up",) in db.rows("SELECT tablename FROM pg_tables")
    assert db.rows("SELECT avg(value::numeric), variance(value::numeric) FROM up") == [(2, 2)]
    for pushdown in ["on", "off"]:
        db.connection.execute(f"SET pushdown = {pushdown}")
        assert db.rows("SELECT count(*), sum(value), max(value), last(value, time) FROM up") == [(3, 4, 3, 3)]
        assert db.rows("SELECT count(*), epoch_ns(min(time)) FROM up WHERE value > 2") == [(2, 2_000_000_000)]


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("SELECT city, time_bucket('1 hour', time), avg(temperature), count(*) FROM sensors GROUP BY 1, 2", 4),
        ("SELECT date_trunc('day', time), max(time), last(note, time), stddev(count) FROM sensors GROUP BY 1", 1),
        ("SELECT floor(extract(epoch from time)/86400)*86400 AS time, sum(count) FROM sensors GROUP BY 1", 1),
        (
            "SELECT time::date, selector_min(temperature, time)['time'] FROM sensors s WHERE city LIKE 'o%' GROUP BY 1",
            1,
        ),
        ("SELECT time_bucket('1h', time) AS t, count(ok) FROM sensors GROUP BY 1 ORDER BY 1 DESC LIMIT 1", 1),
        ("SELECT * FROM sensors WHERE temperature > 0 OR ok ORDER BY time DESC LIMIT 1", 1),
        ("SELECT DISTINCT ON (city) * FROM sensors ORDER BY city, time DESC", 3),
        (
            "SELECT * FROM (SELECT *, row_number() OVER (PARTITION BY city ORDER BY time DESC) n FROM sensors) r "
            "WHERE n = 1",
            3,
        ),
        ("SELECT DISTINCT city FROM sensors", 3),
    ],
)
def test_the_shards_return_only_the_rows_of_the_answer(db, text, rows):
    api = PrometheusApi(db.http)
    before = api.metric("meridian_router_rows_read_total")
    plan = db.plan(text)
    assert f"Read {rows} rows" in plan and "Left to the worker" not in plan, plan
    assert api.metric("meridian_router_rows_read_total") - before == rows


def test_a_window_gets_its_rows_in_the_order_of_its_partitions(db):
    text = "SELECT lag(temperature) OVER (PARTITION BY city ORDER BY time) FROM sensors"
    assert "by city" in db.plan(text).split("Shards: ")[1]


def test_only_an_aggregated_join_gives_up_the_order_of_time(db):
    join = "FROM sensors a JOIN sensors b USING (city, time)"
    assert db.plan(f"SELECT sum(a.temperature * b.count) {join}").count("by city") == 4
    assert "by city" not in db.plan(f"SELECT a.temperature * b.count {join}")


def test_explain_says_why_something_stays_in_the_worker(db):
    assert "Left to the worker: the condition" in db.plan("SELECT count(*) FROM sensors WHERE length(city) = 4")
    assert "the shards cannot compute median" in db.plan("SELECT median(temperature) FROM sensors")


def test_a_condition_in_the_worker_keeps_the_columns_apart(db):
    text = "SELECT temperature, city FROM sensors WHERE length(city) = 4 ORDER BY time"
    assert db.rows(text) == [(3.5, "oslo"), (4.5, "oslo")]


def test_gaps_are_filled_between_both_bounds(db):
    db.write("sensors,city=oslo,id=1 temperature=8.5 1767236400000000000")
    columns = "time_bucket_gapfill('1 hour', time), count(*), locf(avg(temperature)), interpolate(avg(temperature))"
    rows = db.rows(f"SELECT {columns} FROM sensors WHERE city = 'oslo' AND {DAY} GROUP BY 1 ORDER BY 1")
    assert [row[0] for row in rows] == [NEW_YEAR + hour * HOUR for hour in range(5)]
    assert [row[1:] for row in rows] == [
        (1, 3.5, 3.5),
        (1, 4.5, 4.5),
        (None, 4.5, 6.5),
        (1, 8.5, 8.5),
        (None, 8.5, None),
    ]
    by_city = (
        "SELECT city, date_bin_gapfill(INTERVAL '1 hour', time) AS t, coalesce(count(*), 0) AS n FROM sensors WHERE "
        f"{DAY} GROUP BY city, t"
    )
    assert db.rows(f"SELECT count(*), sum(n), count(*) FILTER (WHERE n = 0) FROM ({by_city}) g") == [(15, 5, 10)]
    assert "needs both bounds" in db.error("SELECT time_bucket_gapfill('1h', time), count(*) FROM sensors GROUP BY 1")


def test_only_the_gaps_of_influxdb_3_include_windows_with_null(db):
    hours = [(1, "hum=1"), (2, "temp=20"), (4, "hum=1"), (6, "temp=40"), (8, "temp=60")]
    db.write(*(f"room {fields} {1767225600 + hour * 3600}" for hour, fields in hours), precision="s")

    def filled(column, function="time_bucket_gapfill"):
        rows = "FROM room WHERE time >= '2026-01-01' AND time < '2026-01-01 09:00' GROUP BY 1 ORDER BY 1"
        return [value for _, value in db.rows(f"SELECT {function}(interval '1 hour', time), {column} {rows}")]

    kept, carried = [None, None, 20, 20, None, None, 40, 40, 60], [None, None, 20, 20, 20, 20, 40, 40, 60]
    assert filled("locf(avg(temp))") == filled("locf(avg(temp), treat_null_as_missing => false)") == kept
    assert filled("locf(avg(temp), treat_null_as_missing := true)") == filled("locf(avg(temp), NULL, true)") == carried
    assert filled("locf(avg(temp))", "date_bin_gapfill") == carried
    assert filled("locf(avg(temp), prev => (SELECT 7))") == [7, *kept[1:]]
    assert (
        filled("locf(avg(temp), 7, true)") == filled("locf(avg(temp), 7)", "date_bin_gapfill") == [7, 7, *carried[2:]]
    )
    assert filled("interpolate(avg(temp))") == [None, None, 20, None, None, None, 40, 50, 60]
    line = [None, None, 20, 25, 30, 35, 40, 50, 60]
    assert filled("interpolate(avg(temp), treat_null_as_missing => true)") == line
    assert filled("interpolate(avg(temp))", "date_bin_gapfill") == line


def test_gaps_are_filled_from_a_start_to_a_finish(db):
    def hours(bounds, condition="true"):
        text = f"SELECT time_bucket_gapfill('1h', time, {bounds}), count(*) FROM sensors WHERE {condition} GROUP BY 1"
        return sorted((start - NEW_YEAR) / HOUR for start, _ in db.rows(text))

    assert hours("'2025-12-31 23:00', '2026-01-01 02:00+01'") == [-1, 0, 1, 3]
    assert hours("finish => '2026-01-01 06:00', timezone := 'Asia/Seoul'", "time >= '2026-01-01 03:00'") == [3, 4, 5]


def test_filled_days_follow_the_clock_of_their_zone(db):
    days = "time_bucket_gapfill('1 day', time, 'Europe/Berlin')"
    rows = db.rows(
        f"SELECT {days}, count(*) FROM sensors WHERE time >= '2026-03-28' AND time < '2026-03-31' GROUP BY 1 ORDER BY 1"
    )
    assert [(late[0] - early[0]) / HOUR for early, late in pairwise(rows)] == [24, 23, 24]


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("2.5::int", 3),
        ("2.5::float8::int", 2),
        ("2^3", 8),
        ("7 / 2", 3),
        ("0.1::float", 0.1),
        ("(SELECT count(*) FROM sensors WHERE time BETWEEN '0001-01-01' AND '9999-12-31')", 4),
        ("to_char(timestamp '2026-03-04 05:06:07.5', 'YYYY-MM-DD HH24:MI:SS.MS')", "2026-03-04 05:06:07.500"),
        ("TO_TIMESTAMP('2026-01-01 01:00:00.000000', 'YYYY-MM-DD HH24:MI:SS.US')", NEW_YEAR + HOUR),
        ("timestamptz '2026-01-01 00:00Z' AT TIME ZONE 'Asia/Seoul'", datetime(2026, 1, 1, 9)),  # noqa: DTZ001
        ("time_bucket('1 week', timestamptz '2026-01-01')::date", date(2025, 12, 29)),
        (
            "time_bucket('1 day', timestamptz '2026-01-01 05:00', \"offset\" => INTERVAL '6 hours')",
            NEW_YEAR - 18 * HOUR,
        ),
        ("date_bin_wallclock(INTERVAL '1 day', timestamptz '2026-01-01 05:00', 'Asia/Seoul')", NEW_YEAR - 9 * HOUR),
        ("now() > timestamptz '2026-01-01'", True),
        ("'b' = ANY('{a,b}')", True),
        ("timestamptz '2026-01-02 01:00' - timestamptz '2026-01-01'", 25 * HOUR),
        ("(SELECT sum(g) FROM generate_series(1, 4) g)", 10),
        ("(SELECT count(*) FROM generate_series('2026-01-01'::timestamptz, '2026-01-02', '12 hours'))", 3),
        ("(SELECT max(g) FROM (SELECT generate_series(1, 3) AS g) s)", 3),
        ("(SELECT sum(x) FROM unnest(ARRAY[1, 2]) x)", 3),
        ("INTERVAL '25 hours' > '1 day' AND INTERVAL '24h' = '1 day' AND INTERVAL '1 month' < '40 days'", True),
        (
            "count(*) FROM sensors WHERE date '2026-01-02' + INTERVAL '2h' - time BETWEEN INTERVAL '1 day' AND "
            "INTERVAL '2 days'",
            3,
        ),
        ("i FROM (VALUES (INTERVAL '1 day'), (INTERVAL '30 hours')) v (i) ORDER BY i DESC LIMIT 1", 30 * HOUR),
        ("date '2026-01-01' + INTERVAL '1h30m' = timestamptz '2026-01-01 02:00' - '30 min'", True),
        ("extract(hour FROM timestamp '2026-01-02 11:00' - timestamp '2026-01-01')", 11),
        ("extract(second FROM timestamp '2026-01-02 11:00:01.5' - timestamp '2026-01-01')", 1.5),
        ("date_part('second', timestamp '2026-01-02 11:00:01.5')", 1.5),
        ("date_bin_wallclock('1 day', tz(time, 'Asia/Seoul')) FROM sensors WHERE id = '3'", NEW_YEAR - 9 * HOUR),
        (
            "date_bin_wallclock('1 day', t) FROM (SELECT tz(max(time), 'Asia/Seoul') t FROM sensors) s",
            NEW_YEAR - 9 * HOUR,
        ),
        ("avg(temperature::int) - avg(temperature) + sum(temperature::int) FROM sensors WHERE id = '1'", 8),
        ("time::date FROM sensors s ORDER BY s.time LIMIT 1", NEW_YEAR.date()),
        ("2 * INTERVAL '01:30:00' + INTERVAL '1 day' / 4", 9 * HOUR),
        ("date_trunc('day', timestamptz '2026-01-01 05:00Z', 'Asia/Seoul')", NEW_YEAR - 9 * HOUR),
        ("percentile_disc(0.5) WITHIN GROUP (ORDER BY temperature) FROM sensors", 3.5),
        ("id FROM sensors ORDER BY id DESC OFFSET 1 ROW FETCH FIRST 1 ROW ONLY", "2"),
    ],
)
def test_an_expression_means_what_it_does_in_postgresql(db, expression, value):
    assert db.value(f"SELECT {expression}") == value


def test_dates_and_local_times_are_those_of_the_session(db):
    db.connection.execute("SET TimeZone = 'Atlantic/Azores'")
    assert db.value("SELECT max(time)::timestamp::text FROM sensors")[11:16] == "02:00"
    for number in ["to_timestamp(1767225600)", "to_timestamp(1767225600.0)", "to_timestamp_millis(1767225600000)"]:
        assert db.value(f"SELECT {number}") == NEW_YEAR
    for origin in ["'2020-01-01'", "timestamp '2020-01-01'", "timestamptz '2020-01-01'"]:
        assert db.value(f"SELECT date_bin('1 day', max(time), {origin}) FROM sensors") == NEW_YEAR + HOUR
    assert db.value("SELECT max(time) - '2026-01-01' FROM sensors") == 2 * HOUR
    hours = "to_timestamp(floor(extract(epoch from time)/3600)*3600)"
    assert "Left to the worker" not in db.plan(f"SELECT {hours}, count(*) FROM sensors GROUP BY 1")
    assert db.value("SELECT count(*) FROM sensors WHERE time < %s", NEW_YEAR.date()) == 2
    assert db.connection.execute("DELETE FROM sensors WHERE time >= date '2026-01-01'").rowcount == 2


def test_a_subquery_with_one_value_may_refer_to_its_outer_query(db):
    ids = "FROM (VALUES ('1'), ('2'), ('4')) i (id)"
    temperatures = "SELECT temperature FROM sensors s WHERE s.id = i.id"
    assert db.rows(f"SELECT ({temperatures} ORDER BY time DESC LIMIT 1) {ids} ORDER BY id") == [(4.5,), (-1,), (None,)]
    assert db.rows(f"SELECT ({temperatures}) {ids} WHERE id > '1' ORDER BY id") == [(-1,), (None,)]
    assert db.error(f"SELECT ({temperatures}) {ids}").startswith("21000")
    earlier = f"SELECT (SELECT max(count) FROM sensors s WHERE s.id < i.id) {ids} ORDER BY id"
    assert db.rows(earlier) == [(None,), (7,), (9,)]


def test_columns_have_the_names_of_postgresql(db):
    text = "SELECT city, city, avg(temperature), avg(count), 1, time::date FROM sensors GROUP BY 1, 6"
    assert names(db, text) == ["city", "city", "avg", "avg", "?column?", "time"]


def test_a_filter_may_leave_an_ordered_aggregate_no_row(db):
    assert db.value("SELECT last_value(note ORDER BY time) FILTER (WHERE temperature > 999) FROM sensors") is None


def test_integers_never_wrap(db):
    db.write("big,n=1 v=9223372036854775807i 1", "big,n=2 v=1i 2")
    for pushdown in ["on", "off"]:
        db.connection.execute(f"SET pushdown = {pushdown}")
        for column in ["sum(v)", "v + 1", "v * 2", "sum(v) OVER ()"]:
            assert db.error(f"SELECT {column} FROM big").startswith("22003"), column


def test_only_a_query_of_influxdb_3_gets_an_infinity_or_counts_from_the_end(db):
    text = "SELECT 1 / 0.0 AS a, (ARRAY[1, 2, 3])[-1] AS b, 3 = ANY(array_append(ARRAY[1], NULL)) IS NULL AS c"
    assert db.ask(text, format="csv") == (200, "a,b,c\n+Inf,3,true\n")
    values = ["1 / 0.0", "1e308 * 10", "1e999 + 1", "exp(1000)", "ln(0)", "1e300::real", "0.0 / 0.0"]
    selected = ["max(temperature) / 0", "sum(1e308 + temperature)"]
    for rows in [f"VALUES ({value})" for value in values] + [f"SELECT {value} FROM sensors" for value in selected]:
        insert = f"INSERT INTO sensors (temperature) {rows}"
        assert db.error(insert)[:2] == "22" and db.ask(insert)[0] == 400, rows
    assert db.value("SELECT count(*) FROM sensors") == 4


def test_a_row_is_found_by_the_time_that_is_shown(db):
    db.connection.execute("INSERT INTO sensors (time, city, count) VALUES (now(), 'a', 1), ('now', 'b', 1)")
    db.connection.execute(
        "INSERT INTO sensors (time, city, count) VALUES (clock_timestamp(), 'c', 1), (DEFAULT, 'd', 1)"
    )
    with db.connection.cursor().copy("COPY sensors (city, count) FROM STDIN") as copy:
        copy.write_row(["e", 1])
    rows = db.rows("SELECT time, city FROM sensors WHERE count = 1")
    assert [db.value("SELECT count(*) FROM sensors WHERE time = %s AND city = %s", *row) for row in rows] == [1] * 5


def test_explain_runs_its_query_only_with_analyze(db):
    for options, runs in [("(ANALYZE false)", False), ("(ANALYZE off, COSTS)", False), ("(VERBOSE, ANALYZE)", True)]:
        assert ("Returned 4 rows" in str(db.rows(f"EXPLAIN {options} SELECT * FROM sensors"))) == runs


def test_a_metric_is_refused_where_it_has_native_histograms(db):
    PrometheusApi(db.http).database(db.name).write([series("up", [(1_000, 1.0)])]).raise_for_status()
    db.write(
        "__metrics__,__name__=wait,job=old value=3 1000000000",
        '__metrics__,__name__=wait,job=new histogram="0 0 0 2 3 0 0 0 1 1 1 2" 5000000000',
    )
    for text in ["SELECT count(*) FROM wait", "SELECT * FROM wait", "SELECT job, sum(value) FROM wait GROUP BY 1"]:
        assert db.error(text).startswith("0A000") and "PromQL" in db.error(text) and "PromQL" in db.ask(text)[1]
    for rows in ["up", "wait WHERE job = 'old'", "wait WHERE time < to_timestamp(5)"]:
        assert db.value(f"SELECT count(*) FROM {rows}") == 1


def test_insert_and_delete(db):
    run = db.connection.execute
    inserted = run(
        "INSERT INTO sensors (time, city, count) VALUES (%s, %s, 1), ('2026-02-01', 'rio', %s)", [NEW_YEAR, "rio", 2]
    )
    assert inserted.statusmessage == "INSERT 0 2"
    assert run("INSERT INTO sensors (city, temperature) SELECT 'copy', max(temperature) FROM sensors").rowcount == 1
    assert db.value("SELECT temperature FROM sensors WHERE time > now() - INTERVAL '1 minute'") == 4.5
    assert run("DELETE FROM sensors WHERE city IN ('rio', 'oslo') AND time < %s", [NEW_YEAR + HOUR]).rowcount == 2
    assert run("DELETE FROM sensors WHERE city <> 'oslo' AND id IS NOT NULL").rowcount == 1
    assert db.rows("SELECT city FROM sensors ORDER BY city") == [("copy",), ("oslo",), ("rio",), (None,)]
    assert db.error("DELETE FROM sensors WHERE temperature > 1").startswith("0A000 DELETE takes conditions on time")
    assert db.error("INSERT INTO sensors (city) VALUES ('x')").startswith("23502")
    assert db.error("INSERT INTO sensors (time, count) VALUES (NULL, 1)").startswith("23502")
    for rows in ["VALUES (1767225600, 1)", "SELECT count, 1 FROM sensors"]:
        assert "to_timestamp" in db.error(f"INSERT INTO sensors (time, count) {rows}")
    with db.connection.transaction(force_rollback=True):
        assert "ROLLBACK could not undo it" in db.error("DELETE FROM sensors")
    assert db.value("SELECT count(*) FROM sensors") == 4


def test_no_statement_touches_a_file(db, tmp_path):
    (tmp_path / "in.csv").write_text("a\n1\n")
    for text in [
        f"COPY sensors TO '{tmp_path}/out.csv'",
        f"EXPLAIN ANALYZE COPY (SELECT 1) TO '{tmp_path}/out.csv'",
        f"COPY sensors FROM '{tmp_path}/in.csv'",
        f"CREATE EXTERNAL TABLE t STORED AS CSV LOCATION '{tmp_path}/in.csv'",
        f"SELECT * FROM '{tmp_path}/in.csv'",
        "SELECT * INTO copied FROM sensors",
        "WITH gone AS (DELETE FROM sensors) SELECT 1",
        "UPDATE sensors SET count = 1",
        "SELECT * FROM sensors TABLESAMPLE SYSTEM (1)",
    ]:
        assert db.error(text)[:2] in ("0A", "42"), text
    assert [path.name for path in tmp_path.iterdir()] == ["in.csv"]
    assert db.value("SELECT count(*) FROM sensors") == 4


@pytest.mark.parametrize(
    ("text", "states"),
    [
        ("SELECT " + "+".join(["1"] * 20_000), ["54000"]),
        ("SELECT " + "(" * 5_000 + "1" + ")" * 5_000, ["54000"]),
        (f"SELECT '{'x' * (1 << 20)}'", ["54000"]),
        (f"SELECT '{'x' * (4 << 20)}'", ["54000"]),
        ("SELECT repeat('x', 2000000000)", ["53200", "54000"]),
        ("SELECT repeat('x', 10000) || g FROM generate_series(1, 100000) g ORDER BY 1", ["53200", "54000"]),
    ],
    ids=["chain", "nesting", "statement", "message", "value", "sort"],
)
def test_a_statement_past_a_limit_fails_alone(db, text, states):
    assert db.error(text)[:5] in states
    assert db.value("SELECT count(*) FROM sensors") == 4


def write_hours(db, values, name="load"):
    start = int(NEW_YEAR.timestamp())
    db.write(*(f"{name},city=a v={value} {start + hour * 3600}" for hour, value in values), precision="s")


def daily(hour):
    return 100 + hour / 50 + 10 * math.sin(hour * math.tau / 24)


def test_a_forecast_continues_trend_and_season_across_gaps(db):
    draw = random.Random(1)
    write_hours(db, [(hour, daily(hour) + draw.gauss(0, 0.5)) for hour in range(240) if hour % 17 != 3])
    text = "SELECT city, unnest(forecast(time, v, 24)) FROM load GROUP BY city"
    assert names(db, text) == ["city", "time", "value", "lower", "upper"]
    rows = db.rows(text)
    assert [row[1] for row in rows] == [NEW_YEAR + hour * HOUR for hour in range(240, 264)]
    for hour, (_, _, value, lower, upper) in enumerate(rows, 240):
        assert abs(value - daily(hour)) < 1.5 and lower < value < upper
    assert "needs values at 8 times" in db.error("SELECT forecast(time, temperature, 3) FROM sensors")
    write_hours(db, [(5_000, 1)])
    assert "long gap" in db.error(text)


def test_only_an_outlier_has_a_high_anomaly_score(db):
    draw = random.Random(1)
    # It is well inside the daily range, but at the wrong hour.
    write_hours(
        db, [(hour, daily(hour) + draw.gauss(0, 0.5) - 8 * (hour == 102)) for hour in range(240) if hour % 17 != 3]
    )
    scores = db.rows("SELECT time, anomaly_score(v) OVER (PARTITION BY city ORDER BY time) FROM load")
    assert [time for time, score in scores if score > 6] == [NEW_YEAR + 102 * HOUR]
    assert db.rows("SELECT DISTINCT anomaly_score(count) OVER (ORDER BY time) FROM sensors") == [(None,)]
