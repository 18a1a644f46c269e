"""TLS and tokens hold for SQL in each protocol."""

import json

import psycopg
import pytest
from influxdb_client_3 import InfluxDBClient3

from harness.ports import unused_address
from harness.processes import wait_until
from harness.secured import SecuredCluster


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    cluster = SecuredCluster(tmp_path_factory.mktemp("secured"))
    cluster.postgres = unused_address()
    cluster.launch("--postgres", cluster.postgres)
    for name in ["own", "other"]:
        cluster.cli("db", "create", name)
        assert cluster.request("root", "POST", f"/write?db={name}", f"of_{name} v=1 1").status == 204
    cluster.create_token("reader", "--read", "own")
    yield cluster
    cluster.stop()


def connect(cluster, token, database="own", sslmode="verify-full"):
    port, password = cluster.postgres.split(":")[1], cluster.secrets.get(token, token)
    tls = {"sslmode": sslmode, "sslrootcert": cluster.ca_cert}
    return psycopg.connect(
        host="localhost", hostaddr="127.0.0.1", port=port, dbname=database, password=password, autocommit=True, **tls
    )


def test_a_session_needs_tls_a_token_and_its_role(secured):
    for arguments, message in [
        (("reader", "own", "disable"), "sslmode=require"),
        (("wrong",), "the token is invalid"),
        (("reader", "other"), "lacks the role"),
        (("reader", "gone"), "lacks the role"),
        (("root", "gone"), "does not exist"),
    ]:
        with pytest.raises(psycopg.OperationalError, match=message):
            connect(secured, *arguments)


def test_a_token_sees_and_changes_only_what_it_may(secured):
    with connect(secured, "reader") as connection:
        assert connection.execute("SELECT datname FROM pg_database").fetchall() == [("own",)]
        assert connection.execute("SELECT relname FROM pg_class").fetchall() == [("of_own",)]
        with pytest.raises(psycopg.errors.UndefinedTable):
            connection.execute("SELECT * FROM other.public.of_other")
        for text in ["DELETE FROM of_own", "INSERT INTO of_own (v) VALUES (2)", "KILL QUERY 1"]:
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                connection.execute(text)

    def ask(token, db):
        return secured.request(token, "POST", "/api/v3/query_sql", json.dumps({"db": db, "q": "SHOW TABLES"}))

    assert [ask(*pair).status for pair in [("reader", "own"), ("reader", "other"), ("", "own")]] == [200, 403, 401]


def test_a_revoked_token_ends_the_queries_of_an_open_session(secured):
    def is_refused():
        try:
            connection.execute("SELECT 1")
        except psycopg.errors.InvalidPassword:
            return True
        return False

    secured.create_token("brief", "--read", "own")
    with connect(secured, "brief") as connection:
        connection.execute("DECLARE held CURSOR WITH HOLD FOR SELECT * FROM generate_series(1, 9); FETCH 1 FROM held")
        assert not is_refused()
        secured.cli("token", "revoke", "brief")
        wait_until(is_refused, "the session is refused")
        with pytest.raises(psycopg.errors.InvalidPassword):
            connection.execute("FETCH 1 FROM held")


@pytest.mark.parametrize("port", [0, 1], ids=["http", "grpc"])
def test_flight_takes_tls_and_tokens_on_both_ports(secured, port):
    def query(token, database):
        host = f"https://localhost:{secured.routers['r1'][port].split(':')[1]}"
        with InfluxDBClient3(host=host, database=database, token=token, ssl_ca_cert=str(secured.ca_cert)) as client:
            return client.query(f"SELECT v FROM of_{database}")["v"].to_pylist()

    assert query(secured.secrets["reader"], "own") == [1]
    for token, database, message in [
        (secured.secrets["reader"], "other", "lacks the role"),
        ("wrong", "own", "invalid or was revoked"),
    ]:
        with pytest.raises(Exception, match=message):
            query(token, database)
