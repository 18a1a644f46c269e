"""Base classes for tests of pipelines that read the change feed."""

import json
import os
import random
import ssl
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from unittest import mock

from harness.feed_copies import Database, RandomChanges, copy_of, nanoseconds
from harness.pipelines import Connect, PipelineTest
from harness.postgres_server import PASSWORD, PostgresServer
from harness.routers import small_cluster
from harness.settings import REPOSITORY, SEED


class ChangesTest(PipelineTest):
    shared: Path
    cluster: Any

    @classmethod
    def setUpClass(cls) -> None:
        cls.shared = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.cluster = small_cluster(str(cls.shared))
        cls.addClassCleanup(cls.cluster.stop)
        for ca in ("ca", "other-ca"):
            cls.cluster.meridian("cert", "create-ca", "--out", cls.shared / ca)
        cls.cluster.meridian(
            "cert", "create", "router", "localhost", "--ca", cls.shared / "ca", "--out", cls.shared / "tls"
        )

    def setUp(self) -> None:
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, SECRET=PASSWORD, MERIDIAN_SERVER=self.cluster.grpc))
        self.db = Database(self.cluster.http, self.id().split(".test_")[-1][:40])

    def file(self, target: str, source: str = "", name: str = "copy") -> str:
        return self.pipeline(name, f'[from.changes]\ndatabase = "{self.db.name}"\n{source}\n{target}\n')

    def start(self, file: str) -> Connect:
        return Connect(self, file, "--state", str(self.folder / "state"))

    def recipe(self, name: str, page: str, replacements: dict[str, str]) -> str:
        """Returns a file of deploy/examples/targets, with the addresses of the test. The page must show the file."""
        text = (REPOSITORY / "deploy/examples/targets" / name).read_text()
        self.assertIn(f"\n{text}```", (REPOSITORY / "docs/using" / page).read_text())
        for old, new in replacements.items():
            self.assertIn(old, text)
            text = text.replace(old, new)
        return text.replace('database = "plant"', f'database = "{self.db.name}"')

    def assert_stops(self, run: Connect, code: int, text: str) -> None:
        self.assertEqual(run.process.wait(90), code, run.log())
        self.assertIn(text, run.log())

    def assert_becomes_equal(self, run: Connect, copy: Callable[[], object], expected: object) -> None:
        try:
            run.until(lambda: copy() == expected)
        except AssertionError:
            self.assertEqual(copy(), expected, run.log())
            raise

    def kill_five_times(self, file: str, workload: RandomChanges) -> Connect:
        """Kills the pipeline at random moments while the database changes. Returns its sixth run."""
        draw = random.Random(SEED)
        with ThreadPoolExecutor() as pool:
            for _ in range(5):
                run, changing = self.start(file), pool.submit(workload.run, 40)
                run.until(partial(has_received, run))
                time.sleep(draw.uniform(0, 0.5))
                run.kill()
                changing.result()
                workload.run(5)
        return self.start(file)


def has_received(run: Connect) -> bool:
    return run.metric("received_total", "copy") > 0


class Endpoint(ThreadingHTTPServer):
    """Takes JSON lines. `statuses` are the answers to the next requests."""

    def __init__(self, test: ChangesTest, certs: Path | None = None) -> None:
        super().__init__(("127.0.0.1", 0), EndpointHandler)
        self.events: list[dict[str, Any]] = []
        self.bodies: list[bytes] = []
        self.requests: list[EndpointHandler] = []
        self.statuses: list[int | str] = []
        self.bytes_max = 1 << 20
        self.too_large: int | str = 413
        if certs:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certs / "tls.crt", certs / "tls.key")
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.address = f"127.0.0.1:{self.server_port}"
        url = f"https://localhost:{self.server_port}" if certs else f"http://{self.address}"
        self.target = f'[to.http]\nurl = "{url}/in?site=a"\n'
        threading.Thread(target=self.serve_forever).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def copy(self) -> dict[Any, Any]:
        return copy_of(list(self.events))


class EndpointHandler(BaseHTTPRequestHandler):
    server: Endpoint

    def do_POST(self) -> None:
        server, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        server.requests.append(self)
        usual = server.too_large if len(body) > server.bytes_max else 204
        status = server.statuses.pop(0) if server.statuses else usual
        if status == 204:
            server.bodies.append(body)
            server.events.extend(json.loads(line) for line in body.splitlines())
        if status != "hang up":
            self.send_response(int(status))
            self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


def quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


class PostgresTest(ChangesTest):
    server: PostgresServer

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.server = PostgresServer(cls.shared / "tls")
        cls.addClassCleanup(cls.server.stop)

    def setUp(self) -> None:
        super().setUp()
        self.schema = quote(f"\"{self.db.name}' S")
        self.target = f'[to.postgres]\nurl = "{self.server.url()}"\npassword_env = "SECRET"\n'
        self.target += f"schema = {json.dumps(self.schema[2:-1])}\n"

    def start(self, file: str) -> Connect:
        return Connect(self, file)

    def sql(self, text: str) -> list[str]:
        return self.server.execute(f"SET search_path = {self.schema}; {text}").splitlines()

    def copy(self) -> dict[Any, Any]:
        """Reads all tables back, by the bookkeeping."""
        rows: dict[Any, Any] = {}
        select = self.server.select
        if self.sql("SELECT to_regclass('meridian_columns')") == [""]:
            return rows
        for table in select(f"SELECT * FROM {self.schema}.meridian_tables"):
            stored = select(f"SELECT * FROM {self.schema}.{quote(table['table_name'])}")
            columns = select(f"SELECT * FROM {self.schema}.meridian_columns")
            columns = [column for column in columns if column["table_name"] == table["table_name"]]
            for row in stored:
                cells = [
                    (c["type"], c["name"], row[c["column_name"]])
                    for c in columns
                    if row.get(c["column_name"]) is not None
                ]
                tags = tuple(sorted((name, value) for kind, name, value in cells if kind == "tag"))
                key = (table["measurement"], tags, nanoseconds(row["time"].removesuffix("+00:00")) + row["time_ns"])
                self.assertNotIn(key, rows)
                rows[key] = {name: value for kind, name, value in cells if kind != "tag"}
        return rows

    def assert_copied(self, run: Connect) -> None:
        self.assert_becomes_equal(run, self.copy, self.db.rows())
