//! Shortages of memory on this node and on its peers. A follower must apply all that its leader admits, so each answer
//! to a heartbeat or a probe tells of a shortage. A node that reports none counts as having enough.

use std::collections::BTreeMap;

use meridian_types::{NodeId, ReplicaId};
use parking_lot::RwLock;
use tonic::metadata::MetadataMap;

use crate::group::Group;
use crate::machine::Machine;
use crate::peers::number_in;

/// Metadata keys for the shortage of the node that answers.
const USED_KEY: &str = "meridian-memory-used";
const LIMIT_KEY: &str = "meridian-memory-limit";

/// Memory of a node that is near its limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryShortage {
    /// Bytes in use.
    pub used_bytes: u64,
    /// Bytes that the node may use.
    pub limit_bytes: u64,
}

/// Last known shortage of each node that has one.
#[derive(Debug, Default)]
pub(crate) struct MemoryShortages(RwLock<BTreeMap<NodeId, MemoryShortage>>);

impl MemoryShortages {
    /// Writes the shortage of this node into an answer.
    pub(crate) fn tell(&self, own: NodeId, answer: &mut MetadataMap) {
        if let Some(shortage) = self.0.read().get(&own) {
            answer.insert(USED_KEY, shortage.used_bytes.into());
            answer.insert(LIMIT_KEY, shortage.limit_bytes.into());
        }
    }

    /// Reads the shortage of a node from its answer.
    pub(crate) fn learn(&self, of: NodeId, answer: &MetadataMap) {
        let told = number_in(answer, USED_KEY).zip(number_in(answer, LIMIT_KEY));
        self.set(of, told.map(|(used_bytes, limit_bytes)| MemoryShortage { used_bytes, limit_bytes }));
    }

    fn set(&self, node: NodeId, shortage: Option<MemoryShortage>) {
        match shortage {
            Some(shortage) => self.0.write().insert(node, shortage),
            None => self.0.write().remove(&node),
        };
    }
}

impl<M: Machine> Group<M> {
    /// Sets the shortage of this node, for all its groups. Its peers then learn it.
    pub fn set_memory_shortage(&self, shortage: Option<MemoryShortage>) {
        self.peers().memory.set(self.peers().node(), shortage);
    }

    /// Returns a node that has a replica of this group and is short of memory. Readers are left out, and so is a
    /// node that does not answer.
    pub fn memory_shortage(&self) -> Option<(NodeId, MemoryShortage)> {
        let shortages = self.peers().memory.0.read().clone();
        shortages.into_iter().find(|(node, _)| {
            self.effective()
                .membership()
                .nodes()
                .any(|(id, member)| member.node == *node && !self.is_reader(ReplicaId(*id)))
                && !self.peers().reachable().contains(&(*node, false))
        })
    }
}
