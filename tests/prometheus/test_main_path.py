"""The main path of docs/start/prometheus.md: Prometheus writes, and Meridian answers as Prometheus does."""

import json

import pytest
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader

from harness.prometheus_peers import PeerTest, remote_write, scrape_config, time_between_samples, wait_for_scrapes
from prometheus.exporter import QUERIES, exporter

pytestmark = pytest.mark.tools("prometheus")


class MainPath(PeerTest):
    def test_samples_and_answers_equal_those_of_prometheus(self):
        config = scrape_config(api=[self.enterContext(exporter())])
        prometheus = self.start_prometheus(config | {"remote_write": [remote_write(self.meridian)]})
        wait_for_scrapes(prometheus, 10)
        end = time_between_samples(prometheus)
        self.assertGreater(self.assert_same_samples(self.meridian, prometheus, end), 400)
        for query in QUERIES:
            self.assert_same_answer(self.meridian, prometheus, query, time=end)
            self.assert_same_answer(self.meridian, prometheus, query, start=end - 5, end=end, step=1)

        query = "sum by (job) (rate(http_requests_total[5m]))"
        printed = self.cluster.meridian("query", "--db", "prometheus", "--promql", query, "--format", "json")
        self.assertEqual([json.loads(line)["job"] for line in printed.splitlines()], ["api"])

    def test_a_counter_of_opentelemetry_arrives(self):
        shop = self.meridian.database("shop")
        provider = MeterProvider([PeriodicExportingMetricReader(OTLPMetricExporter(f"{shop.url}/v1/metrics"))])
        provider.get_meter("shop").create_counter("shop.orders").add(3)
        provider.shutdown()
        self.assertEqual(shop.values("sum(shop_orders_total)"), {"{}": "3"})
