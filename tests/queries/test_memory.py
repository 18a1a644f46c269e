"""Large queries share the memory of a router. Those that do not fit wait for their turn, and small ones pass.

Needs MERIDIAN_BIN.
"""

import concurrent.futures
import contextlib
import http.client
import re
import tempfile
import time
import unittest
import urllib.parse

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.slow

ROWS = 30_000
FROM = 'from(bucket: "logs") |> range(start: 2026-01-01T00:00:00Z, stop: 2026-01-02T00:00:00Z)'


def influxql(text):
    return "GET", "/query?" + urllib.parse.urlencode({"db": "logs", "q": text})


def flux(text):
    return "POST", "/api/v2/query", text.encode(), {"Content-Type": "application/vnd.flux"}


class QueryMemory(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.cluster = Cluster(folder.name, router=["--query-memory-bytes", "2MiB"])
        self.addCleanup(self.cluster.stop)
        lines = "".join(f'm s="{row:01000}" {1767225600 + row}\n' for row in range(ROWS))
        self.assertEqual(self.send("POST", "/api/v2/write?bucket=logs&precision=s", lines.encode())[0], 204)

    @contextlib.contextmanager
    def response(self, *request):
        with contextlib.closing(http.client.HTTPConnection(self.cluster.http, timeout=60)) as connection:
            connection.request(*request)
            with connection.getresponse() as response:
                yield response

    def send(self, *request):
        with self.response(*request) as response:
            return response.status, response.read().decode()

    def reserved(self):
        return int(re.search(r"\nmeridian_router_query_memory_bytes (\d+)", self.send("GET", "/metrics")[1])[1])

    def wait_until_returned(self):
        deadline = time.monotonic() + 30
        while self.reserved() > 0:
            self.assertLess(time.monotonic(), deadline, "the memory of a query that has ended is not returned")
            time.sleep(0.05)

    def test_a_stalled_reader_gives_way_to_a_large_query(self):
        # This answer has 30 MB, which no socket buffers.
        with self.response(*flux(f"{FROM} |> sort(desc: true)")) as unread:
            self.assertEqual(unread.status, 200)
            self.assertGreater(self.reserved(), 2 << 20)
            self.assertIn(f",{ROWS}]", self.send(*influxql("SELECT count(s) FROM m"))[1])
            self.assertEqual(self.send(*flux(f"{FROM} |> sort()"))[1].count(",_result,"), ROWS)
            self.assertIn(b"while other queries waited", unread.read()[-300:])
        self.wait_until_returned()

    def test_large_queries_take_turns(self):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            answers = pool.map(lambda _: self.send(*flux(f"{FROM} |> sort(desc: true)"))[1], range(4))
            self.assertEqual([text.count(",_result,") for text in answers], [ROWS] * 4)
        self.wait_until_returned()
