"""Messages of remote write and remote read. The encoders check nothing, so that tests can send invalid ones."""

import itertools
import struct
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import cramjam

STALE: float = struct.unpack("<d", struct.pack("<Q", 0x7FF0_0000_0000_0002))[0]
METRIC_TYPES = ["unknown", "counter", "gauge", "histogram"]
MATCH_OPERATORS = ["=", "!=", "=~", "!~"]

Sample = tuple[int, float]
Matcher = tuple[str, str, str]


@dataclass
class Series:
    """Labels and samples, with times in milliseconds. Metadata is a type, a help text and a unit. Histograms are
    encoded. Each exemplar has a trace id."""

    labels: list[tuple[str, str]]
    samples: list[Sample]
    metadata: tuple[str, str, str] | None = None
    histograms: Sequence[bytes] = ()
    exemplars: Sequence[tuple[Sample, str]] = ()

    def bits(self) -> list[tuple[int, str]]:
        """Returns the samples in a form that tells NaNs apart, and both zeros."""
        return [(time, struct.pack(">d", value).hex()) for time, value in self.samples]


def series(name: str, samples: list[Sample], /, **labels: str) -> Series:
    return Series(sorted({"__name__": name, **labels}.items()), samples)


def histogram(time: int, counts: Sequence[int], total: float, schema: int = 0, count: int | None = None) -> bytes:
    """Encodes a native histogram with positive buckets from index -1 on. `count` replaces their sum."""
    deltas = b"".join(varint(zigzag(after - before)) for before, after in itertools.pairwise([0, *counts]))
    head = message(sum(counts) if count is None else count, None, float(total), zigzag(schema), None, 0)
    return head + field(11, message(zigzag(-1), len(counts))) + field(12, deltas) + field(15, time)


def zigzag(number: int) -> int:
    return 2 * number if number >= 0 else -2 * number - 1


def write_request(batch: Sequence[Series], version: int) -> bytes:
    if version == 1:
        return b"".join(map(series_of_version_1, batch))
    symbols: dict[str, int] = defaultdict(lambda: len(symbols), {"": 0})
    body = b"".join(series_of_version_2(one, symbols) for one in batch)
    return repeated(4, list(symbols)) + body


def series_of_version_1(one: Series) -> bytes:
    body = repeated(1, [message(*label) for label in one.labels]) + samples_of(one)
    exemplars = [message(message("trace_id", trace), float(value), time) for (time, value), trace in one.exemplars]
    body += repeated(3, exemplars) + repeated(4, one.histograms)
    encoded = field(1, body) if one.samples or one.histograms else b""
    if one.metadata:
        kind, text, unit = one.metadata
        encoded += field(3, message(METRIC_TYPES.index(kind), dict(one.labels)["__name__"], None, text, unit))
    return encoded


def series_of_version_2(one: Series, symbols: dict[str, int]) -> bytes:
    body = field(1, b"".join(varint(symbols[text]) for label in one.labels for text in label)) + samples_of(one)
    body += repeated(3, one.histograms)
    for (time, value), trace in one.exemplars:
        body += field(4, message(varint(symbols["trace_id"]) + varint(symbols[trace]), float(value), time))
    if one.metadata:
        kind, text, unit = one.metadata
        body += field(5, message(METRIC_TYPES.index(kind), None, symbols[text], symbols[unit]))
    return field(5, body)


def samples_of(one: Series) -> bytes:
    return repeated(2, [message(float(value), time) for time, value in one.samples])


def read_request(queries: Sequence[Sequence[Matcher]], start: int, end: int) -> bytes:
    request = b""
    for matchers in queries:
        encoded = [message(MATCH_OPERATORS.index(operator), name, value) for name, operator, value in matchers]
        request += field(1, message(start, end) + repeated(3, encoded))
    return request


def read_response(body: bytes) -> list[list[Series]]:
    """Returns the series of each query."""
    results = decode(bytes(cramjam.snappy.decompress_raw(body)))[1]
    return [[decode_series(one) for one in decode(result)[1]] for result in results]


def decode_series(data: bytes) -> Series:
    fields = decode(data)
    labels = [(label[1][0].decode(), label[2][0].decode()) for label in map(decode, fields[1])]
    return Series(labels, [(sample.get(2, [0])[0], sample.get(1, [0.0])[0]) for sample in map(decode, fields[2])])


def snappy(data: bytes) -> bytes:
    return bytes(cramjam.snappy.compress_raw(data))


def message(*values: float | str | bytes | None) -> bytes:
    """Encodes the fields 1, 2 and so on, without those that are None."""
    return b"".join(field(number, value) for number, value in enumerate(values, 1) if value is not None)


def repeated(number: int, values: Sequence[str | bytes]) -> bytes:
    return b"".join(field(number, value) for value in values)


def field(number: int, value: float | str | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value % 2**64)
    if isinstance(value, float):
        return varint(number << 3 | 1) + struct.pack("<d", value)
    data = value.encode(errors="surrogateescape") if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(data)) + data


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def decode(data: bytes) -> dict[int, list[Any]]:
    """Returns the values of a message by field number: signed integers, doubles and bytes."""
    fields: dict[int, list[Any]] = defaultdict(list)
    position = 0
    while position < len(data):
        key, position = decode_varint(data, position)
        if key & 7 == 1:
            fields[key >> 3] += struct.unpack_from("<d", data, position)
            position += 8
            continue
        number, position = decode_varint(data, position)
        if key & 7 == 0:
            fields[key >> 3].append(number - 2**64 if number >= 2**63 else number)
        else:
            fields[key >> 3].append(data[position : position + number])
            position += number
    return fields


def decode_varint(data: bytes, position: int) -> tuple[int, int]:
    """Returns the number and the position after it."""
    if data[position] < 128:
        return data[position], position + 1
    rest, end = decode_varint(data, position + 1)
    return rest << 7 | data[position] & 127, end
