"""Mistakes with certificates and token files name their cause, odd but valid files work, and silent connections end."""

import shutil
import socket
import ssl
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import pytest

from harness.http_client import is_ready, send
from harness.intermediaries import openssl_certificate, tls_relay
from harness.ports import unused_address
from harness.processes import wait_until
from harness.secured import SecuredCluster

pytestmark = [pytest.mark.slow, pytest.mark.tools("openssl")]


class Certificates(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.cluster = SecuredCluster(cls.folder)
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.launch()
        cls.cluster.cli("cert", "create-ca", "--out", "foreign-ca")

    def tearDown(self):
        self.cluster.check_alive()

    def copy(self, source, name):
        return shutil.copytree(self.folder / source, self.folder / name)

    def assert_refused(self, cause, *arguments):
        done = self.cluster.attempt(*arguments)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(cause, done.stderr)

    def router(self, *flags):
        """Returns the arguments of a further router."""
        nodes = self.cluster.nodes["n1"][0]
        return ["router", "--nodes", nodes, "--http", unused_address(), "--grpc", unused_address(), *flags]

    def start_router(self, *flags):
        """Starts a further router, and returns its name and its addresses for HTTP and gRPC."""
        arguments = self.router(*flags)
        name, http, grpc = arguments[4], arguments[4], arguments[6]
        self.cluster.start(name, *arguments)
        self.addCleanup(self.cluster.end, name)
        wait_until(lambda: is_ready(http, "/health"), "the router listens")
        return name, http, grpc

    def test_a_server_does_not_start_with_a_bad_folder(self):
        cluster = self.cluster
        cluster.cli("cert", "create", "router", "localhost", "--ca", "ca", "--out", "expired", "--expires", "1s")
        shutil.copy(self.folder / "n1/tls.key", self.copy("r1", "mismatched"))
        shutil.copy(self.folder / "foreign-ca/ca.crt", self.copy("r1", "untrusted"))
        (self.copy("r1", "incomplete") / "tls.key").unlink()
        for name in ["ca.crt", "tls.crt", "tls.key"]:
            path = self.copy("r1", f"cut-{name}") / name
            path.write_bytes(path.read_bytes()[:150])
            self.assert_refused(f"{name}: the PEM is truncated", *self.router("--certs", f"cut-{name}"))
        time.sleep(2)
        causes = {"expired": "expired at", "mismatched": "does not match", "untrusted": "not signed by a trusted CA"}
        causes |= {"incomplete": "tls.key: No such file", "n1": 'role (common name) "node", not router'}
        for folder, cause in causes.items():
            self.assert_refused(cause, *self.router("--certs", folder))
        node = ["node", "--data", "unused", "--certs", "n1", "--advertise", "127.0.0.2"]
        self.assert_refused("not valid for the host 127.0.0.2", *node)

    def test_a_command_names_why_it_cannot_connect(self):
        cluster = self.cluster
        router, node = cluster.routers["r1"][1], cluster.nodes["n1"][0]
        init = ["cluster", "init", "--nodes", "1", "--server"]
        status = ["db", "list", "--token-file", "root.token", "--server"]
        self.assert_refused("not signed by a trusted CA", *status, router, "--ca-cert", "foreign-ca/ca.crt")
        self.assert_refused("requires TLS", *status, router)
        self.assert_refused("requires TLS", *init, node)
        self.assert_refused("role", *init, router, "--certs", "admin")
        self.assert_refused("role router", *init, node, "--certs", "r1")
        name, _, plaintext = self.start_router()
        wait_until(lambda: "requires TLS" in cluster.tail(name), "the router says why it finds no cluster", 20)
        self.assert_refused("does not speak TLS", *status, plaintext, "--ca-cert", "ca/ca.crt")
        other_host = unused_address().replace("127.0.0.1", "127.0.0.2")
        arguments = self.router("--certs", str(self.folder / "r1"))
        cluster.start("other-host", *arguments[:6], other_host, *arguments[7:])
        self.addCleanup(cluster.end, "other-host")
        wait_until(lambda: is_ready(arguments[4]), "the router is ready")
        self.assert_refused("not valid for the host 127.0.0.2", *status, other_host, "--ca-cert", "ca/ca.crt")
        (self.folder / "empty.token").write_text("\r\n")
        self.assert_refused("empty", "db", "list", "--server", router, "--token-file", "empty.token")

    def test_files_from_windows_and_kubernetes_work(self):
        mounted = self.folder / "mounted"
        (mounted / "..data").mkdir(parents=True)
        for source in [*(self.folder / "r1").iterdir(), self.folder / "root.token"]:
            target = mounted / "..data" / source.name
            target.write_text("\ufeff" + source.read_text() + "\n", newline="\r\n")
            target.chmod(0o440)
            (mounted / source.name).symlink_to(f"..data/{source.name}")
        _, http, grpc = self.start_router("--certs", str(mounted))
        wait_until(lambda: is_ready(http), "the router is ready")
        done = self.cluster.attempt(
            "token", "list", "--server", grpc, "--ca-cert", "mounted/ca.crt", "--token-file", "mounted/root.token"
        )
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_clients_may_see_another_certificate_and_an_invalid_renewal_is_ignored(self):
        cluster = self.cluster
        cluster.cli("cert", "create", "router", "localhost", "--ca", "foreign-ca", "--out", "public")
        name, http, _ = self.start_router(
            "--certs", str(self.folder / "r1"), "--public-certs", str(self.folder / "public")
        )
        wait_until(lambda: is_ready(http), "the router is ready")
        (self.folder / "public/tls.crt").write_text("nothing")
        wait_until(lambda: "not reloaded" in cluster.tail(name), "the file is logged", 30)
        metrics = send(http, self.folder / "foreign-ca/ca.crt", ("GET", "/metrics", ""), {})
        self.assertIn("meridian_certificate_expiry_timestamp_seconds", metrics.text)
        with self.assertRaises(ssl.SSLCertVerificationError):
            send(http, cluster.ca_cert, ("GET", "/ping", ""), {})

    def test_a_self_signed_certificate_is_trusted_for_its_own_names(self):
        names = ["-addext", "subjectAltName=IP:127.0.0.1", "-days", "7"]
        certs = openssl_certificate(self.folder / "self-signed", "localhost", *names)
        _, http, grpc = self.start_router("--certs", str(self.folder / "r1"), "--public-certs", str(certs))
        wait_until(lambda: is_ready(http), "the router is ready")
        listing = ["db", "list", "--token-file", "root.token", "--ca-cert"]
        done = self.cluster.attempt(*listing, "self-signed/tls.crt", "--server", grpc)
        self.assertEqual(done.returncode, 0, done.stderr)
        by_name = grpc.replace("127.0.0.1", "localhost")
        self.assert_refused("not valid for the host localhost", *listing, "self-signed/tls.crt", "--server", by_name)
        openssl_certificate(self.folder / "lookalike", "localhost", *names)
        self.assert_refused("CA:TRUE", *listing, "lookalike/tls.crt", "--server", grpc)
        metrics = send(http, None, ("GET", "/metrics", ""), {}).text
        self.assertIn(f"\nmeridian_certificate_lifetime_seconds {7 * 86400}\n", metrics)

    def test_certificates_of_foreign_servers_work_or_name_their_fault(self):
        """The router stands in for InfluxDB. Who passes the handshake is told that a credential is missing."""
        _, http, _ = self.start_router("--certs", str(self.folder / "r1"), "--plaintext", "clients")
        wait_until(lambda: is_ready(http), "the router is ready")
        self.cluster.cli("cert", "create", "router", "localhost", "--ca", "ca", "--out", "old", "--expires", "1s")
        time.sleep(2)
        leaf, host = ["-addext", "basicConstraints=CA:FALSE"], ["-addext", "subjectAltName=DNS:localhost"]
        p256, p521 = (openssl_certificate(self.folder / curve, "CA", curve=curve) for curve in ("P-256", "P-521"))

        def make(folder, *options, name="localhost", ca=None, curve="P-256"):
            signer = ["-CA", ca / "tls.crt", "-CAkey", ca / "tls.key", *leaf] if ca else []
            certs = openssl_certificate(self.folder / folder, name, *signer, *options, curve=curve)
            return certs, (ca or certs) / "tls.crt"

        passed = "requires valid credentials"
        for (certs, trusted), cause in [
            (make("common-name"), passed),
            (make("signed", *host, ca=p256), passed),
            (make("other-name", name="other"), "not valid for the host localhost"),
            (make("signed-common-name", ca=p256), "as a subjectAltName"),
            (make("for-clients", "-addext", "extendedKeyUsage=clientAuth"), "lacks the key usage serverAuth"),
            ((self.folder / "old", self.folder / "old/tls.crt"), "the certificate expired at"),
            (make("by-p521", *host, ca=p521), "unsupported kind of signature"),
            (make("by-sha512", *host, "-sha512", ca=p256), "unsupported kind of signature"),
            (make("own-p521", curve="P-521"), "ECDSA P-256 or P-384"),
        ]:
            with self.subTest(certs.name), tls_relay(http, certs) as port:
                source = ["--from-influxdb", f"https://localhost:{port}", "--influxdb-ca-cert", str(trusted)]
                self.assertIn(cause, self.cluster.attempt_as("root", "import", "--db", "a", *source).stderr)

    def test_a_client_may_ask_for_http_1_0(self):
        url = f"https://{self.cluster.routers['r1'][0]}/ping"
        command = ["curl", "-fsS", "--http1.0", "--noproxy", "*", "--max-time", "30", "--cacert", self.cluster.ca_cert]
        done = subprocess.run([*command, url], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_a_public_router_serves_no_anonymous_clients_while_authentication_is_off(self):
        cluster = self.cluster
        cluster.cli("auth", "disable")
        self.addCleanup(cluster.cli, "auth", "enable")
        self.assertEqual(cluster.influxql("wrong", "SHOW DATABASES").status, 200)
        http = unused_address()
        arguments = self.router("--certs", str(self.folder / "r1"))
        arguments[4] = http.replace("127.0.0.1", "0.0.0.0")
        self.assert_refused("--insecure-listen", *arguments, "--plaintext", "clients")
        cluster.start("public", *arguments)
        self.addCleanup(cluster.end, "public")
        wait_until(lambda: is_ready(http), "the router is ready")
        for secret, status in [("", 401), (cluster.secrets["root"], 200)]:
            answer = send(http, cluster.ca_cert, ("GET", f"/query?q=SHOW+DATABASES&p={secret}", ""), {})
            self.assertEqual(answer.status, status)

    def test_dev_starts_with_authentication(self):
        http, token = unused_address(), str(self.folder / "root.token")
        arguments = ["--data", str(self.folder / "dev"), "--http", http, "--grpc", unused_address()]
        self.cluster.start("dev", "dev", *arguments, "--admin-token-file", token)
        self.addCleanup(self.cluster.end, "dev")
        wait_until(lambda: is_ready(http), "dev is ready")
        for secret, status in [("", 401), (self.cluster.secrets["root"], 204)]:
            self.assertEqual(send(http, None, ("POST", f"/write?db=a&p={secret}", "m v=1"), {}).status, status)

    def test_all_ports_close_connections_that_do_not_get_to_a_request(self):
        connections = []
        for address in [*self.cluster.nodes["n1"], *self.cluster.routers["r1"]]:
            is_http = address in (self.cluster.nodes["n1"][2], self.cluster.routers["r1"][0])
            for start in [b"", b"\x16\x03\x01", b"GET /ping HTTP/1.1\r\nhost" if is_http else b"PRI * HTTP/2"]:
                host, port = address.split(":")
                connection = self.enterContext(socket.create_connection((host, int(port)), timeout=20))
                connection.sendall(start)
                connections.append((address, start, connection))
        for address, start, connection in connections:
            with self.subTest(address=address, start=start):
                self.assertNotIn(b" 20", b"".join(iter(lambda peer=connection: peer.recv(4096), b""))[:12])
