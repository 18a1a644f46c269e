"""Workbooks, archives and single files of an export, written and read by other programs."""

import bz2
import datetime
import gzip
import io
import lzma
import zipfile

import openpyxl
import pandas
import pyarrow
import pyarrow.feather
import pytest
import xlwt

TABLE = "time,v\n2025-01-01,1\n"
MEMORY_BYTES = 1 << 30
HARD_ROWS = """\
m,host=7,the\\ site=\\ a f=1,i=1i,b=true,s="" 1767225600000000001
m,host=8,the\\ site=NA f=-2.5e-300,i=9223372036854775807i,s="  pad  " 1767225600000000001
m,host=8 s="1.10" 1782864000000000000
m,host=-9 s="=1+1;\\"x\\",y",f=3 -1
"""


def zipped(members):
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, data in members.items():
            archive.writestr(name, data)
    return content.getvalue()


def zstd(data):
    return pyarrow.compress(data, "zstd", asbytes=True)


@pytest.mark.parametrize("name", ["m.xlsx", "m.ods"])
def test_a_sheet_of_pandas_keeps_its_values(files, name):
    times = pandas.to_datetime(["2025-01-01 00:00:00", "2025-01-01 23:59:59"])
    frame = pandas.DataFrame({"When": times, "v": [1.234, None], "ok": [True, False], "s": ["007", 'a,"b"']})
    frame.to_excel(files.folder / name, index=False, startrow=2, startcol=1)
    files.load(name)
    assert files.rows() == [
        {"time": "2025-01-01T00:00:00Z", "v": 1.234, "ok": True, "s": "007"},
        {"time": "2025-01-01T23:59:59Z", "ok": False, "s": 'a,"b"'},
    ]


def test_an_old_workbook_with_a_date_and_a_time_of_day(files):
    book = xlwt.Workbook()
    sheet = book.add_sheet("data")
    for column, label in enumerate(["Tag", "Beginn", "kWh"]):
        sheet.write(0, column, label)
    for row in (1, 2):
        sheet.write(row, 0, datetime.date(2025, 1, 2), xlwt.easyxf(num_format_str="DD.MM.YYYY"))
        sheet.write(row, 1, datetime.time(row, 15), xlwt.easyxf(num_format_str="hh:mm"))
        sheet.write(row, 2, row / 2)
    book.save(str(files.folder / "m.xls"))
    files.shell(f"cat m.xls | meridian import - --measurement m --db {files.db}")
    assert files.rows() == [{"time": "2025-01-02T01:15:00Z", "kWh": 0.5}, {"time": "2025-01-02T02:15:00Z", "kWh": 1}]


def test_a_cover_sheet_leads_to_the_others_and_rows_keep_their_numbers(files):
    book = openpyxl.Workbook()
    book.active.append(["Customer", "No. 7"])
    sheet = book.create_sheet("Load curve")
    for row in [["time", "two\nlines", "w"], [datetime.date(2025, 1, 1), 1, 1], [datetime.date(2025, 1, 2), "?", 2]]:
        sheet.append(row)
    book.save(files.folder / "m.xlsx")
    (command,) = files.commands_for("m.xlsx")
    assert command.endswith("--sheet 'Load curve'")
    assert "line 3: field" in files.shell(command, code=9).stdout
    assert files.column("w") == [1, 2]
    files.load("m.xlsx --sheet 2 --null '?'")
    beside = files.save("n.json", '[{"time": "2025-01-01", "v": 7}]')
    files.load(f"m.xlsx {beside} --sheet 2 --null '?'")
    assert files.column("v", "n") == [7]
    assert '"Load curve"' in files.load("m.xlsx --sheet 3", code=3).stderr
    assert "no input is a workbook" in files.load(f"{files.save('m.csv', TABLE)} --sheet 1", code=2).stderr


def test_an_archive_is_a_folder(files):
    members = {"d/m.csv": TABLE, "n.lp.gz": gzip.compress(b"n v=2 1"), "__MACOSX/._m.csv": "x", "README.txt": "Hello"}
    assert "skipped all.zip/README.txt" in files.load(files.save("all.zip", zipped(members))).stderr
    assert (files.column("v"), files.column("v", "n")) == ([1], [2])


def test_descriptions_in_an_archive_lead_to_its_table(files):
    files.save("all.zip", zipped({"about.csv": "name,unit\nv,W\n", "m.csv": TABLE + "2025-01-02,2\n"}))
    files.shell(files.commands_for("all.zip")[0])
    assert files.column("v") == [1, 2]


def test_zstd_and_arrays_of_json(files):
    records = pandas.DataFrame({"time": ["2025-01-01", "2025-01-02"], "v": [1, 2]}).to_json(orient="records", indent=2)
    files.load(files.save("m.json.zst", zstd(records.encode())))
    assert files.column("v") == [1, 2]


