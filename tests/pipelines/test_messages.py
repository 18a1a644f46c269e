"""Tags, retained messages, skips and rejections, as far as they need a broker. Formats have tests in crates/connect."""

import ctypes
import json

import confluent_kafka
import pytest

from harness.pipelines import WAIT_SECONDS, Connect, Kafka, Mosquitto
from pipelines.message_case import NEW_YEAR, MessageCase

pytestmark = [pytest.mark.usefixtures("dev_server"), pytest.mark.tools("mosquitto")]

JSON = '[json]\nmeasurement = "m"\n'


class FromKafka(MessageCase):
    def setUp(self):
        super().setUp()
        self.kafka = Kafka()

    def produce(self, records):
        producer = confluent_kafka.Producer({"bootstrap.servers": self.kafka.address})
        for topic, value, key, headers in records:
            producer.produce(topic, value, key, headers=headers)
        self.assertEqual(producer.flush(WAIT_SECONDS), 0)

    def produce_with_header(self, topic, value, name):
        """Calls librdkafka itself, because the Python client sends only names that are text."""
        library, pointer, size = ctypes.CDLL(confluent_kafka.cimpl.__file__), ctypes.c_void_p, ctypes.c_size_t
        library.rd_kafka_conf_new.restype = library.rd_kafka_new.restype = pointer
        settings = pointer(library.rd_kafka_conf_new())
        library.rd_kafka_conf_set(settings, b"bootstrap.servers", self.kafka.address.encode(), None, size(0))
        producer = pointer(library.rd_kafka_new(0, settings, None, size(0)))
        self.addCleanup(library.rd_kafka_destroy, producer)
        # The numbers announce a topic, a value, a header, and the end.
        payload = value.encode()
        parts = [1, topic.encode(), 4, payload, size(len(payload)), 9, name, b"a", size(1), 0]
        self.assertEqual(library.rd_kafka_producev(producer, *parts), 0)
        self.assertEqual(library.rd_kafka_flush(producer, WAIT_SECONDS * 1000), 0)

    def test_the_topic_the_key_and_headers_tell_series_apart(self):
        one, two, _ = self.kafka.topic(), self.kafka.topic(), self.kafka.topic()
        tags = 'tags = { line = "topic", pump = "key", serial = "key:/device/id", site = "header:site" }\n'
        rest = 'time = "t"\ntime_unit = "s"\n[skip]\ntombstone = \'r._message == ""\''
        reading, key = json.dumps({"t": NEW_YEAR // 10**9, "v": 1}), '{"device": {"id": 7}}'
        self.produce([(topic, reading, f"pump-{number}", None) for topic in (one, two) for number in (1, 2, 3)])
        self.produce([(one, reading, key, [("site", "old"), ("site", "a")]), (one, None, "pump-1", None)])
        self.produce([(one, reading, b"\xff", None), (one, reading, None, [("site", b"\xff")])])
        self.produce_with_header(one, reading, b"\xff")
        file = self.from_kafka(self.kafka, f"^({one}|{two})$", tags + JSON + rest)
        self.assertIn(self.dry_run(1, file)[0]["tags"]["line"], (one, two))
        connect = Connect(self, file)
        self.counts(connect, rows=7, skipped=1, rejected=3)
        expected = [{"line": topic, "pump": f"pump-{number}"} for topic in (one, two) for number in (1, 2, 3)]
        expected.append({"line": one, "pump": key, "serial": "7", "site": "a"})
        self.assertCountEqual(self.stored("m"), [row | {"time": NEW_YEAR, "v": 1} for row in expected])
        self.assertEqual(connect.metric("replaced_total", "p"), 0)
        for reason in "the key: the message is not UTF-8", 'site\\" is not UTF-8', "the name of a header is not UTF-8":
            self.assertIn(reason, connect.log())

    def test_rows_that_replace_each_other_are_counted(self):
        topic = self.kafka.topic()
        readings = [json.dumps({"v": number}) for number in range(200)]
        self.kafka.send(topic, readings, partition=0, timestamp=NEW_YEAR // 10**6)
        file = self.from_kafka(self.kafka, topic, 'tags.kind = "topic"\n[json]\nmeasurement = { tag = "kind" }')
        connect = Connect(self, file)
        connect.logs("rows replace others of the same series and time")
        self.counts(connect, rows=200)
        # The first row of each batch is not counted, and there may be several batches.
        self.assertIn(connect.metric("replaced_total", "p"), range(1, 200))
        self.assertEqual(self.stored(topic, times=False), [{"v": 199}])

    def test_a_pipeline_that_rejects_everything_is_not_ready(self):
        topic, avro = self.kafka.topic(), b"\0\0\0\0\x01\x02\xff"
        self.kafka.send(topic, [avro] * 20)
        connect = Connect(self, self.from_kafka(self.kafka, topic, JSON))
        self.counts(connect, rows=0, rejected=20)
        self.assertEqual(connect.get("/ready"), (503, "p rejects all its messages\n"))
        self.assertIn("Avro from a schema registry", connect.log())
        self.kafka.send(topic, ['{"v": 1}'])
        connect.until(lambda: connect.get("/ready")[0] == 200)
        self.kafka.send(topic, [avro] * 99)
        self.counts(connect, rows=1, rejected=119)
        self.assertEqual(connect.get("/ready")[0], 200)
        self.kafka.send(topic, [avro])
        connect.until(lambda: connect.get("/ready")[0] == 503)

    def test_only_a_new_group_starts_at_the_newest_message(self):
        topic = self.kafka.topic()
        self.kafka.send(topic, ["m,age=old v=1"] * 4)
        connect = Connect(self, self.from_kafka(self.kafka, topic, 'start = "newest"'))
        connect.logs("assigned")
        self.assertEqual(connect.stop(), 0)
        self.kafka.send(topic, [f"m,age=new,n={number} v=1" for number in range(4)])
        connect.start()
        self.counts(connect, rows=4)
        self.assertEqual({row["age"] for row in self.stored("m")}, {"new"})


class FromMqtt(MessageCase):
    def test_retained_messages_add_no_rows_at_a_start(self):
        broker = Mosquitto(self)
        self.publish(broker, [("z/dead", '{"v": 1}')], retain=True)
        connect = self.subscribed(self.from_mqtt(broker, "z/{device#}", "retained = false\n" + JSON))
        self.publish(broker, [("z/attic/north/wall", '{"v": 2}')], retain=True)
        self.counts(connect, rows=1, skipped=1)
        self.assertEqual(connect.stop(), 0)
        connect.start()
        self.counts(connect, rows=0, skipped=2)
        self.assertEqual(self.stored("m", times=False), [{"device": "attic/north/wall", "v": 2}])

    def test_qos_0_gives_one_warning_and_mosquitto_can_queue_it(self):
        broker = Mosquitto(self, "queue_qos0_messages true\n")
        connect = self.subscribed(self.from_mqtt(broker, "t", ""))
        self.publish(broker, [("t", "m v=0")])
        self.counts(connect, rows=1)
        self.assertEqual((connect.stop(), connect.log().count("QoS 0")), (0, 0))
        self.publish(broker, [("t", "m v=1")] * 5, qos=0)
        connect.start()
        self.counts(connect, rows=5)
        self.assertEqual(connect.log().count("a message has QoS 0"), 1)

    def test_a_session_that_is_lost_during_a_stop_is_a_gap(self):
        broker = Mosquitto(self)
        connect = self.subscribed(self.from_mqtt(broker, "t", ""), "--state", str(self.folder / "state"))
        for starts, is_lost in (2, False), (3, True):
            self.assertEqual((connect.metric("gaps_total", "p"), connect.stop()), (0, 0))
            if is_lost:
                broker.kill()
                broker.start()
            connect.start()
            connect.logs("subscribed", starts)
        self.assertEqual(connect.metric("gaps_total", "p"), 1)
        self.assertRegex(connect.log(), "ERROR.*gap.*lost the session since the pipeline last ran")

    def test_a_rejection_that_is_too_large_for_the_broker_is_shortened(self):
        broker = Mosquitto(self, "max_packet_size 2000\n")
        rejections = broker.listen("rejected")
        connect = self.subscribed(self.from_mqtt(broker, "t", '[rejected]\ntopic = "rejected"'))
        payloads = ["before", "x" * 1900, "m v=1", "y" * 1900, "after"]
        self.publish(broker, [("t", payload) for payload in payloads])
        connect.until(lambda: any(one["message"] == "after" for one in rejections))
        found = {(one["message"], one.get("truncated", False)) for one in rejections}
        self.assertEqual(found, {("before", False), ("x" * 200, True), ("y" * 200, True), ("after", False)})
        self.counts(connect, rows=1, rejected=4)
        connect.until(lambda: connect.get("/ready")[0] == 200)

    def test_a_rejection_that_fits_in_no_form_is_only_logged(self):
        broker = Mosquitto(self, "max_packet_size 400\n")
        rejections = broker.listen("rejected")
        connect = self.subscribed(self.from_mqtt(broker, "t", '[rejected]\ntopic = "rejected"'))
        self.publish(broker, [("t", "\x01" * 300), ("t", "m v=1"), ("t", "after")])
        connect.until(lambda: rejections)
        self.assertEqual([one["message"] for one in rejections], ["after"])
        self.counts(connect, rows=1, rejected=2)
        self.assertIn("the broker does not take the rejection", connect.log())
