"""Routers and Writers of earlier releases. Those of 0.2 know neither tokens nor that shards forget series.

Needs MERIDIAN_BIN, the previous release in MERIDIAN_OLD_BIN, 0.3 in MERIDIAN_0_3_BIN, and 0.2 in MERIDIAN_0_2_BIN.
"""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.pods import NOW, PodCase, pods
from harness.processes import wait_until
from harness.secured import SecuredCluster

pytestmark = pytest.mark.slow

WRITE = ("POST", "/write?db=a", "cpu value=1")
QUERY = ("GET", "/query?db=a&q=SELECT+*+FROM+cpu", "")
DELETE = ("POST", "/api/v2/delete?bucket=a", '{"start": "1970-01-01T00:00:00Z", "stop": "1971-01-01T00:00:00Z"}')


def downgrade(cluster, router, binary):
    cluster.end(router)
    new, cluster.binary = cluster.binary, binary
    http, grpc = cluster.routers[router]
    cluster.start(router, "router", "--nodes", cluster.nodes["n1"][0], "--http", http, "--grpc", grpc)
    cluster.binary = new
    cluster.wait_for(router)


class OldRelease:
    """Tests for each release. `binary` is the path of its binary."""

    def test_its_stale_series_numbers_lose_and_misplace_nothing(self):
        cluster = self.pod_cluster(nodes=3)
        cluster.expect("db create plant")
        downgrade(cluster, "r1", self.binary)
        kept = []
        for generation in range(4):
            at = NOW + generation
            # New series come first, and would get the numbers of the forgotten ones if those were reused.
            born = pods(f"app{generation}", 200, at)
            cluster.put(born)
            steady = pods("steady", 200, at)
            returning = pods("job", 200, at)
            mixed = [row for pair in zip(steady, returning, strict=True) for row in pair]
            # Small requests share frames. In a large one, the later of two values must win.
            with ThreadPoolExecutor(8) as pool:
                list(pool.map(cluster.put, [[row] for row in mixed[:40]]))
            cluster.put([(pod, at, -1) for pod, _, _ in mixed[40:]] + mixed[40:])
            kept += born + steady
            self.assert_rows(cluster, kept + returning)

            cluster.execute("DELETE FROM pod WHERE app = 'job'")
            cluster.wait_for_series(3 * len({pod for pod, _, _ in kept}))
            if generation == 1:
                for node in cluster.nodes:
                    cluster.restart(node)
        self.assert_rows(cluster, kept)

    def test_the_stale_numbers_of_its_writer_lose_and_misplace_nothing(self):
        cluster = self.pod_cluster(nodes=3)
        cluster.expect("db create plant")
        command = [self.binary + "-pipe", cluster.routers["r1"][1], "plant"]
        writer = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.addCleanup(writer.communicate, timeout=60)
        kept = []
        for generation in range(4):
            at = NOW + generation
            staying = pods(f"app{generation}", 200, at) + pods("steady", 200, at)
            returning = pods("job", 200, at)
            # Several frames are under way at once, and the last value of each row must win.
            rows = [(pod, at, -turn) for turn in range(100) for pod, _, _ in staying + returning] + staying + returning
            lines = "".join(f"{pod.split('-')[0]} {pod} {at} {value}\n" for pod, _, value in rows)
            print(lines, file=writer.stdin, flush=True)
            self.assertEqual(writer.stdout.readline(), f"stored: {len(rows)}, refused: [], unknown: []\n")
            kept += staying
            self.assert_rows(cluster, kept + returning)

            cluster.execute("DELETE FROM pod WHERE app = 'job'")
            cluster.wait_for_series(3 * len({pod for pod, _, _ in kept}))
            if generation == 1:
                downgrade(cluster, "r1", self.binary)

    def enable_authentication(self):
        """Returns a cluster whose router `r2` is an old one, and has served everybody until now."""
        cluster = SecuredCluster(self.folder, routers=2, secure=False)
        self.addCleanup(cluster.stop)
        cluster.launch()
        cluster.cli("db", "create", "a")
        downgrade(cluster, "r2", self.binary)
        for request in [WRITE, QUERY, DELETE]:
            self.assertIn(cluster.request("", *request, "r2").status, (200, 204))

        cluster.create_token("root", "--admin")
        self.assertIn("accepts plaintext", cluster.attempt_as("root", "auth", "enable").stderr)
        wait_until(lambda: cluster.request("", *WRITE, "r2").status != 204, "the old router refuses", 10)
        return cluster


class PreviousRelease(OldRelease, PodCase):
    @property
    def binary(self):
        return os.environ["MERIDIAN_OLD_BIN"]

    def test_it_checks_tokens_once_authentication_is_on(self):
        cluster = self.enable_authentication()
        for request in [WRITE, QUERY, DELETE]:
            self.assertEqual(cluster.request("", *request, "r2").status, 401)
            self.assertIn(cluster.request("root", *request, "r2").status, (200, 204))


class Release03(PreviousRelease):
    @property
    def binary(self):
        return os.environ["MERIDIAN_0_3_BIN"]


class Release02(OldRelease, PodCase):
    @property
    def binary(self):
        return os.environ["MERIDIAN_0_2_BIN"]

    def test_it_serves_nothing_once_authentication_is_on(self):
        cluster = self.enable_authentication()
        for request in [WRITE, QUERY, DELETE]:
            self.assertIn("nodes serve only routers of 0.3", cluster.request("", *request, "r2").text)
        self.assertEqual(cluster.request("root", *WRITE).status, 204)
