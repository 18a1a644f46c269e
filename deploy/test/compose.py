"""The Compose file, run: a replicated cluster that takes writes, is there again after `down` and `up`, and is watched."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import time

from compose_stack import Stack, check_free, meridian, request, until
from podman import ROOT, Podman

HTTP = "http://127.0.0.1:8086"
GRPC = "127.0.0.1:7171"
SERVICES = ("node-1", "node-2", "node-3", "init", "influxdb", "prometheus")
PROMETHEUS = "docker.io/prom/prometheus:v3.5.0"


def build_prometheus(podman: Podman) -> None:
    """Builds an image under the name that the Compose file has, from the program of the Debian package."""
    program = shutil.which("prometheus") or sys.exit("prometheus is not installed")
    context = podman.scratch / "prometheus"
    (context / "etc/prometheus").mkdir(parents=True)
    libraries = subprocess.run(["ldd", program], text=True, capture_output=True, check=False).stdout.split()
    for path in [program, *(word for word in libraries if word.startswith("/"))]:
        subprocess.run(["cp", "--dereference", "--parents", path, str(context)], check=True)
    (context / "Dockerfile").write_text(
        f'FROM scratch\nCOPY . /\nENTRYPOINT ["{program}"]\n'
        'CMD ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]\n'
    )
    podman.run("build", "--tag", PROMETHEUS, str(context))


def write(value: int) -> bool:
    """Writes one row, and returns true if it was acknowledged."""
    return (
        request(f"{HTTP}/api/v2/write?bucket=demo", f"weather,city=seoul degrees={value}i {value}".encode())[0] == 204
    )


def cluster() -> str:
    """Returns the id of the cluster."""
    return str(json.loads(meridian("cluster", "status", "--json", "--server", GRPC))["cluster"])


def rows() -> int:
    """Returns the number of rows that are stored."""
    answer = meridian("query", "weather", "--db", "demo", "--agg", "count", "--format", "json", "--server", GRPC)
    return int(json.loads(answer)["count(degrees)"])


def main() -> None:
    check_free(7171, 7432, 8086, 9090)
    with Podman() as podman:
        podman.build_image()
        build_prometheus(podman)
        stack = Stack(podman, ROOT / "deploy/compose/compose.yaml")
        start = time.monotonic()
        stack("up", "--detach", "--no-build", *SERVICES)
        until("a write is acknowledged", 30, lambda: write(1))
        print(f"ok: a write is acknowledged {time.monotonic() - start:.1f} s after `up`")
        print(meridian("smoke", "--server", GRPC), end="")
        begun = cluster()
        until("init has ended", 60, lambda: stack.exit_code("init") == 0)
        for again in ("up", "down and up"):
            if again != "up":
                stack("down", "--timeout", "60")
            stack("up", "--detach", "--no-build", *SERVICES)
            took = until("the cluster answers", 30, lambda: write(2))
            until("init has ended", 60, lambda: stack.exit_code("init") == 0)
            assert (cluster(), rows()) == (begun, 2), f"{again}: {cluster()} with {rows()} rows"
            print(f"ok: {again}: the same cluster and rows after {took:.1f} s")
        until("all processes are watched", 60, lambda: targets() == {"up": 4})
        groups = json.loads(request("http://127.0.0.1:9090/api/v1/rules")[1])["data"]["groups"]
        assert groups, "no alerts are loaded"
        print(f"ok: Prometheus watches 4 processes, with {sum(len(group['rules']) for group in groups)} alerts")


def targets() -> dict[str, int]:
    """Returns how many processes Prometheus finds in each state."""
    status, body = request("http://127.0.0.1:9090/api/v1/targets")
    active = json.loads(body)["data"]["activeTargets"] if status == 200 else []
    health = [target["health"] for target in active]
    return {state: health.count(state) for state in health}


if __name__ == "__main__":
    main()
