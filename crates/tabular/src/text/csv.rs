//! Reads CSV as headers and rows. Blank rows, comments and repeated headers are skipped.

mod annotations;
mod datatype;
mod dialect;
mod header;
mod sample;
mod style;
mod syntax;
mod width;

use std::borrow::Cow;
use std::collections::BTreeMap;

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
    /// The place of the time among `labels`.
    time_at: usize,
    /// The first label that was numbered, because it occurs twice.
    numbered: Option<String>,
}

/// Returns the label of a column whose header cell is empty.
pub(super) fn unnamed_label(at: usize) -> String {
    format!("column_{}", at + 1)
}

impl CsvSource {
    pub(super) fn new(dialect: CsvDialect, input: TextInput) -> Self {
        Self {
            input,
            dialect,
            labels: Vec::new(),
            annotations: Annotations::default(),
            rules: Vec::new(),
            time_at: 0,
            numbered: None,
        }
    }

    /// Returns the event for a well-formed record, or `None` if it is skipped.
    fn classify(&mut self, record: &mut Record) -> Result<Option<SourceEvent>, TableReadError> {
        let is_influx = self.dialect.flavor.is_influx();
        if is_influx && self.annotations.read(record)? {
            self.labels.clear();
            return Ok(None);
        }
        self.dialect.style.unescape(record);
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
        if let Err(fault) = self.dialect.width.check(&self.labels, record) {
            return Ok(Some(SourceEvent::WrongWidth(fault)));
        }
        self.dialect.style.apply(record);
        let verdict = self.rules.iter().try_for_each(|rule| rule.apply(record));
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
        !record.get(self.time_at).bytes().any(|byte| byte.is_ascii_digit())
            && record.texts().any(|text| text.trim_start_matches('\u{feff}').eq_ignore_ascii_case(label))
            && record.texts().filter(|text| !text.is_empty()).count() > 1
            && record.texts().filter(|text| !text.is_empty()).all(|text| {
                self.labels.iter().any(|known| known == text) || !label.is_empty() && text.contains(char::is_alphabetic)
            })
    }

    fn begin_table(&mut self, labels: Vec<String>, line: u64) -> Result<SourceEvent, TableReadError> {
        super::check_count("columns in one table", labels.len(), super::COLUMNS_MAX)?;
        let columns = labels.iter().enumerate().map(|(at, label)| self.dialect.label(label, at));
        let mut columns = Vec::from_iter(columns.map(|label| SourceColumn { label, ..SourceColumn::default() }));
        if self.dialect.width.takes_remark {
            columns.push(SourceColumn { label: unnamed_label(labels.len()), ..SourceColumn::default() });
        }
        let has_margins = self.dialect.flavor == CsvFlavor::Plain;
        if has_margins {
            let numbered = header::number_repeated(columns.iter_mut().map(|column| &mut column.label));
            self.numbered = self.numbered.take().or(numbered);
            let known = BTreeMap::from_iter(self.dialect.columns.iter().map(|column| (&column.label, column)));
            for column in &mut columns {
                if let Some(known) = known.get(&column.label) {
                    column.clone_from(known);
                }
            }
        }
        let is_influx = self.dialect.flavor.is_influx();
        let mut header = TableHeader { columns, is_influx, has_margins, ..TableHeader::default() };
        match self.dialect.flavor {
            CsvFlavor::InfluxQl => annotations::declare_influxql(&mut header.columns),
            CsvFlavor::Annotated => {
                self.rules = std::mem::take(&mut self.annotations).declare(&mut header).map_err(|fault| {
                    TableReadError::refused(format!("the table of line {line}: {fault}"), "correct its annotations")
                })?;
            }
            CsvFlavor::Plain | CsvFlavor::Exported { .. } => {}
        }
        let is_time =
            |known: &String| self.dialect.time_label.as_ref().is_some_and(|time| known.eq_ignore_ascii_case(time));
        self.time_at = labels.iter().position(is_time).unwrap_or(0);
        self.labels = labels;
        Ok(SourceEvent::Header(header))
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
        let numbered = self
            .numbered
            .as_ref()
            .map(|label| format!("columns with the same name are numbered, as in {}", excerpt(label)));
        self.input.note().into_iter().chain(self.dialect.notes.clone()).chain(numbered).collect()
    }

    fn header_remark(&self) -> Option<&str> {
        self.dialect.header_remark.as_deref()
    }

    fn further_tables(&self) -> Option<&str> {
        self.dialect.further_tables.as_deref()
    }

    fn usual_mark(&self) -> Option<DecimalMark> {
        (self.dialect.syntax.delimiter != b';').then_some(DecimalMark::Point)
    }

    fn has_integers(&self) -> bool {
        self.dialect.has_marked_tags()
    }
}

fn skip_to(input: &mut TextInput, line: u64) -> Result<(), TableReadError> {
    if input.counts_records {
        let syntax = syntax::CsvSyntax { delimiter: b',', trims: false, is_aligned: false };
        while input.line < line && syntax.read(input, &mut Record::default())?.is_some() {}
    }
    while input.line < line
        && let Some(length) = input.peek_line()?
    {
        input.consume(length, false);
    }
    Ok(())
}
