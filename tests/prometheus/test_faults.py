"""Prometheus writes while nodes are killed and the router restarts, and no sample is lost."""

import pytest

from harness.prometheus_api import data_of
from harness.prometheus_peers import (
    PeerTest,
    is_prometheus_3,
    remote_read,
    remote_write,
    scrape_config,
    time_between_samples,
    wait_for_scrapes,
)
from harness.prometheus_wire import series
from prometheus.exporter import QUERIES, exporter

pytestmark = [pytest.mark.slow, pytest.mark.tools("prometheus")]


class Faults(PeerTest):
    nodes = 3

    def test_no_sample_is_lost(self):
        targets = {1: self.meridian} | ({2: self.meridian.database("second")} if is_prometheus_3() else {})
        config = scrape_config(api=[self.enterContext(exporter()) for _ in range(2)])
        config["remote_write"] = [remote_write(target, version) for version, target in targets.items()]
        flags = ["--enable-feature=metadata-wal-records"] if is_prometheus_3() else []
        prometheus = self.start_prometheus(config, *flags)
        wait_for_scrapes(self.meridian, 8)
        self.cause_faults(prometheus)

        end = time_between_samples(prometheus)
        for version, target in targets.items():
            count = self.assert_same_samples(target, prometheus, end)
            self.assertGreater(count, 5000)
            print(f"remote write {version}: {count} samples are equal")
            reader = self.start_prometheus({"remote_read": [remote_read(target)]})
            for query in QUERIES:
                for server in target, reader:
                    self.assert_same_answer(server, prometheus, query, time=end)
                    self.assert_same_answer(server, prometheus, query, start=end - 120, end=end, step=1)
            self.assertEqual(
                data_of(target.get("metadata", metric="http_requests_total")),
                data_of(prometheus.get("metadata", metric="http_requests_total")),
            )
        self.assertGreater(prometheus.metric("prometheus_remote_storage_samples_retried_total"), 0)
        self.assertEqual(prometheus.metric("prometheus_remote_storage_samples_failed_total"), 0)

    def cause_faults(self, prometheus):
        """Kills the node with most leaders, restarts the router in both ways, and then takes the majority away."""
        first = self.cluster.busiest()
        self.cluster.kill_node(first)
        wait_for_scrapes(prometheus, 16)
        for in_order in False, True:
            arguments = self.cluster.processes["router"].args[1:]
            self.cluster.end("router", in_order)
            wait_for_scrapes(prometheus, 6)
            self.cluster.start("router", *arguments)
            self.cluster.wait_ready()
            wait_for_scrapes(self.meridian, 8)

        probe = self.meridian.database("probe")
        self.assertEqual(probe.write([series("probe", [(1, 1)])]).status_code, 204)
        second = self.cluster.busiest()
        self.cluster.kill_node(second)
        wait_for_scrapes(prometheus, 16)
        self.assertEqual(probe.write([series("probe", [(2, 1)])]).status_code, 503)
        self.assertEqual(probe.evaluate("probe", time=1, timeout="2s").status_code, 503)
        for node in first, second:
            self.cluster.start_node(node)
        self.cluster.wait_ready()
        wait_for_scrapes(prometheus, 16)
