//! The first records of CSV as one delimiter splits them, and the search for the header among them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::dialect::CsvFlavor;
use super::syntax::CsvSyntax;
use super::{annotations, unnamed_label};
use crate::mapping::time_column::{has_time_word, is_time_name};
use crate::mapping::{SAMPLE_ROWS, list};
use crate::text::input::TextInput;
use crate::text::record::{CellKind, Record};
use crate::text::wide::dates_among;
use crate::time::{compact_date, is_clock, looks_like_time};
use crate::value::{is_any_of, is_digits};
use crate::{ImportOptions, TableReadError};

/// The delimiters that are tried. The last one wins a tie.
const DELIMITERS: [u8; 4] = *b"|,;\t";
/// Records among which the header is looked for. Some services write hundreds of lines of details above it.
const SAMPLE_RECORDS: usize = 5 * SAMPLE_ROWS;

/// The first records that are not blank, as one delimiter splits them.
pub(super) struct CsvSample {
    pub(super) syntax: CsvSyntax,
    pub(super) records: Vec<Record>,
    pub(super) usual_cells: usize,
    pub(super) first_fault: Option<String>,
}

/// The degree to which the cells of a record name a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TimeNaming {
    None,
    Hinted,
    Usual,
}

impl CsvSample {
    /// Splits the first records in each way that is possible. Spaces separate only if no delimiter fits most lines.
    pub(super) fn read_all(
        input: &mut TextInput,
        named: Option<u8>,
        options: &ImportOptions,
    ) -> Result<Vec<Self>, TableReadError> {
        let mut samples = Vec::new();
        for delimiter in if named.is_some() { named.as_slice() } else { &DELIMITERS } {
            let syntax = CsvSyntax { delimiter: *delimiter, trims: true, is_aligned: false };
            samples.push(Self::read(input.sample()?, syntax, &options.text.header)?);
        }
        if named.is_none_or(|delimiter| delimiter == b' ') {
            let syntax = CsvSyntax { delimiter: b' ', trims: true, is_aligned: true };
            let aligned = Self::read(input.sample()?, syntax, &options.text.header)?;
            let fits = |sample: &Self| match named {
                Some(_) => {
                    sample.usual_records() == sample.records.len()
                        && !sample.records.iter().any(|record| record.text.starts_with(' '))
                }
                None => {
                    2 * sample.usual_records() >= aligned.usual_records()
                        || sample.first_dated_row().is_some()
                        || sample.records.iter().any(annotations::is_annotated)
                }
            };
            if !samples.iter().any(fits) {
                return Ok(vec![aligned]);
            }
        }
        Ok(samples)
    }

    fn usual_records(&self) -> usize {
        self.records.iter().filter(|record| record.cells.len() == self.usual_cells).count()
    }

    /// Returns labels for a table that has times, but no header.
    pub(super) fn made_up_header(&self) -> Option<Vec<String>> {
        let row = self.records.iter().find(|record| record.cells.len() == self.usual_cells)?;
        let is_time = |cell: &str| {
            looks_like_time(cell)
                || compact_date(cell).is_some()
                || cell.parse::<f64>().is_ok_and(|number| number >= 1e9)
        };
        let at = row.texts().position(is_time)?;
        let mut labels = Vec::from_iter((0..self.usual_cells).map(unnamed_label));
        labels[at] = "time".to_owned();
        if is_clock(row.get(at + 1)) {
            labels[at..at + 2].clone_from_slice(&["date", "time"].map(str::to_owned));
        }
        Some(labels)
    }

