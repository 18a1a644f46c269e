"""An InfluxDB 1 on loopback, which reports nothing to its makers."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.http_client import post
from harness.ports import unused_address
from harness.processes import running

CONFIG = """
reporting-disabled = true
bind-address = "{rpc}"
[meta]
dir = "meta"
[data]
dir = "data"
wal-dir = "wal"
index-version = "{index}"
query-log-enabled = false
[monitor]
store-enabled = false
[http]
bind-address = "{http}"
"""


@contextmanager
def influx_server(folder: Path, *http_settings: str, index: str = "inmem") -> Iterator[str]:
    """Runs the server with `data`, `wal` and `log` in this folder, and returns its URL."""
    folder.mkdir(exist_ok=True)
    http = unused_address()
    config = CONFIG.format(rpc=unused_address(), http=http, index=index)
    (folder / "conf").write_text(config + "\n".join(http_settings))
    with running(["influxd", "-config", "conf"], folder / "log", lambda: answers_ping(f"http://{http}")):
        yield f"http://{http}"


def answers_ping(url: str) -> bool:
    try:
        return post(f"{url}/ping", "", "GET")[0] == 204
    except OSError:
        return False
