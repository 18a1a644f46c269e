"""Forecasts the next hours of each sensor from its hourly values, and writes them to the measurement `forecast`."""

import argparse
import logging
import os
import time
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

from influxdb_client.client.influxdb_client import InfluxDBClient
from influxdb_client.client.write_api import SYNCHRONOUS
from statsmodels.tsa.arima.model import ARIMA  # type: ignore[import-not-found,import-untyped,unused-ignore]

BUCKET = "plant/year"
QUERY = f"""from(bucket: "{BUCKET}") |> range(start: -14d)
    |> filter(fn: (r) => r._measurement == "sensors" and r._field == "value")"""
TAGS = ["site", "location", "sensor_type"]
HOUR = timedelta(hours=1)
HOURS_AHEAD = 6
HOURS_MIN = 48


def forecast(history: dict[datetime, float]) -> Iterator[tuple[datetime, dict[str, float]]]:
    """Yields each coming hour with its expected value, and an interval that holds the real one 95 times in 100."""
    first, last = min(history), max(history)
    # The model needs even steps, and takes NaN for an hour without a value.
    values = [history.get(first + step * HOUR, float("nan")) for step in range((last - first) // HOUR + 1)]
    # Each hour is predicted from the same hour of the day before, and from how the last hour differed from that day.
    result = ARIMA(values, order=(1, 0, 0), seasonal_order=(0, 1, 0, 24)).fit().get_forecast(HOURS_AHEAD)
    for step, (value, (low, high)) in enumerate(zip(result.predicted_mean, result.conf_int(), strict=True), start=1):
        yield last + step * HOUR, {"value": float(value), "low": float(low), "high": float(high)}


def update(client: InfluxDBClient) -> None:
    """A newer forecast of the same hour overwrites the older one."""
    points: list[dict[str, Any]] = []
    for table in client.query_api().query(QUERY):
        tags = {name: table.records[0].values.get(name) for name in TAGS}
        history = {record["_time"]: record["_value"] for record in table.records}
        if len(history) < HOURS_MIN:
            logging.info("%s has %d of the %d hours that a forecast needs", tags, len(history), HOURS_MIN)
            continue
        for hour, fields in forecast(history):
            points.append({"measurement": "forecast", "tags": tags, "time": hour, "fields": fields})
    client.write_api(SYNCHRONOUS).write(BUCKET, record=points)
    logging.info("wrote %d forecasts", len(points))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--url", default="http://127.0.0.1:8086")
    parser.add_argument("--every", type=float, default=60, metavar="SECONDS")
    arguments = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    client = InfluxDBClient(arguments.url, token=os.environ.get("MERIDIAN_TOKEN", "none"), org="none")
    while True:
        try:
            update(client)
        except Exception:
            logging.exception("no forecasts this time")
        time.sleep(arguments.every)


if __name__ == "__main__":
    main()
