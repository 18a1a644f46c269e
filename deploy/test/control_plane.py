"""A real Kubernetes control plane on loopback: etcd, API server, controller manager and scheduler. It runs no pods."""

from __future__ import annotations

import json
import os
import secrets
import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import tools
from compose_stack import until

SERVER = "https://127.0.0.1:6443"
PACKAGES = {
    "etcd": "etcd",
    "helm": "kubernetes-helm",
    "kubectl": "kubernetes-client",
    "kube-apiserver": "kubernetes-server",
    "kube-controller-manager": "kubernetes-server",
    "kube-scheduler": "kubernetes-server",
}


def isolate() -> None:
    """Installs the tools, and restarts this program in a network namespace with no route out and all ports free."""
    if os.environ.get("MERIDIAN_TEST_ISOLATED"):
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        return
    for program, package in PACKAGES.items():
        tools.from_conda(package, program)
    os.environ["MERIDIAN_TEST_ISOLATED"] = "1"
    os.execvp("unshare", ["unshare", "--net", sys.executable, *sys.argv])


class ControlPlane:
    """Credentials and clients of one control plane, whose files are all in one folder."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.token = folder, secrets.token_hex()
        self.key, self.certificate, self.config = folder / "key.pem", folder / "certificate.pem", folder / "kubeconfig"
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
        files = ["-keyout", str(self.key), "-out", str(self.certificate)]
        subprocess.run([*request.split(), *files], capture_output=True, check=True)
        self.tls = ssl.create_default_context(cafile=self.certificate)
        (folder / "tokens").write_text(f"{self.token},test,test,system:masters\n")
        cluster = {"server": SERVER, "certificate-authority": str(self.certificate)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.config.touch(mode=0o600)
        self.config.write_text(json.dumps(config))

    @contextmanager
    def running(self) -> Iterator[None]:
        """Runs the four servers for the length of a `with` block."""
        with ExitStack() as stack:
            servers: dict[str, subprocess.Popen[bytes]] = {}

            def start(program: str, *flags: str) -> None:
                log = stack.enter_context((self.folder / f"{program}.log").open("w"))
                command = [tools.from_conda(PACKAGES[program], program), *flags]
                servers[program] = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
                stack.callback(servers[program].kill)

            def answers(path: str) -> bool:
                for program, server in servers.items():
                    if server.poll() is not None:
                        sys.exit(f"FAILED: {program} ended: {(self.folder / f'{program}.log').read_text()[-2000:]}")
                try:
                    return bool(self.call("GET", path))
                except OSError:
                    return False

            start("etcd", f"--data-dir={self.folder}/etcd")
            start("kube-apiserver", *self.api_server_flags())
            until("the API server is ready", 180, lambda: answers("/readyz"))
            client = [f"--kubeconfig={self.config}", "--leader-elect=false", "--secure-port=0"]
            # The test's host sends no heartbeats.
            start("kube-controller-manager", *client, "--controllers=*,-nodelifecycle")
            start("kube-scheduler", *client)
            until("the controllers run", 120, lambda: answers("/api/v1/namespaces/default/serviceaccounts/default"))
            yield

    def api_server_flags(self) -> list[str]:
        return [
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--authorization-mode=RBAC",
            "--disable-admission-plugins=TaintNodesByCondition",
            f"--token-auth-file={self.folder}/tokens",
            f"--tls-cert-file={self.certificate}",
            f"--tls-private-key-file={self.key}",
            f"--service-account-issuer={SERVER}",
            f"--service-account-key-file={self.key}",
            f"--service-account-signing-key-file={self.key}",
        ]

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request to the API server, and returns its answer."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        with urllib.request.urlopen(request, timeout=30, context=self.tls) as answer:
            return json.load(answer) if answer.headers.get_content_type() == "application/json" else answer.read()

    def client(self, program: str, *args: str) -> subprocess.CompletedProcess[str]:
        """Runs `helm` or `kubectl` without the caller's settings, which may name another cluster."""
        command = [tools.from_conda(PACKAGES[program], program), *args]
        env = {"HOME": str(self.folder), "KUBECONFIG": str(self.config), "PATH": os.environ["PATH"]}
        return subprocess.run(command, env=env, capture_output=True, text=True, timeout=400, check=False)
