//! Sets of data time. Pure.

use meridian_types::{TimeRange, Timestamp};

/// Ascending ranges that neither overlap nor touch.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct RangeSet(Vec<TimeRange>);

impl RangeSet {
    pub(super) fn ranges(&self) -> &[TimeRange] {
        &self.0
    }

    pub(super) fn add(&mut self, ranges: impl IntoIterator<Item = TimeRange>) {
        self.0.extend(ranges);
        self.0 = TimeRange::union(std::mem::take(&mut self.0));
    }

    /// Removes `[start, end)`, which may be empty.
    pub(super) fn remove(&mut self, start: Timestamp, end: Timestamp) {
        let first = self.0.partition_point(|range| range.end() <= start);
        let behind = self.0.partition_point(|range| range.start() < end);
        if start < end && first < behind {
            let left = [TimeRange::new(self.0[first].start(), start), TimeRange::new(end, self.0[behind - 1].end())];
            self.0.splice(first..behind, left.into_iter().flatten());
        }
    }

    pub(super) fn starting_before(&self, end: Timestamp) -> &[TimeRange] {
        &self.0[..self.0.partition_point(|range| range.start() < end)]
    }

    /// Returns the last range that is left if all time from `end` on is cut off.
    pub(super) fn last_before(&self, end: Timestamp) -> Option<TimeRange> {
        let last = self.starting_before(end).last()?;
        TimeRange::new(last.start(), last.end().min(end)).ok()
    }

    /// Fills the shortest gaps until at most `count` ranges are left.
    pub(super) fn coarsen(&mut self, count: usize) {
        let excess = self.0.len().saturating_sub(count.max(1));
        if excess > 0 {
            let gaps = self.0.windows(2).filter_map(|pair| TimeRange::new(pair[0].end(), pair[1].start()).ok());
            let mut gaps: Vec<_> = gaps.collect();
            gaps.sort_by_key(|gap| gap.end().nanos().abs_diff(gap.start().nanos()));
            self.add(gaps.into_iter().take(excess));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn at(nanos: i64) -> Timestamp {
        Timestamp::default().saturating_add(nanos)
    }

    fn instants(set: &RangeSet) -> BTreeSet<i64> {
        set.ranges().iter().flat_map(|range| range.start().nanos()..range.end().nanos()).collect()
    }

    proptest! {
        #[test]
        fn a_set_has_the_instants_of_a_plain_one(
            steps in prop::collection::vec((0_i64..40, 0_i64..9, any::<bool>()), 0..20),
        ) {
            let (mut set, mut plain) = (RangeSet::default(), BTreeSet::new());
            for (start, length, adds) in steps {
                if adds {
                    set.add(TimeRange::new(at(start), at(start + length)));
                    plain.extend(start..start + length);
                } else {
                    set.remove(at(start), at(start + length));
                    plain.retain(|instant| !(start..start + length).contains(instant));
                }
                prop_assert_eq!(&instants(&set), &plain);
                let last = set.last_before(at(start)).map(|range| range.end().nanos() - 1);
                prop_assert_eq!(last, plain.range(..start).next_back().copied());
            }
            set.coarsen(2);
            prop_assert!(set.ranges().len() <= 2 && instants(&set).is_superset(&plain));
        }
    }
}
