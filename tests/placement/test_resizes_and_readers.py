"""Resizing and readers as an operator sees them, and their backups and recoveries."""

import json
import math
import shutil
import time
import uuid
from datetime import datetime, timedelta
from itertools import islice

import pytest

from harness.pods import NOW, PodCase, pods
from harness.processes import wait_until

pytestmark = pytest.mark.slow


def apply(cluster, rules, name="default"):
    """Writes the file of a placement, and returns the command that applies it."""
    (cluster.folder / f"{name}.toml").write_text(f'name = "{name}"\n{rules}')
    return f"placement apply {name}.toml"


def resize(cluster, shards, rules="voters = 1", name="default"):
    """Returns the first whole second that belongs to the new shards."""
    [outcome] = cluster.listed(apply(cluster, f"shards = {shards}\n{rules}", name) + " --start-in 1s")
    return math.ceil(datetime.fromisoformat(outcome["border"]).timestamp())


def layout(cluster, name="default"):
    return [(shard["start"], shard["end"]) for shard in cluster.listed("shard list") if shard["placement"] == name]


def node_id(cluster, name):
    return next(node["id"] for node in cluster.status()["nodes"] if node["address"] == cluster.nodes[name][0])


def readers(cluster):
    """Returns the node of each reader that has data."""
    replicas = [replica for shard in cluster.listed("shard list") for replica in shard["replicas"]]
    return [replica["node"] for replica in replicas if replica["role"] == "reader"]


def put_around(cluster, border, app="web"):
    rows = pods(app, 20, border - 1) + pods(app, 30, border)
    cluster.put(rows)
    return rows


