"""Installs the chart, upgrades it, loses a node and adds one: it is one cluster all along. Then installs two regions."""

from __future__ import annotations

import copy
import json
import shutil
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any

from helm import Manifest, refused_changes, release
from kubelet import Kubelet, Pod, pods
from podman import IMAGE, Podman

POINTS = 1000


def main() -> None:
    with Podman() as podman:
        podman.build_image()
        kubelet = Kubelet(podman)
        manifests = install(kubelet)
        back_up(kubelet)
        copy_by_pipeline(kubelet)
        for tag in ("test-2", "test-3"):
            podman.run("tag", IMAGE, f"localhost/meridian:{tag}")
            manifests = upgrade(kubelet, manifests, tag)
        lose_first_node(kubelet, manifests)
        replace_first_node(kubelet, manifests)
        add_node(kubelet, manifests)
        podman.remove_containers()
        install_two_regions(kubelet)


def install(kubelet: Kubelet) -> list[Manifest]:
    """Installs the chart with its own values, and writes some points."""
    began = time.monotonic()
    manifests = release()
    kubelet.apply(manifests)
    serving, [router, *_] = pods(manifests, "StatefulSet", "Deployment"), pods(manifests, "Deployment")
    kubelet.expect_ready(serving, 30)
    print(f"installed: every probe of {len(serving)} pods succeeds after {time.monotonic() - began:.0f} s")
    check_service_links(kubelet, router)
    write(kubelet, router)
    return manifests


def back_up(kubelet: Kubelet) -> None:
    """Runs the containers of the CronJob in their order, and then a restore as the chart's README derives it."""
    manifests = release("--set=backup.claim=backups")
    [job] = pods(manifests, "CronJob")
    restore = {**job.container, "args": ["backup", "restore", "/backups", "--db=test", "--as=restored"]}
    for container in [*job.spec["initContainers"], job.container, restore]:
        pod = Pod(job.name, job.labels, {**job.spec, "containers": [container]})
        kubelet.start(pod)
        check(kubelet.podman.run("wait", pod.name) == "0", f"{container['args']}: {kubelet.log(pod)}")
        kubelet.stop(pod)
    check_points(kubelet, pods(manifests, "Deployment")[0], "restored")
    print("the CronJob backs up to a claim and prunes, and a job derived from it restores all points")


def copy_by_pipeline(kubelet: Kubelet) -> None:
    """Runs the pod of `connect` with a pipeline from the change feed, which needs its volume."""
    text = '[from.changes]\ndatabase = "test"\n[to.meridian]\ndatabase = "copy"\n'
    manifests = release(f"--set-json=connect.pipelines.copy={json.dumps(text)}")
    own = [each for each in manifests if each["metadata"]["name"] == "meridian-connect"]
    [pod], router = pods(own, "StatefulSet"), pods(manifests, "Deployment")[0]
    kubelet.podman.run("exec", router.name, "/meridian", "db", "create", "copy")
    kubelet.apply(own)
    kubelet.expect_ready([pod], 30)
    end = time.monotonic() + 30
    while copied_rows(kubelet, pod) < POINTS:
        check(time.monotonic() < end, f"the pipeline does not copy: {kubelet.log(pod)}")
        time.sleep(0.2)
    check_points(kubelet, router, "copy")
    kubelet.stop(pod)
    check(Path(kubelet.volume(pod, "state"), "copy.position").exists(), "the pipeline has saved no position")
    print("a pipeline from the values copies all points, and keeps its position on its volume")


def copied_rows(kubelet: Kubelet, pod: Pod) -> int:
    with urllib.request.urlopen(f"http://{kubelet.address(pod)}:7175/metrics", timeout=15) as page:
        return next(int(line.split()[1]) for line in page if line.startswith(b"meridian_connect_rows_total"))


