"""Clusters, sample data and commands for the tests of backup, restore and recovery."""

import json
import os
import shlex
import subprocess
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness.processes import READY_SECONDS, wait_until
from harness.secured import SecuredCluster

# Time of the first sample row, in seconds.
START = 1_700_000_000


class BackupCluster(SecuredCluster):
    """A cluster whose commands are given as lines. Without nodes it stands for a `meridian dev`."""

    def __init__(self, folder: Path, nodes: int, secure: bool = False) -> None:
        super().__init__(folder, nodes, secure=secure)
        # Commands get no other AWS_* variables than those in here, so they never reach a real store.
        self.variables: dict[str, str] = {}

    def spawn(self, line: str, **variables: str) -> subprocess.Popen[str]:
        """Starts a command as the admin."""
        access = {"MERIDIAN_SERVER": self.routers["r1"][1], "TMPDIR": str(self.folder)}
        if self.ca_cert:
            access |= {"MERIDIAN_CA_CERT": str(self.ca_cert), "MERIDIAN_TOKEN": self.secrets["root"]}
        return subprocess.Popen(
            [self.binary, *shlex.split(line)],
            cwd=self.folder,
            env=access | self.variables | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def run_for(self, seconds: float, line: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs a command, and kills it if it takes longer."""
        with self.spawn(line, **variables) as process:
            try:
                output = process.communicate(timeout=seconds)
            except subprocess.TimeoutExpired:
                process.kill()
                output = process.communicate()
        return subprocess.CompletedProcess(line, process.returncode, *output)

    def expect(self, line: str, *texts: str, code: int = 0, **variables: str) -> str:
        """Runs a command that must end with this code and say these texts. Returns its stdout."""
        done = self.run_for(READY_SECONDS, line, **variables)
        if done.returncode != code or not all(text in done.stdout + done.stderr for text in texts):
            logs = "".join(f"\n{name}:\n{self.base.tail(name, 8)}" for name in self.processes)
            raise AssertionError(f"expected exit code {code} and {texts}: {done}{logs}")
        return done.stdout.strip()

    def listed(self, line: str) -> list[Any]:
        return [json.loads(row) for row in self.expect(f"{line} --json").splitlines()]

    def backup_ids(self, store: Path | str) -> list[str]:
        return [backup["id"] for backup in self.listed(f"backup list {store}")]

    def databases(self) -> list[str]:
        return sorted(database["name"] for database in self.listed("db list"))

    def status(self) -> Any:
        return json.loads(self.run_for(READY_SECONDS, "cluster status --json").stdout or "{}")

    def wait_healthy(self) -> None:
        wait_until(lambda: self.run_for(30, "cluster status").stderr.startswith("healthy"), "the cluster is healthy")

    def place(self, name: str, rules: str) -> None:
        (self.folder / "placement.toml").write_text(f'name = "{name}"\n{rules}')
        self.expect("placement apply placement.toml --yes")

    def kill(self, *names: str) -> None:
        for name in names:
            self.base.end(name)

    def revive(self, *names: str) -> None:
        """Starts processes on the directories that they had, and waits for none."""
        for name in names:
            if self.nodes:
                self.start_server(name, *([f"--certs={self.folder / name}"] if self.ca_cert else []))
            else:
                addresses = ["--http", self.routers[name][0], "--grpc", self.routers[name][1]]
                cold = [f"--cold-store={self.folder}/cold"] if (self.folder / "cold").is_dir() else []
                self.base.start(name, "dev", f"--data={self.folder}/d", *addresses, *cold)

    def crash_and_restart(self) -> None:
        names = list(self.processes)
        self.kill(*names)
        self.revive(*names)
        self.wait_healthy()

    def write(self, database: str, lines: str) -> None:
        answer = self.request("root" if self.ca_cert else "", "POST", f"/write?db={database}&precision=s", lines)
        if answer.status != 204:
            raise AssertionError(f"a write to {database}: {answer}")

    def execute(self, statement: str, database: str = "plant") -> Any:
        """Returns the series with which a statement of InfluxQL is answered."""
        answer = self.influxql("root" if self.ca_cert else "", statement, database)
        if answer.status != 200 or '"error"' in answer.text:
            raise AssertionError(f"{statement}: {answer}")
        return json.loads(answer.text)["results"][0].get("series", [])

    def fill(self, flags: str = "") -> None:
        """Creates the database `plant`, with a second retention policy, all types of fields, and a delete."""
        self.expect(f"db create plant {flags}")
        self.execute("CREATE RETENTION POLICY archive ON plant DURATION INF REPLICATION 1")
        self.write("plant", weather(range(60), 0))
        self.write("plant/archive", weather(range(5), 9))
        self.change(1)

    def change(self, version: int, database: str = "plant") -> None:
        """Overwrites and deletes some rows, and adds a field."""
        self.write(database, weather(range(50, 70), version) + f"weather,station=s0 extra{version}=1i {START}")
        self.execute(f"DELETE FROM weather WHERE station = 's{version}' AND time < {START + 55 * 3600}s", database)

    def answers(self, database: str = "plant") -> tuple[str, ...]:
        """Returns all rows, types and policies of a database that `fill` has made."""
        statements = ["SELECT * FROM weather GROUP BY *", "SELECT * FROM archive.weather GROUP BY *"]
        statements += ["SELECT * FROM weather WHERE station = 's7'", "SHOW FIELD KEYS", "SHOW RETENTION POLICIES"]
        return tuple(json.dumps(self.execute(statement, database)) for statement in statements)


class BackupCase(unittest.TestCase):
    """A test with a folder `store` for backups, whose clusters end with it."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.store = self.folder / "store"

    def unstarted(self, nodes: int, secure: bool = False) -> BackupCluster:
        cluster = BackupCluster(Path(tempfile.mkdtemp(dir=self.folder)), nodes, secure)
        if secure:
            cluster.secrets["root"] = os.urandom(16).hex()
        self.addCleanup(cluster.stop)
        return cluster

    def cluster(self, nodes: int = 1, shards: int = 2, secure: bool = False) -> BackupCluster:
        cluster = self.unstarted(nodes, secure)
        cluster.launch(shards=shards)
        return cluster

    def assert_answers(self, cluster: BackupCluster, expected: tuple[str, ...], database: str = "plant") -> None:
        """Shows only the first difference, because a whole diff of so many rows takes minutes."""
        for found, wanted in zip(cluster.answers(database), expected, strict=True):
            at = max(len(os.path.commonprefix([found, wanted])) - 100, 0)
            self.assertEqual(found[at : at + 200], wanted[at : at + 200])


def weather(hours: range, version: int) -> str:
    """Returns hourly lines of 16 stations, whose values depend on the version. One field has gaps."""
    return "".join(
        f"weather,station=s{station},city=c{station % 3} degrees={hour / 8 + version},level={station - hour}i,"
        f'count={2**63 + hour}u,note="v{version} {hour}"{f",ok={hour % 2 == 0}" if hour % 3 else ""} '
        f"{START + hour * 3600}\n"
        for hour in hours
        for station in range(16)
    )


def kill_delays(factor: float = 1.5) -> Iterator[float]:
    """Returns growing times in seconds, so that kills hit a command from its start to its end on any machine."""
    seconds = 0.002
    while seconds < READY_SECONDS:
        yield seconds
        seconds *= factor
    raise AssertionError(f"the command does not succeed within {READY_SECONDS} s")
