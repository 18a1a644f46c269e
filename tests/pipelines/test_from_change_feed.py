"""Pipelines from the change feed to another cluster, to Kafka (librdkafka's mock), to HTTP and to PostgreSQL."""

import base64
import json
import os
import random
import tempfile
from unittest import mock

import pytest
from confluent_kafka import OFFSET_BEGINNING, TopicPartition

from harness.feed_copies import NEW_YEAR, Database, RandomChanges, copy_of
from harness.intermediaries import BEHIND_PROXY, forward_proxy
from harness.pipelines import PARTITIONS, Kafka
from harness.ports import unused_address
from harness.postgres_server import PASSWORD
from harness.routers import small_cluster
from harness.settings import SEED
from pipelines.feed_case import ChangesTest, Endpoint, PostgresTest

pytestmark = [pytest.mark.slow, pytest.mark.tools("postgresql", "tinyproxy")]


class EdgeSite(ChangesTest):
    def test_it_catches_up_and_erases_no_other_site(self):
        central = small_cluster(self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(central.stop)
        copy, workload = Database(central.http, "plant"), RandomChanges(self.db, SEED)
        copy.write(*(f"{name},city=oslo,site=b level=1 {workload.time()}" for name in ["pumps", "tanks"] * 40))
        other_site = copy.rows()
        file = self.file(f'[to.meridian]\nserver = "{central.grpc}"\ndatabase = "plant"\ntags = {{ site = "a" }}')
        run = self.kill_five_times(file, workload)

        router = central.processes["router"].args[1:]
        central.end("router")
        workload.run(60)
        self.db.influxql("DROP MEASUREMENT tanks")
        run.until(lambda: run.metric("outages", "copy") > 0 and run.metric("lag_seconds", "copy") > 0)
        run.kill()
        run = self.start(file)
        central.start("router", *router)
        central.wait_ready()
        own = {(name, (*tags, ("site", "a")), at): fields for (name, tags, at), fields in self.db.rows().items()}
        self.assert_becomes_equal(run, copy.rows, other_site | own)


class HttpTarget(ChangesTest):
    def test_the_copy_is_equal_through_errors_and_kills(self):
        endpoint = Endpoint(self)
        endpoint.statuses = [503, 204, "hang up", 429, 204, 500] * 3
        run = self.kill_five_times(self.file(endpoint.target), RandomChanges(self.db, SEED))
        self.assert_becomes_equal(run, endpoint.copy, self.db.rows())

    def test_flat_rows_headers_and_tls(self):
        endpoint = Endpoint(self, self.shared / "tls")
        self.db.write(f"sensors,city=oslo value=25 {NEW_YEAR}")
        run = self.start(self.file(endpoint.target + f'ca_cert = "{self.shared}/other-ca/ca.crt"'))
        run.logs("TLS to")
        self.assertEqual(endpoint.requests, [])
        keys = endpoint.target + f'ca_cert = "{self.shared}/ca/ca.crt"\nflat = true\nheaders = {{ X-Site = "ø" }}\n'
        logins = [
            ('token_env = "SECRET"', "Authorization", f"Bearer {PASSWORD}"),
            ('token_env = "SECRET"\ntoken_header = "X-Key"', "X-Key", PASSWORD),
            (
                'username = "é"\npassword_env = "SECRET"',
                "Authorization",
                "Basic " + base64.b64encode(f"é:{PASSWORD}".encode()).decode(),
            ),
        ]
        for number, (login, header, value) in enumerate(logins):
            run = self.start(self.file(keys + login, name=f"login{number}"))
            run.until(lambda number=number: len(endpoint.events) > number)
            request = endpoint.requests[-1]
            sent = [request.headers[name] for name in (header, "X-Site", "Content-Type")]
            site = "ø".encode().decode("latin-1")  # as Python's server reads it
            self.assertEqual([request.path, *sent], ["/in?site=a", value, site, "application/x-ndjson"])
        row = {"event": "write", "measurement": "sensors", "city": "oslo", "value": 25, "time": "2026-01-01T00:00:00Z"}
        self.assertEqual(endpoint.events, [row] * 3)

    def test_a_proxy_is_used_and_its_refusal_stops_the_pipeline(self):
        endpoint, proxy = Endpoint(self), self.enterContext(forward_proxy(self.folder / "proxy"))
        self.db.write("m v=1 1")
        file = self.file(endpoint.target.replace("127.0.0.1", BEHIND_PROXY))
        with mock.patch.dict(os.environ, http_proxy=proxy.address, no_proxy="other.test"):
            self.assert_stops(self.start(file), 3, "407")
        with mock.patch.dict(os.environ, http_proxy=proxy.url, no_proxy="other.test"):
            self.assert_becomes_equal(self.start(file), endpoint.copy, self.db.rows())

    def test_only_a_row_that_is_too_large_is_left_out(self):
        endpoint = Endpoint(self)
        endpoint.bytes_max = 2_000
        self.db.write(*(f'm v="{"x" * (3_000 if at == 7 else 9)}" {at}' for at in range(100)))
        run = self.start(self.file(endpoint.target))
        self.assert_becomes_equal(run, endpoint.copy, {key: row for key, row in self.db.rows().items() if key[2] != 7})
        self.assertEqual(run.metric("rejected_total", "copy"), 1)

    def test_a_body_on_which_the_endpoint_hangs_up_is_halved(self):
        endpoint = Endpoint(self)
        endpoint.bytes_max, endpoint.too_large = 3_000, "hang up"
        self.db.write(*(f"m v=1 {at}" for at in range(50)))
        run = self.start(self.file(endpoint.target))
        self.assert_becomes_equal(run, endpoint.copy, self.db.rows())
        self.assertEqual(run.metric("rejected_total", "copy"), 0)

    def test_a_refusal_stops_it_and_loses_nothing(self):
        endpoint = Endpoint(self)
        endpoint.statuses = [401]
        self.db.write("m v=1 1")
        self.assert_stops(self.start(self.file(endpoint.target)), 5, "401")
        self.assert_becomes_equal(self.start(self.file(endpoint.target)), endpoint.copy, self.db.rows())


class Positions(ChangesTest):
    def test_now_holds_while_the_target_is_down(self):
        self.db.write("m v=1 1")
        run = self.start(self.file(f'[to.http]\nurl = "http://{unused_address()}"', 'after = "now"'))
        run.until((self.folder / "state/copy.position").exists)
        self.db.write(f"m v=2 {NEW_YEAR}")
        run.until(lambda: run.metric("errors_total", "copy") > 0)
        run.kill()
        endpoint = Endpoint(self)
        run = self.start(self.file(endpoint.target, 'after = "now"'))
        self.assert_becomes_equal(run, endpoint.copy, {("m", (), NEW_YEAR): {"v": 2}})

    def test_a_second_process_another_filter_and_a_gone_position_are_refused(self):
        target = Endpoint(self).target
        run = self.start(self.file(target))
        run.until((self.folder / "state/copy.position").exists)
        self.assert_stops(self.start(self.file(target)), 4, "another process")
        self.assertEqual(run.stop(), 0)
        self.assert_stops(self.start(self.file(target, 'measurement = "m"')), 3, "now reads the measurement")
        self.db.influxql(f"DROP DATABASE {self.db.name}")
        self.db.influxql(f"CREATE DATABASE {self.db.name}")
        self.assert_stops(self.start(self.file(target)), 3, f"delete the file {self.folder}/state/copy.position")

    def test_a_dry_run_prints_rows_and_sends_nothing(self):
        endpoint = Endpoint(self)
        self.db.write(*(f"m v=1 {at}" for at in range(7)))
        for asked, printed in [(5, 5), (9, 7)]:
            self.assertEqual(len(copy_of(self.dry_run(asked, self.file(endpoint.target)))), printed)
        self.assertEqual(endpoint.requests, [])

    def test_mistakes_have_their_lines_and_quote_no_secret(self):
        for target, text in [
            ('[to.http]\nurl = "http://me:hunter2@localhost"', "without a user or password"),
            ('[to.http]\nheaders = { Authorization = "hunter2" }\nurl = "http://localhost"', "token_file"),
            ('[to.postgres]\nurl = "postgres://me:hunter2@localhost/db"', "password_file"),
            ('[to.postgres]\nurl = "postgres://localhost/db?sslmode=prefer"', "sslmode must be"),
            ('[to.kafka]\ncompression = "rar"\nbrokers = ["localhost:1"]\ntopic = "t"', "zstd"),
        ]:
            run = self.start(self.file(target))
            self.assert_stops(run, 2, text)
            self.assertIn("copy.toml, line 5", run.log())
            self.assertNotIn("hunter2", run.log())


class KafkaTarget(ChangesTest):
    def setUp(self):
        super().setUp()
        self.kafka = Kafka()

    def target(self, topic, keys=""):
        return f'[to.kafka]\nbrokers = {self.kafka.brokers}\ntopic = "{topic}"\n{keys}'

    def new_topic(self):
        """Returns its name, and a function that gives its records so far, by partition."""
        topic, consumer = self.kafka.topic(), self.kafka.consumer("test")
        records = {partition: [] for partition in range(PARTITIONS)}
        self.addCleanup(consumer.close)
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in records])

        def poll():
            for record in consumer.consume(100_000, 0.2):
                # The end of a partition comes as an error.
                if not record.error():
                    records[record.partition()].append((record.key().decode(), json.loads(record.value())))
            return records

        return topic, poll

    @staticmethod
    def copy(records):
        """Applies each partition by itself."""
        return {key: row for part in records.values() for key, row in copy_of(event for _, event in part).items()}

    def test_each_partition_is_a_copy_of_its_series(self):
        topic, poll = self.new_topic()
        run = self.kill_five_times(self.file(self.target(topic)), RandomChanges(self.db, SEED))
        self.assert_becomes_equal(run, lambda: self.copy(poll()), self.db.rows())
        places = {(key, at) for at, part in poll().items() for key, event in part if event["event"] == "write"}
        self.assertEqual(len(places), len(dict(places)), "a series has one partition")
        self.assertIn("pumps,city=oslo,line=1", dict(places))
        self.assertGreater(len({at for _, at in places}), 1)

    def test_all_compressions_and_a_row_that_is_too_large(self):
        self.db.write(*(f'm v="{"x" * (30_000 if at == 7 else 99)}" {at}' for at in range(100)))
        expected = {key: row for key, row in self.db.rows().items() if key[2] != 7}
        for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
            topic, poll = self.new_topic()
            run = self.start(
                self.file(self.target(topic, f'compression = "{codec}"\nmax_message_bytes = 20000'), name=codec)
            )
            self.assert_becomes_equal(run, lambda poll=poll: self.copy(poll()), expected)
            run.until(lambda run=run, codec=codec: run.metric("rejected_total", codec) == 1)

    def test_dead_brokers_are_an_outage_that_loses_nothing(self):
        self.db.write("m v=1 1")
        run = self.start(self.file(f'[to.kafka]\nbrokers = ["{unused_address()}"]\ntopic = "t"'))
        run.logs("does not accept records")
        self.assertEqual((run.metric("outages", "copy"), run.metric("rows_total", "copy")), (1, 0))
        self.assertEqual(run.stop(), 0)
        topic, poll = self.new_topic()
        self.assert_becomes_equal(self.start(self.file(self.target(topic))), lambda: self.copy(poll()), self.db.rows())


