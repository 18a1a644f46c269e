"""Imports files into a cluster, and follows the advice of refusals."""

import json
import os
import resource
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.cluster import Cluster

Row = dict[str, Any]


@dataclass(frozen=True)
class Importer:
    """Runs commands in a folder of its own, against a database of its own."""

    cluster: Cluster
    folder: Path
    db: str

    def save(self, name: str, content: str | bytes) -> str:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return name

    def shell(self, line: str, code: int = 0, memory_bytes: int | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a line as a user would type it."""

        def limit_memory() -> None:
            if memory_bytes:
                resource.setrlimit(resource.RLIMIT_DATA, (memory_bytes, memory_bytes))

        variables = {"BIN": os.path.abspath(self.cluster.binary), "MERIDIAN_SERVER": self.cluster.grpc}
        done = subprocess.run(
            ["bash", "-c", f'meridian() {{ "$BIN" "$@"; }}; {line}'],
            cwd=self.folder,
            env=os.environ | variables,
            preexec_fn=limit_memory,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        if done.returncode != code:
            raise AssertionError(f"`{line}` ended with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done

    def load(self, arguments: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        return self.shell(f"meridian import {arguments} --db {self.db}", code)

    def commands_for(self, arguments: str) -> list[str]:
        """Returns the commands that the refusal of an import prints. It must have stored nothing."""
        errors = self.load(arguments, code=3).stderr
        if self.db in self.shell("meridian db list").stdout.split():
            raise AssertionError(f"a refused import has made its database:\n{errors}")
        return [line.strip() for line in errors.splitlines() if line.startswith("  meridian import")]

    def rows(self, measurement: str = "m", db: str = "") -> list[Row]:
        lines = self.shell(f"meridian query '{measurement}' --db {db or self.db} --format json").stdout.splitlines()
        return [{name: value for name, value in json.loads(line).items() if value is not None} for line in lines]

    def column(self, name: str, measurement: str = "m") -> list[Any]:
        return [row.get(name) for row in self.rows(measurement)]
