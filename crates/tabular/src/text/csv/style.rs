//! The meaning of quotes. In most CSV they have none. Meridian's own files, the answers of queries and the text of a
//! sheet quote what is text.

use std::borrow::Cow;

use crate::text::record::{CellKind, Record};
use crate::time::{has_zone, looks_like_time};
use crate::value::{is_any_of, is_word};
use crate::{TIME_LABEL, escape_formulas, unescape_formulas};

/// The meaning of quotes in one file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum QuoteStyle {
    Plain,
    /// As `export` and `query` write a single file.
    Own {
        /// True if some text has quotes that it does not need. Otherwise `"1,234"` is probably a number.
        quotes_all_text: bool,
        escapes_formulas: bool,
    },
    /// An answer of InfluxQL or Flux, in which numbers and booleans have one spelling, and never quotes.
    Answer {
        escapes_formulas: bool,
    },
    /// Cells without quotes are numbers, booleans or times of a workbook.
    Sheet,
}

impl QuoteStyle {
    /// Recognises Meridian's own CSV by its first column: `time`, with times in RFC 3339, all without quotes.
    pub(super) fn of(records: &[Record], has_byte_order_mark: bool) -> Self {
        let is_bare = |record: &Record| record.cells.first().is_some_and(|cell| cell.kind == CellKind::Bare);
        let is_rfc_3339 =
            |text: &str| text.as_bytes().get(10) == Some(&b'T') && looks_like_time(text) && has_zone(text);
        match records {
            [header, rows @ ..]
                if header.line == 1
                    && header.get(0) == TIME_LABEL
                    && records.iter().all(is_bare)
                    && rows.iter().all(|row| is_rfc_3339(row.get(0))) =>
            {
                let mut cells = rows.iter().flat_map(|row| (0..row.cells.len()).filter_map(|at| row.value(at)));
                let quotes_all_text = cells.any(|(text, kind)| kind == CellKind::Quoted && !text.contains(','));
                Self::Own { quotes_all_text, escapes_formulas: has_byte_order_mark }
            }
            _ => Self::Plain,
        }
    }

    /// True if a cell of the header names a tag, by quotes that its text does not need.
    pub(super) fn marks_tag(self, header: &Record, at: usize) -> bool {
        matches!(self, Self::Own { quotes_all_text: true, .. })
            && header.value(at).is_some_and(|(text, kind)| kind == CellKind::Quoted && is_word(text))
    }

    /// Gives the cells of a record the kinds that their quotes stand for.
    pub(super) fn apply(self, record: &mut Record) {
        for at in (0..record.cells.len()).take_while(|_| self != Self::Plain) {
            match (self, record.cells[at].kind) {
                (Self::Sheet, CellKind::Bare) if !record.get(at).is_empty() => {
                    record.cells[at].kind = CellKind::Literal
                }
                (Self::Own { quotes_all_text, .. }, CellKind::Quoted)
                    if quotes_all_text || !record.get(at).contains(',') =>
                {
                    record.cells[at].kind = CellKind::String;
                }
                (Self::Own { .. }, CellKind::Bare) if record.get(at) == "NaN" => {
                    record.cells[at].kind = CellKind::Literal;
                }
                (Self::Answer { .. }, CellKind::Bare) if is_literal(record.get(at)) => {}
                (Self::Answer { .. }, CellKind::Bare | CellKind::Quoted) => record.cells[at].kind = CellKind::String,
                _ => {}
            }
        }
    }

    /// Takes out the apostrophes that keep a spreadsheet from running text.
    pub(super) fn unescape(self, record: &mut Record) {
        if !matches!(self, Self::Own { escapes_formulas: true, .. } | Self::Answer { escapes_formulas: true }) {
            return;
        }
        for at in 0..record.cells.len() {
            if let Cow::Owned(text) = unescape_formulas(record.get(at))
                && escape_formulas(&text) == record.get(at)
            {
                record.set(at, &text, record.cells[at].kind);
            }
        }
    }
}

/// True for the cells of an answer that are not text: numbers, booleans and missing values.
fn is_literal(text: &str) -> bool {
    text.is_empty() || text.parse::<f64>().is_ok() || is_any_of(text, &["true", "false"])
}
