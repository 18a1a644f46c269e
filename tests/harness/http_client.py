"""Writes and InfluxQL over HTTP, for Meridian and InfluxDB alike, and further routers for a cluster."""

import json
import time
import urllib.error
import urllib.parse
import urllib.request
from typing import Any

from cluster import READY_SECONDS, Cluster, free_port


def post(url: str, body: str, method: str = "POST", **parameters: str) -> tuple[int, str]:
    """Returns the status and the text of the answer."""
    request = urllib.request.Request(f"{url}?{urllib.parse.urlencode(parameters)}", body.encode(), method=method)
    try:
        with urllib.request.urlopen(request, timeout=90) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def query(server: str, statement: str, **parameters: str) -> Any:
    """Returns the result of the last statement that has run. It has an `error` if that was refused."""
    status, text = post(f"{server}/query", urllib.parse.urlencode({"q": statement}), epoch="s", **parameters)
    if status not in (200, 400):
        raise AssertionError(f"{statement}: {status} {text}")
    answer = json.loads(text)
    return answer.get("results", [answer])[-1]


def add_router(cluster: Any, *flags: str) -> str:
    """Starts a router that creates no databases by itself, and returns its URL."""
    http = unused_address()
    cluster.start(http, "router", "--nodes", cluster.addresses(), "--http", http, "--grpc", unused_address(), *flags)
    deadline = time.monotonic() + READY_SECONDS
    while time.monotonic() < deadline:
        try:
            with urllib.request.urlopen(f"http://{http}/ready", timeout=5):
                return f"http://{http}"
        except OSError:
            cluster.check_alive()
            time.sleep(0.1)
    raise AssertionError(f"the router is not ready: {cluster.tail(http)}")


def small_cluster(folder: str) -> Any:
    """Starts one node with two shards, and a router that creates databases at their first write."""
    return Cluster(folder, nodes=1, shards=2)  # type: ignore[no-untyped-call]


def unused_address() -> str:
    return f"127.0.0.1:{free_port()}"
