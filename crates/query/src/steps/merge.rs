//! Merges the answers of several nodes to a plan with steps. Holds one group of each node, and the states of the series
//! whose samples lie in several epochs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::across::SeriesPlace;
use super::answer::{BATCH_STEPS_MAX, GroupPart, StepBatch, VALUES_MAX};
use super::cells::Cells;
use super::expand::{GroupSeries, StepSeries};
use super::plan::GroupKey;
use super::state::SeriesState;
use super::{Across, StepPlan};
use crate::ExecError;

/// A merge in which every input delivers batches in order. It is used like [`crate::Merge`].
#[derive(Debug)]
pub struct StepMerge {
    plan: Arc<StepPlan>,
    inputs: Vec<Input>,
    /// Inputs that have no group and are not finished. As long as there are any, no group is certain.
    waiting: BTreeSet<usize>,
    states: BTreeMap<SeriesPlace, Vec<(u32, SeriesState)>>,
    /// Number of these states.
    state_count: usize,
    /// Groups of the joined states. `None` until all states have come.
    joined: Option<BTreeMap<GroupKey, Cells>>,
    /// The rest of the group that was taken last, if it has several series.
    open: Option<GroupSeries>,
    failed: Option<ExecError>,
}

#[derive(Default, Debug)]
struct Input {
    groups: VecDeque<(GroupKey, Cells)>,
    finished: bool,
    /// Place of the last group so far.
    last: Option<GroupKey>,
    /// Values of the last group, if more of them follow.
    part: Option<Cells>,
}

impl StepMerge {
    /// Starts a merge of `inputs` inputs, numbered from 0.
    pub fn new(plan: Arc<StepPlan>, inputs: usize) -> Self {
        Self {
            plan,
            inputs: (0..inputs).map(|_| Input::default()).collect(),
            waiting: (0..inputs).collect(),
            states: BTreeMap::new(),
            state_count: 0,
            joined: None,
            open: None,
            failed: None,
        }
    }

    /// Adds the next batch of an input. Batches out of order make [`StepMerge::take`] fail.
    pub fn push(&mut self, input: usize, batch: StepBatch) {
        let state = &mut self.inputs[input];
        let is_late = state.last.is_some() && !batch.states.is_empty();
        if is_late || !batch.groups.into_iter().all(|part| state.push(part)) {
            self.failed = Some(ExecError::OutOfOrder { input });
            return;
        }
        if !state.groups.is_empty() {
            self.waiting.remove(&input);
        }
        self.state_count += batch.states.len();
        if self.state_count > VALUES_MAX {
            self.failed = Some(ExecError::TooManySteps { limit: VALUES_MAX });
        }
        for (series, state) in batch.states {
            self.states.entry(series).or_default().push(state);
        }
    }

    /// Marks an input as finished: it has no more batches.
    pub fn finish_input(&mut self, input: usize) {
        self.inputs[input].finished = true;
        self.waiting.remove(&input);
        if self.inputs[input].part.is_some() {
            self.failed = Some(ExecError::OutOfOrder { input });
        }
    }

    /// Returns the inputs that must deliver a batch or finish before more groups are certain. There are none if
    /// [`StepMerge::take`] has something to return, or if all is done.
    pub fn wanted(&self) -> Vec<usize> {
        if self.failed.is_some() || self.open.is_some() { Vec::new() } else { self.waiting.iter().copied().collect() }
    }

    /// True if all groups have been taken. A failed merge is never done.
    pub fn done(&self) -> bool {
        let is_empty = |joined: &BTreeMap<GroupKey, Cells>| joined.is_empty();
        self.failed.is_none()
            && self.waiting.is_empty()
            && self.open.is_none()
            && self.joined.as_ref().map_or(self.states.is_empty(), is_empty)
            && self.inputs.iter().all(|input| input.groups.is_empty())
    }

    /// Returns the next groups that are certain by now: some, if there are many.
    pub fn take(&mut self) -> Result<Vec<StepSeries>, ExecError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let mut taken = Vec::new();
        while taken.len() * self.plan.grid.count < BATCH_STEPS_MAX {
            if let Some(group) = &mut self.open {
                match group.next() {
                    Some(series) => taken.push(series),
                    None => self.open = None,
                }
            } else if self.waiting.is_empty()
                && let Some((place, cells)) = self.pop()
            {
                match self.plan.across.is_some_and(Across::gives_several) {
                    true => self.open = Some(GroupSeries::of(&self.plan, place, cells)),
                    false => taken.push(StepSeries::of(place, cells)),
                }
            } else {
                break;
            }
        }
        Ok(taken)
    }

    /// Removes the first group of the answer from all inputs that have it.
    fn pop(&mut self) -> Option<(GroupKey, Cells)> {
        let (plan, states) = (&self.plan, &mut self.states);
        let joined = self.joined.get_or_insert_with(|| groups_of(plan, std::mem::take(states)));
        let heads = self.inputs.iter().filter_map(|input| input.groups.front().map(|(place, _)| place));
        let first = heads.chain(joined.keys().next()).min()?.clone();
        let mut cells = joined.remove(&first);
        for (number, input) in self.inputs.iter_mut().enumerate() {
            if let Some((_, more)) = input.groups.pop_front_if(|(place, _)| *place == first) {
                match &mut cells {
                    Some(cells) => cells.join(more),
                    None => cells = Some(more),
                }
                if input.groups.is_empty() && !input.finished {
                    self.waiting.insert(number);
                }
            }
        }
        cells.map(|cells| (first, cells))
    }
}

impl Input {
    /// Adds values of a group. Returns false if they are out of order.
    fn push(&mut self, part: GroupPart) -> bool {
        let GroupPart { place, mut cells, has_more } = part;
        if let Some(mut known) = self.part.take() {
            if self.last.as_ref() != Some(&place) {
                return false;
            }
            known.join(cells);
            cells = known;
        } else if self.last.as_ref().is_some_and(|last| *last >= place) {
            return false;
        }
        self.last = Some(place.clone());
        match has_more {
            true => self.part = Some(cells),
            false => self.groups.push_back((place, cells)),
        }
        true
    }
}

/// Joins the states of each series, and adds the results to its group.
fn groups_of(plan: &StepPlan, states: BTreeMap<SeriesPlace, Vec<(u32, SeriesState)>>) -> BTreeMap<GroupKey, Cells> {
    let mut groups: BTreeMap<GroupKey, Cells> = BTreeMap::new();
    for (series, mut states) in states {
        states.sort_by_key(|(step, state)| (*step, state.start()));
        let mut states = states.into_iter().peekable();
        let mut values = Vec::new();
        while let Some((step, mut state)) = states.next() {
            while let Some((_, later)) = states.next_if(|(other, _)| *other == step) {
                state.join(plan.function, later);
            }
            let step = step as usize;
            values.extend(state.value(plan.function, plan.ahead, &plan.grid, step).map(|value| (step, value)));
        }
        if !values.is_empty() {
            groups.entry(plan.place_of(&series)).or_insert_with(|| Cells::new(plan)).add(&values, || series);
        }
    }
    groups
}
