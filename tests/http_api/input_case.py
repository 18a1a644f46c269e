"""A small cluster with one row, and checks of the input that its router counts as ignored."""

import re
import tempfile
import unittest
from pathlib import Path
from typing import Any

import httpx

from harness.routers import small_cluster

METRICS = "/prometheus/t/api/v1"


class InputCase(unittest.TestCase):
    folder: Path
    client: httpx.Client

    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cluster = small_cluster(str(cls.folder))
        cls.addClassCleanup(cluster.stop)
        cls.client = cls.enterClassContext(httpx.Client(base_url=f"http://{cluster.http}", timeout=60, trust_env=False))
        cls.client.post("/write?db=t", content="m,host=a v=7 1000000000").raise_for_status()

    def counts(self) -> dict[str, int]:
        page = self.client.get("/metrics").text
        found = re.findall(r'^meridian_router_ignored_input_total\{endpoint="(\w+)"\} (\d+)$', page, re.MULTILINE)
        return {endpoint: int(count) for endpoint, count in found}

    def log(self) -> str:
        return (self.folder / "router.log").read_text()

    def accepted(
        self, path: str, method: str = "POST", ignored_by: str | None = None, **request: Any
    ) -> httpx.Response:
        """Sends a request that must succeed, and be counted for the endpoint `ignored_by` or else not at all."""
        before = self.counts()
        answer = self.client.request(method, path, **request)
        self.assertTrue(answer.is_success, f"{path} {request}: {answer.text}")
        grown = {name: count - before[name] for name, count in self.counts().items() if count != before[name]}
        self.assertEqual(grown, {ignored_by: 1} if ignored_by else {}, f"{path} {request}")
        return answer

    def refused(self, name: str, path: str, method: str = "POST", **request: Any) -> None:
        before = self.counts()
        answer = self.client.request(method, path, **request)
        self.assertEqual((answer.status_code, name in answer.text), (400, True), f"{path} {request}: {answer.text}")
        self.assertEqual(self.counts(), before)

    def rows(self, query: str, database: str = "t") -> list[Any]:
        [result] = self.client.get("/query", params={"db": database, "q": query, "epoch": "ns"}).json()["results"]
        return [row for series in result.get("series", []) for row in series["values"]]
