"""Pipelines from Kafka and MQTT through kills, outages, rebalances and expired offsets: nothing is lost silently."""

import json
import os
import random
import subprocess
import time

import pytest

from harness.cluster import Cluster
from harness.pipelines import WAIT_SECONDS, Connect, Kafka, Mosquitto, PipelineTest, influxql, unique
from harness.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("dev_server"), pytest.mark.tools("mosquitto")]

URL = os.environ["MERIDIAN_URL"]
JSON = """
[json]
measurement = "%s"
time = "n"
time_unit = "ns"
tags = ["device"]
fields = { n = "integer" }
[check]
kept = "r.n %% 50 != 0"
"""


def messages(numbers, padding=0):
    return [json.dumps({"n": n, "device": n % 23, "padding": "x" * padding}) for n in numbers]


def kept(numbers):
    return {n for n in numbers if n % 50}


def start_router(cluster):
    """Unlike the cluster's first router, this one creates no database by itself."""
    cluster.start("router", "router", "--nodes", cluster.addresses(), "--http", cluster.http, "--grpc", cluster.grpc)
    cluster.wait_ready()


class Faults(PipelineTest):
    def setUp(self):
        super().setUp()
        self.kafka, self.group, self.database, self.url = Kafka(), unique("group"), unique("plant"), URL
        self.topic, self.rejected = self.kafka.topic(), self.kafka.topic()

    def create(self):
        influxql(self.url, "", f"CREATE DATABASE {self.database}")

    def own_cluster(self):
        cluster = Cluster(str(self.folder))
        self.addCleanup(cluster.stop)
        self.url = f"http://{cluster.http}"
        self.create()
        return cluster

    def from_kafka(self, target=""):
        source = f'[from.kafka]\nbrokers = {self.kafka.brokers}\ntopics = ["{self.topic}"]\ngroup = "{self.group}"\n'
        rest = f'[rejected]\ntopic = "{self.rejected}"\n[to.meridian]\ndatabase = "{self.database}"\n{target}'
        return self.pipeline("kafka", source + JSON % "kafka" + rest)

    def from_mqtt(self, broker):
        source = f'[from.mqtt]\nurl = "{broker.url}"\ntopics = ["plant/#"]\nclient_id = "ingest"\n'
        rest = f'[rejected]\ntopic = "rejected"\n[to.meridian]\ndatabase = "{self.database}"\n'
        return self.pipeline("mqtt", source + JSON % "mqtt" + rest)

    def stored(self, measurement):
        return {row["n"] for row in influxql(self.url, self.database, f"SELECT n FROM {measurement}")}

    def test_connect_is_killed_five_times_and_a_node_once(self):
        cluster, broker = self.own_cluster(), Mosquitto(self)
        rejections, chance = broker.listen("rejected"), random.Random(os.environ.get("MERIDIAN_TEST_SEED", "1"))
        connect = Connect(self, self.from_kafka(), self.from_mqtt(broker), "--server", cluster.grpc)
        connect.logs("subscribed")
        for kill in range(5):
            connect.logs("assigned", kill + 1)
            numbers = range(kill * 3000, (kill + 1) * 3000)
            if kill == 2:
                cluster.kill_node(busiest := cluster.busiest())
            broker.send("plant/1", messages(numbers))
            self.kafka.send(self.topic, messages(numbers))
            time.sleep(chance.random() / 10)
            connect.kill()
            connect.start()
            if kill == 3:
                cluster.start_node(busiest)
        numbers = range(15_000)
        connect.until(lambda: self.kafka.committed(self.group, self.topic) == len(numbers))
        self.assertEqual(self.stored("kafka"), kept(numbers))
        connect.until(lambda: self.stored("mqtt") == kept(numbers))
        for found in self.kafka.read(self.rejected), rejections:
            self.assertEqual({json.loads(one["message"])["n"] for one in found}, set(numbers) - kept(numbers))

    def test_an_outage_pauses_the_partitions_through_a_rebalance(self):
        cluster = self.own_cluster()
        first = Connect(self, self.from_kafka(), "--server", cluster.grpc)
        self.kafka.send(self.topic, messages(range(1000)))
        first.until(lambda: self.kafka.committed(self.group, self.topic) == 1000)
        cluster.end("router")
        self.kafka.send(self.topic, messages(range(1000, 2000)))
        first.logs("partitions are paused")
        self.kafka.send(self.topic, messages(range(2000, 3000)))
        first.until(lambda: first.metric("lag_messages", "kafka") == 2000)
        self.assertGreater(first.metric("lag_seconds", "kafka"), 1)
        self.assertEqual(first.get("/ready"), (503, "kafka has an outage\n"))

        # Only a member that polls takes part in a rebalance.
        second = Connect(self, self.from_kafka(), "--server", cluster.grpc)
        first.logs("assigned partitions=2")
        self.assertEqual(self.kafka.committed(self.group, self.topic), 1000)
        start_router(cluster)
        first.until(lambda: self.kafka.committed(self.group, self.topic) == 3000)

        # The partitions that were paused when they left come back.
        self.assertEqual(second.stop(), 0)
        self.kafka.send(self.topic, messages(range(3000, 4000)))
        first.until(lambda: self.kafka.committed(self.group, self.topic) == 4000)
        self.assertEqual(self.stored("kafka"), kept(range(4000)))
        first.until(lambda: first.metric("lag_messages", "kafka") == 0 and first.get("/ready")[0] == 200)

    def test_a_dead_target_and_a_missing_database_lose_nothing_and_stop_no_other(self):
        cluster, broker = self.own_cluster(), Mosquitto(self)
        cluster.end("router")
        start_router(cluster)
        self.database = unique("later")
        dead = self.from_kafka(f'server = "127.0.0.1:{free_port()}"')
        connect = Connect(self, dead, self.from_mqtt(broker), "--server", cluster.grpc)
        connect.logs("subscribed")
        self.kafka.send(self.topic, messages(range(1, 40)))
        broker.send("plant/1", messages(range(1, 40)))
        connect.logs("E0008")
        connect.logs("E0016")
        self.create()
        connect.until(lambda: self.stored("mqtt") == set(range(1, 40)))
        self.assertEqual(connect.stop(), 0)
        self.assertEqual((self.kafka.committed(self.group, self.topic), self.kafka.read(self.rejected)), (0, []))

    def test_rows_beyond_the_limit_of_series_are_rejected_singly(self):
        self.create()
        subprocess.run([os.environ["MERIDIAN_BIN"], "db", "alter", self.database, "--max-series", "10"], check=True)
        connect, sent = Connect(self, self.from_kafka()), set()
        for start in range(1, 1201, 400):
            numbers = kept(range(start, start + 400))
            self.kafka.send(self.topic, [json.dumps({"n": n, "device": n}) for n in numbers])
            sent |= numbers
            connect.until(lambda sent=sent: self.kafka.committed(self.group, self.topic) == len(sent))
            # Nodes learn the number of series with a delay.
            time.sleep(3)
        refused = {json.loads(one["message"])["n"] for one in self.kafka.read(self.rejected)}
        self.assertTrue(refused)
        self.assertEqual(self.stored("kafka"), sent - refused)

    def test_expired_offsets_are_reported(self):
        self.kafka = Kafka(only_mock=True)
        self.topic, self.rejected = self.kafka.topic(), self.kafka.topic()
        self.create()
        connect = Connect(self, self.from_kafka())
        self.kafka.send(self.topic, messages(range(1, 11)), partition=0)
        connect.until(lambda: self.kafka.committed(self.group, self.topic) == 10)
        self.assertEqual((connect.metric("gaps_total", "kafka"), connect.stop()), (0, 0))
        # The mock keeps 5 MiB of a partition.
        for start in range(11, 41, 3):
            self.kafka.send(self.topic, messages(range(start, start + 3), padding=300_000), partition=0)
        connect.start()
        connect.until(lambda: self.kafka.committed(self.group, self.topic) == 40)
        self.assertNotIn(11, self.stored("kafka"))
        self.assertEqual(connect.metric("gaps_total", "kafka"), 1)
        self.assertRegex(connect.log(), "ERROR.*gap.*expired.*offset 10")

        self.group = unique("forgotten")
        Connect(self, self.from_kafka()).logs("offsets have expired")

    def test_a_broker_that_has_lost_the_session_is_reported(self):
        self.create()
        broker = Mosquitto(self)
        connect = Connect(self, self.from_mqtt(broker))
        connect.logs("subscribed")
        broker.send("plant/1", messages([0]))
        connect.until(lambda: connect.metric("rejected_total", "mqtt") == 1)
        broker.kill()
        connect.until(lambda: connect.get("/ready")[0] == 503)
        broker.start()
        connect.logs("subscribed", 2)
        rejections = broker.listen("rejected")
        broker.send("plant/1", messages([1, 50]))
        connect.until(lambda: self.stored("mqtt") == {1} and any('"n": 50' in one["message"] for one in rejections))
        self.assertEqual(connect.metric("gaps_total", "mqtt"), 1)

    def test_a_dry_run_takes_nothing_from_the_session(self):
        self.create()
        broker = Mosquitto(self)
        file = self.from_mqtt(broker)
        connect = Connect(self, file)
        connect.logs("subscribed")
        command = [os.environ["MERIDIAN_BIN"], "connect", "--dry-run", "2", file]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as dry:
            self.addCleanup(dry.kill)
            self.assertIn("subscribed", dry.stderr.readline())
            broker.send("plant/1", messages(range(1, 6)))
            printed = dry.communicate(timeout=WAIT_SECONDS)[0].splitlines()
        self.assertEqual([json.loads(line)["fields"]["n"] for line in printed], [1, 2])
        connect.until(lambda: self.stored("mqtt") == set(range(1, 6)))
        self.assertEqual(connect.metric("errors_total", "mqtt"), 0)
