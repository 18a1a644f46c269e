"""A cluster whose router speaks PostgreSQL's protocol, and a database in it."""

import json
from typing import Any, Self

import psycopg

from harness.cluster import Cluster
from harness.http_client import post
from harness.ports import unused_address


class SqlCluster(Cluster):
    def __init__(self, folder: str, shards: int = 2, *flags: str) -> None:
        self.postgres = unused_address()
        router = ("--postgres", self.postgres, *flags)
        super().__init__(folder, nodes=1, shards=shards, router=router)  # type: ignore[no-untyped-call]


class Database:
    """Has one connection, with autocommit."""

    def __init__(self, cluster: SqlCluster, name: str) -> None:
        self.cluster, self.name = cluster, name
        self.http, self.url = f"http://{cluster.http}", f"postgresql://anyone@{cluster.postgres}/{name}"
        self.influxql(f'CREATE DATABASE "{name}"')
        self.connection = psycopg.connect(self.url, autocommit=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.connection.close()

    def write(self, *lines: str, **parameters: str) -> None:
        status, text = post(f"{self.http}/write", "\n".join(lines), db=self.name, **parameters)
        assert status == 204, text

    def influxql(self, text: str) -> None:
        status, answer = post(f"{self.http}/query", "", q=text, db=self.name)
        assert status == 200 and "error" not in answer, answer

    def rows(self, text: str, *parameters: Any) -> list[tuple[Any, ...]]:
        return self.connection.execute(text.encode(), parameters or None).fetchall()

    def value(self, text: str, *parameters: Any) -> Any:
        [(value,)] = self.rows(text, *parameters)
        return value

    def error(self, text: str) -> str:
        """Returns the SQLSTATE and the message of a statement that must fail."""
        try:
            self.connection.execute(text.encode())
        except psycopg.Error as error:
            return f"{error.sqlstate} {error.diag.message_primary}"
        raise AssertionError(f"{text[:200]} has not failed")

    def plan(self, text: str) -> str:
        return "\n".join(line for (line,) in self.rows(f"EXPLAIN ANALYZE {text}"))

    def ask(self, text: str, path: str = "query_sql", **options: Any) -> tuple[int, str]:
        """Sends a statement by HTTP."""
        return post(f"{self.http}/api/v3/{path}", json.dumps({"db": self.name, "q": text, **options}))
