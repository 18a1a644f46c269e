"""Podman for the tests of `deploy/`. Nothing is pulled, and all that it makes lives in a folder of its own."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Self

ROOT = Path(__file__).resolve().parents[2]
IMAGE = "localhost/meridian:test"

CONFIG = """
[containers]
pids_limit = 0
default_ulimits = ["nofile=1024:20000", "nproc=1024:1024"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
"""


def own_networks() -> None:
    """Starts this program again with a folder of its own in place of /run/containers, unless it has one.

    Podman's server of names keeps its state there for the whole machine, whatever the store.
    """
    if os.environ.get("MERIDIAN_TEST_OWN_NETWORKS"):
        return
    if os.geteuid() != 0:
        sys.exit("FAILED: containers and their networks need root here")
    os.environ["MERIDIAN_TEST_OWN_NETWORKS"] = "1"
    sys.stdout.flush()
    mount = 'mkdir -p /run/containers && mount -t tmpfs containers /run/containers'
    # /sys shows the devices of the network namespace that mounted it, which may be another one.
    mount += ' && mkdir /run/containers/sys && mount -t sysfs -o ro sysfs /run/containers/sys && exec "$@"'
    os.execvp("unshare", ["unshare", "--mount", "sh", "-c", mount, "sh", sys.executable, *sys.argv])


def keep_bridge_addresses() -> None:
    """Fixes the address of each new bridge of podman, for as long as this program runs.

    A bridge takes the lowest address of its ports. When a container changes that, those that run already do not reach
    the bridge, and with it the server of names, for up to half a minute.
    """
    while True:
        for bridge in Path("/run/containers/sys/class/net").glob("podman*/bridge"):
            device = bridge.parent
            try:
                if (device / "addr_assign_type").read_text().strip() != "3":
                    address = (device / "address").read_text().strip()
                    subprocess.run(["ip", "link", "set", "dev", device.name, "address", address], check=False)
            except OSError:
                continue  # the bridge has just been removed
        time.sleep(0.01)


class Podman:
    """One store of images and containers, which is removed at the end of a `with` block."""

    def __init__(self) -> None:
        own_networks()
        threading.Thread(target=keep_bridge_addresses, daemon=True).start()
        self.scratch = Path(tempfile.mkdtemp(prefix="meridian-deploy-"))
        config = self.scratch / "containers.conf"
        config.write_text(CONFIG)
        self.env = {**os.environ, "CONTAINERS_CONF": str(config), "STORAGE_DRIVER": "vfs"}
        self.command = ["podman", "--root", f"{self.scratch}/root", "--runroot", f"{self.scratch}/run"]
        self.command += ["--network-config-dir", f"{self.scratch}/net"]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.try_run("rm", "--all", "--force", "--time", "0")
        self.try_run("network", "prune", "--force")
        self.try_run("rmi", "--all", "--force")
        shutil.rmtree(self.scratch, ignore_errors=True)

    def try_run(self, *args: str, timeout: float = 300) -> subprocess.CompletedProcess[str]:
        """Runs a command of podman, and returns its exit code and output."""
        command = [*self.command, *args]
        return subprocess.run(command, env=self.env, text=True, capture_output=True, timeout=timeout, check=False)

    def run(self, *args: str, timeout: float = 300) -> str:
        """Runs a command of podman that must succeed, and returns what it printed."""
        done = self.try_run(*args, timeout=timeout)
        if done.returncode:
            sys.exit(f"podman {' '.join(args[:3])} ended with {done.returncode}: {done.stderr[-2000:]}")
        return done.stdout.strip()

    def remove_containers(self) -> None:
        """Kills and removes all containers. Podman fails on one that ends at that moment, so this tries twice."""
        command = ["rm", "--all", "--force", "--time", "0"]
        if self.try_run(*command).returncode:
            self.run(*command)

    def build_image(self, tag: str = IMAGE) -> None:
        """Builds the image from `deploy/Dockerfile`, with the binary that MERIDIAN_BIN names and its neighbour."""
        binary = Path(os.environ.get("MERIDIAN_BIN", ROOT / "target/release/meridian")).resolve()
        stage = self.scratch / "build"
        (stage / "data").mkdir(parents=True, exist_ok=True)
        for name, built in {"meridian": binary, "meridian-connect": binary.with_name("meridian-connect")}.items():
            subprocess.run(["strip", "-o", str(stage / name), str(built)], check=True)
        if not (stage / "openssl").exists():
            (stage / "openssl").mkdir()
            (stage / "openssl/cert.pem").symlink_to("/etc/ssl/certs/ca-certificates.crt")
        shutil.copy("/etc/ssl/certs/ca-certificates.crt", stage)
        file = str(ROOT / "deploy/Dockerfile")
        context = self.scratch / "context"
        context.mkdir(exist_ok=True)
        # Podman's default format has no place for a health check.
        options = ["--format", "docker", "--file", file, "--build-context", f"build={stage}", "--tag", tag]
        self.run("build", *options, str(context))

    def address(self, container: str, network: str) -> str:
        """Returns the IP address of a container, as it stands in a URL."""
        found = json.loads(self.run("inspect", "--format", "{{json .NetworkSettings.Networks}}", container))[network]
        return str(found["IPAddress"] or f"[{found['GlobalIPv6Address']}]")
