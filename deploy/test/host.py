"""The one host of the test's Kubernetes cluster. Runs scheduled pods with `kubelet.py`, and reports their status."""

from __future__ import annotations

import json
import threading
import time
import urllib.error
from collections.abc import Iterator
from contextlib import contextmanager

from control_plane import ControlPlane
from helm import Manifest
from kubelet import Kubelet, Pod

# The host is tainted with this key, so only pods that tolerate it run.
TAINT = "dedicated"
VOLUMES = 40


def register(plane: ControlPlane) -> None:
    """Creates the Node, and volumes for claims to bind. Their paths are not used: `kubelet.py` keeps the data."""
    room = {"cpu": "100", "memory": "1Ti", "pods": "100"}
    node = {
        "metadata": {"name": "host"},
        "spec": {"taints": [{"key": TAINT, "effect": "NoSchedule"}]},
        "status": {"capacity": room, "allocatable": room},
    }
    plane.call("POST", "/api/v1/nodes", node)
    volume = {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
    for number in range(VOLUMES):
        plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"disk-{number}"}, "spec": volume})


class Host:
    """Runs the pods of one namespace. A node or router that exits stays down until its pod is deleted."""

    def __init__(self, plane: ControlPlane, kubelet: Kubelet, namespace: str) -> None:
        self.plane, self.kubelet = plane, kubelet
        self.path = f"/api/v1/namespaces/{namespace}"
        # Both by the UID of the pod.
        self.started: dict[str, Pod] = {}
        self.reported: dict[str, tuple[bool, int | None]] = {}

    @contextmanager
    def running(self) -> Iterator[None]:
        """Follows the API server for the length of a `with` block, and then removes all containers."""
        stop = threading.Event()
        thread = threading.Thread(target=self.follow, args=[stop])
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
            self.kubelet.podman.remove_containers()

    def follow(self, stop: threading.Event) -> None:
        while not stop.wait(0.5):
            try:
                self.reconcile()
            except urllib.error.HTTPError as error:
                # A pod may be deleted or replaced after it was listed.
                if error.code not in (404, 409):
                    raise
            except SystemExit as failure:
                # A thread would end on this without a message.
                raise RuntimeError(failure.code) from failure

    def reconcile(self) -> None:
        listed = {pod["metadata"]["uid"]: pod for pod in self.items("pods") if pod["spec"].get("nodeName")}
        wanted = {uid for uid, pod in listed.items() if "deletionTimestamp" not in pod["metadata"]}
        for uid in self.started.keys() - wanted:
            self.kubelet.stop(self.started.pop(uid))
        for uid in listed.keys() - wanted:
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}}
            self.plane.call("DELETE", f"{self.path}/pods/{listed[uid]['metadata']['name']}", options)
        for uid in wanted - self.started.keys():
            self.start(listed[uid])
        containers = json.loads(self.kubelet.podman.run("ps", "--all", "--format", "json"))
        codes = {each["Names"][0]: each["ExitCode"] for each in containers if each["State"] == "exited"}
        for uid, pod in self.started.items():
            self.report(uid, pod, codes.get(pod.name))

    def items(self, resource: str) -> list[Manifest]:
        return list(self.plane.call("GET", f"{self.path}/{resource}")["items"])

    def start(self, manifest: Manifest) -> None:
        about, spec = manifest["metadata"], manifest["spec"]
        self.kubelet.services = self.items("services")
        self.kubelet.config_maps = {each["metadata"]["name"]: each["data"] for each in self.items("configmaps")}
        self.started[about["uid"]] = Pod(about["name"], about["labels"], spec, spec.get("subdomain", ""))
        self.kubelet.start(self.started[about["uid"]])

    def report(self, uid: str, pod: Pod, code: int | None) -> None:
        """Writes the status of a pod if it has changed. `code` is the exit code of a container that has ended."""
        ready = code is None and not self.kubelet.failing_probes(pod)
        if self.reported.get(uid) == (ready, code):
            return
        phase, policy = "Running", pod.spec["restartPolicy"]
        container = {"name": pod.container["name"], "image": pod.container["image"], "ready": ready}
        ended = {"terminated": {"exitCode": code}}
        if code is None:
            container["state"] = {"running": {}}
        elif policy == "Never" or (policy == "OnFailure" and code == 0):
            phase, container["state"] = "Failed" if code else "Succeeded", ended
        else:
            container |= {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": ended}
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}]
        status = {"phase": phase, "conditions": conditions, "containerStatuses": [container]}
        self.plane.call("PATCH", f"{self.path}/pods/{pod.name}/status", {"status": status})
        self.reported[uid] = (ready, code)
