//! Reads JSON objects as one table, whose columns are the keys of all of them. Unless each stands on a line of its own,
//! its number stands for its line.
//!
//! Nested objects give columns such as `cpu.user`, and arrays stay JSON text. The objects `tags` and `fields`, as
//! Telegraf writes them, give tags and fields. Numbers pass as text, so they keep all their digits.

mod document; // rows within one large object
mod services; // answers with a shape of their own
mod values; // the elements of an array

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::{fmt, io};

use bytes::Bytes;
use meridian_types::Map;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer as _};
use serde_json::value::RawValue;

use self::values::ValueSplitter;
use super::input::TextInput;
use super::record::{CellKind, Record, RecordSource, SourceEvent, TableHeader, holds_times};
use super::{COLUMNS_MAX, check_count};
use crate::mapping::time_column::is_time_name;
use crate::mapping::{SAMPLE_ROWS, SourceColumn};
use crate::reader::excerpt;
use crate::time::looks_like_time;
use crate::{ColumnRole, DecimalMark, ImportOptions, TableReadError};

const DEPTH_MAX: usize = 16;
/// Limit on the keys that lead to a nested object, which each of its columns repeats.
const PATH_BYTES_MAX: usize = 1_024;
/// Limit on the text of the rows that are kept to find the time.
const SAMPLE_BYTES_MAX: usize = 16 << 20;

pub(super) struct JsonSource {
    input: TextInput,
    keys: JsonKeys,
    is_header_due: bool,
    /// `None` for one object a line.
    splitter: Option<ValueSplitter>,
    /// The rows found in a JSON document, which are read instead of the input.
    document: Option<JsonDocument>,
}

/// The table within one large object.
#[derive(Clone)]
struct JsonDocument {
    notes: Vec<String>,
    zone: Option<String>,
    lines: Bytes,
}

/// The columns, in the order in which their keys first occur.
#[derive(Clone, Default)]
struct JsonKeys {
    columns: Vec<SourceColumn>,
    indexes: Map<String, usize>,
    /// The labels of the columns that have arrays with times.
    nested_tables: BTreeSet<String>,
    has_fields_object: bool,
    is_complete: bool,
}

/// A string that is copied only if it has escapes.
#[derive(Deserialize)]
struct JsonString<'a>(#[serde(borrow)] Cow<'a, str>);

/// Collects the members of an object in their order, repeated keys too.
struct MemberVisitor;

impl JsonSource {
    /// Reads the whole input for its keys.
    pub(super) fn find_keys(open: &mut super::PassOpener<'_>, options: &ImportOptions) -> Result<Self, TableReadError> {
        if let Some(flag) = options.text.flags().find(|flag| !matches!(*flag, "--encoding" | "--decimal")) {
            return Err(TableReadError::refused(format!("{flag} does not apply to JSON"), "leave it out"));
        }
        let mut input = open()?;
        let head = input.sample()?;
        let first_line = head.window().trim_ascii_start().split(|byte| *byte == b'\n').next().unwrap_or_default();
        let is_spread = first_line.starts_with(b"[")
            || first_line.starts_with(b"{")
                && !first_line.trim_ascii_end().ends_with(b"}")
                && ends_as_member(first_line);
        let document = if first_line.starts_with(b"{") { read_document(open()?, options)? } else { None };
        if options.sheet.is_some() && document.is_none() {
            return Err(TableReadError::refused(
                "--sheet is given, but the JSON has no tables with names",
                "leave it out",
            ));
        }
        let splitter = (is_spread && document.is_none()).then(ValueSplitter::default);
        let mut source = Self { input, keys: JsonKeys::default(), is_header_due: false, splitter, document };
        source.input = source.own_input().unwrap_or(source.input);
        let mut record = Record::default();
        let (mut sample, mut sample_bytes) = (Vec::new(), 0);
        while let Some(event) = source.next(&mut record)? {
            check_count("distinct keys", source.keys.columns.len(), COLUMNS_MAX)?;
            if matches!(event, SourceEvent::Row) && sample.len() < SAMPLE_ROWS && sample_bytes < SAMPLE_BYTES_MAX {
                sample_bytes += record.text.len() + size_of_val(&*record.cells);
                sample.push(record.clone());
            }
        }
        for (at, column) in source.keys.columns.iter_mut().enumerate() {
            column.looks_like_time = holds_times(&column.label, &sample, at);
            column.sample = sample.iter().map(|record| record.get(at)).collect();
            if source.keys.has_fields_object && matches!(&*column.label, "name" | "measurement") {
                column.declared = Some(ColumnRole::Measurement);
            }
        }
        source.keys.nested_tables.retain(|label| !options.ignore.iter().any(|name| name.eq_ignore_ascii_case(label)));
        source.keys.is_complete = true;
        Ok(source)
    }

