"""GET /api/cardinality, compared with what was written and with SHOW ... CARDINALITY."""

import pytest

from harness.http_client import post, query
from harness.prometheus_api import PrometheusApi, succeeded
from harness.prometheus_peers import PeerTest
from harness.prometheus_wire import series
from harness.routers import add_router

pytestmark = pytest.mark.slow


class Cardinality(PeerTest):
    @classmethod
    def start_meridian(cls):
        super().start_meridian()
        cls.meridian = PrometheusApi(add_router(cls.cluster, "--request-timeout", "80s", "--query-timeout", "80s"))

    def setUp(self):
        self.db = self._testMethodName
        self.execute(f"CREATE DATABASE {self.db}")

    def test_the_largest_come_first_and_the_totals_cover_all(self):
        self.write(f"cpu,host=h{n},rack=r{n % 4} v=1" for n in range(30))
        self.write(f'<온도>\\,x,도\\ 시=c{n} text="a"' for n in range(4))
        self.write(["untagged value=true"])
        expected = {
            "database": self.db,
            "series": 35,
            "measurement_count": 3,
            "tag_count": 3,
            "measurements": [{"name": "cpu", "series": 30}, {"name": "<온도>,x", "series": 4}],
            "tags": [
                {"measurement": "cpu", "name": "host", "values": 30},
                {"measurement": "<온도>,x", "name": "도 시", "values": 4},
            ],
        }
        self.assertEqual(self.report(limit=2), expected)
        self.check_against_show((35, 3, 3))

    def test_deleted_series_do_not_count(self):
        self.check_against_show((0, 0, 0))
        self.write(f"{name},host=h{n} v=1 {n}" for name in "ab" for n in range(10))
        self.write(["a,host=h0,rare=x v=1 20"])
        for statement, totals in [
            ("DELETE FROM a WHERE time < 4", (17, 2, 3)),
            ("DROP SERIES WHERE rare = 'x'", (16, 2, 2)),
            ("DELETE FROM b", (6, 1, 1)),
            ("DROP MEASUREMENT a", (0, 0, 0)),
        ]:
            self.execute(statement)
            self.check_against_show(totals)

    def test_metrics_count_by_name_and_with_a_measurement_of_that_name(self):
        self.write(["load,job=a value=5i", "load,job=z value=5i"])
        batch = [series(name, [(1000, 1.0)], job=job) for name in ["load", "up"] for job in "ab"]
        batch[0].metadata = ("gauge", "The load", "")
        succeeded(self.meridian.database(self.db).write(batch, version=2))
        self.assertEqual(self.report()["measurements"], [{"name": "load", "series": 3}, {"name": "up", "series": 2}])
        self.check_against_show((5, 2, 2))

    def test_each_policy_has_its_own_counts(self):
        self.execute(f"CREATE RETENTION POLICY week ON {self.db} DURATION 7d REPLICATION 1 DEFAULT")
        self.write(["m,t=a v=1"], rp="autogen")
        self.write(["m,t=a v=1", "m,t=b v=1"], rp="week")
        counts = [self.report(db=self.db + policy)["series"] for policy in ["", "/week", "/autogen"]]
        self.assertEqual(counts, [2, 2, 1])

    def test_more_measurements_than_one_batch(self):
        self.write(f"m{m},t={n} v=1" for m in range(600) for n in range(1 + m % 3))
        self.assertEqual(len(self.report()["measurements"]), 20)
        self.check_against_show((1200, 600, 600))

    def test_more_bytes_of_names_than_one_batch(self):
        for start in range(0, 9000, 300):
            self.write(f"wide,id={n:04000},half={n % 2} v=1" for n in range(start, start + 300))
        report = self.report()
        self.assertEqual((report["series"], [tag["values"] for tag in report["tags"]]), (9000, [9000, 2]))

    def test_bad_requests_are_refused_by_name(self):
        for parameters, status, text in [
            ({"db": ""}, 400, '"db" is missing'),
            ({"db": "absent"}, 404, "absent"),
            ({"db": f"{self.db}/absent"}, 404, "absent"),
            ({"top": 5}, 400, '"top"'),
            *[({"limit": limit}, 400, "from 1 to 1000") for limit in [0, 1001, -1, "all"]],
        ]:
            answer = self.get(**parameters)
            self.assertEqual(answer.status_code, status, answer.text)
            self.assertIn(text, answer.json()["message"])

    def check_against_show(self, totals):
        report = self.report(limit=1000)
        self.assertEqual((report["series"], report["measurement_count"], report["tag_count"]), totals)
        counted = {one["name"]: one["series"] for one in report["measurements"]}
        self.assertEqual(counted, self.shown("SHOW SERIES EXACT CARDINALITY"))
        for tag in {one["name"] for one in report["tags"]}:
            counted = {one["measurement"]: one["values"] for one in report["tags"] if one["name"] == tag}
            self.assertEqual(counted, self.shown(f'SHOW TAG VALUES EXACT CARDINALITY WITH KEY = "{tag}"'))

    def shown(self, statement):
        return {one["name"]: one["values"][0][0] for one in self.execute(statement).get("series", [])}

    def execute(self, statement):
        result = query(self.meridian.url, statement, db=self.db)
        self.assertNotIn("error", result)
        return result

    def write(self, lines, **parameters):
        self.assertEqual(post(f"{self.meridian.url}/write", "\n".join(lines), db=self.db, **parameters), (204, ""))

    def report(self, **parameters):
        return succeeded(self.get(**parameters)).json()

    def get(self, **parameters):
        return self.meridian.client.get(f"{self.meridian.url}/api/cardinality", params={"db": self.db, **parameters})
