"""Runs the tests of InfluxDB's client for Go."""

import os
import subprocess
from pathlib import Path

import pytest


@pytest.mark.slow
@pytest.mark.tools("go_client")
@pytest.mark.usefixtures("dev_server")
def test_go_client() -> None:
    tools = Path(os.environ["MERIDIAN_TEST_TOOLS"])
    variables = {"GO111MODULE": "off", "CGO_ENABLED": "0", "GOCACHE": str(tools / "go-cache")}
    variables["GOPATH"] = str(tools / "golang-github-influxdata-influxdb1-client-dev/usr/share/gocode")
    file = Path(__file__).with_name("go_client_test.go")
    subprocess.run(["go", "test", "-v", "-count=1", file], env=os.environ | variables, check=True)