class PostgresTarget(PostgresTest):
    def test_the_copy_is_equal_after_five_kills_and_a_crash_of_postgres(self):
        workload = RandomChanges(self.db, SEED)
        run = self.kill_five_times(self.file(self.target), workload)
        self.assert_copied(run)
        self.server.crash()
        workload.run(40)
        self.server.start()
        self.assert_copied(run)
        run.until(lambda: run.metric("outages", "copy") == 0)
        self.assertEqual(run.metric("rejected_total", "copy"), 0)

    def test_it_continues_from_the_position_that_postgres_has(self):
        self.db.write("m v=1 1")
        run = self.start(self.file(self.target))
        self.assert_copied(run)
        self.sql("CREATE TABLE earlier AS SELECT position FROM meridian_positions")
        self.db.write(f"m v=2 {NEW_YEAR}")
        self.assert_copied(run)
        # A replica that lacks the last transaction takes over.
        self.sql(
            "BEGIN; UPDATE meridian_positions SET position = (TABLE earlier); DELETE FROM m WHERE v = 2;"
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'meridian-connect'; COMMIT"
        )
        self.assert_copied(run)

    def test_a_table_is_plain_sql(self):
        run = self.start(self.file(self.target))
        self.db.write(f'sensors,city=oslo value=3.5,big=18446744073709551615u,note="a\0b" {NEW_YEAR + 1_001}')
        self.db.write(f"sensors,city=oslo value=4.5,ok=true {NEW_YEAR + 1_001}", "sensors value=1 -1")
        run.until(lambda: sorted(map(len, self.copy().values())) == [1, 4])
        self.assertEqual(
            self.sql("SELECT time, time_ns, city, value, big, note, ok FROM sensors ORDER BY time"),
            [
                "1969-12-31 23:59:59.999999+00|999||1|||",
                "2026-01-01 00:00:00.000001+00|1|oslo|4.5|18446744073709551615|a\ufffdb|t",
            ],
        )

    def test_no_names_merge_and_no_foreign_table_is_touched(self):
        self.sql(f"CREATE SCHEMA {self.schema}; CREATE TABLE mine AS SELECT 1 AS kept")
        long, draw = "é" * 40, random.Random(SEED)
        names = ["m", "M", "m_pkey", "mine", "meridian_tables", long + "a", long + "b", "x';--\"$1%I"]
        fields = ["v", "V", "xmin", "time_ns", "series_id", "select", long + "a", long + "b", "a';--$1"]
        lines = [f"{name},ctid=t {','.join(f'{field}={at}' for at, field in enumerate(fields))} 1" for name in names]
        lines.append("m," + ",".join(f"k{at}={draw.randbytes(2_000).hex()}" for at in range(8)) + " v=1 1")
        self.db.write(*lines)
        run = self.start(self.file(self.target))
        self.assert_copied(run)
        self.assertEqual(run.stop(), 0)

        self.db.influxql("DELETE FROM /.*/ WHERE ctid = 't'")
        self.db.write(*lines[::2])
        run = self.start(self.file(self.target))
        self.assert_copied(run)
        self.db.write("both,x=tag x=1 1")
        run.until(lambda: self.copy().get(("both", (("x", "tag"),), 1)) == {"x": 1})
        self.assertEqual(self.sql('SELECT x, x_field FROM "both"; TABLE mine'), ["tag|1", "1"])

    def test_fields_change_their_types(self):
        run = self.start(self.file(self.target))
        self.db.write("m v=1i 1", "n v=1i 1")
        self.assert_copied(run)
        self.cluster.meridian("db", "alter", self.db.name, "--float", "m", "v")
        self.db.influxql("DROP MEASUREMENT n")
        self.db.write("m v=2.5 2", 'n v="text" 2')
        self.assert_copied(run)
        types = self.sql("SELECT DISTINCT pg_typeof(m.v), pg_typeof(n.v) FROM m, n")
        self.assertEqual(types, ["double precision|text"])

    def test_only_a_row_that_fits_no_page_is_left_out(self):
        self.db.write("m f0=1 1", "m " + ",".join(f"f{at}=1" for at in range(1_024)) + " 2", "m f1023=1 3")
        run = self.start(self.file(self.target))
        self.assert_becomes_equal(run, self.copy, {("m", (), 1): {"f0": 1}, ("m", (), 3): {"f1023": 1}})
        run.until(lambda: run.metric("rejected_total", "copy") == 1)
        self.assertIn("row is too big", run.log())

    def test_a_full_table_still_takes_rows_that_need_no_new_column(self):
        self.db.write(*("m," + ",".join(f"t{row}_{at}=a" for at in range(50)) + " v=1 1" for row in range(31)))
        run = self.start(self.file(self.target))
        run.until(lambda: run.metric("rows_total", "copy") >= 31)
        self.db.write("m," + ",".join(f"more{at}=a" for at in range(50)) + f" v=2 {NEW_YEAR}", f"m v=3 {NEW_YEAR}")
        run.until(lambda: run.metric("rejected_total", "copy") > 0 and run.metric("rows_total", "copy") > 31)
        self.assertEqual(self.sql("SELECT DISTINCT v FROM m ORDER BY v"), ["1", "3"])

    def test_a_table_can_be_partitioned_by_time(self):
        workload, run = RandomChanges(self.db, SEED), self.start(self.file(self.target))
        workload.run(20)
        self.assert_copied(run)
        self.sql(
            "BEGIN; ALTER TABLE pumps RENAME TO old;"
            "CREATE TABLE pumps (LIKE old INCLUDING ALL) PARTITION BY RANGE (time);"
            "CREATE TABLE early PARTITION OF pumps FOR VALUES FROM (MINVALUE) TO ('2026-01-01 00:10Z');"
            "CREATE TABLE late PARTITION OF pumps DEFAULT; INSERT INTO pumps TABLE old; DROP TABLE old; COMMIT"
        )
        workload.run(60)
        self.assert_copied(run)

    def test_many_rows_take_few_statements(self):
        self.db.write("m,s=0 v=0 0")
        run = self.start(self.file(self.target))
        self.assert_copied(run)
        self.sql(
            "CREATE SEQUENCE statements; CREATE FUNCTION tick() RETURNS trigger LANGUAGE plpgsql SET search_path FROM "
            "CURRENT AS $$BEGIN PERFORM nextval('statements'); RETURN NULL; END$$;"
            "CREATE TRIGGER tick AFTER INSERT ON m EXECUTE FUNCTION tick()"
        )
        self.db.write(*(f"m,s={at % 100} v={at} {at}" for at in range(50_000)))
        run.until(lambda: self.sql("SELECT count(*) FROM m") == ["50000"])
        self.assertLess(int(self.sql("SELECT last_value FROM statements")[0]), 100)

    def test_refusals_stop_it(self):
        self.db.write("m v=1 1")
        (self.folder / "wrong").write_text("wrong")
        wrong = self.target.replace('password_env = "SECRET"', 'password_file = "wrong"')
        self.assert_stops(self.start(self.file(wrong)), 5, "password authentication failed")
        first = self.start(self.file(self.target))
        self.assert_copied(first)
        self.assert_stops(self.start(self.file(self.target, name="other")), 4, "set another schema")
        second = self.start(self.file(self.target))
        self.assert_stops(first, 4, "taken over")
        self.db.write("m v=2 2")
        self.assert_copied(second)
