"""Runs the files of deploy/examples/iot as its README says, at free ports. FORECAST_PYTHON has its requirements."""

import json
import os
import statistics
import subprocess
import unittest
import urllib.error
import urllib.parse
import urllib.request
from collections import defaultdict
from datetime import datetime
from math import pi, sin

from harness.pipelines import WAIT_SECONDS, Connect, Kafka, Mosquitto, PipelineTest, influxql, until
from harness.ports import free_port, listens
from harness.settings import REPOSITORY

EXAMPLE = REPOSITORY / "deploy/examples/iot"
MERIDIAN = os.environ["MERIDIAN_BIN"]
PYTHON = os.environ["FORECAST_PYTHON"]
REGIONS = ["oslo", "rome", "tokyo"]
MEANS = {"mine": 12, "factory": 21}
HOURS = 72
# Each sensor has one impossible reading.
ROWS = 2 * (6 * HOURS - 1)
HOUR_NS = 3_600 * 10**9


class Site:
    """A `meridian dev` with the database `plant`."""

    def __init__(self, test, name, regions):
        self.test, self.http_port, self.grpc = test, free_port(), f"127.0.0.1:{free_port()}"
        self.url = f"http://127.0.0.1:{self.http_port}"
        self.command = [MERIDIAN, "dev", "--data", name, "--regions", ",".join(regions)]
        self.command += ["--http", f"127.0.0.1:{self.http_port}", "--grpc", self.grpc]
        self.start()
        self.meridian("db", "create", "plant")

    def start(self):
        self.process = self.test.start(*self.command)
        until(lambda: listens(self.http_port), self.test.logs)
        self.meridian("db", "list")

    def meridian(self, *arguments):
        return subprocess.check_output([MERIDIAN, *arguments, "--server", self.grpc, "--timeout=2m"], text=True)

    def rows(self, text):
        """Asks again while the cluster is unavailable, as during an election."""

        def answer():
            try:
                return [influxql(self.url, "plant", text)]
            except urllib.error.HTTPError as error:
                if error.code not in (503, 504):
                    raise
                print(f"{text}: {error.code} {error.read().decode()}", flush=True)
                return None

        return until(answer, self.test.logs)[0]


