//! Compares the output of a query with the answer of the reference model.

use std::collections::BTreeMap;

use meridian_model::{AnswerRow, Question};
use meridian_types::{Timestamp, Value};

use crate::commands::line::Shown;

/// Cells of a row by column, without the empty ones.
type Cells = BTreeMap<String, String>;

/// Panics if the text does not have these rows.
pub(crate) fn check(text: &str, question: &Question, shown: &Shown, rows: &[AnswerRow]) {
    let expected: Vec<Cells> = rows.iter().map(|row| cells(question, shown, row)).collect();
    match &*shown.format {
        "json" => assert_eq!(text.lines().map(object).collect::<Vec<_>>(), expected),
        "csv" => assert_eq!(records(text), expected),
        "excel-csv" => assert_eq!(records(text.strip_prefix('\u{feff}').expect("a byte order mark")), expected),
        "table" => check_table(text, &expected),
        other => panic!("the help page offers the format {other}: tell this test how it is read"),
    }
}

fn cells(question: &Question, shown: &Shown, row: &AnswerRow) -> Cells {
    let mut cells: Vec<(String, String)> = row.tags.clone();
    if shown.has_time {
        cells.push(("time".into(), Timestamp::new(row.time).expect("in range").to_string()));
    }
    let mut columns = Vec::new();
    for (field, _) in &question.fields {
        match &*question.aggregates {
            [] => columns.push(field.clone()),
            aggregates => columns.extend(aggregates.iter().map(|a| format!("{}({field})", a.name()))),
        }
    }
    let value = |value: &Option<Value>| match value {
        None => String::new(),
        Some(Value::F64(v)) => format!("{v:?}"),
        Some(Value::I64(v)) => v.to_string(),
        Some(Value::U64(v)) => v.to_string(),
        Some(Value::Bool(v)) => v.to_string(),
        Some(Value::Str(v)) => v.clone(),
    };
    cells.extend(columns.into_iter().zip(row.values.iter().map(value)));
    filled(cells)
}

fn filled(cells: impl IntoIterator<Item = (String, String)>) -> Cells {
    cells.into_iter().filter(|(_, cell)| !cell.is_empty()).map(|(name, cell)| (name, plain(cell))).collect()
}

/// Prints a number as the JSON library does after reading it. Its parser may miss the nearest float by one.
fn plain(cell: String) -> String {
    serde_json::from_str::<serde_json::Number>(&cell).map_or(cell, |number| number.to_string())
}

fn object(line: &str) -> Cells {
    let object: BTreeMap<String, serde_json::Value> = serde_json::from_str(line).expect("an object a line");
    let text = |value| match value {
        serde_json::Value::Null => String::new(),
        serde_json::Value::String(text) => text,
        other => other.to_string(),
    };
    filled(object.into_iter().map(|(name, value)| (name, text(value))))
}

fn records(text: &str) -> Vec<Cells> {
    let mut reader = csv::Reader::from_reader(text.as_bytes());
    let header: Vec<String> = reader.headers().expect("a header").iter().map(str::to_owned).collect();
    let cells = |record: csv::StringRecord| filled(header.iter().cloned().zip(record.iter().map(str::to_owned)));
    reader.records().map(|record| cells(record.expect("as long as the header"))).collect()
}

/// Compares the cells of a table that are not empty, in their order. Columns are at least two spaces apart, so empty
/// cells cannot be told from wide ones.
fn check_table(text: &str, expected: &[Cells]) {
    let split = |line: &str| -> Vec<String> {
        line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).map(str::to_owned).collect()
    };
    let mut lines = text.lines().map(split);
    let header = lines.next().expect("a header");
    let found: Vec<Vec<String>> = lines.map(|line| line.into_iter().map(plain).collect()).collect();
    let row = |cells: &Cells| -> Vec<String> {
        assert!(cells.keys().all(|name| header.contains(name)), "{header:?} has no column for all of {cells:?}");
        header.iter().filter_map(|name| cells.get(name).cloned()).collect()
    };
    assert_eq!(found, expected.iter().map(row).collect::<Vec<_>>(), "below {header:?}");
}
