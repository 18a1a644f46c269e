"""An InfluxDB 1 on loopback, which reports nothing to its makers."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from influx_http import post, unused_address
from secured import wait_until

CONFIG = """
reporting-disabled = true
bind-address = "{rpc}"
[meta]
dir = "meta"
[data]
dir = "data"
wal-dir = "wal"
query-log-enabled = false
[monitor]
store-enabled = false
[http]
bind-address = "{http}"
"""


@contextmanager
def influx_server(folder: Path, *http_settings: str) -> Iterator[str]:
    """Runs the server with `data`, `wal` and `log` in this folder, and returns its URL."""
    folder.mkdir(exist_ok=True)
    http = unused_address()
    (folder / "conf").write_text(CONFIG.format(rpc=unused_address(), http=http) + "\n".join(http_settings))
    command = ["influxd", "-config", "conf"]
    with (folder / "log").open("w") as log, subprocess.Popen(command, cwd=folder, stdout=log, stderr=log) as server:
        try:
            wait_until(lambda: answers_ping(f"http://{http}"), "InfluxDB answers")
            yield f"http://{http}"
        finally:
            server.kill()


def answers_ping(url: str) -> bool:
    try:
        return post(f"{url}/ping", "", "GET")[0] == 204
    except OSError:
        return False
