"""A SeaweedFS on loopback, with keys and the bucket `backups`."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.ports import unused_address
from harness.processes import running, wait_until

# Actions by the id of a key. Commands are no admin, for whom this server would create a missing bucket.
KEYS = {"owner": ["Admin"], "meridian": ["Read", "Write", "List"]}
SECRET = "test-secret"
PARTS = ("master", "volume", "filer", "s3")


@contextmanager
def s3_server(folder: Path, *options: str) -> Iterator[dict[str, str]]:
    """Runs the server in a new folder, and returns the variables by which commands reach it."""
    folder.mkdir()
    identities = [
        {"name": key, "credentials": [{"accessKey": key, "secretKey": SECRET}], "actions": actions}
        for key, actions in KEYS.items()
    ]
    (folder / "s3.json").write_text(json.dumps({"identities": identities}))
    flags = [f"{part}.{port}" for part in PARTS for port in ("port", "port.grpc")]
    ports = {flag: unused_address().partition(":")[2] for flag in flags}
    command = ["weed", "server", "-s3", "-ip=127.0.0.1", "-master.telemetry=false", "-dir=.", "-s3.config=s3.json"]
    command += ["-s3.port.iceberg=0", "-volume.max=100", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
    command += [f"-{flag}={port}" for flag, port in ports.items()] + list(options)
    endpoint = f"http://127.0.0.1:{ports['s3.port']}"
    try:
        with running(command, folder / "log", lambda: s3_request("PUT", f"{endpoint}/backups")):
            warm_up(f"{endpoint}/backups/warm-up")
            yield {
                "AWS_ENDPOINT_URL": endpoint,
                "AWS_REGION": "us-east-1",
                "AWS_ACCESS_KEY_ID": "meridian",
                "AWS_SECRET_ACCESS_KEY": SECRET,
            }
    finally:
        # No flag moves these sockets into the folder.
        for part in PARTS:
            Path(f"/tmp/seaweedfs-{part}-grpc-{ports[f'{part}.port.grpc']}.sock").unlink(missing_ok=True)


def warm_up(url: str) -> None:
    """A new server may hold back its second write for 19 seconds, which is longer than the cold tier retries."""
    upload = ["--data", "content", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    for _ in range(2):
        wait_until(lambda: signed_curl("PUT", url, *upload).returncode == 0, "SeaweedFS stores an object")
    wait_until(lambda: s3_request("DELETE", url), "SeaweedFS deletes an object")


def s3_request(method: str, url: str) -> bool:
    """Sends a signed request without a body. Returns true if it succeeds."""
    return signed_curl(method, url).returncode == 0


def s3_download(url: str) -> bytes | None:
    """Returns the content of an object, if it can be read."""
    done = signed_curl("GET", url)
    return done.stdout if done.returncode == 0 else None


def signed_curl(method: str, url: str, *options: str) -> subprocess.CompletedProcess[bytes]:
    command = ["curl", "--fail", "--max-time", "20", "--noproxy", "*", "--request", method, url, *options]
    command += ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"owner:{SECRET}"]
    return subprocess.run(command, capture_output=True, check=False)
