//! Runs the cases in `testdata`, and checks properties of the text readers.
//!
//! Empty lines separate the cases. `$` gives flags, separated by ` --`. `>` gives a line of input, with the escapes
//! `\t`, `\r` and `\xFF`. The other lines are the result: notes, then rows by line, or the refusal of the file.
//! `2!` is a bad row or cell, `2-` a row without values, and `try:` a flag that a refusal suggests. It is 2026-06-01.

use meridian_proto::v1::{self, field::Value};
use meridian_types::{FieldType, Timestamp};
use proptest::prelude::*;

use super::*;
use crate::{CsvSchema, NumberedRow, TableSchema};

const CASES: [(FileFormat, &str); 9] = [
    (FileFormat::Csv, include_str!("../../testdata/csv.txt")),
    (FileFormat::Csv, include_str!("../../testdata/types.txt")),
    (FileFormat::Csv, include_str!("../../testdata/times.txt")),
    (FileFormat::Csv, include_str!("../../testdata/time_columns.txt")),
    (FileFormat::Csv, include_str!("../../testdata/clock_changes.txt")),
    (FileFormat::Csv, include_str!("../../testdata/headers.txt")),
    (FileFormat::Csv, include_str!("../../testdata/annotated.txt")),
    (FileFormat::Csv, include_str!("../../testdata/wide.txt")),
    (FileFormat::JsonLines, include_str!("../../testdata/json_lines.txt")),
];

#[test]
fn golden() {
    let mut wrong = String::new();
    for (format, case) in cases() {
        let (given, expected): (Vec<_>, Vec<_>) = case.lines().partition(|line| line.starts_with(['#', '$', '>']));
        let found = outcome(format, &input(case), flags(case));
        if found != expected {
            wrong += &format!("{}\n{}\n\n", given.join("\n"), found.join("\n"));
        }
    }
    assert!(wrong.is_empty(), "found instead:\n\n{wrong}");
    assert!(cases().len() > 80);
}

#[test]
fn late_fraction_loads_whole() {
    let text = format!("time,v\n{}1,2.5\n", "1,2\n".repeat(99_999));
    let rows = read(FileFormat::Csv, text.as_bytes(), "--precision 1").unwrap().1;
    let values = Vec::from_iter(rows.into_iter().map(|row| row.1.unwrap().fields.remove(0).value.unwrap()));
    assert_eq!((values.len(), &values[0], &values[99_999]), (100_000, &Value::F64(2.0), &Value::F64(2.5)));
}

