"""Wrong clocks on real processes: no row expires early, every acknowledged row can be read, and the status tells."""

import itertools
import json
import re
import time
import urllib.error
import urllib.parse
import urllib.request

import pytest

from harness.clocks import AdjustableClock
from harness.operator_case import OperatorCase, host

pytestmark = pytest.mark.tools("libfaketime")

ROUTER = 99
# Longer than a node needs to notice a clock and to propose a cutoff.
WRONG_SECONDS = 4


class ClockCase(OperatorCase):
    def setUp(self):
        super().setUp()
        self.clocks = {name: AdjustableClock(self.folder / f"clock-{name}") for name in (1, 2, 3, "router")}
        self.batches, self.acknowledged = itertools.count(), set()

    def start(self, name, line):
        super().start(name, line, self.clocks[name].environment())

    def begin(self, nodes):
        self.form([""] * nodes, shards=3)
        self.expect("db create plant --retention 30d")
        self.write_rows()

    def request(self, path, body=None, node=ROUTER):
        try:
            with urllib.request.urlopen(f"http://{host(node)}:{self.http}{path}", body, timeout=30) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def try_rows(self):
        """Writes 60 rows of the last four days and 30 without a time, to every shard."""
        now, batch = int(time.time()), str(next(self.batches))
        lines = [f"m,batch={batch},old={row} v=1 {now - row * 5_000}" for row in range(60)]
        lines += [f"m,batch={batch},new={row} v=1" for row in range(30)]
        answer = self.request("/write?db=plant&precision=s", "\n".join(lines).encode())
        if answer[0] == 204:
            self.acknowledged.add(batch)
        return answer

    def write_rows(self):
        def is_stored(answer):
            self.assertIn(answer[0], (204, 503, 504), answer)
            return answer[0] == 204

        self.wait_until(self.try_rows, is_stored)

    def influxql(self, text):
        return self.request("/query?" + urllib.parse.urlencode({"db": "plant", "q": text}), b"")

    def counts(self, condition=""):
        """Returns the different numbers of rows that the acknowledged writes have left."""
        query = f"SELECT count(v) FROM m {condition} GROUP BY batch"
        self.wait_until(lambda: self.influxql(query), lambda answer: answer[0] == 200 and "error" not in answer[1])
        (result,) = json.loads(self.influxql(query)[1])["results"]
        found = {series["tags"]["batch"]: series["values"][0][1] for series in result.get("series", [])}
        return {found.get(batch, 0) for batch in self.acknowledged}

    def metric(self, node, name):
        return float(re.search(f"^{name} (.*)", self.request("/metrics", node=node)[1], re.MULTILINE)[1])

    def restart(self, node):
        self.kill(node)
        self.start_node(node)


class MainPath(ClockCase):
    def test_a_leader_that_is_ahead_for_seconds(self):
        self.begin(3)
        self.clocks[1].set("+40d")
        time.sleep(WRONG_SECONDS)
        self.write_rows()
        self.assertEqual(self.counts(), {90})
        self.wait_for("cluster status", "the clock of n1 is 40 days ahead: set it")
        self.assertAlmostEqual(self.metric(1, "meridian_node_clock_offset_seconds"), 40 * 86_400, delta=60)
        self.assertRegex(self.expect("cluster clocks"), r"n1 .* \+345[56]\d{3}\.")
        self.clocks[1].set("+0")
        self.wait_for("cluster status", "^healthy")
        self.write_rows()
        self.assertEqual(self.counts(), {90})


@pytest.mark.slow
class ThreeNodes(ClockCase):
    def test_a_year_ahead_or_behind_as_leader_or_follower(self):
        self.begin(3)
        for is_follower in (False, True):
            for offset, text in (("+365d", "365 days ahead"), ("-365d", "365 days behind")):
                for is_at_start in (False, True):
                    with self.subTest(offset=offset, is_at_start=is_at_start, is_follower=is_follower):
                        self.clocks[1].set(offset)
                        if is_at_start:
                            self.restart(1)
                        self.wait_for("cluster status", f"the clock of n1 is {text}")
                        if is_follower:
                            self.wait_until(lambda: self.call("cluster drain n1"), lambda done: done.returncode == 0)
                        else:
                            self.wait_for("shard transfer-leader s1 --to n1", "is led by n1")
                        time.sleep(WRONG_SECONDS)
                        self.write_rows()
                        self.assertEqual(self.counts(), {90})
                        self.clocks[1].set("+0")
                        self.wait_for("cluster status", "^healthy")
        self.write_rows()
        self.assertEqual(self.counts(), {90})

    def test_a_leader_with_a_wrong_clock_still_expires_what_is_old(self):
        self.clocks[1].set("-365d")
        for node in (1, 2, 3):
            self.start_node(node)
        self.expect(f"cluster init --server {self.address(1)} --nodes 3 --shards 3 --if-absent")
        self.start_router()
        self.wait_for("cluster status", "^degraded: the clock of n1 is 365 days behind: set it")
        # n1 was the whole cluster at first. If n2 has taken its time then, the right time looks like a jump.
        if "has jumped" in self.expect("cluster status"):
            self.expect("cluster clocks confirm")
        self.wait_for("cluster status", "^degraded: the clock of n1 is 365 days behind: set it\n")
        self.expect("db create plant --retention 30d")
        self.write_rows()
        self.expect("db alter plant --retention 1h --yes")
        self.wait_until(self.counts, lambda counts: counts == {31})

    def test_a_router_goes_by_the_time_of_the_nodes(self):
        self.begin(3)
        for offset, seconds in (("+365d", 365 * 86_400), ("-365d", -365 * 86_400)):
            self.clocks["router"].set(offset)
            self.wait_until(
                lambda: self.metric(ROUTER, "meridian_router_clock_offset_seconds"),
                lambda seen, seconds=seconds: abs(seen - seconds) < 60,
            )
            self.write_rows()
            self.assertEqual(self.influxql("DELETE FROM m WHERE time < now() - 10d")[0], 200)
            self.assertEqual(self.counts("WHERE time > now() - 5d AND time < now() + 1m"), {90})

    def test_a_wrong_machine_with_a_router_while_another_node_is_down(self):
        self.begin(3)
        for name in (1, "router"):
            self.clocks[name].set("+365d")
        self.wait_for("cluster status", "the clock of n1 is 365 days ahead")
        self.kill(2)
        for restarted in ([], [1], [1, 3]):
            with self.subTest(restarted=restarted):
                for node in restarted:
                    self.restart(node)
                self.wait_for("cluster clocks", "no quorum of nodes agrees")
                time.sleep(WRONG_SECONDS)
                self.write_rows()
                self.assertEqual(self.influxql("DELETE FROM m WHERE time < now() - 10d")[0], 200)
                self.assertEqual(self.counts("WHERE time > now() - 5d AND time < now() + 1m"), {90})


