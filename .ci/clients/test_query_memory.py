"""Large queries share the memory of a router. Those that do not fit are told to come again, and small ones pass.

Needs MERIDIAN_BIN.
"""

import contextlib
import http.client
import re
import tempfile
import time
import unittest
import urllib.parse

from cluster import Cluster

DAY = "time >= '2026-01-01' AND time < '2026-01-02'"
FROM = 'from(bucket: "sparse") |> range(start: 2026-01-01T00:00:00Z, stop: 2026-01-02T00:00:00Z)'


def influxql(text):
    return "GET", "/query?" + urllib.parse.urlencode({"db": "sparse", "q": text})


def flux(text):
    return "POST", "/api/v2/query", text.encode(), {"Content-Type": "application/vnd.flux"}


class QueryMemory(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.cluster = Cluster(folder.name, router=["--query-memory-bytes", "2MiB"])
        self.addCleanup(self.cluster.stop)
        lines = "".join(f"m,host=h{host} f={host} 1767225600\n" for host in range(100))
        self.assertEqual(self.send("POST", "/api/v2/write?bucket=sparse&precision=s", lines.encode())[0], 204)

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

    def test_a_slow_reader_keeps_out_large_queries_until_it_leaves(self):
        large = [
            (influxql(f"SELECT max(f) FROM m WHERE {DAY} AND host = 'h1' GROUP BY time(1s)"), 503),
            (flux(f'{FROM} |> filter(fn: (r) => r.host == "h1") |> aggregateWindow(every: 1s, fn: mean)'), 429),
        ]
        # This answer has more than 200 MB, which no socket buffers.
        with self.response(*influxql(f"SELECT max(f) FROM m WHERE {DAY} GROUP BY time(1s), host")) as unread:
            self.assertEqual(unread.status, 200)
            self.assertGreater(self.reserved(), 2 << 20)
            for request, status in large:
                with self.response(*request) as refused:
                    self.assertEqual((refused.status, refused.getheader("Retry-After")), (status, "1"))
                    self.assertIn("2 MiB (query_memory_bytes)", refused.read().decode())
            self.assertIn(",100]", self.send(*influxql("SELECT count(f) FROM m"))[1])
            self.assertIn(",100\r\n", self.send(*flux(f"{FROM} |> group() |> count()"))[1])

        for request, _ in large:
            deadline = time.monotonic() + 30
            while self.reserved() > 0:
                self.assertLess(time.monotonic(), deadline, "the memory of a query that has ended is not returned")
                time.sleep(0.05)
            status, text = self.send(*request)
            self.assertEqual(status, 200)
            self.assertIn("2026-01-01T23:59:59Z", text)


if __name__ == "__main__":
    unittest.main()
