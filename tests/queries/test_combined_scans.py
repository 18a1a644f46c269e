"""InfluxQL and Flux with several similar scans, whether shards compute them or the router."""

import json
import random
from dataclasses import replace

import pytest

from harness.dev import dev_server
from harness.http_client import post, send
from harness.influx_server import influx_server
from harness.random_influxql import DATABASE, ask, first_difference, is_same, plain
from harness.settings import SEED
from harness.similar_scans import QUERY_COUNTS, Comparison, check_all
from queries.combined_flux import in_any_order, program, rows_of
from queries.combined_influxql import CombinedInfluxql, twin_lines


@pytest.fixture(scope="module")
def meridian(tmp_path_factory):
    with dev_server(tmp_path_factory.mktemp("meridian") / "data", flags=["--regions", "a", "--shards", "3"]) as server:
        load(server.url)
        yield server


def load(server):
    ask(server, f"CREATE DATABASE {DATABASE}")
    assert post(f"{server}/write", twin_lines(random.Random(SEED)), db=DATABASE, precision="s")[0] == 204


def differences(answers, expected):
    """Takes the answers by their queries."""
    wrong = {text: found for text, found in answers.items() if not is_same(found, expected)}
    return [f"{text}\n    {first_difference(found, expected)}" for text, found in wrong.items()]


def has_values(results):
    rows = (row for result in results for series in result.get("series", []) for row in series["values"])
    return any(cell for row in rows for cell in row[1:])


@pytest.mark.tools("influxdb")
@pytest.mark.parametrize("count", QUERY_COUNTS)
def test_influxql_answers_as_influxdb_does(meridian, tmp_path, count):
    def compare(request):
        expected = plain(ask(influxdb, request.text()))
        confused = plain(ask(influxdb, replace(request, scans=request.scans[:1] * len(request.scans)).text()))
        answers = {text: plain(ask(meridian.url, text)) for text in map(request.text, [True, False])}
        return Comparison(has_values(expected), not is_same(confused, expected), differences(answers, expected))

    draw = CombinedInfluxql(random.Random(SEED))
    with influx_server(tmp_path, "log-enabled = false") as influxdb:
        load(influxdb)
        check_all(compare, [draw.request() for _ in range(count)])


def flux(server, text):
    body = json.dumps({"query": text, "dialect": {"annotations": ["datatype"]}})
    answer = send(server.http, None, ("POST", "/api/v2/query", body), {"Content-Type": "application/json"})
    assert answer.status == 200, f"{text}\n{answer.text}"
    return rows_of(answer.text)


@pytest.mark.parametrize("count", QUERY_COUNTS)
def test_flux_answers_as_its_pipelines_do_alone(meridian, count):
    def compare(combined):
        parts = [flux(meridian, part) for part in combined.parts()]
        expected, confused = (in_any_order(combined.expected(known)) for known in (parts, parts[:1]))
        answers = {text: in_any_order(flux(meridian, text)) for text in map(combined.text, [True, False])}
        return Comparison(bool(expected), confused != expected, differences(answers, expected))

    draw = random.Random(SEED)
    check_all(compare, [program(draw) for _ in range(count)])
