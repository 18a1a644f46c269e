//! Learners that stay for good, and for which no write may wait. Raft cannot tell them from learners that will vote, so
//! the node names them.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_types::ReplicaId;
use parking_lot::RwLock;

use crate::group::Group;
use crate::machine::Machine;

/// The readers of one group. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReaderSet(Arc<RwLock<BTreeSet<ReplicaId>>>);

impl ReaderSet {
    pub(crate) fn contains(&self, replica: u64) -> bool {
        self.0.read().contains(&ReplicaId(replica))
    }
}

impl<M: Machine> Group<M> {
    /// Names the readers of the group. That neither adds nor removes a learner, and is forgotten at a restart.
    pub fn set_readers(&self, readers: BTreeSet<ReplicaId>) {
        *self.network().readers.0.write() = readers;
    }

    /// True if the replica was named as a reader.
    pub fn is_reader(&self, replica: ReplicaId) -> bool {
        self.network().readers.contains(replica.0)
    }
}
