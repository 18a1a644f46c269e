"""Node-RED with its nodes for InfluxDB, unchanged: writes, batches and queries in each of their three modes.

Needs MERIDIAN_URL, and Node-RED with those nodes on NODE_PATH.
"""

import json
import os
import subprocess
import tempfile
import unittest
import urllib.parse
from pathlib import Path

import httpx
import pytest

from harness.ports import free_port
from harness.processes import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("dev_server"), pytest.mark.tools("node_red")]

URL = os.environ["MERIDIAN_URL"]
DATABASE = "node_red"
MODES = ["1.x", "1.8-flux", "2.0"]
BASE = 1_767_225_600


def flows():
    """Each node for InfluxDB gets the JSON of a POST to /MODE/KIND as its message, and the answer has its outcome."""
    address = urllib.parse.urlsplit(URL)
    server = {"hostname": address.hostname, "port": address.port, "database": DATABASE, "url": URL}
    target = {"database": DATABASE, "bucket": DATABASE, "org": "any", "precision": "s", "precisionV18FluxV20": "s"}
    spread = "return {...msg, ...msg.payload}"
    failure = "return {...msg, statusCode: 500, payload: msg.error.message}"
    configs = [{"id": f"{mode}/server", "type": "influxdb", "influxdbVersion": mode, **server} for mode in MODES]
    nodes = [
        {"id": "answer", "type": "http response"},
        {"id": "catch", "type": "catch", "wires": [["failure"]]},
        {"id": "failure", "type": "function", "func": failure, "wires": [["answer"]]},
    ]
    for mode in MODES:
        for kind in ["out", "batch", "in"]:
            name = f"{mode}/{kind}"
            nodes += [
                {"id": f"{name}/post", "type": "http in", "method": "post", "url": name, "wires": [[f"{name}/spread"]]},
                {"id": f"{name}/spread", "type": "function", "func": spread, "wires": [[name]]},
                {"id": name, "type": f"influxdb {kind}", "influxdb": f"{mode}/server", "wires": [["answer"]], **target},
            ]
            if kind != "in":
                nodes.append({"id": f"{name}/done", "type": "complete", "scope": [name], "wires": [["answer"]]})
    # Node-RED takes a node without a position for a configuration.
    return [{"id": "flow", "type": "tab"}, *configs, *({"z": "flow", "x": 0, "y": 0} | node for node in nodes)]


class NodeRed(unittest.TestCase):
    def setUp(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        port = free_port()
        settings = {
            "uiHost": "127.0.0.1",
            "uiPort": port,
            "httpAdminRoot": False,
            "credentialSecret": False,
            "telemetry": {"enabled": False, "updateNotification": False},
            "externalModules": {"autoInstall": False},
            "flowFile": "flows.json",
            "logging": {"console": {"level": "warn"}},
        }
        (folder / "settings.js").write_text(f"module.exports = {json.dumps(settings)}")
        (folder / "flows.json").write_text(json.dumps(flows()))
        credentials = {f"{mode}/server": {"username": "any", "password": "unused", "token": "unused"} for mode in MODES}
        (folder / "flows_cred.json").write_text(json.dumps(credentials))
        program = Path(os.environ["NODE_PATH"], "node-red/red.js")
        command = ["node", program, "--userDir", folder, "--settings", folder / "settings.js"]
        process = self.enterContext(subprocess.Popen(command, stdin=subprocess.DEVNULL))
        self.addCleanup(process.kill)
        self.client = self.enterContext(httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=60, trust_env=False))
        self.client.post(f"{URL}/query", data={"q": f"CREATE DATABASE {DATABASE}"}).raise_for_status()
        wait_until(self.has_started, "Node-RED runs its flows")

    def has_started(self):
        try:
            return self.client.post("/1.x/in", json={"query": "SHOW DATABASES"}).is_success
        except httpx.ConnectError:
            return False

    def send(self, path, **message):
        answer = self.client.post(path, json=message)
        self.assertTrue(answer.is_success, f"{path}: {answer.text}")
        return answer.json()

    def test_each_mode_writes_and_reads(self):
        for number, mode in enumerate(MODES):
            with self.subTest(mode):
                name, tags = f"mode{number}", {"room": "a b"}
                self.send(f"/{mode}/out", measurement=name, payload=[{"level": 1.5, "time": BASE}, tags])
                point = {"measurement": name, "tags": tags, "fields": {"level": 2.5}, "timestamp": BASE + 1}
                self.send(f"/{mode}/batch", payload=[point])
                flux = f'from(bucket: "{DATABASE}") |> range(start: 0) |> filter(fn: (r) => r._measurement == "{name}")'
                query, column = (f"SELECT * FROM {name}", "level") if mode == "1.x" else (flux, "_value")
                rows = self.send(f"/{mode}/in", query=query)
                self.assertEqual([(row["room"], row[column]) for row in rows], [("a b", 1.5), ("a b", 2.5)])
