//! The staleness of one replica. It notes the time, and *then* asks the leader for a confirmed read index. Once it has
//! applied that index, it has every write that was acknowledged before that time.
//!
//! All times are this machine's own, counted since boot. Nothing here is stored, so a restart forgets them.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_types::LogIndex;

/// Time for which read indexes are fetched after a read with a staleness bound.
const WANTED_FOR: Duration = Duration::from_mins(10);
/// Most read indexes that a replica keeps while it lags.
const READ_INDEXES_MAX: usize = 64;

/// The read indexes of one replica, and its need for more.
#[derive(Debug, Default)]
pub(crate) struct Freshness {
    /// Read indexes by the time at which they were asked for. Under steady load a replica may never have reached the
    /// newest one, so earlier ones stay until a later one is reached.
    read_indexes: BTreeMap<Duration, LogIndex>,
    wanted_until: Duration,
    /// True if the next read index must not wait for the next round.
    is_urgent: bool,
    /// Time of the last request that got no read index.
    failed_at: Option<Duration>,
}

impl Freshness {
    /// Returns the staleness of a replica that has applied the entry `reached`, if it is known.
    pub(crate) fn staleness(&self, reached: Option<LogIndex>, now: Duration) -> Option<Duration> {
        self.complete_until(reached).map(|asked_at| now.saturating_sub(asked_at))
    }

    /// Records a read. Returns true if it is the first for a long time, so that a read index is needed at once.
    pub(crate) fn note_read(&mut self, now: Duration) -> bool {
        let is_first = now >= self.wanted_until;
        self.wanted_until = now + WANTED_FOR;
        if is_first {
            self.is_urgent = true;
            self.failed_at = None;
        }
        is_first
    }

    /// Records a refused read. Returns true if the last request for a read index is to be repeated at once.
    pub(crate) fn note_refusal(&mut self) -> bool {
        self.is_urgent |= self.has_failed();
        self.is_urgent
    }

    /// True if the latest request that has ended got no read index.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed_at > self.read_indexes.keys().next_back().copied()
    }

    /// Returns true if a read index is to be asked for now. Between two rounds, only urgent ones are.
    pub(crate) fn take_due(&mut self, now: Duration, is_round: bool) -> bool {
        std::mem::take(&mut self.is_urgent) || is_round && now < self.wanted_until
    }

    /// Records the outcome of a request for a read index. Outcomes may come in any order.
    pub(crate) fn note_reply(&mut self, asked_at: Duration, index: Option<LogIndex>, reached: Option<LogIndex>) {
        let Some(index) = index else {
            self.failed_at = self.failed_at.max(Some(asked_at));
            return;
        };
        if self.read_indexes.len() >= READ_INDEXES_MAX {
            // Keeps the oldest two, which are the one in use and the next to be reached, and half of the others.
            let mut keeps = [true].into_iter().chain([true, false].into_iter().cycle());
            self.read_indexes.retain(|_, _| keeps.next() == Some(true));
        }
        self.read_indexes.insert(asked_at, index);
        if let Some(newest) = self.complete_until(reached) {
            self.read_indexes.retain(|asked_at, _| *asked_at >= newest);
        }
    }

    /// Returns the time before which all acknowledged writes are applied.
    fn complete_until(&self, reached: Option<LogIndex>) -> Option<Duration> {
        self.read_indexes.iter().rfind(|(_, index)| Some(**index) <= reached).map(|(asked_at, _)| *asked_at)
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;

    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Returns the worst staleness of a replica that lags by `lag` seconds, while one entry is written each second.
    fn worst_staleness(lag: u64) -> Duration {
        let mut freshness = Freshness::default();
        let mut worst = Duration::ZERO;
        for second in 0..2_000_u64 {
            let reached = second.checked_sub(lag).map(LogIndex);
            freshness.note_reply(at(second), Some(LogIndex(second)), reached);
            assert!(freshness.read_indexes.len() <= READ_INDEXES_MAX);
            let staleness = freshness.staleness(reached, at(second));
            assert_eq!(staleness.is_some(), second >= lag);
            worst = worst.max(staleness.unwrap_or_default());
        }
        worst
    }

    #[test]
    fn a_replica_that_never_has_the_newest_index_is_as_stale_as_it_lags() {
        assert_eq!([0, 3, 60].map(worst_staleness), [0, 3, 60].map(at));
        assert!(worst_staleness(200) <= at(400));
    }

    #[test]
    fn staleness_is_never_too_low() {
        for seed in 0..50 {
            let rng = Rng::from_seed(seed);
            let mut freshness = Freshness::default();
            let mut reached = 0;
            // Entry n is acknowledged at second n. Replies are late, lost and out of order.
            for now in 10..300 {
                let asked_at = now - rng.below(10);
                let index = (rng.below(4) > 0).then(|| LogIndex(asked_at + rng.below(now - asked_at + 1)));
                reached = now.min(reached + rng.below(2 + seed % 3));
                freshness.note_reply(at(asked_at), index, Some(LogIndex(reached)));
                let staleness = freshness.staleness(Some(LogIndex(reached)), at(now));
                assert!(staleness.is_none_or(|told| told >= at(now - reached)), "seed {seed}, second {now}");
            }
        }
    }

    #[test]
    fn read_indexes_are_fetched_only_for_ten_minutes_after_a_read() {
        let mut freshness = Freshness::default();
        assert!(!freshness.take_due(at(0), true));
        assert!(freshness.note_read(at(1)) && freshness.take_due(at(1), false));
        assert!(!freshness.note_read(at(2)) && !freshness.take_due(at(2), false));
        assert!(freshness.take_due(at(601), true) && !freshness.take_due(at(602), true));
    }

    #[test]
    fn a_refusal_hurries_only_after_a_failure() {
        let mut freshness = Freshness::default();
        freshness.note_reply(at(2), Some(LogIndex(7)), None);
        freshness.note_reply(at(1), None, None);
        assert!(!freshness.note_refusal(), "a later request has succeeded");
        freshness.note_reply(at(3), None, None);
        assert!(freshness.note_refusal() && freshness.take_due(at(3), false));
    }
}
