"""Backups in folders and in S3: under load, with kills, beside a prune, damaged, and in stores that refuse."""

import base64
import hashlib
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import xxhash

from harness.backups import BackupCase, kill_delays
from harness.http_client import send
from harness.intermediaries import BEHIND_PROXY, PROXY_PASSWORD, forward_proxy, openssl_certificate, tls_relay
from harness.processes import wait_until
from harness.s3_front import s3_error, s3_front
from harness.s3_server import s3_request, s3_server

pytestmark = [pytest.mark.slow, pytest.mark.tools("seaweedfs", "tinyproxy", "openssl")]

BUCKET = "s3://backups/meridian"


@contextmanager
def load(cluster):
    """Four clients each write the numbers from 0 on, over all shards. Returns how many each has had acknowledged."""
    counts = [0] * 4
    ended = threading.Event()

    def write(client):
        while not ended.is_set():
            number = counts[client]
            cluster.write("load", f"client{client},series=s{number % 16} number={number}i {number}")
            counts[client] += 1

    with ThreadPoolExecutor(len(counts)) as pool:
        clients = [pool.submit(write, client) for client in range(len(counts))]
        try:
            wait_until(lambda: min(counts) > 20, "all clients write")
            yield counts
        finally:
            ended.set()
            for client in clients:
                client.result()


def write_noise(cluster, megabytes):
    """Fills the database `noise` with one series that hardly compresses."""
    cluster.expect("db create noise")
    draw = random.Random(1)
    for batch in range(megabytes):
        lines = (f'm v="{draw.randbytes(5_000).hex()}" {batch * 200 + row}\n' for row in range(200))
        cluster.write("noise", "".join(lines))


def files_in(folder):
    return sorted(path for path in folder.rglob("*") if path.is_file())


def expire_locks(store):
    for lock in files_in(store / "locks"):
        os.utime(lock, (time.time() - 660,) * 2)


class UnderLoad(BackupCase):
    def test_a_folder(self):
        self.restore_three_nodes_into_one_and_five(self.store, {})

    def test_s3(self):
        self.restore_three_nodes_into_one_and_five(BUCKET, self.enterContext(s3_server(self.folder / "s3")))

    def restore_three_nodes_into_one_and_five(self, store, variables):
        source = self.cluster(3, shards=4)
        source.variables = variables
        source.fill()
        source.expect("db create load")
        with load(source) as counts:
            source.expect(f"backup create {store}")
            source.change(2)
            acknowledged = list(counts)
            source.expect(f"backup create {store}")
        saved = source.answers()
        source.change(3)
        changed = source.answers()
        source.stop()
        for nodes, flags in [(1, "--ignore-placement"), (5, "")]:
            target = self.cluster(nodes, shards=3)
            target.variables = variables
            target.expect(f"backup restore {store} {flags}")
            target.expect(f"backup restore {store} --db load --as load_copy")
            self.assert_answers(target, saved)
            for client, count in enumerate(acknowledged):
                [series] = target.execute(f"SELECT number FROM client{client}", "load")
                self.assertGreaterEqual(len(series["values"]), count)
                self.assertEqual([row for at, row in enumerate(series["values"]) if row != [at, at]], [])
                self.assertEqual(target.execute(f"SELECT number FROM client{client}", "load_copy"), [series])
            target.change(3)
            self.assert_answers(target, changed)
            target.crash_and_restart()
            self.assert_answers(target, changed)
            target.stop()