@pytest.mark.slow
class OneNode(ClockCase):
    def test_a_clock_that_is_corrected_in_time(self):
        self.begin(1)
        for offset in ("+365d", "-365d"):
            for is_at_start in (False, True):
                with self.subTest(offset=offset, is_at_start=is_at_start):
                    self.clocks[1].set(offset)
                    if is_at_start:
                        self.restart(1)
                    self.wait_for("cluster status", "the time has jumped.* 365 days")
                    time.sleep(WRONG_SECONDS)
                    self.write_rows()
                    self.clocks[1].set("+0")
                    self.wait_for("cluster status", "(?s)^healthy(?!.*jumped)")
                    self.write_rows()
                    self.assertEqual(self.counts(), {90})

    def test_senders_with_a_right_clock_lose_nothing_while_node_and_router_have_jumped(self):
        self.begin(1)
        secret, admin = (
            self.call(f"token create {flags}").stdout.strip()
            for flags in ("agent --write plant --expires 20d", "root --admin")
        )
        for offset, text in (("-20d", "20 days behind"), ("+40d", "40 days ahead")):
            for name in (1, "router"):
                self.clocks[name].set(offset)
            self.wait_for("cluster status", f"the time has jumped and is {text}")
            time.sleep(WRONG_SECONDS)
            self.write_rows()
            self.assertEqual(self.counts(), {90})
        (self.folder / "admin").write_text(admin)
        self.expect(f"auth enable --token-file {self.folder}/admin")
        path = f"/write?db=plant&u=agent&p={secret}"
        self.wait_until(lambda: self.request(path, b"other v=1"), lambda answer: answer[0] != 204)
        status, text = self.request(path, b"other v=1")
        self.assertEqual((status, "jumped past the expiry" in text), (503, True), text)
        self.expect(f"cluster clocks confirm --token-file {self.folder}/admin")
        self.wait_until(lambda: self.request(path, b"other v=1"), lambda answer: answer[0] == 401)

    def test_a_month_without_power_needs_no_command(self):
        self.begin(1)
        self.kill(1, "router")
        for clock in self.clocks.values():
            clock.set("+29d")
        self.start_node(1)
        self.start_router()
        self.wait_for("cluster status", "(?s)^healthy.*as after a downtime.*retention follows in (60|59) minutes")
        self.assertEqual(self.request("/write?db=plant", b"today v=1"), (204, ""))
        time.sleep(WRONG_SECONDS)
        self.assertEqual(self.counts(), {90})
        self.assertIn("today", self.influxql("SELECT v FROM today")[1])
        self.expect("cluster clocks confirm", "the time is confirmed")
        self.restart(1)
        self.wait_for("cluster status", "(?s)^healthy(?!.*jumped)")
        self.wait_until(self.counts, lambda counts: counts == {30 + 18})

    def test_a_cutoff_in_the_future_refuses_writes_until_it_is_repaired(self):
        self.begin(1)
        self.clocks[1].set("+365d")
        self.wait_for("cluster status", "the time has jumped")
        self.expect("cluster clocks confirm --dry-run", "nothing was changed")
        self.assertEqual(self.counts(), {90})
        self.expect("cluster clocks confirm")
        self.wait_until(self.counts, lambda counts: counts == {0})
        self.clocks[1].set("+0")
        self.wait_for("cluster status", "^unavailable: the time has jumped and is 365 days behind.* clocks repair")
        status, text = self.try_rows()
        self.assertEqual(status, 400, text)
        self.assertIn("the shard has expired all points before", text)

        self.expect("db alter plant --retention 0")
        self.expect("cluster clocks confirm")
        self.wait_for("cluster status", '^unavailable: a wrong clock has expired "plant" up to .* in g0, s1 to s3')
        self.wait_until(lambda: self.metric(1, "meridian_node_future_cutoffs"), lambda count: count == 4)
        self.expect("cluster clocks repair", "no cutoff is in the future")
        self.acknowledged.clear()
        self.write_rows()
        self.restart(1)
        self.wait_for("cluster status", "^healthy")
        self.assertEqual(self.counts(), {90})
