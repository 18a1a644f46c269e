"""An exporter whose metrics change with each scrape, and queries of them."""

import itertools
import math
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

QUERIES = [
    "http_requests_total",
    "odd_value",
    "batch_running",
    "sum by (job) (rate(http_requests_total[5m]))",
    "increase(http_requests_total[20s])",
    'irate(http_requests_total{path="/p1"}[1m]) * 8',
    'sum(rate(http_requests_total{code=~"5.."}[1m])) / sum(rate(http_requests_total[1m]))',
    "topk(3, sum by (path) (http_requests_total))",
    "resets(http_requests_total[1m])",
    "histogram_quantile(0.9, sum by (le, job) (rate(request_seconds_bucket[1m])))",
    "avg_over_time(room_celsius[20s] offset 1s)",
    "quantile_over_time(0.3, room_celsius[1m])",
    "room_celsius * on (instance) group_left (batch) batch_running",
    "count_over_time(batch_running[5m])",
    "max_over_time(sum(room_celsius)[20s1ms:1s])",
    "timestamp(up)",
]


def page(scrape: int) -> Iterator[str]:
    """Yields the lines of a scrape. Counters stay far from zero, near which Prometheus 2 extrapolates differently."""
    yield "# HELP http_requests_total Requests served."
    yield "# TYPE http_requests_total counter"
    for path, code in itertools.product(range(1, 21), (200, 500)):
        yield f'http_requests_total{{path="/p{path}",code="{code}"}} {10**6 + path * (code + scrape % 50 * 1.1)}'
    yield "# TYPE request_seconds histogram"
    for bound, share in ("0.1", 3), ("0.5", 11), ("2.5", 19), ("+Inf", 20):
        yield f'request_seconds_bucket{{le="{bound}"}} {share * (1000 + scrape)}'
    yield f"request_seconds_count {20 * (1000 + scrape)}"
    yield f"request_seconds_sum {7.3 * (1000 + scrape)}"
    for phase, room in enumerate(["küche", "会议室", r"a \"b\", c=\\d\n"]):
        yield f'room_celsius{{room="{room}",empty=""}} {20 + math.sin(scrape / 5 + phase)}'
    for value in "NaN", "+Inf", "-Inf", "5e-324", "1e308":
        yield f'odd_value{{kind="{value}"}} {value}'
    # Each of these series ends with a stale marker.
    yield f'batch_running{{batch="{scrape // 4}"}} 1'


@contextmanager
def exporter(lines: Callable[[int], Iterator[str]] = page) -> Iterator[str]:
    """Serves the lines of each scrape, and yields the address."""
    scrapes = itertools.count()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            # The scraper may have timed out.
            with suppress(ConnectionError):
                self.end_headers()
                self.wfile.write("".join(f"{line}\n" for line in lines(next(scrapes))).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
