"""Wrong wall clocks for real processes, by libfaketime. Monotonic clocks stay right, as when the time is set."""

import os
from pathlib import Path


def shifted(offset: str) -> dict[str, str]:
    """Returns the environment variables of a process whose wall clock is off by an offset such as `+365d`."""
    return preloaded() | {"FAKETIME": offset}


class AdjustableClock:
    """A wall clock that can be set while its processes run."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.set("+0")

    def set(self, offset: str) -> None:
        """Sets the clock off by an offset such as `-365d`. `+0` corrects it."""
        draft = self.file.with_suffix(".new")
        draft.write_text(f"{offset}\n")
        draft.replace(self.file)

    def environment(self) -> dict[str, str]:
        """Returns the environment variables of a process with this clock."""
        return preloaded() | {"FAKETIME_TIMESTAMP_FILE": str(self.file), "FAKETIME_CACHE_DURATION": "1"}


def preloaded() -> dict[str, str]:
    (library,) = Path(os.environ["MERIDIAN_TEST_TOOLS"], "libfaketime").rglob("libfaketimeMT.so.1")
    return {"LD_PRELOAD": str(library), "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
