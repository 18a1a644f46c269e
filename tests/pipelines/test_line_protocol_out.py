"""Line protocol from the change feed, read by InfluxDB 1 and by `[from.kafka]`. Also `where` and `deletes`."""

import subprocess
import time

import pytest

from harness.feed_copies import NEW_YEAR, Database
from harness.influx_server import influx_server
from harness.pipelines import Kafka
from harness.settings import BINARY
from pipelines.feed_case import ChangesTest, Endpoint, PostgresTest

pytestmark = [pytest.mark.slow, pytest.mark.tools("influxdb", "postgresql")]

AWKWARD = [
    r'a\ b\,c,t\=\ k=v\,\ \=é f\ \=\,x="say \"hi\" \\ there" 1',
    'm note="two\nlines" 2',
    "m small=1e-300,large=1.7976931348623157e308,whole=25,ok=true 3",
    f"m,city=oslo least={-(2**63)}i,most={2**63 - 1}i {NEW_YEAR + 1}",
    "m total=7u -5",
]


class InfluxDb(ChangesTest):
    def setUp(self):
        super().setUp()
        self.address = self.enterContext(influx_server(self.folder / "influx")).removeprefix("http://")
        self.influx = Database(self.address, "plant")

    def start_recipe(self, **changes):
        text = self.recipe("influxdb.toml", "feeding.md", {"127.0.0.1:8086": self.address} | changes)
        return self.start(self.pipeline("copy", text))

    def test_influxdb_stores_the_same_rows_and_gets_no_deletes(self):
        self.db.write(*AWKWARD)
        run, expected = self.start_recipe(), self.db.rows()
        self.assert_becomes_equal(run, self.influx.rows, expected)
        self.db.influxql("DROP MEASUREMENT m")
        self.db.write("n v=1 1")
        self.assert_becomes_equal(run, self.influx.rows, expected | self.db.rows())
        self.assertEqual(run.metric("rejected_total", "copy"), 0)

    def test_only_the_rows_that_it_cannot_take_are_rejected(self):
        self.influx.influxql("ALTER RETENTION POLICY autogen ON plant DURATION 30d SHARD DURATION 1d")
        now = time.time_ns()
        self.db.write(*(f"m v={at} {now + at}" for at in range(20)))
        expected = self.db.rows()
        self.db.write("m v=1 1", "m v=1 2", f"unsigned v=1u {now}")
        run = self.start_recipe(**{"unsigned_as_integer = true": ""})
        self.assert_becomes_equal(run, lambda: run.metric("rejected_total", "copy"), 3)
        self.assert_becomes_equal(run, self.influx.rows, expected)
        self.assertRegex(run.log(), "(?s)(?=.*beyond retention policy)(?=.*unable to parse)")

    def test_rows_with_a_type_conflict_are_kept(self):
        self.influx.write("m v=1i 1")
        self.db.write(*(f"{name} v=0.5 {at}" for name in ("m", "n") for at in range(20)))
        run = self.start_recipe()
        run.logs("field type conflict")
        run.until(lambda: len(self.influx.rows()) == 21)
        self.influx.influxql("DROP MEASUREMENT m")
        self.assert_becomes_equal(run, self.influx.rows, self.db.rows())
        self.assertEqual(run.metric("rejected_total", "copy"), 0)

    def test_a_wrong_url_stops_it_and_drops_nothing(self):
        self.db.write("m v=1 1")
        self.assert_stops(self.start_recipe(**{"?db=plant": ""}), 3, "database is required")
        self.assert_stops(self.start_recipe(**{"db=plant": "db=mill"}), 4, "database not found")
        self.assert_becomes_equal(self.start_recipe(), self.influx.rows, self.db.rows())


