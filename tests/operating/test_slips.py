"""Guards against an operator's slips: roles that outlive a database, open file modes, and misleading advice."""

import os
import stat

import pytest

from harness.backups import START, BackupCase
from harness.http_client import Answer
from harness.processes import wait_until

pytestmark = pytest.mark.slow


def modes(folder):
    return {stat.S_IMODE(path.stat().st_mode) for path in [folder, *folder.rglob("*")]}


class Slips(BackupCase):
    def test_tokens_and_databases_are_checked_against_each_other(self):
        cluster = self.cluster(secure=True)
        cluster.fill()
        cluster.expect("token create typo --read plnat,plant", 'no database "plnat"')
        cluster.expect("token create partial --read plant.archive", "is a retention policy")
        for name, roles in [("agent", "--write plant"), ("everything", "--read *")]:
            self.assertNotIn("warning", cluster.run_for(30, f"token create {name} {roles}").stderr)
        for flag in ("--dry-run", "--yes"):
            cluster.expect(f"db drop plant {flag}", 'tokens "agent" and "typo" outlive', "policies autogen, archive.")
        for flag in ("--dry-run", ""):
            cluster.expect(f"db create plant {flag}", 'tokens "agent" and "typo" already give access')
        self.assertNotIn("warning", cluster.run_for(30, "db create other").stderr)

    def test_a_policy_that_a_write_creates_has_the_retention_of_its_database(self):
        cluster = self.unstarted(1)
        cluster.launch("--auto-create-databases")
        cluster.expect("db create plant --retention 30d")
        self.assertEqual(cluster.request("", "POST", "/write?db=plant/old&precision=s", f"m v=1 {START}").status, 400)
        for target in ("/write?db=plant/any", "/write?db=plant&rp=other", "/api/v2/write?bucket=plant/third"):
            self.assertEqual(cluster.request("", "POST", target, "m v=1"), Answer(204, ""), target)
        policies = {policy[0]: policy[1] for policy in cluster.execute("SHOW RETENTION POLICIES")[0]["values"]}
        self.assertEqual(policies, dict.fromkeys(["autogen", "any", "other", "third"], "720h0m0s"))
        self.assertIn("found DATABASE, expected RETENTION", cluster.influxql("", "ALTER DATABASE plant").text)

    def test_new_folders_are_private_and_shared_ones_stay_shared(self):
        self.addCleanup(os.umask, os.umask(0o022))
        cluster = self.unstarted(2)
        shared_data, shared_store = cluster.folder / "n2-data", self.folder / "shared"
        for folder in (shared_data, shared_store):
            folder.mkdir(0o750)
        cluster.launch()
        cluster.fill()
        for version in (2, 3):
            for store in (self.store, shared_store):
                cluster.expect(f"backup create {store}")
            cluster.crash_and_restart()
            cluster.change(version)
        dev = self.unstarted(0)
        dev.revive("r1")
        dev.wait_for("r1")
        for running in (cluster, dev):
            running.stop()
        for folder in (cluster.folder / "n1-data", dev.folder / "d", self.store):
            self.assertEqual(modes(folder), {0o700, 0o600}, folder)
        for folder in (shared_data, shared_store):
            self.assertEqual(modes(folder), {0o750, 0o755, 0o644}, folder)

    def test_the_advice_for_a_damaged_log_works(self):
        cluster = self.cluster(3)
        cluster.fill()
        [node] = (node["id"] for node in cluster.status()["nodes"] if node["address"] == cluster.nodes["n3"][0])
        cluster.kill("n3")
        with min((cluster.folder / "n3-data/log").iterdir()).open("r+b") as segment:
            segment.seek(4096)
            segment.write(b"x" * 8192)
        cluster.revive("n3")
        self.assertEqual(cluster.processes.pop("n3").wait(60), 5)
        self.assertRegex(cluster.tail("n3"), "is corrupt.*meridian cluster replace NODE.*then start it in an empty")
        wait_until(lambda: cluster.run_for(60, f"cluster replace {node} --yes").returncode == 0, "it is marked lost")
        (cluster.folder / "n3-data").rename(cluster.folder / "damaged")
        cluster.revive("n3")
        cluster.wait_healthy()
