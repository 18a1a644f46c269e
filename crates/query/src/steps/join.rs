//! Computes the steps that cross a border, in a router. Joins the fragments of one series after the other, and adds
//! the results to the groups.

use std::collections::BTreeMap;

use super::StepPlan;
use super::answer::VALUE_BYTES;
use super::cells::Cells;
use super::fragment::{Fragment, check_crossing_bytes};
use super::plan::GroupKey;
use super::sliding::StepValue;
use super::state::SeriesState;
use crate::ExecError;
use crate::place::{group_bytes, pairs_of};

/// See the module.
#[derive(Default, Debug)]
pub(super) struct FragmentJoin {
    /// All states so far of the last series.
    open: Option<Fragment>,
    open_bytes: usize,
    /// These have cells only for the steps that cross a border.
    groups: BTreeMap<GroupKey, Cells>,
    group_bytes: usize,
}

impl FragmentJoin {
    /// Adds a fragment. All those of one series follow each other.
    pub(super) fn push(&mut self, plan: &StepPlan, fragment: Fragment) -> Result<(), ExecError> {
        let bytes: usize = fragment.states.iter().map(|one| size_of_val(one) + one.1.encoded_len()).sum();
        if let Some(open) = self.open.as_mut().filter(|open| open.series == fragment.series) {
            open.states.extend(fragment.states);
        } else {
            self.close_series(plan);
            self.open = Some(fragment);
        }
        self.open_bytes += bytes;
        check_crossing_bytes(self.bytes())
    }

    /// Adds the last series to its group.
    pub(super) fn close_series(&mut self, plan: &StepPlan) {
        let Some(Fragment { series: (source, key), states }) = self.open.take() else { return };
        self.open_bytes = 0;
        let values = joined_values(plan, states);
        if values.is_empty() {
            return;
        }
        let cells = self.groups.entry(plan.place_of(source, &key)).or_insert_with_key(|place| {
            self.group_bytes +=
                size_of::<(GroupKey, Cells)>() + group_bytes(&place.tags) + plan.crossing.len() * VALUE_BYTES;
            Cells::with_steps(plan.across, plan.crossing.len())
        });
        self.group_bytes += cells.add(&values, || (source, pairs_of(&key, |_| true))) * VALUE_BYTES;
    }

    /// Returns about how much memory is held before the first group is removed.
    pub(super) fn bytes(&self) -> usize {
        self.open_bytes + self.group_bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_none() && self.groups.is_empty()
    }

    pub(super) fn first_group(&self) -> Option<&GroupKey> {
        self.groups.keys().next()
    }

    /// Removes a group, and returns its cells at all steps.
    pub(super) fn remove_group(&mut self, plan: &StepPlan, place: &GroupKey) -> Option<Cells> {
        self.groups.remove(place).map(|cells| cells.scattered(plan, &plan.crossing))
    }
}

/// Joins the states of each step in the order of time. The values keep the positions that the states have.
fn joined_values(plan: &StepPlan, mut states: Vec<(usize, SeriesState)>) -> Vec<StepValue> {
    states.sort_by_key(|(position, state)| (*position, state.start()));
    let mut states = states.into_iter().peekable();
    let mut values = Vec::new();
    while let Some((position, mut state)) = states.next() {
        while let Some((_, later)) = states.next_if(|(other, _)| *other == position) {
            state.join(plan.function, later);
        }
        let value = state.value(plan.function, plan.ahead, &plan.grid, plan.crossing[position]);
        values.extend(value.map(|value| (position, value)));
    }
    values
}
