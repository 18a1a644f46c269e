"""Random InfluxQL gets the same answers as from an InfluxDB 1. MERIDIAN_TEST_SEED chooses rows and statements."""

from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from harness.dev import DevServer
from harness.influx_server import influx_server
from harness.random_influxql import differences
from harness.settings import SEED


@pytest.mark.tools("influxdb")
def test_answers_equal_those_of_influxdb(dev_server: DevServer) -> None:
    with TemporaryDirectory() as folder, influx_server(Path(folder), "log-enabled = false") as influxdb:
        assert differences(dev_server.url, influxdb, SEED, 2_000) == 0
