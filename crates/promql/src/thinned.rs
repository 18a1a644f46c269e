//! Widens the windows of selectors over thinned times, in which they would otherwise find too few samples.

use meridian_query::SeriesFunction;
use meridian_types::{Duration, Thinning};

use crate::range::RangeFunction;
use crate::steps::{NANOS_PER_MS, SampleWindows};

/// The way in which the result of a function follows the length of its window.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Widening {
    /// It stays about the same.
    Plain,
    /// It grows with the window.
    Scaled,
}

impl Widening {
    /// Returns `None` for the functions that count or add up samples. Their windows stay as they are.
    pub(super) fn of(function: RangeFunction) -> Option<Self> {
        use SeriesFunction::{Changes, Count, Delta, Increase, Resets, Sum};
        match function {
            RangeFunction::Kernel(Changes | Count | Resets | Sum) => None,
            RangeFunction::Kernel(Delta | Increase) => Some(Self::Scaled),
            _ => Some(Self::Plain),
        }
    }
}

/// Returns windows of twice the longest interval in their times, unless they are as long already.
pub(super) fn widened(windows: SampleWindows, thinning: &Thinning) -> Option<SampleWindows> {
    let range = windows.grid().range();
    let interval = thinning.lengths(range.start().nanos(), range.end().nanos() - 1).max()?;
    let length = 2 * (interval / NANOS_PER_MS);
    (length > windows.length).then_some(SampleWindows { length, ..windows })
}

/// Returns the info for the client.
pub(super) fn describe(asked: SampleWindows, read: SampleWindows) -> String {
    let [asked, interval, read] = [asked.length, read.length / 2, read.length]
        .map(|ms| Duration::from_nanos(ms.saturating_mul(NANOS_PER_MS)).unwrap_or_default());
    format!("samples are thinned to one in {interval}, so the selector looks back {read} instead of {asked}")
}
