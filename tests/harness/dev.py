"""A `meridian dev`: three nodes and a router in one process."""

import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness.http_client import is_ready
from harness.ports import unused_address
from harness.processes import running, tail
from harness.settings import BINARY

STOP_SECONDS = 30


@dataclass(frozen=True)
class DevServer:
    http: str
    grpc: str
    log: Path
    process: subprocess.Popen[bytes]

    @property
    def url(self) -> str:
        return f"http://{self.http}"

    def interrupt(self) -> None:
        """Ends the server as Ctrl-C does. Fails if it has ended by itself, or does not end soon."""
        if self.process.poll() is not None:
            raise AssertionError(f"the server ended by itself with {self.process.returncode}:\n{tail(self.log)}")
        self.process.send_signal(signal.SIGINT)
        self.process.wait(STOP_SECONDS)


@contextmanager
def dev_server(data: Path, http: str = "", grpc: str = "", flags: Sequence[str] = ()) -> Iterator[DevServer]:
    """Runs the server on this directory, with its log beside it. It gets unused addresses unless they are given."""
    http, grpc, log = http or unused_address(), grpc or unused_address(), data.with_suffix(".log")
    command = [BINARY, "dev", "--data", str(data), "--http", http, "--grpc", grpc, *flags]
    with running(command, log, lambda: is_ready(http)) as process:
        yield DevServer(http, grpc, log, process)
