"""Nodes on loopback addresses of their own, started and managed by the lines that an operator types."""

import json
import os
import re
import shlex
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness.ports import free_port
from harness.processes import clean_environment
from harness.settings import BINARY

WAIT_SECONDS = 120


def host(node: int) -> str:
    return f"127.0.12.{node}"


class OperatorCase(unittest.TestCase):
    """Starts processes and types commands. Has no tests of its own."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.processes: dict[int | str, subprocess.Popen[bytes]] = {}
        self.addCleanup(lambda: self.kill(*self.processes))
        self.grpc, self.raft, self.http = (free_port() for _ in range(3))

    def address(self, node: int) -> str:
        return f"{host(node)}:{self.grpc}"

    def start(self, name: int | str, line: str, variables: dict[str, str] | None = None) -> None:
        with (self.folder / f"{name}.log").open("ab") as log:
            environment = clean_environment() | (variables or {})
            self.processes[name] = subprocess.Popen([BINARY, *shlex.split(line)], stderr=log, env=environment)

    def node_line(self, node: int) -> str:
        listen = f"--listen-raft {host(node)}:{self.raft} --listen-http {host(node)}:{self.http}"
        return f"node --data {self.folder}/{node} --listen-data {self.address(node)} {listen}"

    def start_node(self, node: int, flags: str = "") -> None:
        self.start(node, f"{self.node_line(node)} --join {self.address(1)} {flags}")

    def start_router(self) -> None:
        self.start(
            "router", f"router --nodes {self.address(1)} --grpc {self.address(99)} --http {host(99)}:{self.http}"
        )

    def kill(self, *names: int | str) -> None:
        for name in names:
            process = self.processes.pop(name)
            process.kill()
            process.wait()

    def form(self, nodes: list[str], shards: int = 2) -> None:
        """Starts one node for each text of flags."""
        for node, flags in enumerate(nodes, 1):
            self.start_node(node, flags)
        self.expect(f"cluster init --server {self.address(1)} --nodes {len(nodes)} --shards {shards} --if-absent")
        self.start_router()
        self.wait_for("cluster status", "^healthy")

    def call(self, line: str, stdin: int = subprocess.DEVNULL) -> subprocess.CompletedProcess[str]:
        environment = clean_environment() | {"MERIDIAN_SERVER": self.address(99)}
        command = [BINARY, *shlex.split(line)]
        return subprocess.run(
            command, stdin=stdin, env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS, check=False
        )

    def expect(self, line: str, *texts: str, code: int = 0, stdin: int = subprocess.DEVNULL) -> str:
        done = self.call(line, stdin)
        said = done.stderr + done.stdout
        self.assertEqual(done.returncode, code, f"{line}: {said}")
        for text in texts:
            self.assertIn(text, said)
        return said

    def wait_until(self, look: Callable[[], Any], holds: Callable[[Any], object]) -> None:
        deadline = time.monotonic() + WAIT_SECONDS
        while not holds(seen := look()):
            self.assertLess(time.monotonic(), deadline, seen)
            time.sleep(0.2)

    def wait_for(self, line: str, pattern: str) -> None:
        self.wait_until(lambda: self.call(line), lambda done: re.search(pattern, done.stderr + done.stdout))

    def status(self) -> Any:
        return json.loads(self.call("cluster status --json").stdout)

    def terminal(self, typed: str) -> int:
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, f"{typed}\n".encode())
        return terminal

    def apply_line(self, name: str, rules: str) -> str:
        file = self.folder / "placement.toml"
        file.write_text(f'name = "{name}"\n{rules}\n')
        return f"placement apply {file}"
