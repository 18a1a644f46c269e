"""A router of the previous release ignores tokens, so nodes refuse it once authentication is on.

Needs MERIDIAN_OLD_BIN and MERIDIAN_BIN.
"""

import os
import tempfile
import unittest
from pathlib import Path

from secured import SecuredCluster, wait_until

WRITE = ("POST", "/write?db=a", "cpu value=1")
QUERY = ("GET", "/query?db=a&q=SELECT+*+FROM+cpu", "")
DELETE = ("POST", "/api/v2/delete?bucket=a", '{"start": "1970-01-01T00:00:00Z", "stop": "1971-01-01T00:00:00Z"}')


class OldRouter(unittest.TestCase):
    def test_it_serves_nothing_once_authentication_is_on(self):
        cluster = SecuredCluster(Path(self.enterContext(tempfile.TemporaryDirectory())), routers=2, secure=False)
        self.addCleanup(cluster.stop)
        cluster.launch()
        cluster.cli("db", "create", "a")
        cluster.end("r2")
        new, cluster.binary = cluster.binary, os.environ["MERIDIAN_OLD_BIN"]
        http, grpc = cluster.routers["r2"]
        cluster.start("r2", "router", "--nodes", cluster.nodes["n1"][0], "--http", http, "--grpc", grpc)
        cluster.binary = new
        cluster.wait_for("r2")
        for request in [WRITE, QUERY, DELETE]:
            self.assertIn(cluster.request("", *request, "r2").status, (200, 204))

        cluster.create_token("root", "--admin")
        self.assertIn("accepts plaintext", cluster.attempt_as("root", "auth", "enable").stderr)
        wait_until(lambda: cluster.request("", *WRITE, "r2").status != 204, "the old router is refused", 10)
        for request in [WRITE, QUERY, DELETE]:
            self.assertIn("nodes serve only routers of 0.3", cluster.request("", *request, "r2").text)
        self.assertEqual(cluster.request("root", *WRITE).status, 204)


if __name__ == "__main__":
    unittest.main()
