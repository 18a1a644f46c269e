"""Every node of a cluster under load is exchanged for the new release, back, and for the new one again; then the cluster is upgraded.

No write may fail after its repetitions, none may take a second, and all must be there. Needs MERIDIAN_OLD_BIN and MERIDIAN_BIN, binaries of
two releases that follow each other, and that of 0.2 in MERIDIAN_0_2_BIN:

    MERIDIAN_0_2_BIN=... MERIDIAN_0_3_BIN=... MERIDIAN_OLD_BIN=... MERIDIAN_BIN=... tests/run upgrade
"""

import http.client
import json
import os
import sys
import tempfile
import threading
import time
import unittest
import urllib.request
from datetime import UTC, datetime
from pathlib import Path

import pytest

from harness.cluster import Cluster
from harness.http_client import post
from harness.ports import free_port
from harness.processes import wait_until
from harness.routers import add_router

pytestmark = pytest.mark.slow

BUCKET = "upgrade"
WRITERS, LINES = 4, 2_000
# Seconds in which it is found out how much the cluster takes at most.
PEAK_SECONDS = 6
READY_SECONDS = 60
SLOWEST_SECONDS = 1.0
BASE = 1_790_000_000
EMPTY_SNAPPY_BLOCK = b"\0"


class Writer(threading.Thread):
    """Sends one batch after the other, each again until it is acknowledged."""

    def __init__(self, number, routers, every):
        super().__init__()
        self.number, self.routers, self.every = number, routers, every
        self.took, self.tries, self.ended = [], 0, threading.Event()

    def run(self):
        begin = time.monotonic()
        while not self.ended.is_set():
            self.send(self.body(len(self.took)))
            time.sleep(max(0, begin + self.every * len(self.took) - time.monotonic()))

    def send_batches(self, count):
        for batch in range(count):
            self.send(self.body(batch))

    def body(self, batch):
        first = BASE + batch * LINES // 20
        return "".join(
            f"cpu,host=h{i % 20},writer=w{self.number} value={batch}i {first + i // 20}\n" for i in range(LINES)
        ).encode()

    def send(self, body):
        began = time.monotonic()
        while time.monotonic() < began + 30:
            router = self.routers[self.tries % len(self.routers)]
            connection = http.client.HTTPConnection(router, timeout=5)
            try:
                connection.request("POST", f"/api/v2/write?bucket={BUCKET}&precision=s", body)
                answer = connection.getresponse()
                if answer.status == 204:
                    self.took.append(time.monotonic() - began)
                    return
                print(f"  {router}: {answer.status} {answer.read()[:200]}", file=sys.stderr)
            except OSError as error:
                print(f"  {router}: {error}", file=sys.stderr)
            finally:
                connection.close()
            self.tries += 1
            time.sleep(0.02)
        raise AssertionError("a write was not acknowledged in 30 s")


