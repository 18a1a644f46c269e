//! Both kinds of plans that a scan can have: for rows and windows, or for functions of series at steps in time.

use std::sync::Arc;

use bytes::Bytes;
use meridian_env::{Class, Work, run};
use meridian_query::{
    Batches, ExecError, Execution, NeededRange, Plan, SeriesRows, StepAnswer, StepExecution, StepPlan,
};
use meridian_types::Failure;

/// A plan of either kind.
#[derive(Clone, Debug)]
pub(super) enum ScanPlan {
    Rows(Arc<Plan>),
    Steps(Arc<StepPlan>),
}

/// The run of a plan over one shard.
#[derive(Debug)]
pub(super) enum ScanRun {
    Rows(Box<Execution>),
    Steps(Box<StepExecution>),
}

/// The answer of one shard, or of several.
#[derive(Debug)]
pub(super) enum ScanAnswer {
    Rows(Box<Batches>),
    Steps(StepAnswer),
}

impl ScanPlan {
    /// Decodes a plan that a router has sent. Compiling regular expressions can take long, so a plan that may have
    /// some is decoded on the threads for scans.
    pub(super) async fn decode(work: &dyn Work, bytes: &Bytes) -> Result<Self, Failure> {
        if let Some(plan) = Plan::decode_inline(bytes) {
            return Ok(Self::Rows(Arc::new(plan)));
        }
        let bytes = bytes.clone();
        let decode = move || match StepPlan::is_encoded(&bytes) {
            true => StepPlan::decode(&bytes).map(Arc::new).map(Self::Steps),
            false => Plan::decode(&bytes).map(Arc::new).map(Self::Rows),
        };
        run(work, Class::Scan, decode).await.map_err(|error| Failure::new(error.code(), error.to_string()))
    }

    /// Returns the plans by which rows are read, one after the other.
    pub(super) fn sources(&self) -> &[Arc<Plan>] {
        match self {
            Self::Rows(plan) => std::slice::from_ref(plan),
            Self::Steps(plan) => &plan.sources,
        }
    }

    /// Starts a run that has seen no rows yet.
    pub(super) fn run(&self) -> ScanRun {
        match self {
            Self::Rows(plan) => ScanRun::Rows(Box::new(Execution::new(Arc::clone(plan)))),
            Self::Steps(plan) => ScanRun::Steps(Box::new(StepExecution::new(Arc::clone(plan)))),
        }
    }

    /// Merges the answers of several shards to this plan. `by_columns` chooses the layout of raw rows.
    pub(super) fn merged(&self, answers: Vec<ScanAnswer>, by_columns: bool) -> ScanAnswer {
        let (mut rows, mut steps) = (Vec::new(), Vec::new());
        for answer in answers {
            match answer {
                ScanAnswer::Rows(batches) => rows.push(*batches),
                ScanAnswer::Steps(answer) => steps.push(answer),
            }
        }
        match self {
            Self::Rows(plan) => ScanAnswer::Rows(Box::new(Batches::merged(plan, rows).by_columns(by_columns))),
            Self::Steps(plan) => ScanAnswer::Steps(StepAnswer::merged(plan, steps)),
        }
    }
}

impl ScanRun {
    /// Returns the times at which rows can still change the answer.
    pub(super) fn needed(&self) -> &NeededRange {
        match self {
            Self::Rows(run) => run.needed(),
            Self::Steps(run) => run.needed(),
        }
    }

    /// Adds rows that were read by the plan with this number.
    pub(super) fn push(&mut self, source: usize, rows: SeriesRows) -> Result<(), ExecError> {
        match self {
            Self::Rows(run) => run.push(rows),
            Self::Steps(run) => run.push(source, rows),
        }
    }

    /// Returns the answer of the shard.
    pub(super) fn finish(self) -> Result<ScanAnswer, ExecError> {
        Ok(match self {
            Self::Rows(run) => ScanAnswer::Rows(Box::new(run.finish()?)),
            Self::Steps(run) => ScanAnswer::Steps(run.finish()?),
        })
    }
}

impl ScanAnswer {
    /// Returns an upper bound on the number of rows that are still looked at, if one is known.
    pub(super) fn rows_at_most(&self) -> Option<usize> {
        match self {
            Self::Rows(batches) => Some(batches.rows_at_most()),
            Self::Steps(answer) => answer.is_done().then_some(0),
        }
    }

    /// Removes the next batch, and encodes it. It is empty if there is none.
    pub(super) fn next_batch(&mut self) -> Bytes {
        match self {
            Self::Rows(batches) => batches.next().map(|batch| batch.bytes).unwrap_or_default(),
            Self::Steps(answer) if answer.is_done() => Bytes::new(),
            Self::Steps(answer) => answer.next_batch().into(),
        }
    }

    /// True if all batches have been taken.
    pub(super) fn is_done(&self) -> bool {
        match self {
            Self::Rows(batches) => batches.is_done(),
            Self::Steps(answer) => answer.is_done(),
        }
    }
}
