"""Lets Argo CD install and upgrade the example application, on a real control plane and with real pods.

Also checks the selectors of the example for Velero, which needs the same objects.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import host
import tools
import yaml
from chart import check, check_points, write
from compose_stack import until
from control_plane import ControlPlane, isolate
from helm import CHART, Manifest
from lifecycle import VALUES, Release
from podman import IMAGE, ROOT, Podman

EXAMPLES = ROOT / "deploy/examples/kubernetes"
ARGO = "/apis/argoproj.io/v1alpha1/namespaces/argocd"
# The binary of Argo CD's command line has its servers too.
PACKAGES = {"argocd": "argocd-cli=3.4.3", "redis-server": "redis-server", "helm": "kubernetes-helm"}


def main() -> None:
    programs = {program: tools.from_conda(package, program) for program, package in PACKAGES.items()}
    isolate()
    with Podman() as podman, (plane := ControlPlane(podman.scratch)).running():
        podman.build_image()
        podman.run("tag", IMAGE, "localhost/meridian:old", "localhost/meridian:new")
        host.register(plane)
        configure(plane)
        repository = commit_chart(podman.scratch / "repository")
        with argo_running(plane, programs):
            release = Release(plane, podman, "meridian")
            stays_in_sync(release, repository)
            velero_selects(release)
            release = Release(plane, podman, "small")
            with release.host.running():
                installs_and_upgrades(release, repository)


def stays_in_sync(release: Release, repository: str) -> None:
    """Syncs the example with all optional workloads. Its pods tolerate no host, so they do not run."""
    application = example(repository)
    values = application["spec"]["source"]["helm"]["valuesObject"]
    values["backup"] = {"claim": "backups", "every": "5s"}
    values["connect"] = {"pipelines": {"copy": "[from.changes]"}}
    release.plane.call("POST", f"{ARGO}/applications", application)
    await_sync(release.plane, "Progressing", "registry.example.org/meridian:0.6.0")
    release.plane.call("DELETE", f"{ARGO}/applications/meridian")
    print("ok: the example is in sync, with an autoscaler, backups and pipelines", flush=True)


def velero_selects(release: Release) -> None:
    """The schedule covers no claim but that of the backups, and its hook finds the container that mounts it."""
    template = yaml.safe_load((EXAMPLES / "velero.yaml").read_text())["spec"]["template"]
    check(template["includedNamespaces"] == [release.namespace], "the two examples name different namespaces")
    [rule], [resource] = template["labelSelector"]["matchExpressions"], template["hooks"]["resources"]
    covered = f"{rule['key']} {rule['operator'].lower()} ({','.join(rule['values'])})"
    hooked = ",".join([covered, *map("=".join, resource["labelSelector"]["matchLabels"].items())])

    def selected(kind: str, selector: str) -> list[Manifest]:
        return list(json.loads(release.run("kubectl", "get", kind, f"--selector={selector}", "--output=json"))["items"])

    until("all nodes and the pipelines have claims", 60, lambda: len(selected("pvc", "")) == 21)
    check(not selected("pvc", covered), "Velero would save the claims of nodes or pipelines")
    volumes = [volume for pod in selected("pods", covered) for volume in pod["spec"].get("volumes", [])]
    claims = [each["persistentVolumeClaim"]["claimName"] for each in volumes if "persistentVolumeClaim" in each]
    check(claims == ["backups"], f"the pods that Velero saves bring in these claims: {claims}")
    [pod], [hook] = selected("pods", hooked), resource["pre"]
    [container] = (each for each in pod["spec"]["containers"] if each["name"] == hook["exec"]["container"])
    mounts = {mount["mountPath"]: mount["name"] for mount in container["volumeMounts"]}
    check(mounts[hook["exec"]["command"][-1]] == "backups", "the hook does not write to the claim")
    print("ok: Velero's selectors match the claim of the backups, and the pod that mounts it", flush=True)


def installs_and_upgrades(release: Release, repository: str) -> None:
    plane, application = release.plane, example(repository)
    application["spec"]["source"]["helm"] = {"valuesObject": VALUES}
    application["spec"]["destination"]["namespace"] = release.namespace
    plane.call("POST", f"{ARGO}/applications", application)
    await_sync(plane, "Healthy", "localhost/meridian:old")
    write(release.kubelet, release.router())
    for router_tag, kept in (("old", "router"), ("", "node")):
        before = release.pods(kept).keys()
        source = {"helm": {"valuesObject": {"image": {"tag": "new", "routerTag": router_tag}}}}
        plane.call("PATCH", f"{ARGO}/applications/meridian", {"spec": {"source": source}})
        await_sync(plane, "Healthy", "localhost/meridian:new", f"localhost/meridian:{router_tag or 'new'}")
        release.settle()
        check(release.pods(kept).keys() == before, f"this step of the upgrade restarted a {kept}")
        check_points(release.kubelet, release.router())
    check(len(release.host.items("pods")) == 5, "there are other pods than three nodes, a router and the init job")
    print("ok: Argo CD installs a cluster, and upgrades first its nodes and then its router", flush=True)


def example(repository: str) -> Manifest:
    application: Manifest = yaml.safe_load((EXAMPLES / "argocd.yaml").read_text())
    application["spec"]["source"]["repoURL"] = repository
    return application


def await_sync(plane: ControlPlane, health: str, *images: str) -> None:
    """Waits until the present spec is synced, and the application has this health and exactly these images."""
    wanted, found = ("Synced", health, set(images)), ()
    status: Manifest = {}

    def holds() -> bool:
        nonlocal found, status
        application = plane.call("GET", f"{ARGO}/applications/meridian")
        status = application.get("status", {})
        sync, summary = status.get("sync", {}), status.get("summary", {})
        found = (sync.get("status"), status.get("health", {}).get("status"), set(summary.get("images", [])))
        return found == wanted and sync["comparedTo"]["source"] == application["spec"]["source"]

    try:
        until(f"the application is {wanted}", 300, holds)
    except SystemExit:
        unsynced = [each for each in status.get("resources", []) if each.get("status") != "Synced"]
        print(found, unsynced, status.get("conditions"), status.get("operationState", {}).get("message"), sep="\n")
        raise


def configure(plane: ControlPlane) -> None:
    """Creates what Argo CD's installation would. Its package has no schemas, so the two kinds accept any field."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}]
    for kind in ("Application", "AppProject"):
        group, plural = "argoproj.io", f"{kind.lower()}s"
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions}
        definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
        plane.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    plane.client("kubectl", "wait", "crd", "--all", "--for=condition=Established").check_returncode()
    plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": "argocd"}})
    labels, path = {"app.kubernetes.io/part-of": "argocd"}, "/api/v1/namespaces/argocd"
    plane.call("POST", f"{path}/configmaps", {"metadata": {"name": "argocd-cm", "labels": labels}})
    secret = {"metadata": {"name": "argocd-secret", "labels": labels}, "stringData": {"server.secretkey": "test"}}
    plane.call("POST", f"{path}/secrets", secret)
    allowed = {"sourceRepos": ["*"], "destinations": [{"server": "*", "namespace": "*"}]}
    project = {"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": {"name": "default"}}
    plane.call("POST", f"{ARGO}/appprojects", project | {"spec": allowed})


