"""Foreign programs for tests. The functions of .ci/tools.sh install them, and say where they are."""

import functools
import os
import subprocess

from harness.settings import REPOSITORY

# The variables by which those functions make a tool available.
SEARCH_PATHS = ("PATH", "LD_LIBRARY_PATH", "NODE_PATH")
ORIGINAL_ENVIRONMENT = dict(os.environ)


def use_tools(names: frozenset[str]) -> None:
    """Puts these tools on the search paths, and takes all others off. The tool NAME is installed by `use_NAME`."""
    done = install(names)
    if done.returncode != 0:
        raise AssertionError(f"{', '.join(sorted(names))} could not be installed:\n{done.stderr}")
    for variable, value in zip(SEARCH_PATHS, done.stdout.split("\0"), strict=False):
        if value:
            os.environ[variable] = value
        else:
            os.environ.pop(variable, None)


@functools.cache
def install(names: frozenset[str]) -> subprocess.CompletedProcess[str]:
    """Runs the installers, which have time limits of their own. The output has the values of the search paths."""
    values = " ".join(f'"${{{variable}-}}"' for variable in SEARCH_PATHS)
    script = f'source .ci/tools.sh; for name; do "use_$name" >&2; done; printf "%s\\0" {values}'
    return subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script, "tools", *sorted(names)],
        cwd=REPOSITORY,
        env=ORIGINAL_ENVIRONMENT,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
