"""Series without rows leave listings, counts and files, and may return."""

import time

from harness.pods import NOW, TWO_DAYS_AGO, PodCase, pod_lines, pods
from harness.processes import wait_until

LIVE = pods("live", 50)
OLD = pods("retired", 1_000, TWO_DAYS_AGO)
RETURNING = pods("retired", 20)


def setUpModule():
    """Renews the time of the live rows, which must be of the last hour."""
    global LIVE
    LIVE = pods("live", 50, int(time.time()))


class Churn(PodCase):
    def setUp(self):
        super().setUp()
        self.server = self.pod_cluster()
        self.server.expect("db create plant")
        self.server.put(OLD + LIVE)

    def assert_listed_by_range(self):
        self.assert_listed(self.server, LIVE, "WHERE time > now() - 1h")
        self.assert_listed(self.server, OLD, f"WHERE time < {NOW}s")
        flux = """import "influxdata/influxdb/schema" schema.tagValues(bucket: "plant", tag: "app", start: -1h)"""
        table = self.server.request("", "POST", "/api/v2/query", flux).text
        self.assertIn(",live", table)
        self.assertNotIn("retired", table)

    def test_listings_respect_their_range(self):
        self.assert_listed_by_range()
        self.server.restart("n1")
        self.assert_listed_by_range()
        self.assert_rows(self.server, OLD + LIVE)

    def test_expired_series_go_and_may_return(self):
        self.server.wait_flushed()
        self.assertTrue(self.server.has_on_disk("retired"))
        self.server.execute("ALTER RETENTION POLICY autogen ON plant DURATION 1d")
        self.server.wait_for_series(len(LIVE))
        self.assert_rows(self.server, LIVE)
        wait_until(lambda: not self.server.has_on_disk("retired"), "the expired series have left the files")

        self.server.put(RETURNING)
        self.assert_rows(self.server, LIVE + RETURNING)
        self.server.crash_and_restart()
        self.assert_rows(self.server, LIVE + RETURNING)
        self.server.wait_for_series(len(LIVE + RETURNING))

    def test_deleted_series_make_room_under_the_limit(self):
        self.server.expect("db alter plant --max-series 500")
        write = ("", "POST", "/write?db=plant&precision=s", pod_lines(pods("new", 1)))
        self.server.crash_and_restart()
        self.assertIn("the series is new", self.server.request(*write).text)
        self.server.execute("DROP SERIES WHERE app = 'retired'")
        self.assert_rows(self.server, LIVE)
        wait_until(lambda: self.server.request(*write).status == 204, "new series are taken again")

    def test_a_dropped_database_leaves_no_tag_value(self):
        # It has so few of the series in the files that their share alone is no reason to rewrite these.
        self.server.expect("db create private")
        self.server.put(pods("confidential", 10), "private")
        self.server.restart("n1")
        self.assertTrue(self.server.has_on_disk("confidential"))
        self.server.execute("DROP DATABASE private")
        wait_until(lambda: not self.server.has_on_disk("confidential"), "the dropped series have left the files")
        self.assert_rows(self.server, OLD + LIVE)

    def test_a_delete_rewrites_only_blocks_with_its_rows(self):
        self.server.wait_flushed()
        untouched = self.server.shard_files("*.block")
        self.assertTrue(untouched)
        self.server.execute("DELETE FROM pod WHERE pod = 'nosuch'")
        # A later delete that does match shows when compactions have had their turn.
        self.server.put(pods("brief", 20, TWO_DAYS_AGO - 100 * 86_400))
        self.server.wait_flushed()
        touched = self.server.shard_files("*.block") - untouched
        self.assertTrue(touched)
        self.server.execute("DELETE FROM pod WHERE app = 'brief'")
        wait_until(lambda: not touched & self.server.shard_files(), "the deleted rows have left the files")
        self.assertEqual(self.server.shard_files("*.block"), untouched)

    def test_a_backup_has_the_cold_series_and_not_the_forgotten_ones(self):
        self.server.execute("DELETE FROM pod WHERE app = 'live'")
        self.server.wait_for_series(len(OLD))
        # After a start, all series are cold.
        self.server.restart("n1")
        rows = OLD + LIVE[:5] + RETURNING
        self.server.put(LIVE[:5] + RETURNING)
        self.server.expect(f"backup create {self.store}")

        target = self.pod_cluster(shards=3)
        target.expect(f"backup restore {self.store}")
        target.wait_for_series(len(OLD) + 5)
        self.assert_rows(target, rows)
        target.expect(f"backup restore {self.store} --db plant --as copy")
        self.assert_rows(target, rows, "copy")
        target.put(OLD + LIVE)
        self.assert_rows(target, OLD + LIVE + RETURNING)


class DamagedSeriesTable(PodCase):
    def test_a_replica_that_cannot_read_a_cold_series_is_replaced(self):
        cluster = self.pod_cluster(nodes=3, shards=1)
        cluster.expect("db create plant")
        cluster.put(OLD)
        cluster.wait_for_series(3 * len(OLD))
        cluster.end("n1", in_order=True)
        (path,) = cluster.folder.glob("n1-data/shards/**/*.names")
        path.write_bytes(path.read_bytes().replace(b"retired-0", b"damaged-0", 1))
        cluster.start_server("n1")
        cluster.wait_for("n1")

        cluster.put(RETURNING)
        wait_until(lambda: not cluster.has_on_disk("damaged-0"), "the damaged file is gone")
        cluster.wait_healthy()
        cluster.wait_for_series(3 * len(OLD))
        self.assert_rows(cluster, OLD + RETURNING)
