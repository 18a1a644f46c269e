//! Both kinds of plans that a scan can have: for rows and windows, or for functions of series at steps in time.

use std::sync::Arc;

use bytes::Bytes;
use meridian_engine::{FileError, Reading, ShardSlices, SliceError, SlicedAnswer, View};
use meridian_env::{Class, run};
use meridian_query::{Batches, Plan, StepAnswer, StepPlan};
use meridian_types::{Failure, ShardId};

use super::steps::StepRun;
use super::turns::ShardScan;
use crate::read::ReadPath;
use crate::scan_memory::SliceMemory;

/// A plan of either kind.
#[derive(Clone, Debug)]
pub(super) enum ScanPlan {
    Rows(Arc<Plan>),
    Steps(Arc<StepPlan>),
}

/// The run of a plan over one shard.
#[derive(Debug)]
pub(super) enum ScanRun {
    Rows(Box<ShardSlices>),
    Steps(Box<StepRun>),
}

/// The answer of all shards of a scan.
#[derive(Debug)]
pub(super) enum ScanAnswer {
    Rows(Box<SlicedAnswer<(ShardId, SliceMemory)>>),
    Steps {
        answer: StepAnswer,
        /// The shards by their numbers as inputs of the answer. One that is due leaves a gap until it is added again.
        scans: Vec<Option<ShardScan>>,
    },
}

impl ScanPlan {
    /// Decodes a plan that a router has sent. Compiling regular expressions can take long, so a plan that may have
    /// new ones is decoded on the threads for scans.
    pub(super) async fn decode(reads: &ReadPath, bytes: &Bytes) -> Result<Self, Failure> {
        if let Some(plan) = Plan::decode_inline(bytes, &reads.patterns.read()) {
            return Ok(Self::Rows(Arc::new(plan)));
        }
        if let Some(plan) = StepPlan::decode_inline(bytes, &reads.patterns.read()) {
            return Ok(Self::Steps(Arc::new(plan)));
        }
        let bytes = bytes.clone();
        let decode = move || match StepPlan::is_encoded(&bytes) {
            true => StepPlan::decode(&bytes).map(Arc::new).map(Self::Steps),
            false => Plan::decode(&bytes).map(Arc::new).map(Self::Rows),
        };
        let plan = run(&*reads.env.work, Class::Scan, decode).await;
        let plan = plan.map_err(|error| Failure::new(error.code(), error.to_string()))?;
        // The sources of one selector share their patterns.
        for matcher in plan.sources().iter().take(1).flat_map(|source| &source.matchers) {
            reads.patterns.write().add(matcher);
        }
        Ok(plan)
    }

    /// Returns the plans by which rows are read, one after the other.
    pub(super) fn sources(&self) -> &[Arc<Plan>] {
        match self {
            Self::Rows(plan) => std::slice::from_ref(plan),
            Self::Steps(plan) => &plan.sources,
        }
    }

    /// Starts a run over one view for each source.
    pub(super) fn run(&self, mut views: Vec<View>) -> ScanRun {
        match self {
            Self::Rows(plan) => {
                ScanRun::Rows(Box::new(ShardSlices::new(Arc::clone(plan), views.pop().unwrap_or_default())))
            }
            Self::Steps(plan) => ScanRun::Steps(Box::new(StepRun::new(Arc::clone(plan), views))),
        }
    }

    /// Merges the first slices of all shards. `by_columns` chooses the layout of raw rows.
    pub(super) fn merged(&self, scans: Vec<ShardScan>, by_columns: bool) -> ScanAnswer {
        let mut answer = match self {
            Self::Rows(plan) => {
                let batches = Batches::empty(Arc::clone(plan)).by_columns(by_columns);
                ScanAnswer::Rows(Box::new(SlicedAnswer::new(batches)))
            }
            Self::Steps(plan) => ScanAnswer::Steps {
                answer: StepAnswer::new(Arc::clone(plan)),
                scans: scans.iter().map(|_| None).collect(),
            },
        };
        answer.add(scans);
        answer
    }
}

