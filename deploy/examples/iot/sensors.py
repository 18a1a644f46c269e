"""Publishes three days of two thermometers, to MQTT and to Kafka. Each has one spike and one impossible value."""

import argparse
import json
import math
import random
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

from confluent_kafka import KafkaError, Producer
from paho.mqtt import publish

HOURS = 72
READINGS_PER_HOUR = 6
# Readings that go wrong, by their number.
FAULTS = {100: 65.0, 200: 999.0}


def readings(mean: float) -> Iterator[dict[str, object]]:
    """Yields a daily cycle with some noise, up to the last full hour."""
    noise = random.Random(mean)
    start = datetime.now(UTC).replace(minute=0, second=0, microsecond=0) - timedelta(hours=HOURS)
    for number in range(HOURS * READINGS_PER_HOUR):
        time = start + timedelta(hours=1) * number / READINGS_PER_HOUR
        value = mean + 5 * math.sin(2 * math.pi * time.timestamp() / 86_400) + noise.gauss(0, 0.2)
        yield {"timestamp": time.isoformat(), "value": FAULTS.get(number, round(value, 2)), "quality": 98}


def check_delivery(error: KafkaError | None, _message: object) -> None:
    if error:
        sys.exit(f"Kafka has not taken a reading: {error.str()}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mqtt", default="127.0.0.1:1883", metavar="HOST:PORT")
    parser.add_argument("--kafka", default="127.0.0.1:9092", metavar="HOST:PORT")
    arguments = parser.parse_args()

    host, port = arguments.mqtt.rsplit(":", 1)
    publish.multiple([("plant/mine/temperature", json.dumps(row), 1, False) for row in readings(12)], host, int(port))

    producer = Producer({"bootstrap.servers": arguments.kafka})
    for row in readings(21):
        message = json.dumps({**row, "location": "factory", "sensor_type": "temperature"})
        producer.produce("sensor-data", message, key="factory", on_delivery=check_delivery)
    if producer.flush(30):
        sys.exit(f"Kafka at {arguments.kafka} has not answered within 30 s")


if __name__ == "__main__":
    main()
