//! Keeps all that follows from the times of a series for the next one: the rows of each window, and the factor that
//! extends a difference to the whole span. The series of one scrape have the same times, so only the first of them pays
//! for the searches and the divisions.

use std::ops::Range;

use meridian_types::metrics::is_marker;

use super::ends::Ends;
use super::samples::Samples;
use super::sliding::StepValue;
use super::{Grid, SeriesFunction};

/// With more samples for each step, comparing the times would cost more than finding the windows again.
const SAMPLES_PER_STEP_MAX: usize = 16;

/// See the module. All uses of one must have the same grid.
#[derive(Debug, Default)]
pub(super) struct SharedWindows {
    /// The function and the steps for which the windows were found, if `times` has their times.
    found_for: Option<(SeriesFunction, Range<usize>)>,
    times: Vec<i64>,
    windows: Vec<StepWindow>,
}

/// The samples that one step sees. There is at least one.
#[derive(Debug)]
struct StepWindow {
    step: usize,
    rows: Range<usize>,
    /// See [`Grid::factor`]. Only for differences, and for at least two rows.
    factor: f64,
}

impl SharedWindows {
    /// Appends the values at some steps, for a function that needs only the [`Ends`] of a window.
    pub(super) fn slide(&mut self, samples: &Samples, grid: &Grid, steps: Range<usize>, out: &mut Vec<StepValue>) {
        let function = samples.function;
        self.find(samples, grid, steps);
        out.reserve(self.windows.len());
        if function == SeriesFunction::Newest {
            // This is the function of a plain selector, so it is the most common.
            let newest = self.windows.iter().map(|window| (window.step, samples.values[window.rows.end - 1]));
            return out.extend(newest.filter(|(_, value)| !is_marker(*value)));
        }
        let of_ends = |window: &StepWindow| Ends::of(samples, &window.rows).value(function, grid, window.step);
        if !function.is_difference() {
            return out.extend(self.windows.iter().filter_map(|window| Some((window.step, of_ends(window)?))));
        }
        for window in self.windows.iter().filter(|window| window.rows.len() > 1) {
            let first = samples.values[window.rows.start];
            let difference = samples.values[window.rows.end - 1] - first;
            // A counter is not extended to below zero. If it starts from twice its increase, it would reach zero only
            // two windows earlier, and no extension is that long.
            if first >= 2.0 * difference && samples.before_drops(&window.rows).is_empty() {
                out.push((window.step, difference * window.factor));
            } else {
                out.extend(of_ends(window).map(|value| (window.step, value)));
            }
        }
    }

    /// Finds the windows, unless they are those of the series before.
    fn find(&mut self, samples: &Samples, grid: &Grid, steps: Range<usize>) {
        let (function, times) = (samples.function, &samples.times);
        let wanted = (times.len() <= SAMPLES_PER_STEP_MAX * steps.len()).then(|| (function, steps.clone()));
        if wanted.is_some() && self.found_for == wanted && self.times == *times {
            return;
        }
        if wanted.is_some() {
            self.times.clone_from(times);
        }
        self.found_for = wanted;
        self.windows.clear();
        // If the step is a multiple of the interval, the samples of most windows lie like those of the one before.
        let (mut last_layout, mut factor) = (None, f64::NAN);
        self.windows.extend(samples.windows(*grid, steps).map(|(step, rows)| {
            if function.is_difference() && rows.len() > 1 {
                let (first, last) = (times[rows.start], times[rows.end - 1]);
                let layout = Some((first - grid.start(step), last - first, grid.time(step) - last, rows.len()));
                if std::mem::replace(&mut last_layout, layout) != layout {
                    factor = grid.factor(function, step, (first, last), rows.len() as u64, None);
                }
            }
            StepWindow { step, rows, factor }
        }));
    }
}

#[cfg(test)]
mod tests {
    use meridian_types::metrics::STALE_MARKER;
    use proptest::prelude::*;

    use super::*;

    const GRID: Grid = Grid { first: 30, every: 10, count: 12, reach: 35 };

    /// Increases of a counter, of which some are resets, markers or no numbers.
    fn changes() -> impl Strategy<Value = Vec<f64>> {
        let odd = prop::sample::select(vec![-1e3, -0.0, f64::MAX, f64::INFINITY, f64::NAN, STALE_MARKER]);
        prop::collection::vec(prop_oneof![30 => 0.0..9.0, 5 => Just(0.0), 1 => odd], 30)
    }

    /// Distances of samples, which are mostly regular.
    fn intervals() -> impl Strategy<Value = Vec<i64>> {
        prop::collection::vec(prop_oneof![8 => Just(5), 1 => 1..50_i64], 0..30)
    }

    proptest! {
        #[test]
        fn values_are_those_of_each_window_alone(
            lists in [intervals(), intervals()],
            series in prop::collection::vec((0..2_usize, 0..2_usize, -5.0..100.0, changes()), 1..6),
            function in prop::sample::select(vec![
                SeriesFunction::Rate,
                SeriesFunction::Increase,
                SeriesFunction::Delta,
                SeriesFunction::Newest,
            ]),
        ) {
            let mut shared = SharedWindows::default();
            for (list, first_step, start, changes) in series {
                let mut samples = Samples::new(function);
                samples.extend(lists[list].iter().zip(changes).scan((0, start), |last: &mut (i64, f64), (gap, more)| {
                    let is_stale = is_marker(more);
                    *last = (last.0 + gap, if is_stale { last.1 } else { last.1 + more });
                    Some(if is_stale { (last.0, more) } else { *last })
                }));
                let mut found = Vec::new();
                shared.slide(&samples, &GRID, first_step..GRID.count, &mut found);
                let expected = samples.windows(GRID, first_step..GRID.count).filter_map(|(step, rows)| {
                    Some((step, Ends::of(&samples, &rows).value(function, &GRID, step)?))
                });
                prop_assert_eq!(format!("{found:?}"), format!("{:?}", Vec::from_iter(expected)));
            }
        }
    }
}
