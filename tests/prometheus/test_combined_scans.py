"""PromQL with several similar selectors answers as Prometheus does, whether shards compute them or the router."""

from dataclasses import replace

import pytest

from harness.dev import dev_server
from harness.http_client import post
from harness.prometheus_api import PrometheusApi, succeeded
from harness.prometheus_peers import is_prometheus_3, prometheus_server
from harness.settings import SEED
from harness.similar_scans import QUERY_COUNTS, Comparison, check_all
from prometheus.combined_promql import CombinedPromql
from prometheus.test_random_queries import compare, outcome, step_by_step


@pytest.fixture(scope="module")
def meridian(tmp_path_factory):
    with dev_server(tmp_path_factory.mktemp("meridian") / "data", flags=["--regions", "a", "--shards", "3"]) as server:
        yield server


def line_protocol(batch):
    for one in batch:
        labels = dict(one.labels)
        measurement, field = labels.pop("__name__").split("_")
        tags = ",".join(f"{name}={value}" for name, value in labels.items())
        yield from (f"{measurement},{tags} {field}={value} {at}" for at, value in one.samples)


@pytest.mark.tools("prometheus")
@pytest.mark.parametrize("count", QUERY_COUNTS)
def test_answers_equal_those_of_prometheus(meridian, tmp_path, count):
    draw = CombinedPromql(SEED, is_prometheus_3())
    batch, fields = draw.samples()
    names = [f"pushed{count}", f"plain{count}"]
    pushed, plain = (PrometheusApi(meridian.url).database(name) for name in names)
    for name in names:
        meridian.run("db", "create", name)
    # With pair labels, shards only return samples.
    meridian.run("db", "alter", names[1], "--pair-labels", "replica")
    assert post(f"{meridian.url}/write", "\n".join(line_protocol(fields)), db=names[0], precision="ms")[0] == 204
    with prometheus_server(tmp_path, {}) as prometheus:
        for server, written in (pushed, batch), (plain, batch + fields), (prometheus, batch + fields):
            succeeded(server.write(written))
        queries = [(draw.query(), draw.times()) for _ in range(count)]
        check_all(lambda drawn: compare_query([pushed, plain], prometheus, *drawn), queries)


def compare_query(servers, prometheus, query, times):
    text = query.text()
    expected = prometheus.evaluate(text, **times)
    # In a range query, Prometheus 2 overlooks the parameter of an aggregation when it applies `@`.
    has_parameter = text.startswith(("quantile(", "sum(topk(")) and "@" in text
    if "step" in times and (has_parameter or "same labelset" in expected.text):
        expected = step_by_step(prometheus, text, **times)
    confused = prometheus.evaluate(replace(query, scans=query.scans[:1]).text(), **times)
    faults = {server.url: compare(text, server.evaluate(text, **times), expected) for server in servers}
    described = [f"{text}\n    {url} {times}: {fault}" for url, fault in faults.items() if fault]
    return Comparison(outcome(expected) == "with data", compare(text, confused, expected) is not None, described)
