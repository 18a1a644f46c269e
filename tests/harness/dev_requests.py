"""Requests as those of Grafana and Telegraf, to the server in INFLUXDB_URL."""

import gzip
import json
import os
import urllib.error
import urllib.parse
import urllib.request
from typing import Any

URL = os.environ["INFLUXDB_URL"]
# 2026-01-01, in seconds.
BASE = 1_767_225_600


def post(path: str, body: bytes, headers: dict[str, str] | None = None, **parameters: Any) -> tuple[int, str]:
    """Sends a request, and returns the status and the text of the answer."""
    url = f"{URL}{path}?{urllib.parse.urlencode(parameters)}"
    request = urllib.request.Request(url, data=body, headers=headers or {}, method="POST")
    try:
        with urllib.request.urlopen(request, timeout=30) as answer:
            packed = answer.headers.get("Content-Encoding") == "gzip"
            return answer.status, (gzip.decompress(answer.read()) if packed else answer.read()).decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def ask(query: str, **parameters: Any) -> Any:
    """Asks InfluxQL as Grafana does: what is asked in the body, all else in the URL. Returns one result."""
    status, text = post("/query", urllib.parse.urlencode({"q": query}).encode(), **parameters)
    if status != 200:
        raise AssertionError(f"{query}: {status} {text}")
    return json.loads(text)["results"][0]
