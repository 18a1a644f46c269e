"""Random writes, deletes and changes of policies leave the same rows as in an InfluxDB 1.

MERIDIAN_TEST_SEQUENCES sets the number of sequences of the long test.
"""

import os

import pytest

from deletes.random_sequences import run_sequences

pytestmark = pytest.mark.tools("influxdb")


def test_40_sequences() -> None:
    compare(40)


@pytest.mark.slow
@pytest.mark.time_limit(seconds=60 * 60)
def test_many_sequences() -> None:
    compare(int(os.environ.get("MERIDIAN_TEST_SEQUENCES", "2000")))


def compare(count: int) -> None:
    counts = run_sequences(range(1, count + 1))
    assert counts["sequences that differ"] == 0
    assert counts["rows compared"] > 0
