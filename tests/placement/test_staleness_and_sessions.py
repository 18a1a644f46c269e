"""Bounded staleness and sessions on real processes: voters in three regions, and a reader with a router in a fourth."""

import base64
import contextlib
import queue
import signal
import tempfile
import time
import unittest
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
import requests

from harness.cluster import Cluster
from harness.otlp_metrics import json_request
from harness.processes import wait_until
from harness.prometheus_wire import decode, message, read_request, series, snappy, varint, write_request
from harness.routers import add_router
from harness.settings import REPOSITORY
from harness.surface import data_messages

pytestmark = pytest.mark.slow

BOUND = "Meridian-Max-Staleness"
STALENESS = "Meridian-Staleness"
SESSION = "Meridian-Session"
TOKEN_FIELDS = ["cluster", "version", "coverage", "shards", "incarnations", "indexes"]
HOUR_NS = 3_600 * 10**9
NOW = int(time.time())
PLACEMENT = 'name = "far"\nshards = 2\nvoters = { r1 = 1, r2 = 1, r3 = 1 }\nreaders = { r4 = 1 }\n'
GOLDEN_FRAME = REPOSITORY / "crates/frame/testdata/frame_v2.hex"
SELECT = "/query?db=d&q=SELECT v FROM cpu"
METRICS = "/prometheus/d/api/v1"
# The path, the body of a POST, and a part of the answer.
READS = [
    (SELECT, None, "41.5"),
    ("/query?db=d&q=SELECT * FROM cpu WHERE host = 'oslo'", None, "41.5"),
    ("/query?db=d&q=SELECT last(v) FROM cpu GROUP BY *", None, "oslo"),
    ("/query?db=d&q=SHOW TAG VALUES FROM cpu WITH KEY = host", None, "oslo"),
    ("/query?db=d&q=SHOW TAG KEYS", None, "host"),
    ("/query?db=d&q=SHOW FIELD KEYS", None, "float"),
    ("/query?db=d&q=SHOW SERIES", None, "cpu,host=oslo"),
    ("/query?db=d&q=SHOW MEASUREMENTS", None, "cpu"),
    ("/query?q=SHOW DATABASES", None, '"d"'),
    ("/query?db=absent&q=SELECT v FROM cpu", None, "not found"),
    ("/api/v2/query", 'from(bucket: "d") |> range(start: -1d) |> filter(fn: (r) => r.host == "oslo")', "41.5"),
    (f"{METRICS}/query?query=up&time={NOW}", None, "shop"),
    (f"{METRICS}/query_range?query=sum(cpu_v)&start={NOW}&end={NOW}&step=1", None, "41.5"),
    (f"{METRICS}/series?match[]=up", None, "shop"),
    (f"{METRICS}/labels", None, "job"),
    (f"{METRICS}/label/job/values", None, "shop"),
    (f"{METRICS}/metadata", None, "success"),
    (f"{METRICS}/read", snappy(read_request([[("__name__", "=", "up")]], 0, NOW * 1_000)), "shop"),
    ("/api/v1/query?query=up", None, "success"),
    ("/api/cardinality?db=d", None, "cpu"),
    ("/api/databases", None, "far"),
    ("/api/v2/buckets", None, '"d"'),
]