    /// Returns the rows of a document as an input.
    fn own_input(&self) -> Option<TextInput> {
        let lines = &self.document.as_ref()?.lines;
        Some(TextInput::new(Box::new(io::Cursor::new(lines.clone())), Some("utf-8")).expect("objects in UTF-8"))
    }

    /// Returns the length of the next object, or `None` at the end.
    fn peek(&mut self) -> Result<Option<usize>, TableReadError> {
        match &mut self.splitter {
            Some(splitter) => splitter.peek(&mut self.input),
            None => self.input.peek_line().map_err(values::too_large),
        }
    }
}

/// True if a line ends where a formatter breaks an object. A line of JSON Lines that is cut off hardly ever does.
fn ends_as_member(line: &[u8]) -> bool {
    matches!(line.trim_ascii_end().last(), Some(b'{' | b'[' | b','))
}

/// Returns the rows within the input, if that is a single object with a table in it.
fn read_document(mut input: TextInput, options: &ImportOptions) -> Result<Option<JsonDocument>, TableReadError> {
    let mut splitter = ValueSplitter::default();
    let Ok(Some(length)) = splitter.peek(&mut input) else { return Ok(None) };
    let Ok(text) = input.decode(length)?.map(Cow::into_owned) else { return Ok(None) };
    let text = if members(&text).is_ok() { text } else { replace_non_finite(&text) };
    input.advance(length);
    if !matches!(splitter.peek(&mut input), Ok(None)) {
        return Ok(None);
    }
    let Some(document::DocumentRows { path, zone, lines }) = document::find_rows(&text, options.sheet.as_deref())?
    else {
        return Ok(None);
    };
    let place =
        (!path.is_empty()).then(|| format!("the rows are those under {}, and other keys are left out", excerpt(&path)));
    let zone = zone.filter(|_| options.time.zone.is_none());
    let clock = zone
        .as_ref()
        .map(|zone| format!("local times are read at {zone}, as the document says; --time-zone changes that"));
    let clock = clock.or_else(|| options.time.zone.is_none().then(|| document::zone_note(&text, &lines)).flatten());
    Ok(Some(JsonDocument { notes: place.into_iter().chain(clock).collect(), zone, lines: lines.into() }))
}

impl RecordSource for JsonSource {
    fn next(&mut self, record: &mut Record) -> Result<Option<SourceEvent>, TableReadError> {
        if std::mem::take(&mut self.is_header_due) {
            let time_zone = self.document.as_ref().and_then(|document| document.zone.clone());
            let header = TableHeader { columns: self.keys.columns.clone(), time_zone, ..TableHeader::default() };
            return Ok(Some(SourceEvent::Header(header)));
        }
        while let Some(length) = self.peek()? {
            record.line = self.input.line;
            let verdict = self.input.decode(length)?.and_then(|line| self.keys.read_line(&line, record));
            if self.splitter.is_some() {
                self.input.advance(length);
                self.input.line += 1;
            } else {
                self.input.consume(length, false);
            }
            match verdict {
                Ok(false) => {}
                Ok(true) => return Ok(Some(SourceEvent::Row)),
                Err(reason) => return Ok(Some(SourceEvent::BadRow(reason))),
            }
        }
        Ok(None)
    }

    fn restart(&self, input: TextInput) -> Box<dyn RecordSource> {
        Box::new(Self {
            input: self.own_input().unwrap_or(input),
            keys: self.keys.clone(),
            is_header_due: !self.keys.columns.is_empty(),
            splitter: self.splitter.map(|_| ValueSplitter::default()),
            document: self.document.clone(),
        })
    }

    fn notes(&self) -> Vec<String> {
        let nested = self.keys.nested_tables.iter().map(|label| {
            let label = excerpt(label);
            format!(
                "column {label} has arrays with times, which stay text; to get rows, take them out first, as with jq"
            )
        });
        let of_document = self.document.iter().flat_map(|document| document.notes.clone());
        self.input.note().into_iter().chain(of_document).chain(nested).collect()
    }

    fn usual_mark(&self) -> Option<DecimalMark> {
        Some(DecimalMark::Point)
    }
}

