//! Runs a plan with steps over the series of one shard. Holds the samples of one series, as far as later steps see
//! them, and the states of all groups.

use std::ops::Range;
use std::sync::Arc;

use meridian_types::{Map, SeriesKey};

use super::StepPlan;
use super::answer::StepAnswer;
use super::cells::Cells;
use super::plan::GroupKey;
use super::samples::Samples;
use super::sliding::{StepValue, slide};
use super::state::SeriesState;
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
    samples: Samples,
    /// Buffer for the values of one series.
    values: Vec<StepValue>,
    /// Groups by [`StepPlan::group_bytes`]. They go into the answer at the end.
    groups: Map<Vec<u8>, (GroupKey, Cells)>,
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
            samples: Samples::new(plan.function),
            values: Vec::new(),
            groups: Map::default(),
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
        self.answer.bytes()
    }

    /// Adds the rows of a series of this source, or a part of them. The parts of one series follow each other, in the
    /// order of time.
    ///
    /// Panics if the rows break the contract of [`SeriesRows`] about the source's fields.
    pub fn push(&mut self, source: usize, rows: SeriesRows) -> Result<(), ExecError> {
        if source != self.source as usize {
            self.answer_before(i64::MAX)?;
            self.source = source as u32;
            self.filter = Filter::new(&self.plan.sources[source]);
            self.open = None;
        }
        let rows = self.filter.apply(rows);
        let (Some(Some(column)), Some(oldest)) = (rows.columns.first(), rows.times.first()) else { return Ok(()) };
        if self.open.as_ref().is_some_and(|(key, _)| *key == rows.key) {
            self.answer_before(*oldest)?;
        } else {
            self.answer_before(i64::MAX)?;
            self.open = Some((rows.key, 0));
        }
        self.samples.append(&rows.times, column);
        Ok(())
    }

    /// Returns the answer of the shard.
    pub fn finish(mut self) -> Result<StepAnswer, ExecError> {
        self.answer_before(i64::MAX)?;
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
        if !steps.is_empty() {
            slide(&self.samples, plan.ahead, &plan.grid, steps.clone(), &mut self.values);
        }
        let states = states_across_epochs(plan, &self.samples, steps);
        self.samples.forget_up_to(if *next < plan.grid.count { plan.grid.start(*next) } else { i64::MAX });
        if !states.is_empty() {
            self.values.retain(|(step, _)| plan.cuts(*step).is_empty());
            self.answer.add_states(self.source, pairs_of(key, |_| true), states)?;
        }
        if self.values.is_empty() {
            return Ok(());
        }
        let mut held = 0;
        let (_, cells) = self.groups.entry(plan.group_bytes(self.source, key)).or_insert_with(|| {
            held = plan.grid.count;
            (plan.place(pairs_of(key, |tag| plan.groups_by(|name| name == tag)), self.source), Cells::new(plan))
        });
        held += cells.add(&self.values, || (self.source, pairs_of(key, |_| true)));
        self.answer.count_values(held)
    }
}

/// Returns a state for each epoch of those steps that see several.
fn states_across_epochs(plan: &StepPlan, samples: &Samples, steps: Range<usize>) -> Vec<(u32, SeriesState)> {
    let mut states = Vec::new();
    if plan.epochs.is_empty() {
        return states;
    }
    for (step, rows) in samples.windows(plan.grid, steps).filter(|(step, _)| !plan.cuts(*step).is_empty()) {
        let cuts = plan.cuts(step).iter().map(|cut| samples.times.partition_point(|time| time < cut));
        let mut from = rows.start;
        for to in cuts.chain([rows.end]) {
            states.extend(SeriesState::of(samples, from..to, plan.grid.time(step)).map(|state| (step as u32, state)));
            from = to;
        }
    }
    states
}
