//! Births of the sessions that a request table has evicted. An unknown session with such a birth may have been there
//! before, so it is refused. Replicated state. Pure.
//!
//! One floor would do if all clocks were right. But a session from a clock that is a year ahead would raise it by a
//! year, and so have every other session refused. So the latest births are kept as ranges above the floor.

use meridian_types::Timestamp;
use meridian_types::limits::SESSION_AHEAD_NANOS_MAX;

/// Most ranges. The earliest one becomes the floor when there are more. They are over a minute apart, so a clock must
/// be wrong for over an hour before the floor follows it.
const RANGES_MAX: usize = 64;

/// A set of times that includes the birth of every evicted session.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct ForgottenBirths {
    /// This time and all earlier ones.
    pub(crate) floor: Option<Timestamp>,
    /// First and last time of further ranges, in ascending order. Empty by the rules before 0.4.
    pub(crate) ranges: Vec<(Timestamp, Timestamp)>,
}

impl ForgottenBirths {
    pub(super) fn contains(&self, birth: Timestamp) -> bool {
        Some(birth) <= self.floor || self.ranges.iter().any(|(first, last)| (*first..=*last).contains(&birth))
    }

    /// Adds a birth by the rules before 0.4.
    pub(super) fn raise_floor(&mut self, birth: Timestamp) {
        self.floor = self.floor.max(Some(birth));
    }

    /// Adds a birth, and joins it with the ranges that are near.
    pub(super) fn insert(&mut self, birth: Timestamp) {
        if self.contains(birth) {
            return;
        }
        let from = self.ranges.partition_point(|(_, last)| last.saturating_add(SESSION_AHEAD_NANOS_MAX) < birth);
        let to = self.ranges.partition_point(|(first, _)| first.saturating_add(-SESSION_AHEAD_NANOS_MAX) <= birth);
        let joined = self.ranges.drain(from..to).fold((birth, birth), |all, one| (all.0.min(one.0), all.1.max(one.1)));
        self.ranges.insert(from, joined);
        if self.ranges.len() > RANGES_MAX {
            let (_, last) = self.ranges.remove(0);
            self.raise_floor(last);
        }
    }

    /// True if the ranges are ordered and few enough, as the other methods expect.
    pub(super) fn is_sound(&self) -> bool {
        let times = self.ranges.iter().flat_map(|(first, last)| [first, last]);
        self.ranges.len() <= RANGES_MAX && times.is_sorted()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn second(second: i64) -> Timestamp {
        Timestamp::new(second * 1_000_000_000).unwrap()
    }

    #[test]
    fn a_session_from_the_future_does_not_expire_those_of_the_present() {
        let mut forgotten = ForgottenBirths::default();
        forgotten.insert(second(31_536_000));
        for minutes in 0..1_000 {
            let now = second(minutes * 90);
            assert!(!forgotten.contains(now));
            forgotten.insert(now);
        }
        assert!(forgotten.contains(second(31_536_000)) && forgotten.contains(second(45)));
    }

    proptest! {
        #[test]
        fn no_birth_is_ever_lost(births in proptest::collection::vec(0_i64..20_000, 0..300)) {
            let mut forgotten = ForgottenBirths::default();
            births.iter().for_each(|birth| forgotten.insert(second(*birth)));
            prop_assert!(forgotten.is_sound() && births.iter().all(|birth| forgotten.contains(second(*birth))));
        }
    }
}
