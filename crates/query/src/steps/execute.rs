//! Runs a plan with steps over the series of one shard. Holds the samples of one series, as far as later steps see
//! them, the states of all groups, and the fragments that are not taken yet.

use std::sync::Arc;

use meridian_types::metrics::{DELTA, TEMPORALITY_TAG};
use meridian_types::{Map, SeriesKey};

use super::StepPlan;
use super::answer::StepAnswer;
use super::cells::Cells;
use super::fragment::FragmentSlice;
use super::plan::GroupKey;
use super::samples::Samples;
use super::shared_windows::SharedWindows;
use super::sliding::{StepValue, slide};
use crate::condition::Filter;
use crate::place::pairs_of;
use crate::{ExecError, NeededRange, SeriesRows};

/// A run that the caller may pause between two series, and go on with in another thread.
#[derive(Debug)]
pub struct StepExecution {
    plan: Arc<StepPlan>,
    /// The source that is being read, and the conditions on its rows.
    source: u32,
    filter: Filter,
    needed: NeededRange,
    /// The series that is being read, and its first step that is not answered yet.
    open: Option<(SeriesKey, usize)>,
    /// True if that series has deltas.
    has_deltas: bool,
    samples: Samples,
    windows: SharedWindows,
    /// Buffer for the values of one series.
    values: Vec<StepValue>,
    /// Groups by [`StepPlan::group_bytes`]. They go into the answer at the end.
    groups: Map<Vec<u8>, (GroupKey, Cells)>,
    fragments: FragmentSlice,
    answer: StepAnswer,
}

impl StepExecution {
    /// Starts a run that has seen no series yet.
    pub fn new(plan: Arc<StepPlan>) -> Self {
        Self {
            source: 0,
            filter: Filter::new(&plan.sources[0]),
            needed: NeededRange::of(&plan.sources[0]),
            open: None,
            has_deltas: false,
            samples: Samples::new(plan.function),
            windows: SharedWindows::default(),
            values: Vec::new(),
            groups: Map::default(),
            fragments: FragmentSlice::default(),
            answer: StepAnswer::new(Arc::clone(&plan)),
            plan,
        }
    }

    /// Returns the times of the rows that the steps see.
    pub fn needed(&self) -> &NeededRange {
        &self.needed
    }

    /// Returns about how much memory the answer so far takes.
    pub fn bytes(&self) -> usize {
        self.answer.bytes() + self.fragments.bytes()
    }

    /// Adds the rows of a series of this source, or a part of them. The parts of one series follow each other, in the
    /// order of time.
    ///
    /// Panics if the rows break the contract of [`SeriesRows`] about the source's fields.
    pub fn push(&mut self, source: usize, rows: SeriesRows) -> Result<(), ExecError> {
        if source != self.source as usize {
            self.close_series()?;
            self.source = source as u32;
            self.filter = Filter::new(&self.plan.sources[source]);
        }
        let rows = self.filter.apply(rows);
        let (Some(Some(column)), Some(oldest)) = (rows.columns.first(), rows.times.first()) else { return Ok(()) };
        if self.open.as_ref().is_some_and(|(key, _)| *key == rows.key) {
            self.answer_before(*oldest)?;
        } else {
            self.answer_before(i64::MAX)?;
            self.has_deltas = rows.key.tag(TEMPORALITY_TAG) == DELTA;
            self.samples.function = if self.has_deltas { self.plan.function.of_deltas() } else { self.plan.function };
            self.open = Some((rows.key, 0));
        }
        match self.has_deltas {
            true => self.samples.append_deltas(&rows.times, column, &self.plan.epochs),
            false => self.samples.append(&rows.times, column),
        }
        Ok(())
    }

    /// Ends the last series, and returns the memory of the fragments that are not taken yet.
    pub fn close_series(&mut self) -> Result<usize, ExecError> {
        self.answer_before(i64::MAX)?;
        self.open = None;
        Ok(self.fragments.bytes())
    }

    /// Removes the fragments of the closed series, for [`StepAnswer::add_slice`]. All further series must be of later
    /// sources, or have greater keys.
    pub fn take_slice(&mut self) -> FragmentSlice {
        std::mem::take(&mut self.fragments)
    }

    /// Returns the answer of the shard, without the slices that were taken.
    pub fn finish(mut self) -> Result<StepAnswer, ExecError> {
        self.close_series()?;
        self.answer.add_fragments(self.fragments.fragments);
        self.answer.has_histograms = self.samples.has_met_histogram && !self.plan.is_downgraded;
        self.answer.groups = self.groups.into_values().collect();
        Ok(self.answer)
    }

    /// Answers the steps of the open series before a time, and forgets the samples that later steps do not see.
    fn answer_before(&mut self, time: i64) -> Result<(), ExecError> {
        let Some((key, next)) = &mut self.open else { return Ok(()) };
        let plan = &*self.plan;
        let steps = *next..plan.grid.steps_before(time);
        *next = steps.end;
        self.values.clear();
        let mut from = steps.start;
        for run in plan.crossing_runs(steps.clone()) {
            slide(&self.samples, plan.ahead, &plan.grid, from..run.start, &mut self.windows, &mut self.values);
            from = run.end;
            self.fragments.push(&(self.source, key.clone()), &self.samples, &plan.grid, run)?;
        }
        slide(&self.samples, plan.ahead, &plan.grid, from..steps.end, &mut self.windows, &mut self.values);
        self.samples.forget_up_to(if *next < plan.grid.count { plan.grid.start(*next) } else { i64::MAX });
        if self.values.is_empty() {
            return Ok(());
        }
        let group = self.groups.entry(plan.group_bytes(self.source, key));
        let (_, cells) = group.or_insert_with(|| (plan.place_of(self.source, key), Cells::new(plan)));
        self.answer.count_values(cells.add(&self.values, || (self.source, pairs_of(key, |_| true))))
    }
}
