//! Computes a function of one series at one step after the other. The work grows with samples plus steps, however much
//! the windows overlap. Only fitted lines, and sums with NaN or infinities, read each window anew.

use std::ops::Range;

use super::many::{of_rank, rank};
use super::samples::Samples;
use super::shared_windows::SharedWindows;
use super::state::{SeriesState, StateKind, value_of_moments};
use super::{Across, Grid, SeriesFunction};
use crate::ExecError;
use crate::kernels::CompactMoments;

/// The number of a step, and the value there.
pub(super) type StepValue = (usize, f64);

impl SeriesFunction {
    /// Returns the value at each of any number of steps, as shards compute it. The samples ascend in time, which is in
    /// nanoseconds. `ahead` is that of [`super::StepQuery`].
    pub fn evaluate(self, ahead: f64, grid: &Grid, samples: &[(i64, f64)]) -> Vec<Option<f64>> {
        let mut values = vec![None; grid.count];
        self.evaluate_sparse(ahead, grid, samples).into_iter().for_each(|(step, value)| values[step] = Some(value));
        values
    }

    /// Like [`SeriesFunction::evaluate`], but returns only the steps that have a value, with it.
    pub fn evaluate_sparse(self, ahead: f64, grid: &Grid, samples: &[(i64, f64)]) -> Vec<(usize, f64)> {
        let mut columns = Samples::new(self);
        columns.extend(samples.iter().copied());
        let mut found = Vec::new();
        slide(&columns, ahead, grid, 0..grid.count, &mut SharedWindows::default(), &mut found);
        found
    }
}

/// Appends the values at some steps.
pub(super) fn slide(
    samples: &Samples,
    ahead: f64,
    grid: &Grid,
    steps: Range<usize>,
    shared: &mut SharedWindows,
    out: &mut Vec<StepValue>,
) {
    if steps.is_empty() {
        return;
    }
    let function = samples.function;
    let windows = samples.windows(*grid, steps.clone());
    match StateKind::of(function) {
        StateKind::Ends => shared.slide(samples, grid, steps, out),
        StateKind::Extreme => {
            let order = if function == SeriesFunction::Min { Across::Bottom(1) } else { Across::Top(1) };
            let ranks = samples.values.iter().map(|value| rank(order, *value)).collect();
            let mut least = SlidingMinimum { ranks, ..SlidingMinimum::default() };
            out.extend(windows.map(|(step, rows)| (step, of_rank(order, least.advance(rows)))));
        }
        kind @ (StateKind::Moments | StateKind::Trend) => {
            let mut sums = (kind == StateKind::Moments).then(SlidingMoments::default);
            for (step, rows) in windows {
                let value = sums
                    .as_mut()
                    .and_then(|sums| sums.advance(samples, rows.clone()))
                    .map(|moments| value_of_moments(function, moments, grid))
                    .or_else(|| SeriesState::of(samples, rows, grid.time(step))?.value(function, ahead, grid, step));
                out.extend(value.map(|value| (step, value)));
            }
        }
    }
}

/// Like [`slide`], for steps that also see samples of other shards: passes each step and its state to `take`.
pub(super) fn slide_states(
    samples: &Samples,
    grid: &Grid,
    steps: Range<usize>,
    mut take: impl FnMut(usize, SeriesState) -> Result<(), ExecError>,
) -> Result<(), ExecError> {
    let kind = StateKind::of(samples.function);
    if kind == StateKind::Extreme {
        let mut values = Vec::new();
        slide(samples, 0.0, grid, steps, &mut SharedWindows::default(), &mut values);
        return values.into_iter().try_for_each(|(step, value)| take(step, SeriesState::Extreme(value)));
    }
    let mut sums = (kind == StateKind::Moments).then(SlidingMoments::default);
    for (step, rows) in samples.windows(*grid, steps) {
        let slid = sums.as_mut().and_then(|sums| sums.advance(samples, rows.clone())).cloned();
        if let Some(state) = slid.map(SeriesState::Moments).or_else(|| SeriesState::of(samples, rows, grid.time(step)))
        {
            take(step, state)?;
        }
    }
    Ok(())
}

/// True if the work for these values grows with samples times steps.
pub(super) fn reads_windows_anew(function: SeriesFunction, values: &[f64]) -> bool {
    match StateKind::of(function) {
        StateKind::Ends | StateKind::Extreme => false,
        StateKind::Moments => values.iter().any(|value| !(value * value).is_finite()),
        StateKind::Trend => true,
    }
}

/// The minimum of a sliding window, as a queue of two stacks.
#[derive(Default)]
struct SlidingMinimum {
    /// One for each sample. Those before `newer` have become the minimum from their own position up to there.
    ranks: Vec<u64>,
    newer: Range<usize>,
    least_newer: u64,
}

impl SlidingMinimum {
    fn advance(&mut self, rows: Range<usize>) -> u64 {
        if rows.start >= self.newer.start {
            let mut least = u64::MAX;
            for rank in self.ranks[rows.clone()].iter_mut().rev() {
                least = least.min(*rank);
                *rank = least;
            }
            self.newer = rows.end..rows.end;
            self.least_newer = u64::MAX;
        }
        self.least_newer = self.ranks[self.newer.end..rows.end].iter().copied().fold(self.least_newer, u64::min);
        self.newer.end = rows.end;
        self.ranks[rows.start].min(self.least_newer)
    }
}

/// The sums of a sliding window. They are exact, so a value that is subtracted leaves no trace.
#[derive(Default)]
struct SlidingMoments {
    rows: Range<usize>,
    moments: CompactMoments,
    /// Number of values that are left out, because they could not be subtracted again.
    left_out: usize,
}

impl SlidingMoments {
    /// Returns the sums, unless values are left out.
    fn advance(&mut self, samples: &Samples, rows: Range<usize>) -> Option<&CompactMoments> {
        if rows.start >= self.rows.end {
            *self = Self { rows: rows.start..rows.start, ..Self::default() };
        }
        let squared = samples.function.needs_squares();
        for value in &samples.values[self.rows.start..rows.start] {
            if (value * value).is_finite() { self.moments.remove(*value, squared) } else { self.left_out -= 1 }
        }
        for value in &samples.values[self.rows.end..rows.end] {
            if (value * value).is_finite() { self.moments.add(*value, squared) } else { self.left_out += 1 }
        }
        self.rows = rows;
        (self.left_out == 0).then_some(&self.moments)
    }
}
