//! Text around the rows of a table: units below its header, and totals or legal notes below its last row. Such lines
//! are skipped. A line between rows that has no time stays a bad row.

use meridian_types::Set;

use super::record::Record;
use crate::series_times::hash_cells;
use crate::time::looks_like_time;
use crate::value::{is_any_of, is_error_word, is_missing};

/// Most lines below the header that are recognised again, where files are joined.
const REPEATABLE_LINES_MAX: usize = 16;
/// Most tables in one file whose footers are skipped.
const TABLES_MAX: usize = 1_000;
const TOTAL_WORDS: &[&str] = &["total", "totals", "sum", "summe", "gesamt", "average", "avg", "mean", "min", "max"];

/// The extent of the rows of a file, and the text around them.
#[derive(Default, Debug)]
pub(super) struct TableMargins {
    /// The lines of the first and the last row with a time.
    rows: Option<(u64, u64)>,
    /// The first line without a time. All lines from it to the last remark above the rows belong to the header.
    first_other: Option<u64>,
    above: Option<(u64, u64)>,
    below: Option<(u64, u64)>,
    /// The text between tables that follow each other.
    between: Vec<(u64, u64)>,
    /// Hashes of the lines above.
    repeatable: Set<u64>,
}

impl TableMargins {
    pub(super) fn observe_row(&mut self, line: u64) {
        self.rows = Some(extended(self.rows, line));
        self.below = None;
    }

    /// Takes note of a further header. The text above it ends the table before.
    pub(super) fn observe_header(&mut self) {
        let text = self.below.take().filter(|_| self.between.len() < TABLES_MAX);
        self.between.extend(text);
    }

    /// Takes note of a record without a time. `time_column` is `None` if it does not have the width of the table.
    pub(super) fn observe_other(&mut self, record: &Record, time_column: Option<usize>) {
        self.first_other.get_or_insert(record.line);
        if !is_remark(record, time_column) {
            return;
        }
        match self.rows {
            None => self.above = self.first_other.map(|first| (first, record.line)),
            Some(_) => self.below = Some(extended(self.below, record.line)),
        }
        if self.rows.is_none() && self.repeatable.len() < REPEATABLE_LINES_MAX {
            self.repeatable.insert(hash_cells(record.texts()));
        }
    }

    /// True if a record without a time is skipped.
    pub(super) fn skips(&self, record: &Record, time_column: Option<usize>) -> bool {
        let Some((first, last)) = self.rows else { return false };
        let is_outside = !(first..=last).contains(&record.line)
            || self.between.iter().any(|(first, last)| (first..=last).contains(&&record.line))
            || self.repeatable.contains(&hash_cells(record.texts()));
        let is_in_header = self.above.is_some_and(|(_, last)| record.line <= last)
            && time_column.is_some_and(|at| record.get(at).is_empty());
        is_in_header || is_outside && is_remark(record, time_column)
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let places = [
            (self.above, "below the header"),
            (self.between.first().copied(), "between tables"),
            (self.below, "below the last row"),
        ];
        places.into_iter().filter(|_| self.rows.is_some()).filter_map(|(lines, place)| match lines? {
            (first, last) if first == last => Some(format!("the text {place} is skipped: line {first}")),
            (first, last) => Some(format!("the text {place} is skipped: lines {first} to {last}")),
        })
    }
}

fn extended(lines: Option<(u64, u64)>, line: u64) -> (u64, u64) {
    (lines.map_or(line, |lines| lines.0), line)
}

/// False for a record that was probably meant as a row: one with a damaged time, or with numbers and no time at all.
fn is_remark(record: &Record, time_column: Option<usize>) -> bool {
    let Some(time) = time_column.map(|at| record.get(at)) else {
        let first = record.texts().find(|cell| !cell.is_empty());
        let has_time = record.cells.len() > 2 && record.texts().any(looks_like_time);
        return first.is_some_and(|first| !resembles_time(first)) && !has_time;
    };
    let is_number = |cell: &str| cell.replace(',', ".").parse::<f64>().is_ok();
    let is_total = || record.texts().any(|cell| is_any_of(cell.trim_end_matches(':'), TOTAL_WORDS));
    let is_title = time.contains(char::is_alphabetic) && !is_missing(time) && !is_error_word(time);
    !resembles_time(time) && (is_title || !record.texts().any(is_number) || is_total())
}

fn resembles_time(text: &str) -> bool {
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let letters = text.chars().filter(|character| character.is_alphabetic()).count();
    letters <= 9 && (digits >= 5 || digits > 0 && letters == 0)
}
