"""Lints the scripts of the repository in the current folder, also those that are not committed yet.

Shell gets shellcheck, Python gets ruff, and Python that is no test also gets mypy. `.ci/run scripts` installs them.
"""

import re
import subprocess
import sys
from pathlib import Path

EXEMPT = Path(".ci/lint-exempt.txt")


def main() -> int:
    exempt = {Path(line) for line in EXEMPT.read_text().splitlines() if not line.startswith("#")}
    files = repository_files()
    if gone := exempt - files:
        sys.exit(f"{EXEMPT} names files that are gone: remove {', '.join(sorted(map(str, gone)))}")
    linted = sorted(files - exempt)
    shell = [file for file in linted if is_script(file, ".sh", rb"(ba|da)?sh")]
    python = [file for file in linted if is_script(file, ".py", rb"python3?")]
    sources = [file for file in python if not is_test(file)]
    passed = [
        lint("shellcheck --external-sources", shell),
        lint("ruff check --quiet --no-cache", python),
        lint("ruff format --quiet --no-cache --diff", python),
        lint("mypy --strict --follow-imports=silent --scripts-are-modules --cache-dir=/dev/null", sources),
    ]
    return 0 if all(passed) else 1


def repository_files() -> set[Path]:
    """Returns the files that git tracks, or would track."""
    names = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], text=True)
    return {file for file in map(Path, names.split("\0")) if file.is_file()}


def is_script(file: Path, suffix: str, interpreter: bytes) -> bool:
    """Tells the language of a file by its suffix, or by the interpreter in its first line."""
    with file.open("rb") as content:
        return file.suffix == suffix or bool(re.match(rb"#! ?/.*\b" + interpreter + rb"\b", content.readline(200)))


def is_test(file: Path) -> bool:
    """Tells a test by its name or its folder. In the top-level `tests`, only the name counts: the harness has types."""
    return file.name.startswith("test_") or not {"test", "tests"}.isdisjoint(file.parent.parts[1:])


def lint(command: str, files: list[Path]) -> bool:
    """Runs a linter, unless it has no files. Returns true if it finds nothing."""
    passed = not files or subprocess.run([*command.split(), *files], check=False).returncode == 0
    print(f"{'ok' if passed else 'FAILED'}: {command} (files: {len(files)})", flush=True)
    return passed


if __name__ == "__main__":
    sys.exit(main())