class Regions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.cluster = cluster = Cluster(folder, nodes=4, shards=1, router=["--region", "r4"])
        cls.addClassCleanup(cluster.stop)
        (folder / "far.toml").write_text(PLACEMENT)
        cluster.meridian("placement", "apply", folder / "far.toml")
        cluster.meridian("db", "create", "d", "--placement", "far")
        cls.near = f"http://{cluster.http}"
        cls.far = add_router(cluster, "--region", "r1")
        cls.messages = data_messages(folder)
        cls.channel = cls.enterClassContext(grpc.insecure_channel(cluster.grpc, [("grpc.enable_http_proxy", 0)]))
        wait_until(lambda: send(f"{cls.far}/write?db=d&precision=s", f"cpu,host=oslo v=41.5 {NOW}").ok, "it is written")
        send(f"{cls.far}{METRICS}/write", samples("up")).raise_for_status()
        wait_until(lambda: not send(f"{cls.far}/api/status").json()["moves"], "the readers are placed", 90)

    def read(self, path, body=None, bound="1h", token="new"):
        response = send(self.near + path, body, bound, token)
        self.assertEqual(response.status_code, 200, f"{path}: {response.text}")
        return response

    def call(self, method, request, reply_type, **options):
        """Returns the last reply of a method of `Data`."""
        call = self.channel.unary_stream(f"/meridian.v1.Data/{method}")
        return reply_type.FromString(list(call(request.SerializeToString(), timeout=30, **options))[-1])

    def read_everything(self, token):
        """Reads by every route and method in one session. Returns the least staleness in ms, and the last token."""
        all_staleness = []
        for path, body, expected in READS:
            response = self.read(path, body, token=token)
            self.assertIn(expected.encode(), response.content, path)
            all_staleness.append(staleness_ms(response))
            token = response.headers[SESSION]
        data = self.messages
        oslo = {"measurement": "cpu", "matchers": [{"tag": "host", "op": "MATCH_OP_EQ", "value": "oslo"}]}
        for method, request, reply_type, expected in [
            ("Query", data.Select(fields=["v"], **oslo), data.QueryReply, "41.5"),
            ("Query", data.Select(measurement="up"), data.QueryReply, "shop"),
            ("Ask", data.AskRequest(language="LANGUAGE_INFLUXQL", text="SELECT v FROM cpu"), data.AskReply, "end"),
            ("Count", data.CountRequest(range={"end": 2**62}, **oslo), data.CountReply, "rows: 1"),
            ("Schema", data.SchemaRequest(), data.SchemaReply, "host"),
        ]:
            request.MergeFrom(type(request)(database="d", max_staleness=HOUR_NS, session_token=token))
            reply = self.call(method, request, reply_type)
            self.assertIn(expected, str(reply))
            end = reply.end if method == "Query" else reply
            self.assertTrue(end.HasField("staleness") and end.session_token, method)
            all_staleness.append(end.staleness / 10**6)
            token = end.session_token
        return min(all_staleness), token

    def wait_for_reader(self, token):
        """Waits until the reader has the state of a token, and the confirmation of that."""
        began = time.monotonic()

        def is_confirmed():
            waited_ms = (time.monotonic() - began) * 1_000
            return 0 < staleness_ms(self.read(SELECT, token=token)) < waited_ms - 2_000

        wait_until(is_confirmed, "the reader answers")

    @contextlib.contextmanager
    def voters_paused(self):
        voters = [self.cluster.processes[name] for name in ("n1", "n2", "n3")]
        for voter in voters:
            voter.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            for voter in voters:
                voter.send_signal(signal.SIGCONT)
            wait_until(lambda: send(self.near + SELECT).ok and send(self.far + SELECT).ok, "leaders answer", 90)

    def test_a_region_that_is_cut_off_answers_until_the_bound_runs_out(self):
        _, token = self.read_everything(self.read(SELECT, bound=None).headers[SESSION])
        self.wait_for_reader(token)
        with self.voters_paused(), ThreadPoolExecutor(16) as pool:
            time.sleep(2.1)
            self.assertGreaterEqual(self.read_everything(token)[0], 2_000)
            self.assertEqual(send(f"{self.near}/ready", bound="1h").status_code, 200)
            refused = [
                (SELECT, None, "1s"),
                ("/api/databases", None, "1s"),
                (f"{METRICS}/labels", None, "1s"),
                (SELECT, None, "1h", forged(token, indexes=varint(2**63) * 2)),
                ("/ready", None, "1s"),
                ("/ready",),
            ]
            need_leaders = [(SELECT,), ("/query?db=d&q=DELETE FROM cpu WHERE host =~ /none/", "", "1h")]
            answers = list(pool.map(lambda one: send(self.near + one[0], *one[1:]), refused + need_leaders))
            statuses = [answer.status_code for answer in answers]
            self.assertEqual(statuses, [503] * len(answers))
            self.assertRegex(answers[0].text, r"the staleness available is \d+ms")
            self.assertIn("E0044", answers[1].text)
            self.read_everything(token)
        metrics = send(f"{self.near}/metrics").text
        self.assertRegex(metrics, "meridian_router_reads_too_stale_total [1-9]")
        self.assertRegex(metrics, "meridian_router_staleness_seconds_count [1-9]")

    def test_a_region_without_nodes_is_logged(self):
        router = add_router(self.cluster, "--region", "r44").removeprefix("http://")
        self.addCleanup(self.cluster.end, router)
        wait_until(lambda: "no node is in this router's --region" in self.cluster.tail(router), "it warns")

    def test_answers_have_only_the_headers_that_were_asked_for(self):
        self.assertNotIn(SESSION, self.read(SELECT, token=None).headers)
        self.assertNotIn(STALENESS, self.read(SELECT, bound=None).headers)
        self.assertEqual(staleness_ms(self.read(SELECT, bound="0s")), 0)

    def test_a_session_reads_its_changes_through_another_router(self):
        token = "new"
        self.wait_for_reader(token)
        for number in range(12):
            removal = "DELETE FROM own WHERE id =~ /./" if number % 4 else "DROP MEASUREMENT own"
            for path, body in [("/write?db=d", f"own,id={number} f{number}=7.25"), (f"/query?db=d&q={removal}", "")]:
                token = send(self.far + path, body, "1h", token).headers[SESSION]
                response = self.read("/query?db=d&q=SELECT * FROM own", token=token)
                self.assertEqual(response.text.count("7.25"), 1 if body else 0, response.text)
                token = response.headers[SESSION]

    def test_every_change_puts_its_position_into_the_token(self):
        gauge = {"name": "level", "gauge": {"dataPoints": [{"timeUnixNano": str(NOW * 10**9), "asDouble": 1}]}}
        for path, body, status in [
            ("/write?db=d", "m v=1", 204),
            ("/api/v2/write?bucket=d", "m v=1", 204),
            ("/api/v2/write?bucket=d", "m v=1\nm v=", 400),
            (f"{METRICS}/write", samples("load"), 204),
            ("/prometheus/d/v1/metrics", json_request([gauge]), 200),
            ("/api/v2/delete?bucket=d", {"start": "1970-01-01T00:00:00Z", "stop": "1970-01-02T00:00:00Z"}, 204),
        ]:
            response = send(self.far + path, body, token="new")
            self.assertEqual(response.status_code, status, response.text)
            self.assertIn("indexes", token_fields(response.headers[SESSION]), path)
        data = self.messages
        row = {"measurement": "m", "fields": [{"name": "v", "f64": 1}]}
        for method, request, reply_type in [
            ("Write", data.WriteRequest(database="d", rows=[row], session_token="new"), data.FrameReply),
            ("Delete", data.DeleteRequest(database="d", range={"end": 1}, session_token="new"), data.DeleteReply),
        ]:
            reply = self.call(method, request, reply_type)
            indexes = b"".join(varint(witness.index) for witness in reply.witnesses)
            self.assertEqual(token_fields(reply.session_token)["indexes"], indexes)

    def test_each_frame_of_a_stream_has_its_own_token(self):
        self.cluster.meridian("db", "create", "frames", "--placement", "far")
        data = self.messages
        golden = bytes.fromhex(" ".join(line.partition("#")[0] for line in GOLDEN_FRAME.read_text().splitlines()))
        session = {"birth": time.time_ns(), "nonce": 1}
        frames = queue.SimpleQueue()
        self.addCleanup(frames.put, None)
        replies = self.channel.stream_stream("/meridian.v1.Data/WriteFrames")(iter(frames.get, None), timeout=90)

        def write(seq, token, frame=golden):
            request_id = {"session": session, "seq": seq}
            request = data.FrameRequest(database="frames", request=request_id, frame=frame, session_token=token)
            frames.put(request.SerializeToString())
            reply = data.FrameReply.FromString(next(replies))
            self.assertEqual(reply.request, request.request)
            return reply

        select = "/query?db=frames&q=SELECT free FROM mem"
        self.assertIn("malformed", write(1, "old").error.text)
        self.assertNotIn("values", self.read(select, bound=None).text)
        stored = write(2, "new")
        indexes = b"".join(varint(witness.index) for witness in stored.witnesses)
        self.assertEqual(token_fields(stored.session_token)["indexes"], indexes)
        self.assertIn(str(2**64 - 1), self.read(select, token=stored.session_token).text)
        refused = write(3, stored.session_token, golden[:-1])
        self.assertTrue(refused.HasField("error"))
        self.assertEqual(token_fields(refused.session_token)["indexes"], indexes)
        plain = write(4, "")
        self.assertEqual((plain.points, plain.session_token), (stored.points, ""))

    def test_a_streamed_answer_sends_only_the_next_read_to_leaders(self):
        windows = f"SELECT max(v) FROM cpu WHERE time > {NOW}s - 2d AND time <= {NOW}s GROUP BY time(1s)"
        token = self.read(SELECT, bound=None).headers[SESSION]
        streamed = self.read(f"/query?db=d&q={windows}; SELECT v FROM cpu", token=token)
        self.assertEqual(staleness_ms(streamed), 3_600_000)
        self.assertNotIn("indexes", token_fields(streamed.headers[SESSION]))
        token = self.read(SELECT, token=streamed.headers[SESSION]).headers[SESSION]
        self.wait_for_reader(token)
        with self.voters_paused():
            self.read(SELECT, token=token)
            self.assertEqual(send(self.near + SELECT, None, "1h", streamed.headers[SESSION]).status_code, 503)

    def test_bad_bounds_and_tokens_change_nothing(self):
        token = self.read(SELECT, bound=None).headers[SESSION]
        changes = [("/write?db=d", "cpu,host=oslo v=99.5"), ("/query?db=d&q=DELETE FROM cpu", "")]
        for options, cause in [
            ({"bound": "5"}, BOUND),
            ({"bound": "-5s"}, BOUND),
            ({"token": token[:-2]}, "malformed"),
            ({"token": "A" * 3_000}, "limit of 2048"),
            ({"token": forged(token, cluster="other")}, "belongs to cluster"),
            ({"token": forged(token, version=2**64 - 1)}, "of the catalogue"),
            ({"token": forged(token, incarnations=bytes([1, 2]))}, "incarnation"),
        ]:
            for path, body, *_ in READS + changes:
                response = send(self.near + path, body, **options)
                self.assertEqual(response.status_code, 400, path)
                self.assertIn(cause, response.text)
        rows = self.read(SELECT, bound=None).json()["results"][0]["series"][0]["values"]
        self.assertEqual([value for _, value in rows], [41.5])
        for fields, metadata, cause in [
            ({"max_staleness": -1}, [], "max_staleness is -1ns"),
            ({"session_token": "old"}, [], "E0046"),
            ({}, [(SESSION.lower(), "new")], "use the field session_token"),
        ]:
            request = self.messages.SchemaRequest(database="d", **fields)
            with self.assertRaisesRegex(grpc.RpcError, cause):
                self.call("Schema", request, self.messages.SchemaReply, metadata=metadata)

    def test_absurd_values_do_not_hang(self):
        token = self.read(SELECT, bound=None).headers[SESSION]
        self.read(SELECT, bound=f"{2**63 - 1}ns")
        self.read(SELECT, token=forged(token, indexes=varint(2**64 - 1) * 2))
        renewed = self.read(SELECT, token=forged(token, shards=bytes([100, 101]))).headers[SESSION]
        self.assertEqual(token_fields(renewed)["shards"], token_fields(token)["shards"])


def send(url, body=None, bound=None, token=None):
    headers = {BOUND: bound, SESSION: token}
    if isinstance(body, bytes):
        headers |= {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
    content = {"json" if isinstance(body, dict) else "data": body}
    with requests.Session() as session:
        session.trust_env = False
        return session.request("GET" if body is None else "POST", url, headers=headers, timeout=90, **content)


def samples(name):
    return snappy(write_request([series(name, [(NOW * 1_000, 1)], job="shop")], 1))


def staleness_ms(response):
    return int(response.headers[STALENESS].removesuffix("ms"))


def token_fields(token):
    fields = decode(base64.urlsafe_b64decode(token + "==")[1:-4])
    return {TOKEN_FIELDS[number - 1]: values[0] for number, values in fields.items()}


def forged(token, **changes):
    """Returns a token with other fields and a valid checksum."""
    content = b"\x01" + message(*map((token_fields(token) | changes).get, TOKEN_FIELDS))
    return base64.urlsafe_b64encode(content + zlib.crc32(content).to_bytes(4, "little")).decode().rstrip("=")
