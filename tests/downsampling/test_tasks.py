"""Flux tasks, as InfluxDB's client for Python manages them: schedules, runs, outages and restores."""

import json
import os
import re
import signal
import time
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

import pytest
from influxdb_client import InfluxDBClient, TaskCreateRequest
from influxdb_client.rest import ApiException

from downsampling.test_continuous_queries import HOUR, PAST, RollupCase
from harness.http_client import post
from harness.routers import add_router
from harness.settings import REPOSITORY

# Writes the time of its last success, in seconds, at the time of each run.
CLOCK = """
import "array"
import "influxdata/influxdb/tasks"
option task = {name: "clock", every: 1s}
array.from(rows: [{_time: now(), _measurement: "runs", _field: "since", _value: int(v: tasks.lastSuccess(orTime: 0))}])
    |> map(fn: (r) => ({r with _value: r._value / 1000000000}))
    |> to(bucket: "plant")
"""


class TaskCase(RollupCase):
    def connect(self):
        self.client = self.enterContext(InfluxDBClient(self.url, token="any", org="any", timeout=90_000))
        self.tasks = self.client.tasks_api()

    def create_task(self, flux, **more):
        return self.tasks.create_task(task_create_request=TaskCreateRequest(flux=flux, org="any", **more))

    def ended(self, run):
        self.eventually(lambda: self.tasks.get_run(run.task_id, run.id).finished_at is not None, True)
        return self.tasks.get_run(run.task_id, run.id)


@pytest.mark.usefixtures("dev_server")
class MainPath(TaskCase):
    def setUp(self):
        self.url, self.database = os.environ["MERIDIAN_URL"], "tasks"
        self.prepare()
        self.addCleanup(self.ask, "DROP DATABASE tasks")
        self.connect()
        self.addCleanup(lambda: [self.tasks.delete_task(task.id) for task in self.tasks.find_tasks()])

    def test_the_example_of_the_manual_rolls_up_an_hour(self):
        script = re.search(r'"""(.*?)"""', (REPOSITORY / "docs/using/tasks.md").read_text(), re.DOTALL)[1]
        self.write(f"m,city=oslo v=1 {PAST}\nm,city=oslo v=3 {PAST + 60}\nm,city=oslo v=9 {PAST + HOUR}")
        task = self.create_task(script.replace("plant", "tasks"), description="for a year")
        self.assertEqual((task.name, task.every, task.offset, task.status), ("hourly", "1h", "5m", "active"))
        run = self.ended(self.tasks.run_manually(task.id, datetime.fromtimestamp(PAST + HOUR, UTC)))
        self.assertEqual((run.status, run.scheduled_for.timestamp()), ("success", PAST + HOUR))
        self.assertEqual(self.rows("SELECT * FROM year.m"), [[PAST + HOUR, "oslo", 2]])
        self.write(f"m,city=oslo v=8 {PAST + 120}")
        again = self.ended(self.tasks.retry_run(task.id, run.id))
        self.assertEqual(self.rows("SELECT v FROM year.m"), [[PAST + HOUR, 4]])
        self.assertLessEqual({run.id, again.id}, {one.id for one in self.tasks.get_runs(task.id)})
        messages = [event.message for event in self.tasks.get_run_logs(task.id, run.id)]
        self.assertEqual(messages[1:], ["Rows written: 1", "Completed(success)"])
        self.assertGreaterEqual(len(self.tasks.get_logs(task.id)), 6)

    def test_tasks_are_listed_changed_cloned_and_deleted(self):
        organization = self.client.organizations_api().find_organizations(org="any")[0]
        script = 'import "math"\nfrom(bucket: "tasks") |> range(start: -1h) |> to(bucket: "absent")'
        made = [self.tasks.create_task_every(f"t{number}", script, "1000d", organization) for number in range(3)]
        made.append(self.tasks.create_task_cron("nightly", script, "0 2 1 1 *", organization.id))
        made.append(self.tasks.clone_task(made[0]))
        self.assertEqual([task.id for task in self.tasks.find_tasks_iter(limit=2)], [task.id for task in made])
        self.assertEqual([task.cron for task in self.tasks.find_tasks(name="nightly")], ["0 2 1 1 *"])

        task = made[0]
        task.every, task.cron, task.status = None, "@yearly", "inactive"
        changed = self.tasks.update_task(task)
        self.assertEqual((changed.every, changed.cron, changed.status), (None, "@yearly", "inactive"))
        self.assertIn('{name: "t0", cron: "@yearly"}', changed.flux)
        self.assertEqual(self.ended(self.tasks.run_manually(task.id)).status, "failed")
        failed = self.tasks.find_task_by_id(task.id)
        self.assertEqual(failed.last_run_status, "failed")
        self.assertRegex(failed.last_run_error, r'line \d+, column \d+: could not find bucket "absent"')

        self.tasks.delete_task(task.id)
        for call, status, reason in [
            (lambda: self.tasks.find_task_by_id(task.id), 404, "task not found"),
            (lambda: self.tasks.get_run(made[1].id, task.id), 404, "run not found"),
            (lambda: self.create_task(script), 400, "no task options"),
            (lambda: self.create_task(CLOCK + "\n|> nowhere()"), 400, "line 9"),
            (lambda: self.create_task(CLOCK + "// long\n" * 10_000), 413, "over the limit"),
        ]:
            with self.assertRaises(ApiException) as refusal:
                call()
            self.assertEqual(refusal.exception.status, status)
            self.assertIn(reason, refusal.exception.message)

    def test_a_query_writes_many_rows_unless_it_is_explained(self):
        self.write("\n".join(f"m,id={at % 7} v={at} {PAST + at}" for at in range(25_000)))
        script = 'from(bucket: "tasks") |> range(start: 0) |> to(bucket: "tasks/year") |> count()'
        self.assertEqual(post(f"{self.url}/api/v2/query", script, explain="true")[0], 200)
        self.assertEqual(self.rows("SELECT count(v) FROM year.m"), [])
        self.assertEqual(len(self.client.query_api().query(script)), 7)
        self.assertEqual(self.ask("SELECT * FROM year.m"), self.ask("SELECT * FROM m"))
        self.write(f'other v="text" {PAST}', rp="year")
        status, text = post(
            f"{self.url}/api/v2/query", script.replace("|> to", '|> set(key: "_measurement", value: "other") |> to')
        )
        self.assertEqual((status, "field type conflict" in text), (400, True), text)


