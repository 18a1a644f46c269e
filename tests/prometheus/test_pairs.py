"""`db alter --pair-labels` and `--thin`: two servers give one series, and old samples thin out."""

import itertools
import math
import os
import random
import subprocess
import tarfile
import time
from contextlib import ExitStack
from dataclasses import replace

import pytest

from harness.dev import dev_server
from harness.processes import wait_until
from harness.prometheus_api import EVERYTHING, PrometheusApi, data_of, series_name, succeeded
from harness.prometheus_peers import PeerTest, prometheus_server, remote_write, scrape_config, wait_for_scrapes
from harness.prometheus_wire import STALE, histogram, series
from harness.settings import REPOSITORY
from prometheus.exporter import exporter

SECOND, MINUTE, HOUR, DAY = 1000, 60_000, 3_600_000, 86_400_000
NOW = int(time.time() * 1000) // HOUR * HOUR
RULES = "1d:5m,7d:1h"
# The start of two hours of samples, with the interval that RULES give them.
SPANS = {NOW - 9 * DAY: HOUR, NOW - 2 * DAY: 5 * MINUTE, NOW - 3 * HOUR: 1}
THINNED, RECENT = list(SPANS)[1:]


def steady_counters(_scrape):
    """Yields counters that follow the clock, and so do not depend on who scrapes them."""
    for speed in 1, 20, 300:
        yield f'work_total{{speed="{speed}"}} {speed * time.monotonic()}'


def counter(start, end, phase, **labels):
    """Returns a counter that gains 10 a second, as a server scrapes it every 15 s."""
    return series("work_total", [(at, at / 100) for at in range(start + phase, end, 15 * SECOND)], job="api", **labels)


class PairLabels(PeerTest):
    def create_database(self, name, *flags):
        self.cluster.meridian("db", "create", name)
        self.cluster.meridian("db", "alter", name, *flags)
        return self.meridian.database(name)

    def test_each_way_of_reading_shows_one_series(self):
        api = self.create_database("joined", "--pair-labels", "prometheus_replica,__replica__")
        end = int(time.time()) * SECOND
        first, second = (counter(end - HOUR, end, phase, __replica__=name) for name, phase in [("a", 200), ("b", 9000)])
        failed = replace(first, samples=[*first.samples[:-4], (first.samples[-4][0], STALE)])
        # Enough for several batches, whose borders fall inside series.
        others = [
            series("other", one.samples, n=str(n), __replica__=name)
            for n in range(200)
            for name, one in [("a", failed), ("b", second)]
        ]
        succeeded(api.write([failed, second, *others]))

        at = {"time": end / SECOND}
        self.assertEqual(api.values("count_over_time(work_total[5m])", **at), {"{job=api}": "20"})
        self.assertEqual(api.values("round(sum(rate(other[1h])), 0.001)", **at), {"{}": "2000"})
        self.assertEqual(api.values("count(other)", **at), {"{}": "200"})
        self.assertEqual(api.values("count(other{__replica__='a'})", **at), {})
        spliced = replace(first, samples=first.samples[:-4] + second.samples[-5:])
        self.assertEqual(api.dump(end)["work_total{job=api}"], spliced.bits())
        federated = succeeded(api.client.get(f"{api.url}/federate", params={"match[]": "work_total"})).text
        self.assertEqual((federated.count("work_total{"), "__replica__" in federated), (1, False))
        listed = data_of(api.get("series", **{"match[]": "other", "limit": 150}))
        self.assertEqual((len(listed), set(listed[0])), (150, {"__name__", "n"}))
        self.assertEqual(len(data_of(api.get("series", **{"match[]": "work_total{__replica__!=''}"}))), 2)
        self.assertEqual(data_of(api.get("label/__replica__/values")), ["a", "b"])
        self.assertEqual(len(api.result("work_total", dedup="true", **at)), 1)
        refused = api.evaluate("work_total", dedup="false")
        self.assertEqual((refused.status_code, "__replica__!=" in refused.text), (400, True))

        archive = str(self.folder / "archive")
        self.cluster.meridian("backup", "create", archive)
        self.cluster.meridian("backup", "restore", archive, "--db", "joined", "--as", "restored")
        self.assertEqual(self.meridian.database("restored").dump(), api.dump())

    def test_labels_cannot_be_dropped(self):
        with self.assertRaisesRegex(AssertionError, "(?s)ended with 2.*--replica-labels.*similar.*--pair-labels"):
            self.create_database("dropping", "--replica-labels", "replica")


