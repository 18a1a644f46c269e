"""HTTP requests, writes and InfluxQL, for Meridian and InfluxDB alike."""

import http.client
import json
import ssl
import urllib.error
import urllib.parse
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any


def post(url: str, body: str, method: str = "POST", **parameters: str) -> tuple[int, str]:
    """Returns the status and the text of the answer."""
    request = urllib.request.Request(f"{url}?{urllib.parse.urlencode(parameters)}", body.encode(), method=method)
    try:
        with urllib.request.urlopen(request, timeout=90) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def query(server: str, statement: str, **parameters: str) -> Any:
    """Returns the result of the last statement that has run. It has an `error` if that was refused."""
    status, text = post(f"{server}/query", urllib.parse.urlencode({"q": statement}), epoch="s", **parameters)
    if status not in (200, 400):
        raise AssertionError(f"{statement}: {status} {text}")
    answer = json.loads(text)
    return answer.get("results", [answer])[-1]


@dataclass(frozen=True)
class Answer:
    status: int
    text: str


def send(address: str, ca_cert: Path | None, request: tuple[str, str, str], headers: dict[str, str]) -> Answer:
    """Sends a method, a target and a body on a new connection, which has TLS if there is a CA."""
    connection = http.client.HTTPConnection(address, timeout=30)
    if ca_cert:
        context = ssl.create_default_context(cafile=ca_cert)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        connection = http.client.HTTPSConnection(address, timeout=30, context=context)
    try:
        connection.request(*request, headers)
        answer = connection.getresponse()
        return Answer(answer.status, answer.read().decode())
    finally:
        connection.close()


def is_ready(address: str, path: str = "/ready") -> bool:
    try:
        return send(address, None, ("GET", path, ""), {}).status == 200
    except OSError:
        return False
