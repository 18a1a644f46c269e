"""Each linter finds a fault in a new script, and leaves exempt scripts alone."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

LINTER = Path(__file__).resolve().with_name("lint_scripts.py")
UNTYPED = "def double(number):\n    return 2 * number\n"
FAULTY = {"unquoted": "#!/usr/bin/env bash\nls $1\n", "test_unused.py": "import os\n", "untyped.py": UNTYPED}


def lint(files, exempt=()):
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["git", "init", "--quiet", folder], check=True)
        for name, text in {**files, ".ci/lint-exempt.txt": "\n".join(exempt)}.items():
            Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, name).write_text(text)
        return subprocess.run([sys.executable, LINTER], cwd=folder, capture_output=True, text=True, check=False)


class LintScripts(unittest.TestCase):
    def test_faults_in_new_scripts_are_found(self):
        done = lint(FAULTY)
        self.assertEqual(done.returncode, 1)
        for finding in ["SC2086", "imported but unused", "no-untyped-def"]:
            self.assertIn(finding, done.stdout)

    def test_exempt_scripts_and_untyped_tests_pass(self):
        done = lint({**FAULTY, "test_untyped.py": UNTYPED}, exempt=FAULTY)
        self.assertEqual(done.returncode, 0, done.stdout)

    def test_the_harness_needs_types(self):
        done = lint({"tests/harness/start.py": UNTYPED, "tests/topic/test_a.py": UNTYPED, "deploy/test/b.py": UNTYPED})
        self.assertIn("tests/harness/start.py:1: error", done.stdout)
        self.assertIn("Found 1 error", done.stdout)

    def test_an_exemption_ends_with_its_file(self):
        done = lint({}, exempt=["gone.py"])
        self.assertEqual(done.returncode, 1)
        self.assertIn("remove gone.py", done.stderr)


if __name__ == "__main__":
    unittest.main()
