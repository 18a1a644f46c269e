"""Three nodes and two routers under load go through the migration and the CA rotation of docs/operating/security.md.

No write may fail after its retries, every one must be there, and the rotation restarts nothing.
"""

import http.client
import json
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.processes import wait_until
from harness.secured import SecuredCluster

pytestmark = pytest.mark.slow

WRITERS, LINES = 3, 200
RETRY_SECONDS = 30


class Securing(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.cluster = SecuredCluster(self.folder, nodes=3, routers=2, secure=False)
        self.addCleanup(self.cluster.stop)
        self.cluster.launch()
        self.names = [*self.cluster.nodes, *self.cluster.routers]
        self.token, self.batches, self.ended = "", [0] * WRITERS, threading.Event()

    def write(self, writer):
        while not self.ended.wait(0.05):
            batch = self.batches[writer]
            body = "".join(f"m,writer=w{writer},host=h{host} v=1 {batch}\n" for host in range(LINES))
            deadline, attempt = time.monotonic() + RETRY_SECONDS, batch
            while not self.is_written(body, f"r{attempt % 2 + 1}"):
                self.assertLess(time.monotonic(), deadline, "a write was not acknowledged")
                attempt += 1
                time.sleep(0.05)
            self.batches[writer] += 1

    def is_written(self, body, router):
        try:
            answer = self.cluster.request(self.token, "POST", "/api/v2/write?bucket=load", body, router)
        except (OSError, http.client.HTTPException):
            return False
        # Clients retry nothing else.
        self.assertIn(answer.status, (204, 429, 503, 504), answer.text)
        return answer.status == 204

    def let_writes_pass(self):
        before = list(self.batches)
        for writer in self.writers:
            if writer.done():
                writer.result()
        wait_until(lambda: all(now > then + 3 for now, then in zip(self.batches, before, strict=True)), "writes pass")

    def restart_all(self, *flags):
        for name in self.names:
            self.cluster.restart(name, "--certs", str(self.folder / name), *flags)
            self.let_writes_pass()

    def unsecured(self):
        clients = json.loads(self.cluster.cli("auth", "status", "--json"))["clients"]
        return [(client["address"], client["without_tls"], client["without_token"]) for client in clients]

    def migrate(self):
        cluster = self.cluster
        self.restart_all("--plaintext", "cluster,clients")
        self.restart_all("--plaintext", "clients")
        self.assertEqual([address for address, _, _ in self.unsecured()], ["127.0.0.1"])
        cluster.ca_cert = self.folder / "ca/ca.crt"
        self.assertEqual(cluster.attempt_as("", "auth", "enable").returncode, 5)
        cluster.create_token("root", "--admin")
        cluster.create_token("agent", "--write", "load")
        self.token = "agent"
        self.let_writes_pass()
        counted = self.unsecured()
        self.let_writes_pass()
        self.assertEqual(self.unsecured(), counted)
        enabled = cluster.attempt_as("root", "auth", "enable")
        self.assertIn("agent", enabled.stdout)
        self.assertNotIn("warning", enabled.stderr)
        self.restart_all()
        for router in cluster.routers:
            self.assertEqual(cluster.request("", "POST", "/write?db=load", "m v=1", router).status, 401)

    def change_folders(self, change):
        """Changes each folder, and waits until its process has taken that."""
        before = {name: self.reloads(name) for name in self.names}
        for name in self.names:
            change(name)
        wait_until(lambda: all(self.reloads(name) > before[name] for name in self.names), "all have reloaded", 40)
        self.let_writes_pass()

    def reloads(self, name):
        return (self.folder / f"{name}.log").read_text().count("the certificates are reloaded")

    def rotate(self):
        cluster = self.cluster
        processes = dict(cluster.processes)
        cluster.cli("cert", "create-ca", "--out", "new-ca")
        old, new = ((self.folder / ca / "ca.crt").read_text() for ca in ["ca", "new-ca"])
        (self.folder / "both.crt").write_text(old + new)
        cluster.ca_cert = self.folder / "both.crt"
        self.change_folders(lambda name: (self.folder / name / "ca.crt").write_text(old + new))
        self.change_folders(lambda name: cluster.issue(name, "new-ca"))
        old_admin = self.enterContext(cluster.channel(cluster.routers["r1"][1], "admin", cluster.ca_cert))
        list_tokens = old_admin.unary_unary("/meridian.v1.Admin/ListTokens")
        self.assertIn(b"agent", list_tokens(b"", timeout=30))
        self.change_folders(lambda name: (self.folder / name / "ca.crt").write_text(new))
        cluster.ca_cert = self.folder / "new-ca/ca.crt"
        self.assertIsNotNone(list_tokens.future(b"", timeout=30).exception())
        self.let_writes_pass()
        cluster.check_alive()
        self.assertEqual(cluster.processes, processes)

    def test_no_write_is_lost(self):
        cluster = self.cluster
        cluster.cli("db", "create", "load")
        with ThreadPoolExecutor(WRITERS) as pool:
            self.writers = [pool.submit(self.write, writer) for writer in range(WRITERS)]
            try:
                self.migrate()
                self.rotate()
            finally:
                self.ended.set()
        for writer in self.writers:
            writer.result()
        for router in cluster.routers:
            counted = json.loads(cluster.influxql("root", "SELECT count(v) FROM m", "load", router).text)
            self.assertEqual(counted["results"][0]["series"][0]["values"], [[0, sum(self.batches) * LINES]])
        self.assertEqual(cluster.leaks(), [])
