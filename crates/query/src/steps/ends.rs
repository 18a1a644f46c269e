//! First and last samples of a span, and what happened between them: enough for counters.

use std::ops::Range;

use meridian_types::metrics::is_marker;

use super::samples::{Sample, Samples, is_change};
use super::{Grid, SeriesFunction};
use crate::wire::{DecodeError, Reader, put_len};

const SECOND: f64 = 1e9;
/// Share of the average distance of two samples from which a gap at an end of the span counts as data that is missing.
const GAP: f64 = 1.1;

/// Returns the seconds between two times.
#[inline]
pub(super) fn seconds(from: i64, to: i64) -> f64 {
    to.checked_sub(from).map_or_else(|| to as f64 - from as f64, |nanos| nanos as f64) / SECOND
}

/// Returns the seconds since 1970. A float cannot hold the nanoseconds, so whole milliseconds are divided as such.
fn unix_seconds(time: i64) -> f64 {
    (time / 1_000_000) as f64 / 1e3 + (time % 1_000_000) as f64 / SECOND
}

/// The ends of some samples of one series. Can be joined with those of later samples.
#[derive(Clone, Debug)]
pub(super) struct Ends<Drops = Vec<f64>> {
    count: u64,
    first: Sample,
    last: Sample,
    before_last: Option<Sample>,
    /// Values before each drop, in the order of time. A counter that drops has started again at zero.
    before_drops: Drops,
    changes: u64,
}

impl<'a> Ends<&'a [f64]> {
    /// Returns the ends of a window, which is not empty.
    #[inline(always)]
    pub(super) fn of(samples: &'a Samples, rows: &Range<usize>) -> Self {
        Self {
            count: rows.len() as u64,
            first: samples.get(rows.start),
            last: samples.get(rows.end - 1),
            before_last: (rows.len() > 1).then(|| samples.get(rows.end - 2)),
            before_drops: samples.before_drops(rows),
            changes: samples.changes(rows),
        }
    }

    pub(super) fn into_owned(self) -> Ends {
        let Self { count, first, last, before_last, before_drops, changes } = self;
        Ends { count, first, last, before_last, before_drops: before_drops.to_vec(), changes }
    }
}

impl Ends {
    /// Returns the time of the first sample.
    pub(super) fn start(&self) -> i64 {
        self.first.0
    }

    /// Adds later samples.
    pub(super) fn join(&mut self, later: Self) {
        if later.first.1 < self.last.1 {
            self.before_drops.push(self.last.1);
        }
        // Saturating, because a peer can send anything.
        let changed = u64::from(is_change(self.last.1, later.first.1));
        self.changes = self.changes.saturating_add(later.changes).saturating_add(changed);
        self.before_drops.extend(later.before_drops);
        self.count = self.count.saturating_add(later.count);
        self.before_last = later.before_last.or(Some(self.last));
        self.last = later.last;
    }

    /// Returns the number of bytes that the drops take in [`Ends::put`].
    pub(super) fn encoded_len(&self) -> usize {
        8 * self.before_drops.len()
    }

    /// Appends the ends for [`Ends::take`].
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.changes.to_le_bytes());
        for (time, value) in [self.first, self.last, self.before_last.unwrap_or(self.first)] {
            out.extend_from_slice(&time.to_le_bytes());
            out.extend_from_slice(&value.to_le_bytes());
        }
        put_len(out, self.before_drops.len());
        out.extend(self.before_drops.iter().flat_map(|value| value.to_le_bytes()));
    }

    /// Reads what [`Ends::put`] wrote.
    pub(super) fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        const WHAT: &str = "the ends of a series";
        let (count, changes) = (reader.u64(WHAT)?, reader.u64(WHAT)?);
        let mut sample = || Ok::<_, DecodeError>((reader.i64(WHAT)?, reader.f64(WHAT)?));
        let (first, last, before_last) = (sample()?, sample()?, sample()?);
        let before_drops = reader.list(WHAT, usize::MAX, |reader| reader.f64(WHAT))?;
        let is_whole = count > 0 && changes < count && first.0 <= last.0 && before_last.0 <= last.0;
        reader.check(is_whole.then_some(()), WHAT)?;
        Ok(Self { count, first, last, before_last: (count > 1).then_some(before_last), before_drops, changes })
    }
}

impl<Drops: AsRef<[f64]>> Ends<Drops> {
    /// Returns the value of a function at a step.
    #[inline(always)]
    pub(super) fn value(&self, function: SeriesFunction, grid: &Grid, step: usize) -> Option<f64> {
        use SeriesFunction as F;
        match function {
            F::Newest | F::Timestamp if is_marker(self.last.1) => None,
            F::Timestamp => Some(unix_seconds(self.last.0)),
            F::First => Some(self.first.1),
            F::Count => Some(self.count as f64),
            F::Present => Some(1.0),
            F::Changes => Some(self.changes as f64),
            F::Resets => Some(self.before_drops.as_ref().len() as f64),
            F::Rate | F::Increase | F::Delta => self.difference(function, grid, step),
            F::InstantRateOfDeltas => Some(self.last.1 / seconds(self.before_last?.0, self.last.0)),
            F::InstantRate | F::InstantDelta => {
                let before = self.before_last?;
                let is_reset = function == F::InstantRate && self.last.1 < before.1;
                let difference = if is_reset { self.last.1 } else { self.last.1 - before.1 };
                let is_rate = function == F::InstantRate;
                Some(if is_rate { difference / seconds(before.0, self.last.0) } else { difference })
            }
            _ => Some(self.last.1),
        }
    }

    /// Returns the difference between both ends, extended to the whole span.
    #[inline(always)]
    fn difference(&self, function: SeriesFunction, grid: &Grid, step: usize) -> Option<f64> {
        if self.count < 2 {
            return None;
        }
        let is_counter = function != SeriesFunction::Delta;
        let mut difference = self.last.1 - self.first.1;
        if is_counter {
            difference = self.before_drops.as_ref().iter().fold(difference, |sum, value| sum + value);
        }
        let counter = is_counter.then_some((self.first.1, difference));
        Some(difference * grid.factor(function, step, (self.first.0, self.last.0), self.count, counter))
    }
}

impl Grid {
    /// Returns the [extrapolation](Grid::extrapolation), which for a rate is that to one second.
    #[inline(always)]
    pub(super) fn factor(
        &self,
        function: SeriesFunction,
        step: usize,
        ends: (i64, i64),
        count: u64,
        counter: Option<(f64, f64)>,
    ) -> f64 {
        let factor = self.extrapolation(step, ends, count, counter);
        if function == SeriesFunction::Rate { factor / (self.reach as f64 / SECOND) } else { factor }
    }

    /// Returns the factor that extends the difference between the first and the last of `count` samples to the span of
    /// a step. It is extended to an end of the span if the samples reach near to it, and by half the average distance
    /// of two samples otherwise. A `counter`, given by its first value and the difference, is never extended to a time
    /// at which it would have been below zero.
    #[inline(always)]
    pub fn extrapolation(
        &self,
        step: usize,
        (first, last): (i64, i64),
        count: u64,
        counter: Option<(f64, f64)>,
    ) -> f64 {
        let covered = seconds(first, last);
        let distance = covered / (count - 1) as f64;
        let extended = |gap: f64| if gap >= distance * GAP { distance / 2.0 } else { gap };
        let mut before = extended(seconds(self.start(step), first));
        if let Some((value, difference)) = counter.filter(|(value, difference)| *difference > 0.0 && *value >= 0.0) {
            before = before.min(covered * (value / difference));
        }
        (covered + before + extended(seconds(last, self.time(step)))) / covered
    }
}
