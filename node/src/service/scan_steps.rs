//! Runs a plan with steps over the views of one shard, one source after the other. Its answer is one slice, which the
//! limit on steps bounds.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_engine::{Reading, SliceError, Step, View};
use meridian_query::{StepAnswer, StepExecution, StepPlan};

/// See the module.
#[derive(Debug)]
pub(super) struct StepRun {
    plan: Arc<StepPlan>,
    /// Unread views, each with the number of its source.
    views: VecDeque<(usize, View)>,
    reading: Option<(usize, Reading)>,
    /// `None` once there is an answer.
    execution: Option<StepExecution>,
    pub(super) answer: Option<StepAnswer>,
}

impl StepRun {
    /// Starts a run over one view for each source.
    pub(super) fn new(plan: Arc<StepPlan>, views: Vec<View>) -> Self {
        let views = views.into_iter().map(|view| view.only_seen_by(plan.grid));
        let views = views.enumerate().filter(|(_, view)| !view.is_empty()).collect();
        Self { views, reading: None, execution: Some(StepExecution::new(Arc::clone(&plan))), answer: None, plan }
    }

    /// Computes the whole answer by [`View::read_inline`], where each step of a series counts as a value too. After
    /// `None`, [`StepRun::step`] must compute it.
    pub(super) fn read_inline(&mut self, values: &mut u64) -> Option<()> {
        let series: usize = self.views.iter().map(|(_, view)| view.series_count()).sum();
        *values = values.checked_sub((series * self.plan.grid.count) as u64).filter(|_| self.plan.has_cheap_steps())?;
        let mut execution = StepExecution::new(Arc::clone(&self.plan));
        for (source, view) in &self.views {
            for rows in view.read_inline(execution.needed(), values)? {
                execution.push(*source, rows).ok()?;
            }
        }
        self.answer = Some(execution.finish().ok()?);
        self.execution = None;
        Some(())
    }

    /// Does a short piece of work. Returns true once there is an answer.
    pub(super) fn step(&mut self) -> Result<bool, SliceError> {
        if let (Some((source, reading)), Some(execution)) = (&mut self.reading, &mut self.execution) {
            match reading.step(execution.needed())? {
                Step::Rows(rows) => execution.push(*source, rows)?,
                Step::Nothing => {}
                Step::End => self.reading = None,
            }
        }
        if self.reading.is_none() {
            self.reading = self.views.pop_front().map(|(source, view)| (source, view.read()));
        }
        if let Some(execution) = self.execution.take_if(|_| self.reading.is_none()) {
            self.answer = Some(execution.finish()?);
        }
        Ok(self.answer.is_some())
    }

    /// Returns the read that is under way.
    pub(super) fn reading(&mut self) -> Option<&mut Reading> {
        self.reading.as_mut().map(|(_, reading)| reading)
    }

    /// Returns about how much memory the answer so far takes.
    pub(super) fn bytes(&self) -> usize {
        self.execution.iter().map(StepExecution::bytes).chain(self.answer.iter().map(StepAnswer::bytes)).sum()
    }
}
