"""Programs that the tests of `deploy/` need, installed into cargo's target folder, never into the system."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

FOLDER = Path(os.environ.get("MERIDIAN_TEST_TOOLS", Path(__file__).resolve().parents[2] / "target/tools"))


def three_times(command: list[str], what: str) -> None:
    """Runs a command that needs a package index, and fails the test if that cannot be reached three times."""
    for attempt in range(3):
        done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
        if done.returncode == 0:
            return
        print(f"{what}: try {attempt + 1} ended with {done.returncode}: {done.stderr.strip()[-300:]}")
        time.sleep(5)
    sys.exit(f"FAILED: {what} cannot be installed")


def from_conda(package: str, program: str) -> str:
    """Returns a program's path, after installing its package from conda-forge if it is not here yet."""
    if found := shutil.which(program):
        return found
    folder = FOLDER / package.replace("=", "-")
    path = folder / "bin" / program
    if not path.exists():
        if not shutil.which("micromamba"):
            sys.exit(f"FAILED: {program} is not installed, and neither is micromamba, which could install it")
        three_times(["micromamba", "create", "--yes", "-p", str(folder), "-c", "conda-forge", package], program)
    return str(path)
