"""The other processes of `bars --only connect`: a broker, a producer, and the script that `connect` is compared with.

broker TOPIC...                        prints its address, and runs until it is ended
produce BROKER TOPIC MESSAGES RATE     prints the messages a second that it has reached; RATE 0 is no limit
consume BROKER TOPIC URL DATABASE      runs until it is ended
"""

import json
import signal
import sys
import time
from typing import Any

from confluent_kafka import Consumer, Producer
from influxdb_client.client.influxdb_client import InfluxDBClient
from influxdb_client.client.write.point import Point
from influxdb_client.client.write_api import SYNCHRONOUS

SENSORS = 1_000
LOCATIONS = 100
BATCH_MESSAGES = 5_000


def broker(*topics: str) -> None:
    owner = Producer({"test.mock.num.brokers": 1, "log_level": 3})
    for topic in topics:
        # Asking for a topic creates it.
        [found] = owner.list_topics(topic, timeout=30).brokers.values()
    print(f"{found.host}:{found.port}", flush=True)
    signal.pause()


def produce(address: str, topic: str, messages: str, rate: str) -> None:
    """The time of a message is the moment before the producer gets it."""
    # The mock answers a fetch with one batch of each partition, so it cannot keep up with much smaller batches.
    producer = Producer({"bootstrap.servers": address, "linger.ms": 5, "queue.buffering.max.messages": 0})
    producer.list_topics(topic, timeout=30)
    count, per_second, start = int(messages), int(rate), time.monotonic()
    for number in range(count):
        if per_second and number % 10 == 0:
            time.sleep(max(0.0, start + number / per_second - time.monotonic()))
        sensor = number % SENSORS
        tags = f'"sensor_type":"type-{sensor // LOCATIONS}","location":"site-{sensor % LOCATIONS}"'
        fields = f'"value":{number % 9973 / 100},"quality":{90 + number % 11}'
        producer.produce(topic, f'{{"timestamp":{time.time_ns()},{tags},{fields}}}', key=str(number % 997))
    reached = count / (time.monotonic() - start)
    if producer.flush(60):
        sys.exit("the broker has not taken all messages")
    print(reached)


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
