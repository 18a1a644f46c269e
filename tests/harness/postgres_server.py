"""Debian's PostgreSQL on loopback, in a folder of its own."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from harness.ports import unused_address
from harness.processes import wait_until

PASSWORD = "it's a secret"


class PostgresServer:
    """A server with the superuser `meridian`. It refuses to run as root, so root starts it as `nobody`."""

    def __init__(self, certs: Path | None = None) -> None:
        """With a folder of `meridian cert create`, the server also speaks TLS."""
        self.programs = max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name))
        self.folder = Path(tempfile.mkdtemp())
        self.address = unused_address()
        self.user = "nobody" if os.getuid() == 0 else None
        self.flags = ["-h", "127.0.0.1", "-p", self.address.split(":")[1], "-k", "", "-c", "fsync=off"]
        (self.folder / "password").write_text(PASSWORD)
        if certs:
            for name in ("tls.crt", "tls.key"):
                Path(shutil.copy(certs / name, self.folder)).chmod(0o600)
            self.flags += ["-l", "-c", "ssl_cert_file=../tls.crt", "-c", "ssl_key_file=../tls.key"]
        if self.user:
            for path in [self.folder, *self.folder.iterdir()]:
                shutil.chown(path, self.user)
        init = ["-D", "data", "-U", "meridian", "--pwfile=password", "-A", "scram-sha-256", "-E", "UTF8", "--no-sync"]
        command = [str(self.programs / "initdb"), "--no-locale", *init]
        subprocess.run(command, cwd=self.folder, user=self.user, stdout=subprocess.DEVNULL, check=True)
        self.start()

    def start(self) -> None:
        with (self.folder / "log").open("ab") as log:
            command = [str(self.programs / "postgres"), "-D", "data", *self.flags]
            self.process = subprocess.Popen(command, cwd=self.folder, user=self.user, stdout=log, stderr=log)
        wait_until(lambda: self.psql("SELECT 1").returncode == 0, "PostgreSQL is ready")

    def crash(self) -> None:
        """Ends the server and its sessions at once."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait(60)

    def stop(self) -> None:
        self.crash()
        shutil.rmtree(self.folder)

    def url(self) -> str:
        return f"postgres://meridian@{self.address}/postgres"

    def psql(self, sql: str) -> subprocess.CompletedProcess[str]:
        command = [str(self.programs / "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1", self.url()]
        variables = {"PGPASSWORD": PASSWORD, "PGCLIENTENCODING": "UTF8", "PGTZ": "UTC"}
        return subprocess.run(command, input=sql, env=variables, capture_output=True, text=True, timeout=90)

    def execute(self, sql: str) -> str:
        done = self.psql(sql)
        assert done.returncode == 0, f"{sql}: {done.stderr}"
        return done.stdout

    def select(self, sql: str) -> Any:
        """Returns the rows as dictionaries."""
        return json.loads(self.execute(f"SELECT coalesce(json_agg(answer), '[]') FROM ({sql}) answer"))
