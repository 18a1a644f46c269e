"""Tables that could lose rows: each is loaded whole, or refused with commands that load it."""

import json

import pytest

SITES = "time,site,v\n2025-01-01,a,1\n2025-01-01,b,2\n"
AUTUMN = ["01:30", "02:00", "02:30", "02:00", "02:30", "03:00"]
BERLIN = "--time-zone Europe/Berlin"
INTERVALS = "From (date);From (time);Until (date);Until (time);v\n" + "".join(
    f"2025-01-01;0{hour}:00;2025-01-01;0{hour + 1}:00;{hour}\n" for hour in range(2)
)
SPRING = "time,v\n2025-03-30 01:00,1\n2025-03-30 02:00,2\n"

# The file, its flags, and for each command that is advised its last words and the times and values that it stores.
ADVICE = {
    "date order": (
        "date,v\n03/04/2025,1\n",
        "",
        {"--date-order dmy": {"2025-04-03T00:00": 1}, "--date-order mdy": {"2025-03-04T00:00": 1}},
    ),
    "decimal mark": (
        "date;v\n2025-01-01;1,234\n",
        "",
        {"--decimal comma": {"2025-01-01T00:00": 1.234}, "--decimal point": {"2025-01-01T00:00": 1234}},
    ),
    "pairs of columns": (
        INTERVALS,
        "",
        {
            "--time-column 'From (date),From (time)'": {"2025-01-01T00:00": 0, "2025-01-01T01:00": 1},
            "--time-column 'Until (date),Until (time)'": {"2025-01-01T01:00": 0, "2025-01-01T02:00": 1},
        },
    ),
    "a clock that is set late": (
        SPRING,
        BERLIN,
        {
            "--ambiguous-time later": {"2025-03-30T00:00": 1, "2025-03-30T01:00": 2},
            "--ambiguous-time skip": {"2025-03-30T00:00": 1},
        },
    ),
    "no header": (
        "2025-01-01,1\n2025-01-02,2\n",
        "",
        {"--header time,column_2": {"2025-01-01T00:00": 1, "2025-01-02T00:00": 2}},
    ),
    "days of a spreadsheet": (
        "time,v\n45658.5,1\n",
        "",
        {"--time-format excel": {"2025-01-01T12:00": 1}},
    ),
    "an abbreviation": (
        "time,v\n2025-07-01 12:00 BST,1\n",
        "",
        {"--time-zone Europe/London": {"2025-07-01T11:00": 1}},
    ),
    "two abbreviations": ("time,v\n2025-07-01 12:00 IST,1\n2025-07-01 12:00 CST,2\n", "", {}),
}


@pytest.mark.parametrize("case", ADVICE)
def test_each_command_that_is_advised_loads_the_file(files, case):
    text, flags, outcomes = ADVICE[case]
    commands = files.commands_for(f"{files.save('m.csv', text)} {flags}")
    assert [command.partition(f"--db {files.db} ")[2] for command in commands] == list(outcomes)
    for number, (command, values) in enumerate(zip(commands, outcomes.values(), strict=True)):
        files.shell(command.replace(files.db, f"{files.db}_{number}"))
        rows = files.rows(db=f"{files.db}_{number}")
        assert {row["time"][:16]: row.get("v", row.get("column_2")) for row in rows} == values


def test_a_command_settles_all_doubts_at_once(files):
    text = "date;id;Температура\n03/04/2025;1;1,234\n03/04/2025;2;2,345\n".encode("cp1251")
    commands = files.commands_for(files.save("m.csv", text))
    command = next(command for command in commands if "windows-1251" in command)
    files.shell(command)
    assert [(row["id"], row["Температура"]) for row in files.rows()] == [("1", 1.234), ("2", 2.345)]


def test_text_that_tells_rows_apart_becomes_a_tag(files):
    text = "time,state,site,part,v\n" + "".join(
        f"2025-01-0{day},ok,{site},{part},1\n" for site in "ab" for part in "xyz" for day in (1, 2)
    )
    assert 'column "site" is a tag' in files.load(files.save("m.csv", text)).stderr
    assert len(files.rows()) == 12
    schema = files.shell(f"meridian schema --db {files.db} --json").stdout
    assert json.loads(schema)["tags"] == ["part", "site"]


def test_all_files_of_an_import_get_the_tag_that_one_needs(files):
    files.save("in/1.csv", "time,site,v\n2025-01-01,a,1\n")
    files.save("in/2.csv", "time,site,v\n2025-01-01,b,2\n")
    assert 'measurements "1", "2"' in files.load("in --dry-run").stdout
    files.load("in --measurement m")
    assert files.column("v") == [1, 2]


