//! Writes CSV with one header row. Text is always quoted, so that empty text differs from a missing value.

use std::io::Write as _;

use meridian_proto::v1;
use meridian_types::ValueRef;

use super::{ColumnCursor, escape_formulas, push_escaped, push_literal, timestamp};
use crate::{CsvSchema, TableWriteError, TableWriter};

/// Start of a file by which spreadsheets recognize UTF-8.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Encoder of a CSV file. One that escapes formulas also writes a byte order mark, and ends its lines with CRLF.
#[derive(Debug)]
pub struct CsvWriter {
    schema: CsvSchema,
    has_header: bool,
}

impl TableWriter for CsvWriter {
    fn write(&mut self, rows: &v1::ResultRows) -> Result<Vec<u8>, TableWriteError> {
        let mut out = self.take_header();
        let tag_cells: Vec<_> = rows.tag_sets.iter().map(|set| self.tag_cells(set)).collect();
        let mut columns = ColumnCursor::all(&self.schema.table, rows);
        for (row, (time, set)) in rows.times.iter().zip(&rows.tags).enumerate() {
            write!(out, "{}", timestamp(*time)).expect("a Vec takes every time");
            out.extend_from_slice(&tag_cells[*set as usize]);
            for column in &mut columns {
                self.push_cell(&mut out, column.value(row));
            }
            out.extend_from_slice(self.line_end());
        }
        Ok(out)
    }

    fn finish(mut self: Box<Self>) -> Result<Vec<u8>, TableWriteError> {
        Ok(self.take_header())
    }
}

impl CsvWriter {
    /// Begins a file.
    pub fn new(schema: CsvSchema) -> Self {
        Self { schema, has_header: false }
    }

    fn take_header(&mut self) -> Vec<u8> {
        if std::mem::replace(&mut self.has_header, true) {
            return Vec::new();
        }
        let mut out = Vec::from(if self.schema.escapes_formulas { BYTE_ORDER_MARK } else { "" });
        for label in self.schema.table.labels() {
            if label.chars().all(|character| character.is_alphanumeric() || character == '_') {
                out.extend_from_slice(label.as_bytes());
            } else {
                self.push_text(&mut out, &label);
            }
            out.push(b',');
        }
        out.pop();
        out.extend_from_slice(self.line_end());
        out
    }

    fn tag_cells(&self, set: &v1::TagSet) -> Vec<u8> {
        let mut cells = Vec::new();
        self.schema.table.tag_values(set).for_each(|value| self.push_cell(&mut cells, value.map(ValueRef::Str)));
        cells
    }

    fn push_cell(&self, out: &mut Vec<u8>, value: Option<ValueRef<'_>>) {
        out.push(b',');
        match value {
            None => {}
            Some(ValueRef::F64(value)) if value.is_nan() => out.extend_from_slice(b"NaN"),
            Some(ValueRef::F64(f64::INFINITY)) => self.push_text(out, "+Inf"),
            Some(ValueRef::F64(f64::NEG_INFINITY)) => self.push_text(out, "-Inf"),
            Some(ValueRef::F64(value)) => push_literal(out, value),
            Some(ValueRef::I64(value)) => push_literal(out, value),
            Some(ValueRef::U64(value)) => push_literal(out, value),
            Some(ValueRef::Bool(value)) => push_literal(out, value),
            Some(ValueRef::Str(text)) => self.push_text(out, text),
        }
    }

    fn push_text(&self, out: &mut Vec<u8>, text: &str) {
        let text = if self.schema.escapes_formulas { escape_formulas(text) } else { text.into() };
        out.push(b'"');
        push_escaped(out, &text, b"\"", b'"');
        out.push(b'"');
    }

    fn line_end(&self) -> &'static [u8] {
        if self.schema.escapes_formulas { b"\r\n" } else { b"\n" }
    }
}
