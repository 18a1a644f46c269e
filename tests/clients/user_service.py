"""A service as users of InfluxDB write it: it takes measurements, and answers questions about them.

Nothing here knows Meridian but the address in INFLUXDB_URL.
"""

import csv
import os
import threading
from typing import Any

import httpx
from fastapi import FastAPI, HTTPException
from influxdb_client import InfluxDBClient

URL = os.environ["INFLUXDB_URL"]
BUCKET = "mybucket"

client = InfluxDBClient(url=URL, token="my-token", org="my-org")
write_api = client.write_api()
query_api = client.query_api()
app = FastAPI()


@app.post("/data")
def write(record: dict[str, Any]) -> dict[str, str]:
    """Takes one point. The client writes it a second later."""
    write_api.write(bucket=BUCKET, record=record)
    return {"status": "success"}


def ask(measurement: str, location: str, start: str, stop: str, function: str = "") -> list[dict[str, Any]]:
    """Asks for the points of a place, or for what a function makes of them."""
    query = f'''
        from(bucket: "{BUCKET}")
            |> range(start: {start}, stop: {stop})
            |> filter(fn: (r) => r._measurement == "{measurement}")
            |> filter(fn: (r) => r.location == "{location}")
    '''
    if function:
        query += f"|> {function}()"
    return [
        {
            "time": record.get_time(),
            "measurement": record.get_measurement(),
            "field": record.get_field(),
            "value": record.get_value(),
            "location": record.values.get("location"),
        }
        for table in query_api.query(query)
        for record in table.records
    ]


@app.get("/data")
def read(measurement: str, location: str, start: str = "-1h", stop: str = "now()") -> list[dict[str, Any]]:
    """Returns the points of a place."""
    return ask(measurement, location, start, stop)


@app.get("/data/{function}")
def summarize(
    function: str, measurement: str, location: str, start: str = "-1h", stop: str = "now()"
) -> list[dict[str, Any]]:
    """Returns the mean, max or last value of a place."""
    if function not in ("mean", "max", "last"):
        raise HTTPException(404)
    try:
        return ask(measurement, location, start, stop, function)
    except KeyError as error:
        raise HTTPException(500, str(error)) from error


class Monitor(threading.Thread):
    """Counts what was stored in the last hour, again and again."""

    def __init__(self, every: float = 10) -> None:
        super().__init__(daemon=True)
        self.every, self.ended = every, threading.Event()
        self.queries, self.failures, self.points = 0, 0, 0

    def run(self) -> None:
        """Looks until it is told to end."""
        while not self.ended.is_set():
            self.look()
            self.ended.wait(self.every)

    def look(self) -> None:
        """Asks once. It names no organization."""
        query = f'from(bucket: "{BUCKET}") |> range(start: -1h) |> count()'
        headers = {"Authorization": "Token my-token", "Content-Type": "application/vnd.flux"}
        answer = httpx.post(f"{URL}/api/v2/query", content=query, headers=headers)
        if answer.status_code != 200:
            self.failures += 1
            return
        self.queries += 1
        self.points = sum(int(row["_value"]) for row in csv.DictReader(answer.text.splitlines()))
