//! The way in which every language answers: it says what it needs of the stored data, and makes parts of the answer of
//! what it gets.

use meridian_query::{Row, Selection};
use meridian_types::{Failure, PolicyChange};

use crate::catalogue::{Leaf, NamesLeaf};

/// Size from which a part of an answer is sent.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 << 10;
/// Size at which a part is complete even if rows are left. Few rows can make a large answer, as with empty windows.
pub(crate) const PART_BYTES_MAX: usize = 1 << 20;

/// The next thing that an answer needs or has.
#[derive(Debug)]
pub enum Step {
    /// Rows of stored data. Their end is told by the next call of [`Answer::next`].
    Scan(Leaf),
    /// Names of stored data, all at once.
    Names(NamesLeaf),
    /// A change, which must be made before the next step.
    Change(Change),
    /// A part of the answer.
    Part(Vec<u8>),
    /// Nothing: the answer is complete.
    End,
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
    /// Deletes rows. Each selection is checked, and comes with the name of its stored database.
    Delete(Vec<(String, Selection)>),
}

/// A query that is being answered. Pure: reads no clock and waits for nothing.
pub trait Answer: Send {
    /// Returns the next step.
    fn next(&mut self) -> Result<Step, Failure>;

    /// Takes rows of the scan that was asked for. Returns a part of the answer if there is one already.
    fn rows(&mut self, rows: Vec<Row>) -> Result<Option<Vec<u8>>, Failure>;

    /// True if the last part was complete before all rows were used. [`Answer::rows`] then goes on without new ones.
    fn has_rows_left(&self) -> bool;

    /// False once the rest of the scan is of no use, because its statement has failed.
    fn wants_rows(&self) -> bool {
        true
    }

    /// Takes some of the names that were asked for.
    fn names(&mut self, names: Vec<String>) -> Result<(), Failure>;

    /// Returns about how many rows the next call computes, if so many have come. `None` if that cannot be told.
    fn work_for(&self, _rows: usize) -> Option<usize> {
        None
    }

    /// Takes the failure of the last step. Returns it if the whole answer has failed.
    fn failed(&mut self, failure: Failure) -> Result<(), Failure> {
        Err(failure)
    }
}