impl ScanRun {
    /// Does a short piece of work on a slice of about `bytes_max` at most. Returns true once the slice is finished.
    pub(super) fn step(&mut self, bytes_max: usize) -> Result<bool, SliceError> {
        match self {
            Self::Rows(slices) => slices.step(bytes_max),
            Self::Steps(run) => run.step(bytes_max),
        }
    }

    /// Returns the number of series that slices divide among them.
    pub(super) fn series(&self) -> usize {
        if let Self::Rows(slices) = self { slices.series() } else { 0 }
    }

    /// Returns about how much memory the slice takes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Rows(slices) => slices.bytes(),
            Self::Steps(run) => run.bytes(),
        }
    }

    /// Computes the whole answer without waiting for the disk, if it costs no more than a budget of `values`.
    pub(super) fn read_inline(&mut self, values: &mut u64) -> Option<()> {
        match self {
            Self::Rows(slices) => slices.read_inline(values),
            Self::Steps(run) => run.read_inline(values),
        }
    }

    /// Returns the read that is under way.
    pub(super) fn reading(&mut self) -> Option<&mut Reading> {
        match self {
            Self::Rows(slices) => slices.reading(),
            Self::Steps(run) => run.reading(),
        }
    }

    /// True if the rest of that read will take long.
    pub(super) fn is_long(&mut self) -> Result<bool, FileError> {
        self.reading().map_or(Ok(false), Reading::is_long)
    }
}

impl ScanAnswer {
    /// Removes the shards whose next slices are needed for another batch.
    pub(super) fn take_due(&mut self) -> Vec<ShardScan> {
        match self {
            Self::Rows(answer) => {
                let due = answer.take_due().into_iter();
                due.map(|((shard, memory), slices)| ShardScan { shard, memory, run: ScanRun::Rows(slices) }).collect()
            }
            Self::Steps { answer, scans } => Vec::from_iter(answer.take_due().and_then(|input| scans[input].take())),
        }
    }

    /// Adds the shards that were due, with their finished slices.
    pub(super) fn add(&mut self, due: Vec<ShardScan>) {
        match self {
            Self::Rows(answer) => answer.add(due.into_iter().filter_map(|scan| match scan.run {
                ScanRun::Rows(slices) => Some(((scan.shard, scan.memory), slices)),
                ScanRun::Steps(_) => None,
            })),
            Self::Steps { answer, scans } => {
                let gaps = scans.iter_mut().enumerate().filter(|(_, scan)| scan.is_none());
                for ((input, gap), scan) in gaps.zip(due) {
                    if let ScanRun::Steps(run) = &mut gap.insert(scan).run {
                        run.add_to(answer, input);
                    }
                }
            }
        }
    }

    /// Frees the slices, if their bytes pass a test and they can be computed again.
    pub(super) fn release_if(&mut self, is_wanted: impl FnOnce(usize) -> bool) {
        let Self::Rows(answer) = self else { return };
        if is_wanted(answer.attachments().map(|(_, memory)| memory.bytes()).sum()) {
            answer.release();
            answer.attachments().for_each(|(_, memory)| memory.release());
        }
    }

    /// Returns an upper bound on the cost of the batches that are left, in rows.
    pub(super) fn cost_in_rows(&self) -> usize {
        match self {
            Self::Rows(batches) => batches.rows_at_most(),
            Self::Steps { answer, .. } => answer.cost_in_rows(),
        }
    }

    /// Removes the next batch, and encodes it. It is empty if there is none.
    pub(super) fn next_batch(&mut self) -> Bytes {
        match self {
            Self::Rows(batches) => batches.next_batch().map(|batch| batch.bytes).unwrap_or_default(),
            Self::Steps { answer, .. } if answer.is_done() => Bytes::new(),
            Self::Steps { answer, .. } => answer.next_batch().into(),
        }
    }

    /// True if all batches have been taken.
    pub(super) fn is_done(&self) -> bool {
        match self {
            Self::Rows(batches) => batches.is_done(),
            Self::Steps { answer, .. } => answer.is_done(),
        }
    }
}
