"""`meridian import` of files, folders, pipes and InfluxDB's export files."""

import gzip
import json
import os
import subprocess
import tempfile
import threading
import time
import unittest
from pathlib import Path

import pytest

from harness.cluster import Cluster
from harness.ports import free_port

pytestmark = pytest.mark.slow

READINGS = "time,device,v\n2024-01-01T00:00:00Z,a,1.5\n2024-01-01T00:00:00Z,b,2\n"


def export_file(*parts: tuple[str, str, float]) -> str:
    """Returns an export that has a value for the same point in each database and policy."""
    ddl = "".join(f'CREATE DATABASE "{database}" WITH NAME "{policy}"\n' for database, policy, _ in parts)
    dml = "".join(
        f"# CONTEXT-DATABASE:{database}\n# CONTEXT-RETENTION-POLICY:{policy}\nm v={value} 1700000000000000000\n"
        for database, policy, value in parts
    )
    return f"# DDL\n{ddl}# DML\n{dml}"


class Import(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster(cls.enterClassContext(tempfile.TemporaryDirectory()), shards=2)
        cls.addClassCleanup(cls.cluster.stop)

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.db = self._testMethodName
        self.server = self.cluster.grpc

    def test_the_format_is_found_by_flag_name_or_content(self) -> None:
        self.save("m.csv.gz", gzip.compress("time;v\r\n2024-01-01 00:00;1,5\r\n".encode("utf-16")))
        self.save("m.dat", '{"time": "2024-01-02T00:00:00Z", "v": 2}\n')
        self.save("lines.csv", "m,a=b v=3\n")
        self.save("m.json", "time,v\n2024-01-03,4\n")
        self.load("m.csv.gz m.dat lines.csv")
        self.load("m.json --format csv")
        self.assertEqual(self.values(self.db), [1.5, 2, 3, 4])

    def test_line_protocol_may_begin_with_a_bad_line(self) -> None:
        for name in ["points", "points.csv"]:
            self.save(name, "time,host,v\nm,host=a,rack=b v=1 1\nm,host=a,rack=b v=2 2\n")
            self.assertIn("2 points stored", self.load(name, code=9).stdout)

    def test_stdin_and_pipes(self) -> None:
        self.assertIn("--measurement", self.load("-", READINGS, code=3).stderr)
        self.load("- --measurement m --tags device", READINGS)
        self.load("-", "m v=3")
        pipe = self.folder / "pipe"
        os.mkfifo(pipe)
        threading.Thread(target=pipe.write_text, args=["time,v\n2024-01-03,4\n"], daemon=True).start()
        self.load("pipe --measurement m")
        self.assertEqual(self.values(self.db), [1.5, 2, 3, 4])
        self.assertEqual(os.listdir(self.folder), ["pipe"], "no temporary file is left")

    def test_flags_that_do_not_apply_are_refused(self) -> None:
        self.assertIn("--tags, --time-zone", self.load("- --tags a --time-zone UTC", "m v=1", code=2).stderr)
        self.save("m.jsonl", '{"time": "2024-01-02", "v": 2}\n')
        self.assertIn("--delimiter", self.load("m.jsonl --delimiter ;", code=3).stderr)
        self.assertIn("--db", self.command("import m.jsonl", code=2).stderr)
        self.assertEqual(self.databases(), {})

    def test_a_folder_is_read_in_order_and_bad_rows_are_named(self) -> None:
        self.save("in/a/m.csv", "time,v\n2024-01-01,1\nsoon,5\n2024-01-02,2\n")
        self.save("in/b.lp", "m v=7 1704067200000000000\nbad\n")
        for name in [".hidden.lp", "_temporary/c.lp", "c.lp.tmp"]:
            self.save(f"in/{name}", "m v=99 1")
        self.save("in/README.md", "Readings, by day\n")
        done = self.load("in", code=9)
        self.assertRegex(done.stdout, "in/a/m.csv, line 3: .*\n  in/b.lp, line 2: ")
        self.assertRegex(done.stderr, "(?s)skipped in/README.md.*skipped in/c.lp.tmp")
        self.assertEqual(self.values(self.db), [2, 7])
        self.save("in/_INCOMPLETE", "")
        self.assertIn("is an incomplete export", self.load("in", code=3).stderr)

    def test_small_files_share_requests(self) -> None:
        """Rows without a time get one instant for each request."""
        for number in range(2_000):
            self.save(f"in/{number:04}.lp", f"m,file={number} v=1")
        runs = json.loads(self.load("in --json").stdout)["settled_lines"]
        self.assertEqual(runs, [{"first_file": "in/0000.lp", "first": 1, "last_file": "in/1999.lp", "last": 1}])
        times = self.values(self.db, "time")
        self.assertEqual((len(times), len(set(times))), (2_000, 1))

    def test_overwrites_across_batches_are_counted_or_avoided_by_a_tag(self) -> None:
        rows = [f"2024-01-{day:02},{device},1\n" for device in "ab" for day in range(1, 21)]
        self.save("m.csv", "time,device,v\n" + "".join(rows))
        warning = self.load("m.csv --batch-lines 10 --allow-overwrites --measurement last").stderr
        self.assertRegex(warning, "20 rows overwrite .* line 22 overwrites line 2\n")
        self.assertNotIn("overwrite", self.load("m.csv --batch-lines 10").stderr)
        self.assertEqual(len(self.values(self.db)), 40)

    def test_a_dry_run_changes_nothing_and_needs_no_server(self) -> None:
        self.save("m.csv", "time,device,v\n" + "".join(f"2024-01-0{day},a,{day}\n" for day in range(1, 10)))
        report = json.loads(self.load("m.csv --dry-run --json").stdout)
        self.assertEqual((report["lines"], report["types_checked"]), (9, True))
        planned = self.command("import - --dry-run", export_file((self.db, "p", 1)))
        self.assertIn("would create database", planned.stdout)
        self.assertEqual(self.databases(), {})
        self.server = f"127.0.0.1:{free_port()}"
        done = self.load("m.csv --tags device --dry-run")
        self.assertRegex(done.stdout, "device +tag")
        self.assertEqual(done.stdout.count("device=a"), 5)
        self.assertIn("types were not checked", done.stderr)

    def test_existing_tags_and_types_win(self) -> None:
        self.load("-", "m,device=a v=1i 1")
        self.load("- --measurement m", READINGS.replace("1.5", "3"))
        self.assertEqual(self.values(self.db), [1, 2, 3])
        self.assertIn('line 2: field "v"', self.load("- --dry-run", "m v=1i\nm v=true", code=9).stdout)

    def test_an_export_follows_its_contexts(self) -> None:
        parts = [("my home", "1 year", 12.5), ("my home", "autogen", 97), ("lab", "b", 5), ("lab.b", "autogen", 6)]
        note = "a\n# CONTEXT-DATABASE:lab\nCREATE DATABASE c\n" + "x" * 30_000
        notes = "".join(f'note text="{note}" {number}\n' for number in range(200))
        self.save("export.gz", gzip.compress((export_file(*parts) + notes + "m v=7 1").encode()))
        for _ in range(2):
            self.command("import export.gz")
            found = [self.values(name) for name in ["my home/1 year", "my home", "lab", "lab.b"]]
            self.assertEqual(found, [[12.5], [97], [5], [6, 7]])

    def test_one_database_goes_to_db(self) -> None:
        self.load("-", export_file(("old", "month", 1)))
        self.assertEqual(self.values(self.db), [1])
        self.load("-", export_file(("old", "autogen", 2), ("old", "year", 3)))
        self.assertEqual([self.values(self.db), self.values(f"{self.db}/year")], [[2], [3]])

    def test_databases_are_never_merged(self) -> None:
        text = export_file((f"{self.db}1", "autogen", 1), (f"{self.db}2", "autogen", 2))
        for export in [text, text[text.index("# DML") :]]:
            self.assertIn("would merge", self.load("-", export, code=2).stderr)
            self.assertIn("meridian import", self.command(f"write --db {self.db}", export, code=3).stderr)
        self.command("import -", text + export_file(("no?name", "autogen", 3)), code=3)
        self.assertEqual(self.databases(), {})
        self.assertIn(f'"{self.db}2/autogen" left out', self.command(f"import - --db {self.db}1", text).stderr)
        self.assertEqual((list(self.databases()), self.values(f"{self.db}1")), ([f"{self.db}1"], [1]))

    def test_rows_beyond_the_retention_are_named(self) -> None:
        text = f"CREATE DATABASE {self.db} WITH DURATION 3d NAME short\nDROP DATABASE {self.db}\n"
        text += f"# CONTEXT-DATABASE:{self.db}\nm v=1 1\nm v=2 {time.time_ns()}\n"
        summary = self.command("import -", text, code=9).stdout
        self.assertRegex(summary, "line 2: .*not executed.*\n  line 4: .*retention")
        self.assertEqual((self.databases(), self.values(f"{self.db}/short")), ({self.db: "3d"}, [2]))

    def save(self, name: str, content: str | bytes) -> None:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)

    def load(self, arguments: str, stdin: str = "", code: int = 0) -> subprocess.CompletedProcess[str]:
        return self.command(f"import {arguments} --db {self.db}", stdin, code)

    def command(self, line: str, stdin: str = "", code: int = 0) -> subprocess.CompletedProcess[str]:
        words = [os.path.abspath(self.cluster.binary), *line.split(), "--server", self.server]
        env = {"TMPDIR": str(self.folder)}
        done = subprocess.run(
            words, input=stdin, cwd=self.folder, env=env, capture_output=True, text=True, timeout=120, check=False
        )
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done

    def values(self, database: str, column: str = "v") -> list[float | str]:
        lines = self.cluster.meridian("query", "m", "--db", database, "--format", "json").splitlines()
        return sorted(json.loads(line)[column] for line in lines)

    def databases(self) -> dict[str, str | None]:
        """Returns the retention of each database of this test."""
        records = map(json.loads, self.cluster.meridian("db", "list", "--json").splitlines())
        return {record["name"]: record["retention"] for record in records if record["name"].startswith(self.db)}
