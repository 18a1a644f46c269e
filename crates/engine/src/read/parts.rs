//! Splits the time of a series into parts that are read one after the other. A series may have more rows than fit in
//! memory, and its reader can pause between two parts.
//!
//! The parts cover the whole range and never overlap.

use meridian_types::{TimeRange, Timestamp};

/// Length of the first part, at least, if the newest rows are enough. Rows are seldom closer to each other, except in
/// tests.
const NEWEST_NANOS: i64 = if cfg!(test) { 2 } else { 1_000_000_000 };
/// Each further part reaches this many times as far back.
const NEWEST_GROWTH: i64 = 8;

/// Some rows of a series, between a first and a last time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) rows: u64,
}

impl Extent {
    /// Estimates how many of the rows are inside `range`, as if they were spread evenly.
    pub(crate) fn rows_inside(&self, range: TimeRange) -> u64 {
        let (first, end) = (i128::from(self.first), i128::from(self.last) + 1);
        let inside = end.min(range.end().nanos().into()) - first.max(range.start().nanos().into());
        (i128::from(self.rows) * inside.max(0) / (end - first)) as u64
    }
}

/// Splits `range` into parts of at most about `rows_max` rows. `extents` are the rows that the series has.
pub(crate) fn split(range: TimeRange, mut extents: Vec<Extent>, rows_max: u64) -> Vec<TimeRange> {
    if extents.iter().map(|extent| extent.rows).sum::<u64>() <= rows_max {
        return vec![range];
    }
    extents.sort_unstable_by_key(|extent| extent.first);
    let (mut boundaries, mut rows) = (Vec::new(), 0);
    for Extent { first, last, rows: more } in extents {
        if rows + more > rows_max {
            boundaries.push(first);
            rows = 0;
        }
        rows += more;
        let pieces = i128::from(more.div_ceil(rows_max.max(1)));
        let length = i128::from(last) - i128::from(first);
        // The result fits, because it is between the two times.
        boundaries.extend((1..pieces).map(|piece| (i128::from(first) + length * piece / pieces) as i64));
    }
    boundaries.sort_unstable();
    let mut start = range.start();
    let ends = boundaries.into_iter().map(timestamp).chain([range.end()]);
    ends.filter_map(|end| {
        let part = TimeRange::new(start, end.min(range.end())).ok()?;
        start = part.end();
        Some(part)
    })
    .collect()
}

/// Splits `range` like [`split`], and returns the newest part first. For answers that mostly need no more than the last
/// `rows` rows: the first parts are small, and each reaches further back than all before it.
pub(crate) fn split_newest_first(range: TimeRange, extents: Vec<Extent>, rows_max: u64, rows: u64) -> Vec<TimeRange> {
    let newest = extents.iter().max_by_key(|extent| extent.last).copied();
    let mut parts = split(range, extents, rows_max);
    parts.reverse();
    let (Some(newest), Some(whole)) = (newest, parts.first().copied()) else { return parts };
    let (mut small, mut end) = (Vec::new(), whole.end());
    for length in growing_lengths(newest, rows) {
        let start = whole.end().saturating_add(-length);
        if start <= whole.start() {
            break;
        }
        small.extend(TimeRange::new(start, end));
        end = start;
    }
    small.extend(TimeRange::new(whole.start(), end));
    parts.splice(..1, small);
    parts
}

/// Like [`split_newest_first`], for answers that mostly need no more than the first `rows` rows.
pub(crate) fn split_oldest_first(range: TimeRange, extents: Vec<Extent>, rows_max: u64, rows: u64) -> Vec<TimeRange> {
    let inside = extents.iter().filter(|extent| extent.last >= range.start().nanos());
    let oldest = inside.min_by_key(|extent| extent.first).copied();
    let mut parts = split(range, extents, rows_max);
    let (Some(oldest), Some(whole)) = (oldest, parts.first().copied()) else { return parts };
    let ends = growing_lengths(oldest, rows).map(|length| whole.start().saturating_add(length));
    let ends = ends.take_while(|end| *end < whole.end()).chain([whole.end()]);
    let mut start = whole.start();
    parts.splice(..1, ends.filter_map(|end| TimeRange::new(std::mem::replace(&mut start, end), end).ok()));
    parts
}

