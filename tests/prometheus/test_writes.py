"""Remote write 1 and 2 with odd and invalid input, and remote read."""

import math
import time
from dataclasses import replace

import pytest

from harness.http_client import query
from harness.prometheus_api import EVERYTHING, PROTOBUF, WRITE_HEADERS, PrometheusApi, data_of, succeeded
from harness.prometheus_peers import PeerTest
from harness.prometheus_wire import STALE, Series, field, histogram, read_request, series, snappy, varint, write_request
from harness.routers import add_router

pytestmark = [pytest.mark.slow, pytest.mark.tools("prometheus")]

NOW = int(time.time()) * 1000
ONE = [(NOW, 1.0)]


def setUpModule():
    """Renews the time of the samples, since an instant query sees only those of the last five minutes."""
    global NOW, ONE
    NOW = int(time.time()) * 1000
    ONE = [(NOW, 1.0)]


class Version1(PeerTest):
    version = 1

    def setUp(self):
        self.database = self.id().split(".test_")[-1][:40]
        self.api = self.meridian.database(self.database)

    def write(self, *batch):
        return self.api.write(batch, self.version)

    def send(self, body, **headers):
        return self.api.send("/api/v1/write", body, WRITE_HEADERS[self.version] | headers)

    def assert_answer(self, answer, status, written, cause="^", histograms=0, exemplars=0):
        self.assertEqual(answer.status_code, status, answer.text)
        self.assertRegex(answer.text, cause)
        if self.version == 2:
            kinds = ["Samples", "Histograms", "Exemplars"]
            counts = [answer.headers.get(f"X-Prometheus-Remote-Write-{kind}-Written") for kind in kinds]
            self.assertEqual(counts, [str(written), str(histograms), str(exemplars)])

    def test_values_keep_their_bits(self):
        texts = ["NaN", "+Inf", "-Inf", "-0", "0", "5e-324", "1e+21", "0.000001", "1e-07", "0.1"]
        odd = series("odd", list(enumerate([*map(float, texts), STALE], NOW - 100)))
        self.assert_answer(self.write(odd), 204, 11)
        self.assertEqual(self.api.dump(), {"odd{}": odd.bits()})
        self.assertEqual([value for _, value in self.api.result("odd[1h]")[0]["values"]], texts)
        self.assertEqual(self.api.values("odd"), {})

    def test_names_are_any_utf8(self):
        labels = {"my.tag": 'a "b",c=\\\n', "größe": "😀", "A": "1", "time": "t", "value": "v", "_field": "f"}
        self.assert_answer(self.write(series("温度.max", ONE, **labels)), 204, 1)
        (found,) = self.api.result('{"温度.max", "größe"="😀", value="v", time="t"}')
        self.assertEqual(found["metric"], labels | {"__name__": "温度.max"})
        self.assertEqual(data_of(self.api.get("label/U__my_2e_tag/values")), [labels["my.tag"]])

    def test_an_empty_label_is_no_label(self):
        self.assert_answer(self.write(series("m", [(NOW - 1, 1)], a=""), series("m", ONE)), 204, 2)
        self.assertEqual(self.api.values('count_over_time(m{a=""}[1h])'), {"{}": "2"})

    def test_samples_come_in_any_order_and_the_last_stays(self):
        self.assert_answer(self.write(series("m", [(NOW, 3), (NOW - 2, 1)])), 204, 2)
        for _ in range(2):
            self.assert_answer(self.write(series("m", [(NOW - 1, 2), (0, 7), (-5, 8), (NOW, 4)])), 204, 4)
        expected = series("m", [(-5, 8), (0, 7), (NOW - 2, 1), (NOW - 1, 2), (NOW, 4)])
        self.assertEqual(self.api.read([("__name__", "=", "m")], start=-(2**63), end=2**63 - 1), [[expected]])

    def test_requests_without_samples(self):
        self.assert_answer(self.write(), 204, 0)
        for text in "Old.", "New.", "Old.":
            self.assert_answer(self.write(replace(series("m", []), metadata=("gauge", text, "bytes"))), 204, 0)
            self.assertEqual(
                data_of(self.api.get("metadata")), {"m": [{"type": "gauge", "help": text, "unit": "bytes"}]}
            )
        self.assertEqual(data_of(self.api.get("label/__name__/values")), [])
        self.assertEqual(data_of(self.api.get("labels")), [])

    def test_exemplars_are_listed_by_query_and_time(self):
        traced = replace(series("m", ONE, job="api"), exemplars=[((NOW - 5, 0.5), "t1"), ((NOW, 2), "t2")])
        self.assert_answer(self.write(traced, series("other", ONE)), 204, 2, exemplars=2)
        listed = data_of(self.api.get("query_exemplars", query="rate(m[1m]) + other", start=NOW / 1000))
        exemplars = [{"labels": {"trace_id": "t2"}, "value": "2", "timestamp": NOW / 1000}]
        self.assertEqual(listed, [{"seriesLabels": dict(traced.labels), "exemplars": exemplars}])
        self.assertEqual(data_of(self.api.get("label/__name__/values")), ["m", "other"])

    def test_a_float_and_a_histogram_replace_each_other(self):
        native = replace(series("m", []), histograms=[histogram(NOW, [1, 0, 2], 7.5)])
        for _ in range(2):
            self.assert_answer(self.write(native), 204, 0, histograms=1)
            buckets = [[0, "0.25", "0.5", "1"], [0, "1", "2", "2"]]
            self.assertEqual(self.api.result("m")[0]["histogram"][1], {"count": "3", "sum": "7.5", "buckets": buckets})
            self.assert_answer(self.write(series("m", ONE)), 204, 1)
            self.assertEqual(self.api.values("m"), {"m{}": "1"})

    def test_256_labels_and_long_values_fit(self):
        wide = series("m", ONE, **{f"l{n}": "x" for n in range(255)})
        long = series("n", ONE, sql="x" * 60_000)
        self.assert_answer(self.write(wide, long), 204, 2)
        self.assertCountEqual(
            [one["metric"] for one in self.api.result(EVERYTHING)], map(dict, [wide.labels, long.labels])
        )
        self.assertEqual(self.api.values(f'count(n{{sql="{"x" * 60_000}"}})'), {"{}": "1"})

    def test_an_invalid_series_is_named_and_the_rest_stored(self):
        invalid = {
            "duplicate|twice": Series([("__name__", "m"), ("a", "1"), ("a", "2")], ONE),
            "256": series("m", ONE, **{f"l{n}": "x" for n in range(256)}),
            "sum of its buckets": replace(series("m", []), histograms=[histogram(NOW, [1, 2], 1, count=2)]),
            "schema": replace(series("m", []), histograms=[histogram(NOW, [1], 1, schema=-5)]),
            "name": Series([("a", "1")], ONE),
            "UTF-8": series("m", ONE, a="\udcff"),
            "NUL": series("m", ONE, a="\0"),
            "bytes": series("m", ONE, a="x" * 100_000),
            "time": series("m", [(2**62, 1)]),
        }
        for value, (cause, bad) in enumerate(invalid.items()):
            with self.subTest(cause):
                answer = self.write(series("a", [(NOW, value)]), bad, series("z", [(NOW, value)]))
                self.assert_answer(answer, 400, 2, cause)
                self.assertEqual(self.api.values(EVERYTHING), {"a{}": str(value), "z{}": str(value)})

    def test_damaged_bodies_are_refused(self):
        body = write_request([series("m", ONE, job="api")], self.version)
        for length in range(1, len(snappy(body))):
            self.assert_answer(self.send(snappy(body)[:length]), 400, 0, "snappy")
        for missing in range(1, 20):
            self.assert_answer(self.send(snappy(body[:-missing])), 400, 0, "protobuf")
        self.assert_answer(self.send(snappy(body[:1] + varint(2**62))), 400, 0, "protobuf")
        self.assert_answer(self.send(varint(2**32 - 1) + b"\0x"), 413, 0, "4294967295")

    def test_other_encodings_and_messages_get_415(self):
        for header, value in ("Content-Encoding", "zstd"), ("Content-Type", "application/x-protobuf;proto=v3"):
            self.assertEqual(self.send(snappy(b""), **{header: value}).status_code, 415)

    def test_a_missing_database_makes_the_sender_retry(self):
        self.api = PrometheusApi(add_router(self.cluster, "--prometheus-database", "later"))
        answer = self.write(series("m", ONE))
        self.assert_answer(answer, 503, 0, "later")
        self.assertIn("Retry-After", answer.headers)
        self.cluster.meridian("db", "create", "later")
        self.assert_answer(self.write(series("m", ONE)), 204, 1)
        self.assertEqual(self.meridian.database("later").values("m"), {"m{}": "1"})
        self.assertEqual(self.meridian.values("m"), {})

    def test_other_languages_see_a_measurement_without_stale_markers(self):
        succeeded(self.write(series("m", [(1000, 1), (2000, STALE), (3000, 2)]), series("other", ONE)))
        (found,) = query(self.meridian.url, "SELECT count(value), sum(value) FROM m", db=self.database)["series"]
        self.assertEqual((found["name"], found["values"]), ("m", [[0, 2, 3]]))
        flux = f'from(bucket: "{self.database}") |> range(start: 0) |> filter(fn: (r) => r._measurement == "m")'
        flux += ' |> count() |> keep(columns: ["_value"])'
        answer = self.meridian.send("/api/v2/query", flux.encode(), {"Content-Type": "application/vnd.flux"})
        self.assertEqual(answer.text.split()[1:], [",_result,0,2"])
        self.assertNotIn("error", query(self.meridian.url, "DROP MEASUREMENT m", db=self.database))
        self.assertEqual(list(self.api.dump()), ["other{}"])
        succeeded(self.write(series("m", ONE)))
        self.assertEqual(self.api.values("m"), {"m{}": "1"})


