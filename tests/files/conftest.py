"""A cluster for each file of tests, and a database for each test."""

import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest

from files.importing import Importer
from harness.cluster import Cluster

NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    started = Cluster(tmp_path_factory.mktemp("cluster"), nodes=1, shards=2)  # type: ignore[no-untyped-call]
    yield started
    started.stop()  # type: ignore[no-untyped-call]


@pytest.fixture
def files(cluster: Cluster, tmp_path: Path) -> Importer:
    return Importer(cluster, tmp_path, f"db{next(NUMBERS)}")
