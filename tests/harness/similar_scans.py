"""Scans of one shape that differ in one detail, for queries that might take one of them for another."""

import os
import random
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TypeVar

import pytest

from harness.settings import SEED

# The text of each detail of a scan, such as its field or its time range.
Scan = dict[str, str]
Query = TypeVar("Query")

QUERY_COUNTS = [
    pytest.param(100, id="few"),
    pytest.param(int(os.environ.get("MERIDIAN_TEST_QUERIES", "3000")), id="many", marks=pytest.mark.slow),
]


def similar_scans(draw: random.Random, details: Mapping[str, Callable[[], str]]) -> list[Scan]:
    """Returns two or three scans. Each differs from the first in one detail, unless it is a third one."""
    first = {name: detail() for name, detail in details.items()}
    scans = [first]
    for _ in range(draw.choice([1, 1, 2])):
        name = draw.choice(list(details))
        other = details[name]()
        while len(scans) == 1 and other == first[name]:
            other = details[name]()
        scans.append(first | {name: other})
    return scans


@dataclass(frozen=True)
class Comparison:
    """The outcome of one query."""

    has_data: bool
    # True if the query has another answer with its first scan in place of the others.
    tells_scans_apart: bool
    faults: list[str]


def check_all(compare: Callable[[Query], Comparison], queries: list[Query]) -> None:
    """Fails if an answer differs, or if too few of the queries could have shown a fault."""
    with ThreadPoolExecutor(4) as pool:
        outcomes = list(pool.map(compare, queries))
    faults = sorted((fault for one in outcomes for fault in one.faults), key=len)
    with_data, telling = sum(one.has_data for one in outcomes), sum(one.tells_scans_apart for one in outcomes)
    print(f"seed {SEED}: {len(queries)} queries, {with_data} with data, {telling} telling, {len(faults)} differences")
    assert not faults, "\n\n".join(faults[:20])
    assert with_data > len(queries) * 2 / 3
    assert telling > len(queries) / 3
