"""A client of Prometheus' HTTP API, for Meridian and Prometheus alike, and the comparison of their answers."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import httpx

from harness.prometheus_wire import Matcher, Series, read_request, read_response, snappy, write_request

PROTOBUF = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
WRITE_HEADERS = {
    1: {**PROTOBUF, "X-Prometheus-Remote-Write-Version": "0.1.0"},
    2: {
        **PROTOBUF,
        "Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request",
        "X-Prometheus-Remote-Write-Version": "2.0.0",
    },
}
EVERYTHING = '{__name__=~".+"}'
# Keeps no connections, since tests restart servers.
PLAIN_CLIENT = httpx.Client(timeout=90, limits=httpx.Limits(max_keepalive_connections=0), trust_env=False)


@dataclass(frozen=True)
class PrometheusApi:
    url: str
    client: httpx.Client = PLAIN_CLIENT

    def database(self, name: str) -> "PrometheusApi":
        return PrometheusApi(f"{self.url}/prometheus/{name}", self.client)

    def get(self, path: str, **parameters: Any) -> httpx.Response:
        return self.client.get(f"{self.url}/api/v1/{path}", params=parameters)

    def post(self, path: str, **parameters: Any) -> httpx.Response:
        return self.client.post(f"{self.url}/api/v1/{path}", data=parameters)

    def send(self, path: str, body: bytes, headers: dict[str, str]) -> httpx.Response:
        return self.client.post(f"{self.url}{path}", content=body, headers=headers)

    def evaluate(self, query: str, **parameters: Any) -> httpx.Response:
        """Sends a range query if there is a step, and otherwise an instant query."""
        return self.post("query_range" if "step" in parameters else "query", query=query, **parameters)

    def result(self, query: str, **parameters: Any) -> Any:
        return data_of(self.evaluate(query, **parameters))["result"]

    def values(self, query: str, **parameters: Any) -> dict[str, str]:
        """Returns the values of an instant vector by series."""
        return {series_name(one["metric"]): one["value"][1] for one in self.result(query, **parameters)}

    def write(self, batch: Sequence[Series], version: int = 1) -> httpx.Response:
        return self.send("/api/v1/write", snappy(write_request(batch, version)), WRITE_HEADERS[version])

    def read(self, *queries: Sequence[Matcher], start: int = 0, end: int = 2**42) -> list[list[Series]]:
        answer = self.send("/api/v1/read", snappy(read_request(queries, start, end)), PROTOBUF)
        return read_response(succeeded(answer).content)

    def dump(self, end: int = 2**42) -> dict[str, list[tuple[int, str]]]:
        """Returns the bits of all samples up to a time, by series."""
        (found,) = self.read([("__name__", "=~", ".+")], end=end)
        return {series_name(dict(one.labels)): one.bits() for one in found if one.samples}

    def metric(self, prefix: str) -> float:
        """Returns the sum of the server's own metrics whose lines begin so. There must be one."""
        lines = succeeded(self.client.get(f"{self.url}/metrics")).text.splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith(prefix)]
        assert values, f"{self.url} has no metric {prefix}"
        return sum(values)


def succeeded(answer: httpx.Response) -> httpx.Response:
    assert answer.is_success, f"{answer.url} {answer.request.content[:300]!r}: {answer.status_code} {answer.text}"
    return answer


def data_of(answer: httpx.Response) -> Any:
    envelope = succeeded(answer).json()
    assert envelope["status"] == "success", envelope
    return envelope["data"]


def series_name(labels: dict[str, str]) -> str:
    pairs = ",".join(f"{name}={value}" for name, value in sorted(labels.items()) if name != "__name__")
    return f"{labels.get('__name__', '')}{{{pairs}}}"


def difference(found: Any, expected: Any, relative: float = 1e-12, absolute: float = 0) -> str | None:
    """Describes the first difference between the data of two answers. The order of series does not count."""
    if found["resultType"] != expected["resultType"]:
        return f"a {found['resultType']} instead of a {expected['resultType']}"
    ours = points_of(found)
    theirs = points_of(expected)
    for key in sorted(ours.keys() | theirs.keys()):
        if key not in ours or key not in theirs or not is_close(ours[key], theirs[key], relative, absolute):
            return f"{key[0]} at {key[1]}: {ours.get(key)} instead of {theirs.get(key)}"
    if len(found["result"]) != len(expected["result"]):
        return f"{len(found['result'])} series instead of {len(expected['result'])}"
    return None


def points_of(data: Any) -> dict[tuple[str, float], str]:
    """Returns the values by series and time."""
    if data["resultType"] in ("scalar", "string"):
        return {("", data["result"][0]): data["result"][1]}
    points: dict[tuple[str, float], str] = {}
    for one in data["result"]:
        name = series_name(one["metric"])
        samples = one["values"] if data["resultType"] == "matrix" else [one["value"]]
        times = [time for time, _ in samples]
        assert times == sorted(set(times)), f"the times of {name} do not ascend: {times}"
        points |= {(name, time): value for time, value in samples}
    return points


def is_close(found: str, expected: str, relative: float, absolute: float) -> bool:
    return found == expected or math.isclose(float(found), float(expected), rel_tol=relative, abs_tol=absolute)
