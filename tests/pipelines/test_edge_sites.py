"""An edge site loses nothing and never stops: through deletes, expiry, type conflicts and loops."""

import json
import os
import re
import tempfile
import time
from pathlib import Path
from unittest import mock

import pytest

from harness.feed_copies import NEW_YEAR, Database, nanoseconds
from harness.pipelines import until
from harness.routers import small_cluster
from harness.secured import SecuredCluster
from pipelines.feed_case import ChangesTest

pytestmark = pytest.mark.slow

SITE = (("site", "a"),)


class EdgeTest(ChangesTest):
    """`cluster` and `db` are the edge, `central` and `copy` the centre."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.central = small_cluster(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.addClassCleanup(cls.central.stop)

    def setUp(self):
        super().setUp()
        self.copy = Database(self.central.http, self.db.name)

    def upload(self, source="", tags='{ site = "a" }'):
        target = f'[to.meridian]\nserver = "{self.central.grpc}"\ndatabase = "{self.copy.name}"\ntags = {tags}'
        return self.file(target, source)

    def restart_edge(self):
        """Empties the leaders' buffers, so that the feed has only what is stored."""
        self.cluster.end("n1", in_order=True)
        self.cluster.start_node(0)
        until(self.edge_answers)

    def edge_answers(self):
        try:
            self.db.rows()
        except AssertionError:
            return False
        return True

    def times(self, measurement="m", tags=SITE):
        return sorted(at for name, own, at in self.copy.rows() if (name, own) == (measurement, tags))

    def checkpoint(self):
        return json.loads((self.folder / "state/copy.position").read_text())


class Deletes(EdgeTest):
    def test_freeing_the_edge_erases_nothing_at_the_centre(self):
        self.db.write(*(f"{name} v=1 {at}" for name in ("m", "n") for at in range(30)))
        run = self.start(self.upload("deletes = false"))
        run.until(lambda: len(self.copy.rows()) == 60)
        self.db.influxql("DELETE FROM m WHERE time < 23")
        self.db.influxql("DROP MEASUREMENT n")
        self.db.write("m v=1 30", "n v=1 30")
        self.assert_becomes_equal(run, lambda: [self.times("m"), self.times("n")], [list(range(31))] * 2)
        self.assertEqual(run.metric("deletes_total", "copy"), 0)
        self.assertNotIn("deletes is not set", run.log())

    def test_a_file_that_does_not_choose_warns_and_deletes(self):
        for source, warnings in [("", 1), ("deletes = true", 0)]:
            self.db.write("m v=1 1", "m v=1 2")
            run = self.start(self.upload(source))
            self.assert_becomes_equal(run, self.times, [1, 2])
            self.db.influxql("DELETE FROM m WHERE time < 2")
            self.assert_becomes_equal(run, self.times, [2])
            self.assertEqual((run.log().count("deletes is not set"), run.stop()), (warnings, 0))

    def test_a_tag_that_the_centre_never_saw_counts_as_empty(self):
        self.db.write(*(f"m v=1 {at}" for at in range(1, 6)))
        self.copy.write("m,site=b v=1 1")
        run = self.start(self.upload())
        self.assert_becomes_equal(run, self.times, [1, 2, 3, 4, 5])
        self.assertEqual(run.stop(), 0)

        self.db.write("m,test=yes v=99 9")
        self.db.influxql("DELETE FROM m WHERE test = 'yes'")
        self.db.influxql("DELETE FROM m WHERE test != 'yes' AND time <= 2")
        self.db.write("m v=1 6")
        self.restart_edge()
        run = self.start(self.upload())
        self.assert_becomes_equal(run, self.times, [3, 4, 5, 6])
        self.assertEqual(self.times(tags=(("site", "b"),)), [1])


