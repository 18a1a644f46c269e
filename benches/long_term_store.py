"""Ratios of Meridian as a store behind Prometheus: long_term_store.py [NAME...], or all of them.

benches/README.md describes the loads. Each has new servers, and Meridian has one node, as its peers do.
"""

import json
import math
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from harness.cluster import Cluster
from harness.http_client import is_ready
from harness.ports import unused_address
from harness.processes import running, wait_until
from harness.prometheus_api import PrometheusApi, data_of, difference, succeeded
from harness.prometheus_wire import Series, histogram, series

SCRAPE_MS = 15_000
TURNS = 15
RULES_SECONDS = 60


@dataclass(frozen=True)
class Server:
    api: PrometheusApi
    pids: list[int]
    data: Path

    def cpu_seconds(self) -> float:
        fields = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.pids]
        return sum(int(own[11]) + int(own[12]) for own in fields) / os.sysconf("SC_CLK_TCK")

    def megabytes(self, line: str) -> float:
        texts = [Path(f"/proc/{pid}/status").read_text() for pid in self.pids]
        return sum(int(text.partition(f"{line}:")[2].split()[0]) for text in texts) / 1024

    def file_bytes(self, pattern: str) -> int:
        return sum(file.stat().st_size for file in self.data.glob(pattern))


class FlushingCluster(Cluster):
    """Flushes and compacts within seconds."""

    def start(self, name: str, *arguments: str) -> None:
        flags = ["--flush-after", "2s"] if arguments[0] == "node" else []
        super().start(name, *arguments, *flags)  # type: ignore[no-untyped-call]


class Servers(ExitStack):
    """Starts servers that end with it."""

    def folder(self) -> Path:
        return Path(self.enter_context(tempfile.TemporaryDirectory()))

    def meridian(self, *settings: str) -> tuple[Server, Any]:
        folder = self.folder()
        cluster: Any = FlushingCluster(folder, nodes=1, shards=1)  # type: ignore[no-untyped-call]
        self.callback(cluster.stop)
        cluster.meridian("db", "create", "prometheus")
        if settings:
            cluster.meridian("db", "alter", "prometheus", *settings)
        pids = [process.pid for process in cluster.processes.values()]
        return Server(PrometheusApi(f"http://{cluster.http}"), pids, folder), cluster

    def program(self, name: str, listen: str, ready: str, *flags: str) -> Server:
        folder, address = self.folder(), unused_address()
        command = [name, f"{listen}={address}", *flags]
        process = self.enter_context(running(command, folder / "log", lambda: is_ready(address, ready)))
        return Server(PrometheusApi(f"http://{address}"), [process.pid], folder)

    def prometheus(self) -> Server:
        flags = ["--config.file=/dev/null", "--storage.tsdb.path=data", "--web.enable-remote-write-receiver"]
        flags += ["--web.enable-admin-api", "--enable-feature=native-histograms"]
        return self.program("prometheus", "--web.listen-address", "/-/ready", *flags)


def report(name: str, ours: float, theirs: float, unit: str, target: str) -> None:
    print(f"{name}: {ours / theirs:.2f} ({ours:.4g} against {theirs:.4g} {unit}), target {target}", flush=True)


def write(batch: Sequence[Series], *servers: Server) -> None:
    for server in servers:
        for first in range(0, len(batch), 50):
            succeeded(server.api.write(batch[first : first + 50]))


def milliseconds_in_turns(servers: Sequence[Server], query: str, **times: float) -> list[float]:
    def once(server: Server) -> float:
        began = time.perf_counter()
        succeeded(server.api.evaluate(query, **times))
        return (time.perf_counter() - began) * 1e3

    return [statistics.median(own) for own in zip(*[list(map(once, servers)) for _ in range(TURNS)], strict=True)]


def assert_same_answer(ours: Server, theirs: Server, query: str, **times: float) -> None:
    found, expected = (data_of(server.api.evaluate(query, **times)) for server in (ours, theirs))
    assert expected["result"] and difference(found, expected, 1e-9) is None, difference(found, expected, 1e-9)


