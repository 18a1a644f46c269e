//! Chooses the nodes that this one probes: its *neighbours*. They are those with which it shares a shard, and the
//! voters of the catalogue. These voters have all nodes as neighbours, so they know who is silent, and the time of the
//! majority. The probes of any other node depend on its shards, and not on the size of the cluster.

use std::collections::BTreeSet;

use meridian_types::{GroupId, NodeId};

use crate::peers::Peers;
use crate::service::ReplicaMap;

/// Nodes that a new one probes until it knows the voters. They tell it if it has been removed meanwhile.
const FIRST_NODES: usize = 5;

/// Returns the neighbours of this node, or `None` if all nodes are.
pub(crate) fn of(peers: &Peers, replicas: &ReplicaMap) -> Option<BTreeSet<NodeId>> {
    let mut nodes = peers.expected_peers.lock().clone()?;
    let voters = replicas.get(&GroupId::META)?.voters();
    if voters.contains(&peers.node()) {
        return None;
    }
    if voters.is_empty() {
        nodes.extend(peers.others().into_iter().take(FIRST_NODES));
    }
    // The groups know their voters even if this node's catalogue is behind.
    nodes.extend(replicas.values().flat_map(|replica| replica.voters()));
    Some(nodes)
}
