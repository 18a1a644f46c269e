//! On a leader, committed entries are in its log. Once it has committed an entry of its own, its committed index never
//! goes back.
//!
//! Source: openraft's simulation tests, `state_ordering` (`committed <= last`) and `monotonic` (MonotonicCommitIndex,
//! after Vanlightly's TLA+ spec). Those tests check both for every node, since they read openraft's local index. Ours
//! is the cluster's index, which on a follower may be beyond the log, and goes back when a new leader knows less.
//!
//! Sound: a leader has either counted a committed index itself, among entries of its log, or heard it from an earlier
//! reign, so that the entries are in its log by leader completeness. An index that it has heard may be replaced by that
//! of another earlier leader, or forgotten. An index that it has counted belongs to its own reign, and only a higher
//! one replaces it. It has certainly counted an index that is not before the end of its log when it was first seen to
//! lead, because that end is not before the first entry of its reign.

use std::collections::BTreeMap;

use super::{Invariant, Leadership, NodeReport, ReplicaIdentity, ReplicaReport};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct LeaderCommits {
    reigns: BTreeMap<ReplicaIdentity, LatestLeadership>,
}

/// A replica's latest reign.
#[derive(Debug)]
struct LatestLeadership {
    reign: Leadership,
    start: u32,
    /// End of its log when it was first seen to lead.
    from: Option<u64>,
    /// Highest index that it has committed itself.
    committed: Option<u64>,
}

impl LatestLeadership {
    fn step(&mut self, seen: &ReplicaReport) -> Result<(), String> {
        let (now, before) = (seen.committed, self.committed);
        if now > seen.last {
            return Err(format!(
                "{}, {}: {now:?} is committed beyond its log, {:?}",
                seen.who(),
                self.reign,
                seen.last
            ));
        }
        if now < before {
            return Err(format!("{}, {}: {before:?} was committed, now {now:?}", seen.who(), self.reign));
        }
        if now >= self.from {
            self.committed = now;
        }
        Ok(())
    }
}

impl Invariant for LeaderCommits {
    const NAME: &'static str = "leader commits";

    fn see(&mut self, look: &NodeReport) -> Result<(), String> {
        for (seen, reign) in look.told().filter_map(|seen| Some((seen, seen.reign()?))) {
            let new = || LatestLeadership { reign, start: look.start, from: seen.last, committed: None };
            let own = self.reigns.entry(seen.who()).or_insert_with(new);
            if (own.reign, own.start) != (reign, look.start) {
                *own = new();
            }
            own.step(seen)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::made::{follower, leader, look, see};
    use super::*;

    fn holds(looks: &[(u64, Option<u64>)]) -> bool {
        let seen = |(last, committed): &(u64, _)| ReplicaReport { committed: *committed, ..leader(1, 5, *last) };
        see::<LeaderCommits>(looks.iter().map(|at| look(1, seen(at)))).is_ok()
    }

    #[test]
    fn what_it_counted_stays() {
        assert!(holds(&[(9, None), (12, Some(9)), (12, Some(12))]));
        assert!(!holds(&[(9, None), (12, Some(10)), (12, Some(9))]));
        assert!(!holds(&[(9, None), (12, Some(10)), (12, None)]));
        assert!(!holds(&[(9, Some(10))]), "nobody commits what is not there");
    }

    #[test]
    fn what_it_heard_may_be_forgotten() {
        assert!(holds(&[(9, Some(8)), (9, Some(5)), (9, None), (9, Some(9))]));
        let follows = ReplicaReport { committed: Some(12), ..follower(1, 6, Some(2), 9) };
        assert_eq!(
            see::<LeaderCommits>([look(1, leader(1, 5, 9)), look(1, follows)]),
            Ok(()),
            "told, and not there yet"
        );
    }
}
