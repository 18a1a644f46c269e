"""A reverse proxy on loopback that serves an InfluxDB under a path. A test decides the answer to each request."""

import ssl
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from harness.http_client import post

PREFIX = "/behind/proxy"


@dataclass
class ProxyAnswer:
    status: int
    text: str
    version: str = "1.6.7"
    # The connection ends after half of the body.
    is_cut: bool = False


@dataclass
class ProxyRequest:
    upstream: str
    method: str
    path: str
    parameters: dict[str, str]
    authorization: str | None

    @property
    def statement(self) -> str:
        return self.parameters.get("q", "")

    @property
    def reads_rows(self) -> bool:
        return self.statement.endswith("GROUP BY *")

    def forward(self, **changes: str) -> ProxyAnswer:
        return ProxyAnswer(*post(self.upstream + self.path, "", self.method, **(self.parameters | changes)))


@contextmanager
def influx_proxy(
    upstream: str, respond: Callable[[ProxyRequest], ProxyAnswer], certs: Path | None = None
) -> Iterator[str]:
    """Returns the URL. With `certs`, a folder of `meridian cert create`, the proxy speaks TLS."""

    class ProxyHandler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            path, _, query = self.path.partition("?")
            form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            parameters = dict(urllib.parse.parse_qsl(f"{query}&{form}"))
            request = ProxyRequest(
                upstream, self.command, path[len(PREFIX) :], parameters, self.headers["Authorization"]
            )
            answer = respond(request) if path.startswith(PREFIX) else ProxyAnswer(404, "")
            body = answer.text.encode()
            # The test may have killed the client.
            with suppress(ConnectionError):
                self.send_response_only(answer.status)
                self.send_header("X-Influxdb-Version", answer.version)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body[: len(body) // 2] if answer.is_cut else body)

        do_GET = do_POST

    with ThreadingHTTPServer(("127.0.0.1", 0), ProxyHandler) as server:
        if certs:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certs / "tls.crt", certs / "tls.key")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield f"{'https' if certs else 'http'}://127.0.0.1:{server.server_port}{PREFIX}"
        finally:
            server.shutdown()