class Version2(Version1):
    version = 2

    def test_a_reference_beyond_the_symbols_is_refused(self):
        body = field(4, "") + field(5, field(1, bytes([7, 8])) + field(2, field(1, 1.0)))
        self.assert_answer(self.send(snappy(body)), 400, 0, "symbol")


class RemoteRead(PeerTest):
    def test_each_query_gets_its_sorted_series_with_both_ends(self):
        samples = [(NOW + at, math.pi * at) for at in range(5)]
        label_sets = [{}, {"a": "1"}, {"a": "10", "b": "x"}, {"a": "2"}, {"b": "y"}, {"Z": "1"}]
        batch = [series(name, samples, **labels) for name in ("m", "mm") for labels in label_sets]
        prometheus = self.start_prometheus({})
        for server in self.meridian, prometheus:
            succeeded(server.write(batch))
        queries = [
            [("__name__", "=~", "m+")],
            [("__name__", "=", "none")],
            [("a", "=~", "1|2")],
            [("__name__", "=", "m"), ("a", "!=", "1"), ("b", "!~", "y.*")],
        ]
        expected = prometheus.read(*queries, start=NOW + 1, end=NOW + 3)
        self.assertEqual(list(map(len, expected)), [12, 0, 4, 4])
        self.assertEqual(
            self.meridian.read(*queries, start=NOW + 1, end=NOW + 3),
            [sorted(result, key=lambda one: one.labels) for result in expected],
        )

    def test_invalid_requests_are_refused(self):
        body = read_request([[("a", "=~", "(")]], 0, 1)
        for data, status, cause in [
            (snappy(body), 422, "pattern"),
            (snappy(body)[:-1], 400, "snappy"),
            (snappy(body[:-1]), 400, "(?i)protobuf"),
            (varint(2**32 - 1) + b"\0x", 400, "4294967295"),
        ]:
            with self.subTest(cause):
                answer = self.meridian.send("/api/v1/read", data, PROTOBUF)
                self.assertEqual(answer.status_code, status, answer.text)
                self.assertRegex(answer.text, cause)
