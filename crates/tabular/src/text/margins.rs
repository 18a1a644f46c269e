//! Text around the rows of a table: units below its header, and totals or legal notes below its last row. Such lines
//! are skipped. A line between rows that has no time stays a bad row, unless it is the header of a second table.

use meridian_types::Set;

use super::record::Record;
use crate::TableReadError;
use crate::mapping::list;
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
    /// The last line that has no time and is no remark.
    last_bad_line: u64,
    /// The first lines of the texts below rows that have such lines within them.
    texts_with_bad_lines: Set<u64>,
    /// Hashes of the lines above.
    repeatable: Set<u64>,
    /// True if the current table has a row.
    has_rows: bool,
    /// A line of names below the last row.
    second_header: Option<Record>,
    skipped_rows: SkippedRows,
}

/// Skipped lines that look like rows: two or more in a row that are equally wide, with a number and a date in one
/// column.
#[derive(Default, Debug)]
pub(super) struct SkippedRows {
    /// The line, the width and the column of the date of the last line that has a date and a number.
    previous: Option<(u64, usize, usize)>,
    lines: Option<(u64, u64)>,
    count: u64,
}

impl TableMargins {
    /// Takes note of a row. Refuses one below the header of a second table, whose values would get the wrong names.
    pub(super) fn observe_row(&mut self, line: u64) -> Result<(), TableReadError> {
        if let Some(header) = &self.second_header {
            let labels = list(&Vec::from_iter(header.texts().filter(|label| !label.is_empty())));
            return Err(TableReadError::refused(
                format!("line {} begins a second table, with the columns {labels}", header.line),
                format!(
                    "put each table into a file of its own, or remove the line if it is no header; --skip-lines {} \
                     reads only what follows the first table",
                    header.line - 1
                ),
            ));
        }
        self.rows = Some(extended(self.rows, line));
        (self.below, self.has_rows) = (None, true);
        Ok(())
    }

    /// Takes note of a record that is as wide as its table and has no time, in case it is another header.
    pub(super) fn observe_names(&mut self, record: &Record, time_column: usize, table_has_numbers: bool) {
        let is_apart = self.rows.is_some_and(|(_, last)| last + 1 < record.line);
        let cells = Vec::from_iter(record.texts().filter(|cell| !cell.is_empty()));
        let is_name = |cell: &str| {
            cell.contains(char::is_alphabetic) && !is_missing(cell) && !is_error_word(cell) && !resembles_time(cell)
        };
        let names = Set::from_iter(cells.iter().filter(|cell| is_name(cell))).len();
        let is_total = cells.first().is_some_and(|cell| is_any_of(cell.trim_end_matches(':'), TOTAL_WORDS));
        let are_names = names == cells.len() && table_has_numbers || is_apart && 3 * names > 2 * cells.len();
        let is_known = self.repeatable.contains(&hash_cells(record.texts()));
        if self.has_rows && names > 1 && are_names && is_name(record.get(time_column)) && !is_total && !is_known {
            self.second_header.get_or_insert_with(|| record.clone());
        }
    }

    /// Takes note of a further header. The text above it ends the table before.
    pub(super) fn observe_header(&mut self) {
        let text = self.below.take().filter(|_| self.between.len() < TABLES_MAX);
        self.between.extend(text);
        (self.has_rows, self.second_header) = (false, None);
    }

    /// Takes note of a record without a time. `time_column` is `None` if it does not have the width of the table.
    pub(super) fn observe_other(&mut self, record: &Record, time_column: Option<usize>) {
        self.first_other.get_or_insert(record.line);
        if !is_remark(record, time_column) {
            self.last_bad_line = record.line;
            return;
        }
        self.skipped_rows.observe(record);
        let first = self.below.map(|(first, _)| first).filter(|first| *first < self.last_bad_line);
        self.texts_with_bad_lines.extend(first.filter(|_| self.texts_with_bad_lines.len() < TABLES_MAX));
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

    pub(super) fn notes(&self, header_remark: Option<&str>) -> Vec<String> {
        if self.rows.is_none() {
            return Vec::new();
        }
        let above = self.note(self.above, "below the header");
        let above = above.map(|note| Vec::from_iter([&*note].into_iter().chain(header_remark)).join("; "));
        let between = self.note(self.between.first().copied(), "between tables");
        let below = self.note(self.below, "below the last row");
        [above, between, below, self.skipped_rows.note()].into_iter().flatten().collect()
    }

    fn note(&self, lines: Option<(u64, u64)>, place: &str) -> Option<String> {
        match lines? {
            (first, last) if first == last => Some(format!("the text {place} is skipped: line {first}")),
            (first, last) if self.texts_with_bad_lines.contains(&first) => Some(format!(
                "the text {place} is skipped: lines {first} to {last}, except those that may be damaged rows"
            )),
            (first, last) => Some(format!("the text {place} is skipped: lines {first} to {last}")),
        }
    }
}

impl SkippedRows {
    pub(super) fn observe(&mut self, record: &Record) {
        let Some(column) = record.texts().position(looks_like_time).filter(|_| record.texts().any(is_number)) else {
            return;
        };
        let (line, above) = (record.line, record.line.saturating_sub(1));
        if self.previous.replace((line, record.cells.len(), column)) == Some((above, record.cells.len(), column)) {
            self.count += if self.lines.is_some_and(|(_, last)| last == above) { 1 } else { 2 };
            self.lines = Some((self.lines.map_or(above, |(first, _)| first), line));
        }
    }

    pub(super) fn note(&self) -> Option<String> {
        let (first, last) = self.lines?;
        Some(format!(
            "{} lines look like rows of another table, and are not stored: lines {first} to {last}; put each table \
             into a file of its own",
            self.count
        ))
    }
}

fn is_number(cell: &str) -> bool {
    cell.replace(',', ".").parse::<f64>().is_ok()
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
    let is_total = || record.texts().any(|cell| is_any_of(cell.trim_end_matches(':'), TOTAL_WORDS));
    let is_title = time.contains(char::is_alphabetic) && !is_missing(time) && !is_error_word(time);
    !resembles_time(time) && (is_title || !record.texts().any(is_number) || is_total())
}

fn resembles_time(text: &str) -> bool {
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let letters = text.chars().filter(|character| character.is_alphabetic()).count();
    letters <= 9 && (digits >= 5 || digits > 0 && letters == 0)
}