@pytest.mark.parametrize(("name", "pack"), [("xz", lzma.compress), ("bzip2", bz2.compress)])
def test_other_compressions_are_named(files, name, pack):
    assert f"is compressed with {name}" in files.load(files.save("m.csv", pack(TABLE.encode())), code=3).stderr


def test_arrow_is_named(files):
    pyarrow.feather.write_feather(pyarrow.table({"v": [1]}), files.folder / "m.arrow")
    assert "is an Arrow" in files.load("m.arrow", code=3).stderr


def test_damaged_containers_store_nothing(files):
    whole = zipped({"m.csv": TABLE * 99})
    pandas.DataFrame({"time": ["2025-01-01"], "v": [1]}).to_excel(files.folder / "m.xlsx")
    damaged = [whole[:-30], whole[:40] + b"x" + whole[41:], (files.folder / "m.xlsx").read_bytes()[:-30]]
    for content in [*damaged, zstd(TABLE.encode() * 99)[:-3]]:
        assert files.commands_for(files.save("m", content)) == []


@pytest.mark.slow
def test_oversized_input_is_refused_under_a_cap_on_memory(files):
    rows = '<table:table-row table:number-rows-repeated="1000000">{}</table:table-row>'
    cell = '<table:table-cell table:number-columns-repeated="90" office:value-type="float" office:value="1"/>'
    ods = {
        "mimetype": "application/vnd.oasis.opendocument.spreadsheet",
        "content.xml": f"<table:table>{rows.format(cell)}</table:table>",
    }
    corners = openpyxl.Workbook()
    for row in range(1, 30_000):
        corners.active.cell(row, 1 if row % 2 else 16_000, row)
    corners.save(files.folder / "corners.xlsx")
    copies = xlwt.Workbook()
    sheet = copies.add_sheet("s")
    text = "x" * 32_000
    for row in range(60_000):
        sheet.write(row, 0, text)
    copies.save(str(files.folder / "copies.xls"))
    inputs = {
        "m.zip": zipped({"m.csv": b"\n" * (300 << 20)}),
        "m.csv.zst": zstd(TABLE.encode() + (b" " * 65_535 + b"\n") * 5_000),
        "m.xlsx": zipped({"xl/workbook.xml": "", "xl/sharedStrings.xml": b"<si/>" * (14 << 20)}),
        "m.ods": zipped(ods),
        "m.json": b'[{"s":"' + b"x" * (20 << 20),
    }
    for name in [*(files.save(name, content) for name, content in inputs.items()), "corners.xlsx", "copies.xls"]:
        assert "limit" in files.shell(f"meridian import {name} --db {files.db}", 3, MEMORY_BYTES).stderr, name


@pytest.mark.parametrize(
    "flags",
    [
        "--file m.csv",
        "--file m.csv.gz --time-zone Asia/Kolkata",
        "--file m.csv --format excel-csv",
        "--file m.parquet",
        "--file out/m.lp.zst",
    ],
)
def test_a_single_file_comes_back_with_its_tags_and_types(files, flags):
    files.load(files.save("rows.lp", HARD_ROWS))
    files.shell(f"meridian export --db {files.db} {flags}")
    files.shell(f"meridian import {flags.split()[1]} --db {files.db}_copy")
    assert files.rows(db=f"{files.db}_copy") == files.rows()
    schemas = [files.shell(f"meridian schema --db {db}").stdout for db in (files.db, f"{files.db}_copy")]
    assert schemas[0] == schemas[1]


@pytest.mark.parametrize(
    "command",
    [
        "export --format csv --out -",
        "export --format excel-csv --out -",
        "query m --format csv",
        "query m --format excel-csv --time-zone America/Denver",
        "query m --format json",
    ],
)
def test_stdout_comes_back(files, command):
    files.save("nan.csv", 'time,f\n2020-01-01T00:00:00Z,"NaN"\n2020-01-02T00:00:00Z,"-Inf"\n')
    files.load(files.save("rows.lp", HARD_ROWS))
    files.load("nan.csv --measurement m")
    load = f"meridian import - --measurement m --tags 'host,the site' --db {files.db}_copy"
    files.shell(f"meridian {command} --db {files.db} | {load}")
    assert files.rows(db=f"{files.db}_copy") == files.rows()
    assert "NaN" in files.column("f")


