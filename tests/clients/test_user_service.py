"""The service of a user of InfluxDB, unchanged but for the address. Needs INFLUXDB_URL (the router's HTTP address)."""

import datetime
import time
import unittest

import pytest
from fastapi.testclient import TestClient

from clients import user_service

pytestmark = pytest.mark.usefixtures("dev_server")

PATIENCE_SECONDS = 20


class UserService(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        """Stores four values of two places, a minute apart, the newest one a minute old."""
        cls.service = TestClient(user_service.app)
        cls.addClassCleanup(user_service.client.close)
        cls.addClassCleanup(user_service.write_api.close)
        user_service.client.buckets_api().create_bucket(bucket_name=user_service.BUCKET)
        now = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0)
        cls.times = [(now - datetime.timedelta(minutes=4 - i)).isoformat().replace("+00:00", "Z") for i in range(4)]
        for location, values in (("oslo", [1.5, 4.0, 2.0, 3.0]), ("rome", [20.0, 21.0, 22.0, 23.0])):
            for at, value in zip(cls.times, values):
                record = {"measurement": "weather", "tags": {"location": location}, "fields": {"celsius": value}}
                answer = cls.service.post("/data", json={**record, "time": at})
                assert answer.json() == {"status": "success"}, answer.text
        # The client writes in the background, so the service says "success" before the points are stored.
        deadline = time.monotonic() + PATIENCE_SECONDS
        while len(cls.get("/data").json()) + len(cls.get("/data", location="rome").json()) < 8:
            assert time.monotonic() < deadline, "the points were not stored"
            time.sleep(0.1)

    @classmethod
    def get(cls, path, **parameters):
        return cls.service.get(path, params={"measurement": "weather", "location": "oslo", **parameters})

    def assert_rows(self, answer, *expected):
        """Compares the times and values, and what all rows share."""
        self.assertEqual(answer.status_code, 200, answer.text)
        shared = {"measurement": "weather", "field": "celsius", "location": "oslo"}
        self.assertEqual(answer.json(), [{"time": at, "value": value, **shared} for at, value in expected])

    def test_points(self):
        self.assert_rows(self.get("/data"), *zip(self.times, [1.5, 4.0, 2.0, 3.0]))

    def test_a_range_has_its_start_and_not_its_stop(self):
        part = self.get("/data", start=self.times[1], stop=self.times[3])
        self.assert_rows(part, (self.times[1], 4.0), (self.times[2], 2.0))

    def test_selectors_keep_the_time(self):
        self.assert_rows(self.get("/data/max"), (self.times[1], 4.0))
        self.assert_rows(self.get("/data/last"), (self.times[3], 3.0))

    def test_a_mean_has_no_time(self):
        """So this service fails with any InfluxDB, too."""
        answer = self.get("/data/mean")
        self.assertEqual((answer.status_code, answer.json()), (500, {"detail": "'_time'"}))

    def test_nothing_found(self):
        for path in ("/data", "/data/mean", "/data/max"):
            self.assert_rows(self.get(path, measurement="nothing"))

    def test_monitoring_without_an_organization(self):
        monitor = user_service.Monitor(every=0.01)
        monitor.start()
        deadline = time.monotonic() + PATIENCE_SECONDS
        while monitor.queries < 5 and monitor.failures == 0 and time.monotonic() < deadline:
            time.sleep(0.01)
        monitor.ended.set()
        monitor.join(PATIENCE_SECONDS)
        self.assertEqual((monitor.failures, monitor.points), (0, 8))
        self.assertGreaterEqual(monitor.queries, 5)
