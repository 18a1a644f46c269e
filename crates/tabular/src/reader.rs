//! The interface of all readers. A fault of a cell or a row is a verdict on that cell or row. A fault of the file is an
//! error.

use std::io;

use meridian_proto::v1;

use crate::{ColumnMapping, FlagChoice};

/// The number of a line, from 1, with its row or the reason why it has none.
pub type NumberedRow = (u64, Result<v1::Row, String>);

/// Source of the rows of one file. Calls block.
pub trait RowReader: Send {
    /// Returns the use of each column.
    fn mapping(&self) -> &ColumnMapping;

    /// Reads the next row into `row`, or returns `None` at the end.
    fn read_row(&mut self, row: &mut TableRow) -> Result<Option<RowVerdict>, TableReadError>;

    /// Goes back in front of the first row.
    fn rewind(&mut self) -> Result<(), TableReadError>;

    /// True if it is known that no two rows have the same series and time.
    fn has_distinct_times(&self) -> bool {
        false
    }

    /// Returns the next row that has values, or `None` at the end. A bad cell refuses its whole row.
    fn next_row(&mut self) -> Result<Option<NumberedRow>, TableReadError> {
        let mut read = TableRow::default();
        loop {
            let row = match (self.read_row(&mut read)?, read.bad_cells.first()) {
                (None, _) => return Ok(None),
                (Some(RowVerdict::Empty), _) => continue,
                (Some(RowVerdict::Bad(reason)), _) => Err(reason),
                (Some(RowVerdict::Good), Some(cell)) => Err(cell.reason.clone()),
                (Some(RowVerdict::Good), None) => Ok(read.row),
            };
            return Ok(Some((read.line, row)));
        }
    }
}

/// The row that a reader has read last. Its buffers serve all rows in turn.
#[derive(Default, Debug)]
pub struct TableRow {
    /// Number of its first line, from 1.
    pub line: u64,
    /// The row, if its verdict is [`RowVerdict::Good`]. Its tags are sorted by name.
    pub row: v1::Row,
    /// The cells that are left out.
    pub bad_cells: Vec<BadCell>,
    tags: usize,
    fields: usize,
}

/// The outcome of reading one row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RowVerdict {
    /// The row has a time and at least one value.
    Good,
    /// The row has no value, as in a gap of a recording. That is no fault.
    Empty,
    /// The row is refused for this reason.
    Bad(String),
}

/// A cell that does not fit the type of its field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BadCell {
    /// The content of the cell.
    pub text: String,
    /// The fault, with the name of the field.
    pub reason: String,
}

impl TableRow {
    /// Begins the row of a line.
    pub(crate) fn begin(&mut self, line: u64) {
        (self.line, self.tags, self.fields) = (line, 0, 0);
        self.bad_cells.clear();
    }

    pub(crate) fn push_tag(&mut self, key: &str, value: &str) {
        let tag = next_slot(&mut self.row.tags, &mut self.tags);
        key.clone_into(&mut tag.key);
        value.clone_into(&mut tag.value);
    }

    pub(crate) fn push_field(&mut self, name: &str, value: v1::field::Value) {
        let field = next_slot(&mut self.row.fields, &mut self.fields);
        name.clone_into(&mut field.name);
        field.value = Some(value);
    }

    /// Ends the row, and returns its verdict.
    pub(crate) fn finish(&mut self, time: i64) -> RowVerdict {
        self.row.tags.truncate(self.tags);
        self.row.fields.truncate(self.fields);
        self.row.time = Some(time);
        match self.bad_cells.first() {
            _ if self.fields > 0 => RowVerdict::Good,
            Some(cell) => RowVerdict::Bad(cell.reason.clone()),
            None => RowVerdict::Empty,
        }
    }
}

/// Returns the first item that is not used, and counts it as used.
fn next_slot<'a, T: Default>(items: &'a mut Vec<T>, used: &mut usize) -> &'a mut T {
    if *used == items.len() {
        items.push(T::default());
    }
    *used += 1;
    &mut items[*used - 1]
}

/// Reason why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TableReadError {
    /// The source of the bytes has failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file is malformed, or does not fit the options.
    #[error("{message}")]
    Refused {
        /// The fault.
        message: String,
        /// The flag or the change that helps.
        remedy: String,
    },
    /// The file leaves a choice open, which a flag can make.
    #[error("{message}")]
    Ambiguous {
        /// The open question.
        message: String,
        /// The flag that answers it, in words.
        remedy: String,
        /// The possible answers, the most likely first.
        choices: Vec<FlagChoice>,
    },
}

impl TableReadError {
    pub(crate) fn refused(message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Refused { message: message.into(), remedy: remedy.into() }
    }

    pub(crate) fn ambiguous(
        message: impl Into<String>,
        remedy: impl Into<String>,
        choices: impl IntoIterator<Item = FlagChoice>,
    ) -> Self {
        Self::Ambiguous { message: message.into(), remedy: remedy.into(), choices: choices.into_iter().collect() }
    }
}

/// Quotes text of a file for a message, and shortens it if it is long.
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(48) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}
