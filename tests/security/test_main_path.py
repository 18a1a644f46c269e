"""The main path of docs/operating/security.md: a cluster with TLS and tokens from its start, and foreign clients."""

import tempfile
import unittest
from pathlib import Path

import influxdb
import influxdb_client
from influxdb_client.client.write_api import SYNCHRONOUS

from harness.http_client import send
from harness.secured import SecuredCluster


class MainPath(unittest.TestCase):
    def test_clients_get_what_their_tokens_allow(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        cluster = SecuredCluster(folder)
        self.addCleanup(cluster.stop)
        cluster.launch()
        address, ca = cluster.routers["r1"][0], str(cluster.ca_cert)
        cluster.cli("db", "create", "metrics")
        agent = cluster.create_token("agent", "--write", "metrics", "--expires", "90d")
        grafana = cluster.create_token("grafana", "--read", "metrics")

        with influxdb_client.InfluxDBClient(f"https://{address}", agent, org="any", ssl_ca_cert=ca) as writer:
            writer.write_api(SYNCHRONOUS).write("metrics", record="cpu value=1 1000000000")
        host, port = address.split(":")
        reader = influxdb.InfluxDBClient(host, port, "anyone", grafana, "metrics", ssl=True, verify_ssl=ca)
        self.addCleanup(reader.close)
        self.assertEqual([point["value"] for point in reader.query("SELECT value FROM cpu").get_points()], [1])

        for token, status, exit_code in [("", 401, 5), ("agent", 403, 5), ("grafana", 200, 0)]:
            self.assertEqual(cluster.influxql(token, "SELECT * FROM cpu", "metrics").status, status)
            self.assertEqual(cluster.attempt_as(token, "query", "cpu", "--db", "metrics").returncode, exit_code)
        plaintext = send(address, None, ("GET", f"/query?q=SHOW+DATABASES&p={grafana}", ""), {})
        self.assertIn("requires TLS", plaintext.text)

        cluster.cli("token", "revoke", "agent")
        self.assertEqual(cluster.request("agent", "POST", "/write?db=metrics", "cpu value=2").status, 401)
        audit = [(line["token"], line["action"], line["object"], line["outcome"]) for line in cluster.audit()]
        self.assertIn(("admin", "revoke token", "agent", "ok"), audit)
        self.assertIn(("agent", "read", "metrics", "refused"), audit)
        self.assertEqual(cluster.leaks(), [])
