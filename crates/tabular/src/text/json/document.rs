//! Finds the rows in a JSON document, as web services answer, and rewrites them as one object a line.
//!
//! Rows may be an array of objects, arrays of one length that are the columns, arrays below a list of `columns`,
//! objects of objects as pandas writes them, or the series of an answer of InfluxQL. Of several such places, the one
//! with times counts.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::{JsonString, members, services};
use crate::mapping::list;
use crate::mapping::time_column::is_time_name;
use crate::reader::excerpt;
use crate::time::looks_like_time;
use crate::time::zone::{find_zone, names_zone, speaks_of_zone, zone_in_label};
use crate::value::{is_any_of, is_digits};
use crate::{FlagChoice, TableReadError};

/// The name of the labels of rows.
const INDEX_KEY: &str = "index";
const DEPTH_MAX: usize = 4;
/// Most tables that are looked for.
const TABLES_MAX: usize = 8;
/// Limit on the rewritten text, in which each row repeats the names.
pub(super) const LINES_BYTES_MAX: usize = 256 << 20;

/// Rows that were found in a document.
pub(super) struct DocumentRows {
    /// The keys that lead to them.
    pub(super) path: String,
    /// The time zone that the document names beside them.
    pub(super) zone: Option<String>,
    pub(super) lines: String,
}

#[derive(Deserialize)]
struct InfluxAnswer<'a> {
    #[serde(borrow)]
    results: Vec<InfluxResult<'a>>,
}

#[derive(Deserialize)]
struct InfluxResult<'a> {
    #[serde(borrow, default)]
    series: Vec<NamedColumns<'a>>,
    #[serde(rename = "statement_id")]
    _statement_id: u64,
}

/// Rows as arrays, with the names apart.
#[derive(Deserialize)]
struct NamedColumns<'a> {
    #[serde(borrow)]
    name: Option<&'a RawValue>,
    #[serde(borrow)]
    tags: Option<&'a RawValue>,
    #[serde(alias = "column_names", alias = "fields")]
    columns: Vec<String>,
    #[serde(borrow, alias = "data", alias = "rows")]
    values: Vec<Vec<&'a RawValue>>,
    /// The labels of the rows, as pandas writes them.
    #[serde(borrow, default)]
    index: Vec<&'a RawValue>,
}

/// Returns the rows of a document, or `None` if it is itself a row. `wanted` is the path of one of several tables.
pub(super) fn find_rows(document: &str, wanted: Option<&str>) -> Result<Option<DocumentRows>, TableReadError> {
    let own = members(document).unwrap_or_default();
    let is_plain = |value: &RawValue| !value.get().starts_with(['{', '[']);
    if !document.contains('\n') && own.iter().any(|(JsonString(key), value)| is_time_name(key) && is_plain(value)) {
        return Ok(None);
    }
    let zone = stated_zone(&own);
    let mut found = BTreeMap::new();
    if let Ok(answer) = serde_json::from_str::<InfluxAnswer<'_>>(document) {
        found.insert("results".to_owned(), influx_lines(&answer));
    } else if let Some(lines) = services::prometheus_lines(document) {
        found.insert("data.result".to_owned(), lines);
    } else {
        search(document, "", 0, &mut found);
    }
    let paths = Vec::from_iter(found.keys().map(String::as_str));
    match wanted {
        Some(wanted) if paths.contains(&wanted) => found.retain(|path, _| path == wanted),
        Some(wanted) if !paths.is_empty() => {
            let message = format!("--sheet names {}, but the JSON has no such table", excerpt(wanted));
            return Err(TableReadError::refused(message, format!("its tables are {}", list(&paths))));
        }
        None if paths.len() > 1 => {
            return Err(TableReadError::ambiguous(
                format!("the JSON has several tables: {}", list(&paths)),
                "choose one with --sheet, and give each its own --measurement",
                found.keys().cloned().map(FlagChoice::Sheet),
            ));
        }
        _ => {}
    }
    match found.pop_first() {
        Some((_, lines)) if lines.len() > LINES_BYTES_MAX => Err(TableReadError::refused(
            format!("the rows of the JSON take more than the limit of {} MiB", LINES_BYTES_MAX >> 20),
            "ask its source for a shorter range of time",
        )),
        found => Ok(found.map(|(path, lines)| DocumentRows { path, zone, lines })),
    }
}

