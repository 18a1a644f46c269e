"""Dashboards and alerts fit what the product serves: a Prometheus that reads a live cluster has data for every panel."""

from __future__ import annotations

import json
import re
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

from harness.dev import dev_server
from harness.http_client import is_ready
from harness.monitoring import FILES, expressions, meridian, node_addresses, panels, write_and_read
from harness.ports import unused_address
from harness.processes import running
from harness.prometheus_peers import prometheus_server, scrape_config
from harness.settings import BINARY

# Rows of a dashboard that fit on a screen and a half. Grafana's rows have 38 pixels.
ROWS_MAX = 36
# Alerts that the machine of the test may set off: its disk is nearly full, or slow.
OF_THE_MACHINE = {"MeridianDiskFullSoon", "MeridianDiskNearlyFull", "MeridianWritesSlow"}
# Metrics that have samples only with TLS, which the cluster of this test lacks.
OF_TLS = {"meridian_certificate_expiry_timestamp_seconds", "meridian_certificate_lifetime_seconds"}


class Prometheus:
    """The HTTP interface of a Prometheus."""

    def __init__(self, url: str) -> None:
        self.url = url

    def get(self, path: str, **parameters: str) -> Any:
        """Returns the data of an answer."""
        url = f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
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
    """Starts a cluster with a cold store and a pipeline, and a Prometheus that has seen them at work for some seconds."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (folder / "cold").mkdir()
        dev = stack.enter_context(dev_server(folder / "data", flags=[f"--cold-store={folder}/cold"]))
        write_and_read(dev.http, dev.grpc)
        meridian(dev.grpc, "db", "create", "copy", "--cold-after=30d")
        (folder / "copy.toml").write_text('from.changes.database = "demo"\nto.meridian.database = "copy"\n')
        connect = unused_address()
        copy = [BINARY, "connect", "copy.toml", "--state", str(folder), "--server", dev.grpc, "--http", connect]
        stack.enter_context(running(copy, folder / "connect.log", lambda: is_ready(connect)))
        config = scrape_config("1s", nodes=node_addresses(dev.grpc), routers=[dev.http], connect=[connect])
        config["global"]["evaluation_interval"] = "1s"
        config["rule_files"] = [str(FILES / "alerts.yaml")]
        prometheus = Prometheus(stack.enter_context(prometheus_server(folder / "prometheus", config)).url)
        seen = "count(sum_over_time(up[1m]) >= 3) == 5"
        end = time.monotonic() + 20
        while prometheus.fault(seen) and time.monotonic() < end:
            write_and_read(dev.http, dev.grpc)
            time.sleep(0.3)
        yield prometheus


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
