//! Reads CSV as headers and rows. Blank rows, comments and repeated headers are skipped.
//!
//! A row with more or fewer cells than its header is a bad row, because its values may be in the wrong columns.

mod annotations;
mod datatype;
mod dialect;
mod syntax;

use std::borrow::Cow;

use self::annotations::{Annotations, CellRule};
pub(super) use self::dialect::CsvDialect;
use self::dialect::CsvFlavor;
use super::input::TextInput;
use super::record::{CellKind, Record, RecordSource, SourceEvent, TableHeader};
use crate::mapping::SourceColumn;
use crate::reader::excerpt;
use crate::{DecimalMark, TableReadError, unescape_formulas};

pub(super) struct CsvSource {
    input: TextInput,
    dialect: CsvDialect,
    /// The cells of the current header. Empty while a header is due.
    labels: Vec<String>,
    /// The annotations for the header that is due.
    annotations: Annotations,
    rules: Vec<CellRule>,
}

/// Returns the label of a column whose header cell is empty.
pub(super) fn unnamed_label(at: usize) -> String {
    format!("column_{}", at + 1)
}

impl CsvSource {
    pub(super) fn new(dialect: CsvDialect, input: TextInput) -> Self {
        Self { input, dialect, labels: Vec::new(), annotations: Annotations::default(), rules: Vec::new() }
    }

    /// Returns the event for a well-formed record, or `None` if it is skipped.
    fn classify(&mut self, record: &mut Record) -> Result<Option<SourceEvent>, TableReadError> {
        let is_influx = self.dialect.flavor.is_influx();
        if is_influx && self.annotations.read(record)? {
            self.labels.clear();
            return Ok(None);
        }
        if record.is_blank() || self.is_comment(record) || self.repeats_header(record) {
            return Ok(None);
        }
        if self.dialect.flavor == (CsvFlavor::Exported { escapes_formulas: true }) {
            for at in 0..record.cells.len() {
                if let Cow::Owned(text) = unescape_formulas(record.get(at)) {
                    record.set(at, &text, CellKind::Quoted);
                }
            }
        }
        if is_influx && annotations::is_error_header(record) {
            let at = usize::from(record.get(0).is_empty());
            self.dialect.syntax.read(&mut self.input, record)?;
            let message = format!("line {} has the error of a query: {}", record.line, excerpt(record.get(at)));
            return Err(TableReadError::refused(message, "the answer is incomplete: run the query again"));
        }
        if self.labels.is_empty() || self.dialect.flavor.begins_table(record) || self.is_other_header(record) {
            return self.begin_table(record.texts().map(str::to_owned).collect(), record.line).map(Some);
        }
        let verdict = self.check_width(record).and_then(|()| self.rules.iter().try_for_each(|rule| rule.apply(record)));
        Ok(Some(verdict.map_or_else(SourceEvent::BadRow, |()| SourceEvent::Row)))
    }

    fn is_comment(&self, record: &Record) -> bool {
        if self.labels.is_empty() {
            return self.dialect.flavor.is_influx() && record.text.starts_with(['#', '`']);
        }
        match record.cells.len() {
            1 => record.text.starts_with(['#', '\x1a']) || record.text.starts_with("```"),
            cells => cells != self.labels.len() && record.text.starts_with("# "),
        }
    }

    fn repeats_header(&self, record: &Record) -> bool {
        record.texts().map(|text| text.trim_start_matches('\u{feff}')).eq(&self.labels)
    }

    /// True for the header of a file with other columns that was appended: it has the label of the time, and no time.
    fn is_other_header(&self, record: &Record) -> bool {
        let Some(label) = &self.dialect.time_label else { return false };
        let at = self.labels.iter().position(|known| known.eq_ignore_ascii_case(label)).unwrap_or(0);
        !record.get(at).bytes().any(|byte| byte.is_ascii_digit())
            && record.texts().any(|text| text.trim_start_matches('\u{feff}').eq_ignore_ascii_case(label))
            && record.cells.len() > 1
            && record.texts().filter(|text| !text.is_empty()).all(|text| {
                self.labels.iter().any(|known| known == text) || !label.is_empty() && text.contains(char::is_alphabetic)
            })
    }

    fn begin_table(&mut self, labels: Vec<String>, line: u64) -> Result<SourceEvent, TableReadError> {
        super::check_count("columns in one table", labels.len(), super::COLUMNS_MAX)?;
        let columns = labels.iter().enumerate().map(|(at, label)| {
            let label = self.dialect.label(label, at);
            SourceColumn { looks_like_time: self.dialect.dated_labels.contains(&label), label, declared: None }
        });
        let is_influx = self.dialect.flavor.is_influx();
        let mut header = TableHeader { columns: columns.collect(), is_influx, ..TableHeader::default() };
        match self.dialect.flavor {
            CsvFlavor::InfluxQl => annotations::declare_influxql(&mut header.columns),
            CsvFlavor::Annotated => {
                self.rules = std::mem::take(&mut self.annotations).declare(&mut header).map_err(|fault| {
                    TableReadError::refused(format!("the table of line {line}: {fault}"), "correct its annotations")
                })?;
            }
            CsvFlavor::Plain | CsvFlavor::Exported { .. } => {}
        }
        self.labels = labels;
        Ok(SourceEvent::Header(header))
    }

    /// Allows for delimiters at the end of the header alone, or at the end of most rows.
    fn check_width(&self, record: &Record) -> Result<(), String> {
        let cells = record.cells.len();
        let columns = self.labels.len();
        let hint = match self.labels.get(cells..) {
            Some(lacking) if lacking.iter().all(String::is_empty) => return Ok(()),
            Some(_) => "",
            None if cells == self.dialect.usual_cells && record.texts().skip(columns).all(str::is_empty) => {
                return Ok(());
            }
            None => "; a cell that contains the delimiter needs quotes",
        };
        Err(format!("the header has {columns} cells, but this row has {cells}{hint}"))
    }
}

impl RecordSource for CsvSource {
    fn next(&mut self, record: &mut Record) -> Result<Option<SourceEvent>, TableReadError> {
        skip_to(&mut self.input, self.dialect.first_line)?;
        if self.labels.is_empty() && !self.dialect.header.is_empty() {
            return self.begin_table(self.dialect.header.clone(), self.input.line).map(Some);
        }
        while let Some(verdict) = self.dialect.syntax.read(&mut self.input, record)? {
            let event = match verdict {
                Ok(()) => self.classify(record)?,
                Err(fault) if self.labels.is_empty() => {
                    return Err(TableReadError::refused(
                        format!("line {}: {fault}", record.line),
                        "correct the header",
                    ));
                }
                Err(fault) => Some(SourceEvent::BadRow(fault)),
            };
            if event.is_some() {
                return Ok(event);
            }
        }
        Ok(None)
    }

    fn restart(&self, input: TextInput) -> Box<dyn RecordSource> {
        Box::new(Self::new(self.dialect.clone(), input))
    }

    fn notes(&self) -> Vec<String> {
        self.input.note().into_iter().chain(self.dialect.note.clone()).collect()
    }

    fn usual_mark(&self) -> Option<DecimalMark> {
        (self.dialect.syntax.delimiter != b';').then_some(DecimalMark::Point)
    }
}

fn skip_to(input: &mut TextInput, line: u64) -> Result<(), TableReadError> {
    while input.line < line
        && let Some(length) = input.peek_line()?
    {
        input.consume(length);
    }
    Ok(())
}