    fn read(mut input: TextInput, syntax: CsvSyntax, header: &[String]) -> Result<Self, TableReadError> {
        let mut record = Record { line: input.line, ..Record::default() };
        header.iter().enumerate().for_each(|(at, label)| record.set(at, label, CellKind::Bare));
        let mut records = Vec::from_iter((!header.is_empty()).then(|| record.clone()));
        let mut first_fault = None;
        while records.len() < SAMPLE_RECORDS
            && let Some(verdict) = syntax.read(&mut input, &mut record)?
        {
            match verdict {
                Ok(()) if record.is_blank() => {}
                Ok(()) => records.push(record.clone()),
                Err(fault) => first_fault = first_fault.or(Some(format!(" (line {}: {fault})", record.line))),
            }
        }
        let mut widths = Vec::from_iter(records.iter().map(|record| record.cells.len()).filter(|cells| *cells > 1));
        widths.sort_unstable();
        let usual_cells = widths.chunk_by(usize::eq).max_by_key(|run| run.len()).map_or(0, |run| run[0]);
        Ok(Self { syntax, records, usual_cells, first_fault })
    }

    /// Returns the index of the first annotation, or else of the header.
    pub(super) fn find_table(&self, options: &ImportOptions) -> Option<(usize, CsvFlavor)> {
        let is_given = options.text.skip_lines.is_some() || !options.text.header.is_empty();
        let header = if is_given { Some(0) } else { self.find_header(options) };
        let mut above = self.records.iter().take(header.map_or(SAMPLE_RECORDS, |at| at + 1));
        if let Some(at) = above.position(annotations::is_annotated) {
            return Some((at, CsvFlavor::Annotated));
        }
        let at = header?;
        let record = self.records.get(at).filter(|record| record.cells.len() > 1)?;
        let is_flux = CsvFlavor::Annotated.begins_table(record) && record.texts().any(|label| label.starts_with('_'))
            || ["_field", "_value"].iter().all(|wanted| record.texts().any(|label| label == *wanted));
        // Any table may begin with `name,time`, so the first row must look like an answer too.
        let is_influxql = CsvFlavor::InfluxQl.begins_table(record)
            && self.records.get(at + 1).is_some_and(|row| match (record.get(1), row.get(1)) {
                ("tags", tags) => tags.is_empty() || tags.contains('='),
                (_, time) => time.len() == 19 && is_digits(time) && options.measurement.is_none(),
            });
        match (is_flux, is_influxql) {
            (true, _) => Some((at, CsvFlavor::Annotated)),
            (_, true) => Some((at, CsvFlavor::InfluxQl)),
            _ => Some((at, CsvFlavor::Plain)),
        }
    }

    /// Returns the record above the first row that is about as wide, names a time, and has the most distinct words.
    /// Titles and units have fewer.
    fn find_header(&self, options: &ImportOptions) -> Option<usize> {
        if let Some(at) = self.header_of_dates() {
            return Some(at);
        }
        let above_dates = self.first_dated_row().and_then(|row| {
            let width = self.records[row].cells.len();
            // Details above a table often end with an empty line, or with a rule that underlines no header.
            let is_rule = |cell: &str| cell.chars().all(|mark| "=-_*".contains(mark));
            let is_apart = |at: &usize| {
                let before = &self.records[at - 1];
                let may_underline = *at < 2 || self.records[at - 2].cells.len() + 1 >= width;
                before.line + 1 < self.records[*at].line || !may_underline && before.texts().all(is_rule)
            };
            let block = (1..row).rev().find(is_apart).unwrap_or(0);
            let rank = |at: usize| {
                let (fits, naming, words) = self.rank_as_header(at, width, options)?;
                Some((fits, naming, at >= block, words, Reverse(at)))
            };
            let (_, naming, .., Reverse(at)) = (0..row).filter_map(rank).max()?;
            // The details may have a short table of their own.
            (naming == TimeNaming::Usual || width == self.usual_cells).then_some(at)
        });
        above_dates.or_else(|| self.header_above_numbers(options))
    }