class Resizing(PodCase):
    def test_it_is_reported_and_applied_once(self):
        cluster = self.pod_cluster()
        cluster.expect("db create plant")
        command = apply(cluster, "shards = 4\nvoters = 1")
        cluster.expect(f"{command} --dry-run", "s3 to s6 would take", "never expire", "indexed in both")
        self.assertTrue(cluster.listed(f"{command} --dry-run")[0]["is_border_estimated"])
        self.assertEqual(layout(cluster), [(None, None)] * 2)

        cluster.expect("db alter plant --retention 30d --yes")
        began = time.time()
        done = cluster.run_for(60, f"{command} --json")
        border = json.loads(done.stdout)["border"]
        self.assertGreaterEqual(datetime.fromisoformat(border).timestamp(), began + 600)
        expires = (datetime.fromisoformat(border) + timedelta(days=30)).date()
        self.assertEqual(
            done.stderr,
            f"s3 to s6 take the points from {border} on\n"
            f"s1 to s2 keep the earlier ones until they expire on {expires}\n",
        )
        self.assertEqual(cluster.listed(command)[0]["border"], border)
        cluster.expect(f"{command} --start-in 1s", "--start-in has no effect")
        self.assertEqual(layout(cluster), [(None, border)] * 2 + [(border, None)] * 4)
        cluster.expect("shard list", f"before {border}", f"from {border}")
        [listed] = cluster.listed("placement list")
        self.assertEqual((listed["shards"], listed["old_shards"], listed["resize"]), (4, 2, None))

        cluster.put(pods("early", 1, int(time.time()) + 7200))
        cluster.expect(apply(cluster, "shards = 1\nvoters = 1"), "s7 takes", 'delayed: database "plant"')
        cluster.base.end("n1", in_order=True)
        cluster.expect("inspect n1-data", "3 epochs", f"..{border}")

    def test_a_far_border_needs_a_flag_and_is_withdrawn_while_its_shards_are_empty(self):
        cluster = self.pod_cluster()
        cluster.expect("db create plant --future 3650d")
        cluster.expect("db create slip --future 3650d")
        far = NOW + 2000 * 86_400
        year = str(time.gmtime(far).tm_year)
        cluster.write("slip", f"m v=1 {far}")
        cluster.execute("DELETE FROM m", "slip")
        command = apply(cluster, "shards = 4\nvoters = 1") + " --start-in 1s"
        cluster.expect(f"{command} --dry-run", f"would take the points from {year}", '"slip"', "would be rejected")
        cluster.expect(command, f"would start at {year}", '"slip"', "--max-delay 2", code=3)
        cluster.expect("placement withdraw default", "no border", code=3)
        self.assertEqual(layout(cluster), [(None, None)] * 2)

        cluster.expect(f"{command} --max-delay 2001d", f"take the points from {year}")
        cluster.expect("db drop slip --yes")
        cluster.expect(apply(cluster, "shards = 3\nvoters = 1"), "placement withdraw", code=3)
        rows = put_around(cluster, NOW)
        feed = self.enterContext(cluster.spawn("changes --db plant"))
        self.addCleanup(feed.kill)
        feed.stdout.readline()
        cluster.expect("placement withdraw default --dry-run", "would be withdrawn")
        self.assertEqual(len(layout(cluster)), 6)
        cluster.expect("placement withdraw default", "s1 to s2 take the points", "shards = 2")
        self.assertEqual(layout(cluster), [(None, None)] * 2)
        border = resize(cluster, 3)
        self.assertLess(border, time.time() + 60)
        rows += put_around(cluster, border, "db") + put_around(cluster, far + 86_400, "late")
        self.assertTrue(any("late" in line for line in islice(feed.stdout, 200)), "the change feed goes on")
        cluster.expect("placement withdraw default", '"plant" has stored a point', code=3)
        cluster.crash_and_restart()
        self.assert_rows(cluster, rows)

    def test_old_shards_take_the_points_after_a_withdrawn_border(self):
        cluster = self.pod_cluster(3)
        cluster.expect("db create plant")
        cluster.expect(apply(cluster, "shards = 4\nvoters = 3") + " --start-in 1h")
        rows = put_around(cluster, NOW)
        cluster.kill("n3")
        cluster.expect("placement withdraw default")
        rows += put_around(cluster, NOW + 4 * 3600, "late")
        cluster.revive("n3")
        cluster.wait_healthy()
        self.assert_rows(cluster, rows)

    def test_refusals_name_the_cause_and_change_nothing(self):
        cluster = self.pod_cluster()
        before = cluster.listed("placement list")
        for rules, flags, cause, code in [
            ("shards = 4095", "", "4096", 3),
            ("shards = 0", "", "invalid number of shards", 2),
            ("shards = 4", "--start-in 999ms", "at least 1s", 2),
            ("shards = 4", "--start-in soon", "--start-in", 2),
            ("shards = 4\nreaders = { mars = 1 }", "", '"mars"', 3),
            ("readers = { n1 = 1 }", "", "need 2 nodes", 3),
            ("readers = { n1 = 300 }", "", "15", 3),
            ("readers = 1", "", "london = 1", 2),
        ]:
            command = apply(cluster, f"voters = 1\n{rules}")
            for dry_run in ("--dry-run", ""):
                cluster.expect(f"{command} {flags} {dry_run}", cause, code=code)
            self.assertEqual(cluster.listed("placement list"), before)
        self.assertEqual(len(layout(cluster)), 2)

    def test_a_stalled_one_is_shown_backed_up_cancelled_and_resumed(self):
        cluster = self.pod_cluster(3)
        cluster.place("edge", "shards = 1\nvoters = { n1 = 1 }")
        cluster.expect("db create plant --placement edge")
        rows = put_around(cluster, NOW)
        cluster.wait_healthy()
        cluster.kill("n3")
        stalling = "shards = 2\nvoters = { n3 = 1 }"
        cluster.expect(apply(cluster, stalling, "edge") + " --timeout 8s", "from 1 to 2 shards", "continues", code=8)
        cluster.expect("cluster status", "degraded: ", "edge waits for a leader of s4, s5")
        cluster.expect("shard list", "pending")
        before = cluster.listed("placement list")
        cluster.expect(apply(cluster, "shards = 3\nvoters = 1", "edge"), "E0045", "shards = 1", code=4)
        self.assertEqual(cluster.listed("placement list"), before)
        cluster.expect(f"backup create {self.store}")
        cluster.expect(f"backup restore {self.store} --db plant --as copy", "being resized", code=4)

        cluster.expect(apply(cluster, "shards = 1\nvoters = { n1 = 1 }", "edge"), "the resize is cancelled: s3 takes")
        self.assertEqual(layout(cluster, "edge"), [(None, None)])
        with cluster.spawn(apply(cluster, stalling, "edge") + " --timeout 80s") as waiting:
            wait_until(lambda: cluster.status()["resizes"], "the resize has begun")
            cluster.kill("r1", "n1")
            cluster.revive("r1", "n1", "n3")
            self.assertIn("s6 to s7 take the points", waiting.communicate()[1])
        self.assert_rows(cluster, rows)

        cluster.stop()
        target = self.pod_cluster()
        target.expect(f"backup restore {self.store} --ignore-placement")
        self.assertEqual(layout(target, "edge"), [(None, None)])
        self.assert_rows(target, rows + put_around(target, NOW + 7200))

    def test_old_shards_go_when_every_retention_has_passed(self):
        cluster = self.pod_cluster()
        cluster.expect("db create plant")
        cluster.expect("db create brief --retention 1s")
        cluster.put(pods("old", 20))
        border = resize(cluster, 1)
        rows = pods("new", 20, border + 3600)
        cluster.put(rows)
        self.assertEqual([shard["expires"] for shard in cluster.listed("shard list")], [None] * 3)
        wait_until(lambda: cluster.shard_files("s[12]/**/*"), "the old shards have files")
        cluster.expect("db alter plant --retention 3s --yes")
        # The old shards stay for a minute. Backups run through its end.
        time.sleep(max(0, border + 57 - time.time()))
        wait_until(lambda: cluster.expect(f"backup create {self.store}") and len(layout(cluster)) == 1, "they are gone")
        self.assertEqual(layout(cluster), [(None, None)])
        wait_until(lambda: not cluster.shard_files("s[12]/**/*"), "their files are gone")
        self.assertEqual(resize(cluster, 1), border)
        self.assert_rows(cluster, rows)
        cluster.expect(apply(cluster, "shards = 2\nvoters = 1"), "s4 to s5 take")

        target = self.pod_cluster()
        target.expect(f"backup restore {self.store}")
        wait_until(lambda: sorted(target.rows()) == sorted(rows), "only the new rows are left")


