"""No client can exhaust a router: its memory, its workers for SQL, or the time of a query."""

import contextlib
import gzip
import re
import socket
from concurrent.futures import ThreadPoolExecutor

import grpc
import psycopg
import pytest
from google.protobuf import descriptor_pool

from harness.processes import wait_until
from harness.prometheus_wire import field
from harness.settings import REPOSITORY
from harness.surface import data_messages, surface_methods, surface_routes
from security import shapes
from security.shapes import JSON, KIB, KINDS, MIB, Shape
from security.small_router import RawSession, SmallRouter, at_once

CONNECTIONS = 16
ENDLESS = "SELECT count(*) FROM generate_series(1, 1000000000000) g WHERE g % 7 = 9"
# The path of each method that has no entry in the surface, with its messages.
FOREIGN_METHODS = {
    "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export": shapes.otlp_messages,
    **{
        f"/arrow.flight.protocol.FlightService/{name}": shapes.flight_messages
        for name in ["DoGet", "DoPut", "DoAction", "GetFlightInfo", "GetSchema", "Handshake"]
    },
    "/grpc.health.v1.Health/Check": lambda: [("padding", shapes.padding(4 * MIB - KIB))],
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": lambda: [("a host", field(1, "a" * MIB))],
}


@pytest.fixture(scope="module")
def router(tmp_path_factory):
    started = SmallRouter(tmp_path_factory.mktemp("small"), "--query-timeout=10s")
    yield started
    started.stop()


@pytest.fixture(scope="module")
def strict(tmp_path_factory):
    started = SmallRouter(tmp_path_factory.mktemp("strict"), "--query-timeout=1s", "--query-timeout-max=2s")
    yield started
    started.stop()


def connect(router, token, database="a"):
    url = f"postgresql://anyone@{router.postgres}/{database}?sslmode=disable"
    return psycopg.connect(url, password=router.secrets[token], autocommit=True)


@pytest.mark.parametrize("token", ["writer", "user"])
def test_large_parameters_are_refused_before_they_are_built(router, token):
    tree = shapes.trees(4 * MIB)["objects"]
    v3 = f'{{"db":"a","q":"SELECT 1","params":{tree}}}'.encode()
    for path, shape, needs_read in [
        ("/api/v3/query_sql", Shape("", v3, JSON), True),
        ("/api/v3/query_sql", Shape("", gzip.compress(v3, 1) + gzip.compress(b" " * 60 * KIB, 0), JSON), True),
        ("/api/v3/query_influxql", Shape("", v3, JSON), False),
        ("/query?db=a", shapes.form("", q="SELECT v FROM m", params=tree), False),
        ("/api/v2/query", Shape("", f'{{"query":"x","params":{tree}}}'.encode(), JSON), True),
    ]:
        with router.within_limit(path, 128 * MIB):
            answer = router.post(token, ("POST", path), shape)
        expected = (403, "lacks the role") if needs_read and token == "writer" else (413, "over the limit of")
        assert (answer.status, expected[1] in answer.text) == (expected[0], True), answer


def test_sessions_share_one_budget(router):
    statements = dict(shapes.postgres_sessions())["statements"]
    with router.within_limit("300 sessions", 256 * MIB), contextlib.ExitStack() as stack:
        sessions = []
        for _ in range(300):
            sessions.append(stack.enter_context(contextlib.closing(RawSession(router, "user"))))
            sessions[-1].play(statements)
        assert sessions[0].errors == []
        assert {error for session in sessions for error in session.errors} == {"53200", "53300"}
        with connect(router, "root") as admin:
            assert admin.execute("SELECT v FROM m").fetchall() == [(1,)]
        assert router.request("user", "POST", "/write?db=a", "m,t=a v=1 1").status == 204
        sessions[0].play([shapes.postgres_message(b"Q", "DEALLOCATE ALL"), statements[0]])
        assert sessions[0].errors == []


def test_a_worker_has_a_part_of_the_limit(router):
    with router.within_limit("a long text"):
        answer = router.sql("user", "SELECT length(repeat('a', 1000000000))")
    assert (answer.status, "over the limit of 170 MiB" in answer.text) == (413, True), answer


def test_a_statement_without_a_table_needs_the_role_and_counts_as_a_query(router):
    router.create_token("reader", "--read", "b")
    asked = [("writer", "b"), ("writer", ""), ("reader", "a"), ("reader", "b"), ("reader", "")]
    assert [router.sql(token, "SELECT 1", database).status for token, database in asked] == [403, 403, 403, 200, 200]
    with connect(router, "writer", "postgres") as session, pytest.raises(psycopg.errors.InsufficientPrivilege):
        session.execute("SELECT 1")
    assert router.request("writer", "GET", "/api/v3/configure/database").text.strip() == '[{"iox::database":"b"}]'

    router.cli("db", "alter", "b", "--max-queries", "1")
    with connect(router, "reader", "b") as session, ThreadPoolExecutor() as pool:
        session.execute("SET statement_timeout = '10min'")
        running = pool.submit(session.execute, ENDLESS)
        wait_until(lambda: "generate_series" in router.influxql("root", "SHOW QUERIES").text, "the statement runs")
        for database in ["b", ""]:
            assert "--max-queries" in router.sql("reader", "SELECT 1", database).text
        assert router.sql("root", "SELECT 1").status == 200
        session.cancel()
        assert isinstance(running.exception(), psycopg.errors.QueryCanceled)