@pytest.mark.slow
class Schedules(TaskCase):
    def setUp(self):
        self.start_cluster()
        self.prepare()
        self.connect()

    def runs_without_a_gap(self):
        """Waits until the task has run for the present time. Each run must know the one before it."""
        now = int(time.time()) + 1
        self.eventually(lambda: bool(self.rows(f"SELECT since FROM runs WHERE time >= {now}s")), True)
        runs = self.rows("SELECT since FROM runs")
        self.assertEqual(runs[0][1], 0)
        for (before, _), (at, since) in pairwise(runs):
            self.assertEqual((at, since), (before + 1, before))

    def listed(self):
        return [json.loads(line) for line in self.cluster.meridian("task", "list", "--json").splitlines()]

    def test_a_task_catches_up_after_an_outage_and_in_another_router(self):
        self.create_task(CLOCK)
        self.runs_without_a_gap()
        self.cluster.kill_node(0)
        time.sleep(5)
        self.cluster.start_node(0)
        self.cluster.wait_ready()
        self.runs_without_a_gap()
        self.assertEqual([(task["name"], task["every"]) for task in self.listed()], [("clock", "1s")])
        self.url = add_router(self.cluster)
        self.cluster.processes["router"].send_signal(signal.SIGSTOP)
        self.runs_without_a_gap()
        self.cluster.processes["router"].send_signal(signal.SIGCONT)
        self.runs_without_a_gap()

    def test_an_inactive_task_skips_its_time_and_a_failed_run_is_covered_by_the_next(self):
        task = self.create_task(CLOCK)
        self.runs_without_a_gap()
        task.flux = CLOCK.replace('"plant"', '"absent"')
        self.tasks.update_task(task)
        self.eventually(lambda: self.listed()[0]["last_run"], "failed")
        [[last, _]] = self.rows("SELECT last(since) FROM runs")
        task.status = "inactive"
        self.tasks.update_task(task)
        time.sleep(3)
        task.flux, task.status, resumed = CLOCK, "active", time.time()
        self.tasks.update_task(task)
        self.eventually(lambda: bool(self.rows(f"SELECT since FROM runs WHERE time > {last}s")), True)
        at, since = self.rows(f"SELECT since FROM runs WHERE time > {last}s")[0]
        self.assertEqual((at >= int(resumed), since), (True, last))

    def test_a_full_restore_brings_a_task_back_where_it_was(self):
        self.create_task(CLOCK)
        self.runs_without_a_gap()
        archive = str(Path(self.cluster.folder) / "backups")
        self.cluster.meridian("backup", "create", archive)
        self.cluster.meridian("backup", "restore", archive, "--db", "plant", "--as", "copy")
        self.assertEqual(len(self.listed()), 1)
        self.start_cluster()
        self.cluster.meridian("backup", "restore", archive)
        self.runs_without_a_gap()