class Example(PipelineTest):
    def start(self, *command):
        with (self.folder / "processes.log").open("ab") as log:
            process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def logs(self):
        files = [self.folder / "processes.log", *self.folder.glob("connect_*")]
        return "\n".join(file.read_text()[-3000:] for file in files)

    def setUp(self):
        super().setUp()
        self.kafka, self.mqtt = Kafka(only_mock=True), Mosquitto(self)
        self.central, self.edge = Site(self, "central", REGIONS), Site(self, "edge", ["mine"])
        self.broker = self.kafka.address.split(",")[0]
        for topic in ["sensor-data", "sensor-data-rejected", "sensor-hourly"]:
            self.kafka.mock.list_topics(topic, timeout=30)
        for file in [*EXAMPLE.glob("*.toml"), EXAMPLE / "mosquitto.conf"]:
            text = file.read_text().replace("1883", str(self.mqtt.port))
            text = text.replace("127.0.0.1:9092", self.broker).replace("127.0.0.1:7171", self.central.grpc)
            (self.folder / file.name).write_text(text)
        # The broker restarts with the file of the example.
        self.mqtt.kill()
        self.mqtt.start()
        form = urllib.parse.urlencode({"q": (EXAMPLE / "rollup.sql").read_text()}).encode()
        with urllib.request.urlopen(f"{self.central.url}/query", form, timeout=WAIT_SECONDS) as answer:
            self.assertEqual(json.load(answer)["results"], [{"statement_id": 0}, {"statement_id": 1}])
        self.connect("edge", self.edge).logs("subscribed")
        self.connect("central", self.central)

    def connect(self, name, site):
        files = map(str, self.folder.glob(f"{name}-*.toml"))
        return Connect(self, *files, "--state", str(self.folder / f"{name}-state"), "--server", site.grpc)

    def test_from_sensors_to_forecasts(self):
        rejected = self.mqtt.listen("rejected")
        addresses = ["--mqtt", f"127.0.0.1:{self.mqtt.port}", "--kafka", self.broker]
        subprocess.run([PYTHON, EXAMPLE / "sensors.py", *addresses], check=True, timeout=WAIT_SECONDS)

        rows = self.stored(ROWS)
        anomalies = sorted((row["site"], row["location"], row["value"]) for row in rows if row["anomaly"])
        self.assertEqual(anomalies, [("central", "factory", 65), ("edge", "mine", 65)])
        for messages in [lambda: rejected, lambda: self.kafka.read("sensor-data-rejected")]:
            [message] = until(messages, self.logs)
            self.assertRegex(json.dumps(message), r"(?=.*999)(?=.*range)")
        self.check_regions()
        self.check_means(rows)
        self.check_forecasts(max(row["time"] for row in rows) // HOUR_NS)

        self.central.process.terminate()
        self.central.process.wait(WAIT_SECONDS)
        late = datetime.fromtimestamp(rows[300]["time"] // 10**9 + 1).astimezone().isoformat()
        self.mqtt.send("plant/mine/temperature", [json.dumps({"timestamp": late, "value": 30, "quality": 98})])
        until(lambda: self.edge.rows("SELECT value FROM sensors WHERE value = 30"), self.logs)
        self.central.start()
        self.check_means(self.stored(ROWS + 1))

    def stored(self, count):
        until(lambda: len(self.central.rows("SELECT value FROM sensors")) == count, self.logs)
        return self.central.rows("SELECT * FROM sensors")

    def check_regions(self):
        status = json.loads(self.central.meridian("cluster", "status", "--json"))
        regions = {node["id"]: node["region"] for node in status["nodes"]}
        found = {tuple(sorted(regions[copy["node"]] for copy in group["replicas"])) for group in status["groups"]}
        self.assertEqual(found, {tuple(REGIONS)})

    def check_means(self, rows):
        """Rollup and topic end with the means of these rows, without their anomalies."""
        hours = defaultdict(list)
        for row in rows:
            if not row["anomaly"]:
                hours[row["location"], row["time"] // HOUR_NS].append(row["value"])
        expected = {key: statistics.fmean(values) for key, values in hours.items()}
        self.assertEqual(len(expected), 2 * HOURS)

        def agrees(found):
            return found.keys() == expected.keys() and all(abs(found[key] - expected[key]) < 1e-9 for key in found)

        def rolled_up():
            means = self.central.rows("SELECT * FROM year.sensors")
            return {(row["location"], row["time"] // HOUR_NS): row["value"] for row in means}

        def published():
            means = self.kafka.read("sensor-hourly")
            return {(row["location"], hour_of(row["time"])): row["value"] for row in means}

        until(lambda: agrees(rolled_up()), self.logs)
        until(lambda: agrees(published()), self.logs)

    def check_forecasts(self, last_hour):
        """The forecasts continue the daily cycle of sensors.py."""
        self.start(PYTHON, EXAMPLE / "forecast.py", "--url", self.central.url, "--every", "1")
        until(lambda: len(self.central.rows("SELECT value FROM year.forecast")) >= 12, self.logs)
        rows = self.central.rows("SELECT * FROM year.forecast")
        expected = [(location, last_hour + step) for location in sorted(MEANS) for step in range(1, 7)]
        self.assertEqual(sorted((row["location"], row["time"] // HOUR_NS) for row in rows), expected)
        for row in rows:
            # The readings of an hour are from minute 0 to minute 50.
            truth = MEANS[row["location"]] + 5 * sin(2 * pi * (row["time"] / HOUR_NS + 25 / 60) / 24)
            self.assertAlmostEqual(row["value"], truth, delta=0.6)
            self.assertTrue(row["low"] < row["value"] < row["high"], row)


def hour_of(text):
    return int(datetime.fromisoformat(text).timestamp()) // 3_600


if __name__ == "__main__":
    unittest.main()
