"""A task has the rights of its token for as long as that is valid, and no other token can see or change it."""

import json
import tempfile
import unittest
from pathlib import Path

import pytest

from harness.processes import wait_until
from harness.secured import SecuredCluster
from harness.surface import surface_routes

pytestmark = pytest.mark.slow

SCRIPT = """option task = {{name: "copy", every: 1000d}}
from(bucket: "{}") |> range(start: 0) |> set(key: "_measurement", value: "copy") |> to(bucket: "{}")"""


class TaskRights(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cluster = SecuredCluster(Path(cls.enterClassContext(tempfile.TemporaryDirectory())), routers=2)
        cls.addClassCleanup(cluster.stop)
        cluster.launch("--auto-create-databases")
        for database in ["a", "hidden"]:
            cluster.request("root", "POST", f"/write?db={database}&precision=s", "m v=7 100")
        for name in ["owner", "rival", "leaver"]:
            cluster.create_token(name, "--read", "a", "--write", "a")
        cluster.create_token("reader", "--read", "a")

    def tearDown(self):
        self.cluster.check_alive()
        self.assertEqual(self.cluster.leaks(), [])

    def call(self, token, method, path, **body):
        answer = self.cluster.request(token, method, f"/api/v2/tasks{path}", json.dumps(body) if body else "")
        self.assertLess(answer.status, 300, answer.text)
        return json.loads(answer.text or "{}")

    def outcome(self, task):
        """Has a task run, and returns its error or else its status."""
        path = f"/{task}/runs/" + self.call("root", "POST", f"/{task}/runs")["id"]
        wait_until(lambda: "finishedAt" in self.call("root", "GET", path), "the run has ended")
        run = self.call("root", "GET", path)
        return run["log"][1]["message"] if run["status"] == "failed" else run["status"]

    def test_each_route_is_for_the_owner_and_for_admins(self):
        body = json.dumps({"flux": SCRIPT.format("a", "a")})
        for _, method, path in [route for route in surface_routes() if route[2].startswith("/api/v2/tasks")]:
            for allowed in ["owner", "root"]:
                task = self.call("owner", "POST", "", **json.loads(body))["id"]
                target = path.format(id=task, run=self.call("owner", "POST", f"/{task}/runs")["id"])
                foreign = 404 if "{id}" in path else 200 if method == "GET" else 201
                statuses = {"": 401, "wrong": 401, "reader": foreign if method == "GET" else 403, "rival": foreign}
                for token, status in statuses.items():
                    answer = self.cluster.request(token, method, target, body if method != "GET" else "")
                    self.assertEqual(answer.status, status, f"{token} {method} {path}: {answer.text}")
                    self.assertNotIn(task, answer.text)
                answer = self.cluster.request(allowed, method, target, body if method != "GET" else "")
                self.assertIn(answer.status, (200, 201, 204), f"{allowed} {method} {path}: {answer.text}")
        self.assertEqual(self.cluster.attempt_as("reader", "task", "list", "--json").stdout, "")

    def test_a_task_reads_and_writes_only_what_its_token_may_even_after_an_admin_has_edited_it(self):
        task = self.call("owner", "POST", "", flux=SCRIPT.format("a", "a"))["id"]
        self.assertEqual(self.outcome(task), "success")
        for source, target, role in [("hidden", "a", "--read"), ("a", "hidden", "--write")]:
            self.call("root", "PATCH", f"/{task}", flux=SCRIPT.format(source, target))
            self.assertIn(f'token "owner" lacks the role {role} on database "hidden"', self.outcome(task))

    def test_a_query_needs_the_role_to_write(self):
        for token, status in [("reader", 403), ("owner", 200)]:
            answer = self.cluster.request(token, "POST", "/api/v2/query", SCRIPT.format("a", "a"))
            self.assertEqual(answer.status, status, answer.text)

    def test_a_task_stops_with_its_token_until_an_admin_takes_it_over(self):
        task = self.call("leaver", "POST", "", flux=SCRIPT.format("a", "a"))["id"]
        self.cluster.cli("token", "revoke", "leaver")
        self.call("root", "PATCH", f"/{task}", description="this alone gives it no rights")
        self.assertIn("token is no longer valid", self.outcome(task))
        self.assertRegex(self.cluster.attempt_as("root", "task", "list").stdout, f"{task} .* revoked .* failed")
        self.call("root", "PATCH", f"/{task}", flux=SCRIPT.format("a", "a"))
        self.assertEqual(self.outcome(task), "success")
