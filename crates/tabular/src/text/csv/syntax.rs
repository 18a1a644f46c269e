//! Splits CSV into records, as RFC 4180 with any delimiter and line end.
//!
//! The `csv` crate does not tell `""` from an empty cell, and lets one stray quote swallow the rest of a file. Here a
//! quote that is not closed properly costs one row, and reading goes on in the line after that quote.

use std::borrow::Cow;

use crate::TableReadError;
use crate::text::input::{TextInput, line_length};
use crate::text::record::{CellKind, CellSpan, Record};

/// Distance after which a quote counts as not closed. It is far above the limit of a value.
const QUOTED_BYTES_MAX: usize = 1 << 20;
/// Limit on the cells of a record, above the columns of a spreadsheet.
const CELLS_MAX: usize = 20_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct CsvSyntax {
    pub(super) delimiter: u8,
    /// True if spaces around cells are padding, and `""` is a missing value.
    pub(super) trims: bool,
}

/// The extent of a record.
struct RecordScan {
    /// Bytes up to its line end.
    length: usize,
    /// Offset of the last byte that had a say.
    reach: usize,
    fault: Option<&'static str>,
}

impl CsvSyntax {
    /// Reads the next record, or returns `None` at the end. The inner error refuses only this record.
    pub(super) fn read(
        self,
        input: &mut TextInput,
        record: &mut Record,
    ) -> Result<Option<Result<(), String>>, TableReadError> {
        let mut scan = self.scan(input.window(), &mut record.cells);
        while !input.has_line_end(scan.reach) {
            input.extend()?;
            scan = self.scan(input.window(), &mut record.cells);
        }
        if input.window().is_empty() {
            return Ok(None);
        }
        record.line = input.line;
        let verdict = match scan.fault {
            Some(fault) => Err(fault.to_owned()),
            None => input.decode(scan.length)?.map(|text| self.fill(text, record)),
        };
        if verdict.is_err() {
            record.cells.clear();
        }
        input.consume(scan.length);
        Ok(Some(verdict))
    }

    fn scan(self, bytes: &[u8], cells: &mut Vec<CellSpan>) -> RecordScan {
        cells.clear();
        let mut line_end = line_length(bytes);
        let mut start = 0;
        while cells.len() < CELLS_MAX {
            let first = if self.trims { self.skip_padding(bytes, start) } else { start };
            let end = if bytes.get(first) == Some(&b'"') {
                let limit = bytes.len().min(first + QUOTED_BYTES_MAX);
                let Some(close) = closing_quote(&bytes[..limit], first + 1) else {
                    return RecordScan::faulty(line_end, limit, "a quote is not closed within 1 MiB");
                };
                let end = self.skip_padding(bytes, close + 1);
                if bytes.get(end).is_some_and(|next| ![self.delimiter, b'\n', b'\r'].contains(next)) {
                    return RecordScan::faulty(line_end, end, "a quote is not closed, or one in a cell is not doubled");
                }
                if end > line_end {
                    line_end = end + line_length(&bytes[end..]);
                }
                cells.push(CellSpan { range: first + 1..close, kind: CellKind::Quoted });
                end
            } else {
                let end = first + bytes[first..line_end].iter().take_while(|byte| **byte != self.delimiter).count();
                cells.push(CellSpan { range: first..end, kind: CellKind::Bare });
                end
            };
            if end == line_end {
                return RecordScan { length: end, reach: end, fault: None };
            }
            start = end + 1;
        }
        RecordScan::faulty(line_end, line_end, "the row has more than 20000 cells")
    }

    fn skip_padding(self, bytes: &[u8], from: usize) -> usize {
        from + bytes[from..].iter().take_while(|byte| matches!(byte, b' ' | b'\t') && **byte != self.delimiter).count()
    }

    /// Gives a scanned record its text, and takes padding and doubled quotes out of the cells.
    fn fill(self, text: Cow<'_, str>, record: &mut Record) {
        record.text.clear();
        record.text.push_str(&text);
        if let Cow::Owned(_) = text {
            // Each byte of Windows-1252 has become one character.
            let offsets = Vec::from_iter(text.char_indices().map(|(at, _)| at).chain([text.len()]));
            record.cells.iter_mut().for_each(|cell| cell.range = offsets[cell.range.start]..offsets[cell.range.end]);
        }
        for at in 0..record.cells.len() {
            let cell = &mut record.cells[at];
            let content = &text[cell.range.clone()];
            match cell.kind {
                CellKind::Quoted if content.contains('"') => {
                    record.set(at, &content.replace("\"\"", "\""), CellKind::Quoted)
                }
                CellKind::Quoted if self.trims => cell.kind = CellKind::Bare,
                CellKind::Bare if self.trims => cell.range.end = cell.range.start + content.trim_end().len(),
                _ => {}
            }
        }
    }
}

impl RecordScan {
    fn faulty(length: usize, reach: usize, fault: &'static str) -> Self {
        Self { length, reach: reach.max(length), fault: Some(fault) }
    }
}

fn closing_quote(bytes: &[u8], mut from: usize) -> Option<usize> {
    loop {
        let quote = from + memchr::memchr(b'"', &bytes[from..])?;
        if bytes.get(quote + 1) != Some(&b'"') {
            return Some(quote);
        }
        from = quote + 2;
    }
}
