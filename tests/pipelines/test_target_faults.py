"""No batch and no wrong password keeps a target of the change feed retrying forever."""

import socketserver
import struct
import threading

import pytest

from harness.feed_copies import NEW_YEAR
from harness.ports import free_port, listens
from harness.postgres_server import PASSWORD
from harness.processes import running
from pipelines.feed_case import ChangesTest, Endpoint, PostgresTest

pytestmark = [pytest.mark.slow, pytest.mark.tools("postgresql", "pgbouncer")]

DECOMPRESSION_LIMIT = "timescaledb.max_tuples_decompressed_per_dml_transaction"


class PostgresLimits(PostgresTest):
    def test_more_tables_than_locks_are_filled_and_emptied(self):
        """The server has about 500 locks, fewer than a transaction of the usual size takes."""
        usual, tables = self.server.flags, 600
        self.addCleanup(self.restart_server, usual)
        self.restart_server([*usual, "-c", "max_connections=6", "-c", "max_locks_per_transaction=10"])
        for first in range(0, tables, 100):
            self.db.write(*(f"sensor_{number},host=a value={number} 1" for number in range(first, first + 100)))
        run = self.start(self.file(self.target))

        def rows():
            return sum(map(int, self.sql("".join(f"SELECT count(*) FROM sensor_{at};" for at in range(tables)))))

        run.until(lambda: run.metric("rows_total", "copy") >= tables)
        self.assertEqual(rows(), tables)
        self.db.delete_everywhere("1970-01-01T00:00:00Z", "1970-01-02T00:00:00Z")
        run.until(lambda: run.metric("deletes_total", "copy") > 0)
        self.assertEqual(rows(), 0)

    def restart_server(self, flags):
        self.server.crash()
        self.server.flags = flags
        self.server.start()

    def refuse_deletes(self, body):
        """Copies a row, and adds a trigger with this body to its table."""
        self.db.write("m v=1 1")
        run = self.start(self.file(self.target))
        self.assert_copied(run)
        self.sql(
            f"CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {body} RETURN NULL; END$$;"
            "CREATE TRIGGER refuse BEFORE DELETE ON m EXECUTE FUNCTION refuse()"
        )
        self.db.influxql("DELETE FROM m")
        return run

    def test_the_limits_on_time_and_decompression_are_lifted(self):
        """A trigger stands in for TimescaleDB."""
        self.addCleanup(self.sql, "ALTER DATABASE postgres RESET ALL")
        self.sql(f"ALTER DATABASE postgres SET {DECOMPRESSION_LIMIT} = 100000")
        self.sql("ALTER DATABASE postgres SET statement_timeout = '2min'")
        limited = f"current_setting('{DECOMPRESSION_LIMIT}') <> '0' OR current_setting('statement_timeout') <> '0'"
        self.assert_copied(self.refuse_deletes(f"IF {limited} THEN RAISE SQLSTATE '53400'; END IF;"))

    def test_another_limit_stops_it_with_the_detail_and_the_hint(self):
        run = self.refuse_deletes("RAISE 'too much' USING ERRCODE = '53400', DETAIL = 'it is 7', HINT = 'raise it';")
        self.assert_stops(run, 3, "too much (detail: it is 7) (hint: raise it)")


class PostgresLogins(PostgresTest):
    def test_a_missing_password_stops_it(self):
        run = self.start(self.file(self.target.replace('password_env = "SECRET"', "")))
        self.assert_stops(run, 5, "asks for a password")

    def test_the_refusals_of_pgbouncer_stop_it(self):
        self.db.write("m v=1 1")
        (self.folder / "wrong").write_text("wrong")
        for method in ("scram-sha-256", "md5"):
            with self.subTest(method):
                target = self.target.replace(self.server.address, self.start_pgbouncer(method))
                for old, new, code, text in [
                    ('password_env = "SECRET"', 'password_file = "wrong"', 5, "authentication failed"),
                    ("meridian@", "stranger@", 5, "check the user"),
                    ('/postgres"', '/absent"', 4, "no such database"),
                ]:
                    self.assert_stops(self.start(self.file(target.replace(old, new))), code, text)
        self.assert_copied(self.start(self.file(target)))

    def start_pgbouncer(self, method):
        folder, port = self.folder / method, free_port()
        folder.mkdir()
        self.folder.chmod(0o755)
        (folder / "users").write_text(f'"meridian" "{PASSWORD}"\n')
        host, server_port = self.server.address.split(":")
        (folder / "pgbouncer.ini").write_text(
            f"[databases]\npostgres = host={host} port={server_port}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n"
            f"auth_type = {method}\nauth_file = users\npool_mode = transaction\n"
        )
        user = ["--user", self.server.user] if self.server.user else []
        self.enterContext(running(["pgbouncer", *user, "pgbouncer.ini"], folder / "log", lambda: listens(port)))
        return f"127.0.0.1:{port}"


class Rejections(ChangesTest):
    def test_a_pipeline_that_rejects_all_rows_is_not_ready(self):
        endpoint = Endpoint(self)
        endpoint.bytes_max = 10
        self.db.write("m v=1 1")
        run = self.start(self.file(endpoint.target))
        run.logs("all rows are rejected")
        self.assertEqual(run.get("/ready")[0], 503)
        endpoint.bytes_max = 1_000
        self.db.write(f"m v=1 {NEW_YEAR}")
        run.until(lambda: run.get("/ready")[0] == 200)


class RefusingBroker(socketserver.StreamRequestHandler):
    """Speaks Kafka's protocol up to the login, which it refuses. The mock of librdkafka has no SASL."""

    API_VERSIONS, HANDSHAKE, AUTHENTICATE = 18, 17, 36

    def handle(self):
        versions = [(self.API_VERSIONS, 0, 3), (self.HANDSHAKE, 0, 1), (self.AUTHENTICATE, 0, 0)]
        listed = b"".join(struct.pack(">hhhx", *version) for version in versions)
        reason = b"Authentication failed: Invalid username or password"
        answers = {
            self.API_VERSIONS: struct.pack(">hB", 0, len(versions) + 1) + listed + bytes(5),
            self.HANDSHAKE: struct.pack(">hih", 0, 1, 5) + b"PLAIN",
            self.AUTHENTICATE: struct.pack(">hh", 58, len(reason)) + reason + bytes(4),
        }
        while size := self.rfile.read(4):
            request = self.rfile.read(int.from_bytes(size))
            answer = request[4:8] + answers[int.from_bytes(request[:2])]
            self.wfile.write(len(answer).to_bytes(4) + answer)


class KafkaLogins(ChangesTest):
    def test_a_wrong_password_stops_it(self):
        broker = self.enterContext(socketserver.ThreadingTCPServer(("127.0.0.1", 0), RefusingBroker))
        threading.Thread(target=broker.serve_forever).start()
        self.addCleanup(broker.shutdown)
        self.db.write("m v=1 1")
        keys = f'brokers = ["127.0.0.1:{broker.server_address[1]}"]\nusername = "u"\npassword_env = "SECRET"'
        run = self.start(self.file(f'[to.kafka]\ntopic = "t"\n{keys}'))
        self.assert_stops(run, 5, "Invalid username or password")
        self.assertNotIn(PASSWORD, run.log())
