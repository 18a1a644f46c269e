//! The way in which every language answers: it asks its driver for one thing at a time, and makes parts of the answer
//! of what it gets. Nothing is read before it is asked for, which is the back pressure from socket to block.

use std::sync::Arc;

use meridian_query::{RowBatch, Selection, SparseSeries, StepQuery, StepSeries};
use meridian_types::{Code, ContinuousDefinition, Failure, PolicyChange, Timestamp, Value};

use crate::{Fault, Leaf, NamesLeaf};

/// Field values from which a batch is written.
const BATCH_VALUES_MAX: usize = 10_000;
/// Bytes of names and texts from which a batch is written.
const BATCH_BYTES_MAX: usize = 2 << 20;

/// The next thing that a query asks of its driver.
#[derive(Debug)]
pub enum RunRequest {
    /// The next batch of a scan. The first request with an `Arc` starts its scan, and dropping the last clone of it
    /// cancels the rest. Several scans may be open at once.
    Rows(Arc<Leaf>),
    /// The next series of a scan at steps. It is read to its end, or to its first native histogram, before another one
    /// begins.
    Steps(Arc<StepLeaf>),
    /// Lists of names. Those of one database take one call to each node.
    Names(Vec<NamesLeaf>),
    /// A change, which must be made before the next request.
    Change(Change),
    /// A part of the answer is to be sent.
    Part(Vec<u8>),
    /// Nothing: the answer is complete.
    End,
}

/// A scan at steps that an answer needs.
#[derive(Clone, Debug)]
pub struct StepLeaf {
    /// Name of the database.
    pub database: String,
    /// The query that the shards run. The driver fills in its epochs.
    pub query: StepQuery,
}

/// All that one statement changes.
#[derive(Clone, Debug)]
pub enum Change {
    /// Creates a database, or changes its retention policies.
    Policy(PolicyChange),
    /// Drops a database with all its policies, if it exists.
    DropDatabase(String),
    /// Drops a measurement with its field types.
    DropMeasurement {
        /// Names of the stored databases.
        databases: Vec<String>,
        /// Name of the measurement.
        measurement: String,
    },
    /// Cancels the running query with this id.
    KillQuery(u64),
    /// Deletes rows. Each selection is checked, and comes with the name of its stored database.
    Delete(Vec<(String, Selection)>),
    /// Stores a batch of the rows of `SELECT … INTO` or of `to()`. A statement may ask for many.
    Write {
        /// The retention policy, as `database/policy`.
        database: String,
        /// The rows, of which there is at least one.
        rows: Vec<OutputRow>,
    },
    /// Creates a continuous query, unless it exists just so. It is valid, but not compared with the others yet.
    CreateContinuous(ContinuousDefinition),
    /// Drops a continuous query, if it exists.
    DropContinuous {
        /// Name of its database.
        database: String,
        /// Name of the query.
        name: String,
    },
}

/// A row that a continuous query has looked for.
#[derive(Clone, PartialEq, Debug)]
pub struct FoundRow {
    /// Name of the measurement.
    pub measurement: Arc<str>,
    /// Names and values of the tags, sorted. None of them is empty.
    pub tags: Vec<(Arc<str>, Arc<str>)>,
    /// Time of the row.
    pub time: Timestamp,
    /// Names and values of the fields that were asked for.
    pub fields: Vec<(Arc<str>, Value)>,
}

impl FoundRow {
    /// Returns a row without fields. Leaves out the tags without a value, which a stored series does not have.
    pub fn new(measurement: &Arc<str>, mut tags: Vec<(Arc<str>, Arc<str>)>, nanos: i64) -> Self {
        tags.retain(|(_, value)| !value.is_empty());
        tags.sort_unstable();
        let time = Timestamp::default().saturating_add(nanos);
        Self { measurement: Arc::clone(measurement), tags, time, fields: Vec::new() }
    }
}

/// A row that a query writes.
#[derive(Clone, PartialEq, Debug)]
pub struct OutputRow {
    /// Name of the measurement.
    pub measurement: Arc<str>,
    /// Names and values of the tags, of which none is empty.
    pub tags: Vec<(Arc<str>, Arc<str>)>,
    /// Nanoseconds since 1970.
    pub time: i64,
    /// Names and values of the fields, of which there is at least one.
    pub fields: Vec<(Arc<str>, Value)>,
}