/// Returns the zone that the members of a document state. An offset wins over a name: Open-Meteo has both, and its
/// times keep that offset in all seasons.
fn stated_zone(members: &[(JsonString<'_>, &RawValue)]) -> Option<String> {
    let member =
        |keys: &[&str]| members.iter().find(|(JsonString(key), _)| is_any_of(key, keys)).map(|found| found.1.get());
    let offset = member(&["utc_offset_seconds"])
        .and_then(|seconds| seconds.trim_matches('"').trim_end_matches(".0").parse::<i32>().ok())
        .map(|seconds| {
            let minutes = seconds.unsigned_abs() / 60;
            format!("{}{:02}:{:02}", if seconds < 0 { '-' } else { '+' }, minutes / 60, minutes % 60)
        });
    let name = || serde_json::from_str::<String>(member(&["timezone", "time_zone", "tz"])?).ok();
    offset.or_else(name).filter(|zone| find_zone(zone).is_ok())
}

/// Returns a note on a key outside the rows that names a zone, or else speaks of one.
pub(super) fn zone_note(document: &str, lines: &str) -> Option<String> {
    const ELEMENTS_MAX: usize = 16;
    let first_row = lines.lines().next().unwrap_or_default();
    let (mut open, mut mention) = (vec![(document, 0)], None);
    while let Some((text, depth)) = open.pop() {
        let elements = serde_json::from_str::<Vec<&RawValue>>(text).unwrap_or_default();
        let mut inner = Vec::from_iter(elements.into_iter().take(ELEMENTS_MAX));
        for (JsonString(key), value) in members(text).unwrap_or_default() {
            inner.push(value);
            let word = serde_json::from_str::<String>(value.get()).unwrap_or_default();
            let zone = word.contains(char::is_alphabetic).then(|| zone_in_label(&word)).flatten();
            let is_hint = zone.is_some() || mention.is_none() && (speaks_of_zone(&key) || names_zone(&word));
            if !is_hint || is_any_of(&word, &["utc", "gmt", "z"]) || first_row.contains(&format!("\"{key}\":")) {
                continue;
            }
            let key = excerpt(&key);
            if let Some(zone) = zone {
                return Some(format!("key {key} names a zone; if the times are local to it, add --time-zone {zone}"));
            }
            mention = Some(format!("key {key} speaks of a time zone; if local times are read as UTC, add --time-zone"));
        }
        let nested = inner.into_iter().map(RawValue::get).filter(|text| text.starts_with(['{', '[']));
        open.extend(nested.filter(|_| depth < super::DEPTH_MAX).map(|text| (text, depth + 1)));
    }
    mention
}

/// Adds the tables with times in and below an object.
fn search(object: &str, path: &str, depth: usize, found: &mut BTreeMap<String, String>) {
    let Some(members) = members(object).ok().filter(|_| depth <= DEPTH_MAX && found.len() < TABLES_MAX) else { return };
    let table = serde_json::from_str::<NamedColumns<'_>>(object).map(|table| row_lines(&table));
    if let Some(lines) = table
        .ok()
        .or_else(|| column_lines(&members))
        .or_else(|| indexed_lines(&members))
        .or_else(|| services::pair_lines(&members))
        .or_else(|| column_lines(&services::nested_columns(&members).filter(|_| !path.is_empty())?))
        .filter(|lines| has_time(lines))
    {
        found.insert(path.to_owned(), lines);
        return;
    }
    for (JsonString(key), value) in members {
        let path = if path.is_empty() { key.into_owned() } else { format!("{path}.{key}") };
        let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(value.get()) else {
            search(value.get(), &path, depth + 1, found);
            continue;
        };
        let lines = String::from_iter(elements.iter().map(|element| on_one_line(element) + "\n"));
        if has_time(&lines) {
            found.insert(path, lines);
        } else if let [only] = elements[..] {
            search(only.get(), &format!("{path}[0]"), depth + 1, found);
        }
    }
}

/// True if the first line is an object with a time. GeoJSON has that among the `properties` of a feature.
fn has_time(lines: &str) -> bool {
    let first = members(lines.lines().next().unwrap_or_default()).unwrap_or_default();
    let properties = first.iter().find(|(JsonString(key), _)| key == "properties");
    let properties = properties.and_then(|(_, object)| members(object.get()).ok()).unwrap_or_default();
    first.iter().chain(&properties).any(|(JsonString(key), value)| {
        looks_like_time(value.get().trim_matches('"'))
            || key == INDEX_KEY && is_time_key(value.get().trim_matches('"'))
            || (is_time_name(key) || key == "dt") && !value.get().starts_with(['{', '['])
    })
}

/// Rewrites an object whose members are all arrays of plain values, of one length.
fn column_lines(members: &[(JsonString<'_>, &RawValue)]) -> Option<String> {
    let columns = members.iter().map(|(_, values)| serde_json::from_str::<Vec<&RawValue>>(values.get()).ok());
    let columns = columns.collect::<Option<Vec<_>>>()?;
    let rows = columns.first()?.len();
    let is_plain = |column: &Vec<&RawValue>| column.iter().all(|value| !value.get().starts_with(['{', '[']));
    columns.iter().all(|column| column.len() == rows && is_plain(column)).then_some(())?;
    let mut lines = String::new();
    for row in 0..rows {
        push_line(
            &mut lines,
            members.iter().zip(&columns).map(|((JsonString(key), _), column)| (&**key, on_one_line(column[row]))),
        );
    }
    Some(lines)
}

/// Rewrites an object of objects with plain values. Its keys are the times of rows, or else the names of columns whose
/// own keys label the rows.
fn indexed_lines(outer: &[(JsonString<'_>, &RawValue)]) -> Option<String> {
    let inner = outer.iter().map(|(_, object)| members(object.get()).ok()).collect::<Option<Vec<_>>>()?;
    inner.iter().flatten().all(|(_, value)| !value.get().starts_with(['{', '['])).then_some(())?;
    let index = |key: &str| is_time_key(key).then(|| (INDEX_KEY, serde_json::Value::from(key).to_string()));
    let mut lines = String::new();
    if outer.iter().all(|(JsonString(key), _)| is_time_key(key)) {
        for ((JsonString(key), _), row) in outer.iter().zip(&inner) {
            let cells = row.iter().map(|(JsonString(name), value)| (&**name, on_one_line(value)));
            push_line(&mut lines, index(key).into_iter().chain(cells));
        }
        return Some(lines);
    }
    let labels = inner.first()?;
    inner
        .iter()
        .all(|column| column.len() == labels.len() && column.iter().zip(labels).all(|(a, b)| a.0.0 == b.0.0))
        .then_some(())?;
    for (row, (JsonString(label), _)) in labels.iter().enumerate() {
        (is_digits(label) || is_time_key(label)).then_some(())?;
        let cells =
            outer.iter().zip(&inner).map(|((JsonString(name), _), column)| (&**name, on_one_line(column[row].1)));
        push_line(&mut lines, index(label).into_iter().chain(cells));
    }
    Some(lines)
}

/// True for a date, or a count since 1970.
pub(super) fn is_time_key(key: &str) -> bool {
    looks_like_time(key) || key.len() >= 10 && is_digits(key)
}

fn row_lines(table: &NamedColumns<'_>) -> String {
    let mut lines = String::new();
    for (at, row) in table.values.iter().enumerate() {
        let index = table.index.get(at).map(|label| (INDEX_KEY, on_one_line(label)));
        push_line(&mut lines, index.into_iter().chain(cells(table, row)));
    }
    lines
}

/// Rewrites the series of InfluxQL in the form of Telegraf, which names the measurement and the tags.
fn influx_lines(answer: &InfluxAnswer<'_>) -> String {
    let mut lines = String::new();
    for series in answer.results.iter().flat_map(|result| &result.series) {
        let own = [("name", series.name), ("tags", series.tags)];
        for row in &series.values {
            let own = own.iter().filter_map(|(key, value)| Some((*key, on_one_line((*value)?))));
            let mut fields = String::new();
            push_line(&mut fields, cells(series, row).skip(1));
            let time = cells(series, row).take(1);
            push_line(&mut lines, own.chain(time).chain([("fields", fields.trim_end().to_owned())]));
            if lines.len() > LINES_BYTES_MAX {
                return lines;
            }
        }
    }
    lines
}

fn cells<'a>(table: &'a NamedColumns<'_>, row: &'a [&RawValue]) -> impl Iterator<Item = (&'a str, String)> {
    table.columns.iter().zip(row).map(|(name, value)| (&**name, on_one_line(value)))
}

/// Appends an object, unless the text is over its limit already.
pub(super) fn push_line<'a>(lines: &mut String, members: impl Iterator<Item = (&'a str, String)>) {
    if lines.len() > LINES_BYTES_MAX {
        return;
    }
    lines.push('{');
    for (at, (key, value)) in members.enumerate() {
        let comma = if at == 0 { "" } else { "," };
        write!(lines, "{comma}{}:{value}", serde_json::Value::from(key)).expect("a String takes everything");
    }
    lines.push_str("}\n");
}

/// Strings of JSON have no line ends of their own, so all of them are mere spacing.
pub(super) fn on_one_line(value: &RawValue) -> String {
    value.get().replace(['\n', '\r'], "")
}
