"""Compares the rows of two answers by their values, whatever types their clients give them."""

import math
from collections.abc import Iterable
from datetime import datetime
from decimal import Decimal
from typing import Any


def plain(value: Any) -> Any:
    if isinstance(value, datetime):
        return value.timestamp()
    return float(value) if isinstance(value, Decimal | int) and not isinstance(value, bool) else value


def sort_key(value: Any) -> str:
    """Rounds away what the order of a sum changes, but no digit of a time."""
    return f"{value + 0.0:.12g}" if isinstance(value, float) and abs(value) < 1e6 else repr(value)


def normal(rows: Iterable[Iterable[Any]], is_ordered: bool) -> list[list[Any]]:
    values = [[plain(value) for value in row] for row in rows]
    return values if is_ordered else sorted(values, key=lambda row: list(map(sort_key, row)))


def is_same(found: Any, expected: Any) -> bool:
    if isinstance(found, list):
        return len(found) == len(expected) and all(map(is_same, found, expected))
    if isinstance(found, float) and isinstance(expected, float):
        # Times are as large as that, and must be exact.
        return found == expected or (abs(found) < 1e6 and math.isclose(found, expected, rel_tol=1e-9, abs_tol=1e-7))
    return bool(found == expected)
