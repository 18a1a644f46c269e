"""Errors and limits of the query API, line protocol as metrics, and `meridian query --promql`."""

import json

import pytest

from harness.http_client import post
from harness.prometheus_api import data_of, difference, succeeded
from harness.prometheus_peers import PeerTest
from harness.prometheus_wire import series

pytestmark = pytest.mark.slow


class Queries(PeerTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        counters = [
            series("requests_total", [(at * 1000, at * rate) for at in range(0, 901, 15)], job=job, host=host)
            for job, host, rate in [("api", "a", 1), ("api", "b", 2), ("web", "a", 4)]
        ]
        succeeded(cls.meridian.write(counters + [series("wide", [(0, n)], n=str(n)) for n in range(10_000)]))

    def assert_refused(self, answer, statuses, cause):
        self.assertIn(answer.status_code, statuses, answer.text[:300])
        self.assertEqual(answer.json()["status"], "error")
        self.assertEqual(answer.json()["errorType"], {400: "bad_data", 422: "execution"}[answer.status_code])
        self.assertRegex(answer.json()["error"], cause)

    def test_syntax_errors_have_line_and_column(self):
        for query, line, column in ("up +\n  * 2", 2, 3), ("up{job=api}", 1, 8), ("1 + nothing(up)", 1, 5):
            with self.subTest(query):
                self.assert_refused(self.meridian.evaluate(query), [400], rf"\b{line}(:|, column ){column}\b")

    def test_unsupported_features_are_named(self):
        for query, name in [
            ("limitk(1, up)", "limitk"),
            ("limit_ratio(0.5, up)", "limit_ratio"),
            ("info(up)", "info"),
            ("rate(up[5m] anchored)", "anchored"),
            ("rate(up[5m] smoothed)", "smoothed"),
            ("up + fill(0) up", "fill"),
        ]:
            with self.subTest(query):
                self.assert_refused(self.meridian.evaluate(query), [400], name)

    def test_invalid_parameters_are_named(self):
        valid = {"query": "1", "start": 10, "end": 20, "step": 1}
        for name, values in {
            "start": ["", "NaN", "noon"],
            "end": ["9", ""],
            "step": ["0", "-1", "1x", "0.00001"],
            "timeout": ["soon"],
            "limit": ["-1"],
        }.items():
            for value in values:
                with self.subTest(name=name, value=value):
                    self.assert_refused(self.meridian.get("query_range", **valid | {name: value}), [400], name)
        self.assert_refused(self.meridian.get("series"), [400], "match")

    def test_times_and_steps_have_two_forms(self):
        (found,) = self.meridian.result("time()", start="1970-01-01T01:00:00.5+01:00", end=100, step="1m30s")
        self.assertEqual(found["values"], [[0.5, "0.5"], [90.5, "90.5"]])

    def test_deep_nesting_hits_a_limit(self):
        for before, after in ("(", ")"), ("abs(", ")"), ("-(", ")"), ("sum(", ")"), ("up^", ""):
            with self.subTest(before):
                answer = self.meridian.evaluate(before * 20_000 + "up" + after * 20_000)
                self.assert_refused(answer, [400, 422], r"\b(100|256)\b")

    def test_a_long_chain_is_no_nesting(self):
        self.assertEqual(self.meridian.result("+".join(["1"] * 5000), time=0), [0, "5000"])

    def test_too_many_steps_hit_a_limit(self):
        (found,) = self.meridian.result('wide{n="1"}', start=1, end=11_000, step=1, lookback_delta="1d")
        self.assertEqual(len(found["values"]), 11_000)
        self.assert_refused(self.meridian.evaluate("1", start=0, end=11_001, step=1), [400], "11,?000")

    def test_huge_subqueries_and_joins_hit_a_limit(self):
        steps = {"start": 0, "end": 100, "step": 0.01}
        for query, times in [
            ("sum_over_time(vector(1)[10y:1ms])", {}),
            ("max_over_time(max_over_time(wide[1y:1s])[1y:1s])", {}),
            ("sum(sum_over_time(wide[200s:1ms]))", {"time": 200}),
            ("wide * on (n) wide", steps),
            ("wide @ 0 * on () group_left vector(time())", steps),
        ]:
            with self.subTest(query):
                self.assert_refused(self.meridian.evaluate(query, **times), [400, 422], r"\d{3}")
        self.assertEqual(self.meridian.values("count(wide * on (n) wide)", time=0), {"{}": "10000"})

    def test_an_ambiguous_join_fails(self):
        answer = self.meridian.evaluate("requests_total / on (job) requests_total", time=60)
        self.assert_refused(answer, [422], "many-to-many|duplicate")

    def test_line_protocol_is_read_as_metrics(self):
        lines = ['cpu,host=a load=0.5,user=3i,idle=true,who="ann" 60', "up,host=a value=1 60"]
        lines += [f"m{n},host=b v={n} 60" for n in range(100)]
        self.assertEqual(post(f"{self.meridian.url}/write", "\n".join(lines), db="lines", precision="s"), (204, ""))
        api = self.meridian.database("lines")
        succeeded(api.write([series("cpu_load", [(60_000, 2)], host="c")]))
        self.assertEqual(api.values("cpu_load", time=60), {"cpu_load{host=a}": "0.5", "cpu_load{host=c}": "2"})
        self.assertEqual(api.values("avg(cpu_load)", time=60), {"{}": "1.25"})
        expected = {"cpu_idle": "1", "cpu_load": "0.5", "cpu_user": "3", "up": "1"}
        self.assertEqual(api.values('{host="a"}', time=60), {f"{name}{{host=a}}": expected[name] for name in expected})
        self.assertEqual(data_of(api.get("label/__name__/values", **{"match[]": '{host="a"}'})), list(expected))
        self.assertEqual(api.values('sum({host="b"})', time=60), {"{}": "4950"})
        self.assertEqual(data_of(api.get("label/host/values")), ["a", "b", "c"])
        self.assertEqual(len(api.dump()), 105)
        self.assertEqual(self.meridian.values("cpu_load", time=60), {})

    def test_a_series_continues_from_line_protocol_by_remote_write(self):
        samples = [(minute * 60_000, minute**2) for minute in range(8)]
        copied = "\n".join(f"sent,job=api value={value} {time}" for time, value in samples[:4])
        self.assertEqual(post(f"{self.meridian.url}/write", copied, db="moved", precision="ms"), (204, ""))
        moved, whole = self.meridian.database("moved"), self.meridian.database("whole")
        succeeded(moved.write([series("sent", samples[4:], job="api")]))
        succeeded(whole.write([series("sent", samples, job="api")]))
        functions = ["rate", "increase", "delta", "irate", "idelta", "deriv", "changes", "avg_over_time"]
        queries = [f"{function}(sent[{minutes}m])" for function in functions for minutes in (2, 3)]
        for query in [*queries, "sent", "sum(rate(sent[2m]))", "predict_linear(sent[2m], 60)"]:
            # One step at a time, since an overlap at any step makes the router merge all of them.
            for time in range(60, 421, 60):
                with self.subTest(query, time=time):
                    found, expected = (data_of(api.evaluate(query, time=time)) for api in (moved, whole))
                    self.assertEqual(len(expected["result"]), 1)
                    self.assertIsNone(difference(found, expected))

    def test_the_command_line_runs_and_explains_a_range_query(self):
        command = ["query", "--db", "prometheus", "--promql", "sum by (job) (rate(requests_total[5m]))"]
        command += ["--start", "1970-01-01T00:05:00Z", "--end", "1970-01-01T00:15:00Z", "--every", "5m"]
        rows = map(json.loads, self.cluster.meridian(*command, "--format", "json").splitlines())
        times = [f"1970-01-01T00:{minute:02}:00Z" for minute in (5, 10, 15)]
        self.assertEqual(
            [(row["job"], row["time"], round(row["value"], 12)) for row in rows],
            [(job, time, rate) for job, rate in [("api", 3), ("web", 4)] for time in times],
        )
        self.assertRegex(self.cluster.meridian(*command, "--explain"), "(?i)rate")
