"""Copies of a node's directory on real processes: a clone is refused, and an old image loses no acknowledged row."""

import re
import shutil
import time
import tomllib
import urllib.error
import urllib.request

import pytest

from harness.operator_case import OperatorCase, host

pytestmark = pytest.mark.slow

EXIT_EXISTS = 4


class CopyCase(OperatorCase):
    def setUp(self):
        super().setUp()
        self.rows = 0
        self.start_node(1)
        self.expect(f"cluster init --server {self.address(1)} --nodes 1 --shards 3 --if-absent")
        self.start_router()
        # One after the other, so that each gets the id of its number.
        for node in (2, 3):
            self.start_node(node)
            self.wait_for("cluster nodes", f"\nn{node} ")
        self.wait_for(self.apply_line("default", "voters = 3"), "to be added")
        self.expect("cluster moves --watch")
        self.wait_for("cluster status", "^healthy")
        self.expect("db create plant")
        self.write_rows()

    def start_router(self):
        nodes = ",".join(self.address(node) for node in (1, 2, 3))
        self.start("router", f"router --nodes {nodes} --grpc {self.address(99)} --http {host(99)}:{self.http}")

    def ready(self, node):
        try:
            with urllib.request.urlopen(f"http://{host(node)}:{self.http}/ready", timeout=30) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError as error:
            return 0, str(error)

    def wait_ready(self, node):
        self.wait_until(lambda: self.ready(node), lambda answer: answer[0] == 200)

    def write_rows(self):
        file = self.folder / "rows"
        file.write_text("".join(f"m,row={self.rows + row} v=1 1\n" for row in range(30)))
        self.wait_until(lambda: self.call(f"write --db plant {file}"), lambda done: done.returncode == 0)
        self.rows += 30

    def check_rows(self):
        self.wait_for("cluster status", "^healthy")
        answer = self.expect("query --db plant --influxql 'SELECT count(v) FROM m' --format csv")
        self.assertEqual(int(re.search(r",(\d+)\s*$", answer)[1]), self.rows, answer)

    def copy(self, node, name):
        """Copies the directory of a node that is stopped."""
        shutil.rmtree(self.folder / str(name), ignore_errors=True)
        shutil.copytree(self.folder / str(node), self.folder / str(name))


class Clones(CopyCase):
    def test_a_copy_is_refused_while_its_node_runs_and_the_node_can_move_back(self):
        self.kill(3)
        self.copy(3, 4)
        self.start_node(3)
        self.wait_ready(3)
        self.expect(self.node_line(4), f"n3 is already running at {self.address(3)}", code=EXIT_EXISTS)
        self.check_rows()

        self.kill(3)
        self.start_node(4)
        self.wait_ready(4)
        self.write_rows()
        self.expect(self.node_line(3), f"n3 is already running at {self.address(4)}", code=EXIT_EXISTS)
        self.kill(4)
        self.start_node(3)
        self.wait_ready(3)
        self.kill(2)
        self.write_rows()
        self.start_node(2)
        self.check_rows()


class OldImages(CopyCase):
    def roll_back_n3(self):
        """Leaves only n1 with the last rows, and all nodes down."""
        self.kill(3)
        self.copy(3, "image")
        self.start_node(3)
        self.wait_ready(3)
        self.kill(2)
        self.write_rows()
        self.kill(1, 3)
        self.copy("image", 3)

    def test_an_old_image_waits_for_the_node_that_has_the_rows(self):
        self.roll_back_n3()
        self.start_node(3)
        time.sleep(7)
        self.assertEqual(self.ready(3), (503, "no leader has reached this node since its start\n"))
        self.start_node(2)
        for _ in range(2):
            self.wait_for("cluster status", "n3 has started from an older copy of its directory")
            time.sleep(3)
            self.assertEqual([group["leader"] for group in self.status()["groups"]], [None] * 4)
            self.kill(3)
            self.start_node(3)
        self.start_node(1)
        self.wait_ready(3)
        self.check_rows()
        self.kill(1)
        self.write_rows()

    def test_an_operator_can_accept_the_loss(self):
        self.roll_back_n3()
        self.start_node(2)
        self.start_node(3)
        mark = self.folder / "3" / "rolled-back.txt"
        self.wait_until(mark.exists, bool)
        time.sleep(1)
        self.kill(3)
        mark.unlink()
        self.start_node(3)
        self.write_rows()

    def test_images_of_all_nodes_from_different_times_elect_the_newest_log(self):
        for node in (3, 2, 1):
            self.kill(node)
            self.copy(node, f"image-{node}")
            self.start_node(node)
            self.wait_ready(node)
            if node != 1:
                self.write_rows()
        self.kill(1, 2, 3)
        for node in (1, 2, 3):
            self.copy(f"image-{node}", node)
            self.start_node(node)
        self.wait_for("cluster status", "^healthy")
        self.write_rows()


class RoutersThatOutliveARollback(OperatorCase):
    def write(self, database, line):
        file = self.folder / "rows"
        file.write_text(line)
        return self.call(f"write --db {database} {file}")

    def restart(self, nodes, source, target):
        self.kill(*nodes)
        for node in nodes:
            shutil.rmtree(self.folder / target.format(node), ignore_errors=True)
            shutil.copytree(self.folder / source.format(node), self.folder / target.format(node))
            self.start_node(node)

    def generation(self, name):
        file = self.folder / name / "generation.toml"
        return tomllib.loads(file.read_text())["generation"] if file.exists() else 0

    def check(self, nodes):
        self.form(["" for _ in nodes])
        self.expect("db create plant")
        self.restart(nodes, "{}", "image-{}")
        self.wait_for("cluster status", "^healthy")
        # A node serves before it has counted its start. Until then, a router cannot tell it from its image.
        self.wait_until(lambda: [self.generation(f"{node}") > self.generation(f"image-{node}") for node in nodes], all)
        self.expect("db create later")
        for database in ("plant", "later"):
            self.assertEqual(self.write(database, "m v=1 1").returncode, 0)
        # The router asks for the generations within a second of a change.
        time.sleep(3)
        self.assertNotIn("older copy", (self.folder / "router.log").read_text())
        self.restart(nodes, "image-{}", "{}")
        self.wait_until(lambda: self.write("plant", "m v=2 2"), lambda done: done.returncode == 0)
        self.assertIn("does not exist", self.write("later", "m v=2 2").stderr)
        self.kill("router")
        self.start_router()
        self.wait_for("cluster status", "^healthy")
        self.assertRegex(self.expect("query --db plant --influxql 'SELECT sum(v) FROM m' --format csv"), r",2\s*$")

    def test_a_single_node(self):
        self.check([1])

    def test_three_nodes(self):
        self.check([1, 2, 3])