#[test]
fn records_may_cross_the_end_of_a_read() {
    for padding in 65_500..65_530 {
        let text = format!("time,v\r\n1,{}\r\n2,\"é\"\"\r\nb\" \r\n3,c", "x".repeat(padding));
        let found = outcome(FileFormat::Csv, text.as_bytes(), "--precision 1 --delimiter , --skip-lines 0");
        assert!(found[1].starts_with("3: ") && found[1].contains(r#"v="é\"\r\nb""#) && found[2].starts_with("5: "));
    }
}

#[test]
fn sizes_are_bounded() {
    let unclosed = format!("time,v\n1,\"a\n{}3,b\"", format!("2,{}\n", "x".repeat(1_000)).repeat(1_100));
    let rows = read(FileFormat::Csv, unclosed.as_bytes(), "--precision 1").unwrap().1;
    assert_eq!((&rows[0], rows.len()), (&(2, Err("a quote is not closed within 1 MiB".into())), 1_102));
    let endless = TextReader::open(FileFormat::Csv, &mut || Ok(Box::new(io::repeat(b'x'))), &options(""));
    assert_eq!(endless.unwrap_err().to_string(), "line 1 is longer than the limit of 16 MiB");
    let keys = String::from_iter((0..5_000).map(|key| format!("{{\"{key}\":1}}\n")));
    assert!(outcome(FileFormat::JsonLines, keys.as_bytes(), "")[0].contains("4097 distinct keys"));
}

#[test]
fn utf16_needs_no_flag() {
    let clean = "time\tv\n2026-03-04T00:00Z\t온도😀\n";
    for text in [clean.to_owned(), format!("\u{feff}{clean}")] {
        for encode in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes = Vec::from_iter(text.encode_utf16().flat_map(encode));
            assert_eq!(outcome(FileFormat::Csv, &bytes, ""), ["2: m v=\"온도😀\" 2026-03-04T00:00:00Z"]);
        }
    }
}

proptest! {
    #[test]
    fn dialects_give_the_same_rows(
        rows in prop::collection::vec((0..4_000_000_000_i64, -1e9..1e9, "x[a,;|\t\n\" é#]{0,3}"), 1..6),
        delimiter in "[,;|\t] ?",
        end in "\r\n|\n|\r",
        title in "(Plant 7, hall B\n\n)?",
        pattern in prop::sample::select(&["%FT%TZ", "%Y/%-m/%-d %T", "%d.%m.%Y %T", "%-d %b %Y %-I:%M:%S %p"][..]),
    ) {
        let mut text = format!("{title}Time{delimiter}v{delimiter}s{end}");
        let mut line = 2 + title.lines().count() as u64;
        let mut expected = Vec::new();
        for (second, float, note) in rows {
            let time = jiff::Timestamp::from_second(second).unwrap().strftime(pattern);
            let number = f64::to_string(&float).replace('.', if delimiter == ";" { "," } else { "." });
            text += &format!("{time}{delimiter}{number}{delimiter}\"{}\"{end}", note.replace('"', "\"\""));
            let fields = [("v", Value::F64(float)), ("s", Value::Text(note.clone()))]
                .map(|(name, value)| v1::Field { name: name.into(), value: Some(value) });
            let time = Some(second * 1_000_000_000);
            expected.push((line, Ok(v1::Row { measurement: "m".into(), tags: vec![], time, fields: fields.into() })));
            line += note.split('\n').count() as u64;
        }
        prop_assert_eq!(read(FileFormat::Csv, text.as_bytes(), "").unwrap().1, expected);
    }

    #[test]
    fn date_order_is_right_or_refused(
        days in prop::collection::vec(0..30_000_i64, 1..4),
        pattern in prop::sample::select(&["%d/%m/%Y", "%m/%d/%Y", "%-m/%-d/%y", "%d-%m-%y", "%y/%m/%d"][..]),
    ) {
        let times = Vec::from_iter(days.iter().map(|day| jiff::Timestamp::from_second(day * 86_400).unwrap()));
        let rows = String::from_iter(times.iter().map(|time| format!("{},1\n", time.strftime(pattern))));
        match read(FileFormat::Csv, format!("date,v\n{rows}").as_bytes(), "--now unknown") {
            Ok((_, rows)) => {
                let found = rows.into_iter().map(|row| i128::from(row.1.unwrap().time()));
                prop_assert!(found.eq(times.iter().map(|time| time.as_nanosecond())));
            }
            Err(error) => prop_assert!(error.to_string().ends_with("is ambiguous")),
        }
    }

    /// The series are interleaved or follow each other, and the file may run backwards.
    #[test]
    fn local_times_keep_both_passes_of_an_hour(
        minutes in prop::sample::select(&[5_i64, 15, 30, 60][..]),
        (zone, change) in prop::sample::select(
            &[("Europe/Berlin", 1_761_440_400), ("America/Denver", 1_762_070_400)][..]
        ),
        is_by_series: bool,
        is_reversed: bool,
    ) {
        let times = (-3 * 3_600..3 * 3_600).step_by(60 * minutes as usize).map(|offset| change + offset);
        let mut rows = Vec::from_iter(times.flat_map(|second: i64| [("a", second), ("b", second)]));
        rows.sort_by_key(|row| if is_by_series { row.0 } else { "" });
        if is_reversed {
            rows.reverse();
        }
        let zoned = |second| jiff::Timestamp::from_second(second).unwrap().in_tz(zone).unwrap();
        let local = |second| zoned(second).strftime("%F %R").to_string();
        let text = String::from_iter(rows.iter().map(|(site, second)| format!("{},{site},1\n", local(*second))));
        let flags = format!("--tags site --time-zone {zone}");
        let found = read(FileFormat::Csv, format!("time,site,v\n{text}").as_bytes(), &flags);
        let found = found.unwrap().1.into_iter().map(|row| row.1.unwrap().time() / 1_000_000_000);
        prop_assert!(found.eq(rows.iter().map(|row| row.1)));
    }

    #[test]
    fn consecutive_dates_show_their_order(
        start in 12_000..20_000_i64,
        pattern in prop::sample::select(&["%d/%m/%Y", "%m/%d/%Y", "%d.%m.%y", "%y.%m.%d", "%m-%d-%y", "%y/%m/%d"][..]),
    ) {
        let time = |step: i64| jiff::Timestamp::from_second(start * 86_400 + step * 21_600).unwrap();
        let times = Vec::from_iter((0..20_i64).map(time));
        let row = |time: &jiff::Timestamp| format!("{} {},1\n", time.strftime(pattern), time.strftime("%R"));
        let rows = String::from_iter(times.iter().map(row));
        match read(FileFormat::Csv, format!("date,v\n{rows}").as_bytes(), "") {
            Ok((_, rows)) => {
                let found = rows.into_iter().map(|row| i128::from(row.1.unwrap().time()));
                prop_assert!(found.eq(times.iter().map(|time| time.as_nanosecond())));
            }
            Err(error) => prop_assert!(false, "{error}"),
        }
    }

    #[test]
    fn damaged_files_never_panic(
        (format, case) in prop::sample::select(cases()),
        edits in prop::collection::vec(any::<(prop::sample::Index, prop::sample::Index, Option<u8>)>(), 1..5),
    ) {
        let mut bytes = input(case);
        for (to, from, byte) in edits {
            *to.get_mut(&mut bytes) = byte.unwrap_or(*from.get(&bytes));
            let (notes, rows) = read(format, &bytes, flags(case)).unwrap_or_default();
            // A line with a column for each time has several rows.
            let is_wide = notes.iter().any(|note| note.starts_with("each cell of the columns"));
            prop_assert!(rows.is_sorted_by(|a, b| a.0 < b.0 || is_wide && a.0 == b.0));
            prop_assert!(rows.iter().all(|row| row.1 != Err(CHANGED.into())));
        }
    }
}

fn cases() -> Vec<(FileFormat, &'static str)> {
    CASES.iter().flat_map(|(format, text)| text.split("\n\n").map(|case| (*format, case))).collect()
}

fn flags(case: &str) -> &str {
    case.lines().find_map(|line| line.strip_prefix("$ ")).unwrap_or_default()
}

fn input(case: &str) -> Vec<u8> {
    let lines = case.lines().filter_map(|line| line.strip_prefix('>')).map(|line| line.get(1..).unwrap_or_default());
    let text = String::from_iter(lines.flat_map(|line| [line, "\n"])).replace("\\t", "\t").replace("\\r", "\r");
    percent_encoding::percent_decode_str(&text.replace('%', "%25").replace("\\x", "%")).collect()
}

/// Parses the flags of `import`. `--precision` takes nanoseconds; `--stored` and `--schema` give the fields of `m`.
fn options(flags: &str) -> ImportOptions {
    let mut options = ImportOptions { default_measurement: Some("m".into()), ..ImportOptions::default() };
    options.time.now = Timestamp::new(1_780_272_000_000_000_000).ok();
    for (flag, value) in flags.split("--").filter_map(|flag| flag.trim().split_once(' ')) {
        let names = Vec::from_iter(value.split(',').map(String::from));
        let fields = Vec::from_iter(names.iter().filter_map(|name| name.split_once('=')).map(|(name, given)| {
            (name.to_owned(), FieldType::ALL.into_iter().find(|known| known.name() == given).unwrap())
        }));
        let table = TableSchema { measurement: "m".into(), tags: vec!["host".into()], fields };
        match flag {
            "measurement" => options.measurement = Some(value.into()),
            "now" => options.time.now = None,
            "sheet" => options.sheet = Some(value.into()),
            "null" => options.null = names,
            "tags" => options.tags = names,
            "ignore" => options.ignore = names,
            "types" => options.types = table.fields,
            "stored" => options.stored = [table].into(),
            "schema" => options.schema = Some(CsvSchema { table, escapes_formulas: true }),
            "time-column" => options.time.columns = names,
            "time-format" => options.time.format = Some(value.into()),
            "time-zone" => options.time.zone = Some(value.into()),
            "precision" => options.time.unit_nanos = value.parse().ok(),
            "date-order" => options.time.date_order = value.parse().ok(),
            "ambiguous-time" => options.time.ambiguous = value.parse().ok(),
            "delimiter" => options.text.delimiter = value.replace("space", " ").bytes().next(),
            "decimal" => options.text.decimal = value.parse().ok(),
            "encoding" => options.text.encoding = Some(value.into()),
            "skip-lines" => options.text.skip_lines = value.parse().ok(),
            "header" => options.text.header = names,
            other => panic!("unknown flag {other}"),
        }
    }
    options
}

fn read(format: FileFormat, bytes: &[u8], flags: &str) -> Result<(Vec<String>, Vec<NumberedRow>), TableReadError> {
    let mut reader = TextReader::open(format, &mut || Ok(Box::new(io::Cursor::new(bytes.to_vec()))), &options(flags))?;
    Ok((reader.mapping().notes.clone(), std::iter::from_fn(|| reader.next_row().unwrap()).collect()))
}

fn outcome(format: FileFormat, bytes: &[u8], flags: &str) -> Vec<String> {
    let mut reader =
        match TextReader::open(format, &mut || Ok(Box::new(io::Cursor::new(bytes.to_vec()))), &options(flags)) {
            Ok(reader) => reader,
            Err(TableReadError::Refused { message, remedy }) => {
                return vec![format!("error: {message}"), format!("help: {remedy}")];
            }
            Err(TableReadError::Ambiguous { message, remedy, choices }) => {
                let choices = choices
                    .iter()
                    .map(|choice| choice.spelling())
                    .map(|(flag, value)| format!("try: {flag} {}", value.unwrap()));
                return [format!("error: {message}"), format!("help: {remedy}")].into_iter().chain(choices).collect();
            }
            Err(other) => panic!("{other}"),
        };
    let mut lines = Vec::from_iter(reader.mapping().notes.iter().map(|note| format!("note: {note}")));
    let mut read = TableRow::default();
    while let Some(verdict) = reader.read_row(&mut read).unwrap() {
        match verdict {
            RowVerdict::Good => {
                lines.push(show(&(read.line, Ok(read.row.clone()))));
                lines.extend(read.bad_cells.iter().map(|cell| show(&(read.line, Err(cell.reason.clone())))));
            }
            RowVerdict::Empty => lines.push(format!("{}-", read.line)),
            RowVerdict::Bad(reason) => lines.push(show(&(read.line, Err(reason)))),
        }
    }
    lines
}

fn show((line, row): &NumberedRow) -> String {
    let row = match row {
        Ok(row) => row,
        Err(reason) => return format!("{line}! {reason}"),
    };
    let tags = String::from_iter(row.tags.iter().map(|tag| format!(",{}={:?}", tag.key, tag.value)));
    let fields = Vec::from_iter(row.fields.iter().map(|v1::Field { name, value }| match value.as_ref().unwrap() {
        Value::F64(value) => format!("{name}={value:?}"),
        Value::I64(value) => format!("{name}={value}i"),
        Value::U64(value) => format!("{name}={value}u"),
        Value::Boolean(value) => format!("{name}={value}"),
        Value::Text(value) => format!("{name}={value:?}"),
    }));
    format!("{line}: {}{tags} {} {}", row.measurement, fields.join(","), Timestamp::new(row.time()).unwrap())
}
