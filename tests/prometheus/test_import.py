"""`meridian import --from-prometheus` copies the history of a real Prometheus or VictoriaMetrics."""

import json
import math
import random
import re
import struct
import subprocess
import tempfile
import threading
import time
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import cramjam
import pytest

from harness.ports import unused_address
from harness.processes import clean_environment, wait_until
from harness.prometheus_api import PLAIN_CLIENT, PROTOBUF, series_name, succeeded
from harness.prometheus_peers import PeerTest, is_prometheus_3, prometheus_server, remote_read
from harness.prometheus_wire import STALE, decode, histogram, series, snappy

pytestmark = pytest.mark.tools("prometheus")

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
# The history has three whole days, from this midnight on.
START = (int(time.time() * 1000) // DAY - 4) * DAY
END = START + 3 * DAY
# Prometheus then takes samples of all these days in any order, and writes no block during a test.
ONE_HEAD = ["--storage.tsdb.min-block-duration=30d", "--storage.tsdb.retention.time=10y"]
NAN_WITH_PAYLOAD = struct.unpack(">d", bytes.fromhex("fff8000000000123"))[0]
# Prometheus answers a remote read with 0 in place of -0, since its encoder leaves out a field that equals zero.
ODD_VALUES = [math.nan, NAN_WITH_PAYLOAD, math.inf, -math.inf, 0.0, 5e-324, 1.7976931348623157e308, STALE]


def history(odd_values=ODD_VALUES, digits=17):
    """Returns series with samples around the times at which slices end, and series that exist for a short time."""
    generator, times = random.Random(4), range(START, END, 10 * MINUTE)
    around = [at + step for at in times for step in (0, 1, 10 * MINUTE - 1)]
    batch = [series("borders", [(at, at - START) for at in around], job="api")]
    for job in "api", "db", "web":
        batch.append(series("load", [(at, round(generator.random(), digits)) for at in times], job=job))
    batch.append(series("odd", list(zip(times[140:], odd_values, strict=False)), job="db", room='küche "a"\\\n'))
    batch += [series(f"day_{day}:once", [(START + day * DAY + 5 * HOUR, day)], job="web") for day in range(3)]
    return batch


def native_histograms():
    samples = [histogram(at, [1, 2, at % 97], 1.5, schema=2) for at in range(START, END, HOUR)]
    return replace(series("wait_seconds", []), histograms=samples)


def bits(batch, start=0, end=math.inf, **labels):
    """Returns the samples of a span of time as `PrometheusApi.dump` does, with further labels."""
    found = {
        series_name(labels | dict(one.labels)): [(at, value) for at, value in one.bits() if start <= at < end]
        for one in batch
    }
    return {name: samples for name, samples in found.items() if samples}


def count(samples):
    return sum(map(len, samples.values()))


def rfc3339(at):
    return datetime.fromtimestamp(at // 1000, UTC).strftime(f"%Y-%m-%dT%H:%M:%S.{at % 1000:03}Z")


@contextmanager
def http_server(answer):
    """Serves the status and the body that `answer` returns for a request and its body. Yields the URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = answer(self, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            # The client may have been killed.
            with suppress(ConnectionError):
                self.send_response_only(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        do_POST = do_GET

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def forward(source, request, body):
    headers = {name: request.headers[name] for name in PROTOBUF if name in request.headers}
    answer = PLAIN_CLIENT.request(request.command, source.url + request.path, content=body, headers=headers)
    return answer.status_code, answer.content


def start_of_read(request, body):
    """Returns the first time that a remote read asks for, and 0 for any other request."""
    if not request.path.endswith("/read"):
        return 0
    return decode(decode(bytes(cramjam.snappy.decompress_raw(body)))[1][0])[1][0]


class ImportTest(PeerTest):
    """Gives each test an empty database and a state file."""

    def setUp(self):
        self.state = Path(tempfile.mkdtemp(dir=self.folder), "state.json")
        self.create_database()

    def create_database(self):
        self.database = Path(tempfile.mkdtemp(dir=self.folder)).name
        self.cluster.meridian("db", "create", self.database)
        self.target = self.meridian.database(self.database)

    @classmethod
    def prometheus_with(cls, batch, *flags, **external_labels):
        source = cls.start_prometheus({"global": {"external_labels": external_labels}}, *ONE_HEAD, *flags)
        succeeded(source.write(batch))
        return source

    def command(self, url, *flags):
        places = ["--db", self.database, "--server", self.cluster.grpc, "--state-file", str(self.state)]
        return [self.cluster.binary, "import", "--from-prometheus", url, *places, *flags]

    def attempt(self, url, *flags, code=0):
        command = self.command(url, *flags)
        done = subprocess.run(command, capture_output=True, text=True, env=clean_environment(), check=False)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done

    def assert_copies(self, url, expected, *flags):
        """Copies, and checks the samples and the summary. The database may have had some of them."""
        summary = json.loads(self.attempt(url, "--json", *flags).stdout)
        self.assertEqual(self.target.dump(), expected)
        figures = [summary[name] for name in ("copied", "in_source", "in_cluster", "refused", "missing")]
        self.assertEqual(figures, [count(expected)] * 3 + [0, []])
        self.assertFalse(self.state.exists())


class FromPrometheus(ImportTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.source = cls.prometheus_with(history())

    def test_all_bits_arrive_once_and_a_second_run_changes_nothing(self):
        self.assertEqual(self.source.dump(), bits(history()))
        self.assert_copies(self.source.url, bits(history()))
        self.assert_copies(self.source.url + "/api/v1/read", bits(history()), "--start", "-1y", "--parallel", "1")

    def test_the_source_may_already_read_from_the_cluster(self):
        source = self.start_prometheus({"remote_read": [remote_read(self.target)]}, *ONE_HEAD)
        succeeded(source.write(history()))
        self.assert_copies(source.url, bits(history()), "--start=-9d")

    def test_start_is_included_and_end_is_not(self):
        for start, end in (START + HOUR, START + 2 * DAY), (START + DAY - 1, START + DAY + 1), (START + 1, START + 2):
            self.create_database()
            flags = "--start", rfc3339(start), "--end", rfc3339(end)
            self.assert_copies(self.source.url, bits(history(), start, end), *flags)

    def test_a_selector_chooses_series_and_only_those_are_compared(self):
        others = [series("other", [(START + HOUR, 1)], job="other")]
        for selector, is_chosen in {
            "load": lambda labels: labels["__name__"] == "load",
            '{job="db"}': lambda labels: labels["job"] == "db",
            '{absent="",job=~"d.|we"}': lambda labels: labels["job"] == "db",
            '{__name__=~"lo.*|day.*",job!~"api|db"}': lambda labels: labels["job"] == "web",
            r'{room="küche \"a\"\\\n"}': lambda labels: "room" in labels,
        }.items():
            with self.subTest(selector):
                self.create_database()
                succeeded(self.target.write(others))
                expected = bits(one for one in history() if is_chosen(dict(one.labels)))
                summary = json.loads(self.attempt(self.source.url, "--match", selector, "--start=-9d", "--json").stdout)
                self.assertEqual(self.target.dump(), expected | bits(others))
                self.assertEqual([summary["in_source"], summary["in_cluster"]], [count(expected)] * 2)

    def test_labels_are_added_and_never_replaced(self):
        flags = "--label", "cluster=eu", "--label", "zone=a b", "--start=-9d"
        self.assert_copies(self.source.url, bits(history(), cluster="eu", zone="a b"), *flags)
        refusal = self.attempt(self.source.url, "--label", "job=api", "--match", "load", code=3).stderr
        self.assertRegex(refusal, '"load" has the label "job" already')

    def test_a_dry_run_stores_nothing(self):
        flags = "--dry-run", "--start", rfc3339(START + 1), "--end", rfc3339(END)
        plan = json.loads(self.attempt(self.source.url, *flags, "--json").stdout)
        times = [datetime.fromisoformat(plan[name]).timestamp() * 1000 for name in ("start", "end")]
        self.assertEqual((plan["metrics"], plan["database"], times), (6, self.database, [START + 1, END]))
        self.assertIn("would copy 1 metric from", self.attempt(self.source.url, *flags, "--match", "load").stdout)
        self.assertEqual((self.target.dump(), self.state.exists()), ({}, False))

    def test_history_beyond_the_retention_is_refused_with_a_start_that_works(self):
        self.cluster.meridian("db", "alter", self.database, "--retention", "3d")
        refusal = self.attempt(self.source.url, code=3).stderr
        self.assertIn("retention of 3d", refusal)
        self.assertEqual(self.target.dump(), {})
        start = re.search(r"add --start (\S+),", refusal)[1]
        self.attempt(self.source.url, "--start", start)
        # The oldest samples may have expired since.
        kept = round(datetime.fromisoformat(start).timestamp() * 1000) + 10 * MINUTE
        (found,) = self.target.read([("__name__", "=~", ".+")], start=kept)
        self.assertEqual(bits(found), bits(history(), kept))

    def kill_on_the_last_day(self):
        """Kills a copy in the middle of its last metric. Returns the source's URL, and the starts of later reads."""
        released, starts = threading.Event(), []

        def answer(request, body):
            starts.append(start_of_read(request, body))
            if start_of_read(request, body) > END - DAY:
                released.wait()
            return forward(self.source, request, body)

        def is_on_the_last_day():
            progress = self.state.exists() and json.loads(self.state.read_text())["checkpoints"]
            return progress and str(END - DAY) in progress["days"] and "load" in progress["done_names"]

        url = self.enterContext(http_server(answer))
        with subprocess.Popen(self.command(url, "--start=-9d"), env=clean_environment()) as process:
            try:
                wait_until(lambda: process.poll() is not None or is_on_the_last_day(), "two days are saved")
                self.assertIsNone(process.poll())
            finally:
                process.kill()
                released.set()
        starts.clear()
        return url, starts

    def test_a_killed_copy_resumes(self):
        url, starts = self.kill_on_the_last_day()
        self.assertLess(count(self.target.dump()), count(bits(history())))
        self.assertIn("not a state file for this", self.attempt(url, "--start=-8d", code=2).stderr)
        summary = json.loads(self.attempt(url, "--start=-9d", "--json").stdout)
        self.assertEqual(self.target.dump(), bits(history()))
        self.assertEqual([summary["in_source"], summary["in_cluster"]], [count(bits(history()))] * 2)
        self.assertEqual(min(start for start in starts if start >= START), END - DAY)
        self.assertEqual(summary["copied"], 1)

    def test_the_comparison_names_the_day_that_lacks_a_sample(self):
        url, _ = self.kill_on_the_last_day()
        delete = f"DELETE FROM __metrics__ WHERE time = '{rfc3339(START + DAY + 1)}'"
        self.cluster.meridian("query", "--db", self.database, "--influxql", delete)
        done = self.attempt(url, "--start=-9d", code=9)
        self.assertRegex(done.stdout, f"missing from {rfc3339(START + DAY)[:10]}.*: 1 sample\n")
        self.assertIn("run the command again", done.stderr)
        self.assert_copies(url, bits(history()), "--start=-9d")

    def test_samples_that_came_out_of_order_are_copied(self):
        source = self.start_prometheus({"storage": {"tsdb": {"out_of_order_time_window": "10d"}}})
        newest = series("load", [(int(time.time()) * 1000, 1)], job="new")
        late = [*history([1.0]), series("at_midnight", [(START - DAY, 1)])]
        for batch in [newest], late:
            succeeded(source.write(batch))
        self.assert_copies(source.url, bits([newest, *late]))
        self.create_database()
        flags = "--start", rfc3339(START + DAY), "--end", rfc3339(END)
        self.assertEqual(json.loads(self.attempt(source.url, *flags, "--dry-run", "--json").stdout)["metrics"], 4)
        self.assert_copies(source.url, bits(late, START + DAY, END), *flags)
        self.cluster.meridian("db", "alter", self.database, "--retention", "3d")
        self.assertIn("retention of 3d", self.attempt(source.url, code=3).stderr)

    def test_samples_that_only_a_query_finds_are_missing(self):
        def answer(request, body):
            is_hidden = start_of_read(request, body) and b"day_1:once" in bytes(cramjam.snappy.decompress_raw(body))
            return (200, snappy(b"")) if is_hidden else forward(self.source, request, body)

        summary = json.loads(self.attempt(self.enterContext(http_server(answer)), "--json", code=9).stdout)
        self.assertEqual([(day[:10], samples) for day, samples in summary["missing"]], [(rfc3339(START + DAY)[:10], 1)])

    def test_a_source_without_queries_is_copied_with_a_warning(self):
        def answer(request, body):
            return (404, b"") if request.path.endswith("/query") else forward(self.source, request, body)

        self.assertIn("not counted", self.attempt(self.enterContext(http_server(answer)), "--start=-9d").stderr)
        self.assertEqual(self.target.dump(), bits(history()))

    def test_a_source_that_fails_now_and_then_is_asked_again(self):
        asked = set()

        def answer(request, body):
            if start_of_read(request, body) == START + DAY and body not in asked:
                asked.add(body)
                return 503, b"Service Unavailable"
            return forward(self.source, request, body)

        self.assert_copies(self.enterContext(http_server(answer)), bits(history()), "--start=-9d")
        self.assertTrue(asked)

    def test_credentials_and_the_tenant_are_sent(self):
        def answer(request, body):
            is_known = (request.headers["Authorization"], request.headers["X-Scope-OrgID"]) == ("Basic YTpi", "team")
            return forward(self.source, request, body) if is_known else (401, b"Unauthorized")

        url, file = self.enterContext(http_server(answer)), self.state.with_name("credentials")
        self.assertIn("--prometheus-credentials", self.attempt(url, code=5).stderr)
        file.write_text("a:b\n")
        flags = "--prometheus-credentials", str(file), "--prometheus-tenant", "team", "--start=-9d"
        self.assert_copies(url, bits(history()), *flags)

    def test_errors_name_their_cause(self):
        page = self.enterContext(http_server(lambda *_: (200, b"<html>Please sign in</html>")))
        silent = self.enterContext(http_server(lambda *_: (200, b"")))
        for url, flags, code, cause in [
            (self.source.url.removeprefix("http://"), [], 2, "takes http://HOST:PORT"),
            (f"http://{unused_address()}", [], 6, "refused"),
            (self.source.url.replace("http:", "https:"), [], 5, "TLS"),
            (self.source.url + "/wrong", [], 3, "status 404"),
            (page, [], 3, "does not respond like Prometheus"),
            (silent, [], 3, "does not respond like Prometheus"),
            (self.source.url, ["--match", "rate(load[1m])"], 2, "--match"),
            (self.source.url, ["--match", "absent", "--start=-9d"], 4, "no such series"),
            (self.source.url, ["--label", "__name__=a"], 2, "__name__"),
            (self.source.url, ["--label", "a=1", "--label", "a=2"], 2, "twice"),
        ]:
            with self.subTest(url=url, flags=flags):
                self.assertIn(cause, self.attempt(url, *flags, code=code).stderr)
        self.assertEqual(self.target.dump(), {})
        self.database = "absent"
        self.assertIn("meridian db create absent", self.attempt(self.source.url, code=4).stderr)


@pytest.mark.slow
class FromOtherServers(ImportTest):
    def test_blocks_with_months_between_them_are_copied(self):
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        times = [START - days * DAY + minute * MINUTE for days in (400, 45, 0) for minute in range(-130, 130)]
        for start in range(0, len(times), 260):
            lines = [f'old{{job="api"}} {at / 7} {at // 1000}\n' for at in times[start : start + 260]]
            (folder / "samples").write_text("".join(lines) + "# EOF\n")
            create = ["promtool", "tsdb", "create-blocks-from", "openmetrics", "samples", "data"]
            subprocess.run(create, cwd=folder, check=True, capture_output=True)
        source = self.enterContext(prometheus_server(folder, {}, "--storage.tsdb.retention.time=10y"))
        self.assert_copies(source.url, bits([series("old", [(at, at / 7) for at in times], job="api")]))

    def test_slices_shrink_to_the_limit_of_the_source(self):
        source = self.prometheus_with(history(), "--storage.remote.read-sample-limit=20", "--query.max-samples=50")
        self.assertRaisesRegex(AssertionError, "exceeded sample limit", source.dump)
        self.assert_copies(source.url, bits(history()))

    def test_metrics_that_exceed_the_limit_only_together_are_read_apart(self):
        times = [START + HOUR, START + DAY + HOUR]
        batch = [series(name, [(at, 1) for at in times], pod=pod) for name in "abcd" for pod in "123"]
        self.assert_copies(self.prometheus_with(batch, "--storage.remote.read-sample-limit=4").url, bits(batch))

    def test_a_limit_below_the_samples_of_one_instant_is_named(self):
        source = self.prometheus_with(history(), "--storage.remote.read-sample-limit=2")
        refusal = self.attempt(source.url, "--match", "load", code=3).stderr
        self.assertRegex(refusal, r"(?s)exceeded sample limit \(2\).*raise the source's limits")

    def test_external_labels_arrive(self):
        source = self.prometheus_with(history(), cluster="eu", replica="a")
        self.assert_copies(source.url, bits(history(), cluster="eu", replica="a"))
        self.create_database()
        self.assert_copies(source.url, bits(history(), cluster="eu", replica="a"), "--label", "cluster=eu")
        self.assertIn('"cluster" already', self.attempt(source.url, "--label", "cluster=us", code=3).stderr)

    def test_a_selector_finds_a_label_that_equals_an_external_one(self):
        batch = [series("m", [(START, 1)], cluster=name) for name in ("eu.1", "eu-1")] + [
            series("m", [(START, 2)], a="b")
        ]
        source = self.prometheus_with(batch, cluster="eu.1")
        self.assert_copies(source.url, bits(batch[:1]), "--match", '{cluster="eu.1"}')

    def test_a_database_that_thins_lacks_no_sample(self):
        self.cluster.meridian("db", "alter", self.database, "--thin", "1d:1h")
        batch = [series("m", [(at, 1) for at in range(START, END, MINUTE)])]
        source = self.prometheus_with(batch)
        self.attempt(source.url)
        expected = bits([series("m", [(at, 1) for at in range(START, END, HOUR)])])
        wait_until(lambda: self.target.dump() == expected, "the samples are thinned")
        summary = json.loads(self.attempt(source.url, "--json").stdout)
        self.assertEqual((summary["days_not_compared"], summary["missing"]), (3, []))

    def test_samples_that_the_database_refuses_are_counted(self):
        wide = series("wide", [(START, 1), (START + 1, 2)], **{f"l{number}": "x" for number in range(300)})
        source = self.prometheus_with([*history(), wide])
        summary = json.loads(self.attempt(source.url, "--json", code=9).stdout)
        self.assertEqual((summary["refused"], summary["missing"]), (2, []))
        self.assertIn("wide", summary["reasons"][0])
        self.assertEqual(self.target.dump(), bits(history()))

    def test_native_histograms_and_negative_zero_are_copied_from_another_database(self):
        source, floats = self.meridian.database("histograms"), history([*ODD_VALUES, -0.0])
        succeeded(source.write([native_histograms(), *floats]))
        summary = json.loads(self.attempt(source.url, "--json").stdout)
        self.assertEqual([summary["in_source"], summary["in_cluster"]], [count(bits(floats)) + 72] * 2)
        self.assertEqual(self.target.dump(), source.dump())
        self.assertIn("8000000000000000", str(self.target.dump()))
        found, expected = (one.result("wait_seconds[9d]") for one in (self.target, source))
        self.assertEqual((found, len(found[0]["histograms"])), (expected, 72))

    def test_native_histograms_are_copied_or_named_as_lost(self):
        source = self.prometheus_with([native_histograms(), *history()], "--enable-feature=native-histograms")
        warnings = self.attempt(source.url, code=0 if is_prometheus_3() else 9).stderr
        self.assertEqual(self.target.dump(), bits(history()))
        if is_prometheus_3():
            self.assertNotIn("native histograms", warnings)
            self.assertEqual(self.target.values("count_over_time(wait_seconds[9d])"), {"{}": "72"})
        else:
            self.assertIn("native histograms are not copied", warnings)


@pytest.mark.slow
@pytest.mark.tools("victoria_metrics")
class FromVictoriaMetrics(ImportTest):
    # It stores decimal numbers of about 12 digits, and neither -0 nor any other NaN.
    batch = history([1.0, math.inf, -math.inf, STALE, -2.5e3], digits=6)

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.source = cls.start_victoria("victoria-metrics", "-storageDataPath=data", "-retentionPeriod=10y")
        succeeded(cls.source.write(cls.batch))
        wait_until(lambda: cls.exported() == count(bits(cls.batch)), "it shows all samples")

    @classmethod
    def exported(cls):
        succeeded(PLAIN_CLIENT.get(f"{cls.source.url}/internal/force_flush"))
        lines = succeeded(cls.source.get("export", **{"match[]": '{job!=""}', "start": START // 1000})).iter_lines()
        # The infinities of 1.79 are no JSON.
        return sum(len(line.partition('"timestamps":')[2].split(",")) for line in lines)

    def test_all_samples_arrive_once(self):
        self.assert_copies(self.source.url, bits(self.batch))

    def test_a_selection_arrives_with_a_label(self):
        start, end = START + HOUR + 1, START + 2 * DAY
        flags = "--match", '{job=~"api|db"}', "--label", "site=eu", "--start", rfc3339(start), "--end", rfc3339(end)
        chosen = [one for one in self.batch if ("job", "web") not in one.labels]
        self.assert_copies(self.source.url, bits(chosen, start, end, site="eu"), *flags)

    def test_one_metric_is_chosen_by_its_name(self):
        name = next(value for label, value in self.batch[0].labels if label == "__name__")
        chosen = [one for one in self.batch if ("__name__", name) in one.labels]
        self.assert_copies(self.source.url, bits(chosen), "--match", f"{{__name__={json.dumps(name)}}}")

    def test_the_copy_begins_on_the_first_day_with_samples(self):
        self.cluster.meridian("db", "alter", self.database, "--retention", "7d")
        plan = json.loads(self.attempt(self.source.url, "--dry-run", "--json").stdout)
        self.assertEqual(plan["metrics"], 6)
        self.assertLessEqual(abs(datetime.fromisoformat(plan["start"]).timestamp() * 1000 - START), DAY)
