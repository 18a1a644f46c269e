"""One cluster for the tests of this folder. Each test writes into a database of its own."""

import re
import tempfile
from collections.abc import Iterator

import psycopg
import pytest

from harness.postgres_server import PASSWORD, PostgresServer
from sql.server import Database, SqlCluster


@pytest.fixture(scope="package")
def cluster() -> Iterator[SqlCluster]:
    with tempfile.TemporaryDirectory() as folder:
        started = SqlCluster(folder)
        yield started
        started.check_alive()  # type: ignore[no-untyped-call]
        started.stop()  # type: ignore[no-untyped-call]


@pytest.fixture
def db(cluster: SqlCluster, request: pytest.FixtureRequest) -> Iterator[Database]:
    """A database with the table `sensors`."""
    name = re.sub(r"\W", "_", request.node.name)[-50:]
    with Database(cluster, name) as database:
        database.write(
            'sensors,city=oslo,id=1 temperature=3.5,count=7i,ok=t,note="a, \\"b\\"",bytes=18446744073709551615u '
            "1767225600000000001",
            "sensors,city=oslo,id=1 temperature=4.5 1767229200000000000",
            "sensors,city=서울,id=2 temperature=-1,count=9i 1767225601000000000",
            "sensors,id=3 ok=f 1767236400000000000",
        )
        yield database


@pytest.fixture(scope="module")
def peer() -> Iterator[PostgresServer]:
    server = PostgresServer()
    server.execute("ALTER SYSTEM SET TimeZone = 'UTC'; ALTER SYSTEM SET jit = off; SELECT pg_reload_conf()")
    yield server
    server.stop()


@pytest.fixture
def theirs(peer: PostgresServer) -> Iterator[psycopg.Connection]:
    """A connection to an empty PostgreSQL."""
    with psycopg.connect(peer.url(), password=PASSWORD, autocommit=True) as connection:
        yield connection
        connection.execute("ROLLBACK; DROP SCHEMA public CASCADE; CREATE SCHEMA public")
