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
    /// True if spaces around cells are padding.
    pub(super) trims: bool,
    /// True if any run of spaces and tabs is one delimiter.
    pub(super) is_aligned: bool,
}

/// The extent of a record.
struct RecordScan {
    /// Bytes up to its line end.
    length: usize,
    /// Offset of the last byte that had a say.
    reach: usize,
    fault: Option<&'static str>,
    has_quotes: bool,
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
        input.consume(scan.length, scan.has_quotes);
        Ok(Some(verdict))
    }

    fn scan(self, bytes: &[u8], cells: &mut Vec<CellSpan>) -> RecordScan {
        cells.clear();
        let mut line_end = line_length(bytes);
        let (mut start, mut has_quotes) = (0, false);
        while cells.len() < CELLS_MAX {
            let first = if self.trims { self.skip_padding(bytes, start) } else { start };
            if self.is_aligned && first == line_end && !cells.is_empty() {
                return RecordScan { length: first, reach: first, fault: None, has_quotes };
            }
            let end = if bytes.get(first) == Some(&b'"') {
                let limit = bytes.len().min(first + QUOTED_BYTES_MAX);
                let Some(close) = closing_quote(&bytes[..limit], first + 1) else {
                    return RecordScan::faulty(line_end, limit, "a quote is not closed within 1 MiB");
                };
                has_quotes = true;
                let end = if self.is_aligned { close + 1 } else { self.skip_padding(bytes, close + 1) };
                if bytes.get(end).is_some_and(|next| !self.ends_cell(*next) && !matches!(next, b'\n' | b'\r')) {
                    return RecordScan::faulty(line_end, end, "a quote is not closed, or one in a cell is not doubled");
                }
                if end > line_end {
                    line_end = end + line_length(&bytes[end..]);
                }
                cells.push(CellSpan { range: first + 1..close, kind: CellKind::Quoted });
                end
            } else {
                let end = first + self.bare_length(&bytes[first..line_end]);
                cells.push(CellSpan { range: first..end, kind: CellKind::Bare });
                end
            };
            if end == line_end {
                return RecordScan { length: end, reach: end, fault: None, has_quotes };
            }
            start = end + 1;
        }
        RecordScan::faulty(line_end, line_end, "the row has more than 20000 cells")
    }

    fn ends_cell(self, byte: u8) -> bool {
        byte == self.delimiter || self.is_aligned && byte == b'\t'
    }

    /// Returns the length of a cell without quotes. Looks at eight bytes at a time: cells are too short for `memchr`.
    fn bare_length(self, bytes: &[u8]) -> usize {
        const ONES: u64 = u64::MAX / 0xff;
        let mut at = 0;
        while let Some(word) = bytes[at..].first_chunk().filter(|_| !self.is_aligned) {
            let differences = u64::from_le_bytes(*word) ^ (ONES * u64::from(self.delimiter));
            // The lowest bit that is set belongs to the first byte that is zero.
            let zeros = differences.wrapping_sub(ONES) & !differences & (ONES << 7);
            if zeros != 0 {
                return at + zeros.trailing_zeros() as usize / 8;
            }
            at += word.len();
        }
        at + bytes[at..].iter().take_while(|byte| !self.ends_cell(**byte)).count()
    }

    fn skip_padding(self, bytes: &[u8], from: usize) -> usize {
        let is_padding = |byte: &&u8| matches!(byte, b' ' | b'\t') && (self.is_aligned || **byte != self.delimiter);
        from + bytes[from..].iter().take_while(is_padding).count()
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
            let content = &text.as_bytes()[cell.range.clone()];
            match cell.kind {
                CellKind::Quoted if content.contains(&b'"') => {
                    let content = text[cell.range.clone()].replace("\"\"", "\"");
                    record.set(at, &content, CellKind::Quoted);
                }
                CellKind::Bare if self.trims && content.last().is_some_and(|last| !last.is_ascii_graphic()) => {
                    cell.range.end = cell.range.start + text[cell.range.clone()].trim_end().len();
                }
                _ => {}
            }
        }
    }
}

impl RecordScan {
    fn faulty(length: usize, reach: usize, fault: &'static str) -> Self {
        Self { length, reach: reach.max(length), fault: Some(fault), has_quotes: true }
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
