//! The layout of an export: the names of its folders and files, and the columns of its tables.
//!
//! ```text
//! _INCOMPLETE                                    until the export has ended
//! _SUCCESS                                       afterwards
//! MEASUREMENT/_schema.json                       only for CSV
//! MEASUREMENT/date=2026-01-31/part-00000.csv
//! ```
//!
//! Spark and pyarrow skip names that begin with `_` or `.`, so only the files without rows have such names.

mod names;
mod schema;

use meridian_proto::v1;

pub use names::{FolderNames, partition_name};
pub use schema::{CsvSchema, TIME_LABEL, TableSchema};

/// File that marks an export as running, failed or killed.
pub const INCOMPLETE_FILE: &str = "_INCOMPLETE";
/// File that marks an export as complete.
pub const SUCCESS_FILE: &str = "_SUCCESS";
/// File with the [`CsvSchema`] of a measurement.
pub const SCHEMA_FILE: &str = "_schema.json";

/// Encoder of one file. The bytes that its methods return are the file, in the order of the calls.
pub trait TableWriter: Send {
    /// Adds rows, which must have passed [`TableSchema::check`]. May hold back a bounded number of them.
    fn write(&mut self, rows: &v1::ResultRows) -> Result<Vec<u8>, TableWriteError>;

    /// Returns the rest of the file.
    fn finish(self: Box<Self>) -> Result<Vec<u8>, TableWriteError>;
}

/// Reason why rows cannot be written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TableWriteError {
    /// The format cannot hold a name or a value.
    #[error("{0}")]
    Unrepresentable(String),
    /// The rows do not fit the schema, or the encoder has failed.
    #[error("{0}")]
    Internal(String),
}
