"""The base of tests that send messages through a pipeline into a database of their own."""

import os
from typing import Any

from harness.pipelines import WAIT_SECONDS, Connect, Kafka, Mosquitto, PipelineTest, end_client, influxql, unique

NEW_YEAR = 1_767_225_600 * 10**9
SECOND = 10**9


class MessageCase(PipelineTest):
    """Each pipeline of such a test is called `p`."""

    def setUp(self) -> None:
        super().setUp()
        self.url, self.database = os.environ["MERIDIAN_URL"], unique("plant")
        influxql(self.url, "", f"CREATE DATABASE {self.database}")
        self.target = f'[to.meridian]\ndatabase = "{self.database}"\n'

    def from_mqtt(self, broker: Mosquitto, topic: str, rest: str) -> str:
        """`rest` follows the keys of the source."""
        source = f'[from.mqtt]\nurl = "{broker.url}"\ntopics = ["{topic}"]\nclient_id = "ingest"\n'
        return self.pipeline("p", f"{source}{rest}\n{self.target}")

    def from_kafka(self, kafka: Kafka, topic: str, rest: str) -> str:
        """The group has the name of the database."""
        source = f'[from.kafka]\nbrokers = {kafka.brokers}\ntopics = ["{topic}"]\ngroup = "{self.database}"\n'
        return self.pipeline("p", f"{source}{rest}\n{self.target}")

    def subscribed(self, *arguments: str) -> Connect:
        connect = Connect(self, *arguments)
        connect.logs("subscribed")
        return connect

    def publish(self, broker: Mosquitto, messages: list[tuple[str, Any]], qos: int = 1, retain: bool = False) -> None:
        """Sends payloads to their topics, in their order."""
        client = broker.client()
        for sent in [client.publish(topic, payload, qos, retain) for topic, payload in messages]:
            sent.wait_for_publish(WAIT_SECONDS)
        end_client(client)

    def counts(self, connect: Connect, rows: int, skipped: int = 0, rejected: int = 0) -> None:
        """Waits until the pipeline has so many outcomes, and checks that each is of the expected kind."""

        def found() -> list[float]:
            return [connect.metric(f"{name}_total", "p") for name in ("rows", "skipped", "rejected")]

        connect.until(lambda: sum(found()) >= rows + skipped + rejected)
        self.assertEqual(found(), [rows, skipped, rejected], connect.log())

    def stored(self, measurement: str, times: bool = True) -> list[dict[str, Any]]:
        """Returns the rows without their nulls, by time and then by their other values."""
        rows = influxql(self.url, self.database, f'SELECT * FROM "{measurement}"')
        kept = [{key: row[key] for key in row if row[key] is not None and (times or key != "time")} for row in rows]
        return sorted(kept, key=lambda row: (row.get("time", 0), str(sorted(row.items()))))
