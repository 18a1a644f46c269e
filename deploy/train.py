"""Gives a cluster the work by which deploy/build-pgo optimizes the binary: train.py MERIDIAN BENCHES [SHARE]

The compiler makes code small instead of fast if it never ran here. So this covers all types of values, small and large
requests, a crash, files and their merges, and all ways to ask. SHARE below 1 shortens the run.
"""

from __future__ import annotations

import contextlib
import gzip
import http.client
import os
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

ROOT = Path(__file__).resolve().parent.parent

# Options of `meridian-benches load`, each with its number of points.
LOADS = [
    ("--mode lines --rows-per-batch 5000", 10_000_000),
    ("--mode lines --rows-per-batch 100 --source iot", 2_000_000),
    ("--mode lines --rows-per-batch 10 --source sensors --fields 4", 600_000),
    ("--mode lines --series 200000 --fields 1", 600_000),
    ("--mode frames --rows-per-batch 3000", 10_000_000),
    ("--mode frames --source sensors --fields 4 --series 1000", 5_000_000),
]

# The compiler weighs code by how often it ran. Short queries run theirs once, so they are asked far more often.
SHORT = "single-groupby-1-1-1,single-groupby-1-1-12,single-groupby-1-8-1,single-groupby-5-1-1,cpu-max-all-1"

# Panels of a dashboard over the rows of `lines`.
RECENT = "FROM http WHERE time > now() - 1h"
INFLUXQL = [
    f"SELECT mean(seconds) {RECENT} AND host = 'web-{{host}}' GROUP BY time(1m)",
    "SELECT max(bytes) FROM http WHERE (host = 'web-{host}' OR host = 'web-0') AND time >= '{start}' GROUP BY time(5m)",
    f"SELECT sum(bytes), count(ok) {RECENT} AND host =~ /^web-{{host}}$/ GROUP BY time(5m), site fill(0)",
    f"SELECT non_negative_derivative(last(requests), 1s) {RECENT} AND host = 'web-{{host}}' GROUP BY time(1m)",
    f"SELECT * {RECENT} AND host = 'web-{{host}}' AND seconds > 0.9",
    "SELECT last(path) FROM http GROUP BY host",
]
HOST = 'from(bucket: "web") |> range(start: -1h) |> filter(fn: (r) => r.host == "web-{host}")'
FLUX = [
    f'{HOST} |> filter(fn: (r) => r._field == "seconds") |> aggregateWindow(every: 1m, fn: mean)',
    f'{HOST} |> filter(fn: (r) => r._field == "bytes") |> map(fn: (r) => ({{{{r with _value: r._value * 8}}}}))',
    f"{HOST} |> last()",
]
HOSTS = 20


class Cluster:
    """`meridian dev` on free ports."""

    def __init__(self, binary: str, data: str) -> None:
        with free_port() as first, free_port() as second:
            self.http, self.grpc = (f"127.0.0.1:{held.getsockname()[1]}" for held in (first, second))
        self.command = [binary, "dev", "--data", data, "--http", self.http, "--grpc", self.grpc]
        self.connection = http.client.HTTPConnection(self.http, timeout=60)

    @contextlib.contextmanager
    def running(self, end: signal.Signals) -> Iterator[None]:
        """Starts it, and ends it with this signal. Only an orderly end writes the counts."""
        with subprocess.Popen(self.command, stdout=subprocess.DEVNULL) as process:
            try:
                self.wait_until_ready(process)
                yield
                process.send_signal(end)
                if process.wait(timeout=300) not in (0, -signal.SIGKILL):
                    sys.exit(f"meridian dev ended with {process.returncode}")
            finally:
                process.kill()
                self.connection.close()

    def wait_until_ready(self, process: subprocess.Popen[bytes]) -> None:
        until = time.monotonic() + 120
        while process.poll() is None and time.monotonic() < until:
            with contextlib.suppress(OSError):
                if self.send("GET", "/ready")[1] == b'{"status":"ready"}':
                    return
            self.connection.close()
            time.sleep(0.1)
        sys.exit("meridian dev did not get ready within 120 s")

    def send(self, method: str, path: str, body: bytes = b"", **headers: str) -> tuple[int, bytes]:
        self.connection.request(method, path, body, {name.replace("_", "-"): text for name, text in headers.items()})
        response = self.connection.getresponse()
        return response.status, response.read()

    def write(self, database: str, text: str, *, packed: bool = False) -> None:
        body, encoding = (gzip.compress(text.encode()), "gzip") if packed else (text.encode(), "identity")
        demand(self.send("POST", f"/api/v2/write?bucket={database}&precision=s", body, content_encoding=encoding))

    def influxql(self, database: str, text: str) -> tuple[int, bytes]:
        return self.send("GET", "/query?" + urlencode({"db": database, "q": text}))

    def flux(self, text: str) -> tuple[int, bytes]:
        return self.send("POST", "/api/v2/query", text.encode(), content_type="application/vnd.flux")


