//! Writes line protocol with times in nanoseconds. Refuses a row that a parser would read differently, or not at all.

use meridian_proto::v1;
use meridian_types::ValueRef;
use meridian_types::limits::LINE_BYTES_MAX;

use super::{ColumnCursor, push_escaped, push_literal, timestamp};
use crate::{TableSchema, TableWriteError, TableWriter};

/// Characters of a name that a message shows.
const SHOWN_CHARS_MAX: usize = 80;

/// A part of a line, or the reason why there is none. It is an error only for the rows that need it.
type LinePart = Result<Vec<u8>, String>;

/// Encoder of a file of line protocol.
#[derive(Debug)]
pub struct LineProtocolWriter {
    schema: TableSchema,
    field_keys: Vec<LinePart>,
}

impl TableWriter for LineProtocolWriter {
    fn write(&mut self, rows: &v1::ResultRows) -> Result<Vec<u8>, TableWriteError> {
        let mut out = Vec::new();
        let heads: Vec<_> = rows.tag_sets.iter().map(|set| self.head(&set.tags)).collect();
        let mut columns = ColumnCursor::all(&self.schema, rows);
        for (row, (time, set)) in rows.times.iter().zip(&rows.tags).enumerate() {
            let values = columns.iter_mut().map(|column| column.value(row));
            self.push_line(&mut out, &heads[*set as usize], values, *time)
                .map_err(|reason| self.refusal(&rows.tag_sets[*set as usize], *time, &reason))?;
        }
        Ok(out)
    }

    fn finish(self: Box<Self>) -> Result<Vec<u8>, TableWriteError> {
        Ok(Vec::new())
    }
}

impl LineProtocolWriter {
    /// Begins a file.
    pub fn new(schema: &TableSchema) -> Self {
        let field_keys = schema.fields.iter().map(|(name, _)| escape(name, b",= \"")).collect();
        Self { schema: schema.clone(), field_keys }
    }

    /// Appends the line of one row, which has an optional value for each field of the schema. If line protocol cannot
    /// hold the row, it appends nothing and returns the reason.
    pub fn write_row<'a>(
        &self,
        out: &mut Vec<u8>,
        tags: &[v1::Tag],
        values: impl Iterator<Item = Option<ValueRef<'a>>>,
        time: i64,
    ) -> Result<(), String> {
        let start = out.len();
        self.push_line(out, &self.head(tags), values, time).inspect_err(|_| out.truncate(start))
    }

    fn head(&self, tags: &[v1::Tag]) -> LinePart {
        let measurement = &self.schema.measurement;
        if let Some(first @ ('#' | '\t' | '\u{feff}')) = measurement.chars().next() {
            return Err(format!("the measurement begins with {first:?}"));
        }
        let mut head = escape(measurement, b", ")?;
        for tag in tags {
            head.push(b',');
            head.extend(escape(&tag.key, b",= ")?);
            head.push(b'=');
            head.extend(escape(&tag.value, b",= ")?);
        }
        Ok(head)
    }

    fn push_line<'a>(
        &self,
        out: &mut Vec<u8>,
        head: &LinePart,
        values: impl Iterator<Item = Option<ValueRef<'a>>>,
        time: i64,
    ) -> Result<(), String> {
        let start = out.len();
        out.extend_from_slice(head.as_ref()?);
        let mut separator = b' ';
        for ((value, key), (name, _)) in values.zip(&self.field_keys).zip(&self.schema.fields) {
            let Some(value) = value else { continue };
            out.push(std::mem::replace(&mut separator, b','));
            out.extend_from_slice(key.as_ref()?);
            out.push(b'=');
            push_value(out, name, value)?;
        }
        out.push(b' ');
        push_literal(out, time);
        out.push(b'\n');
        match out.len() - start {
            ..=LINE_BYTES_MAX => Ok(()),
            bytes => Err(format!("its line has {bytes} bytes, over the limit of {LINE_BYTES_MAX}")),
        }
    }

    fn refusal(&self, set: &v1::TagSet, time: i64, reason: &str) -> TableWriteError {
        let tags: Vec<_> = set.tags.iter().map(|tag| format!("{}={}", shown(&tag.key), shown(&tag.value))).collect();
        let row = format!("{} {{{}}} at {}", shown(&self.schema.measurement), tags.join(", "), timestamp(time));
        TableWriteError::Unrepresentable(format!("line protocol cannot hold the row of {row}: {reason}"))
    }
}

fn push_value(out: &mut Vec<u8>, field: &str, value: ValueRef<'_>) -> Result<(), String> {
    match value {
        ValueRef::F64(value) if !value.is_finite() => return Err(format!("field {} is {value}", shown(field))),
        ValueRef::F64(value) => push_literal(out, value),
        ValueRef::Bool(value) => push_literal(out, value),
        ValueRef::I64(value) => {
            push_literal(out, value);
            out.push(b'i');
        }
        ValueRef::U64(value) => {
            push_literal(out, value);
            out.push(b'u');
        }
        ValueRef::Str(text) => {
            out.push(b'"');
            push_escaped(out, text, b"\"\\", b'\\');
            out.push(b'"');
        }
    }
    Ok(())
}

/// Escapes a name or the value of a tag. Outside of strings, a line break and a backslash have no escape.
fn escape(name: &str, special: &[u8]) -> LinePart {
    if name.contains('\n') {
        return Err(format!("{} has a line break", shown(name)));
    }
    if name.ends_with('\\') {
        return Err(format!("{} ends with a backslash", shown(name)));
    }
    let mut escaped = Vec::with_capacity(name.len());
    push_escaped(&mut escaped, name, special, b'\\');
    Ok(escaped)
}

fn shown(name: &str) -> String {
    format!("{:?}", name.chars().take(SHOWN_CHARS_MAX).collect::<String>())
}
