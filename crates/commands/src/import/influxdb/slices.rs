//! Cuts a time range into consecutive slices of about equal size, by the density of the slice before. Pure. A gap
//! without rows becomes a part of the slice that follows it. Times are plain nanoseconds, because InfluxDB has some
//! that a `Timestamp` cannot hold.

use std::ops::Range;

/// Field values that a slice should have. An interruption loses the work on one slice.
pub(super) const SLICE_VALUES: u64 = 4_000_000;
/// All times of InfluxDB.
pub(super) const ALL_TIMES: Range<i64> = i64::MIN + 2..i64::MAX;

pub(super) const MINUTE_NANOS: i64 = 60_000_000_000;
const WEEK_NANOS: i64 = 7 * 24 * 60 * MINUTE_NANOS;
/// InfluxDB opens each series in each shard of a query at once, and a shard usually holds a week.
const WIDTH_NANOS_MAX: i64 = 4 * WEEK_NANOS;
const GROWTH_MAX: f64 = 8.0;
/// Age beyond which few databases have many rows.
const HISTORY_NANOS: i64 = 16 * 52 * WEEK_NANOS;

/// Position in a range that is walked in slices.
#[derive(Debug)]
pub(super) struct TimeSlicer {
    /// The part that is not done.
    pub(super) rest: Range<i64>,
    /// Time from which the width of the next slice counts. `None` if a gap may come first.
    anchor: Option<i64>,
    width_nanos: i64,
    /// Keeps the width from returning at once to one at which a query has failed.
    ceiling_nanos: i64,
}

impl TimeSlicer {
    pub(super) fn new(range: Range<i64>) -> Self {
        Self { rest: range, anchor: None, width_nanos: MINUTE_NANOS, ceiling_nanos: WIDTH_NANOS_MAX }
    }

    /// True if the caller should look for the next row, and call [`Self::extend_to`] with its time.
    pub(super) fn is_at_gap(&self) -> bool {
        self.anchor.is_none()
    }

    /// Adds everything before `time` to the next slice.
    pub(super) fn extend_to(&mut self, time: i64) {
        self.anchor = Some(time);
    }

    /// Leaves out everything before `time`.
    pub(super) fn skip_to(&mut self, time: i64) {
        self.rest.start = self.rest.start.max(time);
    }

    pub(super) fn slice(&self) -> Range<i64> {
        let anchor = self.anchor.unwrap_or(i64::MIN).max(self.rest.start);
        self.rest.start..anchor.saturating_add(self.width_nanos).min(self.rest.end)
    }

    /// Moves past the slice, which had so many values.
    pub(super) fn advance(&mut self, values: u64) {
        self.rest.start = self.slice().end;
        self.anchor = (values > 0).then_some(self.rest.start);
        if values > 0 {
            self.ceiling_nanos = (self.ceiling_nanos + self.ceiling_nanos / 4 + 1).min(WIDTH_NANOS_MAX);
            let fitting = self.width_nanos as f64 * GROWTH_MAX.min(SLICE_VALUES as f64 / values as f64);
            self.width_nanos = (fitting as i64).max(MINUTE_NANOS).min(self.ceiling_nanos);
        }
    }

    /// Shortens the slice after a query for it has failed. Returns false if it cannot be shorter.
    pub(super) fn narrow(&mut self) -> bool {
        let was_wider = self.width_nanos > 1;
        self.width_nanos = (self.width_nanos / 4).max(1);
        self.ceiling_nanos = self.width_nanos;
        self.anchor = None;
        was_wider
    }
}

/// Returns the beginning of `range` in which to look for its first row. Windows shrink towards the present, so that
/// two dozen cover all times, and none opens more than a quarter of the shards of a database that is in use.
pub(super) fn search_window(range: &Range<i64>, now: i64) -> Range<i64> {
    let end = match now.saturating_sub(range.start) {
        ..=WEEK_NANOS => range.end,
        age if age > HISTORY_NANOS => now - HISTORY_NANOS,
        age => range.start + (age / 4).max(WEEK_NANOS),
    };
    range.start..end.min(range.end)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the number of slices for rows at these times, if a query for more than `rows_max` fails.
    fn walk(times: &BTreeSet<i64>, rows_max: usize) -> usize {
        let mut slicer = TimeSlicer::new(ALL_TIMES);
        let mut seen = Vec::<i64>::new();
        let mut slices = 0;
        while !slicer.rest.is_empty() {
            if slicer.is_at_gap() {
                slicer.extend_to(*times.range(slicer.rest.clone()).next().unwrap_or(&i64::MAX));
            }
            let rows = times.range(slicer.slice());
            slices += 1;
            match rows.clone().count() {
                count if count > rows_max => assert!(slicer.narrow()),
                count => {
                    seen.extend(rows);
                    slicer.advance(count as u64);
                }
            }
        }
        assert!(seen.iter().eq(times));
        slices
    }

    proptest::proptest! {
        #[test]
        fn gaps_cost_one_slice_each(times in proptest::collection::btree_set(ALL_TIMES, 0..20)) {
            assert!(walk(&times, usize::MAX) <= 2 * times.len() + 1);
        }
    }

    #[test]
    fn slices_adapt_to_a_limit_of_the_source() {
        let times = (0..10_000).chain([ALL_TIMES.start, ALL_TIMES.end - 1]).collect();
        assert!(walk(&times, 100) < 300);
    }

    #[test]
    fn two_dozen_windows_cover_all_times() {
        let mut rest = ALL_TIMES;
        for _ in 0..24 {
            rest.start = search_window(&rest, 1_800_000_000_000_000_000).end;
        }
        assert!(rest.is_empty());
    }
}
