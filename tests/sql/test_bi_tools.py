"""Superset and Spark, as their users set them up."""

import json
import os
import subprocess
from pathlib import Path

import httpx
import pytest

from harness.ports import unused_address
from harness.processes import running

pytestmark = pytest.mark.slow

SUPERSET_SETTINGS = """
SECRET_KEY = "only for a test"
SQLALCHEMY_DATABASE_URI = "sqlite:///{folder}/superset.db?check_same_thread=false"
WTF_CSRF_ENABLED = TALISMAN_ENABLED = RATELIMIT_ENABLED = False
"""

SPARK_PROGRAM = """
import json, sys
from pyspark.sql import SparkSession, functions

spark = (
    SparkSession.builder.master("local[1]").config("spark.jars", "/usr/share/java/postgresql.jar")
    .config("spark.ui.enabled", "false").config("spark.driver.host", "127.0.0.1")
    .config("spark.driver.bindAddress", "127.0.0.1").config("spark.sql.session.timeZone", "UTC").getOrCreate()
)
reader = lambda: spark.read.format("jdbc").options(url=sys.argv[1], user="anyone", driver="org.postgresql.Driver")
tables = reader().option("query", "SELECT table_name FROM information_schema.tables").load()
bounds = dict(partitionColumn="time", lowerBound="2026-01-01 00:00:00", upperBound="2026-01-01 04:00:00")
rows = reader().options(dbtable="sensors", numPartitions=3, **bounds).load()
first = rows.where((rows.city == "oslo") & (rows["count"] > 1))
digits = rows.bytes.cast("decimal(20)").cast("string")
first = first.select(functions.unix_micros("time"), digits, "note", "temperature")
print(json.dumps([tables.collect(), rows.count(), first.collect()]))
"""


@pytest.fixture
def superset(tmp_path, monkeypatch):
    """Returns a client of a new Superset."""
    (tmp_path / "settings.py").write_text(SUPERSET_SETTINGS.format(folder=tmp_path))
    monkeypatch.setenv("SUPERSET_CONFIG_PATH", str(tmp_path / "settings.py"))
    monkeypatch.setenv("SUPERSET_HOME", str(tmp_path))
    monkeypatch.setenv("FLASK_APP", "superset.app:create_app()")
    user = "--username admin --firstname a --lastname a --email admin@example.org --password admin"
    for command in ["db upgrade", f"fab create-admin {user}", "init"]:
        done = subprocess.run(["superset", *command.split()], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr[-3000:]
    address = unused_address()

    def is_ready():
        try:
            return httpx.get(f"http://{address}/health").is_success
        except httpx.TransportError:
            return False

    command = ["superset", "run", "--host", "127.0.0.1", "--port", address.split(":")[1], "--with-threads"]
    with (
        running(command, tmp_path / "superset.log", is_ready),
        httpx.Client(base_url=f"http://{address}", timeout=120) as client,
    ):
        token = client.post("/api/v1/security/login", json={"username": "admin", "password": "admin", "provider": "db"})
        client.headers["Authorization"] = f"Bearer {token.json()['access_token']}"
        yield client


@pytest.mark.tools("superset", "chromium")
def test_superset_lists_the_tables_and_draws_a_chart(db, superset, tmp_path):
    def create(kind, **content):
        answer = superset.post(f"/api/v1/{kind}/", json=content)
        assert answer.status_code == 201, answer.text
        return answer.json()["id"]

    database = create("database", database_name="meridian", sqlalchemy_uri=db.url)
    tables = superset.get(f"/api/v1/database/{database}/tables/", params={"q": "(schema_name:public)"}).json()
    assert [table["value"] for table in tables["result"]] == ["sensors"]
    dataset = create("dataset", database=database, schema="public", table_name="sensors")
    in_range = {"clause": "WHERE", "expressionType": "SIMPLE", "operator": "TEMPORAL_RANGE", "subject": "time"}
    form = {
        "viz_type": "echarts_timeseries_line",
        "datasource": f"{dataset}__table",
        "x_axis": "time",
        "time_grain_sqla": "PT1H",
        "groupby": ["city"],
        "metrics": [
            {"expressionType": "SIMPLE", "aggregate": "AVG", "column": {"column_name": "temperature"}, "label": "mean"}
        ],
        "adhoc_filters": [{**in_range, "comparator": "2026-01-01 : 2026-01-01T02:00:00"}],
    }
    chart = create(
        "chart",
        slice_name="t",
        datasource_id=dataset,
        datasource_type="table",
        viz_type=form["viz_type"],
        params=json.dumps(form),
    )
    script, url = Path(__file__).with_name("superset.mjs"), f"{superset.base_url}/explore/?slice_id={chart}"
    done = subprocess.run(["node", script, url, tmp_path / "chart.png"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == [
        {"time": 1767225600000, "oslo": 3.5, "서울": -1},
        {"time": 1767229200000, "oslo": 4.5, "서울": None},
    ]


@pytest.mark.tools("pyspark", "jdbc")
def test_spark_reads_in_partitions(db, tmp_path):
    command = ["pyspark-python", "-c", SPARK_PROGRAM, f"jdbc:postgresql://{db.cluster.postgres}/{db.name}"]
    environment = {**os.environ, "SPARK_LOCAL_IP": "127.0.0.1"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
    assert json.loads(done.stdout) == [[["sensors"]], 4, [[1767225600000000, str(2**64 - 1), 'a, "b"', 3.5]]]
