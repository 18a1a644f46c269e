"""The alerts do what they promise: each fires in its test, none during a rolling restart, and the runbook has them all."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[2]
RULES = ROOT / "deploy/helm/meridian/files/alerts.yaml"
TESTS = ROOT / "deploy/test/alerts_test.yaml"
RUNBOOK = "docs/operating/runbook.md"

# Time that a condition must last before its alert fires.
LASTS = {"critical": "5m", "warning": "15m", "info": "4h"}

Rule = dict[str, Any]


def run_tests() -> list[str]:
    """Returns the failures of the tests, as promtool tells them."""
    # promtool makes and syncs a database for each test: in memory that takes a fifth of the time on a busy disk.
    memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    with tempfile.TemporaryDirectory(dir=memory) as scratch:
        file = Path(scratch, "test.yaml")
        file.write_text(f"rule_files: ['{RULES}']\n{TESTS.read_text()}")
        command = ["promtool", "test", "rules", str(file)]
        env = {**os.environ, "TMPDIR": scratch}
        done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=120, check=False)
    return [done.stdout + done.stderr] if done.returncode else []


def expected_labels() -> dict[str, set[str]]:
    """Returns the names of the labels that each alert has when it fires in a test."""
    samples = [
        sample["labels"]
        for test in yaml.safe_load(TESTS.read_text())["tests"]
        for expression in test["promql_expr_test"]
        for sample in expression.get("exp_samples", [])
    ]
    found = {}
    for labels in samples:
        pairs = dict(re.findall(r'(\w+)="([^"]*)"', labels))
        if "severity" in pairs:
            found[pairs["alertname"]] = set(pairs)
    return found


def check_texts(rules: list[Rule], labels: dict[str, set[str]]) -> list[str]:
    """Returns the alerts whose level, time or texts are not as they should be."""
    faults = []
    for rule in rules:
        name, severity, texts = rule["alert"], rule["labels"]["severity"], rule["annotations"]
        if rule["for"] != LASTS.get(severity):
            faults.append(f"{name} is {severity} and waits for {rule['for']}")
        if set(texts) != {"summary", "description", "runbook_url"}:
            faults.append(f"{name} has the annotations {sorted(texts)}")
        unknown = set(re.findall(r"\$labels\.(\w+)", " ".join(texts.values()))) - labels.get(name, set())
        faults += [f"{name} names the label {label}, which it does not have" for label in sorted(unknown)]
    return faults


def check_runbook(rules: list[Rule]) -> list[str]:
    """Returns alerts without a section in the runbook, and sections without an alert."""
    sections = re.findall(r"^### (Meridian\w+)$", (ROOT / RUNBOOK).read_text(), re.MULTILINE)
    names = [rule["alert"] for rule in rules]
    faults = [f"{name} is in one of alerts and runbook only" for name in sorted({*names} ^ {*sections})]
    wrong = [rule for rule in rules if rule["annotations"]["runbook_url"] != f"{RUNBOOK}#{rule['alert'].lower()}"]
    return faults + [f"{rule['alert']} links to {rule['annotations']['runbook_url']}" for rule in wrong]


def main() -> int:
    """Runs all checks, and returns the exit code."""
    rules: list[Rule] = [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
    labels = expected_labels()
    silent = [f"no test expects {rule['alert']}" for rule in rules if rule["alert"] not in labels]
    results = {
        "no alert fires during a rolling restart, and in each other test those that it expects": run_tests(),
        f"each of {len(rules)} alerts fires in a test": silent,
        "levels, times and texts are complete": check_texts(rules, labels),
        "each alert links to its section in the runbook": check_runbook(rules),
    }
    for what, faults in results.items():
        print("\n".join([f"FAILED: {what}", *faults]) if faults else f"ok: {what}")
    return 1 if any(results.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