def commit_chart(folder: Path) -> str:
    """Returns the URL of a new repository with the chart as it is in the working tree."""
    shutil.copytree(CHART, folder / CHART.relative_to(ROOT))
    git = ["git", "-C", str(folder), "-c", "user.name=test", "-c", "user.email=test@example.org"]
    for command in ("init --quiet --initial-branch=main", "add .", "commit --quiet --message=chart"):
        subprocess.run([*git, *command.split()], env={"PATH": os.environ["PATH"]}, check=True)
    return folder.as_uri()


@contextmanager
def argo_running(plane: ControlPlane, programs: dict[str, str]) -> Iterator[None]:
    """Runs Redis, the repository server and the application controller for the length of a `with` block."""
    folder = plane.folder / "argocd"
    folder.mkdir()
    variables = {
        "PATH": f"{Path(programs['helm']).parent}:{os.environ['PATH']}",
        "KUBECONFIG": str(plane.config),
        # The cluster of KUBECONFIG stands for https://kubernetes.default.svc.
        "ARGOCD_FAKE_IN_CLUSTER": "true",
        "ARGOCD_GPG_ENABLED": "false",
        "ARGOCD_ASK_PASS_SOCK": str(folder / "ask-pass"),
    } | dict.fromkeys(("HOME", "TMPDIR", "ARGOCD_PLUGINSOCKFILEPATH"), str(folder))
    argocd, redis = programs["argocd"], "--redis=127.0.0.1:6379"
    commands = {
        "redis": [programs["redis-server"], "--bind", "127.0.0.1"],
        "argocd-repo-server": [argocd, redis, "--address=127.0.0.1", "--metrics-address=127.0.0.1"],
        "argocd-application-controller": [argocd, redis, "--repo-server=127.0.0.1:8081", "--namespace=argocd"],
    }
    with ExitStack() as stack:
        for name, command in commands.items():
            log = stack.enter_context((folder / f"{name}.log").open("w"))
            env = variables | {"ARGOCD_BINARY_NAME": name}
            server = stack.enter_context(subprocess.Popen(command, cwd=folder, env=env, stdout=log, stderr=log))
            stack.callback(server.kill)
        try:
            yield
        except SystemExit:
            for name in commands:
                print(f"{name}:\n{(folder / f'{name}.log').read_text()[-2000:]}")
            raise


if __name__ == "__main__":
    main()
