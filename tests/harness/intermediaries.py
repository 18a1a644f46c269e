"""What may stand between a command and its server, on loopback: a forward proxy, and TLS by openssl's certificates."""

import select
import socket
import socketserver
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from harness.ports import listens, unused_address
from harness.processes import running

# Only the proxy resolves this name and the one below it, so whoever reaches them has used the proxy.
BEHIND_PROXY = "server.test"
HOSTS = f"127.0.0.1 localhost {BEHIND_PROXY} backups.{BEHIND_PROXY}\n"
PROXY_PASSWORD = "proxy-secret"


@dataclass(frozen=True)
class ForwardProxy:
    address: str

    @property
    def url(self) -> str:
        return f"http://meridian:{PROXY_PASSWORD}@{self.address}"


@contextmanager
def forward_proxy(folder: Path) -> Iterator[ForwardProxy]:
    """Runs a tinyproxy that demands a password, in a new folder."""
    folder.mkdir()
    address = unused_address()
    port = int(address.partition(":")[2])
    (folder / "conf").write_text(f"Listen 127.0.0.1\nPort {port}\nBasicAuth meridian {PROXY_PASSWORD}\n")
    (folder / "hosts").write_text(HOSTS)
    script = "mount --bind hosts /etc/hosts && exec tinyproxy -d -c conf"
    command = ["unshare", "--mount", "--map-root-user", "sh", "-c", script]
    with running(command, folder / "log", lambda: listens(port)):
        yield ForwardProxy(address)


def openssl_certificate(folder: Path, name: str, *options: str, curve: str = "P-256") -> Path:
    """Makes `tls.crt` and `tls.key` in a new folder. Unless the options name a CA, it is self-signed, with CA:TRUE."""
    folder.mkdir()
    command = ["openssl", "req", "-x509", "-noenc", "-newkey", "ec", "-pkeyopt", f"ec_paramgen_curve:{curve}"]
    command += ["-subj", f"/CN={name}", "-keyout", "tls.key", "-out", "tls.crt", *options]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)
    return folder


@contextmanager
def tls_relay(upstream: str, certs: Path) -> Iterator[int]:
    """Serves the address `upstream` with TLS, and returns the port."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certs / "tls.crt", certs / "tls.key")
    host, _, port = upstream.partition(":")

    class RelayHandler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            # A client may refuse the certificate, or leave at any time.
            with (
                suppress(OSError),
                context.wrap_socket(self.request, server_side=True) as client,
                socket.create_connection((host, int(port))) as server,
            ):
                while True:
                    sources: list[socket.socket] = [client, server]
                    for source in select.select(sources, [], [])[0]:
                        # More than a TLS record, so that nothing stays buffered where `select` cannot see it.
                        if not (data := source.recv(1 << 16)):
                            return
                        (server if source is client else client).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), RelayHandler) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever, args=(0.02,)).start()
        try:
            yield relay.server_address[1]
        finally:
            relay.shutdown()
