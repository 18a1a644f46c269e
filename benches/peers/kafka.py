"""The other processes of `bars --only connect`: a broker, a producer, and the script that `connect` is compared with.

broker TOPIC...                        prints its address and the URL of a schema registry, and runs until it is ended
produce BROKER TOPIC MESSAGES RATE     prints the messages a second that it has reached; RATE 0 is no limit
consume BROKER TOPIC URL DATABASE      runs until it is ended

The messages of the topic `avro` are Avro, and all others JSON.
"""

import io
import json
import sys
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import fastavro  # type: ignore[import-not-found]
from confluent_kafka import Consumer, Producer
from influxdb_client.client.influxdb_client import InfluxDBClient
from influxdb_client.client.write.point import Point
from influxdb_client.client.write_api import SYNCHRONOUS

SENSORS = 1_000
LOCATIONS = 100
BATCH_MESSAGES = 5_000
TYPES = {"timestamp": "long", "sensor_type": "string", "location": "string", "value": "double", "quality": "int"}
SCHEMA = {"type": "record", "name": "Reading", "fields": [{"name": name, "type": TYPES[name]} for name in TYPES]}
# A zero byte, and the id of the schema.
AVRO_START = bytes([0, 0, 0, 0, 1])


class Registry(BaseHTTPRequestHandler):
    """Answers every request with the one schema."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"schema": json.dumps(SCHEMA)}).encode())

    def log_message(self, *_: Any) -> None:
        pass


def broker(*topics: str) -> None:
    owner = Producer({"test.mock.num.brokers": 1, "log_level": 3})
    for topic in topics:
        # Asking for a topic creates it.
        [found] = owner.list_topics(topic, timeout=30).brokers.values()
    registry = HTTPServer(("127.0.0.1", 0), Registry)
    print(f"{found.host}:{found.port} http://127.0.0.1:{registry.server_port}", flush=True)
    registry.serve_forever()


def avro_encoder() -> Callable[[str], bytes]:
    """Returns a function that gives a message of JSON as Avro."""
    schema = fastavro.parse_schema(SCHEMA)

    def encode(text: str) -> bytes:
        output = io.BytesIO()
        fastavro.schemaless_writer(output, schema, json.loads(text))
        return AVRO_START + output.getvalue()

    return encode


def produce(address: str, topic: str, messages: str, rate: str) -> None:
    """The time of a message is the moment before the producer gets it."""
    # The mock answers a fetch with one batch of each partition, so it cannot keep up with much smaller batches.
    producer = Producer({"bootstrap.servers": address, "linger.ms": 5, "queue.buffering.max.messages": 0})
    producer.list_topics(topic, timeout=30)
    count, per_second = int(messages), int(rate)
    # Avro takes longer to write. It is made ahead, and the loop is the same for both, so their batches have one size.
    ahead = list(map(avro_encoder(), map(reading, range(count)))) if topic == "avro" else None
    start = time.monotonic()
    for number in range(count):
        if per_second and number % 10 == 0:
            time.sleep(max(0.0, start + number / per_second - time.monotonic()))
        text = reading(number)
        producer.produce(topic, ahead[number] if ahead else text, key=str(number % 997))
    reached = count / (time.monotonic() - start)
    if producer.flush(60):
        sys.exit("the broker has not taken all messages")
    print(reached)


def reading(number: int) -> str:
    sensor = number % SENSORS
    tags = f'"sensor_type":"type-{sensor // LOCATIONS}","location":"site-{sensor % LOCATIONS}"'
    fields = f'"value":{number % 9973 / 100},"quality":{90 + number % 11}'
    return f'{{"timestamp":{time.time_ns()},{tags},{fields}}}'


def consume(address: str, topic: str, url: str, database: str) -> None:
    """Does the work of the pipeline, with the same guarantee: a batch is committed after it is stored."""
    settings: dict[str, Any] = {"bootstrap.servers": address, "group.id": topic, "auto.offset.reset": "earliest"}
    consumer = Consumer({**settings, "enable.auto.commit": False, "check.crcs": True})
    consumer.subscribe([topic])
    writer = InfluxDBClient(url, token="none", org="none").write_api(SYNCHRONOUS)
    while True:
        messages = consumer.consume(BATCH_MESSAGES, timeout=0.1)
        rows = [json.loads(message.value() or b"") for message in messages if not message.error()]
        if rows:
            writer.write(database, record=[point(topic, row) for row in rows if -50.0 <= row["value"] <= 100.0])
            consumer.commit(asynchronous=True)


def point(measurement: str, row: dict[str, Any]) -> Any:
    made: Any = Point(measurement)  # type: ignore[no-untyped-call]
    made.tag("sensor_type", row["sensor_type"]).tag("location", row["location"])
    made.field("value", float(row["value"])).field("quality", int(row["quality"]))
    return made.field("level", "excellent" if row["quality"] >= 95 else "good").time(row["timestamp"])


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["broker", *arguments]:
            broker(*arguments)
        case ["produce", *arguments]:
            produce(*arguments)
        case ["consume", *arguments]:
            consume(*arguments)
        case _:
            sys.exit(__doc__)
