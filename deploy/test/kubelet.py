"""Runs the pods of rendered manifests in podman as Kubernetes would: names, arguments, variables, users, volumes, jobs
and probes are those of the manifests. There is no scheduler, no autoscaler and no network policy."""

from __future__ import annotations

import os
import re
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from helm import Manifest, pod_template
from podman import Podman

# Every pod gets these, also if it wants no variables for other Services.
OWN_LINKS = {
    "KUBERNETES_SERVICE_HOST": "10.96.0.1",
    "KUBERNETES_SERVICE_PORT": "443",
    "KUBERNETES_PORT": "tcp://10.96.0.1:443",
}
ZONE = "topology.kubernetes.io/zone"


@dataclass
class Pod:
    """A pod's name, which is its container's name too, and what its manifest says."""

    name: str
    labels: dict[str, str]
    spec: dict[str, Any]
    service: str = ""

    @property
    def container(self) -> dict[str, Any]:
        container: dict[str, Any] = self.spec["containers"][0]
        return container


class Kubelet:
    """Pods on one network of podman. Volumes outlive their pods, and each pod that starts gets a new address."""

    def __init__(self, podman: Podman, network: str = "pods", ipv6: bool = False) -> None:
        self.podman, self.network = podman, network
        self.volumes = podman.scratch / "volumes" / network
        self.services: list[Manifest] = []
        self.addresses: dict[str, str] = {}
        self.config_maps: dict[str, dict[str, str]] = {}
        podman.run("network", "create", *(["--subnet", "fd00:7172::/64"] if ipv6 else []), network)

    def apply(self, manifests: list[Manifest]) -> None:
        """Starts all pods, and waits for none."""
        self.services += [manifest for manifest in manifests if manifest["kind"] == "Service"]
        self.config_maps |= {each["metadata"]["name"]: each["data"] for each in manifests if each["kind"] == "ConfigMap"}
        for pod in pods(manifests, "StatefulSet", "Deployment", "Job"):
            self.start(pod)

    def start(self, pod: Pod) -> None:
        """Starts a pod as a container of its name. One that ends is started again only if it is a job that failed."""
        context, rights = pod.spec.get("securityContext", {}), pod.container.get("securityContext", {})
        variables = self.variables(pod)
        command = ["run", "--detach", "--name", pod.name, "--hostname", pod.name, "--network", self.network]
        command += ["--no-healthcheck"]
        command += [option for alias in self.aliases(pod) for option in ("--network-alias", alias)]
        command += [option for key, value in variables.items() for option in ("--env", f"{key}={value}")]
        if pod.spec.get("restartPolicy") == "OnFailure":
            command += ["--restart", "on-failure"]
        if "runAsUser" in context:
            command += ["--user", f"{context['runAsUser']}:{context.get('runAsGroup', 0)}"]
        if rights.get("readOnlyRootFilesystem"):
            command += ["--read-only", "--read-only-tmpfs=false"]
        if not rights.get("allowPrivilegeEscalation", True):
            command += ["--security-opt", "no-new-privileges"]
        command += [f"--cap-drop={capability}" for capability in rights.get("capabilities", {}).get("drop", [])]
        for mount in pod.container.get("volumeMounts", []):
            command += ["--volume", f"{self.volume(pod, mount['name'])}:{mount['mountPath']}"]
        for volume in pod.spec.get("volumes", []):
            if source := volume.get("configMap"):
                for name, text in self.config_maps[source["name"]].items():
                    Path(self.volume(pod, volume["name"]), name).write_text(text)
        arguments = [expand(argument, variables) for argument in pod.container.get("args", [])]
        self.podman.run(*command, pod.container["image"], *arguments)
        self.addresses[pod.name] = self.podman.address(pod.name, self.network)

    def stop(self, pod: Pod) -> None:
        """Ends a pod in order, and removes its container."""
        grace = pod.spec.get("terminationGracePeriodSeconds", 30)
        self.podman.run("stop", "--time", str(grace), pod.name)
        self.podman.run("rm", pod.name)

    def replace(self, old: Pod, new: Pod) -> None:
        """Does what a rolling update does to one pod: stops it, starts it as `new`, and waits until that is ready."""
        self.stop(old)
        self.start(new)
        self.expect_ready([new], 60)

    def address(self, pod: Pod) -> str:
        """Returns the IP address with which the pod has started."""
        return self.addresses[pod.name]

    def log(self, pod: Pod) -> str:
        """Returns what the pod has said, the last lines only."""
        done = self.podman.try_run("logs", "--tail", "20", pod.name)
        return done.stdout + done.stderr

    def volume(self, pod: Pod, claim: str) -> str:
        """Returns the folder of a volume. A new one is like a fresh disk: it has a `lost+found`, and root owns it."""
        folder = self.volumes / f"{claim}-{pod.name}"
        if not folder.exists():
            (folder / "lost+found").mkdir(parents=True, mode=0o700)
            group = pod.spec.get("securityContext", {}).get("fsGroup", 0)
            os.chown(folder, 0, group)
            folder.chmod(0o2775 if group else 0o755)
        return str(folder)

    def variables(self, pod: Pod) -> dict[str, str]:
        """Returns the variables that Kubernetes sets, and then those of the manifest."""
        variables = dict(OWN_LINKS)
        if pod.spec.get("enableServiceLinks", True):
            variables |= {key: value for service in self.services for key, value in service_links(service)}
        for variable in pod.container.get("env", []):
            if "value" in variable:
                variables[variable["name"]] = variable["value"]
            elif source := variable["valueFrom"].get("configMapKeyRef"):
                variables[variable["name"]] = self.config_maps[source["name"]][source["key"]]
            else:
                variables[variable["name"]] = field(pod, variable["valueFrom"]["fieldRef"]["fieldPath"])
        return variables

    def aliases(self, pod: Pod) -> Iterator[str]:
        """Returns the pod's own name in DNS, and the Services that select it."""
        if pod.service:
            yield f"{pod.name}.{pod.service}"
        for service in self.services:
            if service["spec"]["selector"].items() <= pod.labels.items():
                yield service["metadata"]["name"]

    def probe(self, pod: Pod, kind: str) -> str:
        """Asks a probe of the pod, such as `readinessProbe`. Returns why it fails, or an empty text."""
        asked = pod.container[kind]["httpGet"]
        port = next(port["containerPort"] for port in pod.container["ports"] if asked["port"] in port.values())
        url = f"http://{self.address(pod)}:{port}{asked['path']}"
        try:
            urllib.request.urlopen(url, timeout=pod.container[kind].get("timeoutSeconds", 1)).close()
        except urllib.error.HTTPError as error:
            return f"{error.code} {error.read().decode().strip()}"
        except OSError as error:
            return str(error)
        return ""

    def expect_ready(self, expected: list[Pod], seconds: float) -> None:
        """Waits until all probes of these pods succeed. If some go on failing, ends the test with the pods' logs."""
        end = time.monotonic() + seconds
        while failing := [(pod, why) for pod in expected if (why := self.failing_probes(pod))]:
            if time.monotonic() > end:
                logs = [f"{pod.name}: {why}\n{self.log(pod)}" for pod, why in failing]
                sys.exit(f"not ready after {seconds:.0f} s: " + "\n".join(logs))
            expected = [pod for pod, _ in failing]
            time.sleep(0.1)

    def failing_probes(self, pod: Pod) -> dict[str, str]:
        """Returns the probes of a pod that fail now, and why."""
        probes = [kind for kind in pod.container if kind.endswith("Probe")]
        return {kind: why for kind in probes if (why := self.probe(pod, kind))}

    def wait_done(self, pod: Pod, seconds: float) -> bool:
        """Waits until a job has succeeded."""
        end = time.monotonic() + seconds
        while self.podman.run("inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", pod.name) != "exited 0":
            if time.monotonic() > end:
                return False
            time.sleep(0.1)
        return True


