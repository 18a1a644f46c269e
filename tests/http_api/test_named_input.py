"""Whatever a request names takes effect, or is refused by name: its database, its policy, its key and its time zone.

The first test walks all routes, and fails for one that `ROUTES` does not have.
"""

import json
import secrets
import subprocess
import tempfile
import time
import uuid
from dataclasses import dataclass, field

import httpx
import pytest

from harness.otlp_metrics import json_request
from harness.prometheus_api import PROTOBUF
from harness.prometheus_wire import read_request, series, snappy, write_request
from harness.routers import add_router, small_cluster

SECOND = 1_767_225_600
ALWAYS = {"start": "1970-01-01T00:00:00Z", "stop": "2100-01-01T00:00:00Z"}
SOURCE = 'from(bucket: "source") |> range(start: 0)'
# The ways to treat an input. One without effect cannot change the result, and must not be refused.
APPLIED, REFUSED, NO_EFFECT = "applied", "refused", "no effect"
# Applied, but a database that does not exist has the same answer as an empty one.
APPLIED_QUIETLY = "applied quietly"


@dataclass
class Route:
    """The treatment of `db` and `rp`, of `Idempotency-Key` and of `time_zone`, and the rest of a valid request."""

    database: str
    key: str = NO_EFFECT
    zone: str = REFUSED
    params: dict = field(default_factory=dict)
    body: dict = field(default_factory=dict)


GAUGE = {"name": "k", "gauge": {"dataPoints": [{"timeUnixNano": str(SECOND * 10**9), "asDouble": 1}]}}
SAMPLE = snappy(write_request([series("k", [(SECOND * 1_000, 1.0)])], 1))
READ = snappy(read_request([[("__name__", "=", "k")]], 0, 1))
INTO = {"q": "SELECT v INTO k FROM source..k"}
GROUP = {"content": "name: g\nrules: []"}
ONE_ANSWER = Route(NO_EFFECT, zone=NO_EFFECT)
# Each is an id of an operation. Without a method, it stands for all that have no entry of their own.
ROUTES = {
    "write_v1 write_v2 write_v3": Route(APPLIED, APPLIED, body={"content": "k v=1"}),
    "remote_write mimir_remote_write thanos_remote_write influxdb_remote_write": Route(
        APPLIED, APPLIED, body={"content": SAMPLE, "headers": PROTOBUF}
    ),
    "otlp_metrics prometheus_otlp_metrics mimir_otlp_metrics": Route(
        APPLIED, APPLIED, body={"json": json_request([GAUGE])}
    ),
    "delete": Route(APPLIED, APPLIED, body={"json": ALWAYS}),
    "import": Route(APPLIED, REFUSED, APPLIED, {"name": "k.csv"}, {"content": "time,v\n2026-01-01 01:00:00,1.5\n"}),
    "influxql post_query_influxql": Route(APPLIED, APPLIED, params=INTO),
    "get_query_influxql get_query_sql": Route(APPLIED, params={"q": "SELECT v FROM k"}),
    "post_query_sql": Route(APPLIED, APPLIED, params={"q": "INSERT INTO k (v) VALUES (1)"}),
    "flux": Route(REFUSED, APPLIED, body={"content": f'{SOURCE} |> to(bucket: "a")'}),
    "promql query_exemplars": Route(APPLIED, params={"query": "k"}),
    "promql_range": Route(APPLIED, params={"query": "k", "start": 1, "end": 2, "step": 1}),
    "series federate": Route(APPLIED, params={"match[]": "k"}),
    "labels label_values metadata prometheus_tsdb cardinality": Route(APPLIED),
    "remote_read influxdb_remote_read": Route(APPLIED, body={"content": READ, "headers": PROTOBUF}),
    "changes": Route(APPLIED, params={"follow": "false"}),
    "prometheus_flags prometheus_runtime": Route(APPLIED, zone=NO_EFFECT),
    "format_query parse_query": Route(APPLIED_QUIETLY, params={"query": "k"}),
    "build_info prometheus_config prometheus_features": Route(APPLIED_QUIETLY, zone=NO_EFFECT),
    "rules alerts ruler_namespaces ruler_namespace ruler_group": Route(APPLIED_QUIETLY),
    "ruler_put_group": Route(APPLIED, REFUSED, body=GROUP),
    "ruler_remove_group ruler_remove_namespace": Route(APPLIED_QUIETLY, REFUSED),
    # These take `db`, which a test below checks.
    "drop_database_v3": Route(REFUSED, REFUSED),
    "query_log": Route(REFUSED),
    "get_mappings": Route(NO_EFFECT),
    "graphql": Route(REFUSED),
    "websocket post_task patch_task patch_bucket post_task_run revoke_token": Route(REFUSED, REFUSED),
    "task_retry": Route(NO_EFFECT, REFUSED, NO_EFFECT),
    "buckets post_bucket delete_bucket organisations tasks task_runs create_database_v3 list_databases_v3": Route(
        REFUSED
    ),
    "databases status overview jobs tokens create_token": Route(REFUSED),
    # An id names their object.
    "bucket bucket_labels post_mapping task task_labels task_logs task_run task_run_logs": ONE_ANSWER,
    "ping health ready metrics prometheus_healthy prometheus_ready setup sign_in sign_out": ONE_ANSWER,
    "root console console_folder console_asset openapi": ONE_ANSWER,
}
ROUTES = {name: route for names, route in ROUTES.items() for name in names.split()}


