"""What an import says before it stores anything is what then happens."""

import json
import random
import re
from dataclasses import dataclass

import pytest

from files.importing import Importer


@dataclass(frozen=True)
class Advice:
    """A command or flags that a refusal prints, and the line below them."""

    words: str
    outcome: str

    def count(self, noun: str) -> int:
        found = re.search(rf"([\d,]+) {noun}", self.outcome)
        return int(found[1].replace(",", "")) if found else 0


def advice_for(files: Importer, arguments: str) -> list[Advice]:
    errors = files.load(arguments, code=3).stderr
    return [Advice(*found) for found in re.findall(r"^  (\S.*)\n    (.*)$", errors, re.MULTILINE)]


def doubtful_table(chance: random.Random) -> tuple[str, str, int]:
    """Returns a table that is rejected, its flags, and the number of its rows. No two rows have the same value."""
    times = chance.choice(
        [
            ["03/04/2025", "05/06/2025", "07/08/2025"],
            ["2025-01-01", "2025-01-02", "2025-01-02", "2200-01-01"],
            [f"2025-10-26 {clock}" for clock in ("01:30", "02:00", "02:30", "02:00", "02:30", "03:00")],
            [f"2025-03-30 {clock}" for clock in ("01:00", "02:00", "03:00")],
        ]
    )
    keys = [
        (time, site, unit)
        for site in "ab"[: chance.randint(1, 2)]
        for unit in range(chance.randint(1, 3))
        for time in times
    ]
    keys += chance.sample(keys, chance.choice([0, 0, 2]))
    keys += [("2025-13-45", "a", 0)] * (len(keys) > 8 and chance.random() < 0.5)
    if chance.random() < 0.3:
        chance.shuffle(keys)
    rows = "".join(f"{time},{site},{unit},{number}.5\n" for number, (time, site, unit) in enumerate(keys))
    return "time,site,unit_id,v\n" + rows, "--time-zone Europe/Berlin" * ("03-30" in times[0]), len(keys)


@pytest.mark.parametrize("seed", range(24))
def test_advice_stores_what_it_says(files, seed):
    text, flags, rows = doubtful_table(random.Random(seed))
    arguments = f"{files.save('m.csv', text)} {flags}"
    advice = advice_for(files, arguments)
    assert advice
    if advice[0].words.startswith("meridian"):
        assert advice[0].count("overwritten") + advice[0].count("skipped") == 0
    for number, one in enumerate(advice):
        db = f"{files.db}_{number}"
        is_command = one.words.startswith("meridian")
        command = one.words if is_command else f"meridian import {arguments} --db {files.db} {one.words}"
        files.shell(command.replace(files.db, db), code=9 if one.count("rejected") else 0)
        stored = files.rows(db=db)
        tags = json.loads(files.shell(f"meridian schema --db {db} --json").stdout)["tags"]
        series = {tuple(row.get(tag) for tag in tags) for row in stored}
        assert (len(stored), len(series)) == (one.count("rows? in"), one.count("series, and")), one
        assert rows - len(stored) == sum(one.count(loss) for loss in ("overwritten", "skipped", "rejected")), one


def test_a_loss_of_series_is_named_and_is_no_ready_command(files):
    rows = "".join(f"{probe};2025-01-13 10:00:00;{v}\n" for probe in "abcd" for v in range(5))
    assert advice_for(files, files.save("m.csv", "Series;Time;Value\n" + rows)) == [
        Advice("--tags Series --allow-overwrites", "stores 4 rows in 4 series, and loses 16 overwritten rows"),
        Advice("--allow-overwrites", "stores 1 row in 1 series, and loses 3 series and 19 overwritten rows"),
    ]


@pytest.mark.parametrize("name", ["driver_id", "driver"])
def test_the_number_with_fewer_values_is_the_tag(files, name):
    rows = "".join(f"2025-01-{day:02},{(day + 3 * key) % 17},{key}\n" for key in range(3) for day in range(1, 29))
    first, _ = advice_for(files, files.save("m.csv", f"time,trips,{name}\n" + rows))
    assert first.words.endswith(f"--tags {name}")
    assert first.outcome == "stores 84 rows in 3 series, and loses nothing"


def test_stored_rows_with_other_text_get_a_warning(files):
    files.load(files.save("m.csv", "time,hall,site,v\n2025-01-13,h,a,1\n2025-01-14,h,a,1\n") + " --tags hall")
    assert "warning" not in files.load("m.csv").stderr
    files.save("m.csv", "time,hall,site,v\n2025-01-13,h,b,2\n2025-01-14,other,b,2\n")
    for flags in ("--dry-run", ""):
        warning = files.load(f"m.csv {flags}").stderr
        assert 'at least 1 stored row of "m" with other text: "site" is "a" at 2025-01-13' in warning
        assert "--tags site" in warning