@pytest.mark.slow
def test_the_replica_labels_of_an_earlier_release_become_pair_labels(tmp_path):
    """Both teams have the samples of a pair without their label. Those of `team_a` are thinned to 15 s."""
    for archive in "released/b560afa/data.tar.xz", "backups/b560afa/backup.tar.xz":
        with tarfile.open(REPOSITORY / "cli/testdata" / archive) as files:
            files.extractall(tmp_path)
    with dev_server(tmp_path / "d", flags=["--cold-store", str(tmp_path / "cold")]) as server:
        team_a = PrometheusApi(server.url).database("team_a")
        old_samples = team_a.dump()

        def settings(name):
            return next(line for line in server.attempt("db", "list").stderr.splitlines() if f'of "{name}"' in line)

        def expect_both_servers(name, end):
            api = PrometheusApi(server.url).database(name)
            pair = [counter(end - MINUTE, end, at, prometheus_replica=own) for own, at in [("a", 200), ("b", 9000)]]
            wait_until(lambda: api.write(pair).is_success, "the samples are stored")
            for selector, count in ("work_total", "1"), ('work_total{prometheus_replica!=""}', "2"):
                assert api.values(f"count({selector})", time=end / SECOND) == {"{}": count}

        expect_both_servers("team_a", NOW - HOUR)
        assert all("--thin 0s:" in settings(name) for name in ("team_a", "team_b"))
        server.run("db", "alter", "team_b", "--drop-grace", "1d")
        server.run("db", "drop", "team_b", "--yes")
        for name, command in {
            "team_a": ["cluster", "upgrade", "--yes"],
            "team_b": ["db", "undrop", "team_b"],
            "copy": ["backup", "restore", str(tmp_path / "backup"), "--db", "team_a", "--as", "copy"],
        }.items():
            server.run(*command)
            found = settings(name)
            assert "--pair-labels" in found and "0s:" not in found, found
            expect_both_servers(name, NOW)
        assert team_a.dump(NOW - DAY) == old_samples
        # Queries still know which times are thinned.
        short_rate = "rate(node_load1[15s])"
        assert "thinned to one in 15s" in team_a.evaluate(short_rate, time="2025-10-09T10:00:00Z").text
        assert "thinned" not in team_a.evaluate(short_rate, time=time.time() + 60).text


