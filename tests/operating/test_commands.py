"""An operator's commands and slips on real processes: what the status says, what is refused, and the help."""

import random
import shutil
import time

import pytest

from harness.operator_case import OperatorCase, host

pytestmark = pytest.mark.slow


class Operating(OperatorCase):
    def test_one_node_grows_to_three_and_shrinks(self):
        self.form([""])
        self.expect("cluster status --without node=n1", "n1 has the only replica of 2 shards", code=6)
        self.expect(
            f"cluster init --server {self.address(1)} --nodes 1 --shards 4 --if-absent", "--shards 4 is not applied"
        )
        self.start_node(2)
        self.start_node(3, "--region DEFAULT")
        self.wait_for("cluster nodes", "(?s)^healthy.*count as different regions.*\nn3 ")
        self.expect(self.apply_line("default", "voters = 3"), "4 replicas to be added")
        status = self.status()
        self.assertTrue("is not met" in status["verdict"] or all(len(g["voters"]) == 3 for g in status["groups"]))
        self.expect("cluster moves --watch", "0 in progress, 0 planned")
        self.assertEqual([len(group["voters"]) for group in self.status()["groups"]], [3, 3, 3])

        shrink = self.apply_line("default", "voters = 1")
        self.expect(f"{shrink} --dry-run", "removes 4 replicas")
        self.expect(shrink, "nothing was changed", code=2, stdin=self.terminal("no"))
        self.expect("placement list", "3 anywhere")
        self.expect(shrink, "4 replicas to be removed")
        self.expect("placement list", "1 anywhere")

    def test_a_dropped_placement_leaves_every_node(self):
        self.form([""] * 3)
        typo = self.apply_line("defualt", 'voters = 3\nshards = 1\nlead = ["oslo"]')
        self.expect(typo, "is created", '`lead` names "oslo"')
        self.wait_for("cluster status", "^healthy")
        self.expect("db create orders --placement defualt")
        self.expect("placement drop defualt --dry-run", "in use by orders", code=3)
        self.expect("db drop orders --yes")
        self.expect("placement drop defualt --dry-run", "1 empty shard with 3 replicas")
        self.kill(3)
        self.expect("placement drop defualt", "is dropped", stdin=self.terminal("yes"))
        self.start_node(3)
        self.wait_until(
            lambda: [log for log in self.folder.glob("?.log") if "its files are removed" in log.read_text()],
            lambda logs: len(logs) == 3,
        )
        self.assertEqual([file for file in self.folder.glob("*/shards/s3/**/*") if file.is_file()], [])
        self.expect(typo, "is created")
        self.kill(2)
        self.start_node(2)
        self.expect("smoke")
        self.assertEqual([group["id"] for group in self.status()["groups"]], ["g0", "s1", "s2", "s4"])

    def test_replace_needs_a_majority(self):
        self.form([""] * 5, shards=1)
        status = self.status()
        hosts = [
            node["address"].split(":")[0] for node in status["nodes"] if node["id"] in status["groups"][1]["voters"]
        ]
        lost = [node for node in range(2, 6) if host(node) in hosts][:2]
        self.kill(*lost)
        self.expect(f"cluster replace {host(lost[0])}", "no quorum in s1", "keep the disks", code=3)
        self.wait_for("cluster status", r"1 shard has lost quorum \(s1\): start n\d or n\d")

    def test_replaced_nodes_have_no_vote(self):
        self.form([f"--region {region}" for region in ["tokyo", "singapore", "seoul"] * 2], shards=1)
        rules = "shards = 1\nvoters = { seoul = 1, tokyo = 1, singapore = 1 }"
        self.expect(
            self.apply_line("asia", rules + '\napart = ["zone", "provider"]'),
            "asia needs 3 providers, but no node has --provider",
            code=3,
        )
        self.expect(self.apply_line("asia", rules))
        self.wait_for("cluster status", "^healthy")
        self.kill(3, 6)
        for node in 3, 6:
            self.expect(f"cluster replace {host(node)}", "is marked lost")
        for node in 1, 2, 4, 5:
            self.wait_for(f"cluster status --without node={host(node)}", "catalogue +go on")
        self.wait_for("cluster status", "is marked lost: 1 replica is still to be rebuilt")

    def test_a_stranger_at_the_address_of_a_node_is_named(self):
        self.form([""] * 3)
        self.start(4, self.node_line(4))
        other = self.call(f"cluster init --server {self.address(4)} --nodes 1 --shards 1 --if-absent").stdout.strip()
        self.assertEqual(len(other), 32)
        self.kill(3, 4)
        shutil.rmtree(self.folder / "3")
        self.start(3, self.node_line(3))
        self.wait_for("cluster status", r"^.*address of n\d .* empty directory.*cluster replace")
        self.kill(3)
        shutil.rmtree(self.folder / "3")
        (self.folder / "4").rename(self.folder / "3")
        self.start(3, self.node_line(3))
        self.wait_for("cluster status", f"^.*another cluster.*{other}")
        self.expect("cluster nodes", "other-cluster")
        self.expect("smoke --timeout 5s", other, code=6)
        self.expect(f"cluster status --without node={host(2)}", "STOP", code=6)
        self.expect(f"cluster replace {host(3)}", "discards its 2 replicas")

    def test_a_move_from_the_log_keeps_to_the_rate_limit(self):
        self.form(["--snapshot-bytes-per-second 256KiB"], shards=1)
        self.expect("db create demo")
        file = self.folder / "rows"
        for batch in range(16):
            texts = (random.Random(f"{batch} {row}").randbytes(4096).hex() for row in range(32))
            file.write_text("".join(f'm,batch={batch},row={row} v="{text}"\n' for row, text in enumerate(texts)))
            self.expect(f"write --db demo {file}")
        self.start_node(2)
        self.wait_for("cluster remove n1 --dry-run", r"n2 \(1\): [\d.]+ MiB")
        began = time.monotonic()
        self.expect(f"shard move s1 --from n1 --to {host(2)}")
        self.expect("cluster moves --watch", " entries")
        # Before the last request, at least 1 MiB of the 2 MiB of random bytes has been sent.
        self.assertGreater(time.monotonic() - began, 4)

    def test_help_fits_a_wrong_address(self):
        self.start_node(1)
        self.start_router()
        self.wait_for("cluster status --timeout 3s", "found no cluster .*\nhelp: start the nodes")
        self.expect(f"db list --server {self.address(1)}", "is a storage node, not a router", code=6)
        self.expect(f"cluster init --server {self.address(1)} --nodes 1 --shards 1 --if-absent")
        self.wait_for("cluster status", "^healthy")
        for line, text, code in [
            (f"db list --server {host(99)}:{self.http}", "is an HTTP port", 6),
            (f"db list --server {host(1)}:{self.raft}", "is a Raft port", 4),
            (f"db list --server http://{self.address(99)}", "omit http://", 2),
            (f"db list --server {host(99)}", "is not HOST:PORT", 2),
            (f"cluster status --server {self.address(1)}", "help: give --server the gRPC port of a router", 4),
            ("cluster init --nodes 1", "is a router, not a storage node", 4),
            (f"{self.node_line(2)} --join {host(1)}:{self.raft}", "Raft port\nhelp: --join takes", 4),
        ]:
            with self.subTest(line):
                self.expect(line, text, code=code)
        self.assertLess(self.expect("query m --db dmeo", "meridian db list", code=4).count("db create"), 2)

    def test_flags_without_an_effect_are_refused(self):
        for line, flag in [
            ("query --db a --influxql 'DELETE FROM m' --where host=a", "--where"),
            ("query --flux 'buckets()' --limit 1", "--limit"),
            ("query m --db a --start -1h --every 1m --function rate --ahead 1h", "--ahead"),
            ("router --timeout 5s", "--timeout"),
            (f"--server {self.address(1)} node", "--server"),
        ]:
            with self.subTest(line):
                self.expect(line, flag, code=2)

    def test_flags_that_cannot_change_the_answer_get_a_warning(self):
        # No router runs here, so each command goes on to exit code 6.
        self.expect("query --flux 'buckets()' --db b", "warning: --db b has no effect", code=6)
        self.expect("query --flux 'buckets()' --explain --format csv", "warning: --explain", code=6)