impl JsonKeys {
    /// Fills the record. Returns false for a blank line or a code fence.
    fn read_line(&mut self, line: &str, record: &mut Record) -> Result<bool, String> {
        let line = line.trim_start_matches('\u{feff}').trim_end();
        if line.is_empty() || line.starts_with("```") {
            return Ok(false);
        }
        record.text.clear();
        record.cells.clear();
        match members(line) {
            Ok(members) => self.read_members(members, "", 0, record)?,
            Err(fault) => self.read_members(members(&replace_non_finite(line)).map_err(|_| fault)?, "", 0, record)?,
        }
        if record.cells.is_empty() { Err("the object is empty".into()) } else { Ok(true) }
    }

    fn read_members(
        &mut self,
        object: Vec<(JsonString<'_>, &RawValue)>,
        path: &str,
        depth: usize,
        record: &mut Record,
    ) -> Result<(), String> {
        if depth > DEPTH_MAX || path.len() > PATH_BYTES_MAX {
            return Err(format!("{} is nested beyond {DEPTH_MAX} levels or {PATH_BYTES_MAX} bytes", excerpt(path)));
        }
        for (JsonString(key), value) in object {
            let label = if path.is_empty() { key } else { format!("{path}{key}").into() };
            let value = value.get();
            match value.as_bytes().first() {
                Some(b'{') => {
                    self.has_fields_object |= label == "fields";
                    let path = match &*label {
                        "tags" => "tag:".to_owned(),
                        "fields" => "field:".to_owned(),
                        other => format!("{other}."),
                    };
                    self.read_members(members(value)?, &path, depth + 1, record)?;
                }
                Some(b'"') => {
                    let JsonString(text) = serde_json::from_str(value)
                        .map_err(|_| format!("the value of {} is not valid Unicode", excerpt(&label)))?;
                    self.put(&label, &text, CellKind::String, record)?;
                }
                Some(b'[') => {
                    let is_time = |text: &str| is_time_name(text) || looks_like_time(text);
                    if !self.is_complete && !self.nested_tables.contains(&*label) && value.split('"').any(is_time) {
                        self.nested_tables.insert(label.to_string());
                    }
                    self.put(&label, value, CellKind::String, record)?;
                }
                Some(b'n') => self.put(&label, "", CellKind::Bare, record)?,
                _ => self.put(&label, value, CellKind::Literal, record)?,
            }
        }
        Ok(())
    }

    fn put(&mut self, label: &str, text: &str, kind: CellKind, record: &mut Record) -> Result<(), String> {
        let at = self.indexes.get(label).copied().unwrap_or(self.columns.len());
        if at == self.columns.len() {
            if self.is_complete || at > COLUMNS_MAX {
                return Err(super::CHANGED.into());
            }
            self.indexes.insert(label.to_owned(), at);
            self.columns.push(SourceColumn { label: label.to_owned(), ..SourceColumn::default() });
        }
        if record.value(at).is_some() {
            return Err(format!("the key {} occurs twice", excerpt(label)));
        }
        record.set(at, text, kind);
        Ok(())
    }
}

impl<'de> Visitor<'de> for MemberVisitor {
    type Value = Vec<(JsonString<'de>, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

fn members(object: &str) -> Result<Vec<(JsonString<'_>, &RawValue)>, String> {
    if !object.trim_start().starts_with('{') {
        return Err(format!("{} is not a JSON object", excerpt(object)));
    }
    let mut parser = serde_json::Deserializer::from_str(object);
    let parsed = parser.deserialize_map(MemberVisitor).and_then(|members| parser.end().map(|()| members));
    parsed.map_err(|error| format!("invalid JSON: {error}").replace(" line 1 ", " "))
}

/// Replaces the words that Python writes although JSON has none such: `NaN` is missing, and `Infinity` gets quotes.
fn replace_non_finite(mut line: &str) -> String {
    let mut quoted = String::new();
    let mut is_in_string = false;
    let mut is_escaped = false;
    while let Some(first) = line.chars().next() {
        let word = ["NaN", "Infinity", "-Infinity"].into_iter().find(|word| !is_in_string && line.starts_with(word));
        match word {
            Some("NaN") => quoted.push_str("null"),
            Some(word) => quoted.extend(["\"", word, "\""]),
            None => quoted.push(first),
        }
        is_in_string ^= first == '"' && !is_escaped;
        is_escaped = first == '\\' && !is_escaped;
        line = &line[word.map_or(first.len_utf8(), str::len)..];
    }
    quoted
}
