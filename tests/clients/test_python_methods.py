"""The methods of InfluxDB's clients for Python that the gate leaves out: with pandas, with asyncio, and the rare ones.

Needs MERIDIAN_URL.
"""

import os
import unittest
import urllib.parse

import influxdb
import pandas
import pytest
from influxdb_client import InfluxDBClient, Point
from influxdb_client.client.influxdb_client_async import InfluxDBClientAsync
from influxdb_client.client.query_api import QueryOptions
from influxdb_client.client.write_api import ASYNCHRONOUS, SYNCHRONOUS
from influxdb_client.rest import ApiException

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("dev_server")]

URL = os.environ["MERIDIAN_URL"]
BUCKET = "python_methods"
CONNECTION = {"url": URL, "token": "unused", "org": "any", "enable_gzip": True}
START, STOP = "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"
FRAME = pandas.DataFrame({"level": [1.5, 2.5]}, index=pandas.to_datetime([START, "2026-01-01T00:01:00Z"]).as_unit("ns"))
FLUX = f"""from(bucket: "{BUCKET}") |> range(start: {START}, stop: {STOP})
    |> pivot(rowKey: ["_time"], columnKey: ["_field"], valueColumn: "_value")"""


class Methods(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.client = self.enterContext(InfluxDBClient(**CONNECTION))
        self.bucket = self.client.buckets_api().create_bucket(bucket_name=BUCKET, description="any")
        self.addCleanup(self.client.buckets_api().delete_bucket, self.bucket)

    def test_probes_and_lists(self):
        self.assertEqual((self.client.version(), self.client.build()), ("1.8.10", "OSS"))
        self.assertEqual((self.client.health().status, self.client.ready().status), ("pass", "ready"))
        found = self.client.buckets_api().find_buckets(org="any", name=BUCKET, offset=0, limit=1)
        self.assertEqual(found.buckets, [self.bucket])

    def test_frames_and_raw_answers(self):
        with self.client.write_api(write_options=SYNCHRONOUS) as writes:
            writes.write(BUCKET, record=FRAME[:1], data_frame_measurement_name="air")
        with self.client.write_api(write_options=ASYNCHRONOUS) as writes:
            writes.write(BUCKET, record={"measurement": "air", "fields": {"level": 2.5}, "time": FRAME.index[1]}).get()
        queries = self.client.query_api()
        for frame in [queries.query_data_frame(FLUX), *queries.query_data_frame_stream(FLUX)]:
            self.assertEqual((list(frame["_time"]), list(frame["level"])), (list(FRAME.index), [1.5, 2.5]))
        self.assertIn(b",2.5\r\n", queries.query_raw(FLUX).data)

    def test_profilers_are_refused_by_name(self):
        with self.assertRaisesRegex(ApiException, "profiler.enabledProfilers"):
            self.client.query_api(QueryOptions(profilers=["query"])).query(FLUX)

    async def test_asyncio(self):
        async with InfluxDBClientAsync(**CONNECTION) as client:
            self.assertEqual(
                (await client.ping(), await client.version(), await client.build()), (True, "1.8.10", "OSS")
            )
            self.assertTrue(await client.write_api().write(BUCKET, record=Point("air").field("level", 1.5).time(START)))
            queries = client.query_api()
            self.assertEqual((await queries.query(FLUX)).to_values(columns=["level"]), [[1.5]])
            self.assertEqual([row["level"] async for row in await queries.query_stream(FLUX)], [1.5])
            self.assertEqual(list((await queries.query_data_frame(FLUX))["level"]), [1.5])
            self.assertEqual([list(one["level"]) async for one in await queries.query_data_frame_stream(FLUX)], [[1.5]])
            self.assertIn(",1.5\r\n", await queries.query_raw(FLUX))
            self.assertTrue(await client.delete_api().delete(START, STOP, '_measurement="air"', BUCKET))
            self.assertEqual(await queries.query(FLUX), [])

    def test_influxdb_1(self):
        address = urllib.parse.urlsplit(URL)
        client = self.enterContext(influxdb.DataFrameClient(address.hostname, address.port, database=BUCKET))
        self.assertTrue(client.write_points(FRAME, "air", retention_policy="autogen"))
        self.assertEqual(list(client.query("SELECT level FROM air")["air"]["level"]), [1.5, 2.5])
        client.create_retention_policy("week", "7d", "1", shard_duration="1d")
        client.alter_retention_policy("week", duration="8d")
        self.assertEqual([one["duration"] for one in client.get_list_retention_policies()], ["0s", "192h0m0s"])
        client.create_continuous_query("hourly", "SELECT mean(level) INTO week.hourly FROM air GROUP BY time(1h)")
        [listed] = [one[BUCKET] for one in client.get_list_continuous_queries() if BUCKET in one]
        self.assertEqual([one["name"] for one in listed], ["hourly"])
        client.drop_continuous_query("hourly")
        client.drop_retention_policy("week")
        self.assertEqual([one["name"] for one in client.get_list_retention_policies()], ["autogen"])
