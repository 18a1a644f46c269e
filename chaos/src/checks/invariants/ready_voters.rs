//! A new replica votes only once it has nearly all entries of its group. Otherwise a change of members would lower the
//! number of complete copies.
//!
//! Source: `node/src/control/members.rs`, which waits until the replica lacks less than the writes of a second.
//!
//! Sound: the leader shows its members together with the entries that it knows each to have. If it showed them without
//! the new voter before, under the same leadership and with all inherited entries committed, then it has made the
//! change itself, and had heard of these entries. A change among the inherited entries was an earlier leader's.
//! It looks at its log twice a second, and its clock may be slow, so entries count only after [`LACKS_MAX`].
//! Entries age only while the group commits, because a change that was right may wait long for its majority.
//!
//! A catalogue with one voter is exempt. A new cluster chooses its voters without waiting for all of them, and that
//! change commits only on a majority of them, so there are never fewer complete copies than the one before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{GroupIncarnation, Invariant, Leadership, META, NodeReport};

/// Age from which on a new voter has an entry.
const LACKS_MAX: Duration = Duration::from_secs(4);
/// Longest time between two commits that counts for this age.
const STALL_MAX: Duration = Duration::from_millis(500);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct ReadyVoters {
    /// For each group, the times at which entries were first known to be committed.
    committed: BTreeMap<GroupIncarnation, Vec<(Duration, u64)>>,
    /// For each leadership, the end of the log when it was first seen. No inherited entry lies beyond it.
    inherited: BTreeMap<(GroupIncarnation, Leadership), Option<u64>>,
    /// For each group, the last leadership that was seen with its inherited entries committed, when, and its voters.
    voters: BTreeMap<GroupIncarnation, (Leadership, Duration, BTreeSet<u64>)>,
}

impl Invariant for ReadyVoters {
    const NAME: &'static str = "ready voters";

    fn see(&mut self, look: &NodeReport) -> Result<(), String> {
        for seen in look.told().filter(|seen| !seen.voters.is_empty()) {
            let (Some(reign), life) = (seen.reign(), seen.life()) else { continue };
            let committed = self.committed.entry(life).or_default();
            let is_established = seen.committed >= *self.inherited.entry((life, reign)).or_insert(seen.last);
            let now = (reign, look.at, seen.voters.keys().copied().collect());
            let before = is_established.then(|| self.voters.insert(life, now)).flatten();
            if let Some((_, at, before)) = before.filter(|(before, ..)| *before == reign) {
                let old = last_old_entry(committed, at).filter(|_| seen.group != META || before.len() > 1);
                let new = seen.voters.iter().filter(|(replica, _)| !before.contains(replica));
                if let Some((replica, has)) = new.into_iter().find(|(_, has)| **has < old) {
                    return Err(format!("r{replica} of {life} votes, and has {has:?} of {old:?} entries"));
                }
            }
            let last = committed.last().map(|(_, index)| *index);
            committed.extend(seen.committed.filter(|index| Some(*index) > last).map(|index| (look.at, index)));
        }
        Ok(())
    }
}

/// Returns the last entry that had the age [`LACKS_MAX`] at this time.
fn last_old_entry(committed: &[(Duration, u64)], at: Duration) -> Option<u64> {
    let (mut age, mut later) = (Duration::ZERO, at);
    committed.iter().rev().filter(|(known, _)| *known <= at).find_map(|(known, index)| {
        age += std::mem::replace(&mut later, *known).saturating_sub(*known).min(STALL_MAX);
        (age >= LACKS_MAX).then_some(*index)
    })
}

#[cfg(test)]
mod tests {
    use super::super::ReplicaReport;
    use super::super::made::{leader, look, see};
    use super::*;

    fn led(at: u64, term: u64, voters: &[(u64, Option<u64>)]) -> NodeReport {
        let voters = voters.iter().copied().collect();
        let shown = ReplicaReport { committed: Some(100 * at), voters, ..leader(1, term, 100 * at) };
        let at = STALL_MAX * at as u32;
        NodeReport { at, ..look(1, shown) }
    }

    #[test]
    fn who_lacks_old_entries_does_not_vote_yet() {
        let old = [(1, Some(9)), (2, None), (3, Some(9))];
        let after = |looks: &[u64], term, has| {
            let new = [(1, Some(9)), (3, None), (7, has)];
            let looks: Vec<_> = looks.iter().map(|at| led(*at, 5, &old)).chain([led(11, term, &new)]).collect();
            see::<ReadyVoters>(looks)
        };
        let steady: Vec<u64> = (1..=10).collect();
        assert_eq!(after(&steady, 5, Some(200)), Ok(()), "what is older than four seconds");
        assert!(after(&steady, 5, Some(199)).is_err() && after(&steady, 5, None).is_err());
        assert_eq!(after(&steady, 6, None), Ok(()), "a new leader has not heard of it yet");
        assert_eq!(after(&[1, 2, 10], 5, Some(199)), Ok(()), "the group has stalled");
    }

    #[test]
    fn a_new_leader_may_commit_the_change_of_an_earlier_one() {
        let old = [(1, Some(9)), (2, None), (3, Some(9))];
        let after = |committed| {
            let mut elected = led(11, 6, &old);
            elected.replicas[0].committed = Some(committed);
            let changed = led(12, 6, &[(1, Some(9)), (3, None), (7, None)]);
            see::<ReadyVoters>((1..=10).map(|at| led(at, 5, &old)).chain([elected, changed]))
        };
        assert_eq!(after(1099), Ok(()), "the change may be entry 1100");
        assert!(after(1100).is_err());
    }
}
