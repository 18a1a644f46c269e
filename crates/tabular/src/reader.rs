//! The interface of all readers. A fault of one row is a verdict on that row. A fault of the file is an error.

use std::io;

use meridian_proto::v1;

use crate::ColumnMapping;

/// The number of a line, from 1, with its row or the reason why it has none.
pub type NumberedRow = (u64, Result<v1::Row, String>);

/// Source of the rows of one file. Calls block.
pub trait RowReader: Send {
    /// Returns the use of each column.
    fn mapping(&self) -> &ColumnMapping;

    /// Returns the next row, or `None` at the end.
    fn next_row(&mut self) -> Result<Option<NumberedRow>, TableReadError>;
}

/// Reason why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum TableReadError {
    /// The source of the bytes has failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file is malformed or ambiguous, or does not fit the options.
    #[error("{message}")]
    Refused {
        /// The fault.
        message: String,
        /// The flag or the change that helps.
        remedy: String,
    },
}

impl TableReadError {
    pub(crate) fn refused(message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Refused { message: message.into(), remedy: remedy.into() }
    }
}

/// Quotes text of a file for a message, and shortens it if it is long.
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(48) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}
