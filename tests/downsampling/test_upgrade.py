"""The upgrade names the continuous queries whose values change, and leaves the windows of trimmed rows alone."""

import tarfile
import tempfile
from pathlib import Path

import pytest

from downsampling.test_continuous_queries import HOUR, RollupCase
from harness.dev import dev_server
from harness.settings import REPOSITORY

# A directory of a release remembers its ports, and refuses to run beside a copy of itself.
pytestmark = [pytest.mark.slow, pytest.mark.network]

# 1 November 2025. For an hour, the cluster goes by the time at which its directory was made, a month later.
PAST = 1_761_955_200


class Upgrade(RollupCase):
    database = "upgraded"

    def test_the_queries_that_change_are_named_and_trimmed_windows_stay(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        with tarfile.open(REPOSITORY / "cli/testdata/released/c9441f84/data.tar.xz") as files:
            files.extractall(folder)
        server = self.enterContext(dev_server(folder / "d", flags=["--cold-store", str(folder / "cold")]))
        self.url = server.url
        self.prepare()
        self.write("\n".join(f"meter w=60 {PAST + 60 * minute}" for minute in range(241)))
        self.create("energy", "SELECT integral(w, 1h) INTO year.meter FROM meter GROUP BY time(1h)")
        self.create("peak", "SELECT max(w) INTO year.peak FROM meter GROUP BY time(1h)")
        energy = "SELECT round(integral) FROM year.meter"
        expected = [[PAST + hour * HOUR, 60] for hour in range(4)]
        self.shows(expected, energy)
        self.ask(f"DELETE FROM autogen.meter WHERE time < {PAST + HOUR // 2}s")
        said = server.attempt("cluster", "upgrade", "--yes").stderr
        self.assertIn('the values of the continuous query "energy" on "upgraded" will change', said)
        self.assertNotIn("peak", said)
        self.settle()
        self.assertEqual(self.rows(energy), expected)
