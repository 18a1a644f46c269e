"""pyarrow, pandas and DuckDB read our Parquet, and we read theirs. Needs MERIDIAN_BIN and MERIDIAN_SERVER."""

import json
import os
import random
import struct
import subprocess
import tempfile
import unittest
import uuid
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path

import duckdb
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("dev_server")]

NOON = datetime(2024, 7, 1, 12, tzinfo=UTC)
NOON_TEXT = "2024-07-01T12:00:00Z"
NOON_NANOS = 1_719_835_200 * 10**9
UTC_NANOS = pa.timestamp("ns", "UTC")
REFUSED = 3
PARTIAL = 9


class ParquetCase(unittest.TestCase):
    """A folder and a database for each test."""

    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.file = self.folder / "m.parquet"
        self.database = self.create_database()

    def create_database(self):
        name = f"parquet_{uuid.uuid4().hex}"
        self.meridian("db", "create", name)
        return name

    def meridian(self, *arguments, codes=(0,)):
        command = [os.environ["MERIDIAN_BIN"], *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        self.assertIn(done.returncode, codes, done.stderr)
        return done

    def load(self, *flags, path=None, codes=(0,)):
        done = self.meridian("import", path or self.file, "--db", self.database, *flags, codes=codes)
        return done.stdout + done.stderr

    def rows(self, measurement="m"):
        lines = self.meridian("query", measurement, "--db", self.database, "--format", "json").stdout.splitlines()
        return [{key: value for key, value in json.loads(line).items() if value is not None} for line in lines]

    def assert_rows(self, expected, measurement="m"):
        """Compares as JSON, in which 1, 1.0 and true differ."""
        self.assertEqual(json.dumps(self.rows(measurement), sort_keys=True), json.dumps(expected, sort_keys=True))


class TheyReadOurs(ParquetCase):
    def export(self, lines=None):
        if lines:
            (self.folder / "rows.lp").write_text("\n".join(lines) + "\n", encoding="utf-8")
            self.load(path=self.folder / "rows.lp")
        self.meridian("export", "--db", self.database, "--format", "parquet", "--out", self.folder / "out")
        return self.folder / "out" / "m"

    def test_all_types_over_two_days(self):
        times = [-1, NOON_NANOS + 1, NOON_NANOS + 2]
        out = self.export(
            [
                f'm,city=東京 f=5e-324,i={-(2**63)}i,u={2**64 - 1}u,b=true,s="" {times[0]}',
                f'm,city=Köln i={2**63 - 1}i,u=0u,s="two\nlines" {times[1]}',
                f"m f=1.5,b=false {times[2]}",
            ]
        )
        expected = pa.table(
            {
                "city": ["東京", "Köln", None],
                "f": [5e-324, None, 1.5],
                "i": [-(2**63), 2**63 - 1, None],
                "u": pa.array([2**64 - 1, 0, None], pa.uint64()),
                "b": [True, None, False],
                "s": ["", "two\nlines", None],
            }
        )
        table = pq.read_table(out).sort_by("time")
        self.assertEqual(table.select(expected.column_names), expected)
        self.assertEqual(table["time"].combine_chunks(), pa.array(times, UTC_NANOS))
        self.assertEqual(table["date"].to_pylist(), ["1969-12-31", "2024-07-01", "2024-07-01"])
        metadata = json.loads(table.schema.metadata[b"meridian"])
        self.assertEqual((metadata["measurement"], metadata["tags"]), ("m", ["city"]))
        self.assertEqual(sorted(stamp.value for stamp in pd.read_parquet(out)["time"]), times)
        found = duckdb.sql(f"select epoch_ns(time), city, f, i, u, b, s from '{out}/*/*.parquet' order by 1")
        self.assertEqual(found.fetchall(), list(zip(times, *expected.to_pydict().values(), strict=True)))

    def test_floats_keep_their_bits(self):
        bits = struct.pack("<4Q", 0x8000 << 48, 0x7FF0 << 48, 0xFFF0 << 48, 0x7FF8 << 48 | 0x1234)
        floats = pa.Array.from_buffers(pa.float64(), 4, [None, pa.py_buffer(bits)])
        pq.write_table(pa.table({"time": pa.array(range(4), UTC_NANOS), "v": floats}), self.file)
        self.load()
        self.assertEqual(pq.read_table(self.export())["v"].to_numpy().tobytes(), bits)

    def test_colliding_names(self):
        out = self.export([f"m,date=a,v=b V=1,v=2,Time=3,a.b=4 {NOON_NANOS}"])
        expected = {"tag:date": "a", "tag:v": "b", "V": 1, "v_2": 2, "field:Time": 3, "a.b": 4}
        self.assertEqual(pq.read_table(out).drop_columns(["time", "date"]).to_pylist(), [expected])
        found = duckdb.sql(f"select * exclude (time, date) from '{out}/*/*.parquet'")
        self.assertEqual(dict(zip(found.columns, found.fetchall()[0], strict=True)), expected)
        before = self.rows()
        self.database = self.create_database()
        self.load(path=out)
        self.assert_rows(before)

    def test_filters_over_several_row_groups(self):
        count = 75_000
        out = self.export([f'm,host=h{row // 250:03} v={row}i,s="{row}" {NOON_NANOS + row}' for row in range(count)])
        self.assertGreater(pq.read_metadata(next(out.rglob("*.parquet"))).num_row_groups, 1)
        self.assertEqual(pq.read_table(out)["s"].to_pylist(), [str(row) for row in range(count)])
        for host in (0, 260, 299):
            expected = list(range(250 * host, 250 * (host + 1)))
            self.assertEqual(pq.read_table(out, filters=[("host", "=", f"h{host:03}")])["v"].to_pylist(), expected)
            found = duckdb.sql(f"select list(s::int order by v) from '{out}/*/*.parquet' where host = 'h{host:03}'")
            self.assertEqual(found.fetchall(), [(expected,)])

    def test_an_export_that_pyarrow_has_changed_keeps_its_tags(self):
        table = pq.read_table(self.export([f"m,host={host} v=1,gone=2 {NOON_NANOS}" for host in "ab"]))
        changed = table.select(["v", "host", "time"]).append_column("added", [[7, 7]])
        pq.write_to_dataset(changed, self.folder / "changed", partition_cols=["host"])
        self.database = self.create_database()
        self.load(path=self.folder / "changed")
        self.assertCountEqual(self.rows(), [{"time": NOON_TEXT, "host": host, "v": 1, "added": 7} for host in "ab"])


class WeReadTheirs(ParquetCase):
    def test_pyarrow_types_codecs_and_page_versions(self):
        columns = {
            **{f"i{bits}": (f"int{bits}", -(2 ** (bits - 1)), -(2 ** (bits - 1))) for bits in (8, 16, 32, 64)},
            **{f"u{bits}": (f"uint{bits}", 2**bits - 1, 2**bits - 1) for bits in (8, 16, 32, 64)},
            "time": (UTC_NANOS, NOON, NOON_TEXT),
            "single": (pa.float32(), 1.25, 1.25),
            "price": (pa.decimal128(38, 18), Decimal("-21.3"), -21.3),
            "whole": (pa.decimal128(20, 0), Decimal(2**63 - 1), 2**63 - 1),
            "flag": (pa.bool_(), True, True),
            "empty": (pa.large_string(), "", ""),
            "category": (pa.dictionary(pa.int8(), pa.string()), "é", "é"),
            "id": (pa.uuid(), uuid.UUID(int=2**127 + 1).bytes, str(uuid.UUID(int=2**127 + 1))),
            "seen": (pa.timestamp("ms", "UTC"), NOON, NOON_TEXT),
            "opens": (pa.time64("us"), time(8, 30), "08:30:00"),
            "nothing": (pa.null(), None, None),
            "missing": (pa.float64(), None, None),
        }
        table = pa.table({name: pa.array([value], kind) for name, (kind, value, _) in columns.items()})
        for name, options in {
            "default": {},
            "zstd": {"compression": "zstd", "data_page_version": "2.0", "use_dictionary": False},
            "gzip": {"compression": "gzip", "use_dictionary": False},
            "spark": {"flavor": "spark", "compression": "none"},
        }.items():
            with self.subTest(name):
                pq.write_table(table, self.file, **options)
                self.load("--measurement", name)
                self.assert_rows([{key: value for key, (_, _, value) in columns.items() if value is not None}], name)

    def test_many_pages_of_text(self):
        texts = [f"text {row}" if row % 7 else None for row in range(2_000)]
        table = pa.table({"time": pa.array(range(2_000), UTC_NANOS), "s": texts, "v": range(2_000)})
        sizes = {"row_group_size": 900, "write_batch_size": 50, "data_page_size": 500, "dictionary_pagesize_limit": 999}
        for name in ("default", "DELTA_BYTE_ARRAY", "DELTA_LENGTH_BYTE_ARRAY"):
            options = {} if name == "default" else {"use_dictionary": False, "column_encoding": {"s": name}}
            pq.write_table(table, self.file, **sizes, **options)
            self.load("--measurement", name)
            self.assertEqual([(row["v"], row.get("s")) for row in self.rows(name)], list(enumerate(texts)))

    def test_a_number_that_is_a_time_wins_over_a_date(self):
        pq.write_table(pa.table({"date": [NOON.date()], "timestamp": [NOON_NANOS]}), self.file)
        self.load()
        self.assert_rows([{"time": NOON_TEXT, "date": "2024-07-01"}])

    def test_time_columns(self):
        berlin = ["--time-zone", "Europe/Berlin"]
        naive = NOON.replace(tzinfo=None)
        cases = [
            *(({"at": pa.array([NOON], pa.timestamp(unit, "Asia/Tokyo"))}, []) for unit in ("s", "ms", "us", "ns")),
            ({"at": [naive]}, []),
            ({"at": [naive.replace(hour=14)]}, berlin),
            ({"day": [date(2024, 7, 2)]}, ["--time-zone", "+12:00"]),
            ({"date": [NOON.date()], "time": [time(14)]}, berlin),
            ({"at": ["2024-07-01T14:00:00+02:00"]}, []),
            ({"time": ["01/07/2024 12:00"]}, ["--date-order", "dmy"]),
            ({"timestamp": [NOON_NANOS // 10**6]}, []),
            ({"at": [NOON.timestamp()]}, ["--time-column", "at", "--precision", "s"]),
        ]
        for number, (columns, flags) in enumerate(cases):
            with self.subTest(columns=columns, flags=flags):
                pq.write_table(pa.table({"v": [1], **columns}), self.file)
                self.load("--measurement", f"m{number}", *flags)
                self.assert_rows([{"time": NOON_TEXT, "v": 1}], f"m{number}")

    def test_pandas_indexes(self):
        frame = pd.DataFrame({"at": [NOON], "city": pd.Categorical(["Oslo"]), "v": [1.5], "gap": [float("nan")]})
        for name, indexed in {
            "range": frame,
            "filtered": frame.set_axis([17]),
            "unnamed": frame.set_index("at").rename_axis(None),
            "multiple": frame.set_index(["city", "at"]),
        }.items():
            with self.subTest(name):
                indexed.to_parquet(self.file)
                self.load("--measurement", name, "--tags", "city")
                self.assert_rows([{"time": NOON_TEXT, "city": "Oslo", "v": 1.5}], name)

    def test_stored_types_win(self):
        for value in (1, 2.0, Decimal("3.00")):
            pd.DataFrame({"time": [NOON], "v": [value]}).to_parquet(self.file)
            self.load()
            self.assert_rows([{"time": NOON_TEXT, "v": int(value)}])

    def test_duckdb_partitions(self):
        identifier = str(uuid.UUID(int=7))
        duckdb.sql(f"""
            copy (select timestamptz '{NOON_TEXT}' as seen, unnest(['São Paulo/SP', null]) as city, 21.5 as small,
                         1.25::decimal(18, 3) as large, uuid '{identifier}' as id, 'on'::enum('on', 'off') as state,
                         '[1]'::json as document, 200::utinyint as byte, null as absent, date '2024-07-01' as date)
            to '{self.folder}/parts' (format parquet, partition_by (date, city))""")
        self.load("--measurement", "m", "--tags", "city", path=self.folder / "parts")
        row = {"time": NOON_TEXT, "small": 21.5, "large": 1.25, "id": identifier, "state": "on", "document": "[1]"}
        row |= {"byte": 200, "date": "2024-07-01"}
        self.assertCountEqual(self.rows(), [row, {**row, "city": "São Paulo/SP"}])

    def test_columns_that_no_field_can_hold(self):
        for value in ([1, 2], {"a": 1, "b": 2}, b"\xff"):
            with self.subTest(value):
                pq.write_table(pa.table({"odd": [value], "time": [NOON], "v": [1]}), self.file)
                self.assertRegex(self.load(codes=[REFUSED]), r'(?s)column "odd".*--ignore')
                self.load("--ignore", "odd")
                self.assert_rows([{"time": NOON_TEXT, "v": 1}])

    def test_all_such_columns_are_named_at_once(self):
        pq.write_table(pa.table({"a": [[1]], "time": [NOON], "b": [b"\xff"], "v": [1]}), self.file)
        self.assertIn("--ignore a,b\n", self.load(codes=[REFUSED]))

    def test_lz4_and_half_floats(self):
        halves = pa.array([1.5]).cast(pa.float16())
        pq.write_table(pa.table({"time": [NOON], "v": halves}), self.file, compression="lz4")
        self.load()
        self.assert_rows([{"time": NOON_TEXT, "v": 1.5}])

    def test_the_order_of_local_timestamps_tells_a_repeated_hour(self):
        times = [datetime(2025, 10, 26, hour, tzinfo=UTC).replace(tzinfo=None) for hour in (1, 2, 2, 3)]
        pq.write_table(pa.table({"time": times * 2, "site": ["a"] * 4 + ["b"] * 4, "v": range(8)}), self.file)
        self.load("--time-zone", "Europe/Berlin")
        self.assertEqual([row["v"] for row in self.rows()], [0, 4, 1, 5, 2, 6, 3, 7])

    def test_decimals_are_rounded_only_on_request(self):
        digits = "0.12345678901234567890123"
        pq.write_table(pa.table({"time": [NOON, NOON], "v": [Decimal(1), Decimal(digits)]}), self.file)
        self.assertRegex(self.load(codes=[PARTIAL]), r'column "v".*--types')
        for name, value in (("string", digits), ("float", float(digits))):
            self.load("--measurement", name, "--types", f"v={name}", "--allow-overwrites")
            self.assert_rows([{"time": NOON_TEXT, "v": value}], name)

    def test_bad_times_leave_the_other_rows(self):
        table = pa.table({"time": [None, NOON.replace(year=1), NOON], "v": [1, 2, 3]})
        pq.write_table(table, self.file, flavor="spark")
        self.assertIn("0001-07-01", self.load(codes=[PARTIAL]))
        self.assert_rows([{"time": NOON_TEXT, "v": 3}])

    def test_refusals_name_the_remedy(self):
        for stamp, codec, flags, remedy in [
            (NOON, "brotli", [], "zstd"),
            (NOON, "snappy", ["--delimiter", ";"], "--delimiter"),
            (NOON, "snappy", ["--time-zone", "Asia/Tokyo"], "--time-zone"),
            ("03/04/2024", "snappy", [], "--date-order"),
        ]:
            with self.subTest(remedy):
                pq.write_table(pa.table({"time": [stamp], "v": [1]}), self.file, compression=codec)
                self.assertIn(remedy, self.load(*flags, codes=[REFUSED]))

    def test_damaged_files_end_cleanly(self):
        table = pa.table({"time": [NOON] * 3, "s": ["ab", "abc", None], "v": [1.0, None, 3.0]})
        encodings = {"time": "DELTA_BINARY_PACKED", "s": "DELTA_BYTE_ARRAY", "v": "BYTE_STREAM_SPLIT"}
        options = {"compression": "none", "use_dictionary": False, "store_schema": False, "write_statistics": False}
        pq.write_table(table, self.file, column_encoding=encodings, **options)
        whole = self.file.read_bytes()
        self.file.write_bytes(whole[:-10])
        self.assertRegex(self.load(codes=[REFUSED]), r"m\.parquet.*corrupt")
        rng = random.Random(1)
        for at in range(4, len(whole) - pq.read_metadata(pa.py_buffer(whole)).serialized_size):
            self.file.write_bytes(whole[:at] + rng.randbytes(1) + whole[at + 1 :])
            self.assertNotIn("panicked", self.load("--dry-run", codes=[0, REFUSED, PARTIAL]))
