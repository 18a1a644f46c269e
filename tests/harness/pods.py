"""Series that come and go, and clusters that flush them soon, for the tests of churn."""

import re
import tempfile
import time
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from harness.backups import BackupCase, BackupCluster
from harness.http_client import send
from harness.processes import wait_until

NOW = int(time.time())
TWO_DAYS_AGO = NOW - 2 * 86_400

# The name of a pod, a time in seconds, and a value.
PodRow = tuple[str, int, int]


class PodCluster(BackupCluster):
    """A cluster with the measurement `pod` in the database `plant`."""

    def start_server(self, name: str, *flags: str) -> None:
        super().start_server(name, *flags, *(["--flush-after=200ms"] if name in self.nodes else []))

    def put(self, rows: Iterable[PodRow], database: str = "plant") -> None:
        self.write(database, pod_lines(rows))

    def values(self, statement: str, database: str = "plant") -> list[list[Any]]:
        return [row for series in self.execute(statement, database) for row in series["values"]]

    def rows(self, database: str = "plant") -> list[PodRow]:
        return sorted((pod, at, value) for at, pod, value in self.values("SELECT pod, v FROM pod", database))

    def series_count(self) -> int:
        return sum(replica["series"] or 0 for group in self.status()["groups"] for replica in group["replicas"])

    def wait_for_series(self, count: int) -> None:
        """Waits until all replicas together count so many series. Unlike listings, they count empty ones too."""
        wait_until(lambda: self.series_count() == count, f"{count} series are left")

    def wait_flushed(self) -> None:
        """Waits until the effect of all entries that the shards of `n1` have applied by now is in files."""
        applied = self.shard_metric("applied_index")
        wait_until(
            lambda: all(self.shard_metric("flushed_index").get(shard, 0) >= at for shard, at in applied.items()),
            "the shards are flushed",
        )

    def shard_metric(self, name: str) -> dict[str, int]:
        page = send(self.nodes["n1"][2], None, ("GET", "/metrics", ""), {}).text
        return {shard: int(value) for shard, value in re.findall(rf'_group_{name}{{group="(s\d+)"}} (\d+)', page)}

    def shard_files(self, pattern: str = "*") -> set[Path]:
        return {path for path in self.folder.glob(f"n*-data/shards/**/{pattern}") if path.is_file()}

    def has_on_disk(self, text: str) -> bool:
        try:
            return any(text.encode() in path.read_bytes() for path in self.shard_files())
        except FileNotFoundError:
            return self.has_on_disk(text)


class PodCase(BackupCase):
    def pod_cluster(self, nodes: int = 1, shards: int = 2) -> PodCluster:
        cluster = PodCluster(Path(tempfile.mkdtemp(dir=self.folder)), nodes)
        self.addCleanup(cluster.stop)
        cluster.launch(shards=shards)
        return cluster

    def assert_rows(self, cluster: PodCluster, rows: list[PodRow], database: str = "plant") -> None:
        """Checks that a database has exactly these rows, and lists exactly their series."""
        self.assertCountEqual(cluster.rows(database), rows)
        self.assert_listed(cluster, rows, "", database)

    def assert_listed(self, cluster: PodCluster, rows: list[PodRow], where: str, database: str = "plant") -> None:
        names = sorted({pod for pod, _, _ in rows})
        listings: list[tuple[str, list[Any]]] = [
            ("SHOW TAG VALUES WITH KEY = pod", names),
            ("SHOW SERIES", [series_key(pod) for pod in names]),
            ("SHOW SERIES CARDINALITY", [len(names)]),
        ]
        for statement, expected in listings:
            found = [row[-1] for row in cluster.values(f"{statement} {where}", database)]
            self.assertCountEqual(found, expected, f"{statement} {where}")


def pods(app: str, count: int, at: int = NOW) -> list[PodRow]:
    """Returns one row for each pod of an app. A row that gets into another series shows by its value."""
    names = [f"{app}-{number}" for number in range(count)]
    return [(name, at, zlib.crc32(name.encode())) for name in names]


def pod_lines(rows: Iterable[PodRow]) -> str:
    return "".join(f"{series_key(pod)} v={value}i {at}\n" for pod, at, value in rows)


def series_key(pod: str) -> str:
    return f"pod,app={pod.split('-')[0]},pod={pod}"