class UpgradeCase(unittest.TestCase):
    """Begins a cluster with the binary that the variable `OLD` names."""

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.old, self.new = os.environ[self.OLD], os.environ["MERIDIAN_BIN"]
        os.environ["MERIDIAN_BIN"] = self.old
        self.addCleanup(os.environ.update, MERIDIAN_BIN=self.new)
        self.folder = Path(folder.name)
        self.cluster = self.start_cluster(folder.name)
        self.addCleanup(self.cluster.stop)
        self.routers = [self.cluster.http]
        self.batches = 0

    def start_cluster(self, folder):
        return Cluster(folder)

    def write(self, every, number=0):
        writers = [Writer(number + i, self.routers, every) for i in range(WRITERS)]
        for writer in writers:
            writer.start()
        return writers

    def end(self, writers):
        for writer in writers:
            writer.ended.set()
        for writer in writers:
            writer.join(60)
            self.assertFalse(writer.is_alive())
        self.batches += sum(len(writer.took) for writer in writers)
        took = sorted(took for writer in writers for took in writer.took)
        print(f"  {len(took)} batches, p50 {took[len(took) // 2]:.3f} s, slowest {took[-1]:.3f} s", file=sys.stderr)
        return took

    def exchange(self, node, binary):
        """As docs/operating/upgrading.md has it."""
        began = time.monotonic()
        self.cluster.binary = binary
        self.cluster.end(f"n{node + 1}", in_order=True)
        self.cluster.start_node(node)
        while True:
            try:
                with urllib.request.urlopen(f"http://127.0.0.1:{self.cluster.ports[node][2]}/ready", timeout=2):
                    break
            except OSError:
                self.cluster.check_alive()
                self.assertLess(time.monotonic(), began + READY_SECONDS, "the node is not ready")
                time.sleep(0.1)
        which = "old" if binary == self.old else "new"
        print(f"  n{node + 1} runs the {which} release after {time.monotonic() - began:.1f} s", file=sys.stderr)

    def functions_of_series(self):
        """Their plans and partial sums have a newer encoding from 0.3 on."""
        query = f"query cpu --db {BUCKET} --where writer=w0 --start {BASE + 100}s --end {BASE + 500}s --every 100s --period 250s"
        ways = [
            "rate --agg sum",
            "mean --agg mean",
            "stddev --top 2",
            "newest --quantile 0.5",
            "deriv --agg max",
            "max",
        ]
        return [self.cluster.meridian(*f"{query} --format csv --function {way}".split()) for way in ways]

    def count(self, database=BUCKET):
        answer = self.cluster.meridian("query", "cpu", "--db", database, "--agg", "count", "--format", "csv")
        return int(answer.split()[-1].split(",")[-1])

    def remote_write_status(self):
        connection = http.client.HTTPConnection(self.cluster.http, timeout=5)
        self.addCleanup(connection.close)
        connection.request("POST", f"/prometheus/{BUCKET}/api/v1/write", EMPTY_SNAPPY_BLOCK)
        return connection.getresponse().status

    def cluster_version(self):
        return json.loads(self.cluster.meridian("cluster", "status", "--json"))["writes"]

    def start_router(self):
        self.cluster.start(
            "router",
            "router",
            "--nodes",
            self.cluster.addresses(),
            "--http",
            self.cluster.http,
            "--grpc",
            self.cluster.grpc,
        )
        self.cluster.wait_ready()

    def check_that_a_new_router_counts_series(self):
        self.cluster.binary = self.new
        router = add_router(self.cluster, "--auto-create-databases")
        self.assertEqual(post(f"{router}/write", 'm,t=a text="x"\nm,t=b on=true', db=BUCKET), (204, ""))
        report = json.loads(post(f"{router}/api/cardinality", "", "GET", db=BUCKET)[1])
        self.assertEqual((report["series"], report["tags"]), (2, [{"measurement": "m", "name": "t", "values": 2}]))


class FormatsOf02(UpgradeCase):
    """A cluster may write the formats of 0.2 under any later release, since only an operator raises its version."""

    OLD = "MERIDIAN_0_2_BIN"

    def test_a_new_router_counts_the_series_of_old_nodes(self):
        self.check_that_a_new_router_counts_series()

    def test_answers_stay_and_metrics_wait_for_the_upgrade(self):
        Writer(0, self.routers, 0).send_batches(6)
        answers = self.functions_of_series()
        self.assertTrue(all(len(answer.splitlines()) > 3 for answer in answers), answers)
        # Only neighbouring releases run side by side.
        for name in list(self.cluster.processes):
            self.cluster.end(name, in_order=True)
        self.cluster.binary = self.new
        for node in range(3):
            self.cluster.start_node(node)
        self.start_router()
        self.assertEqual((self.functions_of_series(), self.remote_write_status()), (answers, 503))
        self.cluster.meridian("cluster", "upgrade", "--yes")
        wait_until(lambda: self.remote_write_status() == 204, "the router takes metrics")
        self.assertEqual(self.functions_of_series(), answers)