class Backups(PodCase):
    def test_several_epochs_are_restored_and_resized_again(self):
        source = self.pod_cluster()
        source.expect("db create plant")
        rows = put_around(source, resize(source, 3)) + put_around(source, resize(source, 1), "db")
        for flags in ("", "--from-survivors"):
            source.expect(f"backup create {self.store}{flags} {flags}")
            target = self.pod_cluster()
            target.expect(f"backup restore {self.store}{flags}")
            self.assertEqual(layout(target), layout(source))
            more = put_around(target, NOW, "late") + put_around(target, resize(target, 2), "next")
            self.assert_rows(target, rows + more)
            target.stop()
        source.expect(f"backup restore {self.store} --db plant --as copy")
        self.assert_rows(source, rows, "copy")

    def test_those_taken_during_a_resize_take_points_of_any_time(self):
        source = self.pod_cluster()
        source.expect("db create plant")
        rows = put_around(source, NOW)
        for shards in (4, 1):
            with source.spawn(apply(source, f"shards = {shards}\nvoters = 1")) as resizing:
                while resizing.poll() is None:
                    source.expect(f"backup create {self.store}")
                self.assertEqual(resizing.returncode, 0, resizing.stderr.read())
        backups = source.backup_ids(self.store)
        for backup in backups[:: math.ceil(len(backups) / 6)]:
            source.expect("db drop plant --yes")
            source.expect(f"backup restore {self.store} --id {backup}")
            self.assert_rows(source, rows + put_around(source, NOW + 7200))

    def test_a_delete_from_before_a_resize_is_not_repeated_after_a_restore(self):
        source = self.pod_cluster()
        source.expect("db create plant")
        source.put(pods("web", 20))
        body = json.dumps({"start": "2000-01-01T00:00:00Z", "stop": "2200-01-01T00:00:00Z"})
        delete = ("", "POST", "/api/v2/delete?bucket=plant", body)
        key = str(uuid.UUID(f"{int(time.time()) * 1000:012x}70008000000000000001"))
        self.assertEqual(source.request(*delete, idempotency_key=key).status, 204)
        rows = put_around(source, resize(source, 3))
        source.expect(f"backup create {self.store}")
        target = self.pod_cluster()
        target.expect(f"backup restore {self.store}")
        rows += put_around(target, resize(target, 1), "db")
        self.assertEqual(target.request(*delete, idempotency_key=key).status, 204)
        self.assert_rows(target, rows)