class KafkaLines(ChangesTest):
    def test_our_own_source_reads_them_back(self):
        kafka, copy = Kafka(), Database(self.cluster.http, "from_kafka")
        topic = kafka.topic()
        self.db.write(*AWKWARD, f"m total={2**64 - 1}u 9")
        self.start(self.file(f'[to.kafka]\nbrokers = {kafka.brokers}\ntopic = "{topic}"\nformat = "lp"'))
        source = f'[from.kafka]\nbrokers = {kafka.brokers}\ntopics = ["{topic}"]\ngroup = "g"\n'
        run = self.start(self.pipeline("back", f'{source}[to.meridian]\ndatabase = "{copy.name}"'))
        self.assert_becomes_equal(run, copy.rows, self.db.rows())

    def test_a_dry_run_prints_lines_and_rejects_what_they_cannot_hold(self):
        self.db.write("m total=7u 1", f"m total={2**63}u 2", "m total=8u 3")
        target = '[to.kafka]\nbrokers = ["127.0.0.1:1"]\ntopic = "t"\nformat = "lp"\nunsigned_as_integer = true'
        command = [BINARY, "connect", "--dry-run", "5", self.file(target)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=90, check=True)
        self.assertEqual(done.stdout, "m total=7i 1\nm total=8i 3\n")
        self.assertIn("cannot be sent as an integer", done.stderr)


class Selection(PostgresTest):
    def start(self, file):
        return ChangesTest.start(self, file)

    def test_a_webhook_gets_only_the_rows_of_its_condition(self):
        endpoint = Endpoint(self)
        self.db.write("sensors,city=oslo value=99 0")
        text = self.recipe("webhook.toml", "feeding.md", {"127.0.0.1:8080": endpoint.address})
        run = self.start(self.pipeline("copy", text))
        run.until((self.folder / "state/copy.position").exists)
        self.db.write(
            "sensors,city=oslo value=20 1",
            "sensors,city=lima value=95 2",
            "sensors,city=oslo quality=1i 3",
            f"sensors,city=oslo value=95 {NEW_YEAR}",
        )
        run.until(lambda: endpoint.events)
        self.db.influxql("DELETE FROM sensors WHERE time < 9")
        self.db.write(f"sensors,city=oslo value=91,quality=2i {NEW_YEAR + 10**9}")
        hot = {"event": "write", "measurement": "sensors", "city": "oslo"}
        expected = [
            hot | {"value": 95, "time": "2026-01-01T00:00:00Z"},
            hot | {"value": 91, "quality": 2, "time": "2026-01-01T00:00:01Z"},
        ]
        self.assert_becomes_equal(run, lambda: endpoint.events, expected)
        self.assertEqual(run.metric("rejected_total", "copy"), 0)

    def test_a_row_on_which_the_condition_fails_is_rejected_alone(self):
        self.db.write('text v="high" 1', "number v=5 1", "number v=1 2", "other v=5 1")
        run = self.start(self.file(self.target, """where = 'r._measurement != "other" and r.v * 2.0 > 4.0'"""))
        self.assert_becomes_equal(run, self.copy, {("number", (), 1): {"v": 5}})
        run.until(lambda: run.metric("rejected_total", "copy") == 1)

    def test_no_target_gets_deletes_if_its_table_says_so(self):
        endpoint, kafka = Endpoint(self), Kafka()
        topic, copy = kafka.topic(), Database(self.cluster.http, "without_deletes")
        targets = {
            "http": (endpoint.target, endpoint.copy),
            "kafka": (f'[to.kafka]\nbrokers = {kafka.brokers}\ntopic = "{topic}"\n', lambda: kafka.read(topic)),
            "postgres": (self.target, self.copy),
            "meridian": (f'[to.meridian]\ndatabase = "{copy.name}"\n', copy.rows),
        }
        runs = {name: self.start(self.file(f"{keys}deletes = false", name=name)) for name, (keys, _) in targets.items()}
        for count in (1, 2):
            self.db.write(f"m v=1 {count}")
            for name, run in runs.items():
                self.assert_becomes_equal(run, lambda name=name: len(targets[name][1]()), count)
            self.db.influxql("DROP MEASUREMENT m")
        self.assertEqual([run.metric("deletes_total", name) for name, run in runs.items()], [0] * 4)