def upgrade(kubelet: Kubelet, old: list[Manifest], tag: str) -> list[Manifest]:
    """Replaces one pod after the other by one with another image: the last node first, and the routers at last."""
    new = release(tag=tag)
    check(not (refused := refused_changes(old, new)), f"Kubernetes would refuse the upgrade: {refused}")
    cluster = begun_cluster(kubelet, old)
    for job in pods(old, "Job"):
        kubelet.stop(job)
    for job in pods(new, "Job"):
        kubelet.start(job)
    for kind in ("StatefulSet", "Deployment"):
        for before, after in reversed(list(zip(pods(old, kind), pods(new, kind)))):
            kubelet.replace(before, after)
    check(begun_cluster(kubelet, new) == cluster, f"the upgrade to {tag} began another cluster")
    check_points(kubelet, pods(new, "Deployment")[0])
    code, said = smoke(kubelet, new)
    check(code == 0, f"`helm test` fails after the upgrade to {tag}: {said}")
    print(f"upgraded to {tag}: nothing immutable changed, the cluster is the same, all {POINTS} points are there")
    return new


def smoke(kubelet: Kubelet, manifests: list[Manifest], *options: str) -> tuple[int, str]:
    """Runs the pod of `helm test`, and returns its exit code and what it said."""
    [pod] = copy.deepcopy(pods(manifests, "Pod"))
    pod.container["args"] += options
    kubelet.start(pod)
    code, said = int(kubelet.podman.run("wait", pod.name)), kubelet.log(pod)
    kubelet.stop(pod)
    return code, said


def begun_cluster(kubelet: Kubelet, manifests: list[Manifest]) -> str:
    """Waits for the job that begins the cluster, and returns the id that it prints."""
    [job] = pods(manifests, "Job")
    check(kubelet.wait_done(job, 30), f"{job.name} does not end: {kubelet.log(job)}")
    return kubelet.podman.run("logs", job.name)


def check_service_links(kubelet: Kubelet, router: Pod) -> None:
    """Starts a router with the variables that Kubernetes sets by default: its error must name the way out."""
    linked = Pod("linked", {}, {**router.spec, "enableServiceLinks": True})
    kubelet.start(linked)
    code = kubelet.podman.run("wait", linked.name)
    check(code == "2" and "enableServiceLinks: false" in kubelet.log(linked), f"service links: {kubelet.log(linked)}")
    kubelet.stop(linked)
    print("service links: off in every pod; where they are on, the error names `enableServiceLinks: false`")


def lose_first_node(kubelet: Kubelet, manifests: list[Manifest]) -> None:
    """Empties the first node while the others are down, and runs the job again: it must not begin a second cluster."""
    nodes = pods(manifests, "StatefulSet")
    [job] = pods(manifests, "Job")
    for pod in [*nodes, job]:
        kubelet.stop(pod)
    shutil.rmtree(kubelet.volume(nodes[0], "data"))
    kubelet.start(nodes[0])
    kubelet.start(job)
    check(not kubelet.wait_done(job, 5), "a second cluster began at an empty node while the others were down")
    print("first node empty, others down: the job waits, and begins no second cluster")
    for pod in nodes[1:]:
        kubelet.start(pod)
    began, routers = time.monotonic(), pods(manifests, "Deployment")
    kubelet.expect_ready([*nodes[1:], *routers], 30)
    check_points(kubelet, routers[0])
    print(f"the others are back: they serve after {time.monotonic() - began:.0f} s, and all {POINTS} points are there")
    code, said = smoke(kubelet, manifests, "--timeout=5s")
    check(code != 0, f"`helm test` does not notice the lost node: {said}")
    print("`helm test` succeeds after each upgrade, and notices the lost node")