/// Returns the time that so many rows of an extent take, and then ever greater multiples of it.
fn growing_lengths(extent: Extent, rows: u64) -> impl Iterator<Item = i64> {
    let between =
        extent.last.saturating_sub(extent.first) / extent.rows.saturating_sub(1).clamp(1, 1 << 62).cast_signed();
    let length = between.saturating_mul(i64::try_from(rows).unwrap_or(i64::MAX).max(1)).max(NEWEST_NANOS);
    std::iter::successors(Some(length), |length| length.checked_mul(NEWEST_GROWTH))
}

/// Makes a timestamp of the time of a row, or of the time right after one.
pub(crate) fn timestamp(nanos: i64) -> Timestamp {
    Timestamp::default().saturating_add(nanos)
}

/// Returns the part of `range` in which the series has rows, or `None` if there is none.
pub(crate) fn occupied_range(range: TimeRange, extents: &[Extent]) -> Option<TimeRange> {
    let first = extents.iter().map(|extent| extent.first).min()?;
    let last = extents.iter().map(|extent| extent.last).max()?;
    TimeRange::new(range.start().max(timestamp(first)), range.end().min(timestamp(last.saturating_add(1)))).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn extents() -> impl Strategy<Value = Vec<Extent>> {
        let time = prop_oneof![
            -50_i64..50,
            Just(Timestamp::MIN.nanos()),
            Just(Timestamp::END.nanos() - 1),
            1_797_000_000_000_000_000_i64..1_797_900_000_000_000_000,
        ];
        let extent = (time.clone(), time, prop_oneof![1_u64..9, 1_000_u64..9_000]);
        let extent = extent.prop_map(|(a, b, rows)| Extent { first: a.min(b), last: a.max(b), rows });
        prop::collection::vec(extent, 0..9)
    }

    proptest! {
        #[test]
        fn parts_cover_the_range_once(extents in extents(), rows_max in 1_u64..2_000, rows in 0_u64..99) {
            for range in [Some(TimeRange::ALL), occupied_range(TimeRange::ALL, &extents)].into_iter().flatten() {
                let forwards = split(range, extents.clone(), rows_max);
                let mut backwards = split_newest_first(range, extents.clone(), rows_max, rows);
                backwards.reverse();
                for parts in [forwards, backwards, split_oldest_first(range, extents.clone(), rows_max, rows)] {
                    prop_assert_eq!((parts[0].start(), parts[parts.len() - 1].end()), (range.start(), range.end()));
                    prop_assert!(parts.windows(2).all(|two| two[0].end() == two[1].start()), "{:?}", parts);
                }
            }
        }
    }

    #[test]
    fn rows_inside_a_range_follow_its_length() {
        let range = |start, end| TimeRange::new(timestamp(start), timestamp(end)).expect("not empty");
        let extent = Extent { first: 100, last: 199, rows: 50 };
        let inside = [TimeRange::ALL, range(0, 150), range(190, 500), range(120, 121), range(0, 100), range(200, 300)];
        assert_eq!(inside.map(|range| extent.rows_inside(range)), [50, 25, 5, 0, 0, 0]);
        let one = Extent { first: 7, last: 7, rows: 1 };
        assert_eq!((one.rows_inside(range(7, 8)), one.rows_inside(range(8, 9))), (1, 0));
    }

    #[test]
    fn long_series_come_in_parts_and_short_ones_whole() {
        let second = 1_000_000_000;
        let day =
            |day: i64| Extent { first: day * 86_400 * second, last: ((day + 1) * 86_400 - 1) * second, rows: 86_400 };
        let all = split(TimeRange::ALL, (0..30).map(day).collect(), 43_200);
        assert_eq!(all.len(), 61, "two for each day, and what comes before the first");
        assert_eq!(split(TimeRange::ALL, (0..30).map(day).collect(), 30 * 86_400), [TimeRange::ALL]);
        let newest =
            split_newest_first(occupied_range(TimeRange::ALL, &[day(0)]).expect("rows"), vec![day(0)], 1 << 20, 5);
        let length = |part: TimeRange| part.end().nanos() - part.start().nanos();
        assert_eq!(
            (length(newest[0]), newest.len()),
            (5 * second, 6),
            "5, 40, 320, 2,560, 20,480 seconds and the rest"
        );
    }
}
