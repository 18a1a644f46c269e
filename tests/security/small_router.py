"""A router with a limit of 512 MiB, clients that call it on many connections at once, and the peak of its memory."""

import contextlib
import http.client
import itertools
import json
import socket
import struct
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

import grpc  # type: ignore[import-untyped]

from harness.http_client import Answer
from harness.ports import unused_address
from harness.processes import peak_bytes, process_sizes, wait_until
from harness.secured import SecuredCluster
from security.shapes import Shape, postgres_message

LIMIT_BYTES = 512 << 20
WAIT_SECONDS = 120

Item = TypeVar("Item")
Outcome = TypeVar("Outcome")


def at_once(count: int, call: Callable[[Item], Outcome], items: Sequence[Item]) -> list[Outcome]:
    """Makes at least so many calls side by side, and one for each item."""
    count = max(count, len(items))
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(call, itertools.islice(itertools.cycle(items), count)))


def workers_of(router: int) -> list[int]:
    """Leaves out a child that has not begun its own program: until then, it shares the router's memory."""
    children = " ".join(path.read_text() for path in Path(f"/proc/{router}/task").glob("*/children")).split()
    command = Path(f"/proc/{router}/cmdline").read_bytes()
    return [int(child) for child in children if Path(f"/proc/{child}/cmdline").read_bytes() != command]


class SmallRouter(SecuredCluster):
    """Has the databases `a` and `b`, the token `user` with all roles on `a`, and `writer`, which only writes to `b`."""

    def __init__(self, folder: Path, *flags: str) -> None:
        super().__init__(folder)
        self.postgres = unused_address()
        self.http, self.grpc = self.routers["r1"]
        own = ["--memory-limit-bytes", str(LIMIT_BYTES), "--plaintext", "clients", "--prometheus-database", "a"]
        self.launch("--postgres", self.postgres, *own, *flags)
        for name in "ab":
            self.cli("db", "create", name)
        self.request("root", "POST", "/write?db=a", "m,t=a v=1 1")
        self.create_token("user", "--read", "a", "--write", "a", "--delete", "a")
        self.create_token("writer", "--write", "b")

    @contextlib.contextmanager
    def within_limit(self, what: str, limit_bytes: int = LIMIT_BYTES) -> Iterator[None]:
        """Checks the memory of the router and its workers during a block, and that an admin is served afterwards."""
        router, ended, sums = self.processes["r1"].pid, threading.Event(), [0]
        Path(f"/proc/{router}/clear_refs").write_text("5")

        def sample() -> None:
            while not ended.wait(0.01):
                with contextlib.suppress(OSError):
                    sums.append(sum(process_sizes(one).get("RssAnon", 0) for one in [router, *workers_of(router)]))

        sampler = threading.Thread(target=sample)
        sampler.start()
        try:
            yield
        finally:
            ended.set()
            sampler.join()
        self.check_alive()  # type: ignore[no-untyped-call]
        peak = max(peak_bytes(router), *sums)
        print(f"{peak >> 20:5} MiB: {what}")
        assert peak <= limit_bytes, f"{what}: {peak >> 20} MiB"
        wait_until(
            lambda: self.sql("root", "SELECT 1 AS one").text == '[{"one":1}]', f"an admin is served after {what}"
        )

    def sql(self, token: str, text: str, database: str = "a") -> Answer:
        body = json.dumps({"db": database, "q": text}).encode()
        return self.post(token, ("POST", "/api/v3/query_sql"), Shape("", body))

    def post(self, token: str, route: tuple[str, str], shape: Shape) -> Answer:
        """Sends a body with a method to a target, without TLS."""
        with contextlib.closing(http.client.HTTPConnection(self.http, timeout=WAIT_SECONDS)) as connection:
            connection.request(*route, shape.body, shape.headers | {"authorization": f"Token {self.secrets[token]}"})
            answer = connection.getresponse()
            return Answer(answer.status, answer.read().decode(errors="replace").strip())

    def call(self, path: str, body: bytes, compression: int | None = None) -> tuple[str, str]:
        """Calls a method as the admin, on a connection of its own. Returns the name and the text of its status."""
        with grpc.insecure_channel(self.grpc, [("grpc.use_local_subchannel_pool", 1)], compression) as channel:
            metadata = [("authorization", f"Bearer {self.secrets['root']}")]
            try:
                next(channel.stream_stream(path)(iter([body]), metadata=metadata, wait_for_ready=True), None)
            except grpc.RpcError as error:
                return error.code().name, error.details()
            return "OK", ""


class RawSession:
    """A session in PostgreSQL's protocol that sends any bytes, and collects the SQLSTATEs of its errors."""

    def __init__(self, router: SmallRouter, token: str) -> None:
        host, port = router.postgres.split(":")
        self.socket = socket.create_connection((host, int(port)), WAIT_SECONDS)
        self.input = self.socket.makefile("rb")
        self.errors: list[str] = []
        start = postgres_message(b"", struct.pack(">I", 3 << 16), "user", "anyone", "database", "a", "")
        self.is_open = self.exchange(start + postgres_message(b"p", router.secrets[token]))

    def exchange(self, messages: bytes) -> bool:
        """Sends messages, and reads until the router is ready. Returns False if it ends the session."""
        self.socket.sendall(messages)
        with contextlib.suppress(ConnectionResetError):
            while head := self.input.read(5):
                content = self.input.read(int.from_bytes(head[1:]) - 4)
                if head[:1] == b"E":
                    self.errors += [part[1:].decode() for part in content.split(b"\0") if part[:1] == b"C"]
                if head[:1] == b"Z":
                    return True
        return False

    def play(self, steps: Iterable[bytes]) -> None:
        """Goes on until the first error."""
        for step in steps:
            if self.is_open and not self.errors:
                self.is_open = self.exchange(step)

    def close(self) -> None:
        self.input.close()
        self.socket.close()
