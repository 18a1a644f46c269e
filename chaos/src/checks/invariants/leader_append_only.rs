//! A leader's log only grows while it leads.
//!
//! Source: Raft paper, figure 3, Leader Append-Only. openraft's simulation tests leave it out, as covered by log
//! matching.
//!
//! Sound: `last` is the end of the log in memory. Only a replica that follows another leader cuts entries off, and it
//! has then given up leading in that term for good. A purge moves the log's other end. The log is never empty, because
//! every leader appends an entry when it is elected, before the next look.

use std::collections::BTreeMap;

use super::{Invariant, Leadership, NodeReport, ReplicaIdentity};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct LeaderAppendOnly {
    /// Latest reign of each replica, with the start of its process and its last entry at that time.
    logs: BTreeMap<ReplicaIdentity, (Leadership, u32, Option<u64>)>,
}

impl Invariant for LeaderAppendOnly {
    const NAME: &'static str = "leader append only";

    fn see(&mut self, look: &NodeReport) -> Result<(), String> {
        for (seen, reign) in look.told().filter_map(|seen| Some((seen, seen.reign()?))) {
            let before = self.logs.insert(seen.who(), (reign, look.start, seen.last));
            if let Some((_, _, last)) = before.filter(|(led, start, _)| (*led, *start) == (reign, look.start))
                && seen.last < last
            {
                let now = seen.last;
                return Err(format!("{} in {reign}: its last entry was {last:?}, now {now:?}", seen.who()));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::made::{follower, leader, look, see};
    use super::*;

    #[test]
    fn only_followers_cut_their_log() {
        let reign = |last| look(1, leader(1, 5, last));
        assert_eq!(see::<LeaderAppendOnly>([reign(9), reign(9), reign(12)]), Ok(()));
        assert_eq!(see::<LeaderAppendOnly>([reign(9), look(1, follower(1, 6, Some(2), 7))]), Ok(()));
        assert_eq!(see::<LeaderAppendOnly>([reign(9), look(1, leader(1, 7, 8))]), Ok(()), "it followed in between");
        assert!(see::<LeaderAppendOnly>([reign(9), reign(8)]).is_err());
    }
}