class Readers(PodCase):
    def test_they_are_added_lost_rebuilt_and_removed(self):
        cluster = self.pod_cluster(4)
        voters = "voters = { n1 = 1, n2 = 1, n3 = 1 }"
        cluster.place("catalogue", voters)
        cluster.place("default", voters)
        cluster.expect("db create plant")
        rows = put_around(cluster, NOW)
        cluster.expect("cluster moves --watch")
        far = node_id(cluster, "n4")
        cluster.expect(apply(cluster, voters + "\nreaders = { n4 = 1 }"), "2 readers to be added")
        cluster.expect("cluster moves --watch")
        self.assertEqual(readers(cluster), [far] * 2)
        cluster.wait_healthy()
        cluster.expect("cluster status --without region=n4 --without region=n1", "would lack readers in n4")
        cluster.expect("cluster status --without region=n1 --without region=n2", "STOP: 2 shards", code=6)
        cluster.expect(f"cluster remove {far} --dry-run", "readers", code=3)

        cluster.kill("n4")
        cluster.expect("cluster status", "degraded: ", f"2 shards are missing readers (s1, s2): start {far}")
        cluster.expect(f"cluster drain {node_id(cluster, 'n1')} --dry-run")
        rows += put_around(cluster, resize(cluster, 1, voters + "\nreaders = { n4 = 1 }"), "db")
        cluster.expect(f"backup create {self.store}")
        cluster.expect(f"cluster replace {far} --yes")
        shutil.rmtree(cluster.folder / "n4-data")
        cluster.revive("n4")
        wait_until(lambda: readers(cluster) == ["n5"] * 3, "the new node has the readers")

        wait_until(lambda: list(cluster.folder.glob("n4-data/shards/*/MANIFEST")), "they have files")
        cluster.expect(apply(cluster, voters), "3 readers to be removed")
        wait_until(lambda: not list(cluster.folder.glob("n4-data/shards/*/MANIFEST")), "their files are gone")
        self.assert_rows(cluster, rows)
        cluster.expect("db drop plant --yes")
        cluster.expect(f"backup restore {self.store}")
        wait_until(lambda: readers(cluster) == ["n5"] * 3, "the restored shards have readers")
        self.assert_rows(cluster, rows)

    def test_shards_of_two_epochs_are_recovered_from_their_readers(self):
        cluster = self.pod_cluster(3)
        rules = "voters = { n3 = 1 }\nreaders = { n2 = 1 }"
        cluster.place("edge", f"shards = 1\n{rules}")
        cluster.expect("db create plant --placement edge")
        rows = put_around(cluster, resize(cluster, 2, rules, "edge"))
        cluster.wait_healthy()
        wait_until(lambda: "behind" not in cluster.expect("shard list"), "the readers have all rows")
        lost = node_id(cluster, "n3")
        cluster.kill("n3")
        cluster.expect(f"cluster recover --lost {lost} --accept-data-loss")
        self.assert_rows(cluster, rows)
        rows += put_around(cluster, resize(cluster, 1, name="edge"), "db")
        self.assert_rows(cluster, rows)
