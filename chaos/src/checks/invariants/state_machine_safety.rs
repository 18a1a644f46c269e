//! Equal entries give equal content, on every replica and after every restart: each checksum entry has one hash.
//!
//! Source: Raft paper, figure 3, State Machine Safety; openraft's simulation tests, `state_machine_safety`; replica
//! convergence, I4 of our own list.
//!
//! Sound: the content is hashed only once the entry is committed and applied. Each index in a group's incarnation has
//! one committed entry, and the content as of it depends only on the entries up to there. Whether entries came in a
//! snapshot, were replayed or were compacted does not matter. Data that the disk has damaged fails its checksum while
//! it is hashed, and then the replica leaves service instead.

use std::collections::BTreeMap;

use super::{GroupIncarnation, Invariant, NodeReport, ReplicaIdentity};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct StateMachineSafety {
    /// Hash of the content as of an entry, and the replica that reported it first.
    hashes: BTreeMap<(GroupIncarnation, u64), (u64, ReplicaIdentity)>,
}

impl Invariant for StateMachineSafety {
    const NAME: &'static str = "state machine safety";

    fn see(&mut self, look: &NodeReport) -> Result<(), String> {
        for (seen, (index, hash)) in look.told().filter_map(|seen| Some((seen, seen.checksum?))) {
            let (known, first) = *self.hashes.entry((seen.life(), index)).or_insert((hash, seen.who()));
            if known != hash {
                let who = seen.who();
                return Err(format!("as of entry {index} {first} has the hash {known:016x}, {who} has {hash:016x}"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::made::{follower, look, see};
    use super::super::{ReplicaReport, Role};
    use super::*;

    #[test]
    fn one_entry_one_hash() {
        let hashed =
            |replica, index, hash| ReplicaReport { checksum: Some((index, hash)), ..follower(replica, 5, None, 9) };
        let first = || look(1, hashed(1, 7, 0xa));
        assert_eq!(
            see::<StateMachineSafety>([first(), look(1, hashed(2, 8, 0xb)), look(2, hashed(1, 7, 0xa))]),
            Ok(())
        );
        let lives =
            [ReplicaReport { group: 2, ..hashed(2, 7, 0xb) }, ReplicaReport { incarnation: 2, ..hashed(2, 7, 0xb) }];
        assert_eq!(see::<StateMachineSafety>([first()].into_iter().chain(lives.map(|seen| look(1, seen)))), Ok(()));
        let damaged = ReplicaReport { role: Role::Other, ..hashed(2, 7, 0xb) };
        assert_eq!(see::<StateMachineSafety>([first(), look(1, damaged)]), Ok(()));
        assert!(see::<StateMachineSafety>([first(), look(1, hashed(2, 7, 0xb))]).is_err());
        assert!(
            see::<StateMachineSafety>([first(), look(2, hashed(1, 7, 0xb))]).is_err(),
            "replayed to something else"
        );
    }
}