@pytest.mark.slow
@pytest.mark.tools("prometheus")
class Pair(PeerTest):
    def create_database(self, name):
        self.cluster.meridian("db", "create", name)
        self.cluster.meridian("db", "alter", name, "--pair-labels", "prometheus_replica")
        return self.meridian.database(name)

    def start_replica(self, name, config):
        """Returns a server, and a function that kills it."""
        labels = {"external_labels": {"prometheus_replica": name, "cluster": "eu"}}
        stack = self.enterContext(ExitStack())
        server = prometheus_server(self.folder / name, config | {"global": config["global"] | labels})
        return stack.enter_context(server), stack.close

    def test_a_pair_shows_one_set_of_series(self):
        api = self.create_database("pair")
        config = scrape_config(api=[self.enterContext(exporter())]) | {"remote_write": [remote_write(api)]}
        _, (server, _) = (self.start_replica(name, config) for name in ("first", "second"))
        wait_for_scrapes(server, 8)
        own = int(server.values("sum(count_over_time(up[1h]))")["{}"])
        both = f'count(count_over_time(up{{prometheus_replica!=""}}[1h]) >= {own}) == 2'
        wait_until(lambda: api.result(both), "both have sent their samples")
        self.assertEqual(api.values("sum by (cluster, prometheus_replica) (up)"), {"{cluster=eu}": "1"})
        self.assertEqual(api.values("count(http_requests_total)"), server.values("count(http_requests_total)"))

    def test_a_pair_has_the_rate_of_one_server_and_outlasts_either(self):
        api = self.create_database("lasting")
        target = self.enterContext(exporter(steady_counters))
        config = scrape_config("1s", api=[target]) | {"remote_write": [remote_write(api)]}
        (first, kill_first), (second, kill_second) = (self.start_replica(name, config) for name in "ab")
        for server in first, second:
            wait_for_scrapes(server, 1)
        start = math.ceil(time.time())

        def wait_for_seconds(seconds, *servers):
            end = math.ceil(time.time()) + seconds
            for server in api, *servers:
                wait_until(lambda one=server: one.result(f"timestamp(work_total) > {end}"), "it has later samples")
            return end

        end = wait_for_seconds(20, first, second)
        rate = "sum(rate(work_total[20s]))"
        found, *own = (float(server.values(rate, time=end)["{}"]) for server in (api, first, second))
        for expected in own:
            self.assertAlmostEqual(found / expected, 1, delta=0.02)

        kill_first()
        wait_for_seconds(4)
        first, _ = self.start_replica("a", config)
        wait_for_seconds(2, first)
        kill_second()
        end = wait_for_seconds(4)
        times = [at for at, _ in work(api, start, end)]
        self.assertLessEqual(max(later - earlier for earlier, later in itertools.pairwise(times)), 2 * SECOND)
        self.assertEqual(api.values(f"sum(resets(work_total[{end - start}s]))", time=end), {"{}": "0"})
        rate = f"sum(rate(work_total[{end - start}s]))"
        self.assertAlmostEqual(float(api.values(rate, time=end)["{}"]) / 321, 1, delta=0.02)


def work(server, start, end):
    """Returns the samples of one counter from a whole second up to another."""
    ((found,),) = server.read([("speed", "=", "20")], start=start * SECOND, end=end * SECOND - 1)
    return found.samples


