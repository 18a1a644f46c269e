"""The main path of docs/operating/backup.md: back up to a folder, undo a drop, restore a new cluster, and prune."""

from harness.backups import BackupCase


class MainPath(BackupCase):
    def test_backups_are_restored_in_both_ways(self):
        source = self.cluster()
        source.fill()
        old_answers = source.answers()
        old = source.expect(f"backup create {self.store}")
        self.assertRegex(old, r"^\d{8}T\d{6}Z-[0-9a-f]{4}$")
        source.change(2)
        new_answers = source.answers()
        new = source.expect(f"backup create {self.store}")
        self.assertEqual(source.backup_ids(self.store), [old, new])

        source.expect("db drop plant --yes")
        source.expect(f"backup restore {self.store} --id {old} --db plant --as plant_old")
        self.assert_answers(source, old_answers, "plant_old")

        source.stop()
        source.expect(f"backup prune {self.store} --keep-last 1")
        source.expect(f"backup verify {self.store}")
        self.assertEqual(source.backup_ids(self.store), [new])
        target = self.cluster(shards=3)
        target.expect(f"backup restore {self.store}")
        self.assert_answers(target, new_answers)
