//! Events of the change feed as JSON. Pure. An event is one object without line breaks; the caller ends the line.
//!
//! A float always has a point or an exponent, and an integer never. NaN and the infinities, which JSON lacks, are the
//! strings `NaN`, `+Inf` and `-Inf`. Times are RFC 3339 in UTC, with up to nine digits after the point.

use std::collections::BTreeMap;

use meridian_types::{UtcWriter, ValueRef};
use serde::Serialize;

use super::event::{DeletedRows, WrittenRow, WrittenRows};

/// Keys that a flat row has besides its tags and fields.
const FLAT_KEYS: [&str; 3] = ["event", "measurement", "time"];
/// Ends the key of a tag whose name is taken in a flat row. InfluxQL tells tags from fields in the same way.
const TAG_SUFFIX: &str = "::tag";
/// Ends the key of a field whose name is taken in a flat row.
const FIELD_SUFFIX: &str = "::field";

/// Shape of the JSON of events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonStyle {
    /// The data of a server-sent event, which has its kind on a line of its own.
    Bare,
    /// Like `Bare`, with the kind under the first key, `event`.
    Nested,
    /// Like `Nested`, with the tags and fields of a row as keys of the object itself.
    Flat,
}

/// Writes the rows of one event, one at a time.
#[derive(Debug)]
pub struct RowJsonWriter<'a> {
    is_flat: bool,
    /// The text before the tags, followed by the tags of `series`.
    head: Vec<u8>,
    tags_start: usize,
    series: Option<usize>,
    /// `"name":` of each field.
    keys: Vec<Vec<u8>>,
    /// Indexes of the fields that have their plain names in a flat row.
    plain_fields: BTreeMap<&'a str, usize>,
    /// Indexes of those of them that `series` also has as a tag.
    shadowed: Vec<usize>,
    rows: &'a WrittenRows,
    utc: UtcWriter,
}

impl<'a> RowJsonWriter<'a> {
    /// Prepares to write rows of `rows`.
    pub fn new(rows: &'a WrittenRows, style: JsonStyle) -> Self {
        let is_flat = style == JsonStyle::Flat;
        let mut head = Vec::new();
        begin(&mut head, "write", style);
        push_json(&mut head, rows.measurement());
        let mut keys = vec![Vec::new(); rows.fields().len()];
        let mut plain_fields = BTreeMap::new();
        for (index, (name, _)) in rows.fields().iter().enumerate() {
            push_key(&mut keys[index], name, (is_flat && is_reserved(name)).then_some(FIELD_SUFFIX));
            if is_flat && !is_reserved(name) {
                plain_fields.insert(name.as_str(), index);
            }
        }
        let (tags_start, utc) = (head.len(), UtcWriter::default());
        Self { is_flat, head, tags_start, series: None, keys, plain_fields, shadowed: Vec::new(), rows, utc }
    }

    /// Appends a row, which must be one of those that the writer was made for.
    pub fn write(&mut self, row: WrittenRow<'a>, out: &mut Vec<u8>) {
        if self.series != Some(row.series()) {
            self.begin_series(row);
        }
        out.extend_from_slice(&self.head);
        let mut needs_comma = self.is_flat;
        for (index, value) in row.values().enumerate() {
            let Some(value) = value else { continue };
            if std::mem::replace(&mut needs_comma, true) {
                out.push(b',');
            }
            if self.shadowed.contains(&index) {
                push_key(out, &self.rows.fields()[index].0, Some(FIELD_SUFFIX));
            } else {
                out.extend_from_slice(&self.keys[index]);
            }
            push_value(out, value);
        }
        if !self.is_flat {
            out.push(b'}');
        }
        out.extend_from_slice(b",\"time\":\"");
        self.utc.write(out, row.time());
        out.extend_from_slice(b"\"}");
    }

    fn begin_series(&mut self, row: WrittenRow<'a>) {
        self.series = Some(row.series());
        self.shadowed.clear();
        self.head.truncate(self.tags_start);
        if !self.is_flat {
            self.head.extend_from_slice(b",\"tags\":{");
        }
        for (index, tag) in row.tags().iter().enumerate() {
            if self.is_flat || index > 0 {
                self.head.push(b',');
            }
            push_key(&mut self.head, &tag.key, (self.is_flat && is_reserved(&tag.key)).then_some(TAG_SUFFIX));
            push_json(&mut self.head, &tag.value);
            self.shadowed.extend(self.plain_fields.get(tag.key.as_str()));
        }
        if !self.is_flat {
            self.head.extend_from_slice(b"},\"fields\":{");
        }
    }
}

impl DeletedRows {
    /// Appends the delete as JSON. The measurement is `null` if it covers all of them.
    pub fn write_json(&self, style: JsonStyle, out: &mut Vec<u8>) {
        begin(out, "delete", style);
        push_json(out, &self.measurement);
        out.extend_from_slice(b",\"where\":[");
        for (index, condition) in self.conditions.iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            out.extend_from_slice(b"{\"tag\":");
            push_json(out, &condition.tag);
            out.extend_from_slice(b",\"op\":");
            push_json(out, if condition.is_equal { "=" } else { "!=" });
            out.extend_from_slice(b",\"value\":");
            push_json(out, &condition.value);
            out.push(b'}');
        }
        let (start, end) = (self.range.start(), self.range.end());
        out.extend_from_slice(format!("],\"start\":\"{start}\",\"end\":\"{end}\"}}").as_bytes());
    }
}

/// Appends an event up to the value of its measurement.
fn begin(out: &mut Vec<u8>, kind: &str, style: JsonStyle) {
    out.push(b'{');
    if style != JsonStyle::Bare {
        out.extend_from_slice(b"\"event\":");
        push_json(out, kind);
        out.push(b',');
    }
    out.extend_from_slice(b"\"measurement\":");
}

/// True if a name needs a suffix in every flat row. One that ends like a suffix gets another, so no two keys are equal.
fn is_reserved(name: &str) -> bool {
    FLAT_KEYS.contains(&name) || name.ends_with(TAG_SUFFIX) || name.ends_with(FIELD_SUFFIX)
}

fn push_key(out: &mut Vec<u8>, name: &str, suffix: Option<&str>) {
    match suffix {
        Some(suffix) => push_json(out, format!("{name}{suffix}")),
        None => push_json(out, name),
    }
    out.push(b':');
}

fn push_value(out: &mut Vec<u8>, value: ValueRef<'_>) {
    match value {
        ValueRef::F64(value) if value.is_finite() => push_json(out, value),
        ValueRef::F64(value) if value.is_nan() => push_json(out, "NaN"),
        ValueRef::F64(value) => push_json(out, if value > 0.0 { "+Inf" } else { "-Inf" }),
        ValueRef::I64(value) => push_json(out, value),
        ValueRef::U64(value) => push_json(out, value),
        ValueRef::Bool(value) => push_json(out, value),
        ValueRef::Str(value) => push_json(out, value),
    }
}

fn push_json(out: &mut Vec<u8>, value: impl Serialize) {
    serde_json::to_writer(out, &value).expect("a vector takes every string and number");
}
