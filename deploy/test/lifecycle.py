"""Operates the chart with Helm against a real control plane, with real pods: `lifecycle.py [SCENARIO...]`.

Both image tags hold the same binary. `.ci/full upgrade` tests two releases of the binary together.
"""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path

import host
from chart import check, check_points, status, write
from compose_stack import until
from control_plane import ControlPlane, isolate
from helm import CHART, RELEASED
from kubelet import Kubelet, Pod
from podman import IMAGE, Podman

TOLERATIONS = [{"key": host.TAINT, "operator": "Exists"}]
VALUES = {
    "image": {"repository": "localhost/meridian", "tag": "old"},
    "nodes": {"tolerations": TOLERATIONS},
    "routers": {"count": 1, "tolerations": TOLERATIONS, "settings": {"auto_create_databases": True}},
}
NEW = "--set=image.tag=new"
DRY_RUN = "--dry-run=server"


class Release:
    """The release `meridian` in a namespace of its own, which enforces the `restricted` Pod Security Standard."""

    def __init__(self, plane: ControlPlane, podman: Podman, namespace: str) -> None:
        self.plane, self.podman, self.namespace = plane, podman, namespace
        self.kubelet = Kubelet(podman, namespace, ipv6=namespace == "ipv6")
        self.host = host.Host(plane, self.kubelet, namespace)
        self.values = podman.scratch / "values.json"
        self.values.write_text(json.dumps(VALUES))
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})

    def run(self, program: str, *args: str) -> str:
        done = self.plane.client(program, f"--namespace={self.namespace}", *args)
        check(done.returncode == 0, f"{program} {' '.join(args)}: {done.stderr}")
        return done.stdout

    def apply(self, *options: str, chart: Path = CHART) -> None:
        """Installs or upgrades, without waiting."""
        self.run("helm", "upgrade", "--install", "meridian", str(chart), f"--values={self.values}", *options)

    def refuses(self, cause: str, *options: str) -> None:
        """Expects an installation or upgrade to fail with a message that names the cause."""
        command = ["upgrade", "--install", "meridian", str(CHART), f"--values={self.values}", *options]
        done = self.plane.client("helm", f"--namespace={self.namespace}", *command)
        check(done.returncode != 0 and cause in done.stderr, f"{options} is not refused for {cause}: {done.stderr}")

    def install(self, *options: str, chart: Path = CHART) -> None:
        self.apply(*options, chart=chart)
        self.settle()
        write(self.kubelet, self.router())

    def settle(self) -> None:
        for workload in ("statefulset/meridian-node", "deployment/meridian-router"):
            self.run("kubectl", "rollout", "status", workload, "--timeout=3m")
        until("the old router is gone", 60, lambda: len(self.pods("router")) == 1)

    def expect(self, nodes: str, routers: str) -> None:
        """Expects these image tags after the rollout, a cluster that passes `helm test`, and all points."""
        self.settle()
        for part, tag in (("node", nodes), ("router", routers)):
            images = {pod.container["image"] for pod in self.pods(part).values()}
            check(images == {f"localhost/meridian:{tag}"}, f"each {part} should run {tag}: {images}")
        self.run("helm", "test", "meridian")
        check_points(self.kubelet, self.router())

    def pods(self, *parts: str) -> dict[str, Pod]:
        """Returns the pods of these components by UID."""
        started = self.host.started.copy()
        return {uid: pod for uid, pod in started.items() if pod.labels["app.kubernetes.io/component"] in parts}

    def router(self) -> Pod:
        [router] = self.pods("router").values()
        return router

    def await_exit(self, pod: str) -> None:
        condition = "jsonpath={.status.containerStatuses[0].state.waiting.reason}=CrashLoopBackOff"
        self.run("kubectl", "wait", f"pod/{pod}", f"--for={condition}", "--timeout=90s")


