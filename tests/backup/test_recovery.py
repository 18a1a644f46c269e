"""Both ways out of a lost majority in docs/operating/runbook.md: `cluster recover`, and `--from-survivors`."""

import itertools
import shutil
import signal

import pytest

from harness.backups import BackupCase, kill_delays
from harness.http_client import is_ready
from harness.processes import wait_until

pytestmark = pytest.mark.slow


def node_ids(cluster):
    """Returns the id of each process. Ids follow the order of joining."""
    ids = {node["address"]: node["id"] for node in cluster.status()["nodes"]}
    return {name: ids[addresses[0]] for name, addresses in cluster.nodes.items()}


def wait_for_nodes(cluster, *names):
    wait_until(lambda: all(is_ready(cluster.nodes[name][2], "/health") for name in names), f"{names} listen")


def leave_unequal_survivors(cluster):
    """Of five replicas, leaves an outdated one on n1 and a complete one on n2. Returns the last answers."""
    cluster.place("default", "voters = 5")
    cluster.wait_healthy()
    cluster.fill()
    cluster.kill("n1", "n5")
    # The other three are a bare majority, so each has all that is acknowledged.
    cluster.change(2)
    answers = cluster.answers()
    cluster.kill("n2", "n3", "n4")
    cluster.revive("n1", "n2")
    wait_for_nodes(cluster, "n1", "n2")
    return answers


class LostShards(BackupCase):
    def setUp(self):
        super().setUp()
        self.source = self.cluster(5, secure=True)
        self.source.place("catalogue", "voters = { n1 = 1, n2 = 1, n3 = 1 }")
        self.ids = node_ids(self.source)

    def recover(self, *names):
        return f"cluster recover --lost {','.join(self.ids[name] for name in names)}"

    def test_shards_serve_again_and_returning_nodes_are_refused(self):
        cluster = self.source
        cluster.place("edge", "shards = 2\nvoters = { n3 = 1, n4 = 1, n5 = 1 }")
        cluster.place("single", "shards = 1\nvoters = { n5 = 1 }")
        cluster.wait_healthy()
        emptied = cluster.status()["groups"][-1]["id"]
        cluster.expect("db create lonely --placement single")
        cluster.write("lonely", "m v=1i 1")
        cluster.kill("n5")
        cluster.fill("--placement edge")
        answers = cluster.answers()
        recover = self.recover("n4", "n5")
        cluster.expect(f"{recover} --accept-data-loss", self.ids["n4"], code=3)

        cluster.kill("n4")
        cluster.expect(f"backup create {self.store} --timeout 3s", code=6)
        cluster.expect(recover, "--accept-data-loss", code=2)
        cluster.expect("cluster recover --lost n99 --accept-data-loss", code=4)
        cluster.expect(f"{recover} --accept-data-loss", emptied, "placement apply", code=3)
        cluster.place("single", "voters = 1")
        cluster.expect(f"{self.recover('n5')} --accept-data-loss", self.ids["n4"], code=3)
        cluster.expect(f"{recover} --dry-run", emptied)
        self.assertEqual(node_ids(cluster), self.ids)

        cluster.expect(f"{recover} --accept-data-loss", emptied)
        self.assert_answers(cluster, answers)
        cluster.write("lonely", "m v=2i 2")
        self.assertEqual(cluster.execute("SELECT v FROM m", "lonely")[0]["values"], [[2, 2]])
        cluster.revive("n4", "n5")
        self.assertEqual([cluster.processes[name].wait(60) for name in ("n4", "n5")], [5, 5])
        self.assert_answers(cluster, answers)

        cluster.kill("n4", "n5")
        for name in ("n4", "n5"):
            shutil.rmtree(cluster.folder / f"{name}-data")
        cluster.revive("n4", "n5")
        cluster.wait_healthy()
        cluster.kill("n3")
        self.assert_answers(cluster, answers)

    def test_the_best_survivor_wins_despite_crashes(self):
        cluster = self.source
        answers = leave_unequal_survivors(cluster)
        recover = self.recover("n3", "n4", "n5")
        for seconds, victim in zip(kill_delays(2), itertools.cycle(["n1", "n2"])):
            wait_until(lambda: cluster.run_for(30, f"{recover} --dry-run").returncode == 0, "the survivors answer")
            done = cluster.run_for(seconds, f"{recover} --accept-data-loss")
            cluster.kill(victim)
            cluster.revive(victim)
            if done.returncode != -signal.SIGKILL:
                break
        self.assertEqual(done.returncode, 0, done)
        self.assert_answers(cluster, answers)

        unharmed = self.cluster()
        unharmed.fill()
        unharmed.change(2)
        for each in (cluster, unharmed):
            each.change(3)
        self.assert_answers(cluster, unharmed.answers())
        cluster.kill("n1", "n2")
        cluster.revive("n1", "n2")
        wait_for_nodes(cluster, "n1", "n2")
        self.assert_answers(cluster, unharmed.answers())


class LostCatalogue(BackupCase):
    def test_the_last_of_three_nodes_fills_a_new_secured_cluster(self):
        source = self.cluster(3, secure=True)
        ids = node_ids(source)
        source.kill("n1")
        source.fill()
        reader = source.create_token("reader", "--read", "plant")
        answers = source.answers()
        source.kill("n2", "n3", "r1")
        source.revive("n3", "r1")
        wait_until(source.status, "the router answers")
        source.expect(f"backup create {self.store} --timeout 2s", code=6)
        source.expect(f"cluster recover --lost {ids['n1']},{ids['n2']} --dry-run --timeout 5s", code=6)
        source.expect(f"backup create {self.store} --from-survivors", code=5, MERIDIAN_TOKEN=reader)
        source.expect(f"backup create {self.store} --from-survivors")

        target = self.cluster(3, secure=True)
        target.expect(f"backup restore {self.store} --with-tokens", "may be missing")
        self.assert_answers(target, answers)
        self.assertEqual(target.influxql(reader, "SHOW MEASUREMENTS", "plant").status, 200)

    def test_the_best_survivor_is_saved_despite_kills_and_old_nodes_are_shut_out(self):
        source = self.cluster(5)
        source.place("catalogue", "voters = { n1 = 1, n3 = 1, n4 = 1 }")
        answers = leave_unequal_survivors(source)
        for seconds in kill_delays(2):
            done = source.run_for(seconds, f"backup create {self.store} --from-survivors")
            if done.returncode != -signal.SIGKILL:
                break
        self.assertEqual(done.returncode, 0, done)
        source.stop()

        target = self.cluster()
        target.expect(f"backup restore {self.store} --ignore-placement")
        target.expect(f"backup restore {self.store} --db plant --as copy")
        source.nodes = {"n1": target.nodes["n1"], "n3": source.nodes["n3"]}
        source.revive("n3")
        self.assertEqual(source.processes["n3"].wait(30), 5)
        self.assertEqual(len(target.status()["nodes"]), 1)
        for database in ("plant", "copy"):
            self.assert_answers(target, answers, database)