class Upgrade(UpgradeCase):
    OLD = "MERIDIAN_OLD_BIN"

    def test_a_new_router_counts_the_series_of_old_nodes(self):
        self.check_that_a_new_router_counts_series()

    def test_nobody_notices_an_upgrade(self):
        peak = self.write(0)
        time.sleep(PEAK_SECONDS)
        took = self.end(peak)
        every = 2 * PEAK_SECONDS * WRITERS / len(took)
        answers = self.functions_of_series()
        self.assertTrue(all(len(answer.splitlines()) > 3 for answer in answers), answers)
        writers = self.write(every, WRITERS)
        for binary in (self.new, self.old, self.new):
            for node in range(3):
                self.exchange(node, binary)
                self.assertEqual(self.functions_of_series(), answers)
        second = f"127.0.0.1:{free_port()}"
        self.cluster.start(
            "second",
            "router",
            "--nodes",
            self.cluster.addresses(),
            "--http",
            second,
            "--grpc",
            f"127.0.0.1:{free_port()}",
        )
        time.sleep(2)
        self.routers.append(second)
        self.cluster.end("router", in_order=True)
        self.start_router()
        self.assertEqual((self.functions_of_series(), self.remote_write_status()), (answers, 204))
        before = self.cluster_version()
        self.cluster.meridian("cluster", "upgrade", "--yes")
        self.assertEqual((before, self.cluster_version()), ("0.5", "0.6"))
        self.cluster.meridian("db", "alter", BUCKET, "--retention", "3650d")
        time.sleep(2)
        took = self.end(writers)
        self.assertEqual((self.functions_of_series(), self.remote_write_status()), (answers, 204))
        self.assertEqual(self.count(), self.batches * LINES)
        self.assertLess(took[-1], SLOWEST_SECONDS)


class UpgradeWithStores(UpgradeCase):
    """All rows are old enough to move into the cold store, and `backup follow` runs all the time."""

    OLD = "MERIDIAN_OLD_BIN"

    def start_cluster(self, folder):
        (self.folder / "cold").mkdir()
        variables = {"MERIDIAN_COLD_STORE": str(self.folder / "cold")}
        return type("TieredCluster", (Cluster,), {"server_variables": variables})(folder)

    def run_line(self, line):
        return self.cluster.meridian(*line.split())

    def follow(self):
        self.cluster.start("follower", *f"backup follow {self.archive} --every 1s --server {self.cluster.grpc}".split())

    def restore_point(self):
        """Returns a time that has a restore point or a backup with all that is acknowledged."""

        def newest():
            self.cluster.check_alive()
            lines = self.run_line(f"backup list {self.archive} --points --json").splitlines()
            return max((datetime.fromisoformat(json.loads(line)["time"]) for line in lines), default=since)

        since = datetime.now(UTC)
        wait_until(lambda: self.archive.exists() and any(self.archive.iterdir()), "the follower has an archive")
        wait_until(lambda: newest() > since, "the follower stores a point")
        return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")

    def test_cold_rows_and_restore_points_outlast_an_upgrade(self):
        self.archive = self.folder / "archive"
        Writer(0, self.routers, 0).send_batches(6)
        self.batches = 6
        answers = self.functions_of_series()
        self.run_line(f"db alter {BUCKET} --cold-after 1d")
        self.run_line("cold sync")
        self.follow()
        before_upgrade = self.restore_point()

        writers = self.write(0.5, number=1)
        for node in range(3):
            self.exchange(node, self.new)
            self.run_line("cold sync")
            self.assertEqual(self.functions_of_series(), answers)
        self.cluster.end("router", in_order=True)
        self.start_router()
        self.cluster.end("follower", in_order=True)
        self.follow()
        self.run_line("cluster upgrade --yes")
        self.run_line("cold sync")
        self.end(writers)
        self.assertEqual((self.cluster_version(), self.count()), ("0.6", self.batches * LINES))
        self.assertGreater(json.loads(self.run_line("cold status --json").splitlines()[0])["cold_files"], 0)

        before_delete = self.restore_point()
        self.assertEqual(post(f"http://{self.cluster.http}/query", "", db=BUCKET, q="DELETE FROM cpu")[0], 200)
        self.assertNotEqual(self.functions_of_series(), answers)
        self.run_line(f"backup undo {self.archive} --db {BUCKET} --at {before_delete}")
        self.assertEqual((self.functions_of_series(), self.count()), (answers, self.batches * LINES))
        self.run_line(f"backup restore {self.archive} --db {BUCKET} --as earlier --at {before_upgrade}")
        self.assertEqual(self.count("earlier"), 6 * LINES)
        self.run_line("cold verify")
        self.run_line(f"backup verify {self.archive}")
