//! The applied index of a replica never goes back while its process runs.
//!
//! Source: openraft's simulation tests, `monotonic` (MonotonicAppliedIndex).
//!
//! Sound: openraft only raises this index, by applying entries and by snapshots beyond it. A replica that rebuilds its
//! files runs again once it has applied all that it knew to be committed, and a new one in its place has another id. A
//! restart begins at the index that files and log know to be committed, which may be lower. `applied_in_log` checks the
//! entries that must then still be there.

use std::collections::BTreeMap;

use super::{Invariant, NodeReport, ReplicaIdentity};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct AppliedOrder {
    /// Start of the process at which each replica was last seen, and its applied index then.
    applied: BTreeMap<ReplicaIdentity, (u32, Option<u64>)>,
}

impl Invariant for AppliedOrder {
    const NAME: &'static str = "applied order";

    fn see(&mut self, look: &NodeReport) -> Result<(), String> {
        for seen in look.told() {
            let before = self.applied.insert(seen.who(), (look.start, seen.applied));
            if let Some((_, applied)) = before.filter(|(start, _)| *start == look.start)
                && seen.applied < applied
            {
                return Err(format!("{} had applied {applied:?}, now {:?}", seen.who(), seen.applied));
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
    fn applied_rises_within_a_process() {
        let applied = |applied| ReplicaReport { applied, ..follower(1, 5, None, 9) };
        let looks = |then: ReplicaReport, start| [look(1, applied(Some(7))), look(start, then)];
        assert_eq!(see::<AppliedOrder>(looks(applied(Some(7)), 1)), Ok(()));
        assert_eq!(see::<AppliedOrder>(looks(applied(Some(3)), 2)), Ok(()), "it is replayed");
        assert_eq!(
            see::<AppliedOrder>(looks(ReplicaReport { role: Role::Other, ..applied(None) }, 1)),
            Ok(()),
            "it is damaged"
        );
        assert!(see::<AppliedOrder>(looks(applied(Some(3)), 1)).is_err());
        assert!(see::<AppliedOrder>(looks(applied(None), 1)).is_err());
    }
}
