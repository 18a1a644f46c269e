"""InfluxDB's own clients and a sender that behaves as Telegraf does, against nodes whose disk is full for 15 seconds.

No point may be lost: every answer is one at which the sender tries again. Mounts a file system in memory for the nodes, so it runs
in a mount namespace of its own; starts processes of its own. Needs MERIDIAN_BIN (the binary) and, for the client in JavaScript, NODE_PATH.
"""

import json
import os
import random
import shutil
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.request

from cluster import Cluster
from influxdb_client import InfluxDBClient, Point, WriteOptions
from telegraf_like import Sender

BUCKET = "full"
FULL_SECONDS, WRITE_SECONDS, GIVE_UP_SECONDS = 15, 18, 150
DISK = "640m"
BASE = 1_760_000_000 * 10**9


class FullDisk(unittest.TestCase):
    def setUp(self):
        self.folder = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK}", "tmpfs", self.folder], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.folder], check=True)
        self.cluster = Cluster(self.folder)
        self.addCleanup(self.cluster.stop)
        self.url = f"http://{self.cluster.http}"

    def fill(self):
        """Takes all space that is left, again and again."""
        with open(os.path.join(self.folder, "ballast"), "ab", buffering=0) as ballast:
            while not self.has_space.is_set():
                for size in (1 << 20, 1 << 12):
                    try:
                        while ballast.write(bytes(size)) == size:
                            pass
                    except OSError:
                        pass
                time.sleep(0.02)

    def use_up_the_log(self):
        """Writes until the space is gone that the log has set aside; what was under way then has no certain outcome."""
        serial, deadline = 0, time.monotonic() + 60
        while time.monotonic() < deadline:
            lines = [f'noise,host=h{n} text="{random.randbytes(8_000).hex()}" {BASE + serial + n}' for n in range(64)]
            serial += len(lines)
            request = urllib.request.Request(f"{self.url}/api/v2/write?bucket={BUCKET}", data="\n".join(lines).encode())
            try:
                with urllib.request.urlopen(request, timeout=10):
                    pass
            except urllib.error.HTTPError as error:
                said = f"{error.code} {error.read().decode()}"
                print(f"  a full disk: {said}")
                if error.code == 429:
                    return
        self.fail("no write was refused")

    def write_python(self, measurement):
        """The batching client with its defaults, but for a shorter interval between batches."""
        with (InfluxDBClient(url=self.url, token="unused", org="unused") as client,
              client.write_api(write_options=WriteOptions(flush_interval=1_000)) as api):
            for serial in range(WRITE_SECONDS * 10):
                api.write(bucket=BUCKET, record=Point(measurement).field("serial", serial).time(BASE + serial * 10**6))
                time.sleep(0.1)

    def write_javascript(self, measurement):
        script = os.path.join(os.path.dirname(__file__), "write.js")
        command = ["node", script, self.url, BUCKET, measurement, str(WRITE_SECONDS)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=WRITE_SECONDS + GIVE_UP_SECONDS, check=False)
        print(f"  javascript: {done.stdout.strip()} {done.stderr.strip()[-500:]}")

    def write_telegraf(self, dialect, query, measurement):
        sender = Sender(f"{self.url}/{query}={BUCKET}", dialect)
        deadline = time.monotonic() + WRITE_SECONDS + GIVE_UP_SECONDS
        for second in range(WRITE_SECONDS):
            serials = range(second * 10, second * 10 + 10)
            sender.send_all([f"{measurement} serial={n}i {BASE + n * 10**6}" for n in serials], deadline)
            time.sleep(1)

    def test_no_point_is_lost(self):
        self.has_space = threading.Event()
        filling = threading.Thread(target=self.fill, daemon=True)
        filling.start()
        self.use_up_the_log()
        senders = {
            "python": self.write_python,
            "telegraf1": lambda name: self.write_telegraf("v1", "write?db", name),
            "telegraf2": lambda name: self.write_telegraf("v2", "api/v2/write?bucket", name),
            "javascript": self.write_javascript,
        }
        threads = [threading.Thread(target=write, args=(name,)) for name, write in senders.items()]
        for thread in threads:
            thread.start()
        time.sleep(FULL_SECONDS)
        self.has_space.set()
        filling.join()
        os.remove(os.path.join(self.folder, "ballast"))
        for thread in threads:
            thread.join()
        self.cluster.check_alive()
        for name in senders:
            rows = self.cluster.meridian("query", name, "--db", BUCKET, "--format", "json").splitlines()
            self.assertEqual([json.loads(row)["serial"] for row in rows], list(range(WRITE_SECONDS * 10)), name)


if __name__ == "__main__":
    random.seed(int(os.environ.get("MERIDIAN_TEST_SEED", "1")))
    unittest.main()
