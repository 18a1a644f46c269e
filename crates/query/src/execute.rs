//! Runs a plan over the series of one shard. Takes one series at a time, in any order, and keeps only data that the
//! answer can still need: states of the windows, or raw rows up to the limit.
//!
//! A run computes one [`Slice`] of the answer. If that outgrows its memory, the run moves the end of the slice forward
//! and drops what lies behind. A run that cannot shrink below constant limits is refused.

mod group_windows; // the windows of one group
mod raw; // raw rows
mod series_merge; // raw rows of many series in order
mod windows; // aggregates

use std::sync::Arc;

use meridian_types::{Code, SeriesKey, limits};

use crate::batch::ROW_BYTES_MAX;
use crate::condition::Filter;
use crate::{Batches, DecodeError, NeededRange, Plan, SeriesRows, Slice, SliceBound};
use raw::{KeptRows, SeriesCursor, TEXT_CELL_BYTES};
use windows::Windows;

pub(crate) use series_merge::SeriesMerge;
pub(crate) use windows::WindowCursor;

/// Limit on the memory of a slice. It keeps a slice below the limits on windows and cells.
const SLICE_BYTES_MAX: usize = 48 << 20;

/// Reason why a plan could not be run to its end.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ExecError {
    /// An integer sum that does not fit its type.
    #[error("{column} is out of range for its type: ask for a shorter range, smaller windows, or the mean")]
    SumOverflow {
        /// Name of the value column.
        column: String,
    },
    /// More windows than a shard may hold for one query.
    #[error(
        "the query asks one shard to keep more than {limit} windows of {columns} columns: ask for a shorter range, \
         larger windows, fewer groups or columns, or set a limit"
    )]
    TooManyGroups {
        /// Limit on the windows of all groups.
        limit: usize,
        /// Number of value columns in the query.
        columns: usize,
    },
    /// More values at steps than a shard may hold for one query.
    #[error(
        "the query needs more than {limit} values in memory, one for each series or group and step: ask for fewer \
         steps, series or groups"
    )]
    TooManySteps {
        /// Limit on the values.
        limit: usize,
    },
    /// The steps whose windows lie in several epochs take too much memory.
    #[error(
        "the steps that look back across a change of the number of shards need more than {} MiB: ask for fewer \
         steps, series or groups, or for a shorter period",
        limit >> 20
    )]
    CrossingTooLarge {
        /// Limit in bytes.
        limit: usize,
    },
    /// More raw values than a shard may hold for one query.
    #[error(
        "the query asks one shard to hold more than {limit} cells at once (rows times fields, and one for each \
         {TEXT_CELL_BYTES} bytes of text): ask for fewer series or fewer fields, group by tags, or set a limit"
    )]
    TooManyCells {
        /// Limit on the cells.
        limit: usize,
    },
    /// A row that does not fit into a message.
    #[error("a row of {bytes} bytes is over the limit of {limit}: ask for fewer fields at a time")]
    RowTooLarge {
        /// Size of the row.
        bytes: usize,
        /// Limit on that size.
        limit: usize,
    },
    /// A shard that sent its rows out of order.
    #[error("input {input} sent rows out of order: this is a bug, report it")]
    OutOfOrder {
        /// Number of the input in the merge.
        input: usize,
    },
    /// A batch that cannot be read.
    #[error(transparent)]
    Batch(#[from] DecodeError),
}

impl ExecError {
    /// Returns the stable code of this error.
    pub fn code(&self) -> Code {
        match self {
            Self::SumOverflow { .. } => Code::SumOverflow,
            Self::TooManyGroups { .. }
            | Self::TooManySteps { .. }
            | Self::CrossingTooLarge { .. }
            | Self::TooManyCells { .. }
            | Self::RowTooLarge { .. } => Code::OverLimit,
            Self::OutOfOrder { .. } => Code::Internal,
            Self::Batch(error) => error.code(),
        }
    }
}

/// Runs a plan over one shard's matching series. The caller may pause between two series, and go on in another thread.
#[derive(Debug)]
pub struct Execution {
    plan: Arc<Plan>,
    filter: Filter,
    needed: NeededRange,
    kept: AnswerRows,
    slice: Slice,
    bytes_max: usize,
}

/// Data of the series so far that the answer can need.
#[derive(Debug)]
enum AnswerRows {
    /// No rows, because the limit is zero.
    Nothing,
    Raw(KeptRows),
    Windows(Windows),
}

impl Execution {
    /// Starts a run that has seen no series yet.
    pub fn new(plan: Arc<Plan>, slice: Slice) -> Self {
        let kept = match plan.limit.into_iter().chain(plan.group_limit).min() {
            Some(0) => AnswerRows::Nothing,
            _ if plan.is_raw() => AnswerRows::Raw(KeptRows::new(&plan, limits::QUERY_RAW_CELLS_MAX)),
            _ => AnswerRows::Windows(Windows::new(&plan, windows::groups_max(&plan))),
        };
        Self { filter: Filter::new(&plan), needed: NeededRange::of(&plan), plan, kept, slice, bytes_max: usize::MAX }
    }