class Roles(ChangesTest):
    def test_a_delete_in_all_measurements_needs_only_the_roles_of_the_manual(self):
        """At the centre, `kind` is a tag of one measurement and a field of another, and `test` is unknown."""
        secured = SecuredCluster(Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.addCleanup(secured.stop)
        secured.launch()

        def request(path, body):
            answer = secured.request("root", "POST", path, body)
            self.assertEqual(answer.status, 204, answer.text)

        def rows():
            result = json.loads(secured.influxql("root", "SELECT v FROM /.*/", "centre").text)["results"][0]
            return {series["name"]: [at for at, _ in series["values"]] for series in result.get("series", [])}

        for name in ("edge", "centre"):
            secured.cli("db", "create", name)
        reader = secured.create_token("reader", "--read", "edge")
        writer = secured.create_token("writer", "--write", "centre", "--delete", "centre")
        self.enterContext(mock.patch.dict(os.environ, READER=reader, WRITER=writer))
        keys = f'server = "{secured.routers["r1"][1]}"\nca_cert = "{secured.ca_cert}"\n'
        text = f'[from.changes]\n{keys}database = "edge"\ntoken_env = "READER"\n'
        file = self.pipeline("copy", f'{text}[to.meridian]\n{keys}database = "centre"\ntoken_env = "WRITER"\n')
        request("/write?db=centre&precision=s", "other v=1,kind=2 1")
        request("/write?db=edge&precision=s", "m,kind=x v=1 1\nm,kind=y v=1 2\nn v=1 3")
        run = self.start(file)
        self.assert_becomes_equal(run, rows, {"m": [1, 2], "n": [3], "other": [1]})
        self.assertEqual(run.stop(), 0)

        request("/write?db=edge&precision=s", "m,test=yes v=1 9")
        for predicate in ['test="yes"', 'kind="x"']:
            span = {"start": "1970-01-01T00:00:00Z", "stop": "1970-01-02T00:00:00Z"}
            request("/api/v2/delete?bucket=edge", json.dumps(span | {"predicate": predicate}))
        request("/write?db=edge&precision=s", "n v=1 4")
        secured.restart("n1", "--certs", str(secured.folder / "n1"))
        self.assert_becomes_equal(self.start(file), rows, {"m": [2], "n": [3, 4], "other": [1]})

        with mock.patch.dict(os.environ, WRITER="not-the-secret-of-any-token-0123"):
            self.assert_stops(self.start(self.pipeline("wrong", Path(file).read_text())), 5, "stopped by an error")


class Expiry(EdgeTest):
    def test_rows_that_expired_before_their_upload_are_a_gap(self):
        self.cluster.meridian("db", "alter", self.db.name, "--retention", "15s", "--yes")
        run = self.start(self.upload("deletes = false"))
        self.db.write(f"m v=1 {(first := time.time_ns())}")
        self.assert_becomes_equal(run, self.times, [first])
        # A pipeline that runs has no gap, even if nothing is written for longer than the retention.
        run.until(lambda: not self.db.rows() and self.checkpoint()["complete_at"] > first + 16 * 10**9)
        self.assertEqual((run.metric("gaps_total", "copy"), run.stop()), (0, 0))

        lost = [time.time_ns() + at for at in range(10)]
        self.db.write(*(f"m v=2 {at}" for at in lost))
        until(lambda: time.time_ns() > lost[-1] + 18 * 10**9)
        self.restart_edge()
        run = self.start(self.upload("deletes = false"))
        run.logs("gap:")
        start, end = map(nanoseconds, re.findall(r"any rows from (\S+) to (\S+) have expired", run.log())[0])
        self.assertTrue(first < start <= lost[0] and lost[-1] < end, run.log())
        self.db.write(f"m v=3 {(last := time.time_ns())}")
        self.assert_becomes_equal(run, self.times, [first, last])
        self.assertEqual(run.metric("gaps_total", "copy"), 1)

    def test_an_absence_within_the_retention_is_no_gap(self):
        self.cluster.meridian("db", "alter", self.db.name, "--retention", "1h", "--yes")
        written = []
        for _ in range(2):
            written.append(time.time_ns())
            self.db.write(f"m v=1 {written[-1]}")
            run = self.start(self.upload("deletes = false"))
            self.assert_becomes_equal(run, self.times, written)
            run.until(lambda: self.checkpoint()["complete_at"] > written[-1])
            self.assertEqual((run.metric("gaps_total", "copy"), run.stop()), (0, 0))


class TypeConflicts(EdgeTest):
    def setUp(self):
        super().setUp()
        self.copy.write("m,site=b v=1i 1")
        self.db.write("m v=0.5 1", "m v=1.5 2", "n v=1 1")

    def own_rows(self):
        return {(name, (), at): row for (name, tags, at), row in self.copy.rows().items() if tags == SITE}

    def start_with_conflict(self, source="deletes = true"):
        run = self.start(self.upload(source))
        run.logs("are kept until")
        self.assert_becomes_equal(run, lambda: self.times("n"), [1])
        self.assertEqual((run.get("/ready")[0], run.metric("rejected_total", "copy")), (503, 0))
        return run

    def assert_recovers(self, run):
        self.assert_becomes_equal(run, self.own_rows, self.db.rows())
        run.until(lambda: run.get("/ready")[0] == 200 and "kept" not in self.checkpoint())

    def test_rows_arrive_once_the_type_is_mended(self):
        run = self.start_with_conflict()
        self.db.write("m v=2.5 2", f"m v=3.5 {NEW_YEAR}", "n v=1 2")
        self.db.influxql("DELETE FROM m WHERE time = 1")
        self.assert_becomes_equal(run, lambda: self.times("n"), [1, 2])
        self.central.meridian("db", "alter", self.copy.name, "--float", "m", "v")
        self.assert_recovers(run)

    def test_they_are_kept_through_restarts(self):
        run = self.start_with_conflict()
        run.until(lambda: "kept" in self.checkpoint())
        run.kill()
        self.restart_edge()
        self.assertEqual(self.start_with_conflict().stop(), 0)
        self.central.meridian("db", "alter", self.copy.name, "--float", "m", "v")
        self.assert_recovers(self.start(self.upload()))

    def test_the_edge_can_mend_it_too(self):
        run = self.start_with_conflict("deletes = false")
        self.db.influxql("DROP MEASUREMENT m")
        self.db.write("m v=7i 3")
        self.assert_recovers(run)

    def test_they_can_be_given_up(self):
        self.assertEqual(self.start_with_conflict().stop(), 0)
        run = self.start(self.upload("keep_refused = false"))
        run.until(lambda: run.metric("rejected_total", "copy") >= 2 and "kept" not in self.checkpoint())
        self.db.write("n v=1 2")
        self.assert_becomes_equal(run, lambda: (run.get("/ready")[0], self.times("n")), (200, [1, 2]))
        self.assertEqual(self.times(), [])


class Loops(EdgeTest):
    def download(self, source="", tags="{}"):
        text = f'[from.changes]\nserver = "{self.central.grpc}"\ndatabase = "{self.copy.name}"\n{source}\n'
        return self.pipeline("back", f'{text}[to.meridian]\ndatabase = "{self.db.name}"\ntags = {tags}\n')

    def test_one_of_two_pipelines_that_feed_each_other_is_stopped(self):
        runs = [self.start(self.upload(tags="{}")), self.start(self.download())]
        self.db.write("m v=1 1")
        [stopped] = until(lambda: [run for run in runs if run.process.poll() is not None], runs[0].log)
        self.assert_stops(stopped, 3, "would travel forever")
        [other] = [run for run in runs if run is not stopped]
        self.db.write("m v=1 2")
        self.copy.write("m v=1 3")
        other.until(lambda: 3 in (len(self.db.rows()), len(self.copy.rows())))

    def test_a_loop_through_line_protocol_is_stopped_too(self):
        self.db.write("m v=1 1")
        run = self.start(self.file(f'[to.http]\nurl = "{self.db.url}/write?db={self.db.name}"\nformat = "lp"'))
        self.assert_stops(run, 3, "would travel forever")

    def test_with_their_origins_marked_rows_and_deletes_come_to_rest(self):
        source = 'where = "not exists r.site"'
        there, back = self.start(self.upload(source)), self.start(self.download(source, '{ site = "b" }'))

        def keys():
            return [sorted((at, tags) for _, tags, at in side.rows()) for side in (self.db, self.copy)]

        self.db.write("m v=1 1")
        self.copy.write("m v=2 2")
        self.assert_becomes_equal(there, keys, [[(1, ()), (2, (("site", "b"),))], [(1, SITE), (2, ())]])
        self.db.influxql("DELETE FROM m WHERE time = 1")
        back.until(lambda: back.metric("deletes_total", "back") > 0)
        # Whatever still travels is ahead of these rows.
        self.copy.write("m v=3 3")
        back.until(lambda: len(self.db.rows()) == 2)
        self.db.write("m v=4 4")
        there.until(lambda: self.times() == [4])
        self.assertLessEqual(there.metric("deletes_total", "copy"), 2, "each shard reports a delete at most once")
        self.assertEqual([there.metric("rejected_total", "copy"), back.metric("rejected_total", "back")], [0, 0])

    def test_a_client_that_repeats_a_row_is_no_loop(self):
        run = self.start(self.upload(tags="{}"))
        for _ in range(150):
            self.db.write("m v=1 1")
            time.sleep(0.1)
        self.db.write("m v=1 2")
        self.assert_becomes_equal(run, self.copy.rows, self.db.rows())
        self.assertEqual(run.stop(), 0)


class Restores(EdgeTest):
    def test_a_restored_centre_gets_the_rows_since_its_backup_again(self):
        archive = str(self.folder / "backups")
        self.db.write("m v=1 1")
        run = self.start(self.upload("deletes = false"))
        self.assert_becomes_equal(run, self.times, [1])
        self.central.meridian("backup", "create", archive)
        self.db.write("m v=1 2")
        self.assert_becomes_equal(run, self.times, [1, 2])
        self.copy.influxql(f'DROP DATABASE "{self.copy.name}"')
        self.central.meridian("backup", "restore", archive, "--db", self.copy.name)
        self.db.write("m v=1 3")
        self.assert_becomes_equal(run, self.times, [1, 2, 3])
        self.assertIn("the target was restored or replaced", run.log())

    def test_a_new_cluster_gets_the_rows_since_the_pipeline_began(self):
        self.db.write("m v=1 1")
        run = self.start(self.upload('deletes = false\nafter = "now"'))
        run.until((self.folder / "state/copy.position").exists)
        self.db.write("m v=1 2")
        self.assert_becomes_equal(run, self.times, [2])
        run.kill()
        self.central = small_cluster(self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(self.central.stop)
        self.copy = Database(self.central.http, self.db.name)
        run = self.start(self.upload('deletes = false\nafter = "now"'))
        self.assert_becomes_equal(run, self.times, [2])
