//! Records and headers: the form in which each text format hands over its content.

use std::ops::Range;

use meridian_types::FieldType;

use super::input::TextInput;
use crate::mapping::{SourceColumn, time_column};
use crate::{DecimalMark, TableReadError, time};

/// Splits a text into headers and records.
pub(super) trait RecordSource: Send {
    /// Reads on, or returns `None` at the end. A header comes before the first row.
    fn next(&mut self, record: &mut Record) -> Result<Option<SourceEvent>, TableReadError>;

    /// Returns a source for another pass over the same text.
    fn restart(&self, input: TextInput) -> Box<dyn RecordSource>;

    /// Returns the assumptions made so far.
    fn notes(&self) -> Vec<String>;

    /// Describes the header for a note on skipped text, unless one of the notes does.
    fn header_remark(&self) -> Option<&str> {
        None
    }

    /// Returns advice on the tables that follow the first one.
    fn further_tables(&self) -> Option<&str> {
        None
    }

    /// Returns the decimal mark that goes without saying in this format.
    fn usual_mark(&self) -> Option<DecimalMark>;

    /// True if the writer of the file gives each float a fraction.
    fn has_integers(&self) -> bool {
        false
    }
}

pub(super) enum SourceEvent {
    /// A table begins.
    Header(TableHeader),
    /// The record has a row of the last table.
    Row,
    /// The record has only the number of a line that is refused for this reason.
    BadRow(String),
    /// The record has cells, but not those of its table. It is refused for this reason, unless it is a footer.
    WrongWidth(String),
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct TableHeader {
    pub(super) columns: Vec<SourceColumn>,
    /// True for the formats of InfluxDB, which have several tables and count time in nanoseconds.
    pub(super) is_influx: bool,
    /// True if people may have written text above and below the rows.
    pub(super) has_margins: bool,
    pub(super) time_format: Option<String>,
    pub(super) time_zone: Option<String>,
}

/// The cells of a row. The buffers serve all rows in turn.
#[derive(Clone, Default, Debug)]
pub(super) struct Record {
    /// Number of the first line.
    pub(super) line: u64,
    pub(super) text: String,
    pub(super) cells: Vec<CellSpan>,
}

/// Place of a cell in the text of its record.
#[derive(Clone, Default, Debug)]
pub(super) struct CellSpan {
    pub(super) range: Range<usize>,
    pub(super) kind: CellKind,
}

/// The hint that the syntax gives about the type of a cell.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) enum CellKind {
    /// No hint. An empty cell is missing.
    #[default]
    Bare,
    /// No hint. An empty cell is empty text.
    Quoted,
    /// A string of JSON or of Meridian's own CSV, which is a number only among numbers.
    String,
    /// A number with a decimal point, or a boolean.
    Literal,
    /// A value with a type of its own, such as `1i`.
    Typed(FieldType),
}

impl Record {
    /// Returns the text of a cell, which is empty beyond the last one.
    #[inline]
    pub(super) fn get(&self, at: usize) -> &str {
        self.cells.get(at).map_or("", |cell| &self.text[cell.range.clone()])
    }

    /// Returns a cell unless it is missing.
    pub(super) fn value(&self, at: usize) -> Option<(&str, CellKind)> {
        let cell = self.cells.get(at).filter(|cell| !cell.range.is_empty() || cell.kind != CellKind::Bare)?;
        Some((&self.text[cell.range.clone()], cell.kind))
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = &str> + Clone {
        (0..self.cells.len()).map(|at| self.get(at))
    }

    pub(super) fn is_blank(&self) -> bool {
        self.texts().all(|text| text.trim_start().is_empty())
    }

    /// Replaces or adds a cell.
    pub(super) fn set(&mut self, at: usize, text: &str, kind: CellKind) {
        if at >= self.cells.len() {
            self.cells.resize(at + 1, CellSpan::default());
        }
        self.cells[at] = CellSpan { range: self.text.len()..self.text.len() + text.len(), kind };
        self.text.push_str(text);
    }
}

/// True if at least half of the values of a column are dates. Under the name of a time, large numbers count too.
pub(super) fn holds_times(label: &str, sample: &[Record], at: usize) -> bool {
    let takes_numbers = time_column::is_time_name(label);
    let values = Vec::from_iter(sample.iter().map(|record| record.get(at)).filter(|text| !text.is_empty()).take(20));
    let times = values.iter().filter(|text| {
        time::looks_like_time(text) || takes_numbers && text.parse::<f64>().is_ok_and(|number| number >= 1e8)
    });
    !values.is_empty() && 2 * times.count() >= values.len()
}