    /// Returns the first record below the titles that is as wide as the rows, if it has dates with no dates below them.
    fn header_of_dates(&self) -> Option<usize> {
        let has_data = |record: &Record| record.texts().filter(|cell| cell.contains(char::is_numeric)).nth(1).is_some();
        let at = self.records.iter().position(|record| record.cells.len() == self.usual_cells && has_data(record))?;
        let labels = Vec::from_iter(self.records[at].texts());
        let (dates, below) = (dates_among(&labels), self.records.get(at + 1)?);
        let is_header = !dates.is_empty()
            && dates.iter().all(|(column, _)| *column > 0 && !looks_like_time(below.get(*column)))
            && !is_number(labels[0])
            && self.records[..at]
                .iter()
                .all(|above| !above.texts().any(is_time_name) || above.cells.len() < labels.len());
        is_header.then_some(at)
    }

    /// Returns the first of several records that are equally wide, and have a date in the same column. One is enough
    /// right below the name of a time.
    fn first_dated_row(&self) -> Option<usize> {
        const WITH_NUMBERS: usize = 3;
        const WITHOUT_NUMBERS: usize = 8;
        (0..self.records.len()).find(|at| {
            let first = &self.records[*at];
            let Some(column) = first.texts().position(looks_like_time).filter(|_| first.cells.len() > 1) else {
                return false;
            };
            let above = at.checked_sub(1).map(|above| &self.records[above]);
            let names_time = |above: &Record| {
                first.texts().zip(above.texts()).any(|(cell, label)| is_time_name(label) && looks_like_time(cell))
            };
            if above.is_some_and(|above| above.cells.len() == first.cells.len() && names_time(above)) {
                return true;
            }
            let rows = if first.texts().any(is_number) { WITH_NUMBERS } else { WITHOUT_NUMBERS };
            let mut run = self.records[*at..].iter().take(rows);
            run.all(|row| row.cells.len() == first.cells.len() && looks_like_time(row.get(column)))
        })
    }

    /// Finds the header of a table that has no dates, or only a few rows.
    fn header_above_numbers(&self, options: &ImportOptions) -> Option<usize> {
        let mut best: Option<((bool, TimeNaming, usize), Reverse<usize>)> = None;
        for (at, record) in self.records.iter().enumerate().filter(|(_, record)| record.cells.len() > 1) {
            let is_usual = record.cells.len().abs_diff(self.usual_cells) <= 1;
            let is_row = best.is_some_and(|((was_usual, _, words), Reverse(header))| {
                let numbers = record.texts().filter(|text| is_number(text)).count();
                let has_data = match time_label(&self.records[header], options) {
                    Some(column) => is_number(record.get(column)) || looks_like_time(record.get(column)),
                    None if words <= 2 || words + 1 < self.usual_cells.min(record.cells.len()) => false,
                    None => record.texts().any(looks_like_time) || 2 * numbers > words,
                };
                has_data && (was_usual || is_usual)
            });
            if is_row {
                break;
            }
            best = best.max(self.rank_as_header(at, self.usual_cells, options).map(|rank| (rank, Reverse(at))));
        }
        best.map(|(_, Reverse(at))| at)
    }

    /// Rates a record as the header of rows of this width: by its own width, its name for a time, and its distinct
    /// words.
    fn rank_as_header(&self, at: usize, width: usize, options: &ImportOptions) -> Option<(bool, TimeNaming, usize)> {
        let record = &self.records[at];
        let words =
            BTreeSet::from_iter(record.texts().filter(|text| text.contains(char::is_alphabetic) && !is_number(text)));
        let naming = match time_label(record, options) {
            Some(_) => TimeNaming::Usual,
            None if words.len() > 1 && words.iter().any(|word| word.len() <= 24 && has_time_word(word)) => {
                TimeNaming::Hinted
            }
            None => TimeNaming::None,
        };
        // Labels may be numbers, but below a title such a record is more likely a row.
        let numbers = record.texts().filter(|text| is_number(text)).count();
        let is_row = record.texts().any(looks_like_time)
            || at > 0 && naming == TimeNaming::None && 2 * numbers > record.cells.len();
        // pandas numbers the columns that have no names.
        let is_numbered = at == 0 && record.get(0).is_empty() && counts_from(0, record.texts().skip(1));
        let is_header = record.cells.len() > 1 && (!words.is_empty() || is_numbered) && !is_row;
        is_header.then(|| (record.cells.len().abs_diff(width) <= 1, naming, words.len().min(width)))
    }

