//! Finds the nodes with which this one shares shards by the catalogue. Raft probes these, and few others.

use std::collections::BTreeSet;

use meridian_meta::{Catalogue, Shard};
use meridian_types::{ClusterVersion, NodeId};

/// Returns the nodes that have a replica of a shard of `own`, or are about to. Returns `None` if all nodes must be
/// probed: before 0.5, the voters of the catalogue may not pass on the time of the majority. The empty catalogue of
/// a node that has just joined has the oldest version, which says nothing.
pub(super) fn expected(catalogue: &Catalogue, own: NodeId) -> Option<BTreeSet<NodeId>> {
    if catalogue.is_formed() && catalogue.cluster_version() < ClusterVersion::V0_5 {
        return None;
    }
    let recovered = catalogue.recoveries().values().flat_map(|recovery| &recovery.next);
    let shards = catalogue.shards().values().chain(recovered).map(|shard| nodes_of(catalogue, shard));
    Some(shards.filter(|nodes| nodes.clone().any(|node| node == own)).flatten().collect())
}

fn nodes_of<'a>(catalogue: &'a Catalogue, shard: &'a Shard) -> impl Iterator<Item = NodeId> + Clone + 'a {
    let arriving = catalogue.move_of(shard.id).and_then(|moving| moving.to.as_ref());
    let voters = shard.replicas.iter().chain(arriving).map(|replica| replica.node);
    voters.chain(catalogue.readers(shard.id).iter().map(|reader| reader.node))
}
