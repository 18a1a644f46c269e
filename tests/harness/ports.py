"""Ports on loopback that no other test gets. As a script, `ports.py COUNT` prints so many.

A port looks free until its process has started, and while that is down. So all runs of a user take their ports in turn
from one counter in a locked file, and a port comes again only after all others.
"""

import fcntl
import os
import socket
import sys
import tempfile
from pathlib import Path

# Below the ports that the kernel gives to outgoing connections: one of those may take the port of a node that is down.
PORTS = range(15_000, 30_000)
COUNTER = Path(tempfile.gettempdir(), f"meridian-test-ports-{os.getuid()}")


def unused_address() -> str:
    return f"127.0.0.1:{free_port()}"


def free_port() -> int:
    for _ in PORTS:
        port = PORTS[next_count() % len(PORTS)]
        try:
            with socket.create_server(("127.0.0.1", port)):
                return port
        except OSError:
            continue
    raise AssertionError(f"no free port in {PORTS}")


def next_count() -> int:
    with open(os.open(COUNTER, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600), "r+b", buffering=0) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        # A new counter starts anywhere, and so is unlikely to meet that of another user.
        count = int.from_bytes(file.read(8) or os.urandom(4)) + 1
        file.seek(0)
        file.write(count.to_bytes(8))
        # A child that another thread is just starting shares the lock, so closing the file may not release it.
        fcntl.flock(file, fcntl.LOCK_UN)
        return count


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


if __name__ == "__main__":
    print(*(free_port() for _ in range(int(sys.argv[1]))))