def test_stored_rows_with_other_clocks_are_not_advised_a_tag(files):
    files.load(files.save("m.csv", "day,taken,v\n2025-01-13,08:00,1\n"))
    warning = files.load(files.save("m.csv", "day,taken,v\n2025-01-13,09:00,2\n")).stderr
    assert "with it in --time-column" in warning
    assert "--tags" not in warning


def test_a_field_gets_another_type_as_the_note_says(files):
    files.load(files.save("m.json", '{"time":"2025-01-13T00:00:00Z","value":"12"}'))
    assert 'DROP MEASUREMENT "m"' in files.load("m.json --types value=float", code=3).stderr
    files.shell(f"meridian export --db {files.db} --measurement m --format csv --file m.csv")
    files.shell(f"""meridian query --influxql 'DROP MEASUREMENT "m"' --db {files.db}""")
    files.load("m.csv --types value=float")
    assert files.column("value") == [12]


def test_a_dry_run_rejects_the_future_in_a_new_database(files):
    files.save("m.csv", "time,v\n2025-01-01,1\n2200-01-01,2\n")
    assert "1 line would be rejected" in files.load("m.csv --dry-run", code=9).stdout
    assert "1 line rejected" in files.load("m.csv", code=9).stdout


def test_a_column_for_each_year_becomes_rows(files):
    files.save("m.csv", "country,2001,2002,2003\na,1,2,3\nb,4,,6\n")
    assert "5 points stored" in files.load("m.csv --batch-lines 2").stdout
    stored = sorted((row["country"], row["time"][:4], row["value"]) for row in files.rows())
    assert stored == [("a", "2001", 1), ("a", "2002", 2), ("a", "2003", 3), ("b", "2001", 4), ("b", "2003", 6)]


@pytest.mark.parametrize("other", ["10:{:02}", "2025-02-01 10:{:02}", "10:{:02}-11:00", "1{}"])
def test_times_and_readings_are_not_advised_as_tags(files, other):
    hours = [1, 2, 3, 3, 4, 4, 5]
    rows = "".join(f"2025-01-13 0{hour}:00,{other.format(row)},{row}.5\n" for row, hour in enumerate(hours))
    advice = advice_for(files, files.save("m.csv", "time,other,v\n" + rows))
    assert advice
    assert not any("--tags" in command.words for command in advice)


def test_periods_as_a_tag_are_said_to_leave_only_the_date(files):
    rows = "".join(f"2025-10-{day},{period},{period}.5\n" for day in (26, 27) for period in range(1, 49))
    name = files.save("m.csv", "date,code,v\n" + rows)
    assert advice_for(files, name)[0].outcome.startswith("gives each row only its date as time, stores 96 rows")
    assert "autumn" not in files.load(name, code=3).stderr
    assert "only its date as time" in files.load(f"{name} --tags code").stderr


def test_an_advised_encoding_shows_the_names(files):
    files.shell(r"printf 'time,\223\144\227\315\201\151\201\152\n2025-01-13,1\n' > m.csv")
    outcomes = [advice.outcome for advice in advice_for(files, "m.csv")]
    assert any(outcome.startswith('reads names such as "電力（）"') for outcome in outcomes)


def test_a_clock_that_shows_the_skipped_hour_is_offered_an_offset(files):
    files.save("m.csv", "time,v\n" + "".join(f"2025-03-09 0{hour}:00,{hour}.5\n" for hour in range(5)))
    first = advice_for(files, "m.csv --time-zone America/New_York")[0]
    assert first.words.endswith("--time-zone=-05:00")
    assert first.outcome == "assumes that the clock never changes, stores 5 rows in 1 series, and loses nothing"


@pytest.mark.parametrize(("flags", "prefix"), [("", "m"), ("--measurement weather", "weather")])
def test_the_commands_for_the_tables_of_one_file_keep_them_apart(files, flags, prefix):
    tables = {"daily": [{"time": "2025-01-01T00:00Z", "v": 24}], "hourly": [{"time": "2025-01-01T00:00Z", "v": 1}]}
    for command in files.commands_for(f"{files.save('m.json', json.dumps(tables))} {flags}"):
        files.shell(command)
    assert files.column("v", f"{prefix}_daily") == [24]
    assert files.column("v", f"{prefix}_hourly") == [1]


def test_the_features_of_geojson_are_rows(files):
    features = [
        {
            "type": "Feature",
            "properties": {"mag": number + 0.5, "time": 1_736_762_400_000 + number * 60_000},
            "geometry": {"type": "Point", "coordinates": [1.5, 2.5]},
        }
        for number in range(2)
    ]
    files.load(files.save("m.json", json.dumps({"type": "FeatureCollection", "features": features})))
    found = [(row["time"], row["properties.mag"]) for row in files.rows()]
    assert found == [("2025-01-13T10:00:00Z", 0.5), ("2025-01-13T10:01:00Z", 1.5)]