def test_no_tag_is_inferred_against_a_flag_or_a_field(files):
    text = "time,hall,site,v\n2025-01-01,h,a,1\n2025-01-01,h,b,2\n"
    command, _ = files.commands_for(f"{files.save('m.csv', text)} --tags hall")
    files.shell(command)
    assert files.column("site") == ["a", "b"]
    files.load(files.save("n.lp", 'n site="a" 1'))
    assert "--tags site" in files.load(files.save("n.csv", SITES), code=3).stderr
    assert len(files.rows("n")) == 1


def test_a_date_without_its_time_of_day_is_refused(files):
    command = files.commands_for(f"{files.save('m.csv', INTERVALS)} --time-column 'From (date)'")[0]
    files.shell(command)
    assert files.column("time") == ["2025-01-01T00:00:00Z", "2025-01-01T01:00:00Z"]


def test_a_repeated_hour_is_kept_for_each_inferred_series(files):
    rows = "".join(f"2025-10-26 {clock},{site},{v}\n" for site in "ab" for v, clock in enumerate(AUTUMN))
    files.save("m.csv", "time,site,v\n" + rows)
    files.load(f"m.csv {BERLIN}")
    assert files.column("v") == sorted(2 * list(range(6)))


def test_a_repeated_hour_in_utc_suggests_a_zone(files):
    rows = "".join(f"2025-10-26 {clock},{v}.5\n" for v, clock in enumerate(AUTUMN))
    zoned, lossy = files.commands_for(files.save("m.csv", "time,v\n" + rows))
    assert (zoned.endswith(BERLIN), lossy.endswith("--allow-overwrites")) == (True, True)
    files.shell(zoned)
    assert len(files.rows()) == len(AUTUMN)


def test_counts_are_exact_however_far_apart_rows_are(files):
    rows = "".join(f"{1_700_000_000 + second},{site},1\n" for site in "ab" for second in range(60_000))
    files.save("m.csv", "time,site,v\n" + rows)
    summary = json.loads(files.load("m.csv --allow-overwrites --json").stdout)
    assert (summary["points"], summary["replaced"], summary["overwrites"]["rows"]) == (120_000, 120_000, 60_000)


def test_duplicates_and_gaps_are_no_errors(files):
    done = files.load(files.save("m.csv", "time,v\n2025-01-01,1\n2025-01-02,\n2025-01-01,1\n"))
    assert "3 lines read\n1 point stored\n" in done.stdout
    assert "1 line without values" in done.stdout
    assert "line 4 repeats line 2" in done.stderr


def test_a_bad_cell_is_named_and_its_advice_works(files):
    done = files.load(files.save("m.csv", "time,t,rain\n2025-01-01,4,1\n2025-01-02,5,T\n"), code=9)
    assert '1 cell rejected\n  line 3: field "rain": "T"' in done.stdout
    assert "add --null T;" in done.stderr
    assert (files.column("t"), files.column("rain")) == ([4, 5], [1, None])
    files.load("m.csv --null T")


@pytest.mark.parametrize(
    ("cells", "flag", "values"),
    [(["MM", "MM", "1"], "--null MM", [1]), (["1 W", "2 W", "3 W"], "--types v=string", ["1 W", "2 W", "3 W"])],
)
def test_the_flag_of_a_note_changes_what_it_names(files, cells, flag, values):
    files.save("m.csv", "time,v\n" + "".join(f"2025-01-0{day},{cell}\n" for day, cell in enumerate(cells, 1)))
    assert flag.split()[0] in files.load("m.csv --dry-run").stdout
    files.load(f"m.csv {flag}")
    assert files.column("v") == values


def test_lines_of_a_pipe_are_stored_while_it_is_open(files):
    stored = f"meridian query m --db {files.db} --format csv 2>/dev/null | grep -q ,$v"
    for command, value in [("write", 1), ("import -", 2)]:
        wait = f"for try in {{1..300}}; do {stored} && break; sleep 0.1; done"
        feed = f"v={value}; echo m v=$v; {wait}; {stored} || echo 'a bad line'"
        files.shell(f"({feed}) | meridian {command} --db {files.db}")


def test_at_a_limit_on_series_only_new_ones_are_refused(files):
    files.load(files.save("old.lp", "".join(f"m,id={number} v=1 1\n" for number in range(20))))
    files.shell(f"meridian db alter {files.db} --max-series 20")
    probe = f"echo m,probe=$try v=1 1 | meridian write --db {files.db}"
    files.shell(f"for try in {{1..100}}; do {probe} || exit 0; sleep 0.1; done; exit 1")
    lines = "".join(f"m,id={number} v=2 2\n" for number in range(21))
    assert "line 21:" in files.load(files.save("new.lp", lines), code=9).stdout
    assert files.column("v").count(2) == 20
