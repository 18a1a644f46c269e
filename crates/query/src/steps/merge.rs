//! Merges the answers of several nodes to a plan with steps. Holds one batch of each node, and the values of all
//! groups at the steps that cross a border.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::answer::{BATCH_STEPS_MAX, GroupPart, StepBatch};
use super::cells::Cells;
use super::expand::{GroupSeries, SparseSeries, StepSeries};
use super::fragment::{Fragment, SourceSeries};
use super::join::FragmentJoin;
use super::plan::GroupKey;
use super::{Across, StepPlan};
use crate::ExecError;

/// A merge in which every input delivers batches in order. It is used like [`crate::Merge`].
#[derive(Debug)]
pub struct StepMerge {
    plan: Arc<StepPlan>,
    inputs: Vec<Input>,
    /// Inputs that are empty and not finished. As long as there are any, nothing is certain.
    waiting: BTreeSet<usize>,
    joined: FragmentJoin,
    /// The rest of the group that was taken last, if it has several series.
    open: Option<GroupSeries>,
    failed: Option<ExecError>,
    has_histograms: bool,
}

#[derive(Default, Debug)]
struct Input {
    fragments: VecDeque<Fragment>,
    /// Series of the last fragment so far.
    last_series: Option<SourceSeries>,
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
            joined: FragmentJoin::default(),
            open: None,
            failed: None,
            has_histograms: false,
        }
    }

    /// Adds the next batch of an input. Batches out of order make [`StepMerge::take`] fail.
    pub fn push(&mut self, input: usize, batch: StepBatch) {
        self.has_histograms |= batch.has_histograms;
        let state = &mut self.inputs[input];
        if !state.push_fragments(batch.fragments) || !batch.groups.into_iter().all(|part| state.push(part)) {
            self.failed = Some(ExecError::OutOfOrder { input });
            return;
        }
        if !state.is_empty() {
            self.waiting.remove(&input);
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
        self.failed.is_none()
            && self.waiting.is_empty()
            && self.open.is_none()
            && self.joined.is_empty()
            && self.inputs.iter().all(Input::is_empty)
    }

    /// Returns about how much memory the steps that cross a border take.
    pub fn crossing_bytes(&self) -> usize {
        self.joined.bytes()
    }

    /// True if an input has said that it has left out samples because they are native histograms.
    pub fn has_histograms(&self) -> bool {
        self.has_histograms
    }

    /// Returns the next groups that are certain by now: some, if there are many.
    pub fn take(&mut self) -> Result<Vec<StepSeries>, ExecError> {
        let steps = self.plan.grid.count;
        Ok(self.take_weighed(|_| steps)?.into_iter().map(|series| series.into_dense(steps)).collect())
    }

    /// Like [`StepMerge::take`], but the work and the memory follow the values that exist.
    pub fn take_sparse(&mut self) -> Result<Vec<SparseSeries>, ExecError> {
        self.take_weighed(|series| series.values.len().max(1))
    }

    fn take_weighed(&mut self, weigh: impl Fn(&SparseSeries) -> usize) -> Result<Vec<SparseSeries>, ExecError> {
        while self.failed.is_none()
            && self.waiting.is_empty()
            && let Some(fragment) = self.pop_fragment()
        {
            self.failed = self.joined.push(&self.plan, fragment).err();
        }
        if self.failed.is_none() && self.waiting.is_empty() {
            self.failed = self.joined.close_series(&self.plan).err();
        }
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let (mut taken, mut weight) = (Vec::new(), 0);
        while weight < BATCH_STEPS_MAX {
            let series = if let Some(group) = &mut self.open {
                group.next()
            } else if self.waiting.is_empty()
                && let Some((place, cells)) = self.pop_group()
            {
                if self.plan.across.is_some_and(Across::gives_several) {
                    self.open = Some(GroupSeries::of(&self.plan, place, cells));
                    continue;
                }
                Some(SparseSeries::of(place, &cells))
            } else {
                break;
            };
            self.open.take_if(|_| series.is_none());
            weight += series.as_ref().map_or(0, &weigh);
            taken.extend(series);
        }
        Ok(taken)
    }

    /// Removes the fragment with the least series.
    fn pop_fragment(&mut self) -> Option<Fragment> {
        let inputs = self.inputs.iter().enumerate();
        let (_, number) =
            inputs.filter_map(|(number, input)| Some((&input.fragments.front()?.series, number))).min()?;
        let input = &mut self.inputs[number];
        let fragment = input.fragments.pop_front();
        if input.is_empty() && !input.finished {
            self.waiting.insert(number);
        }
        fragment
    }

    /// Removes the first group of the answer from all inputs that have it. No input has further fragments.
    fn pop_group(&mut self) -> Option<(GroupKey, Cells)> {
        let heads = self.inputs.iter().filter_map(|input| input.groups.front().map(|(place, _)| place));
        let first = heads.chain(self.joined.first_group()).min()?.clone();
        let mut cells = self.joined.remove_group(&self.plan, &first);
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
    fn is_empty(&self) -> bool {
        self.fragments.is_empty() && self.groups.is_empty()
    }

    /// Adds fragments. Returns false if they are out of order, or follow a group.
    fn push_fragments(&mut self, fragments: Vec<Fragment>) -> bool {
        let Some(last) = fragments.last() else { return true };
        let is_sorted = self.last_series.iter().chain(fragments.iter().map(|fragment| &fragment.series)).is_sorted();
        self.last_series = Some(last.series.clone());
        self.fragments.extend(fragments);
        is_sorted && self.last.is_none()
    }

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