class Stores(BackupCase):
    def setUp(self):
        super().setUp()
        self.source = self.cluster()
        self.source.fill()

    def assert_all_restorable(self, store, answers):
        """`answers` has those of each backup by its id."""
        for backup in self.source.backup_ids(store):
            self.source.expect(f"backup verify {store} --id {backup}")
            self.source.expect(f"backup restore {store} --id {backup} --db plant --as copy")
            self.assert_answers(self.source, answers[backup], "copy")
            self.source.expect("db drop copy --yes")

    def test_a_second_backup_reuses_files_and_the_metric_has_its_time(self):
        source = self.source
        self.assertEqual(self.last_backup_time(), 0)
        write_noise(source, 1)
        source.expect(f"backup create {self.store}")
        began = int(time.time())
        source.expect(f"backup create {self.store}")
        second = source.listed(f"backup list {self.store}")[1]
        self.assertLessEqual({"noise", "plant"}, set(second["databases"]))
        self.assertLess(second["new_bytes"], second["bytes"] / 10)
        wait_until(lambda: began <= self.last_backup_time() <= time.time(), "the metric is set", 10)

    def last_backup_time(self):
        page = send(self.source.nodes["n1"][2], None, ("GET", "/metrics", ""), {}).text
        return float(page.partition("\nmeridian_last_backup_timestamp_seconds ")[2].split()[0])

    def test_killed_backups_leave_every_listed_one_restorable(self):
        source = self.source
        answers = {source.expect(f"backup create {self.store}"): source.answers()}
        for version, seconds in enumerate(kill_delays(1.3), 2):
            source.change(version)
            done = source.run_for(seconds, f"backup create {self.store}")
            answers = dict.fromkeys(source.backup_ids(self.store), source.answers()) | answers
            if done.returncode != -signal.SIGKILL:
                break
        self.assertEqual(done.returncode, 0, done)
        expire_locks(self.store)
        source.expect(f"backup prune {self.store} --keep 1d")
        self.assertCountEqual(source.backup_ids(self.store), answers)
        self.assert_all_restorable(self.store, answers)

    def test_killed_prunes_leave_every_listed_backup_restorable(self):
        source = self.source
        answers = {}
        for version in range(2, 5):
            source.change(version)
            newest = source.expect(f"backup create {self.store}")
            answers[newest] = source.answers()
        for seconds in kill_delays(1.1):
            before = files_in(self.store)
            done = source.run_for(seconds, f"backup prune {self.store} --keep-last 1")
            if not all(file.exists() for file in before):
                self.assert_all_restorable(self.store, answers)
            if done.returncode != -signal.SIGKILL:
                break
        self.assertEqual(done.returncode, 0, done)
        self.assertEqual(source.backup_ids(self.store), [newest])

    def test_a_prune_backs_off_during_a_backup(self):
        source = self.source
        source.expect(f"backup create {self.store}")
        write_noise(source, 8)
        before = len(files_in(self.store / "files"))
        backup = self.enterContext(source.spawn(f"backup create {self.store}"))
        self.addCleanup(backup.kill)
        while len(files_in(self.store / "files")) == before:
            self.assertIsNone(backup.poll())
        backup.send_signal(signal.SIGSTOP)
        source.expect(f"backup prune {self.store} --keep-last 1", "E0040", code=6)
        backup.send_signal(signal.SIGCONT)
        self.assertEqual(backup.wait(60), 0, backup.stderr.read())
        self.assert_all_restorable(self.store, dict.fromkeys(source.backup_ids(self.store), source.answers()))

    def test_a_lock_from_the_future_has_expired(self):
        self.source.expect(f"backup create {self.store}")
        lock = self.store / "locks/backup-0123456789abcdef"
        lock.touch()
        os.utime(lock, (time.time() + 365 * 86_400,) * 2)
        self.source.expect(f"backup prune {self.store} --keep-last 1")
        self.assertFalse(lock.exists())

    def test_a_prune_keeps_the_newest_backup_and_foreign_files(self):
        source = self.source
        source.expect(f"backup create {self.store}")
        source.change(2)
        newest = source.expect(f"backup create {self.store}")
        [files] = (self.store / "files").iterdir()
        folders = [self.store, files, files.parent, self.store / "backups", self.store / "locks"]
        foreign = [folder / "notes.txt" for folder in folders]
        for file in foreign:
            file.write_text("not ours")
            os.utime(file, (0, 0))
        before = files_in(self.store)
        source.expect(f"backup prune {self.store}", "--keep", code=2)
        source.expect(f"backup prune {self.store} --keep 1ms --dry-run")
        self.assertEqual(files_in(self.store), before)
        source.expect(f"backup prune {self.store} --keep 1ms")
        self.assertLess(len(files_in(self.store)), len(before) - 1)
        self.assertLessEqual(set(foreign), set(files_in(self.store)))
        self.assertEqual(source.backup_ids(self.store), [newest])
        self.assert_all_restorable(self.store, {newest: source.answers()})

    def test_damage_is_named_and_leaves_no_database(self):
        backup = self.source.expect(f"backup create {self.store}")
        target = self.cluster()
        files = sorted(files_in(self.store / "files"), key=lambda file: file.stat().st_size)
        for file in [files[-1], self.store / "backups" / backup]:
            good = file.read_bytes()
            flipped = bytearray(good)
            flipped[len(good) // 2] ^= 1
            for bad in (flipped, good[: len(good) // 2]):
                file.write_bytes(bad)
                self.assert_damaged(target, file.name)
            file.write_bytes(good)
        aside = files[-1].rename(self.folder / "aside")
        self.assert_damaged(target, files[-1].name)
        aside.rename(files[-1])
        target.expect(f"backup restore {self.store}")
        self.assert_answers(target, self.source.answers())
        shutil.rmtree(self.store / "files")
        target.expect(f"backup verify {self.store}", *(file.name for file in files), code=1)

    def assert_damaged(self, target, text):
        for command in ("verify", "restore", "restore --db plant"):
            target.expect(f"backup {command} {self.store}", "E0038", text, code=1)
            self.assertEqual(target.databases(), [])

    def test_an_index_names_no_file_outside_its_shard(self):
        index = self.store / "backups" / self.source.expect(f"backup create {self.store}")
        text = index.read_text()
        good = text.partition("\n")[2]
        bad = re.sub(r'"[^"]+\.block"', '"../escaped.block"', good, count=1)
        checksums = [xxhash.xxh3_128_hexdigest(body.encode()) for body in (good, bad)]
        index.write_text(text.replace(good, bad).replace(*checksums))
        self.assert_damaged(self.cluster(), "../")
        self.assertEqual(list(self.folder.rglob("escaped*")), [])

    @pytest.mark.mounts
    def test_a_full_disk_is_named_and_harms_no_backup(self):
        source = self.source
        self.store.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", self.store], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.store], check=True)
        first = source.expect(f"backup create {self.store}")
        write_noise(source, 2)
        source.expect(f"backup create {self.store}", "E0039", "space", code=1)
        source.expect(f"backup prune {self.store} --keep-last 1")
        self.assertEqual(source.backup_ids(self.store), [first])
        self.assert_all_restorable(self.store, {first: source.answers()})

        source.expect("backup create roomy")
        source.expect(f"backup restore roomy --db noise --as copy --scratch {self.store}", "E0039", "space", code=1)
        self.assertNotIn("copy", source.databases())

    @pytest.mark.mounts
    def test_a_restore_that_would_fill_a_disk_is_refused_at_its_start(self):
        write_noise(self.source, 12)
        self.source.expect(f"backup create {self.store}")
        target = self.unstarted(1)
        disk = target.folder / "n1-data"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", disk], check=True)
        target.launch()
        target.expect(f"backup restore {self.store} --dry-run", "MiB on a node")
        # More than the backup's size stays free, but a node needs some of that to take writes.
        (disk / "ballast").write_bytes(bytes(shutil.disk_usage(disk).free - (14 << 20)))
        dry_run = f"backup restore {self.store} --dry-run"
        wait_until(lambda: target.run_for(30, dry_run).returncode != 0, "the node has measured its disk again")
        for flags in ("", "--dry-run", "--db noise", "--db noise --dry-run"):
            target.expect(f"backup restore {self.store} {flags}", "the restore needs about", "has room for", code=7)
        target.expect(f"backup restore {self.store} --db plant")
        target.change(2)

    def test_a_replica_in_which_a_backup_finds_damage_is_rebuilt(self):
        cluster = self.cluster(3, shards=1)
        write_noise(cluster, 1)
        cluster.expect(f"backup create {self.store}")
        [block] = cluster.folder.glob("n?-data/**/*.block")
        node = block.relative_to(cluster.folder).parts[0].removesuffix("-data")
        with block.open("r+b") as file:
            file.seek(block.stat().st_size // 2)
            file.write(b"not what was written")
        damaged = block.read_bytes()
        shutil.rmtree(self.store / "files")
        cluster.expect(f"backup create {self.store}", "does not match its hash")
        cluster.expect(f"backup verify {self.store}")
        self.assertIn("a backup has found that", (cluster.folder / f"{node}.log").read_text())
        wait_until(lambda: not block.exists() or block.read_bytes() != damaged, "the damaged block is gone")
        cluster.wait_healthy()

    def test_late_answers_are_not_taken_for_a_lost_majority(self):
        cluster = self.cluster(3)
        for name in ("n1", "n2"):
            cluster.processes[name].send_signal(signal.SIGSTOP)
        done = cluster.run_for(90, f"backup create {self.store} --timeout 5s")
        self.assertEqual(done.returncode, 6, done)
        self.assertIn("did not answer in time", done.stderr)
        self.assertNotIn("--from-survivors", done.stderr)
        cluster.kill("n1", "n2")
        cluster.expect(
            f"backup create {self.store} --timeout 5s", "no leader with a quorum", "--from-survivors", code=6
        )

    def test_s3_takes_large_files_keeps_foreign_ones_and_explains_refusals(self):
        source = self.source
        source.variables = self.enterContext(s3_server(self.folder / "s3"))
        for command in ("create", "list", "verify", "restore", "prune --keep-last 1"):
            for key in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
                source.expect(f"backup {command} {BUCKET}", "E0041", code=5, **{key: "wrong"})
            source.expect(f"backup {command} s3://absent/meridian", "E0037", "s3://absent", code=4)
        foreign = f"{source.variables['AWS_ENDPOINT_URL']}/backups/meridian/files/notes.txt"
        self.assertTrue(s3_request("PUT", foreign))
        source.expect(f"backup create {BUCKET}")
        write_noise(source, 20)
        newest = source.expect(f"backup create {BUCKET}")
        source.expect(f"backup prune {BUCKET} --keep-last 1")
        self.assertEqual(source.backup_ids(BUCKET), [newest])
        self.assertTrue(s3_request("GET", foreign))
        source.expect(f"backup restore {BUCKET} --db noise --as copy")
        question = "SELECT count(v), last(v) FROM m"
        self.assertEqual(source.execute(question, "copy"), source.execute(question, "noise"))


class OtherS3Stores(BackupCase):
    """SeaweedFS behind proxies and TLS, and with the rules and faults of other stores."""

    def setUp(self):
        super().setUp()
        self.source = self.cluster()
        self.source.variables = self.enterContext(s3_server(self.folder / "s3", f"-s3.domainName={BEHIND_PROXY}"))
        self.endpoint = self.source.variables["AWS_ENDPOINT_URL"]
        self.address = self.endpoint.removeprefix("http://")
        self.requests = []

    def put_before_the_store(self, respond):
        def record_and_respond(request):
            self.requests.append(request)
            return respond(request)

        self.source.variables["AWS_ENDPOINT_URL"] = self.enterContext(s3_front(self.endpoint, record_and_respond))

    def assert_backs_up(self, **variables):
        """Makes a backup with these variables, and reads it without them."""
        backup = self.source.expect(f"backup create {BUCKET}", **variables)
        self.source.expect(f"backup verify {BUCKET} --id {backup}", AWS_ENDPOINT_URL=self.endpoint)

    def test_object_lock_demands_a_checksum_of_each_upload(self):
        def respond(request):
            digest = base64.b64encode(hashlib.sha256(request.body).digest()).decode()
            is_refused = request.method == "PUT" and request.headers.get("x-amz-checksum-sha256") != digest
            return s3_error(400, "InvalidRequest") if is_refused else request.forward()

        self.put_before_the_store(respond)
        write_noise(self.source, 12)
        self.assert_backs_up()
        self.assertTrue(any("partNumber=" in request.target for request in self.requests))
        self.source.expect(
            f"backup create {BUCKET}", "InvalidRequest", code=1, AWS_REQUEST_CHECKSUM_CALCULATION="when_required"
        )

    def test_a_store_that_refuses_checksums_gets_none(self):
        def has_checksum(request):
            return any(name.startswith("x-amz-checksum-") for name in request.headers)

        self.put_before_the_store(lambda one: s3_error(400, "InvalidArgument") if has_checksum(one) else one.forward())
        write_noise(self.source, 12)
        self.assert_backs_up()
        self.assertEqual(sum(map(has_checksum, self.requests)), 1)

    def test_the_answer_that_completes_an_upload_is_lost(self):
        completed = set()

        def respond(request):
            if request.method != "POST" or "uploadId=" not in request.target:
                return request.forward()
            if request.target in completed:
                return s3_error(404, "NoSuchUpload")
            completed.add(request.target)
            request.forward()
            return None

        self.put_before_the_store(respond)
        write_noise(self.source, 12)
        self.assert_backs_up()
        self.assertTrue(completed)

    def test_a_store_without_conditional_writes_is_named_before_any_upload(self):
        self.put_before_the_store(
            lambda one: s3_error(501, "NotImplemented") if "if-none-match" in one.headers else one.forward()
        )
        self.source.expect(f"backup create {BUCKET}", "conditional writes (If-None-Match)", code=1)
        self.assertEqual([one.target for one in self.requests if "/files/" in one.target], [])
        self.source.expect(f"backup prune {BUCKET} --keep-last 1")

    def test_a_file_in_glacier_is_no_matter_of_credentials(self):
        self.assert_backs_up()
        self.put_before_the_store(
            lambda one: s3_error(403, "InvalidObjectState") if "/files/" in one.target else one.forward()
        )
        self.source.expect(f"backup verify {BUCKET}", "E0039", "Glacier", code=1)

    def test_a_bucket_in_the_host_name(self):
        port = self.address.partition(":")[2]
        proxy = self.enterContext(forward_proxy(self.folder / "proxy"))
        style = {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "true", "http_proxy": proxy.url}
        for host in (BEHIND_PROXY, f"backups.{BEHIND_PROXY}", "127.0.0.1"):
            self.assert_backs_up(AWS_ENDPOINT_URL=f"http://{host}:{port}", **style)

    def test_proxies_and_a_self_signed_certificate(self):
        source, proxy = self.source, self.enterContext(forward_proxy(self.folder / "proxy"))
        certs = openssl_certificate(self.folder / "store", "store", "-addext", f"subjectAltName=DNS:{BEHIND_PROXY}")
        plain = {"AWS_ENDPOINT_URL": self.endpoint.replace("127.0.0.1", BEHIND_PROXY)}
        secure = {
            "AWS_ENDPOINT_URL": f"https://{BEHIND_PROXY}:{self.enterContext(tls_relay(self.address, certs))}",
            "AWS_CA_BUNDLE": str(certs / "tls.crt"),
        }
        write_noise(source, 12)
        self.assert_backs_up(HTTPS_PROXY=proxy.url, HTTP_PROXY="unused:1:1", **secure)
        self.assert_backs_up(all_proxy=proxy.url, **plain)
        for store in (plain, secure):
            source.expect(f"backup verify {BUCKET}", ALL_PROXY=proxy.url, **store)
            source.expect(f"backup list {BUCKET}", "407", "ALL_PROXY", code=3, ALL_PROXY=proxy.address, **store)
        wrong = source.run_for(60, f"backup list {BUCKET}", https_proxy=proxy.url.replace("meridian", "x"), **secure)
        self.assertIn("valid user and password", wrong.stderr)
        self.assertNotIn(PROXY_PASSWORD, wrong.stderr)

        own = openssl_certificate(self.folder / "own", "localhost")
        url = f"https://meridian:{PROXY_PASSWORD}@localhost:{self.enterContext(tls_relay(proxy.address, own))}"
        listing, secure = f"backup list {BUCKET}", secure | {"HTTPS_PROXY": url}
        source.expect(listing, "the proxy's CA", code=3, SSL_CERT_FILE=secure["AWS_CA_BUNDLE"], **secure)
        source.expect(listing, SSL_CERT_FILE=str(own / "tls.crt"), **secure)

    def test_a_store_is_overloaded_for_75_seconds(self):
        began = []

        def respond(request):
            if "/files/" in request.target and not began:
                began.append(time.monotonic())
            return s3_error(503, "SlowDown") if began and time.monotonic() < began[0] + 75 else request.forward()

        self.put_before_the_store(respond)
        write_noise(self.source, 12)
        done = self.source.run_for(300, f"backup create {BUCKET}")
        self.assertEqual(done.returncode, 0, done)
        self.source.expect(f"backup verify {BUCKET}")
