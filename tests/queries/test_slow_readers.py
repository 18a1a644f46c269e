"""A streamed answer comes whole to a reader that is slower than the timeout, and ends in an error if it breaks off."""

import contextlib
import http.client
import json
import tempfile
import time
import unittest
import urllib.parse
import urllib.request

import pytest
from influxdb_client import InfluxDBClient
from influxdb_client.client.flux_csv_parser import FluxQueryException

from harness.http_client import post, query
from harness.routers import add_router, small_cluster

pytestmark = pytest.mark.slow

TIMEOUT_SECONDS = 10
# The router waits so long for a client that reads nothing.
STALL_SECONDS = 60
# Far more bytes than sockets hold.
ROWS = 40_000
MARK = "x" * 1_000
FLUX = 'from(bucket: "d") |> range(start: 0)'


class SlowReaders(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cluster = small_cluster(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.addClassCleanup(cluster.stop)
        cls.patient = cluster.http
        cls.url = add_router(cluster, f"--query-timeout={TIMEOUT_SECONDS}s")
        for host in range(ROWS // 1_000):
            lines = "\n".join(f'm,h={host} s="{MARK}{row}" {row}' for row in range(1_000))
            assert post(f"http://{cluster.http}/write", lines, db="d", precision="s")[0] == 204

    def begin_all(self):
        """Returns the answers in Flux, and in InfluxQL's three formats."""
        select = f"{self.url}/query?" + urllib.parse.urlencode({"db": "d", "q": "SELECT s FROM m"})
        requests = [
            urllib.request.Request(f"{self.url}/api/v2/query", FLUX.encode()),
            urllib.request.Request(select),
            urllib.request.Request(f"{select}&chunked=true"),
            urllib.request.Request(select, headers={"Accept": "application/csv"}),
        ]
        return [self.enterContext(urllib.request.urlopen(request, timeout=60)) for request in requests]

    def test_waiting_for_the_reader_is_no_query_time(self):
        answers = self.begin_all()
        time.sleep(TIMEOUT_SECONDS + 2)
        self.assertEqual([answer.read().count(MARK.encode()) for answer in answers], [ROWS] * 4)

    def test_a_stalled_reader_is_told(self):
        flux, *influxql = self.begin_all()
        time.sleep(STALL_SECONDS + TIMEOUT_SECONDS + 2)
        self.assertIn(b',error,reference\r\n,"the client has read nothing', flux.read()[-300:])
        for answer in influxql:
            self.assertRaises(http.client.IncompleteRead, answer.read)

    def test_more_stalled_readers_than_slots_make_no_other_query_fail(self):
        for _ in range(150):
            stalled = self.enterContext(contextlib.closing(http.client.HTTPConnection(self.patient, timeout=60)))
            stalled.request("POST", "/api/v2/query", FLUX.encode())
        url = f"http://{self.patient}"
        self.assertEqual(query(url, "SELECT count(s) FROM m", db="d")["series"][0]["values"], [[0, ROWS]])
        self.assertEqual(post(f"{url}/api/v2/query", FLUX)[1].count(MARK), ROWS)

    def test_the_error_table_has_its_annotations(self):
        first = f'{FLUX} |> limit(n: 100) |> yield(name: "a")'
        broken = f'{first}\n{FLUX} |> limit(n: 1) |> toInt() |> yield(name: "b")'
        body = {"query": broken, "dialect": {"annotations": ["datatype", "group", "default"]}}
        status, text = post(f"{self.url}/api/v2/query", json.dumps(body))
        self.assertEqual(status, 200)
        header = "\r\n\r\n#datatype,string,string\r\n#group,true,true\r\n#default,,\r\n,error,reference\r\n"
        self.assertIn(header, text[-2_000:])
        with InfluxDBClient(self.url, org="o") as client:
            self.assertRaises(FluxQueryException, list, client.query_api().query_stream(broken))
