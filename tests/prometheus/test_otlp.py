"""OTLP metrics over HTTP and gRPC. Debian's Prometheus has no receiver to compare with."""

import gzip
import json
import time

import grpc
import pytest
from google.protobuf import json_format
from opentelemetry.exporter.otlp.proto.common.metrics_encoder import encode_metrics
from opentelemetry.exporter.otlp.proto.grpc.metric_exporter import OTLPMetricExporter as GrpcExporter
from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter as HttpExporter
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2 as messages
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2_grpc import MetricsServiceStub
from opentelemetry.sdk.metrics import Counter, Histogram
from opentelemetry.sdk.metrics.export import AggregationTemporality, MetricExportResult
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation

from harness.otlp_metrics import json_request, odd_points, shop_metrics
from harness.prometheus_api import EVERYTHING, data_of, succeeded
from harness.prometheus_peers import PeerTest

pytestmark = pytest.mark.slow

JSON = {"Content-Type": "application/json"}
PROTOBUF = {"Content-Type": "application/x-protobuf"}
GZIP = {"Content-Encoding": "gzip"}
SHOP = {
    "shop_orders_total{http_status=200,instance=a,job=eu/shop,paid=true}": "3",
    "shop_queue_bytes{instance=a,job=eu/shop}": "-2",
    "cpu_utilization_ratio{instance=a,job=eu/shop}": "0.25",
    "request_duration_seconds_bucket{instance=a,job=eu/shop,le=0.5}": "2",
    "request_duration_seconds_bucket{instance=a,job=eu/shop,le=1}": "3",
    "request_duration_seconds_bucket{instance=a,job=eu/shop,le=+Inf}": "4",
    "request_duration_seconds_count{instance=a,job=eu/shop}": "4",
    "request_duration_seconds_sum{instance=a,job=eu/shop}": "5.5",
    "target_info{host_name=h1,instance=a,job=eu/shop}": "1",
}


class Otlp(PeerTest):
    maxDiff = None

    def test_the_sdk_exports_over_http_and_grpc(self):
        senders = {
            "prometheus": GrpcExporter(self.cluster.grpc, insecure=True),
            "grpc_gzip": GrpcExporter(
                self.cluster.grpc, insecure=True, headers="database=grpc_gzip", compression=grpc.Compression.Gzip
            ),
            "http": HttpExporter(f"{self.meridian.url}/prometheus/http/v1/metrics"),
            "gzip": HttpExporter(f"{self.meridian.url}/prometheus/gzip/v1/metrics", compression=Compression.Gzip),
        }
        for database, sender in senders.items():
            with self.subTest(database):
                self.addCleanup(sender.shutdown)
                self.assertEqual(sender.export(shop_metrics()), MetricExportResult.SUCCESS)
                api = self.meridian.database(database)
                self.assertEqual(api.values(EVERYTHING), SHOP)
                (described,) = data_of(api.get("metadata"))["shop_orders_total"]
                self.assertEqual((described["type"], described["help"]), ("counter", "Orders taken."))

    def test_json_is_taken_plain_and_gzipped(self):
        body = as_json(encode_metrics(shop_metrics()))
        for database, data, headers in ("json", body, JSON), ("json_gzip", gzip.compress(body), JSON | GZIP):
            api = self.meridian.database(database)
            self.assertEqual(succeeded(api.send("/v1/metrics", data, headers)).json(), {})
            self.assertEqual(api.values(EVERYTHING), SHOP)

    def test_summaries_and_odd_values(self):
        request = json_request(odd_points(time.time_ns()))
        encoded = json_format.ParseDict(request, messages.ExportMetricsServiceRequest()).SerializeToString()
        expected = {"pause{quantile=0}": "1", "pause{quantile=0.5}": "2", "pause_count{}": "4", "pause_sum{}": "9"}
        expected |= {"bare_count{}": "2", "bare_bucket{le=+Inf}": "2"}
        expected |= {"text{}": "-7", "number{}": "7", "nan{}": "NaN", "infinite{}": "-Inf"}
        for database, body, headers in ("odd_json", json.dumps(request).encode(), JSON), ("odd", encoded, PROTOBUF):
            api = self.meridian.database(database)
            succeeded(api.send("/v1/metrics", body, headers))
            self.assertEqual(api.values(EVERYTHING), expected)
            self.assertEqual(api.dump()["ended{}"][0][1], "7ff0000000000002")

    def test_deltas_and_exponential_histograms_are_rejected_with_the_remedy(self):
        stub = MetricsServiceStub(self.enterContext(grpc.insecure_channel(self.cluster.grpc)))
        deltas = shop_metrics(preferred_temporality={Counter: AggregationTemporality.DELTA})
        exponential = shop_metrics(preferred_aggregation={Histogram: ExponentialBucketHistogramAggregation()})
        for rejected, request, setting in [
            ("shop_orders", encode_metrics(deltas), "TEMPORALITY_PREFERENCE"),
            ("request_duration", encode_metrics(exponential), "DEFAULT_HISTOGRAM_AGGREGATION"),
        ]:
            api = self.meridian.database(rejected)
            response = messages.ExportMetricsServiceResponse
            for reply in (
                stub.Export(request, metadata=[("database", rejected)], timeout=60),
                response.FromString(succeeded(api.send("/v1/metrics", request.SerializeToString(), PROTOBUF)).content),
                json_format.Parse(succeeded(api.send("/v1/metrics", as_json(request), JSON)).text, response()),
            ):
                self.assertEqual(reply.partial_success.rejected_data_points, 1)
                self.assertIn(f"OTEL_EXPORTER_OTLP_METRICS_{setting}", reply.partial_success.error_message)
            self.assertEqual(api.values(EVERYTHING), {name: SHOP[name] for name in SHOP if rejected not in name})

    def test_invalid_bodies_are_refused(self):
        body = encode_metrics(shop_metrics()).SerializeToString()
        wrong_type = json_request([{"name": "m", "gauge": {"dataPoints": [{"asDouble": []}]}}])
        for data, headers, status, cause in [
            (body[:-3], PROTOBUF, 400, "protobuf"),
            (gzip.compress(body)[:-20], PROTOBUF | GZIP, 400, "gzip"),
            (gzip.compress(bytes(200 << 20), 1), PROTOBUF | GZIP, 413, r"\d"),
            (b'{"resourceMetrics": [', JSON, 400, "json"),
            (b"[" * 100_000, JSON, 400, "json"),
            (json.dumps(wrong_type).encode(), JSON, 400, "json"),
            (body, {"Content-Type": "text/plain"}, 415, "text/plain"),
        ]:
            with self.subTest(data=data[:40], cause=cause):
                answer = self.meridian.send("/v1/metrics", data, headers)
                self.assertEqual(answer.status_code, status, answer.text)
                self.assertRegex(answer.text.lower(), cause)


def as_json(request):
    return json_format.MessageToJson(request, use_integers_for_enums=True).encode()