def replace_first_node(kubelet: Kubelet, manifests: list[Manifest]) -> None:
    """Gives up the node that has lost its volume. Its pod joins as a new node, and gets all copies."""
    [first, *_], router = pods(manifests, "StatefulSet"), pods(manifests, "Deployment")[0]
    [lost] = [node["id"] for node in status(kubelet, router)["nodes"] if node["address"].startswith(f"{first.name}.")]
    kubelet.stop(first)
    kubelet.podman.run("exec", router.name, "/meridian", "cluster", "replace", lost)
    kubelet.start(first)
    code, said = smoke(kubelet, manifests, "--timeout=60s")
    check(code == 0, f"{lost} was replaced, and copies are missing: {said}")
    check_points(kubelet, router)
    print("the pod with the empty volume has joined as a new node: every copy is there")


def add_node(kubelet: Kubelet, manifests: list[Manifest]) -> None:
    """Raises `nodes.count`: the new node gets its share of the copies."""
    grown, router = release("--set=nodes.count=4", tag="test-3"), pods(manifests, "Deployment")[0]
    kubelet.services += [manifest for manifest in grown if manifest["kind"] == "Service"]
    new = pods(grown, "StatefulSet")[3]
    kubelet.start(new)
    end = time.monotonic() + 60
    while not (copies := copies_on(status(kubelet, router), new)):
        check(time.monotonic() < end, f"{new.name} gets no copies: {kubelet.log(new)}")
        time.sleep(0.5)
    check_points(kubelet, router)
    print(f"a fourth node has joined, and has copies of {copies}")


def copies_on(status: dict[str, Any], pod: Pod) -> str:
    """Names the shards that a pod's node has copies of."""
    nodes = [node["id"] for node in status["nodes"] if node["address"].startswith(f"{pod.name}.")]
    shards = [group for group in status["groups"] if group["id"] != "g0"]
    return ", ".join(shard["id"] for shard in shards if any(replica["node"] in nodes for replica in shard["replicas"]))


def status(kubelet: Kubelet, router: Pod) -> dict[str, Any]:
    """Returns what `meridian cluster status` says."""
    state: dict[str, Any] = json.loads(
        kubelet.podman.run("exec", router.name, "/meridian", "cluster", "status", "--json")
    )
    return state


def install_two_regions(kubelet: Kubelet) -> None:
    """Installs one release for each of two regions, as the chart's README says: they form one cluster."""
    nodes = {
        "east": ["east-meridian-node-0.east-meridian-nodes:7172", "east-meridian-node-1.east-meridian-nodes:7172"],
        "west": ["west-meridian-node-0.west-meridian-nodes:7172"],
    }
    east = release(*region("east", 2, nodes["west"]), name="east")
    west = release(*region("west", 1, nodes["east"]), "--set=cluster.init=false", name="west")
    kubelet.apply(east)
    kubelet.apply(west)
    kubelet.expect_ready(pods(east + west, "StatefulSet", "Deployment"), 30)
    write(kubelet, pods(west, "Deployment")[0])
    check_points(kubelet, pods(east, "Deployment")[0])
    print("two regions, one release each: points written in one are read in the other")


def region(name: str, count: int, peers: list[str]) -> list[str]:
    return [f"--set=nodes.region={name}", f"--set=nodes.count={count}", f"--set=cluster.peers={{{','.join(peers)}}}"]


def write(kubelet: Kubelet, router: Pod) -> None:
    """Writes one point for each of many series, so that every shard has some."""
    lines = "\n".join(f"m,host=h{number} v={number}i 1000" for number in range(POINTS))
    url = f"http://{kubelet.address(router)}:8086/api/v2/write?bucket=test"
    urllib.request.urlopen(url, lines.encode(), timeout=15).close()


def check_points(kubelet: Kubelet, router: Pod, database: str = "test") -> None:
    """Expects every point that was written."""
    query = ["/meridian", "query", "m", "--db", database, "--agg", "count,sum", "--format", "json"]
    row = json.loads(kubelet.podman.run("exec", router.name, *query))
    check((row["count(v)"], row["sum(v)"]) == (POINTS, sum(range(POINTS))), f"points are missing: {row}")


def check(holds: bool, otherwise: str) -> None:
    if not holds:
        sys.exit(otherwise)


if __name__ == "__main__":
    main()
