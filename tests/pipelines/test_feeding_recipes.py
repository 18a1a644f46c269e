"""The recipes for ClickHouse and Flink of docs/using/feeding.md, with the real programs."""

import json
import os
import subprocess
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

import pytest

from harness.feed_copies import NEW_YEAR
from harness.http_client import is_ready, post
from harness.pipelines import Kafka
from harness.ports import free_port
from harness.processes import running
from pipelines.feed_case import ChangesTest, Endpoint

pytestmark = pytest.mark.slow

PAGE = "feeding.md"
HOUR = 3_600 * 10**9

CLICKHOUSE_CONFIG = """<yandex>
    <logger><console>1</console><level>warning</level></logger>
    <listen_host>127.0.0.1</listen_host><http_port>{port}</http_port>
    <path>./data/</path><mark_cache_size>1000000</mark_cache_size><timezone>UTC</timezone>
    <users_config>config.xml</users_config><profiles><default/></profiles><quotas><default/></quotas>
    <users><default>
        <password>hunter2</password><networks><ip>127.0.0.1</ip></networks>
        <profile>default</profile><quota>default</quota>
    </default></users>
</yandex>"""

# Runs the statements of a JSON list, and prints the rows of the last one.
CHDB = """
import json, sys
from chdb.session import Session
session = Session()
print([session.query(statement, "JSONCompactEachRow") for statement in json.load(sys.stdin)][-1])
"""

# Runs a script, and prints the rows that its last statement ends with.
FLINK = """
import json, os, sys
os.environ["_python_worker_execution_mode"] = "process"  # Starts no server for functions in Python.
from pyflink.common import RowKind
from pyflink.table import EnvironmentSettings, TableEnvironment
tables = TableEnvironment.create(EnvironmentSettings.in_streaming_mode())
tables.get_config().set("parallelism.default", "1").set("table.local-time-zone", "UTC")
for key in ("rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"):
    tables.get_config().set(key, "127.0.0.1")
rows = []
for row in [tables.execute_sql(statement) for statement in sys.stdin.read().split(";")[:-1]][-1].collect():
    (rows.append if row.get_row_kind() in (RowKind.INSERT, RowKind.UPDATE_AFTER) else rows.remove)(list(row))
print(json.dumps(sorted(rows)))
"""


class RecipeTest(ChangesTest):
    def change_rows(self, run):
        """Writes four rows, overwrites one, and deletes one. Returns when the target has taken them."""

        def write(*lines):
            before = run.metric("rows_total", "copy")
            self.db.write(*lines)
            run.until(lambda: run.metric("rows_total", "copy") >= before + len(lines))

        run.until((self.folder / "state/copy.position").exists)
        self.db.write("other value=1 1")
        write(
            f"sensors,city=oslo value=1,quality=7i {NEW_YEAR}",
            f'sensors,city=oslo value=2,note="unknown" {NEW_YEAR + 10**9 + 1}',
            f"sensors,city=lima value=5 {NEW_YEAR}",
        )
        write(f"sensors,city=oslo value=4 {NEW_YEAR + 10**9 + 1}")
        self.db.influxql("DELETE FROM sensors WHERE city = 'lima'")
        write(f"sensors,city=oslo value=9 {NEW_YEAR + HOUR}")

    def run_script(self, python, script, text):
        command = [python, "-c", script]
        done = subprocess.run(command, input=text, cwd=self.folder, capture_output=True, text=True, timeout=600)
        self.assertEqual(done.returncode, 0, done.stderr[-5000:])
        return done.stdout


@pytest.mark.tools("clickhouse")
class ClickHouse(RecipeTest):
    def start_recipe(self, address, password="hunter2"):
        with mock.patch.dict(os.environ, CLICKHOUSE_PASSWORD=password):
            return self.start(self.pipeline("copy", self.recipe("clickhouse.toml", PAGE, {"127.0.0.1:8123": address})))

    def test_the_pipeline_feeds_a_server(self):
        """Debian's server is too old for times with fractions."""
        port = free_port()
        address = f"127.0.0.1:{port}"
        (self.folder / "config.xml").write_text(CLICKHOUSE_CONFIG.format(port=port))
        command = ["clickhouse-server", "--config-file=config.xml"]
        self.enterContext(running(command, self.folder / "clickhouse.log", lambda: is_ready(address, "/ping")))

        def sql(text):
            status, answer = post(f"http://{address}/", text, password="hunter2")
            self.assertEqual(status, 200, answer)
            return answer.splitlines()

        sql(self.recipe("clickhouse.sql", PAGE, {"DateTime64(9, 'UTC')": "DateTime"}))
        run = self.start_recipe(address)
        self.change_rows(run)
        self.assertEqual(
            sql("SELECT * FROM sensors FINAL ORDER BY city, time"),
            [
                "2026-01-01 00:00:00\tlima\t5\t\\N",
                "2026-01-01 00:00:00\toslo\t1\t7",
                "2026-01-01 00:00:01\toslo\t4\t\\N",
                "2026-01-01 01:00:00\toslo\t9\t\\N",
            ],
        )
        self.assertEqual(run.stop(), 0)
        self.db.write(f"sensors,city=oslo value=1 {NEW_YEAR}")
        self.assert_stops(self.start_recipe(address, "wrong"), 5, "Wrong password")

    def test_the_table_takes_the_requests_in_a_current_engine(self):
        endpoint = Endpoint(self)
        self.change_rows(self.start_recipe(endpoint.address))
        settings = dict(parse_qsl(urlsplit(endpoint.requests[0].path).query))
        insert = settings.pop("query")
        statements = [self.recipe("clickhouse.sql", PAGE, {})]
        statements += [f"SET {name} = '{value}'" for name, value in settings.items()]
        statements += [f"{insert}\n{body.decode()}" for body in endpoint.bodies]
        statements += ["SELECT * FROM sensors FINAL ORDER BY city, time"]
        printed = self.run_script("chdb-python", CHDB, json.dumps(statements))
        self.assertEqual(
            [json.loads(line) for line in printed.strip().splitlines()],
            [
                ["2026-01-01 00:00:00.000000000", "lima", 5, None],
                ["2026-01-01 00:00:00.000000000", "oslo", 1, 7],
                ["2026-01-01 00:00:01.000000001", "oslo", 4, None],
                ["2026-01-01 01:00:00.000000000", "oslo", 9, None],
            ],
        )


@pytest.mark.tools("flink")
class Flink(RecipeTest):
    def test_flink_computes_hourly_means_from_the_records(self):
        """Flink's package lacks the connector for Kafka, so it reads the records of the topic from a file."""
        kafka = Kafka()
        topic = kafka.topic()
        places = {'["127.0.0.1:9092"]': kafka.brokers, 'topic = "sensors"': f'topic = "{topic}"'}
        self.change_rows(self.start(self.pipeline("copy", self.recipe("flink.toml", PAGE, places))))
        records = self.folder / "records.json"
        records.write_text("".join(f"{json.dumps(record)}\n" for record in kafka.read(topic)))
        script = self.recipe("flink.sql", PAGE, {})
        connector = script[script.index("'connector'") : script.index("'format'")]
        script = script.replace(connector, f"'connector' = 'filesystem', 'path' = '{records}', ")
        self.assertEqual(
            json.loads(self.run_script("flink-python", FLINK, script).splitlines()[-1]),
            [["lima", "2026-01-01 00:00", 5], ["oslo", "2026-01-01 00:00", 2.5], ["oslo", "2026-01-01 01:00", 9]],
        )