    /// Refuses a header that has values among its labels, just as the line below it, which is no row. Both are more
    /// likely details of a file without a header.
    pub(super) fn check_header(&self, at: usize, options: &ImportOptions) -> Result<(), TableReadError> {
        let is_given = options.text.skip_lines.is_some() || !options.text.header.is_empty();
        let Some(row) = self.first_dated_row().filter(|row| !is_given && *row > at + 1) else { return Ok(()) };
        let (header, below, row) = (&self.records[at], &self.records[at + 1], &self.records[row]);
        let is_value = |cell: &str| is_number(cell) || is_any_of(cell, &["true", "false"]);
        let labels = Vec::from_iter(header.texts());
        let values = header.texts().filter(|label| is_value(label));
        let is_numbered = values.clone().count() > 1 && (0..=1).any(|first| counts_from(first, values.clone()));
        let is_detail = values.count() > 0
            && header.texts().map(is_value).eq(below.texts().map(is_value))
            && !below.texts().any(looks_like_time)
            && time_label(header, options).is_none();
        if !is_detail || is_numbered || !dates_among(&labels).is_empty() {
            return Ok(());
        }
        Err(TableReadError::refused(
            format!("found no header: line {} has {}, and looks like the line below it", header.line, list(&labels)),
            format!(
                "give --skip-lines {} and name the {} columns with --header; if line {} is the header, give \
                 --skip-lines {}",
                row.line.saturating_sub(1),
                row.cells.len(),
                header.line,
                header.line.saturating_sub(1)
            ),
        ))
    }

    /// Names the other headers below the one at `first`, and the flag that skips to the largest of their tables.
    pub(super) fn further_tables(&self, first: usize, options: &ImportOptions) -> Option<String> {
        const SHOWN_MAX: usize = 5;
        let is_dated = |record: &&Record| record.texts().any(looks_like_time);
        let is_header = |record: &Record| {
            time_label(record, options).is_some() && !is_dated(&record) && record.text != self.records[first].text
        };
        let tables = self.records[first + 1..].chunk_by(|_, next| !is_header(next));
        let tables = tables.filter(|table| is_header(&table[0]) && table.iter().take(4).any(|row| is_dated(&row)));
        let largest = tables.clone().max_by_key(|table| table.iter().filter(is_dated).count())?[0].line;
        let lines = Vec::from_iter(tables.take(SHOWN_MAX).map(|table| format!("line {}", table[0].line))).join(", ");
        let skipped = largest.saturating_sub(1);
        Some(format!("further tables begin at {lines}, and --skip-lines {skipped} skips to the largest of them"))
    }

    /// Rates the delimiter: the header should name a time, and many rows should be as wide.
    pub(super) fn fitness(&self, start: usize, options: &ImportOptions) -> Option<(bool, usize, usize)> {
        let mut records = self.records[start..].iter().skip_while(|record| annotations::keyword(record).is_some());
        let header = records.next().filter(|header| header.cells.len() > 1)?;
        let fitting = records.filter(|record| record.cells.len() == header.cells.len()).count();
        Some((time_label(header, options).is_some(), fitting, header.cells.len()))
    }
}

fn counts_from<'a>(first: usize, labels: impl Iterator<Item = &'a str>) -> bool {
    labels.zip(first..).all(|(label, number)| label.parse() == Ok(number))
}

fn is_number(text: &str) -> bool {
    text.replace(',', ".").parse::<f64>().is_ok()
}

/// Returns the first cell that is the label of a time.
pub(super) fn time_label(record: &Record, options: &ImportOptions) -> Option<usize> {
    let named = options.time.columns.first().map(|name| name.to_lowercase());
    let found = named.and_then(|name| record.texts().position(|label| label.to_lowercase() == name));
    found.or_else(|| record.texts().position(is_time_name))
}
