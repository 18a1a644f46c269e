"""A stack for InfluxDB 2 with only its image changed: its client writes, and the row outlives the container."""

from __future__ import annotations

import os
import time

from compose_stack import Stack, check_free, request, until
from influxdb_client import InfluxDBClient, Point
from influxdb_client.client.write_api import SYNCHRONOUS
from podman import IMAGE, ROOT, Podman

URL = "http://127.0.0.1:8086"


def main() -> None:
    check_free(8086)
    with Podman() as podman:
        podman.build_image()
        stack = Stack(podman, ROOT / "deploy/test/influxdb/compose.yaml")
        for attempt in ("first", "second"):
            start = time.monotonic()
            stack("up", "--detach", "--no-build")
            until("it is ready", 30, lambda: request(f"{URL}/ready")[0] == 200)
            print(f"ok: {attempt} start: ready after {time.monotonic() - start:.1f} s")
            with InfluxDBClient(url=URL, token="admin-token", org="myorg") as client:
                until("the client finds it", 30, client.ping)
                point = Point("weather").tag("start", attempt).field("degrees", 21.5)
                client.write_api(write_options=SYNCHRONOUS).write(bucket="mybucket", record=point)
            query = ["query", "weather", "--db", "mybucket", "--format", "csv"]
            found = podman.run("exec", "influxdb", "/meridian", *query)
            expected = ["first"] if attempt == "first" else ["first", "second"]
            assert all(name in found for name in expected), f"{attempt} start: {found}"
            print(f"ok: {attempt} start: {len(expected)} of {len(expected)} rows are there")
            stack("down", "--timeout", "60")
        check_used_volume(podman)


def check_used_volume(podman: Podman) -> None:
    """A volume that InfluxDB has used works under InfluxDB's user, and the image's own user is told so."""
    volume = podman.scratch / "used"
    volume.mkdir(mode=0o700)
    (volume / "influxd.bolt").write_text("InfluxDB")
    os.chown(volume, 1000, 1000)
    options = ["--network=none", f"--volume={volume}:/var/lib/influxdb2"]
    options += ["--env=DOCKER_INFLUXDB_INIT_MODE=setup", "--env=DOCKER_INFLUXDB_INIT_BUCKET=mybucket", IMAGE]
    refused = podman.try_run("run", "--rm", *options, timeout=60)
    podman.run("run", "--detach", "--name=used", "--user=1000:1000", *options)
    until("it is healthy", 60, lambda: podman.try_run("healthcheck", "run", "used").returncode == 0)
    podman.run("exec", "used", "/meridian", "smoke")
    assert (volume / "meridian").is_dir() and (volume / "influxd.bolt").read_text() == "InfluxDB"
    print("ok: as user 1000 it keeps its data beside InfluxDB's files")
    assert refused.returncode and 'user: "1000:1000"' in refused.stderr and "--data" not in refused.stderr, refused.stderr
    print("ok: as its own user it names the owner of the volume")


if __name__ == "__main__":
    main()
