"""`holt_winters` gives the values of an InfluxDB 1, to the last digit. MERIDIAN_TEST_SEED chooses the series."""

import math
import random
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from harness.dev import DevServer
from harness.http_client import post, query
from harness.influx_server import influx_server
from harness.settings import SEED

START = 1_767_225_600
SERIES = 8


def lines(rng: random.Random) -> str:
    """Returns series of several magnitudes, each with a trend, a season, noise and gaps."""
    rows = []
    for series in range(SERIES):
        scale, trend, season = 10 ** rng.randint(-1, 4), rng.uniform(-0.05, 0.1), rng.randint(2, 6)
        for step in range(rng.randint(12, 24)):
            value = scale * (3 + trend * step + math.sin(2 * math.pi * step / season) + rng.gauss(0, 0.2))
            if rng.random() < 0.9:
                rows.append(f"m,id={series} v={value} {START + 60 * step}")
    return "\n".join(rows)


def forecasts(url: str, rows: str) -> list:
    query(url, "CREATE DATABASE forecasts")
    assert post(f"{url}/write", rows, db="forecasts", precision="s")[0] == 204
    select = (
        "SELECT holt_winters(mean(v), 3, 0), holt_winters_with_fit(max(v), 5, 4) FROM m "
        f"WHERE time >= {START}s AND time < {START}s + 30m GROUP BY time(1m), id"
    )
    return query(url, select, db="forecasts")["series"]


@pytest.mark.slow
@pytest.mark.tools("influxdb")
def test_forecasts_equal_those_of_influxdb(dev_server: DevServer) -> None:
    rows = lines(random.Random(SEED))
    with TemporaryDirectory() as folder, influx_server(Path(folder), "log-enabled = false") as influxdb:
        expected = forecasts(influxdb, rows)
    assert len(expected) == SERIES
    assert forecasts(dev_server.url, rows) == expected