def environments(release: Release) -> None:
    """Each values file installs without the Prometheus operator, and gets its alerts once the operator is there."""
    for values in sorted(CHART.glob("values-*.yaml")):
        name = values.stem.removeprefix("values-")
        notes = release.run("helm", "install", name, str(CHART), f"--values={values}")
        check(name == "dev" or "no Prometheus operator" in notes, f"{name} omits its alerts silently: {notes}")
    release.refuses("monitoring.enabled", "--set=monitoring.enabled=true")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    for kind in ("ServiceMonitor", "PrometheusRule"):
        group, plural = "monitoring.coreos.com", f"{kind.lower()}s"
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions}
        definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
        release.plane.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    release.run("kubectl", "wait", "crd", "--all", "--for=condition=Established")
    # No pod was scheduled and no claim is bound, so there is neither a quorum nor data to protect.
    release.run("helm", "upgrade", "prod", str(CHART), "--reuse-values", "--set=nodes.count=3", NEW)
    release.run("kubectl", "get", "servicemonitor/prod-meridian", "prometheusrule/prod-meridian")
    unused = ["monitoring.cluster=a", "routers.autoscale.max=5", "networkPolicy.peers={10.0.0.0/8}", "cluster.shards=4"]
    off = "--set=networkPolicy.enabled=false,cluster.init=false"
    notes = release.run("helm", "install", "unused", str(CHART), off, *(f"--set={value}" for value in unused))
    check(all(value.split("=")[0] in notes for value in unused), f"unused values are not named: {notes}")


def quota(release: Release) -> None:
    """All pods run on a tainted host, under a quota on requests and then on limits too."""

    def create(name: str, hard: str) -> None:
        release.run("kubectl", "create", "quota", name, f"--hard={hard}")
        release.run("kubectl", "wait", f"quota/{name}", "--for=jsonpath={.status.used}")

    create("requests", "requests.cpu=100,requests.memory=200Gi,limits.memory=200Gi")
    release.install("--set=nodes.count=1")
    release.expect("old", "old")
    create("limits", "limits.cpu=100")
    release.apply(NEW, "--set=nodes.count=1,nodes.cpuLimit=4,routers.cpuLimit=2,jobs.cpuLimit=1")
    release.expect("new", "new")


def rollback(release: Release) -> None:
    """The README's upgrade and rollback keep routers no newer than nodes, and the next upgrade works."""
    release.install()
    release.apply(NEW, "--set=image.routerTag=old", "--wait")
    release.expect("new", "old")
    release.apply(NEW, "--wait")
    release.expect("new", "new")
    release.run("helm", "rollback", "meridian", "2", "--wait")
    release.expect("new", "old")
    release.run("helm", "rollback", "meridian", "1", "--wait")
    release.expect("old", "old")
    release.apply(NEW)
    release.expect("new", "new")


def degraded(release: Release) -> None:
    """While a node is down no rollout starts or widens, but a node can be added."""
    release.install()
    release.apply(NEW, "--set=nodes.partition=3")
    before = release.pods("node").keys()
    release.podman.run("kill", "meridian-node-0")
    release.await_exit("meridian-node-0")
    release.refuses("pre-upgrade", NEW)
    release.refuses("pre-upgrade", NEW, "--set=nodes.partition=3,nodes.memory=8Gi")
    release.apply(NEW, "--set=nodes.partition=3,nodes.count=4")
    until("the fourth node starts", 60, lambda: len(release.pods("node")) == 4)
    check(before <= release.pods("node").keys(), "a second node was taken down")


def resize(release: Release) -> None:
    """Nodes come and go without a restart of the others, and only removed nodes lose their pods."""
    release.install()
    before = release.pods("node", "router").keys()
    release.apply("--set=nodes.count=4")
    release.expect("old", "old")
    check(before <= release.pods("node", "router").keys(), "adding a node restarted pods")
    release.refuses("nodes.count")
    nodes = status(release.kubelet, release.router())["nodes"]
    [last] = [node["id"] for node in nodes if node["address"].startswith("meridian-node-3.")]
    release.podman.run("exec", release.router().name, "/meridian", "cluster", "remove", last)
    release.await_exit("meridian-node-3")
    # Kubernetes restarts the removed node, which must end in the same way again.
    release.run("kubectl", "delete", "pod/meridian-node-3")
    release.run("kubectl", "wait", "pod/meridian-node-3", "--for=create")
    release.await_exit("meridian-node-3")
    release.apply()
    until("only the fourth pod is gone", 60, lambda: release.pods("node", "router").keys() == before)
    release.expect("old", "old")


