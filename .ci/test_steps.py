"""Steps that run alone or in the background, and runs that resume, in a repository of their own."""

import subprocess
import tempfile
import unittest
from pathlib import Path

STEPS = Path(__file__).with_name("steps.sh").resolve()
SCRIPT = """
step first 1m 'echo first >>target/log'
step second 1m 'echo second >>target/log; [ -e target/mended ]'
step skipped 1m 'echo skipped >>target/log; exit $SKIPPED'
keep_passes target/full "$1"
run_steps continue 1
"""


class Steps(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "target").mkdir()
        self.run_script("git init; echo /target >.gitignore; git add .")
        self.commit()

    def commit(self):
        self.run_script("git -c user.name=test -c user.email=test@localhost commit --allow-empty --message change")

    def run_script(self, script, *arguments):
        """Returns the exit code, and the words that the steps have logged."""
        log = self.folder / "target/log"
        log.write_text("")
        command = ["bash", "-euc", f"source {STEPS}\n{script}", "bash", *arguments]
        code = subprocess.run(command, cwd=self.folder, capture_output=True, check=False).returncode
        return code, " ".join(log.read_text().split())

    def test_a_resumed_run_leaves_out_only_what_has_passed(self):
        self.assertEqual(self.run_script(SCRIPT, "resume"), (1, "first second skipped"))
        (self.folder / "target/mended").touch()
        self.assertEqual(self.run_script(SCRIPT, "resume"), (0, "second skipped"))
        self.assertEqual(self.run_script(SCRIPT, "resume"), (0, "skipped"))
        (self.folder / "target/mended").unlink()
        self.assertEqual(self.run_script(SCRIPT, "repeat"), (1, "first second skipped"))
        self.assertEqual(self.run_script(SCRIPT, "resume"), (1, "second skipped"))

    def test_no_pass_counts_for_other_sources(self):
        self.run_script(SCRIPT, "resume")
        for change in [self.commit, (self.folder / "new").touch, lambda: self.run_script("echo a >>.gitignore")]:
            change()
            self.assertEqual(self.run_script(SCRIPT, "resume")[1], "first second skipped")
        editing = SCRIPT.replace("echo first", "echo a >>new; echo first")
        self.run_script(editing, "repeat")
        (self.folder / "new").write_text("")
        self.assertEqual(self.run_script(SCRIPT, "resume")[1], "first second skipped")

    def test_only_steps_that_are_not_alone_overlap(self):
        script = """
        meet() { touch "target/$1"; until [ -e "target/$2" ]; do sleep 0.1; done; echo met >>target/log; }
        step_alone before 1m 'sleep 0.5; echo before >>target/log'
        step a 1m 'meet a b'
        step b 1m 'meet b a; sleep 0.5; echo b >>target/log'
        step_alone after 1m 'echo after >>target/log'
        run_steps stop 2
        """
        self.assertEqual(self.run_script(script), (0, "before met met b after"))

    def test_one_step_at_a_time_runs_in_the_background_of_all_others(self):
        script = """
        meet() { touch "target/$1"; until [ -e "target/$2" ]; do sleep 0.1; done; }
        step_background first 1m 'meet first alone; meet first a; meet first b; echo first >>target/log'
        step_background second 1m 'chrt --pid $$ | grep -o SCHED_IDLE >>target/log'
        step_alone alone 1m 'meet alone first'
        step a 1m 'meet a b'
        step b 1m 'meet b a'
        run_steps stop 2
        """
        self.assertEqual(self.run_script(script), (0, "first SCHED_IDLE"))


if __name__ == "__main__":
    unittest.main()