def settled_block_bytes(server: Server) -> int:
    sizes = [-1]
    while sizes[-1] <= 0 or sizes[-1] != sizes[-2]:
        time.sleep(10)
        sizes.append(server.file_bytes("**/*.block"))
    return sizes[-1]


def hours_ago(hours: int) -> int:
    return (int(time.time()) // 3600 - hours) * 3_600_000


def counters(count: int, times: range) -> Iterator[Series]:
    """Yields counters that rise by chance, with the same values in each call."""
    for number in range(count):
        chance, total, samples = random.Random(number), 0, []
        for at in times:
            total += chance.randrange(1 + number % 200)
            samples.append((at, float(total)))
        yield series(f"m{number % 50}_total", samples, host=f"h{number // 50}", job=f"j{number // 50 % 5}")


def pod_join(servers: Servers) -> None:
    both, start, batch = [servers.meridian()[0], servers.prometheus()], hours_ago(25), []
    for pod in range(4200):
        times = [start + 20_000 * pod + 60_000 * minute + 1 for minute in range(4)]
        batch.append(series("cpu_total", [(at, 1e6 + minute) for minute, at in enumerate(times)], pod=f"p{pod}"))
        batch.append(series("kube_pod_info", [(at, 1) for at in times], pod=f"p{pod}", node=f"n{pod % 7}"))
    write(batch, *both)
    query = "sum by (node) (rate(cpu_total[5m]) * on (pod) group_left (node) kube_pod_info)"
    day = {"start": start / 1000, "end": start / 1000 + 86_400, "step": 60}
    assert_same_answer(both[0], both[1], query, **day)
    ours, theirs = milliseconds_in_turns(both, query, **day)
    report("pod join, time", ours, theirs, "ms", "at most 1")
    report("pod join, peak memory", both[0].megabytes("VmHWM"), both[1].megabytes("VmHWM"), "MiB", "at most 1")


def histograms(servers: Servers) -> None:
    (ours, _), theirs, start, batch = servers.meridian(), servers.prometheus(), hours_ago(2), []
    times = range(start + 1, start + 3_600_000, SCRAPE_MS)
    for number in range(1000):
        chance, counts, total, samples = random.Random(number), [1000] * 24, 0.0, []
        for at in times:
            for wait in (chance.lognormvariate(1, 0.4) for _ in range(chance.randrange(40))):
                counts[max(0, min(23, math.ceil(8 * math.log2(wait)) + 1))] += 1
                total += wait
            samples.append(histogram(at, counts, total, schema=3))
        batch.append(replace(series("wait_seconds", [], host=f"h{number}"), histograms=samples))
    write(batch, ours, theirs)
    succeeded(theirs.api.post("admin/tsdb/snapshot"))
    sizes = [size / 1000 / len(times) for size in (settled_block_bytes(ours), theirs.file_bytes("**/chunks/0*"))]
    report("histograms, bytes a sample", sizes[0], sizes[1], "bytes", "at most 1.5")
    query = "histogram_quantile(0.99, sum(rate(wait_seconds[5m])))"
    hour = {"start": start / 1000 + 300, "end": start / 1000 + 3600, "step": 15}
    # Prometheus 2 interpolates a quantile in another way.
    assert_same_answer(ours, theirs, "histogram_count(sum(rate(wait_seconds[5m])))", **hour)
    own, other = milliseconds_in_turns([ours, theirs], query, **hour)
    report("histograms, time of the query", own, other, "ms", "at most 1")


def pair(servers: Servers) -> None:
    (two, _), (one, _) = servers.meridian("--replica-labels=replica", "--thin=0s:15s", "--yes"), servers.meridian()
    start, end = hours_ago(4), hours_ago(2)
    write(list(counters(2000, range(start + 3_000, end, SCRAPE_MS))), one)
    for replica, phase in ("a", 3_000), ("b", 11_000):
        own = counters(2000, range(start + phase, end, SCRAPE_MS))
        write([replace(each, labels=[*each.labels, ("replica", replica)]) for each in own], two)
    report("pair, bytes", settled_block_bytes(two), settled_block_bytes(one), "bytes", "at most 1.1")
    query = "sum by (job) (rate(m1_total[5m]))"
    hours = {"start": start / 1000, "end": end / 1000, "step": 15}
    assert_same_answer(two, one, query, **hours)
    ours, theirs = milliseconds_in_turns([two, one], query, **hours)
    report("pair, time of a query", ours, theirs, "ms", "at most 1.5")


def history(servers: Servers) -> None:
    source, start, end = servers.prometheus(), hours_ago(2), hours_ago(1)
    write(list(counters(20_000, range(start, end, SCRAPE_MS))), source)
    first, last = (datetime.fromtimestamp(at / 1000, UTC).strftime("%FT%TZ") for at in (start, end))
    _, cluster = servers.meridian()
    target = servers.program("victoria-metrics", "-httpListenAddr", "/health")
    ours = [cluster.binary, "import", "--from-prometheus", source.api.url, "--db", "prometheus"]
    ours += ["--server", cluster.grpc, "--start", first, "--end", last]
    theirs = ["vmctl", "remote-read", "-s", "--disable-progress-bar", f"--remote-read-src-addr={source.api.url}"]
    theirs += [f"--remote-read-filter-time-start={first}", f"--remote-read-filter-time-end={last}"]
    theirs += ["--remote-read-step-interval=hour", f"--vm-addr={target.api.url}"]
    rates, peaks = [], []
    for command in ours, theirs:
        began = time.perf_counter()
        process = subprocess.Popen(command, cwd=servers.folder(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        peak = 0.0
        while process.poll() is None:
            status = Path(f"/proc/{process.pid}/status").read_text().partition("VmHWM:")[2].split()
            peak = int(status[0]) / 1024 if status else peak
            time.sleep(0.02)
        assert process.returncode == 0, command
        rates.append(20_000 * (end - start) / SCRAPE_MS / (time.perf_counter() - began) / 1e6)
        peaks.append(peak)
    report("import, rate", rates[0], rates[1], "million samples a second", "at least 1")
    report("import, peak memory of the command", peaks[0], peaks[1], "MiB", "none")


def rules(servers: Servers) -> None:
    expressions = ["sum by (job) (rate(m{}_total[5m]))", "irate(m{}_total[1m])", "max_over_time(m{}_total[10m])"]
    groups = []
    for name in range(50):
        own = [{"record": f"r{name}:{kind}", "expr": text.format(name)} for kind, text in enumerate(expressions)]
        own.append({"alert": f"A{name}", "expr": f"rate(m{name}_total[5m]) > 100", "for": "1m"})
        groups.append({"name": f"g{name}", "interval": "5s", "rules": own})
    path, now, spent = servers.folder() / "rules.yml", int(time.time()) * 1000, []
    path.write_text(json.dumps({"groups": groups}))
    for uses_vmalert in False, True:
        with Servers() as own_servers:
            server, cluster = own_servers.meridian()
            write(list(counters(2000, range(now - 900_000, now + 600_000, SCRAPE_MS))), server)
            if uses_vmalert:
                flags = [f"-{name}.url={server.api.url}" for name in ("datasource", "remoteWrite")]
                flags += [f"-rule={path}", "-notifier.blackhole"]
                server.pids.extend(own_servers.program("vmalert", "-httpListenAddr", "/health", *flags).pids)
            else:
                cluster.meridian("rules", "load", str(path), "--db", "prometheus")
            wait_until(partial(server.api.result, "count_over_time(r49:0[5m]) > 2"), "the rules run")
            before = server.cpu_seconds()
            time.sleep(RULES_SECONDS)
            spent.append(server.cpu_seconds() - before)
    report("rules, CPU", spent[0], spent[1], "s", "at most 1")


LOADS: dict[str, Callable[[Servers], None]] = {
    "pod-join": pod_join,
    "histograms": histograms,
    "pair": pair,
    "import": history,
    "rules": rules,
}

if __name__ == "__main__":
    for chosen in sys.argv[1:] or LOADS:
        with Servers() as started:
            LOADS[chosen](started)