def fixed(release: Release) -> None:
    """Values that the data has fixed are refused by name for as long as the volumes exist."""
    release.install()
    refuses_changes(release, "nodes.disk=1Ti", "nodes.storageClass=fast")
    release.apply("--set=nodes.disk=102400Mi", DRY_RUN)
    release.refuses("nodes.count", "--set=nodes.count=2,nodes.removed={2}")
    release.run("kubectl", "delete", "statefulset/meridian-node", "--cascade=orphan")
    release.apply("--set=nodes.disk=1Ti")
    release.run("helm", "uninstall", "meridian")
    until("the pods are gone", 90, lambda: not release.host.items("pods"))
    refuses_changes(release)
    release.apply("--set=nodes.count=2,nodes.removed={2}", DRY_RUN)
    release.apply()
    release.expect("old", "old")
    release.run("helm", "uninstall", "meridian")
    release.run("kubectl", "delete", "pvc", "--all")
    release.apply("--set=nodes.count=1,cluster.shards=4")


def refuses_changes(release: Release, *more: str) -> None:
    for value in ("nodes.count=1", "cluster.shards=16", "cluster.copies=1", "nodes.region=rome", *more):
        release.refuses(value.split("=")[0], f"--set={value}")


def released(release: Release) -> None:
    """A release of the previous chart upgrades by that chart's instructions, goes back, and upgrades again."""
    # That chart's init job tolerates no taint.
    release.run("kubectl", "taint", "node", "host", f"{host.TAINT}-")
    try:
        release.install(chart=RELEASED)
        refuses_changes(release)
        release.run("kubectl", "rollout", "pause", "deployment/meridian-router")
        release.apply(NEW, "--reuse-values")
        release.run("kubectl", "rollout", "status", "statefulset/meridian-node", "--timeout=3m")
        release.run("kubectl", "rollout", "resume", "deployment/meridian-router")
        release.expect("new", "new")
        release.run("helm", "rollback", "meridian", "1")
        release.expect("old", "old")
        release.apply(NEW)
        release.expect("new", "new")
    finally:
        release.run("kubectl", "taint", "node", "host", f"{host.TAINT}:NoSchedule")


def ipv6(release: Release) -> None:
    """The cluster works where pods have IPv6 addresses only."""
    release.install("--set=ipv6=true")
    release.expect("old", "old")


def main() -> None:
    every = (environments, quota, rollback, degraded, resize, fixed, released, ipv6)
    scenarios = {scenario.__name__: scenario for scenario in every}
    check(set(sys.argv[1:]) <= scenarios.keys(), f"the scenarios are: {', '.join(scenarios)}")
    isolate()
    failed = []
    with Podman() as podman, (plane := ControlPlane(podman.scratch)).running():
        podman.build_image()
        podman.run("tag", IMAGE, "localhost/meridian:old", "localhost/meridian:new")
        host.register(plane)
        for name in sys.argv[1:] or scenarios:
            began, release = time.monotonic(), Release(plane, podman, name)
            with release.host.running():
                try:
                    scenarios[name](release)
                    print(f"ok: {name}, {time.monotonic() - began:.0f} s: {scenarios[name].__doc__}", flush=True)
                except SystemExit as failure:
                    failed.append(name)
                    warnings = release.run("kubectl", "events", "--types=Warning")[-1500:]
                    print(f"FAILED: {name}: {failure}", release.run("kubectl", "get", "pods"), warnings, sep="\n")
            release.run("kubectl", "delete", "namespace", name, "--wait=false")
    check(not failed, f"FAILED: {', '.join(failed)}")


if __name__ == "__main__":
    main()
