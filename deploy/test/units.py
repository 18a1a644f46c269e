"""Installs the Debian package and runs its units, as a machine does: systemd is the first process of a container that
sees the programs of this machine. MERIDIAN_BIN names the binary to pack."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from podman import ROOT, Podman

# systemd's own scale from 0 to 10, times 10.
EXPOSURE_MAX = 20
SYSTEMD = Path("/usr/lib/systemd")
UNITS = [f"meridian-{name}.service" for name in ["node", "router", "backup", "follow", "connect"]]
SETTINGS = [f"/etc/meridian/{name}" for name in ["backup.env", "connect.env", "node.toml", "router.toml"]]
CONTENT = {
    **{f"/usr/lib/systemd/system/{unit}": "-rw-r--r-- root/root" for unit in UNITS},
    **dict.fromkeys(SETTINGS, "-rw-r--r-- root/root"),
    "/etc/meridian/backup.env": "-rw------- root/root",
    "/etc/meridian/connect.env": "-rw------- root/root",
    "/usr/lib/systemd/system/meridian-backup.timer": "-rw-r--r-- root/root",
    "/usr/bin/meridian": "-rwxr-xr-x root/root",
    "/usr/bin/meridian-connect": "-rwxr-xr-x root/root",
    "/usr/share/bash-completion/completions/meridian": "-rw-r--r-- root/root",
    "/usr/share/doc/meridian/copyright": "-rw-r--r-- root/root",
    "/usr/share/doc/meridian/operating/README.md": "-rw-r--r-- root/root",
    "/usr/share/fish/vendor_completions.d/meridian.fish": "-rw-r--r-- root/root",
    "/usr/share/zsh/vendor-completions/_meridian": "-rw-r--r-- root/root",
}
# What systemd needs to start a service and to keep its log. Other units of this machine stay out.
UNITS_OF_SYSTEMD = [
    *["basic.target", "multi-user.target", "network-online.target", "shutdown.target", "sockets.target"],
    *["sysinit.target", "umount.target", "systemd-journald.service", "systemd-journald.socket"],
]


def expect(true: bool, what: str, found: object = "") -> None:
    """Prints what was proved, or ends the test."""
    if not true:
        sys.exit(f"FAILED: {what}\n{found}")
    print(f"ok: {what}")


def dpkg_deb(*args: str) -> str:
    return subprocess.run(["dpkg-deb", *args], check=True, text=True, capture_output=True).stdout


def build(package: Path) -> None:
    """Builds the package and checks what is in it."""
    binary = os.environ.get("MERIDIAN_BIN", str(ROOT / "target/release/meridian"))
    subprocess.run([ROOT / "deploy/package", binary, package], check=True, stdout=subprocess.DEVNULL)
    rows = [line.split() for line in dpkg_deb("--contents", str(package)).splitlines()]
    found = {row[5].removeprefix("."): f"{row[0]} {row[1]}" for row in rows}
    wrong = {path: found.get(path) for path, mode in CONTENT.items() if found.get(path) != mode}
    expect(not wrong, f"the package has {len(CONTENT)} files that it must have, with their modes", wrong)
    closed = [path for path, mode in found.items() if mode.startswith("d") and mode != "drwxr-xr-x root/root"]
    expect(not closed, "all its folders are open to readers", closed)
    control = package.with_suffix(".control")
    dpkg_deb("--control", str(package), str(control))
    members = sorted(file.name for file in control.iterdir())
    expect(members == ["conffiles", "control", "md5sums"], "it has no maintainer scripts", members)
    conffiles = (control / "conffiles").read_text().split()
    expect(conffiles == SETTINGS, "an upgrade keeps the settings that were edited", conffiles)


class Machine:
    """A container whose first process is systemd. What it changes in /usr, this machine never sees."""

    def __init__(self, podman: Podman) -> None:
        self.podman = podman
        root = podman.scratch / "machine"
        for folder in ["etc/systemd/system", "proc", "run", "sys", "tmp", "usr", "var/lib/dpkg/info"]:
            (root / folder).mkdir(parents=True)
        for folder in ["bin", "lib", "lib64", "sbin"]:
            (root / folder).symlink_to(f"usr/{folder}")
        (root / "var/lib/dpkg/status").touch()
        (root / "etc/machine-id").touch()
        (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n")
        (root / "etc/group").write_text("root:x:0:\nnogroup:x:65534:\n")
        for unit in UNITS_OF_SYSTEMD:
            shutil.copy(SYSTEMD / "system" / unit, root / "etc/systemd/system")
        podman.run(
            *["run", "--detach", "--name", "machine", "--network", "none", "--add-host", "db-1:127.0.0.1"],
            # To give services file systems and users of their own, systemd needs more rights than containers have.
            *["--systemd", "always", "--cap-add", "SYS_ADMIN,SYS_PTRACE"],
            *["--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined"],
            *["--env", "SYSTEMD_UNIT_PATH=/etc/systemd/system", "--volume", "/usr:/usr:O"],
            *["--volume", f"{podman.scratch}/package:/package:ro"],
            *["--rootfs", str(root), str(SYSTEMD / "systemd"), "--unit=basic.target"],
        )
        self.wait("systemd runs in a container", lambda: self.succeeds("systemctl is-active basic.target"))
        self.run("systemctl start systemd-journald")

    def try_run(self, script: str) -> subprocess.CompletedProcess[str]:
        return self.podman.try_run("exec", "machine", "sh", "-c", script, timeout=40)

    def succeeds(self, script: str) -> bool:
        return self.try_run(script).returncode == 0

    def run(self, script: str) -> str:
        """Runs a script that must succeed, and returns what it printed."""
        done = self.try_run(script)
        if done.returncode:
            sys.exit(f"FAILED: {script}\n{done.stdout}{done.stderr}{self.journal()}")
        return done.stdout.strip()

    def journal(self) -> str:
        return self.try_run("journalctl --no-pager --lines 40").stdout

    def wait(self, what: str, is_true: Callable[[], bool]) -> None:
        """Waits up to 15 s for something to become true."""
        end = time.monotonic() + 15
        while not (reached := is_true()) and time.monotonic() < end:
            time.sleep(0.1)
        expect(reached, what, "" if reached else self.journal())


def check_units(machine: Machine) -> None:
    """Has systemd judge the units where they are installed."""
    for unit in UNITS:
        path = f"/usr/lib/systemd/system/{unit}"
        verified = machine.try_run(f"systemd-analyze verify {path}")
        said = verified.stdout + verified.stderr
        expect(verified.returncode == 0 and not said, f"{unit}: verified without a word", said)
        score = machine.try_run(f"systemd-analyze security --offline=true --threshold={EXPOSURE_MAX} {path}")
        level = re.search(r"exposure level.*: ([0-9.]+)", score.stdout)
        expect(score.returncode == 0 and level is not None, f"{unit}: exposure {level and level[1]}", score.stdout)


def check_examples(machine: Machine) -> None:
    """Starts each process with all examples of its settings file."""
    for process in ["node", "router"]:
        machine.run(f"sed 's/^#\\([a-z_]* = \\)/\\1/' /etc/meridian/{process}.toml > /tmp/{process}.toml")
        data = "--data /tmp/examples" if process == "node" else ""
        said = machine.try_run(f"timeout 1 meridian {process} --config /tmp/{process}.toml {data}").stderr
        expect(f"{process} listens: " in said, f"{process}.toml: all examples are valid", said)


def check_reload(machine: Machine, unit: str) -> None:
    """Reloads a service, whose process must go on."""
    journal, process = f"journalctl --no-pager --unit {unit}", f"systemctl show --property MainPID {unit}"
    machine.wait(f"{unit} listens", lambda: "listens: " in machine.run(journal))
    before = machine.run(process)
    machine.run(f"systemctl reload {unit}")
    machine.wait(f"{unit} gets SIGHUP at a reload", lambda: "SIGHUP: " in machine.run(journal))
    expect(machine.run(process) == before, f"{unit} keeps its process")


def check_services(machine: Machine) -> None:
    """Starts the services with the settings as they ship, and has them fail and go on."""
    machine.run("systemctl link /usr/lib/systemd/system/meridian-*.service")
    machine.run("systemctl start meridian-node meridian-router")
    machine.wait("both services run", lambda: machine.succeeds("systemctl is-active meridian-node meridian-router"))
    machine.run("meridian cluster init --server 127.0.0.1:7172 --nodes 1 --shards 2 --replication 1")
    for unit in ["meridian-node", "meridian-router"]:
        check_reload(machine, unit)
    machine.wait("`meridian smoke` finds nothing wrong", lambda: machine.succeeds("meridian smoke"))
    machine.run("meridian db create demo && echo 'm v=1i 1700000000000000000' | meridian write --db demo")
    query = "meridian query m --db demo --start 2023-01-01T00:00:00Z --format csv"

    def is_there() -> bool:
        return "2023-11-14T22:13:20" in machine.try_run(query).stdout

    machine.wait("a row was written and read through them", is_there)
    count = machine.run("meridian query --db demo --format csv --sql 'SELECT count(*) FROM m'")
    expect(count.split()[-1] == "1", "the router may start a worker for SQL", count)
    check_what_hardening_hides(machine)
    check_backups(machine)
    check_pipelines(machine, query)

    machine.run("systemctl stop meridian-node && chown -R 12345:12345 /var/lib/private/meridian")
    result = machine.run("systemctl show --property Result --value meridian-node")
    expect(result == "success", "SIGTERM ends a node in order", result)
    machine.run("systemctl start meridian-node")
    machine.wait("the row is there after a restart, although the files had another owner", is_there)
    machine.run("kill -9 $(systemctl show --property MainPID --value meridian-node)")
    machine.wait("a node that was killed is started again, and has the row", is_there)

    machine.run("echo 'regoin = \"eu\"' >> /etc/meridian/node.toml; systemctl restart meridian-node")
    code = "systemctl show --property ExecMainStatus --value meridian-node"
    failed = f"test $({code}) = 2 && systemctl is-failed meridian-node"
    machine.wait("a node with a wrong setting stays down", lambda: machine.succeeds(failed))
    machine.run("dpkg --install --force-depends /package/meridian.deb && grep regoin /etc/meridian/node.toml")
    print("ok: the package installs over itself and keeps an edited file")


def check_what_hardening_hides(machine: Machine) -> None:
    """Compares what the services find of their machine with what it has."""
    get = "exec 3<>/dev/tcp/127.0.0.1/7174 && printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3 && cat <&3"

    def metrics() -> dict[str, str]:
        page = machine.try_run(f'bash -c "{get}"').stdout
        return dict(re.findall(r"^(\w+) (\S+)$", page, re.MULTILINE))

    def has_limit(size: int) -> bool:
        return metrics().get("meridian_node_memory_limit_bytes") == str(size)

    def restart_node(setting: str) -> None:
        folder = "/etc/systemd/system/meridian-node.service.d"
        machine.run(f"mkdir -p {folder} && printf '[Service]\\n{setting}\\n' > {folder}/test.conf")
        machine.run("systemctl daemon-reload && systemctl restart meridian-node")

    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    machine.wait("the node has found the memory of the machine", lambda: has_limit(memory))
    expect(int(metrics()["process_resident_memory_bytes"]) > 0, "it knows how much of it is in use")
    for unit in ["meridian-node", "meridian-router"]:
        check_priorities(machine, unit)
    warning = "journalctl --unit meridian-node --unit meridian-router | grep 'does not report its memory'"
    expect(not machine.succeeds(warning), "neither the node nor the router has to assume its memory")
    restart_node("SystemCallFilter=~sysinfo")
    machine.wait("a node that cannot find its memory says so", lambda: has_limit(4 << 30) and machine.succeeds(warning))
    # With cgroup v1, systemd cannot apply MemoryMax= inside of a container.
    machine.podman.run("update", "--memory", "2g", "machine")
    restart_node("")
    machine.wait("the node has found the lower limit of a cgroup", lambda: has_limit(2 << 30))
    machine.wait("the cluster is ready again", lambda: machine.succeeds("meridian smoke"))


def check_priorities(machine: Machine, unit: str) -> None:
    """The 19th field of `stat` is the niceness."""
    threads = f"/proc/$(systemctl show --property MainPID --value {unit})/task/*/stat"
    has_yielded = f"cut -d ' ' -f 19 {threads} | grep -x 10"
    machine.wait(f"{unit}: threads for long queries have a lower priority", lambda: machine.succeeds(has_yielded))


def check_backups(machine: Machine) -> None:
    """Runs the backup service with the settings as they ship, and then with a rule that prunes."""
    listing = "meridian backup list /var/lib/meridian-backup --json"
    machine.run("systemctl start meridian-backup && systemctl start meridian-backup")
    first = machine.run(listing).splitlines()
    expect(len(first) == 2, "each start of meridian-backup makes a backup", first)
    machine.run("echo 'BACKUP_KEEP=--keep-last 1' >> /etc/meridian/backup.env && systemctl start meridian-backup")
    left = machine.run(listing).splitlines()
    expect(len(left) == 1 and left[0] not in first, "it prunes as its settings say", left)
    machine.run("systemctl enable --now /usr/lib/systemd/system/meridian-backup.timer")
    due = machine.run("systemctl show --property NextElapseUSecRealtime --value meridian-backup.timer")
    expect(re.search(r" (00|06|12|18):00:00 UTC", due) is not None, "its timer is due every six hours", due)
    points = "meridian backup list /var/lib/meridian-backup --points --json"
    machine.run("systemctl start meridian-follow")
    machine.run(f"timeout 60 sh -c 'until {points} | grep --quiet time; do sleep 1; done'")
    machine.run("systemctl stop meridian-follow")
    states = machine.run("systemctl show --property ActiveState --value meridian-follow meridian-backup.timer").split()
    expect(states == ["inactive"] * 2, "meridian-follow stores points in place of the timer, and stops cleanly", states)


def check_pipelines(machine: Machine, query: str) -> None:
    """Copies the database by a pipeline, and then adds a file with a mistake."""
    text = 'from.changes.database = "demo"\nto.meridian.database = "copy"'
    machine.run(f"echo '{text}' > /etc/meridian/pipelines/copy.toml && meridian db create copy")
    machine.run("systemctl start meridian-connect")
    copied = f"{query.replace('demo', 'copy')} | grep 2023-11-14 && test -s /var/lib/meridian-connect/copy.position"
    machine.wait("meridian-connect copies the row, and saves its position", lambda: machine.succeeds(copied))
    check_priorities(machine, "meridian-connect")
    machine.run("meridian smoke --quick 127.0.0.1:7175 && systemctl stop meridian-connect")
    result = machine.run("systemctl show --property Result --value meridian-connect")
    expect(result == "success", "it is ready, and SIGTERM ends it in order", result)
    machine.run("echo '[form.kafka]' > /etc/meridian/pipelines/wrong.toml; systemctl start meridian-connect")
    failed = "systemctl is-failed meridian-connect && journalctl --unit meridian-connect | grep 'wrong.toml, line 1'"
    machine.wait("with a wrong file it stays down, and names the line", lambda: machine.succeeds(failed))


def main() -> None:
    if not (SYSTEMD / "systemd").exists():
        sys.exit("FAILED: systemd is not installed")
    with Podman() as podman:
        package = podman.scratch / "package/meridian.deb"
        package.parent.mkdir()
        build(package)
        machine = Machine(podman)
        machine.run("dpkg --install --force-depends /package/meridian.deb")
        check_units(machine)
        check_examples(machine)
        check_services(machine)


main()
