"""`POST /api/import` stores what `meridian import` stores, with the uploader's rights, and survives bad files."""

import contextlib
import gzip
import io
import json
import signal
import zipfile
from datetime import UTC, datetime

import pytest
import requests

from harness.backups import BackupCase
from harness.processes import wait_until

METER = "Datum;Zähler;kWh\r\n13.01.2026 00:00;a;1,5\r\n13.01.2026 00:00;b;2,5\r\n14.01.2026 00:00;a;3\r\n"


def zipped(name, content):
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as writer:
        writer.writestr(name, content)
    return archive.getvalue()


class Uploads(BackupCase):
    def setUp(self):
        super().setUp()
        self.server = self.cluster(secure=True)
        self.server.expect("db create a")
        self.session = self.enterContext(requests.Session())
        self.session.trust_env = False
        self.session.verify = str(self.server.ca_cert)

    def post(self, content, token="root", stream=False, **options):
        url, secret = f"https://{self.server.routers['r1'][0]}/api/import", self.server.secrets[token]
        headers = {"authorization": f"Bearer {secret}"}
        return self.session.post(
            url, content, params={"db": "a"} | options, headers=headers, timeout=120, stream=stream
        )

    def upload(self, content, token="root", **options):
        """Returns the last event of each kind."""
        response = self.post(content, token, **options)
        self.assertEqual(response.status_code, 200, response.text)
        return {kind: value for line in response.text.splitlines() for kind, value in json.loads(line).items()}

    def rows(self, database):
        return self.server.execute("SELECT * FROM /.*/ GROUP BY *", database)

    def test_each_format_gives_the_rows_of_the_command(self):
        self.server.expect("db create b")
        files = {
            "windows.csv": METER.encode("cp1252"),
            "wide.csv": METER.encode("utf-16"),
            "packed.csv.gz": gzip.compress(METER.encode()),
            "archive.zip": zipped("inner.csv", METER),
            "lines.lp": b"lines,site=a v=9007199254740993i 1700000000000000000\n",
            "objects.json": b'[{"time": "2026-01-01T00:00:00Z", "v": true}]',
        }
        for name, content in files.items():
            (self.server.folder / name).write_bytes(content)
            self.server.expect(f"import {name} --db b")
            self.assertIn("done", self.upload(content, name=name), name)
        self.server.expect("export --db b --measurement windows --format parquet --file columns.parquet")
        self.server.expect("import columns.parquet --db b")
        self.assertIn(
            "done", self.upload((self.server.folder / "columns.parquet").read_bytes(), name="columns.parquet")
        )
        self.assertGreater(len(self.rows("a")), len(files))
        self.assertEqual(self.rows("a"), self.rows("b"))

    def test_a_doubt_stores_nothing_and_has_options_that_work(self):
        content = b"date,v\n03/04/2025,1\n05/06/2025,2\n"
        events = self.upload(content)
        self.assertEqual((events["error"]["exit_code"], self.rows("a")), (3, []))
        [option] = events["choices"][0]
        self.assertEqual([outcome["counts"]["rows"] for outcome in events["outcomes"]], [2, 2])
        options = {option["name"]: option["value"]}
        self.assertEqual(self.upload(content, dry_run="true", **options)["preview"]["lines"], 2)
        self.assertEqual(self.rows("a"), [])
        self.assertEqual(self.upload(content, **options)["summary"]["points"], 2)

    def test_a_preview_rejects_the_times_that_the_import_rejects(self):
        self.server.expect("db create week --retention 7d")
        content = f"time,v\n2020-01-01,1\n{datetime.now(UTC):%F},2\n2200-01-01,3\n".encode()
        preview = self.upload(content, db="week", dry_run="true")["preview"]
        self.assertEqual([line["line"] for line in preview["first_refused"]], [2, 4])
        self.assertEqual(self.upload(content, db="week")["summary"]["refused"], 2)

    def test_a_writer_reaches_only_its_database(self):
        self.server.expect("db create b")
        self.server.create_token("writer", "--write", "a")
        self.assertEqual(self.post(b"m v=1", "writer", db="b").status_code, 403)
        export = b"# DDL\nCREATE DATABASE c\n# DML\n# CONTEXT-DATABASE:b\nm v=1 1700000000000000000\n"
        self.upload(export, "writer")
        self.assertEqual((self.rows("b"), self.server.databases()), ([], ["a", "b"]))
        self.assertIn("done", self.upload(METER.encode(), "writer"))

    def test_options_name_no_file_and_no_server(self):
        for options in [{"name": "/etc/passwd"}, {"name": "-"}, {"state_file": "x"}, {"from_influxdb": "x"}]:
            self.assertEqual(self.post(b"m v=1", **options).status_code, 400, options)
        self.assertIn("--format", self.upload(b"m v=1", format="pdf")["error"]["message"])
        self.assertIn("done", self.upload(b"m v=1", name="--help"))

    def test_a_third_import_is_told_to_wait(self):
        # A stopped node keeps the first two from ending.
        self.server.processes["n1"].send_signal(signal.SIGSTOP)
        with contextlib.ExitStack() as running:
            for _ in range(2):
                running.enter_context(self.post(b"m v=1", stream=True))
            self.assertEqual(self.post(b"m v=1").status_code, 429)
            self.server.processes["n1"].send_signal(signal.SIGCONT)
        wait_until(lambda: self.post(b"m v=1").status_code == 200, "the closed imports have ended")

    @pytest.mark.slow
    def test_damaged_and_oversized_files_are_rejected_and_the_router_goes_on(self):
        self.assertIn("32 MiB", self.post(b"#" * (33 << 20)).text)
        bomb = zipped("large.csv", "time,v\n" + "2026-01-01,1\n" * 22_000_000)
        self.assertIn("256 MiB", self.upload(bomb, name="bomb.zip")["error"]["message"])
        for name, content in [("a.parquet", b"PAR1" + b"\xff" * 99 + b"PAR1"), ("a.xlsx", zipped("a", "b")[:-9])]:
            self.assertIn("error", self.upload(content, name=name), name)
        self.assertIn("done", self.upload(b"m v=1"))