def pods(manifests: list[Manifest], *kinds: str) -> list[Pod]:
    """Returns the pods that manifests of these kinds ask for."""
    found = []
    for manifest in manifests:
        if manifest["kind"] in kinds:
            spec, name = manifest["spec"], manifest["metadata"]["name"]
            template, service = pod_template(manifest), spec.get("serviceName", "")
            for number in range(spec.get("replicas", 1)):
                # The zones take turns, as they do when pods are spread.
                labels = {**template["metadata"]["labels"], ZONE: f"zone-{number % 3}"}
                found.append(Pod(f"{name}-{number}", labels, template["spec"], service))
    return found


def expand(argument: str, variables: dict[str, str]) -> str:
    """Puts the values of variables in place of `$(NAME)`."""
    return re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), argument)


def field(pod: Pod, path: str) -> str:
    """Returns a field of the pod, as the downward API names it. A label that is not there is empty."""
    if label := re.fullmatch(r"metadata\.labels\['(.+)'\]", path):
        return pod.labels.get(label[1], "")
    return {"metadata.name": pod.name}[path]


def service_links(service: Manifest) -> Iterator[tuple[str, str]]:
    """Returns the variables by which Kubernetes tells pods of a Service that has an address."""
    if service["spec"].get("clusterIP") == "None":
        return
    name, address = service["metadata"]["name"].upper().replace("-", "_"), "10.96.0.2"
    first = service["spec"]["ports"][0]["port"]
    yield from (
        (f"{name}_SERVICE_HOST", address),
        (f"{name}_SERVICE_PORT", first),
        (f"{name}_PORT", f"tcp://{address}:{first}"),
    )
    for port in service["spec"]["ports"]:
        number = port["port"]
        yield f"{name}_SERVICE_PORT_{port['name'].upper()}", str(number)
        yield f"{name}_PORT_{number}_TCP", f"tcp://{address}:{number}"
        yield f"{name}_PORT_{number}_TCP_ADDR", address
