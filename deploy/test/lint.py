"""Checks the chart with each values file: Helm's own rules, Kubernetes' schemas, upgrades, and misspelt values."""

from __future__ import annotations

import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import kubernetes_validate  # type: ignore[import-untyped]
import tomllib
import yaml
from helm import CHART, Manifest, full_name, helm, refused_changes, render
from podman import ROOT

# Values that no file of ours sets, for the parts of the templates that only they reach.
OTHER_VALUES = """
image: {pullSecrets: [registry], routerTag: old}
ipv6: true
platformAssignsUser: true
jobs: {cpuLimit: 500m, priorityClassName: low, podAnnotations: {example.org/inject: "false"}}
cluster: {peers: ["db-1.example.org:7172"]}
nodes:
  zone: room-1
  podAnnotations: {example.org/inject: "false"}
  storageClass: fast
  domain: nodes.example.org
  settings: {log_bytes: 4GiB, flush_after: 5m}
  nodeSelector: {disk: nvme}
  tolerations: [{key: storage, operator: Exists, effect: NoSchedule}]
routers:
  service: {type: LoadBalancer, annotations: {example.org/internal: "true"}}
  nodeSelector: {disk: none}
  tolerations: [{key: storage, operator: Exists}]
backup: {url: "s3://backups/meridian", every: 5s, secret: s3, serviceAccount: backups, caSecret: s3-ca, cpuLimit: 1}
connect: {pipelines: {copy: "[from.changes]"}, secret: brokers, tokenSecret: token, storageClass: slow, podAnnotations: {a: b}}
log: {filter: meridian_raft=debug}
networkPolicy: {peers: [10.0.0.0/8]}
monitoring: {enabled: true, labels: {release: prometheus}}
"""

# Kinds of the Prometheus operator, whose schemas are not part of Kubernetes.
OPERATOR = {"ServiceMonitor", "PrometheusRule"}


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        other = Path(folder) / "values-other.yaml"
        other.write_text(OTHER_VALUES)
        later = later_chart(Path(folder))
        failures = [wrong for file in [*sorted(CHART.glob("values*.yaml")), other] for wrong in check(file, later)]
    if refused_changes(render(), render("--set=nodes.disk=1Ti")) != ["StatefulSet/meridian-node: volumeClaimTemplates"]:
        failures.append("the comparison of two charts does not notice another size of the volumes")
    failures += misspelt_values()
    about, product = (
        yaml.safe_load((CHART / "Chart.yaml").read_text()),
        tomllib.loads((ROOT / "Cargo.toml").read_text()),
    )
    if about["appVersion"] != product["workspace"]["package"]["version"]:
        failures.append("appVersion in Chart.yaml is not the version in Cargo.toml")
    if failures:
        sys.exit("\n".join(failures))


def check(values: Path, later: Path) -> list[str]:
    """Names what is wrong with the chart under these values, and with an upgrade to the later chart."""
    about = yaml.safe_load((CHART / "Chart.yaml").read_text())
    versions = [re.findall(r"\d+\.\d+", about["kubeVersion"])[0], about["annotations"]["newest-kubernetes"]]
    option = f"--values={values}"
    linted, manifests = helm("lint", "--strict", str(CHART), option), render(option)
    failures = [linted.stdout] if linted.returncode else []
    failures += [wrong for version in versions for wrong in invalid(manifests, version)]
    failures += [f"an upgrade changes {field}" for field in refused_changes(manifests, render(option, chart=later))]
    if not failures:
        print(f"{values.name}: {len(manifests)} manifests, valid for Kubernetes {' and '.join(versions)}, upgradable")
    return [f"{values.name}: {failure}" for failure in failures]


def later_chart(folder: Path) -> Path:
    """Returns a copy of the chart that has the number of a later version."""
    chart = folder / "meridian"
    shutil.copytree(CHART, chart)
    about = yaml.safe_load((chart / "Chart.yaml").read_text())
    (chart / "Chart.yaml").write_text(yaml.safe_dump({**about, "version": "99.1.0", "appVersion": "99.1"}))
    return chart


def invalid(manifests: list[Manifest], version: str) -> Iterator[str]:
    """Names what the API server of this version would refuse or ignore."""
    for manifest in manifests:
        if manifest["kind"] in OPERATOR:
            continue
        try:
            kubernetes_validate.validate(manifest, version, strict=True)
        except kubernetes_validate.ValidationError as error:
            where = ".".join(str(part) for part in error.path)
            yield f"{full_name(manifest)} is invalid for Kubernetes {version}: {where}: {error.message}"


def misspelt_values() -> Iterator[str]:
    """Sets an unknown value in each part of values.yaml, and names the parts that let it pass."""
    places = list(parts(yaml.safe_load((CHART / "values.yaml").read_text())))
    accepted = [
        place for place in places if "misspelt" not in helm("template", str(CHART), f"--set={place}misspelt=1").stderr
    ]
    if not accepted:
        print(f"misspelt values are refused in all {len(places)} parts of values.yaml")
    yield from (f"a misspelt value passes: {place}misspelt" for place in accepted)


def parts(values: dict[str, Any], prefix: str = "") -> Iterator[str]:
    """Returns the prefixes of all values. Empty objects are free lists of labels, except for settings."""
    if values or prefix.endswith("settings."):
        yield prefix
    for key, value in values.items():
        if isinstance(value, dict):
            yield from parts(value, f"{prefix}{key}.")


if __name__ == "__main__":
    main()
