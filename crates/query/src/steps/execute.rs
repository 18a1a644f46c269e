//! Runs a plan with steps over the series of one shard. Holds the samples of one series, as far as later steps see
//! them, and the states of all groups.

use std::sync::Arc;

use meridian_types::SeriesKey;

use super::answer::StepAnswer;
use super::samples::Samples;
use super::state::{SeriesState, is_stale};
use super::{SeriesFunction, StepPlan};
use crate::condition::Filter;
use crate::place::{Group, pairs_of};
use crate::{Column, ExecError, NeededRange, SeriesRows};

/// A run that the caller may pause between two series, and go on with in another thread.
#[derive(Debug)]
pub struct StepExecution {
    plan: Arc<StepPlan>,
    /// For each source, the conditions on its rows.
    filters: Vec<Filter>,
    needed: NeededRange,
    open: Option<OpenSeries>,
    answer: StepAnswer,
}

/// The series that is being read.
#[derive(Debug)]
struct OpenSeries {
    source: usize,
    key: SeriesKey,
    /// Names and values of its tags, in turn.
    tags: Group,
    samples: Samples,
    /// The first step that is not answered yet.
    next: usize,
}

impl StepExecution {
    /// Starts a run that has seen no series yet.
    pub fn new(plan: Arc<StepPlan>) -> Self {
        let filters = plan.sources.iter().map(|source| Filter::new(source)).collect();
        let needed = NeededRange::of(&plan.sources[0]);
        Self { filters, needed, open: None, answer: StepAnswer::new(Arc::clone(&plan)), plan }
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
        let rows = self.filters[source].apply(rows);
        if self.open.as_ref().is_none_or(|open| open.source != source || open.key != rows.key) {
            self.close()?;
            let tags = pairs_of(&rows.key, |_| true);
            self.open = Some(OpenSeries { source, key: rows.key, tags, samples: Samples::default(), next: 0 });
        }
        let Some(open) = &mut self.open else { return Ok(()) };
        let (Some(Some(column)), Some(newest)) = (rows.columns.first(), rows.times.last()) else { return Ok(()) };
        let keeps_stale = self.plan.function == SeriesFunction::Newest;
        for (row, time) in rows.times.iter().enumerate() {
            if let Some(value) = number(column, row)
                && (keeps_stale || !is_stale(value))
            {
                open.samples.push(*time, value);
            }
        }
        // All later samples have later times.
        open.answer(&self.plan, &mut self.answer, |time| time <= *newest)
    }

    /// Returns the answer of the shard.
    pub fn finish(mut self) -> Result<StepAnswer, ExecError> {
        self.close()?;
        Ok(self.answer)
    }

    fn close(&mut self) -> Result<(), ExecError> {
        match self.open.take() {
            Some(mut open) => open.answer(&self.plan, &mut self.answer, |_| true),
            None => Ok(()),
        }
    }
}

impl OpenSeries {
    /// Answers the next steps, as long as their times are complete.
    fn answer(
        &mut self,
        plan: &StepPlan,
        answer: &mut StepAnswer,
        is_complete: impl Fn(i64) -> bool,
    ) -> Result<(), ExecError> {
        let (grid, function, source) = (&plan.grid, plan.function, self.source as u32);
        let (mut values, mut states) = (Vec::new(), Vec::new());
        while self.next < grid.count && is_complete(grid.time(self.next)) {
            let step = self.next;
            let mut span = self.samples.between(grid.start(step), grid.time(step));
            let cuts = plan.cuts(step);
            for cut in cuts {
                let (before, after) = span.split(*cut);
                states.extend(SeriesState::of(function, &before, grid.time(step)).map(|state| (step as u32, state)));
                span = after;
            }
            if let Some(state) = SeriesState::of(function, &span, grid.time(step)) {
                match cuts {
                    [] => values.extend(state.value(function, plan.ahead, grid, step).map(|value| (step, value))),
                    _ => states.push((step as u32, state)),
                }
            }
            self.next += 1;
        }
        self.samples.forget();
        if !values.is_empty() {
            answer.add_values(&(source, Group::clone(&self.tags)), values)?;
        }
        if !states.is_empty() {
            answer.add_states(source, Group::clone(&self.tags), states)?;
        }
        Ok(())
    }
}

/// Returns the value of a row as a number. Booleans are 0 and 1.
fn number(column: &Column, row: usize) -> Option<f64> {
    match column {
        Column::F64(values) => values.get(row).copied(),
        Column::I64(values) => values.get(row).map(|value| *value as f64),
        Column::U64(values) => values.get(row).map(|value| *value as f64),
        Column::Bool(values) => values.get(row).map(|value| u8::from(*value).into()),
        Column::Str(_) => None,
    }
}
