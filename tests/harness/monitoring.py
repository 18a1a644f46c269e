"""The dashboards that ship with the chart, and the work that gives their panels data."""

import json
import subprocess
import urllib.request
from typing import Any

from harness.settings import BINARY, REPOSITORY

FILES = REPOSITORY / "deploy/helm/meridian/files"
# Values that Grafana would put in the place of the variables.
VARIABLES = {"$cluster": ".*", "$group": "s1", "$__rate_interval": "1m"}


def expressions() -> list[tuple[str, str]]:
    """Returns the expressions of all panels, with values in the place of variables."""
    found = [(name, target["expr"]) for name, panel in panels() for target in panel["targets"]]
    for variable, value in VARIABLES.items():
        found = [(name, expression.replace(variable, value)) for name, expression in found]
    return found


def panels() -> list[tuple[str, dict[str, Any]]]:
    """Returns all panels, each with a name for people."""
    boards = [(file.stem, json.loads(file.read_text())) for file in sorted((FILES / "dashboards").glob("*.json"))]
    return [(f"{name}, {panel['title']}", panel) for name, board in boards for panel in board["panels"]]


def node_addresses(grpc: str) -> list[str]:
    """Returns the HTTP addresses of the nodes."""
    return [node["http_address"] for node in json.loads(meridian(grpc, "cluster", "status", "--json"))["nodes"]]


def write_and_read(http: str, grpc: str) -> None:
    """Writes some points to the database `demo`, and reads them."""
    lines = "\n".join(f"cpu,host=h{host} usage={host}" for host in range(20))
    urllib.request.urlopen(f"http://{http}/api/v2/write?bucket=demo", lines.encode(), timeout=30).close()
    meridian(grpc, "query", "cpu", "--db", "demo")


def meridian(grpc: str, *arguments: str) -> str:
    """Runs a command that must succeed, and returns what it printed."""
    command = [BINARY, *arguments, "--server", grpc]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=30).stdout