def firsts(samples, interval):
    return [next(group) for _, group in itertools.groupby(samples, lambda sample: sample[0] // interval)]


def scraped():
    """Returns series with a sample about every 15 s of each span. The counter rises by 2 a second."""
    generator = random.Random(7)
    times = [at + generator.randrange(900) for start in SPANS for at in range(start, start + 2 * HOUR, 15 * SECOND)]
    odd = [math.nan, math.inf, -math.inf, -0.0, 5e-324, STALE, 1.0]
    return [
        series("work_total", [(at, (at - min(SPANS)) / 500) for at in times]),
        series("load", [(at, generator.random()) for at in times]),
        series("odd", list(zip(times, itertools.cycle(odd)))),
        series("orders_total", [(at, 1) for at in times], __temporality__="delta"),
    ]


def thinned(one):
    """Returns a series as RULES leave it."""
    if ("__temporality__", "delta") in one.labels:
        return one
    spans = {start: [sample for sample in one.samples if 0 <= sample[0] - start < 2 * HOUR] for start in SPANS}
    return replace(one, samples=[sample for start in SPANS for sample in firsts(spans[start], SPANS[start])])


def bits(batch):
    return {series_name(dict(one.labels)): one.bits() for one in batch}


class Thinning(PeerTest):
    expected = bits(map(thinned, scraped()))

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.api = cls.meridian.database("old")
        succeeded(cls.api.write(scraped()))
        cls.cluster.meridian("db", "alter", "old", "--thin", RULES)
        wait_until(lambda: cls.api.dump() == cls.expected, "the first sample of each interval is left")

    def test_a_range_selector_shows_the_first_sample_of_each_interval(self):
        found = self.api.result(f"{EVERYTHING}[10d]", time=NOW / 1000)
        found = {
            series_name(one["metric"]): [(round(at * 1000), repr(float(value))) for at, value in one["values"]]
            for one in found
        }
        for one in map(thinned, scraped()):
            expected = [(at, repr(float(value))) for at, value in one.samples if value is not STALE]
            self.assertEqual(found[series_name(dict(one.labels))], expected)

    def test_a_read_that_begins_inside_an_interval_shows_no_hidden_sample(self):
        start, end = THINNED + MINUTE, THINNED + 11 * MINUTE
        (found,) = self.api.read([("__name__", "=", "load")], start=start, end=end)
        expected = [(at, value) for at, value in self.expected["load{}"] if start <= at <= end]
        self.assertEqual((bits(found), len(expected)), ({"load{}": expected}, 2))

    def test_short_windows_are_widened_and_the_answer_says_so(self):
        for start, interval in zip(SPANS, ["1h", "5m"], strict=False):
            times = {"start": (start + HOUR + MINUTE) / 1000, "end": (start + 2 * HOUR) / 1000, "step": 60}
            for query, expected in {"rate(work_total[1m])": 2, "increase(work_total[1m])": 120, "load * 0": 0}.items():
                with self.subTest(query=query, interval=interval):
                    # A window that reaches back before the first sample is extrapolated in another way.
                    answer = succeeded(self.api.evaluate(query, time=times["end"])).json()
                    self.assertAlmostEqual(
                        float(answer["data"]["result"][0]["value"][1]), expected, delta=0.02 * expected
                    )
                    self.assertIn(f"thinned to one in {interval}", str(answer["infos"]))
                    answer = succeeded(self.api.evaluate(query, **times)).json()
                    self.assertEqual(len(answer["data"]["result"][0]["values"]), 60)
                    self.assertIn(f"thinned to one in {interval}", str(answer["infos"]))

    def test_other_windows_stay_as_they_are(self):
        for query, at in ("rate(work_total[1m])", RECENT + HOUR), ("rate(work_total[30m])", THINNED + HOUR):
            answer = succeeded(self.api.evaluate(query, time=at / 1000)).json()
            self.assertAlmostEqual(float(answer["data"]["result"][0]["value"][1]), 2)
            self.assertNotIn("infos", answer)
        self.assertEqual(self.api.values("count_over_time(load[5m])", time=(THINNED + HOUR) / 1000 - 1), {"{}": "1"})

    def test_deltas_keep_their_sums(self):
        for start, (window, total) in itertools.product(SPANS, {"1m": 4, "1h": 240}.items()):
            with self.subTest(start=start, window=window):
                found = self.api.values(f"sum(increase(orders_total[{window}]))", time=(start + 2 * HOUR) / 1000 - 1)
                self.assertEqual(found, {"{}": str(total)})

    def test_a_join_follows_a_pod_that_moves(self):
        api, times = self.meridian.database("moved"), range(THINNED, THINNED + HOUR, 15 * SECOND)
        batch = [series("cpu", [(at, 2) for at in times], pod="x")]
        for node, own in ("b", times[:130]), ("a", times[130:]):
            batch.append(series("pod_info", [(at, 1) for at in own], pod="x", node=node))
        succeeded(api.write(batch))
        self.cluster.meridian("db", "alter", "moved", "--thin", RULES)
        wait_until(lambda: len(api.dump()["cpu{pod=x}"]) == 12, "the samples are thinned")
        steps = {"start": THINNED / 1000, "end": THINNED / 1000 + 3540, "step": 60}
        found = api.result("cpu * on (pod) group_left (node) pod_info", **steps)
        self.assertEqual({one["metric"]["node"]: len(one["values"]) for one in found}, {"b": 33, "a": 27})

    def test_late_samples_and_histograms_are_thinned_too(self):
        api = self.meridian.database("late")
        self.cluster.meridian("db", "create", "late")
        self.cluster.meridian("db", "alter", "late", "--thin", RULES)
        for second in 20, 10, 30:
            at = THINNED + second * SECOND
            waits = replace(series("wait_seconds", []), histograms=[histogram(at, [second], 1.5)])
            succeeded(api.write([series("m", [(at, second)]), waits]))
        expected = bits([series("m", [(THINNED + 10 * SECOND, 10)])])
        wait_until(lambda: api.dump() == expected, "the earliest sample is left")
        count = "histogram_count(wait_seconds)"
        wait_until(lambda: api.values(count, time=THINNED / 1000 + 60) == {"{}": "10"}, "so is the earliest histogram")

    def test_samples_stay_hidden_without_the_rules_after_a_restart_and_in_a_backup(self):
        api, archive = self.meridian.database("kept"), str(self.folder / "archive")
        succeeded(api.write(scraped()))
        self.cluster.meridian("db", "alter", "kept", "--thin", RULES)
        wait_until(lambda: api.dump() == self.expected, "the samples are thinned")
        self.cluster.meridian("db", "alter", "kept", "--thin", "")
        for in_order in False, True:
            self.cluster.end("n1", in_order)
            self.cluster.start_node(0)
            self.cluster.wait_ready()
            self.assertEqual([api.dump(), self.api.dump()], [self.expected] * 2)
        self.cluster.meridian("backup", "create", archive)
        for name in "old", "kept":
            self.cluster.meridian("backup", "restore", archive, "--db", name, "--as", f"{name}_restored")
            self.assertEqual(self.meridian.database(f"{name}_restored").dump(), self.expected, name)
        self.assertIn(f"--thin {RULES.replace('7d', '1w')}", self.settings("old_restored"))

    def alter(self, database, *flags, typed=None):
        """Runs `db alter`, at a terminal if something is typed."""
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, f"{typed}\n".encode())
        command = [self.cluster.binary, "db", "alter", database, *flags, "--server", self.cluster.grpc]
        stdin = terminal if typed else subprocess.DEVNULL
        return subprocess.run(command, stdin=stdin, capture_output=True, text=True, timeout=90, check=False)

    def settings(self, database):
        """Returns the line with all settings that any change prints."""
        return self.alter(database, "--scope-names=false").stderr.strip()

    def test_thinning_is_confirmed_at_a_terminal(self):
        self.cluster.meridian("db", "create", "asked")
        for flags, typed, code in ([], "no", 2), (["--dry-run"], "yes", 0):
            done = self.alter("asked", "--thin", "0s:15s,1y:1h", *flags, typed=typed)
            self.assertEqual(done.returncode, code, done.stderr)
            self.assertIn("one sample in 15s, and one sample in 1h from the age of 365d", done.stderr)
            self.assertIn("deleted permanently", done.stderr)
            self.assertEqual(self.settings("asked"), 'metrics of "asked": defaults')
        for flags, typed, expected in [
            (["--thin", "1y:1h, 0s:15s"], "yes", "--thin 0s:15s,365d:1h"),
            (["--thin", "1d:1m", "--yes"], "no", "--thin 1d:1m"),
            (["--thin", ""], "no", "defaults"),
        ]:
            self.assertEqual(self.alter("asked", *flags, typed=typed).returncode, 0)
            self.assertEqual(self.settings("asked"), f'metrics of "asked": {expected}')

    def test_malformed_rules_are_refused(self):
        self.cluster.meridian("db", "create", "refused")
        for rules, cause in {
            "5m": "AGE:INTERVAL",
            "30d:": "such as",
            "30:5m": "such as",
            "30d:5m:1h": "such as",
            "-1d:5m": "such as",
            "30d:0s": "from 1ms to 1w",
            "30d:1y": "from 1ms to 1w",
            "1d:5m,1d:1h": "two intervals",
            "1d:2m,7d:5m": "not a multiple",
            "1d:1h,7d:5m": "not a multiple",
            "9999999999y:5m": "9",
            ",".join(f"{days}d:5m" for days in range(1, 99)): "over the limit",
        }.items():
            with self.subTest(rules[:20]):
                done = self.alter("refused", f"--thin={rules}")
                self.assertEqual((done.returncode, cause in done.stderr), (2, True), done.stderr)
        self.assertEqual(self.settings("refused"), 'metrics of "refused": defaults')