def test_no_client_exceeds_the_ceiling_for_timeouts(strict):
    with connect(strict, "user") as session:
        session.execute("SET statement_timeout = '30d'")
        with pytest.raises(psycopg.Error, match="query_timeout_max"):
            session.execute(ENDLESS)
    ask = field(1, "a") + field(2, 4) + field(3, ENDLESS)
    with grpc.insecure_channel(strict.grpc) as channel, pytest.raises(grpc.RpcError, match="query_timeout_max"):
        metadata = [("authorization", f"Bearer {strict.secrets['user']}")]
        list(channel.unary_stream("/meridian.v1.Data/Ask")(ask, metadata=metadata, timeout=3_600))


def test_only_its_token_and_admins_see_the_text_of_a_failed_query(router):
    for token, who in [("root", "somebody"), ("user", "myself")]:
        assert router.sql(token, f"SELECT * FROM B.public.pay WHERE who = '{who}'").status >= 400
    user, root = (router.request(token, "GET", "/api/query-log?db=a").text for token in ["user", "root"])
    assert ("somebody" in root, "myself" in user, "somebody" in user) == (True, True, False)


def kind_of(path):
    return next(pattern for pattern in KINDS if re.fullmatch(pattern, path))


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_the_worst_bodies_of_each_route(router, kind):
    names = {"database": "a", "label": "t", "id": "0" * 15 + "1", "run": "0" * 15 + "1", "method": "DoGet"}
    names["namespace"] = "n"
    with_bodies = [(method, path) for _, method, path in surface_routes() if method in ("POST", "PATCH", "PUT")]
    query = {"/api/v2/write": "?bucket=a", "/api/v2/delete": "?bucket=a"}
    query |= dict.fromkeys(["/write", "/query", "/api/v3/write_lp", "/api/import"], "?db=a")
    query |= dict.fromkeys(["/api/v1/prom/read", "/api/v1/prom/write"], "?db=a")
    routes = [(verb, path.format(**names) + query.get(path, "")) for verb, path in with_bodies if kind_of(path) == kind]
    for shape in KINDS[kind]():
        with router.within_limit(f"{shape.name} to {routes[0][1]}"):
            answers = at_once(CONNECTIONS, lambda route, shape=shape: router.post("root", route, shape), routes)
        for answer in answers:
            assert answer.status < 300 or (answer.status in (400, 404, 413, 422, 429, 503, 504) and answer.text), answer


def flood(router, path, name, body, compression=None):
    with router.within_limit(f"{len(body)} bytes of {name} to {path}"):
        statuses = at_once(CONNECTIONS, lambda _: router.call(path, body, compression), [None])
    for code, text in statuses:
        assert code == "OK" or (code not in ("UNKNOWN", "CANCELLED") and text), (path, name, code, text)


@pytest.mark.slow
def test_the_worst_messages_of_each_method(router, tmp_path):
    data_messages(tmp_path)
    for source in (REPOSITORY / "proto/meridian/v1").glob("*.proto"):
        __import__(f"meridian.v1.{source.stem}_pb2")
    for method in surface_methods():
        path = f"/meridian.v1.{method}"
        if router.call(path, b"\xff")[0] == "UNIMPLEMENTED":
            continue
        request = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", ".")).input_type
        # A mistake at the end keeps an operator's command from running, after all before it was decoded.
        is_data = method.startswith(("Data/", "Prometheus/"))
        start, end = (field(1, "a"), b"") if is_data else (b"", b"\xff")
        flood(router, path, "padding", start + shapes.padding(4 * MIB - KIB) + end)
        for size in [MIB, 2 * MIB, 4 * MIB - KIB] if is_data else [2 * MIB]:
            for name, body in shapes.wide_messages(request, size):
                flood(router, path, name, start + body + end)
    for name, text in shapes.influxql_texts():
        flood(router, "/meridian.v1.Data/Ask", name, field(1, "a") + field(2, 2) + field(3, text))
    for shape in shapes.remote_write():
        flood(router, "/meridian.v1.Prometheus/WriteSamples", shape.name, field(1, "a") + field(2, shape.body))
    for name, text in {"a list": "groups: [" + "a," * 400_000 + "]", "lists": "[" + "[a]," * 200_000 + "]"}.items():
        rules = field(1, "a") + field(2, field(1, "a.yml") + field(2, text))
        flood(router, "/meridian.v1.Prometheus/LoadRules", f"YAML with {name}", rules)


@pytest.mark.slow
@pytest.mark.parametrize("path", FOREIGN_METHODS)
def test_the_worst_messages_of_foreign_methods(router, path):
    for name, body in FOREIGN_METHODS[path]():
        for compression in [None, grpc.Compression.Gzip]:
            flood(router, path, name, body, compression)


@pytest.mark.slow
def test_the_worst_messages_of_sessions(router):
    for name, steps in shapes.postgres_sessions():
        with router.within_limit(f"{name} in sessions"), contextlib.ExitStack() as stack:
            sessions = [stack.enter_context(contextlib.closing(RawSession(router, "user"))) for _ in range(64)]
            at_once(len(sessions), lambda session, steps=steps: session.play(steps), sessions)
            assert all(session.is_open or session.errors for session in sessions), name


@pytest.mark.slow
def test_long_urls_that_never_end(router):
    host, port = router.http.split(":")
    with router.within_limit("long URLs"), contextlib.ExitStack() as stack:
        connections = [stack.enter_context(socket.create_connection((host, int(port)), 60)) for _ in range(600)]
        for connection in connections:
            with contextlib.suppress(ConnectionError):
                connection.sendall(b"GET /api/v1/query?query=" + b"a" * MIB)
        assert router.request("root", "GET", "/api/status").status == 200
