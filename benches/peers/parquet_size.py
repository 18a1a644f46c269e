"""Prints the points of a Parquet export, and the bytes that they take as one Parquet file for each measurement.

Times are delta-encoded, and each other column gets the encoding with which zstd makes it smallest.
"""

import io
import json
import sys
from pathlib import Path

import pyarrow as pa  # type: ignore[import-untyped]
import pyarrow.parquet as pq  # type: ignore[import-untyped]


def size(table: pa.Table, encodings: dict[str, str]) -> int:
    """Columns without an encoding get a dictionary."""
    file = io.BytesIO()
    others = [name for name in table.column_names if name not in encodings]
    pq.write_table(
        table, file, compression="zstd", use_dictionary=others, column_encoding=encodings, store_schema=False
    )
    return file.tell()


def smallest(table: pa.Table, fields: list[str]) -> int:
    encodings = {"time": "DELTA_BINARY_PACKED"}
    for name in fields:
        column = table.select([name])
        if pa.types.is_floating(column.schema[0].type):
            choices = [{}, {name: "PLAIN"}, {name: "BYTE_STREAM_SPLIT"}]
            encodings |= min((size(column, choice), at, choice) for at, choice in enumerate(choices))[2]
    return size(table, encodings)


def main() -> None:
    points = total = 0
    for folder in sorted(path for path in Path(sys.argv[1]).iterdir() if path.is_dir()):
        table = pa.concat_tables(pq.ParquetFile(file).read() for file in sorted(folder.glob("*/*.parquet")))
        fields = [field.name for field in table.schema if field.name != "time" and not pa.types.is_string(field.type)]
        points += sum(len(table) - table[name].null_count for name in fields)
        total += smallest(table.replace_schema_metadata(), fields)
    print(json.dumps([points, total]))


if __name__ == "__main__":
    main()
