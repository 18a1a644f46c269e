"""Dashboards and alerts fit what the product serves: a Prometheus that reads a live cluster has data for every panel."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any


ROOT = Path(__file__).resolve().parents[2]
FILES = ROOT / "deploy/helm/meridian/files"
MERIDIAN = os.environ.get("MERIDIAN_BIN", str(ROOT / "target/release/meridian"))

# Values that Grafana would put in the place of the variables.
VARIABLES = {"$cluster": ".*", "$group": "s1", "$__rate_interval": "1m"}
# Rows of a dashboard that fit on a screen and a half. Grafana's rows have 38 pixels.
ROWS_MAX = 36
# Alerts that the machine of the test may set off: its disk is nearly full, or slow.
OF_THE_MACHINE = {"MeridianDiskFullSoon", "MeridianDiskNearlyFull", "MeridianWritesSlow"}
# Metrics that have samples only with TLS, which the cluster of this test lacks.
OF_TLS = {"meridian_certificate_expiry_timestamp_seconds", "meridian_certificate_lifetime_seconds"}


@contextmanager
def running(command: list[str], ready: str, log: Path) -> Iterator[None]:
    """Starts a program and waits until the address answers with 200. Ends the program afterwards."""
    with log.open("w") as out:
        process = subprocess.Popen(command, stdout=out, stderr=out, stdin=subprocess.DEVNULL, start_new_session=True)
    try:
        end = time.monotonic() + 60
        while not answers(ready):
            if process.poll() is not None or time.monotonic() > end:
                sys.exit(f"FAILED: {ready} does not answer:\n{log.read_text()[-2000:]}")
            time.sleep(0.1)
        yield
    finally:
        process.terminate()
        try:
            process.wait(20)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def answers(url: str) -> bool:
    """True if the address answers with 200."""
    try:
        with urllib.request.urlopen(url, timeout=2):
            return True
    except OSError:
        return False


def free_addresses(count: int) -> list[str]:
    """Returns addresses at which nobody listens."""
    held = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{server.getsockname()[1]}" for server in held]
    for server in held:
        server.close()
    return addresses


class Cluster:
    """A cluster that runs in one process, and its addresses."""

    def __init__(self, http: str, grpc: str) -> None:
        self.http = http
        self.grpc = grpc

    def run(self, *args: str) -> str:
        """Runs a command of `meridian` that must succeed, and returns what it printed."""
        command = [MERIDIAN, *args, "--server", self.grpc]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=30).stdout

    def nodes(self) -> list[str]:
        """Returns the HTTP addresses of the nodes."""
        return [node["http_address"] for node in json.loads(self.run("cluster", "status", "--json"))["nodes"]]

    def use(self) -> None:
        """Writes some points and reads them."""
        lines = "\n".join(f"cpu,host=h{host} usage={host}" for host in range(20))
        urllib.request.urlopen(f"http://{self.http}/api/v2/write?bucket=demo", lines.encode(), timeout=30).close()
        self.run("query", "cpu", "--db", "demo")


class Prometheus:
    """The HTTP interface of a Prometheus."""

    def __init__(self, address: str) -> None:
        self.address = address

    def get(self, path: str, **parameters: str) -> Any:
        """Returns the data of an answer."""
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        with urllib.request.urlopen(url, timeout=10) as answer:
            return json.load(answer)["data"]

    def fault(self, expression: str) -> str | None:
        """Returns the fault of an expression that does not parse or finds nothing."""
        try:
            return None if self.get("query", query=expression)["result"] else "finds nothing"
        except urllib.error.HTTPError as error:
            return str(json.load(error)["error"])


@contextmanager
def monitored_cluster() -> Iterator[Prometheus]:
    """Starts a cluster with a pipeline, and a Prometheus that has seen them at work for some seconds."""
    http, grpc, connect, address = free_addresses(4)
    cluster, prometheus = Cluster(http, grpc), Prometheus(address)
    with tempfile.TemporaryDirectory() as folder, ExitStack() as pipelines:
        dev = [MERIDIAN, "dev", "--data", f"{folder}/data", "--http", http, "--grpc", grpc]
        with running(dev, f"http://{http}/ready", Path(folder, "dev.log")):
            cluster.use()
            cluster.run("db", "create", "copy")
            Path(folder, "copy.toml").write_text('from.changes.database = "demo"\nto.meridian.database = "copy"\n')
            copy = [MERIDIAN, "connect", f"{folder}/copy.toml", "--state", folder, "--server", grpc, "--http", connect]
            pipelines.enter_context(running(copy, f"http://{connect}/ready", Path(folder, "connect.log")))
            jobs = {"nodes": cluster.nodes(), "routers": [http], "connect": [connect]}
            config = {
                "global": {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"},
                "rule_files": [str(FILES / "alerts.yaml")],
                "scrape_configs": [{"job_name": job, "static_configs": [{"targets": jobs[job]}]} for job in jobs],
            }
            # JSON is YAML, too.
            Path(folder, "prometheus.yml").write_text(json.dumps(config))
            command = ["prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/tsdb"]
            command.append(f"--web.listen-address={address}")
            with running(command, f"http://{address}/-/ready", Path(folder, "prometheus.log")):
                seen = "count(sum_over_time(up[1m]) >= 3) == 5"
                end = time.monotonic() + 20
                while prometheus.fault(seen) and time.monotonic() < end:
                    cluster.use()
                    time.sleep(0.3)
                yield prometheus


def panels() -> list[tuple[str, dict[str, Any]]]:
    """Returns all panels, each with a name for people."""
    boards = [(file.stem, json.loads(file.read_text())) for file in sorted((FILES / "dashboards").glob("*.json"))]
    return [(f"{name}, {panel['title']}", panel) for name, board in boards for panel in board["panels"]]


def expressions() -> list[tuple[str, str]]:
    """Returns the expressions of all panels, with values in the place of variables."""
    found = [(name, target["expr"]) for name, panel in panels() for target in panel["targets"]]
    for variable, value in VARIABLES.items():
        found = [(name, expression.replace(variable, value)) for name, expression in found]
    return found


def check_names(prometheus: Prometheus) -> list[str]:
    """Returns the metrics that dashboards or alerts name, and that no process serves."""
    text = "\n".join([(FILES / "alerts.yaml").read_text(), *(expression for _, expression in expressions())])
    named = set(re.findall(r"\b(?:meridian|process)_\w+", text))
    return sorted(named - OF_TLS - set(prometheus.get("label/__name__/values")))


def check_alerts(prometheus: Prometheus) -> list[str]:
    """Returns the alerts that cannot be computed, and those that a healthy cluster sets off."""
    rules = [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
    faults = [f"{rule['name']}: {rule.get('lastError')}" for rule in rules if rule["health"] != "ok"]
    active = [rule["name"] for rule in rules if rule["state"] != "inactive" and rule["name"] not in OF_THE_MACHINE]
    return faults + active


def check_layout() -> list[str]:
    """Returns panels without a unit, with another datasource, or too far down."""
    faults = []
    for name, panel in panels():
        place = panel["gridPos"]
        if panel["datasource"]["uid"] != "meridian-prometheus":
            faults.append(f"{name}: has another datasource")
        if "unit" not in panel["fieldConfig"]["defaults"]:
            faults.append(f"{name}: has no unit")
        if place["y"] + place["h"] > ROWS_MAX:
            faults.append(f"{name}: ends at row {place['y'] + place['h']}")
    return faults


def main() -> int:
    """Runs all checks, and returns the exit code."""
    asked = expressions()
    with monitored_cluster() as prometheus:
        faults = [(name, prometheus.fault(expression)) for name, expression in asked]
        results = {
            f"{len(asked)} expressions of dashboards find data": [f"{name}: {why}" for name, why in faults if why],
            "every metric in dashboards and alerts is served by a router, a node or a pipeline": check_names(
                prometheus
            ),
            "a healthy cluster sets off no alert": check_alerts(prometheus),
            "every panel has a unit and the datasource that we provision, on a screen and a half": check_layout(),
        }
    for what, found in results.items():
        print("\n".join([f"FAILED: {what}", *found]) if found else f"ok: {what}")
    return 1 if any(results.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