impl OutputRow {
    /// Returns about how many bytes the row takes in a request.
    pub fn bytes(&self) -> usize {
        let tags = self.tags.iter().map(|(name, value)| name.len() + value.len());
        let fields = self.fields.iter().map(|(name, value)| match value {
            Value::Str(text) => name.len() + text.len(),
            _ => name.len() + size_of::<f64>(),
        });
        size_of_val(&self.time) + self.measurement.len() + tags.chain(fields).sum::<usize>()
    }
}

/// Rows that are collected for one [`Change::Write`], and the outcome of the writes so far.
#[derive(Default, Debug)]
pub struct OutputBatches {
    rows: Vec<OutputRow>,
    values: usize,
    bytes: usize,
    written: u64,
    refused_rows: u64,
    /// The reason why the first of them was refused.
    first_refusal: Option<String>,
}

impl OutputBatches {
    /// Adds a row to the next batch.
    pub fn push(&mut self, row: OutputRow) {
        self.values += row.fields.len();
        self.bytes += row.bytes();
        self.rows.push(row);
    }

    /// True if the batch should be written now.
    pub fn is_full(&self) -> bool {
        self.values >= BATCH_VALUES_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    /// Returns the request that writes the batch into `database/policy`, unless it is empty.
    pub fn take(&mut self, database: &str) -> Option<RunRequest> {
        let rows = std::mem::take(&mut self.rows);
        self.values = 0;
        self.bytes = 0;
        self.written += rows.len() as u64;
        (!rows.is_empty()).then(|| RunRequest::Change(Change::Write { database: database.to_owned(), rows }))
    }

    /// Notes rows of the last batch that were not stored. The query goes on, and fails at its end.
    pub fn note_refused(&mut self, rows: u64, reason: String) {
        self.refused_rows += rows;
        self.first_refusal.get_or_insert(reason);
    }

    /// Returns the number of rows that were written, unless some were refused.
    pub fn outcome(&self) -> crate::Result<u64> {
        let Some(reason) = &self.first_refusal else { return Ok(self.written) };
        let dropped = self.refused_rows;
        let text = format!("partial write: {reason}; written={} dropped={dropped}", self.written - dropped);
        Err(Fault::with_code(Code::PartlyRefused, &text))
    }
}

/// A query that is being answered. Pure: reads no clock and waits for nothing.
pub trait QueryRun: Send {
    /// Computes until there is something to ask for.
    fn next(&mut self) -> Result<RunRequest, Failure>;

    /// Takes the batch that was asked for. Only the last one of a scan may be empty.
    fn rows(&mut self, rows: RowBatch, is_last: bool) -> Result<(), Failure>;

    /// Takes the series that were asked for. Only PromQL asks for any.
    fn sparse_series(&mut self, _series: Vec<SparseSeries>, _is_last: bool) -> Result<(), Failure> {
        Ok(())
    }

    /// Like [`QueryRun::sparse_series`].
    fn series(&mut self, series: Vec<StepSeries>, is_last: bool) -> Result<(), Failure> {
        self.sparse_series(series.into_iter().map(Into::into).collect(), is_last)
    }

    /// Takes the news that the scan at steps has come upon native histograms, and is cancelled.
    fn histograms_found(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    /// Takes the lists that were asked for, in that order. Each is sorted, and has no name twice.
    fn names(&mut self, names: Vec<Vec<String>>) -> Result<(), Failure>;

    /// Takes the number of rows that the last [`Change::Write`] has not stored, and the reason for the first of them.
    fn rows_refused(&mut self, _rows: u64, _reason: String) {}

    /// Takes the failure of the last request. Returns it if the whole query has failed.
    fn failed(&mut self, failure: Failure) -> Result<(), Failure> {
        Err(failure)
    }

    /// Returns the failure that a complete run has written into its answer, in place of failing as a whole.
    fn take_reported_failure(&mut self) -> Option<Failure> {
        None
    }

    /// Returns the warnings of the statements that have ended since the last call. Not every format has room for them.
    fn take_warnings(&mut self) -> Vec<String> {
        Vec::new()
    }

    /// True if any of its statements changes something. Such a query must not read stale data.
    fn has_changes(&self) -> bool {
        false
    }

    /// Returns the rows that a complete run has found, if its task was to find some or to compare them.
    fn take_found(&mut self) -> Vec<FoundRow> {
        Vec::new()
    }

    /// Returns the number of rows that `to()` and the complete statements with `INTO` have written.
    fn rows_written(&self) -> u64 {
        0
    }

    /// Estimates the work, in rows, of taking so many rows or names and of the call of [`QueryRun::next`] after it.
    /// `None` if that cannot be told.
    fn work_for(&self, _rows: usize) -> Option<usize> {
        None
    }
}