def new_key():
    bits = time.time_ns() // 10**6 << 80 | 7 << 76 | secrets.randbits(12) << 64 | 2 << 62 | secrets.randbits(62)
    return {"Idempotency-Key": str(uuid.UUID(int=bits))}


class Server:
    """A router that creates no databases by itself. The database `a` has the policies `autogen` and `year`."""

    def __init__(self, cluster, client):
        self.cluster, self.client = cluster, client
        self.influxql("CREATE DATABASE source; CREATE DATABASE a")
        self.influxql("CREATE RETENTION POLICY year ON a DURATION INF REPLICATION 1")
        for database in ["source", "a"]:
            self.write(f"k v=1 {SECOND}", database)

    def write(self, lines, database="a"):
        self.client.post("/write", params={"db": database, "precision": "s"}, content=lines).raise_for_status()

    def influxql(self, text, database="a", headers=None):
        """Returns the rows of the last statement, or its error."""
        answer = self.client.post("/query", params={"db": database, "q": text, "epoch": "s"}, headers=headers).json()
        last = answer.get("results", [answer])[-1]
        return last.get("error") or [row for one in last.get("series", []) for row in one["values"]]

    def sql(self, text, headers=None):
        return self.client.post("/api/v3/query_sql", json={"db": "a", "q": text}, headers=headers)

    def command(self, *arguments, script=None):
        command = [self.cluster.binary, *arguments, "--server", self.cluster.grpc]
        return subprocess.run(command, input=script, capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture(scope="module")
def server():
    with tempfile.TemporaryDirectory() as folder:
        cluster = small_cluster(folder)
        try:
            with httpx.Client(base_url=add_router(cluster), timeout=60, trust_env=False) as client:
                yield Server(cluster, client)
        finally:
            cluster.stop()


@dataclass
class Operation:
    server: Server
    method: str
    path: str
    route: Route

    def send(self, headers=None, **params):
        parts = {"database": params.get("db", "a"), "id": "0" * 14 + "ff", "run": "0" * 14 + "ff", "path": "x"}
        path = self.path.format(**parts, label="job", namespace="n", group="g")
        request = self.route.body | {"headers": self.route.body.get("headers", {}) | (headers or {})}
        return self.server.client.request(self.method, path, params=self.route.params | params, **request)

    def send_plain(self, headers=None, **params):
        return self.send(
            headers, **({"db": "a"} if self.route.database in (APPLIED, APPLIED_QUIETLY) else {}), **params
        )

    def check_refusal(self, answer, name):
        assert answer.status_code == 400 and name in answer.text, (name, answer.text)

    def check_without_effect(self, headers=None, **params):
        assert self.send_plain(headers, **params).status_code == self.send_plain().status_code != 500

    def check_database(self):
        if self.route.database == NO_EFFECT:
            return self.check_without_effect(db="nowhere", rp="nowhere")
        if self.route.database == REFUSED:
            self.check_refusal(self.send(rp="nowhere"), "rp")
            takes_db = self.path == "/api/query-log" or self.method == "DELETE" and "v3" in self.path
            return None if takes_db else self.check_refusal(self.send(db="nowhere"), "db")
        self.check_refusal(self.send(db="a", bucket="b"), "different databases")
        self.check_refusal(self.send({"X-Scope-OrgID": "b"}, db="a"), "X-Scope-OrgID")
        if "{database}" in self.path:
            self.check_refusal(self.send(bucket="b"), "the path")
        else:
            self.check_refusal(self.send(db="a/year", rp="autogen"), "different retention policies")
        if self.route.database == APPLIED:
            assert self.send(db="a").is_success
            for params in [{"db": "nowhere"}, {"db": "a", "rp": "nowhere"}]:
                assert "nowhere" in self.send(**params).text, params

    def check_key(self):
        key, count = new_key(), "SELECT count(*) FROM k"
        if self.route.key == NO_EFFECT:
            return self.check_without_effect(key)
        if self.route.key == REFUSED:
            return self.check_refusal(self.send_plain(key), "Idempotency-Key")
        deletes = self.path == "/api/v2/delete"

        def undo():
            return self.server.write(f"k v=1 {SECOND}") if deletes else self.server.influxql("DELETE FROM k")

        for is_first in [True, False]:
            undo()
            assert self.send_plain(key).is_success
            assert bool(self.server.influxql(count)) == (is_first != deletes)

    def check_zone(self):
        if self.route.zone == NO_EFFECT:
            return self.check_without_effect(time_zone="Europe/Oslo")
        if self.route.zone == REFUSED:
            return self.check_refusal(self.send_plain(time_zone="Europe/Oslo"), "time_zone")
        self.server.influxql("DELETE FROM k")
        self.send_plain(time_zone="Europe/Oslo")
        assert self.server.influxql("SELECT v FROM k") == [[SECOND, 1.5]]


def test_each_route_applies_or_refuses_what_a_request_names(server):
    used, faults = set(), []
    for path, item in server.client.get("/api/openapi.json").json()["paths"].items():
        for method, described in item.items():
            full = described["operationId"].removesuffix("_in_database")
            name = full if full in ROUTES else full.removeprefix(f"{method}_")
            assert name in ROUTES, f"add {full} to ROUTES"
            used.add(name)
            operation = Operation(server, method.upper(), path, ROUTES[name])
            for check in [operation.check_database, operation.check_key, operation.check_zone]:
                try:
                    check()
                except AssertionError as error:
                    faults.append(f"{method} {path}, {check.__name__}: {str(error)[:300]}")
    assert not faults, "\n".join(faults)
    assert used == set(ROUTES)


def test_rows_go_to_the_database_and_the_policy_that_are_named(server):
    for value, (params, headers) in enumerate(
        [({"db": "a"}, {}), ({"db": "a", "rp": "year"}, {}), ({}, {"X-Scope-OrgID": "source"})]
    ):
        body = snappy(write_request([series("bill", [(SECOND * 1_000, float(value))])], 1))
        server.client.post("/api/v1/write", params=params, content=body, headers=PROTOBUF | headers).raise_for_status()
        server.client.post("/api/v3/write_lp", params=params, content=f"lp v={value}", headers=headers)
    for value, database in enumerate(["a/autogen", "a/year", "source"]):
        answer = server.client.post("/api/v1/query", data={"db": database, "query": "bill", "time": SECOND}).json()
        assert answer["data"]["result"][0]["value"] == [SECOND, str(value)]
        assert [row[1] for row in server.influxql("SELECT v FROM lp", database)] == [value]
    in_year = server.client.post("/api/v3/query_sql?rp=year", json={"db": "a", "q": "SELECT v FROM lp"})
    assert in_year.json() == [{"v": 1}]
    mappings = server.client.get("/api/v2/dbrps?db=a&rp=year").json()["content"]
    assert [(one["database"], one["retention_policy"]) for one in mappings] == [("a", "year")]
    assert server.client.post("/api/v2/query?bucket=source", content=SOURCE).is_success


def test_two_names_are_refused_wherever_they_stand(server):
    tenant = {"X-Scope-OrgID": "source"}
    for method, target, request in [
        ("POST", "/query?db=a", {"data": {"db": "source", "q": "SELECT v FROM k"}}),
        ("POST", "/api/v1/query?db=a", {"data": {"db": "source", "query": "k"}}),
        ("POST", "/api/v3/query_sql?db=a", {"json": {"db": "source", "q": "SELECT 1"}}),
        ("DELETE", "/api/v3/configure/database?db=a", {"headers": tenant}),
        ("GET", "/api/query-log?db=a", {"headers": tenant}),
        ("POST", "/graphql", {"json": {"query": "{ databases }"}, "headers": tenant}),
    ]:
        answer = server.client.request(method, target, **request)
        assert answer.status_code == 400 and "leave" in answer.text, (target, answer.text)


def test_a_statement_with_a_key_is_applied_once(server):
    server.write("ev n=0 1")
    for statement in ["INSERT INTO ev (n) VALUES (1)", "INSERT INTO ev (time, n) VALUES (now(), 2)"]:
        key = new_key()
        assert [server.sql(statement, key).status_code for _ in range(2)] == [200, 200]
    assert server.influxql("SELECT count(n) FROM ev") == [[0, 3]]
    assert "E0023" in server.sql("INSERT INTO ev (n) VALUES (3)", key).text
    for send in [server.sql, lambda text, key: server.influxql(text, headers=key)]:
        key = new_key()
        for left in [[], [[1, 7]]]:
            server.write("ev n=7 1")
            send("DELETE FROM ev WHERE time < now()", key)
            assert server.influxql("SELECT n FROM ev") == left


def test_a_repeated_delete_spares_the_names_that_its_pattern_has_come_to_match(server):
    key = new_key()
    server.write("p2 v=1 1\np3 v=1 1", "source")
    assert server.influxql("DELETE FROM /^p/", "source", key) == []
    for name in ["p4", "p1"]:
        server.write(f"{name} v=1 1\np2 v=1 1", "source")
        assert isinstance(server.influxql("DELETE FROM /^p/", "source", key), str)
    assert len(server.influxql("SELECT v FROM /^p/", "source")) == 3


def test_a_key_is_refused_only_where_a_repetition_could_do_harm(server):
    server.write("kept v=1 1")
    for statement in ["DROP MEASUREMENT kept", "DROP DATABASE a", "ALTER RETENTION POLICY year ON a DEFAULT"]:
        assert "Idempotency-Key" in server.influxql(statement, headers=new_key())
    assert "Idempotency-Key" in server.sql("DROP TABLE kept", new_key()).text
    assert "Idempotency-Key" in server.sql("DELETE FROM kept", {"Idempotency-Key": "mine"}).text
    assert server.influxql("CREATE DATABASE a", headers=new_key()) == []
    assert server.influxql("SELECT v FROM kept", headers={"Idempotency-Key": "mine"}) == [[1, 1]]


def test_a_zone_applies_to_the_dates_beside_it(server):
    # In Oslo, the first row is of January 1 and the last one of January 2.
    server.write(f"day v=1 {SECOND - 1_800}\nday v=10 {SECOND + 3_600}\nday v=100 {SECOND + 84_600}")
    dates = ["--db", "a", "--start", "2026-01-01", "--end", "2026-01-02", "--time-zone", "Europe/Oslo"]
    for more in [["--every", "1d"], []]:
        printed = server.command("query", "day", *dates, "--agg", "sum", "--format", "csv", *more).stdout
        assert printed.splitlines()[1:] == ["2026-01-01T00:00:00+01:00,11.0"]
    for form, rows in [("csv", 3), ("lp", 2)]:
        printed = server.command("export", *dates, "--measurement", "day", "--format", form, "--out", "-").stdout
        assert len(printed.splitlines()) == rows and "100" not in printed, printed
    assert "2026-01-01T00:00:00+01:00" in server.command("query", *dates, "--promql", "1", "--every", "1d").stdout
    where = "WHERE time >= '2026-01-01' AND time < '2026-01-02'"
    for source in [f"day {where}", f"(SELECT v FROM day {where})"]:
        assert server.influxql(f"SELECT sum(v) FROM {source} tz('Europe/Oslo')")[0][1] == 11
    assert server.influxql(f"SELECT sum(v) FROM (SELECT v FROM day {where} tz('UTC')) tz('Europe/Oslo')")[0][1] == 110
    flux = """import "timezone"
        option location = timezone.location(name: "Europe/Oslo")
        from(bucket: "a") |> range(start: 2026-01-01, stop: time(v: "2026-01-02"))
          |> filter(fn: (r) => r._measurement == "day") |> sum() |> keep(columns: ["_value"])"""
    assert server.client.post("/api/v2/query", content=flux).text.split()[-1] == ",_result,0,11"
    windows = 'windows(field: "v", where: {start: "2026-01-01", end: "2026-01-02"}, timeZone: "Europe/Oslo"'
    for more in [', every: "1d"', ""]:
        query = f'{{ measurement(database: "a", name: "day") {{ {windows}{more}) {{ sum }} }} }}'
        answer = server.client.post("/graphql", json={"query": query}).json()
        assert answer == {"data": {"measurement": {"windows": [{"sum": 11}]}}}, json.dumps(answer)


def test_warnings_reach_the_user_of_the_command_line(server):
    server.write(f"warned,host=1 v=1 {SECOND}")
    influxql, promql = "SHOW SERIES FROM warned WHERE host = 1", "quantile(2, vector(1))"
    for language, text, warning in [("influxql", influxql, "tags are texts"), ("promql", promql, "quantile value")]:
        for form in ["table", "csv", "json", "excel-csv"]:
            assert warning in server.command("query", "--db", "a", f"--{language}", text, "--format", form).stderr
        for setting in ["\\format table", "\\format csv", "\\format json", "\\format chart", "\\x on"]:
            script = f"\\{language}\n{setting}\n{text};\n"
            assert warning in server.command("shell", "--db", "a", script=script).stderr, setting
    failed = server.command("query", "--db", "a", "--influxql", f"{influxql}; SELECT v FROM nowhere..k")
    assert failed.returncode != 0 and "tags are texts" in failed.stderr