@pytest.mark.parametrize(
    ("language", "form"),
    [("influxql", "csv"), ("influxql", "excel-csv"), ("influxql", "json"), ("flux", "csv"), ("flux", "excel-csv")],
)
def test_answers_in_the_languages_of_influxdb_come_back(files, language, form):
    texts = ["007", "1.10", "true", "", "NaN", "NA", "1 000", "1,234", "950 W", "-1", "=1+1", " a "]
    fields = ",".join(f'text{at}="{text}"' for at, text in enumerate(texts))
    rows = f"m,id=007 {fields},f=1.234,b=true 1767225600000000001\nm f=-2 1767225601000000000"
    files.load(files.save("rows.lp", rows))
    text = {"influxql": "SELECT * FROM m GROUP BY *", "flux": f'from(bucket: "{files.db}") |> range(start: 0)'}
    query = f"meridian query --db {files.db} --{language} '{text[language]}' --format {form}"
    files.shell(f"{query} | meridian import - --db {files.db}_copy")
    assert files.rows(db=f"{files.db}_copy") == files.rows()


def test_nan_is_a_value_only_where_a_query_may_have_written_it(files):
    rows = ["time,own,whole,padded", "{}1Z,1.0,1,1.50", "{}2Z,NaN,NaN,NaN"]
    files.save("m.csv", "\n".join(row.format("2026-01-01T00:00:0") for row in rows))
    assert "--null NaN" in files.shell(f"meridian import m.csv --db {files.db}").stderr
    printed = files.shell(f"meridian query m --db {files.db} --fields own,whole,padded --format csv").stdout
    assert printed.endswith("01Z,1.0,1.0,1.5\n2026-01-01T00:00:02Z,NaN,,\n")
    files.shell(f"meridian import m.csv --null NaN --db {files.db}_copy")
    assert len(files.rows(db=f"{files.db}_copy")) == 1


def test_a_query_quotes_only_text_that_would_not_come_back(files):
    files.load(files.save("m.lp", 'm,ip=10.0.0.1,status=200 a="ok",b="USD 5",c="1.10",d="NA" 0'))
    files.shell(f"meridian query m --db {files.db} --format csv > m.csv")
    assert (files.folder / "m.csv").read_text().endswith('Z,10.0.0.1,200,ok,"USD 5","1.10","NA"\n')
    files.shell(f"meridian import m.csv --tags ip,status --db {files.db}_copy")
    assert files.rows(db=f"{files.db}_copy") == files.rows()


@pytest.mark.parametrize(
    "query",
    [
        "m",
        "--sql 'SELECT v FROM m ORDER BY time'",
        "--influxql 'SELECT v FROM m'",
        """--flux 'from(bucket: "{db}") |> range(start: 0) |> keep(columns: ["_value"])'""",
    ],
    ids=["plain", "sql", "influxql", "flux"],
)
def test_all_languages_mark_text_alike(files, query):
    cells = ["ok", "eu-1", '"007"', '"true"', '""', '"NA"', '"USD 5"', '" a "', '"10.0.0.1"']
    texts = [cell.strip('"') for cell in cells]
    files.load(files.save("m.lp", "\n".join(f'm v="{text}" 176722560{at}000000000' for at, text in enumerate(texts))))
    printed = files.shell(f"meridian query {query.format(db=files.db)} --db {files.db} --format csv").stdout
    assert [line.split(",")[-1] for line in printed.splitlines() if line][1:] == cells


def test_times_are_printed_with_the_offset_of_a_zone(files):
    files.load(files.save("m.lp", "m v=1 1761438600000000000\nm v=2 1761442200000000000"))
    expected = "time,v\n2025-10-26T02:30:00+02:00,1.0\n2025-10-26T02:30:00+01:00,2.0\n"
    for command in ["query m --format csv", "export --format csv --out -"]:
        assert files.shell(f"meridian {command} --db {files.db} --time-zone Europe/Berlin").stdout == expected


def test_export_tells_a_file_from_a_folder(files):
    files.load(files.save("two.lp", "m v=1 1\nn v=2 1"))
    export = f"meridian export --db {files.db}"
    assert "--file writes a single file" in files.shell(f"{export} --format csv --out out.csv").stderr
    for flags, cause in [
        ("--file m.csv", "one measurement, not 2"),
        ("--file m.xlsx", "cannot write .xlsx"),
        ("--file m.lp --format csv", "does not match"),
        ("--file m.lp --time-zone UTC", "only to CSV"),
        ("--file out.csv --measurement m", "not a plain file"),
    ]:
        assert cause in files.shell(f"{export} {flags}", code=2).stderr
    files.shell(f"{export} --file two.lp")
    assert (files.folder / "two.lp").read_text() == "m v=1.0 1\nn v=2.0 1\n"
    files.shell(f"{export} --file m.csv --measurement m")
    columns = pandas.read_csv(files.folder / "m.csv").to_dict("list")
    assert columns == {"time": ["1970-01-01T00:00:00.000000001Z"], "v": [1]}
