"""Settings of a run, which come from the environment."""

import os
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
BINARY = os.path.abspath(os.environ.get("MERIDIAN_BIN", REPOSITORY / "target/release/meridian"))
SEED = int(os.environ.get("MERIDIAN_TEST_SEED", "1"))
