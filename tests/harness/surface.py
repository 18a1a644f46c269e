"""The routes and gRPC methods that the binary offers, and calls of any of them."""

import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped]

from harness.settings import REPOSITORY


def call(channel: Any, path: str, message: bytes = b"", metadata: Sequence[tuple[str, str]] = ()) -> tuple[str, str]:
    """Calls a method of any shape with one message. Returns the name and the text of the status of its first reply."""
    replies = channel.stream_stream(path)(iter([message]), metadata=metadata, timeout=30)
    try:
        next(replies, None)
        return "OK", ""
    except grpc.RpcError as error:
        return error.code().name, error.details()
    finally:
        replies.cancel()


def surface_routes() -> list[tuple[str, ...]]:
    """Returns the process, the method and the path of each HTTP route that the binary has."""
    lines = (REPOSITORY / "cli/testdata/surface/http.txt").read_text().splitlines()
    return [tuple(line.split()) for line in lines if "?" not in line]


def surface_methods() -> list[str]:
    """Returns each gRPC method that the binary has, as in `Data/Write`."""
    text = (REPOSITORY / "cli/testdata/surface/grpc.txt").read_text()
    return ["/".join(names) for names in re.findall(r"^service meridian\.v1\.(\w+): (\w+)\(", text, re.MULTILINE)]


def data_messages(folder: Path) -> Any:
    """Compiles and returns the module with the messages of the service `Data`."""
    sources = sorted((REPOSITORY / "proto/meridian/v1").glob("*.proto"))
    command = [sys.executable, "-m", "grpc_tools.protoc", f"-I{REPOSITORY}/proto", f"--python_out={folder}"]
    subprocess.run([*command, *sources], check=True)
    sys.path.append(str(folder))
    return __import__("meridian.v1.data_pb2", fromlist=["data_pb2"])
