"""Real processes with certificates and tokens, and clients that call them with any credential."""

import contextlib
import json
import os
import subprocess
import urllib.parse
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped]

from harness.cluster import Cluster
from harness.http_client import Answer, is_ready, send
from harness.ports import unused_address
from harness.processes import READY_SECONDS, clean_environment, wait_until


class SecuredCluster(Cluster):
    """Nodes `n1`, … and routers `r1`, …, each with a certificate folder of its own name, from the CA in `ca`.

    A secure one starts with TLS and the admin token `root`. Another starts as if it had no certificates.
    """

    def __init__(self, folder: Path, nodes: int = 1, routers: int = 1, secure: bool = True) -> None:
        self.folder, self.binary, self.processes = folder, os.environ["MERIDIAN_BIN"], {}
        self.base: Any = self
        self.nodes = {f"n{i + 1}": (unused_address(), unused_address(), unused_address()) for i in range(nodes)}
        self.routers = {f"r{i + 1}": (unused_address(), unused_address()) for i in range(routers)}
        self.ca_cert: Path | None = folder / "ca/ca.crt" if secure else None
        self.secrets: dict[str, str] = {"root": "the-secret-of-root-0123456789"} if secure else {}
        self.printed: list[str] = []

    def launch(self, *router_flags: str, shards: int = 2) -> None:
        """Makes the certificates, starts all processes, and waits until the routers are ready."""
        self.cli("cert", "create-ca", "--out", "ca")
        self.cli("cert", "create", "admin", "--ca", "ca", "--out", "admin")
        for name in [*self.nodes, *self.routers]:
            self.issue(name)
            flags = router_flags if name in self.routers else ()
            self.start_server(name, *(["--certs", str(self.folder / name)] if self.ca_cert else []), *flags)
        init = ["cluster", "init", "--server", self.nodes["n1"][0], f"--nodes={len(self.nodes)}", f"--shards={shards}"]
        if self.ca_cert:
            (self.folder / "root.token").write_text(self.secrets["root"])
            init += ["--certs", "admin", "--admin-token-file", "root.token"]
        wait_until(lambda: self.attempt(*init).returncode == 0, "the cluster is initialized")
        for name in self.routers:
            self.wait_for(name)

    def issue(self, name: str, ca: str = "ca") -> None:
        role = "node" if name in self.nodes else "router"
        self.cli("cert", "create", role, "localhost", "--ca", ca, "--out", name, "--force")

    def start_server(self, name: str, *flags: str) -> None:
        seeds = ",".join(data for data, _, _ in self.nodes.values())
        if name in self.nodes:
            data, raft, probes = self.nodes[name]
            command = ["node", "--data", str(self.folder / f"{name}-data"), "--region", name, "--join", seeds]
            command += ["--listen-data", data, "--listen-raft", raft, "--listen-http", probes]
        else:
            command = ["router", "--nodes", seeds, "--http", self.routers[name][0], "--grpc", self.routers[name][1]]
        self.base.start(name, *command, "--audit-log", str(self.folder / f"{name}.audit"), *flags)

    def restart(self, name: str, *flags: str) -> None:
        self.base.end(name, in_order=True)
        self.start_server(name, *flags)
        self.wait_for(name)

    def wait_for(self, name: str) -> None:
        address = self.nodes[name][2] if name in self.nodes else self.routers[name][0]
        wait_until(lambda: self.base.check_alive() or is_ready(address), f"{name} is ready")

    def attempt(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs the binary in the folder, with no other settings than these."""
        done = subprocess.run(
            [self.binary, *arguments],
            cwd=self.folder,
            env=clean_environment() | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=READY_SECONDS,
            check=False,
        )
        self.printed += [done.stderr] if arguments[:2] == ("token", "create") else [done.stderr, done.stdout]
        return done

    def attempt_as(self, token: str, *arguments: str, router: str = "r1") -> subprocess.CompletedProcess[str]:
        """Runs a command against a router, with the token of this name if there is one."""
        variables = {"MERIDIAN_CA_CERT": str(self.ca_cert or ""), "MERIDIAN_TOKEN": self.secrets.get(token, "")}
        return self.attempt(*arguments, MERIDIAN_SERVER=self.routers[router][1], **variables)

    def cli(self, *arguments: str, router: str = "r1") -> str:
        """Returns the output of an admin's command, which must succeed."""
        done = self.attempt_as("root", *arguments, router=router)
        if done.returncode != 0:
            raise AssertionError(f"{arguments} ended with {done.returncode}: {done.stderr}")
        return done.stdout

    def create_token(self, name: str, *roles: str) -> str:
        self.secrets[name] = self.cli("token", "create", name, *roles).strip()
        return self.secrets[name]

    def request(
        self, token: str, method: str, target: str, body: str = "", router: str = "r1", **headers: str
    ) -> Answer:
        """Sends an HTTP request with the token of this name. Another text is sent as the secret, unless it is empty."""
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if token:
            headers["authorization"] = f"Token {self.secrets.get(token, token)}"
        answer = send(self.routers[router][0], self.ca_cert, (method, target, body), headers)
        self.printed.append(answer.text)
        return answer

    def influxql(self, token: str, text: str, database: str = "", router: str = "r1", **headers: str) -> Answer:
        target = "/query?" + urllib.parse.urlencode({"q": text, "db": database, "epoch": "s"})
        return self.request(token, "POST", target, "", router, **headers)

    def channel(self, address: str, certs: str = "", ca_cert: Path | None = None) -> Any:
        """Returns a gRPC channel with TLS, which shows the certificate of this folder, if one is named."""
        own = [(self.folder / certs / name).read_bytes() for name in ("tls.key", "tls.crt") if certs]
        credentials = grpc.ssl_channel_credentials((ca_cert or self.folder / "ca/ca.crt").read_bytes(), *own)
        return grpc.secure_channel(address, credentials)

    def audit(self, name: str = "r1") -> list[dict[str, Any]]:
        return [json.loads(line) for line in (self.folder / f"{name}.audit").read_text().splitlines()]

    def leaks(self) -> list[str]:
        """Returns the files, outputs and answers that have a secret."""
        files = [path for path in self.folder.rglob("*") if path.is_file() and path.suffix not in (".token", ".key")]
        texts = {text: text.encode() for text in self.printed}
        for path in files:
            # Running nodes rename and remove files.
            with contextlib.suppress(FileNotFoundError):
                texts[str(path)] = path.read_bytes()
        keys = [path.read_text().splitlines()[2] for path in self.folder.glob("*/*.key")]
        secrets = [secret.encode() for secret in [*self.secrets.values(), *keys]]
        return [place for place, text in texts.items() if any(secret in text for secret in secrets)]
