"""Real processes with certificates and tokens, and clients that call them with any credential."""

import contextlib
import http.client
import json
import os
import re
import ssl
import subprocess
import sys
import time
import urllib.parse
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped]
from cluster import READY_SECONDS, Cluster
from influx_http import unused_address

REPOSITORY = Path(__file__).resolve().parents[2]


@dataclass(frozen=True)
class Answer:
    status: int
    text: str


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
        environment = {key: value for key, value in os.environ.items() if not key.startswith("MERIDIAN_")}
        done = subprocess.run(
            [self.binary, *arguments],
            cwd=self.folder,
            env=environment | variables,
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


def send(address: str, ca_cert: Path | None, request: tuple[str, str, str], headers: dict[str, str]) -> Answer:
    """Sends a method, a target and a body on a new connection, which has TLS if there is a CA."""
    connection = http.client.HTTPConnection(address, timeout=30)
    if ca_cert:
        context = ssl.create_default_context(cafile=ca_cert)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        connection = http.client.HTTPSConnection(address, timeout=30, context=context)
    try:
        connection.request(*request, headers)
        answer = connection.getresponse()
        return Answer(answer.status, answer.read().decode())
    finally:
        connection.close()


def is_ready(address: str, path: str = "/ready") -> bool:
    try:
        return send(address, None, ("GET", path, ""), {}).status == 200
    except OSError:
        return False


def wait_until(is_true: Callable[[], object], what: str, seconds: float = READY_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not is_true():
        if time.monotonic() > deadline:
            raise AssertionError(f"after {seconds} s it is not true that {what}")
        time.sleep(0.1)


def call(channel: Any, path: str, message: bytes = b"", metadata: Sequence[tuple[str, str]] = ()) -> tuple[str, str]:
    """Calls a method of any shape with one message. Returns the name and the text of the status of its first reply."""
    replies = channel.stream_stream(path)(iter([message]), metadata=metadata, timeout=30)
    try:
        next(replies, None)
        return "OK", ""
    except grpc.RpcError as error:
        return error.code().name, error.details()
    finally:
        replies.cancel()


def surface_routes() -> list[tuple[str, ...]]:
    """Returns the process, the method and the path of each HTTP route that the binary has."""
    lines = (REPOSITORY / "cli/testdata/surface/http.txt").read_text().splitlines()
    return [tuple(line.split()) for line in lines if "?" not in line]


def surface_methods() -> list[str]:
    """Returns each gRPC method that the binary has, as in `Data/Write`."""
    text = (REPOSITORY / "cli/testdata/surface/grpc.txt").read_text()
    return ["/".join(names) for names in re.findall(r"^service meridian\.v1\.(\w+): (\w+)\(", text, re.MULTILINE)]


def data_messages(folder: Path) -> Any:
    """Compiles and returns the module with the messages of the service `Data`."""
    sources = sorted((REPOSITORY / "proto/meridian/v1").glob("*.proto"))
    command = [sys.executable, "-m", "grpc_tools.protoc", f"-I{REPOSITORY}/proto", f"--python_out={folder}"]
    subprocess.run([*command, *sources], check=True)
    sys.path.append(str(folder))
    return __import__("meridian.v1.data_pb2", fromlist=["data_pb2"])
