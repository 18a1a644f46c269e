//! The way in which every language answers: it says what it needs of the stored data, and makes parts of the answer of
//! what it gets.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use meridian_query::{Matcher, Row};
use meridian_types::{Code, Duration, Failure, TimeRange};

use crate::catalogue::{Leaf, NamesLeaf};
use crate::fault::{Fault, Result};

/// Size from which a part of an answer is sent.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 << 10;
/// Limit on the memory that one query may hold.
const HELD_BYTES_MAX: usize = 256 << 20;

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

/// A change that a statement asks for.
#[derive(Clone, Debug)]
pub enum Change {
    /// Creates a database, unless it exists.
    CreateDatabase {
        /// Name of the database.
        name: String,
        /// Time for which points are kept.
        retention: Option<Duration>,
    },
    /// Drops a database, if it exists.
    DropDatabase(String),
    /// Sets the time for which a database keeps points. Creates it if it does not exist.
    KeepFor {
        /// Name of the database.
        name: String,
        /// Time for which points are kept.
        retention: Option<Duration>,
    },
    /// Deletes rows of a measurement.
    Delete {
        /// Name of the database.
        database: String,
        /// Name of the measurement.
        measurement: String,
        /// Conditions on tags; all must hold.
        matchers: Vec<Matcher>,
        /// Range of time.
        range: TimeRange,
        /// True if a tag that the measurement lacks is no error. It counts as empty then.
        may_lack_tags: bool,
    },
}

/// A query that is being answered. Pure: reads no clock and waits for nothing.
pub trait Answer: Send {
    /// Returns the next step.
    fn next(&mut self) -> Result<Step, Failure>;

    /// Takes rows of the scan that was asked for. Returns a part of the answer if there is one already.
    fn rows(&mut self, rows: Vec<Row>) -> Result<Option<Vec<u8>>, Failure>;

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

/// Tells a query to stop, because nobody waits for its answer any more.
#[derive(Clone, Default, Debug)]
pub struct Stop(Arc<AtomicBool>);

impl Stop {
    /// Makes the query fail soon.
    pub fn stop(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Fails if the query should stop.
    pub(crate) fn check(&self) -> Result<()> {
        match self.0.load(Ordering::Relaxed) {
            false => Ok(()),
            true => Err(Fault { code: Code::Unreachable, ..Fault::new("the query was stopped") }),
        }
    }
}

/// Refuses a query that holds too much.
pub(crate) fn too_large(held: usize) -> Result<()> {
    match held <= HELD_BYTES_MAX {
        true => Ok(()),
        false => Err(Fault::limit(format!(
            "the query holds more than {} MiB in memory: ask for a shorter range or fewer series, or aggregate first",
            HELD_BYTES_MAX >> 20
        ))),
    }
}
