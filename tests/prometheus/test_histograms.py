"""Native histograms that Prometheus sends, and their way through a restart, a backup and an export."""

import random
import re
import subprocess
import time
from dataclasses import replace

import cramjam
import pytest

from harness.processes import wait_until
from harness.prometheus_api import EVERYTHING, PROTOBUF, WRITE_HEADERS, data_of, succeeded
from harness.prometheus_peers import PeerTest, is_prometheus_3, remote_write, scrape_config
from harness.prometheus_wire import decode, field, histogram, read_request, series, snappy

pytestmark = [pytest.mark.slow, pytest.mark.tools("prometheus")]

NATIVE = "--enable-feature=native-histograms"


def waits(start):
    """Returns six series with 40 samples, a second apart. They have three resolutions, and one has a counter reset."""
    generator, batch = random.Random(82), []
    for number in range(6):
        counts, samples = [1000] * 12, []
        for second in range(40):
            counts = [generator.randrange(9) + (0 if (number, second) == (0, 20) else count) for count in counts]
            samples.append(histogram(start + 1000 * second, counts, 1.5 * sum(counts), schema=number % 3))
        batch.append(replace(series("wait_seconds", [], pod=f"p{number}"), histograms=samples))
    return batch


def rounded(result):
    return re.sub(r"\d+\.\d{12,}", lambda number: f"{float(number[0]):.12g}", str(result))


class NativeHistograms(PeerTest):
    def test_prometheus_sends_them_and_has_the_same_answers(self):
        sender = remote_write(self.meridian) | {"send_native_histograms": True}
        prometheus = self.start_prometheus({"remote_write": [sender]}, NATIVE)
        # Prometheus forwards only samples that are newer than its start.
        start = int(time.time() + 5) * 1000
        succeeded(prometheus.write(waits(start)))
        end = start / 1000 + 39.5
        count = "sum(count_over_time(wait_seconds[1h]))"
        wait_until(lambda: self.meridian.values(count, time=end) == {"{}": "240"}, "all histograms have arrived")
        self.assertEqual(prometheus.metric("prometheus_remote_storage_histograms_failed_total"), 0)

        # Prometheus 2.42 skips histograms in remote read. A result has the form of a write, so it gets them that way.
        request = snappy(read_request([[("__name__", "=", "wait_seconds")]], 0, 2**42))
        answer = succeeded(self.meridian.send("/api/v1/read", request, PROTOBUF))
        (result,) = decode(bytes(cramjam.snappy.decompress_raw(answer.content)))[1]
        reader = self.start_prometheus({}, NATIVE)
        succeeded(reader.send("/api/v1/write", snappy(result), WRITE_HEADERS[1]))
        ours, read, theirs = (one.result("wait_seconds[1h]", time=end) for one in (self.meridian, reader, prometheus))
        self.assertTrue(read == theirs)
        # The bounds in Prometheus' table are off in their last digit.
        self.assertTrue(rounded(ours) == rounded(theirs))
        queries = [f"histogram_{part}(sum(wait_seconds))" for part in ("count", "sum")]
        queries += [
            "histogram_count(rate(wait_seconds{pod!='p0'}[10s]))",
            "histogram_fraction(0, 2, sum(wait_seconds))",
        ]
        # Prometheus 2 interpolates within a bucket in another way, and extrapolates further near a reset.
        if is_prometheus_3():
            queries.append("histogram_quantile(0.99, sum(rate(wait_seconds[10s])))")
        for query in queries:
            self.assert_same_answer(self.meridian, prometheus, query, start=end - 30, end=end, step=3)

    def test_prometheus_federates_them(self):
        ours = self.meridian.database("federated")
        # Prometheus 2.42 takes float counts without a zero bucket for a classic histogram. Go's client always has one.
        batch, zero_threshold = waits(int(time.time() - 45) * 1000), field(5, 2.0**-128)
        succeeded(ours.write([replace(one, histograms=[one.histograms[-1] + zero_threshold]) for one in batch]))
        config = scrape_config("1s", federate=[self.cluster.http])
        page = {"metrics_path": "/prometheus/federated/federate", "params": {"match[]": ["wait_seconds"]}}
        config["scrape_configs"][0] |= page | {"honor_labels": True}
        prometheus = self.start_prometheus(config, NATIVE)
        found = wait_until(lambda: prometheus.result("sum by (pod) (wait_seconds)"), "the histograms are scraped")
        expected = ours.result("sum by (pod) (wait_seconds)")
        found, expected = (
            {one["metric"]["pod"]: rounded(one["histogram"][1]) for one in own} for own in (found, expected)
        )
        self.assertEqual(len(expected), 6)
        self.assertEqual(found, expected)

    def test_they_outlast_a_restart_a_backup_and_an_export(self):
        start = int(time.time() - 60) * 1000
        wide = series("wide", [(start, 1)], sql="x" * 60_000, **{f"l{number}": "x" for number in range(254)})
        self.cluster.meridian("db", "create", "kept")
        succeeded(self.meridian.database("kept").write([*waits(start), wide]))
        expected = self.everything("kept")
        self.assertEqual(len(expected), 7)

        self.cluster.end("n1", in_order=True)
        self.cluster.start_node(0)
        self.cluster.wait_ready()
        archive, exported = str(self.folder / "archive"), str(self.folder / "exported")
        self.cluster.meridian("backup", "create", archive)
        self.cluster.meridian("backup", "restore", archive, "--db", "kept", "--as", "restored")
        self.cluster.meridian("export", "--db", "kept", "--format", "parquet", "--out", exported)
        for text in "lp", "csv":
            self.cluster.meridian("export", "--db", "kept", "--format", text, "--out", str(self.folder / text))
            self.cluster.meridian("db", "create", text)
            self.cluster.meridian("import", "--db", text, str(self.folder / text))
            self.assertEqual(self.everything(text), expected, text)
        for name, is_warned in [("wait_seconds", True), ("wide", False)]:
            export = ["export", "--db", "kept", "--measurement", name, "--format", "lp", "--out", "-"]
            command = [self.cluster.binary, *export, "--server", self.cluster.grpc]
            told = subprocess.run(command, capture_output=True, text=True, check=True).stderr
            self.assertEqual("native histograms" in told, is_warned, told)
        self.cluster.meridian("db", "create", "imported")
        self.cluster.meridian("import", "--db", "imported", exported)
        for database in "kept", "restored", "imported":
            self.assertEqual(self.everything(database), expected, database)

        restored = self.meridian.database("restored")
        succeeded(restored.write([series("m", [(start, 1)], replica="a")]))
        self.assertEqual(restored.values("m"), {"m{}": "1"})

    def everything(self, database):
        return data_of(self.meridian.database(database).evaluate(f"{EVERYTHING}[1h]"))["result"]
