//! The way in which every language answers: it says what it needs of the stored data, and makes parts of the answer of
//! what it gets.

use std::sync::Arc;

pub(crate) use crate::query_run::{ANSWER_BYTES_MAX, Change, PART_BYTES_MAX};
use crate::query_run::{QueryRun, RunRequest};
use meridian_query::{Row, RowBatch};
use meridian_types::Failure;

use crate::catalogue::{Leaf, NamesLeaf};

/// The next thing that an answer needs or has.
#[derive(Debug)]
pub(crate) enum Step {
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

/// A query that is being answered. Pure: reads no clock and waits for nothing.
pub(crate) trait Answer: Send {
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

/// Runs an [`Answer`] as a [`QueryRun`].
#[derive(Debug)]
pub(crate) struct PulledAnswer<A> {
    answer: A,
    scan: Option<Arc<Leaf>>,
    rows: Vec<Row>,
}

impl<A: Answer + 'static> PulledAnswer<A> {
    pub(crate) fn boxed(answer: A) -> Box<dyn QueryRun> {
        Box::new(Self { answer, scan: None, rows: Vec::new() })
    }
}

impl<A: Answer> QueryRun for PulledAnswer<A> {
    fn next(&mut self) -> Result<RunRequest, Failure> {
        while !self.rows.is_empty() || self.answer.has_rows_left() {
            if let Some(part) = self.answer.rows(std::mem::take(&mut self.rows))? {
                return Ok(RunRequest::Part(part));
            }
        }
        self.scan.take_if(|_| !self.answer.wants_rows());
        if let Some(scan) = &self.scan {
            return Ok(RunRequest::Rows(Arc::clone(scan)));
        }
        Ok(match self.answer.next()? {
            Step::Scan(leaf) => RunRequest::Rows(Arc::clone(self.scan.insert(Arc::new(leaf)))),
            Step::Names(leaf) => RunRequest::Names(vec![leaf]),
            Step::Change(change) => RunRequest::Change(change),
            Step::Part(part) => RunRequest::Part(part),
            Step::End => RunRequest::End,
        })
    }

    fn rows(&mut self, rows: RowBatch, is_last: bool) -> Result<(), Failure> {
        self.rows = (0..rows.len()).map(|row| rows.row(row)).collect();
        self.scan.take_if(|_| is_last);
        Ok(())
    }

    fn names(&mut self, names: Vec<Vec<String>>) -> Result<(), Failure> {
        self.answer.names(names.concat())
    }

    fn work_for(&self, rows: usize) -> Option<usize> {
        self.answer.work_for(rows)
    }

    fn failed(&mut self, failure: Failure) -> Result<(), Failure> {
        self.scan = None;
        self.answer.failed(failure)
    }
}
