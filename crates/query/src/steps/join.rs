//! Computes the steps that cross a border, in a router. Joins the fragments of one series after the other, and adds
//! the results to the groups.

use std::collections::BTreeMap;
use std::ops::Range;

use super::answer::VALUE_BYTES;
use super::cells::Cells;
use super::fragment::{Fragment, SampleRun, check_crossing_bytes};
use super::plan::GroupKey;
use super::samples::Samples;
use super::shared_windows::SharedWindows;
use super::sliding::{StepValue, slide, slide_states};
use super::state::SeriesState;
use super::{SeriesFunction, StepPlan};
use crate::ExecError;
use crate::place::{group_bytes, pairs_of};

/// See the module.
#[derive(Default, Debug)]
pub(super) struct FragmentJoin {
    /// All states and samples so far of the last series.
    open: Option<Fragment>,
    open_bytes: usize,
    /// These have cells only for the steps that cross a border.
    groups: BTreeMap<GroupKey, Cells>,
    group_bytes: usize,
}

impl FragmentJoin {
    /// Adds a fragment. All those of one series follow each other.
    pub(super) fn push(&mut self, plan: &StepPlan, fragment: Fragment) -> Result<(), ExecError> {
        let states = fragment.states.iter().map(|(_, state)| state_bytes(state));
        let runs = fragment.runs.iter().map(|run| size_of_val(run) + size_of_val(&run.samples[..]));
        let bytes: usize = states.chain(runs).sum();
        if let Some(open) = self.open.as_mut().filter(|open| open.series == fragment.series) {
            open.states.extend(fragment.states);
            open.runs.extend(fragment.runs);
        } else {
            self.close_series(plan)?;
            self.open = Some(fragment);
        }
        self.open_bytes += bytes;
        check_crossing_bytes(self.bytes())
    }

    /// Adds the last series to its group.
    pub(super) fn close_series(&mut self, plan: &StepPlan) -> Result<(), ExecError> {
        let Some(Fragment { series: (source, key), mut states, runs }) = self.open.take() else { return Ok(()) };
        let (function, with_states) = (plan.function.of_series(&key), steps_of(&states));
        for run in &runs {
            self.add_states(plan, function, run, &with_states, &mut states)?;
        }
        self.open_bytes = 0;
        let mut values = slid_values(plan, function, runs, &with_states);
        values.extend(joined_values(plan, function, states));
        if values.is_empty() {
            return Ok(());
        }
        let cells = self.groups.entry(plan.place_of(source, &key)).or_insert_with_key(|place| {
            self.group_bytes += size_of::<(GroupKey, Cells)>() + group_bytes(&place.tags);
            Cells::with_steps(plan.across, plan.crossing.len())
        });
        self.group_bytes += cells.add(&values, || (source, pairs_of(&key, |_| true))) * VALUE_BYTES;
        Ok(())
    }

    /// Turns samples into states, at the steps for which another shard has sent a state.
    fn add_states(
        &mut self,
        plan: &StepPlan,
        function: SeriesFunction,
        run: &SampleRun,
        with_states: &[Range<usize>],
        states: &mut Vec<(usize, SeriesState)>,
    ) -> Result<(), ExecError> {
        if with_states.is_empty() {
            return Ok(());
        }
        let mut samples = Samples::new(function);
        samples.extend(run.samples.iter().copied());
        for steps in with_states {
            let shared = steps.start.max(run.steps.start)..steps.end.min(run.steps.end);
            slide_states(&samples, &plan.grid, shared, |step, state| {
                self.open_bytes += state_bytes(&state);
                states.push((step, state));
                check_crossing_bytes(self.bytes())
            })?;
        }
        Ok(())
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

fn state_bytes(state: &SeriesState) -> usize {
    size_of::<(usize, SeriesState)>() + state.encoded_len()
}

/// Returns the steps that have a state, as ascending ranges.
fn steps_of(states: &[(usize, SeriesState)]) -> Vec<Range<usize>> {
    let mut steps: Vec<_> = states.iter().map(|(step, _)| *step).collect();
    steps.sort_unstable();
    steps.chunk_by(|a, b| b - a <= 1).map(|run| run[0]..run[run.len() - 1] + 1).collect()
}

/// Computes the steps without a state as a single shard would, since all their samples are here. Each value has the
/// position of its step among those that cross a border.
fn slid_values(
    plan: &StepPlan,
    function: SeriesFunction,
    runs: Vec<SampleRun>,
    with_states: &[Range<usize>],
) -> Vec<StepValue> {
    let mut values = Vec::new();
    if runs.is_empty() {
        return values;
    }
    let mut all: Vec<_> = runs.into_iter().flat_map(|run| run.samples).collect();
    all.sort_by_key(|(time, _)| *time);
    // The runs of one shard overlap where their windows do.
    all.dedup_by_key(|(time, _)| *time);
    let mut samples = Samples::new(function);
    samples.extend(all.into_iter());
    let starts = [0].into_iter().chain(with_states.iter().map(|steps| steps.end));
    let ends = with_states.iter().map(|steps| steps.start).chain([plan.grid.count]);
    for steps in starts.zip(ends).flat_map(|(start, end)| plan.crossing_runs(start..end)) {
        let skipped = steps.start - plan.crossing_before(steps.start);
        let known = values.len();
        slide(&samples, plan.ahead, &plan.grid, steps, &mut SharedWindows::default(), &mut values);
        values[known..].iter_mut().for_each(|(step, _)| *step -= skipped);
    }
    values
}

/// Joins the states of each step in the order of time. The values have positions like those of [`slid_values`].
fn joined_values(plan: &StepPlan, function: SeriesFunction, mut states: Vec<(usize, SeriesState)>) -> Vec<StepValue> {
    states.sort_by_key(|(step, state)| (*step, state.start()));
    let mut states = states.into_iter().peekable();
    let mut values = Vec::new();
    while let Some((step, mut state)) = states.next() {
        while let Some((_, later)) = states.next_if(|(other, _)| *other == step) {
            state.join(function, later);
        }
        let value = state.value(function, plan.ahead, &plan.grid, step);
        values.extend(value.map(|value| (plan.crossing_before(step), value)));
    }
    values
}