def main() -> None:
    binary, benches, *rest = sys.argv[1:]
    share = float(rest[0]) if rest else 1.0
    with tempfile.TemporaryDirectory() as data:
        cluster = Cluster(binary, data)
        random.seed(1)

        def bench(options: str) -> None:
            # What the load generator counts must not get into the profile.
            environment = {**os.environ, "LLVM_PROFILE_FILE": os.devnull}
            command = [benches, *options.split(), "--grpc", cluster.grpc]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=environment)

        def tsbs() -> None:
            queries = "queries --db tsbs " + ("--quick" if share < 1 else "--hosts 30 --days 1")
            bench(f"{queries} --executions {max(1, int(20 * share))}")
            bench(f"{queries} --executions {max(1, int(500 * share))} --only {SHORT}")

        with cluster.running(signal.SIGKILL):
            bench(f"load --http {cluster.http} --db crashed --mode frames --series 50000 --points {int(2e6 * share)}")
        with cluster.running(signal.SIGTERM):
            for number, (options, points) in enumerate(LOADS):
                bench(f"load --http {cluster.http} --db load{number} {options} --points {int(points * share)}")
            for number, text in enumerate(lines()):
                cluster.write("web", text, packed=number % 2 == 0)
            tsbs()
            dashboard(cluster, int(300 * share))
            examples(cluster, max(1, int(10 * share)))
        # After an orderly end, all rows are in files.
        with cluster.running(signal.SIGTERM):
            tsbs()
            dashboard(cluster, int(1000 * share))


def free_port() -> socket.socket:
    """Holds a port below those that the kernel gives to outgoing connections, so that it stays free for a restart."""
    while True:
        with contextlib.suppress(OSError):
            return socket.create_server(("127.0.0.1", random.randrange(15_000, 30_000)))


def lines() -> Iterator[str]:
    """Returns the requests of an agent in the last two hours, with all types of values."""
    now = int(time.time())
    for at in range(now - 7200, now, 10):
        yield "\n".join(
            f"http,host=web-{host},site=Zürich\\ {host % 3} seconds={random.random()},bytes={random.randrange(9999)}i,"
            f'requests={at - now + 7200}u,ok={random.random() < 0.9},path="/page/{random.randrange(50)}" {at}'
            for host in range(HOSTS)
        )


def dashboard(cluster: Cluster, refreshes: int) -> None:
    start = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 3600))
    for _ in range(refreshes):
        for text in INFLUXQL:
            demand(cluster.influxql("web", text.format(host=random.randrange(HOSTS), start=start)), b'"values"')
        for text in FLUX:
            demand(cluster.flux(text.format(host=random.randrange(HOSTS))), b"_value")


def examples(cluster: Cluster, rounds: int) -> None:
    """Asks the questions of the tests of both languages, which reach most functions. Some are meant to be refused."""
    for number, file in enumerate(sorted(ROOT.glob("crates/language/testdata/*/*.answers"))):
        database = f"examples{number}"
        rows, questions = file.read_text(encoding="utf-8").split("\n\n", 1)
        # Rows that lie ahead of this machine's clock are refused, and the others are enough.
        cluster.send("POST", f"/api/v2/write?bucket={database}&precision=s", rows.encode())
        for text in re.findall(r"^\? [^\n]*\n(.*?)\n=\n", questions, re.DOTALL | re.MULTILINE) * rounds:
            if file.parent.name == "flux":
                cluster.flux(text.replace('"answers"', f'"{database}"'))
            else:
                cluster.influxql(database, text)


def demand(answer: tuple[int, bytes], part: bytes = b"") -> None:
    status, body = answer
    if status not in (200, 204) or part not in body:
        sys.exit(f"the cluster answered {status}: {body[:300]!r}")


if __name__ == "__main__":
    main()
