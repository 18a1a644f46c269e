"""Runs Compose files in podman."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path

from podman import IMAGE, ROOT, Podman

MERIDIAN = str(Path(os.environ.get("MERIDIAN_BIN", ROOT / "target/release/meridian")).resolve())


def check_free(*ports: int) -> None:
    """Skips the test if a port that a Compose file names is in use on this machine."""
    for port in ports:
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                sys.exit(f"FAILED: port {port} is in use")


def request(url: str, body: bytes | None = None) -> tuple[int, str]:
    """Returns the status and the body of an answer; status 0 if there is none."""
    try:
        with urllib.request.urlopen(urllib.request.Request(url, data=body), timeout=5) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode(errors="replace")
    except OSError as error:
        return 0, str(error)


def until(what: str, seconds: float, holds: Callable[[], bool]) -> float:
    """Waits until a condition holds, and returns the seconds that it took."""
    start = time.monotonic()
    while not holds():
        if time.monotonic() - start > seconds:
            sys.exit(f"FAILED: {what}: not within {seconds} s")
        time.sleep(0.1)
    return time.monotonic() - start


def meridian(*args: str) -> str:
    """Runs a command of the product that must succeed, and returns what it printed."""
    done = subprocess.run([MERIDIAN, *args], text=True, capture_output=True, timeout=120, check=False)
    if done.returncode:
        sys.exit(f"FAILED: meridian {' '.join(args)} ended with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


class Stack:
    """The services of a Compose file, with images that were built here."""

    def __init__(self, podman: Podman, file: Path) -> None:
        self.podman = podman
        wrapper = podman.scratch / "podman"
        wrapper.write_text(f'#!/bin/sh\nexec {" ".join(podman.command)} "$@"\n')
        wrapper.chmod(0o755)
        compose = shutil.which("podman-compose") or sys.exit("podman-compose is not installed")
        self.command = [compose, "--podman-path", str(wrapper), "--file", str(file)]

    def __call__(self, *args: str) -> str:
        env = {**self.podman.env, "MERIDIAN_IMAGE": IMAGE}
        done = subprocess.run([*self.command, *args], env=env, text=True, capture_output=True, timeout=300, check=False)
        if done.returncode:
            sys.exit(f"FAILED: compose {' '.join(args)} ended with {done.returncode}: {done.stderr[-3000:]}")
        return done.stdout

    def exit_code(self, service: str) -> int | None:
        """Returns the exit code of a service's container; `None` while it runs."""
        ids = self.podman.run("ps", "--all", "--quiet", "--filter", f"label=com.docker.compose.service={service}")
        state = json.loads(self.podman.run("inspect", ids.split()[0]))[0]["State"]
        return None if state["Status"] in ("running", "created", "initialized") else int(state["ExitCode"])
