"""`meridian dev` as a guest: it ends with its terminal, and its demo does not grow forever."""

import os
import shlex
import signal
import subprocess
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from harness.dev import dev_server
from harness.http_client import is_ready
from harness.ports import unused_address
from harness.processes import clean_environment, wait_until
from harness.settings import BINARY

SMALL = ["--regions=a", "--shards=1"]
# Longer than the server waits for its terminal to go.
SURVIVAL_SECONDS = 3


def is_running(pid):
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")")[-1].split()[0] != "Z"
    return False


@contextmanager
def typed_into_bash(folder, line):
    """Yields the terminal, the id of the server and its address. In the line, {} stands for the server's command."""
    address, pid_file = unused_address(), folder / "pid"
    dev = shlex.join([str(BINARY), "dev", "--data=data", f"--http={address}", f"--grpc={unused_address()}", *SMALL])
    (folder / "dev.sh").write_text(f"echo $$ >pid && exec {dev}")
    keyboard, terminal = os.openpty()
    bash = subprocess.Popen(
        ["setsid", "--ctty", "--wait", "env", "--default-signal=HUP", "bash", "--norc", "+o", "history"],
        cwd=folder,
        env=clean_environment(),
        **dict.fromkeys(["stdin", "stdout", "stderr"], terminal),
    )
    os.close(terminal)
    os.set_blocking(keyboard, False)
    shown, redirected = bytearray(), folder / "nohup.out"

    def has_printed_banner():
        shown.extend(window.read() or b"")
        return b"Ctrl-C" in shown or (redirected.exists() and b"Ctrl-C" in redirected.read_bytes())

    with open(keyboard, "r+b", buffering=0) as window:
        window.write(f"{line.format('sh dev.sh')}\n".encode())
        try:
            wait_until(has_printed_banner, "dev is ready")
            yield window, int(pid_file.read_text()), address
        finally:
            if pid_file.exists() and is_running(pid := int(pid_file.read_text())):
                os.kill(pid, signal.SIGKILL)
    bash.wait(30)


@pytest.mark.parametrize("line", ["{}", "exec {}", "{} 2>&1 | cat"])
def test_it_ends_with_its_terminal_and_not_with_sighup_alone(tmp_path, line):
    with typed_into_bash(tmp_path, line) as (window, pid, address):
        os.kill(pid, signal.SIGHUP)
        time.sleep(SURVIVAL_SECONDS)
        assert is_ready(address)
        window.close()
        wait_until(lambda: not is_running(pid), "dev has ended")


@pytest.mark.parametrize("line", ["{} &", "nohup {}", "trap '' HUP; {}", "sh -c '{} & wait'"])
def test_in_the_background_it_outlives_its_terminal(tmp_path, line):
    with typed_into_bash(tmp_path, line) as (window, pid, address):
        window.close()
        os.kill(pid, signal.SIGHUP)
        time.sleep(SURVIVAL_SECONDS)
        assert is_ready(address)


def test_the_demo_deletes_only_its_own_old_readings(tmp_path):
    day = 86_400
    rows = [("toronto", "sensor-100", 3 * day), ("toronto", "mine", 3 * day), ("berlin", "sensor-001", 3 * day // 2)]
    lines = [f"sensors,city={city},device={name} mark=1 {int(time.time()) - age}" for city, name, age in rows]
    with dev_server(tmp_path / "data", flags=SMALL) as server:
        server.run("db", "create", "demo")
        server.run("write", "--db=demo", "--precision=s", stdin="\n".join(lines))
        server.arguments.append("--demo")
        server.restart(signal.SIGTERM)

        def marked():
            return server.run("query", "--db=demo", "--influxql", "SELECT mark, device FROM sensors")

        wait_until(lambda: "sensor-100" not in marked(), "the old reading is gone")
        assert "mine" in marked()
        assert "sensor-001" in marked()
