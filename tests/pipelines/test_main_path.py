"""The main path of `meridian connect`: good and bad messages from Kafka and MQTT into the server of MERIDIAN_URL."""

import base64
import json
import os
import signal
import time

import pytest

from harness.pipelines import Connect, Kafka, Mosquitto, PipelineTest, influxql, unique

pytestmark = [pytest.mark.usefixtures("dev_server"), pytest.mark.tools("mosquitto")]

URL = os.environ["MERIDIAN_URL"]
NEW_YEAR = 1_767_225_600 * 10**9
SENSORS = """
[json]
measurement = "sensors"
time = "timestamp"
tags = ["sensor_type"]
fields = { value = "float", quality = "integer" }
[check]
range = "r.value >= -50.0 and r.value <= 100.0"
[set]
level = 'if r.quality >= 95 then "excellent" else "good"'
"""


def reading(name, **others):
    return {"sensor_type": name, "timestamp": "2026-01-01T00:00:00", "value": 25, "quality": 99} | others


GOOD = [
    json.dumps(reading("a", quality=2**63 - 1)),
    json.dumps([reading("b", quality=None), reading("c", quality=1, padding="x" * 200_000)]),
]
# Each with a part of its reason.
BAD = {
    "{": "invalid JSON",
    b'{"value": "\xff"}': "not UTF-8",
    json.dumps(reading("x", value="25")): 'field "value"',
    json.dumps(reading("x", value=101)): 'check "range" failed',
    json.dumps(reading("x", padding="x" * 1_500_000)): "over the limit of 1048576",
    json.dumps(reading("x", timestamp="2200-01-01T00:00:00Z")): "`future` setting",
}
STORED = [
    {"time": NEW_YEAR, "sensor_type": "a", "value": 25, "quality": 2**63 - 1, "level": "excellent"},
    {"time": NEW_YEAR, "sensor_type": "b", "value": 25, "quality": None, "level": "good"},
    {"time": NEW_YEAR, "sensor_type": "c", "value": 25, "quality": 1, "level": "good"},
]


class MainPath(PipelineTest):
    def setUp(self):
        super().setUp()
        self.database = unique("plant")
        influxql(URL, "", f"CREATE DATABASE {self.database}")
        self.target = f'[to.meridian]\ndatabase = "{self.database}"\n'

    def rows(self, measurement):
        rows = influxql(URL, self.database, f"SELECT * FROM {measurement}")
        return sorted(rows, key=lambda row: (row.get("sensor_type"), row["time"]))

    def check_rejections(self, connect, rejections):
        self.assertEqual(len(rejections), len(BAD))
        for payload, reason in BAD.items():
            [rejection] = [one for one in rejections if reason in one["reason"]]
            if isinstance(payload, bytes):
                self.assertEqual(base64.b64decode(rejection["message_base64"]), payload)
            else:
                self.assertEqual(rejection["message"], payload[:65_536])
                self.assertEqual(rejection.get("truncated", False), len(payload) > 65_536)
        self.assertEqual(connect.log().count("rejected: left out"), len(BAD))
        self.assertEqual(connect.metric("rejected_total", "sensors"), len(BAD))

    def test_kafka(self):
        kafka, group = Kafka(), unique("group")
        topic, lines, rejected = kafka.topic(), kafka.topic(), kafka.topic()
        source = f'[from.kafka]\nbrokers = {kafka.brokers}\ntopics = ["%s"]\ngroup = "%s"\n'
        sensors = source % (topic, group) + SENSORS + self.target + f'[rejected]\ntopic = "{rejected}"'
        files = self.pipeline("sensors", sensors), self.pipeline("lines", source % (lines, lines) + self.target)
        kafka.send(topic, [*BAD, *GOOD], partition=0)
        millis, codecs = int(time.time()) * 1000, ["gzip", "lz4", "snappy", "zstd"]
        for codec in codecs:
            kafka.send(lines, [f'cpu,sensor_type={codec} text="{"x" * 500}"'], codec, timestamp=millis)

        printed = self.dry_run(2, files[0])
        fields = {"value": 25.0, "quality": 2**63 - 1, "level": "excellent"}
        row = {"measurement": "sensors", "tags": {"sensor_type": "a"}, "fields": fields, "time": "2026-01-01T00:00:00Z"}
        self.assertEqual((len(printed), printed[1]), (2, row))
        self.assertEqual((kafka.committed(group, topic), self.rows("sensors"), kafka.read(rejected)), (0, [], []))

        connect = Connect(self, *files)
        connect.until(lambda: kafka.committed(group, topic) == len(BAD) + len(GOOD))
        self.assertEqual(self.rows("sensors"), STORED)
        self.check_rejections(connect, kafka.read(rejected))
        connect.until(lambda: connect.metric("rows_total", "lines") == len(codecs))
        found = [(row["sensor_type"], row["time"]) for row in self.rows("cpu")]
        self.assertEqual(found, [(codec, millis * 10**6) for codec in codecs])
        self.assertEqual(connect.get("/ready"), (200, "ready\n"))
        self.assertEqual(connect.metric("errors_total", "sensors"), 0, connect.log())
        self.assertEqual(connect.stop(), 0)
        self.assertEqual(kafka.committed(lines, lines), len(codecs))

    def test_mqtt(self):
        broker = Mosquitto(self)
        rejections = broker.listen("rejected")
        source = f'[from.mqtt]\nurl = "{broker.url}"\ntopics = ["plant/{{city}}/+"]\nclient_id = "ingest"\n'
        rest = 'tags = { site = "a" }\n[rejected]\ntopic = "rejected"'
        connect = Connect(self, self.pipeline("sensors", source + SENSORS + self.target + rest))
        connect.logs("subscribed")
        connect.process.send_signal(signal.SIGHUP)
        connect.logs("SIGHUP: ")
        broker.send("plant/oslo/1", [*BAD, *GOOD])
        connect.until(lambda: connect.metric("rows_total", "sensors") == len(STORED) and len(rejections) >= len(BAD))
        self.assertEqual(self.rows("sensors"), [row | {"city": "oslo", "site": "a"} for row in STORED])
        self.check_rejections(connect, rejections)
        self.assertEqual(connect.stop(), 0)

        # The broker keeps these for the session. Each gets a time of its own, and no earlier message comes again.
        broker.send("plant/bern/1", ['{"value": 1}'] * 100)
        connect.start()
        connect.until(lambda: connect.metric("rows_total", "sensors") >= 100)
        self.assertEqual(len(influxql(URL, self.database, "SELECT value FROM sensors WHERE city = 'bern'")), 100)
        self.assertEqual(connect.metric("received_total", "sensors"), 100)
