"""A small cluster, and further routers for any cluster."""

from typing import Any

from harness.cluster import Cluster
from harness.http_client import is_ready
from harness.ports import unused_address
from harness.processes import wait_until


def add_router(cluster: Any, *flags: str) -> str:
    """Starts a router that creates no databases by itself, and returns its URL."""
    http = unused_address()
    cluster.start(http, "router", "--nodes", cluster.addresses(), "--http", http, "--grpc", unused_address(), *flags)
    wait_until(lambda: cluster.check_alive() or is_ready(http), "the router is ready", log=lambda: cluster.tail(http))
    return f"http://{http}"


def small_cluster(folder: str) -> Any:
    """Starts one node with two shards, and a router that creates databases at their first write."""
    return Cluster(folder, nodes=1, shards=2)  # type: ignore[no-untyped-call]
