"""Runs the tests of InfluxDB's clients for JavaScript."""

import subprocess
from pathlib import Path

import pytest


@pytest.mark.tools("javascript_clients")
@pytest.mark.usefixtures("dev_server")
def test_javascript_clients() -> None:
    file = Path(__file__).with_name("javascript_clients.js")
    subprocess.run(["node", "--test", "--test-reporter=spec", file], check=True)
