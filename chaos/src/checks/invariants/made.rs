//! Makes looks for tests: replicas of one group, each on the node with its number.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Invariant, NodeReport, ReplicaReport, Role};

/// A leader with a log up to `last`.
pub(super) fn leader(replica: u64, term: u64, last: u64) -> ReplicaReport {
    ReplicaReport { role: Role::Leader, ..follower(replica, term, Some(replica), last) }
}

/// A follower with a log up to `last`.
pub(super) fn follower(replica: u64, term: u64, leader: Option<u64>, last: u64) -> ReplicaReport {
    ReplicaReport {
        group: 1,
        incarnation: 1,
        replica,
        node: replica as u32,
        role: Role::Follower,
        term,
        leader,
        last: Some(last),
        committed: None,
        applied: None,
        checksum: None,
        voters: BTreeMap::new(),
    }
}

/// A replica that its process has not shown yet.
pub(super) fn blank(replica: u64) -> ReplicaReport {
    ReplicaReport { role: Role::Learner, last: None, ..follower(replica, 0, None, 0) }
}

/// Makes a look at one replica.
pub(super) fn look(start: u32, replica: ReplicaReport) -> NodeReport {
    NodeReport { at: Duration::ZERO, node: replica.node, start, replicas: vec![replica] }
}

/// Checks all looks in order, and returns the result of the last one. None before it may break the invariant.
pub(super) fn see<I: Invariant + Default>(looks: impl IntoIterator<Item = NodeReport>) -> Result<(), String> {
    let mut invariant = I::default();
    let mut looks = looks.into_iter().peekable();
    while let Some(look) = looks.next() {
        let held = invariant.see(&look);
        if looks.peek().is_none() {
            return held;
        }
        assert_eq!(held, Ok(()), "broken too early");
    }
    Ok(())
}
