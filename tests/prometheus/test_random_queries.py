"""Random PromQL over the same samples in Meridian and Prometheus.

MERIDIAN_TEST_SEED chooses samples and queries, and MERIDIAN_TEST_QUERIES their number.
"""

import collections
import os
from dataclasses import replace

import httpx
import pytest

from harness.processes import wait_until
from harness.prometheus_api import PrometheusApi, data_of, difference, series_name, succeeded
from harness.prometheus_peers import PeerTest, is_prometheus_3
from harness.random_promql import RandomPromql
from harness.settings import SEED

pytestmark = [pytest.mark.slow, pytest.mark.tools("prometheus")]

QUERIES = int(os.environ.get("MERIDIAN_TEST_QUERIES", "3000"))


class RandomQueries(PeerTest):
    @classmethod
    def setUpClass(cls):
        """Puts the older samples into files, and leaves the newer ones in memory."""
        super().setUpClass()
        cls.batch = RandomPromql(SEED, is_prometheus_3()).data()
        succeeded(cls.meridian.write([replace(one, samples=one.samples[:40]) for one in cls.batch]))
        arguments = cls.cluster.processes["n1"].args[1:]
        node = PrometheusApi(f"http://127.0.0.1:{cls.cluster.ports[0][2]}")
        rest = [replace(one, samples=one.samples[40:]) for one in cls.batch]
        for flags in ["--flush-after=1s"], []:
            cls.cluster.end("n1", in_order=True)
            cls.cluster.start("n1", *arguments, *flags)
            wait_until(lambda: cls.meridian.get("labels").is_success, "the node is back")
            wait_until(lambda: node.metric("meridian_node_blocks") >= cls.cluster.shards, "all shards have files")
        succeeded(cls.meridian.write(rest))

    def test_answers_equal_those_of_prometheus(self):
        self.compare_with(self.start_prometheus({}), "query", QUERIES)

    def test_names_are_removed_late(self):
        if not is_prometheus_3():
            self.skipTest("Prometheus 2 cannot remove names late")
        prometheus = self.start_prometheus({}, "--enable-feature=promql-delayed-name-removal")
        self.compare_with(prometheus, "names", QUERIES // 10)

    def compare_with(self, prometheus, rule, count):
        draw = RandomPromql(SEED, is_prometheus_3())
        succeeded(prometheus.write(self.batch))
        outcomes = collections.Counter()
        faults = []
        for _ in range(count):
            query = draw.expression(rule)
            times = draw.times()
            expected = prometheus.evaluate(query, **times)
            outcomes[outcome(expected)] += 1
            found = self.meridian.evaluate(query, **times)
            if found.is_success and "step" in times and "same labelset" in expected.text:
                expected = step_by_step(prometheus, query, **times)
            if fault := compare(query, found, expected):
                faults.append((query, f"{times}: {fault}"))
        print(f"seed {SEED}: {dict(outcomes)}")
        shortest = sorted(faults, key=lambda fault: len(fault[0]))[:30]
        self.assertEqual(len(faults), 0, "".join(f"\n{query}\n    {fault}" for query, fault in shortest))
        self.assertGreater(outcomes["with data"], count / 2)


def step_by_step(prometheus, query, start, end, step):
    """Answers a range query by instant queries.

    Older servers refuse a range in which two series have the same labels without their names, even if they never meet.
    """
    query = query.replace("start()", str(start)).replace("end()", str(end))
    matrix = {}
    for time in range(start, end + 1, step):
        answer = prometheus.evaluate(query, time=time)
        if answer.is_error:
            return answer
        for one in data_of(answer)["result"]:
            whole = matrix.setdefault(series_name(one["metric"]), {"metric": one["metric"], "values": []})
            whole["values"].append(one["value"])
    data = {"resultType": "matrix", "result": list(matrix.values())}
    return httpx.Response(200, json={"status": "success", "data": data})


def outcome(answer):
    if answer.is_error:
        return answer.json()["errorType"]
    return "with data" if data_of(answer)["result"] else "empty"


def compare(query, found, expected):
    if found.status_code != expected.status_code:
        return f"{found.status_code} {found.text[:200]} instead of {expected.status_code} {expected.text[:200]}"
    if expected.is_error:
        return None
    ours = data_of(found)
    theirs = data_of(expected)
    # Terms that cancel leave their rounding errors, which are not small beside a result near zero.
    # Prometheus also rounds the sums of a regression, which are exact here.
    if fault := difference(ours, theirs, relative=1e-10 if "predict_linear" in query else 1e-12, absolute=1e-9):
        return fault
    if query.startswith("sort") and theirs["resultType"] == "vector" and order(ours) != order(theirs):
        return f"the order {order(ours)} instead of {order(theirs)}"
    return None


def order(data):
    return [f"{float(one['value'][1]) + 0.0:.12g}" for one in data["result"]]