    /// Lets the slice end earlier from now on, whenever it takes more memory than this.
    pub fn limit_bytes(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max.min(SLICE_BYTES_MAX);
    }

    /// Returns about how much memory the rows so far take.
    pub fn bytes(&self) -> usize {
        match &self.kept {
            AnswerRows::Nothing => 0,
            AnswerRows::Raw(rows) => rows.bytes(),
            AnswerRows::Windows(windows) => windows.bytes(),
        }
    }

    /// Returns the share of the allowed memory that the rows so far take.
    pub fn fill(&self) -> f64 {
        self.bytes() as f64 / self.bytes_max.max(1) as f64
    }

    /// Returns the slice, as far as it reaches by now.
    pub fn slice(&self) -> &Slice {
        &self.slice
    }

    /// For a slice inside one group, returns its length in nanoseconds and the share of their room that its rows take.
    pub fn span_and_fill(&self) -> Option<(u64, f64)> {
        let end = self.slice.end.as_ref().filter(|end| end.divides_group())?;
        let (first, fill) = match &self.kept {
            AnswerRows::Nothing => return None,
            AnswerRows::Raw(rows) => (rows.start(), rows.fill(self.bytes_max)),
            AnswerRows::Windows(windows) => (windows.start(), self.fill()),
        };
        let start = self.slice.start.clone().filter(SliceBound::divides_group).or(first)?;
        (start.group == end.group).then(|| (end.order.abs_diff(start.order), fill))
    }

    /// Returns the needed times of a series that belong to the slice. No other rows of it may be pushed next.
    pub fn needed_of(&self, key: impl FnOnce() -> SeriesKey) -> NeededRange {
        if self.slice.start.is_none() && self.slice.end.is_none() {
            return self.needed.restricted_to(Some(self.plan.range));
        }
        let group = if self.plan.is_grouped() { self.plan.group_of(&key()) } else { Arc::default() };
        self.needed.restricted_to(self.slice.range_of(&self.plan, &group))
    }

    /// Returns the times at which rows can still change the answer. Rows of other times may be left out.
    pub fn needed(&self) -> &NeededRange {
        &self.needed
    }

    /// Adds the rows of a series, or a part of them. Series come in any order, and so do the parts of one, which must
    /// have no time in common.
    ///
    /// Panics if the rows break the contract of [`SeriesRows`] about the plan's fields.
    pub fn push(&mut self, series: SeriesRows) -> Result<(), ExecError> {
        let series = self.filter.apply(series);
        let end: Option<SliceBound> = match &mut self.kept {
            AnswerRows::Nothing => None,
            AnswerRows::Raw(rows) => {
                rows.push(&self.plan, self.plan.hints.prune(series, self.plan.descending), &self.needed)?;
                rows.shrink(self.bytes_max)
            }
            AnswerRows::Windows(windows) => windows.push(&self.plan, &series, &self.needed, self.bytes_max)?,
        };
        self.slice.end = end.or(self.slice.end.take());
        Ok(())
    }

    /// Returns the answer as batches in the plan's order, with no more rows than the limit.
    pub fn finish(self) -> Result<Batches, ExecError> {
        match self.kept {
            AnswerRows::Nothing => Ok(Batches::empty(self.plan)),
            AnswerRows::Raw(rows) => rows.finish(self.plan),
            AnswerRows::Windows(windows) => windows.finish(self.plan),
        }
    }
}

/// Runs the plan over one shard's matching series, which come in any order. Takes all of them before it returns. The
/// batches come in the answer's order and hold no more rows than the limit. Rows of times that are not `needed` any
/// more may be left out.
///
/// Panics if a series breaks the contract of [`SeriesRows`] about the plan's fields.
pub fn execute(
    plan: &Plan,
    series: impl Iterator<Item = SeriesRows>,
    needed: &NeededRange,
) -> Result<Batches, ExecError> {
    let mut execution = Execution::new(Arc::new(plan.clone()), Slice::default());
    for rows in series {
        execution.push(rows)?;
        needed.narrow_to(execution.needed());
    }
    execution.finish()
}

fn check_row(bytes: usize) -> Result<(), ExecError> {
    if bytes <= ROW_BYTES_MAX { Ok(()) } else { Err(ExecError::RowTooLarge { bytes, limit: ROW_BYTES_MAX }) }
}

/// Returns the shared key of the part before, if that was of the same series. So an answer holds each key once.
fn share(last: &mut Option<Arc<SeriesKey>>, key: &SeriesKey) -> Arc<SeriesKey> {
    let shared = last.take().filter(|last| **last == *key).unwrap_or_else(|| Arc::new(key.clone()));
    Arc::clone(last.insert(shared))
}

/// Returns the number of rows, from the start of the answer's order, that make up the whole answer. Unknown if groups
/// have a limit, because rows beyond it do not count.
fn whole_limit(plan: &Plan) -> Option<u64> {
    if !plan.is_grouped() {
        return plan.limit.into_iter().chain(plan.group_limit).min();
    }
    plan.limit.filter(|_| plan.group_limit.is_none())
}

#[cfg(test)]
mod tests;
