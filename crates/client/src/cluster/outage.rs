//! Says why a shard does not serve: which of its nodes are down, or have full disks. Only for messages; no call is
//! held back because of it.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{Code, Failure, GroupId, NodeId, ShardId};

use super::Cluster;
use crate::cluster::distance::ProbeResult;
use crate::cluster::map::Shard;
use crate::health::list;

impl Cluster {
    /// Returns the shards that take no writes because of full disks, as of the last probes.
    #[doc(hidden)]
    pub fn shards_without_space(&self) -> BTreeMap<ShardId, Failure> {
        let full = self.probed(ProbeResult::DiskFull);
        let unable = &full | &self.probed(ProbeResult::Down);
        let mut shards = BTreeMap::new();
        for (id, shard) in self.map().shards.iter() {
            let full = &lost_majority(shard, &unable).unwrap_or_default() & &full;
            if !full.is_empty() {
                let message = format!("{id} is not accepting writes: {} out of disk space", subject(&full));
                shards.insert(*id, Failure::new(Code::Overloaded, message));
            }
        }
        shards
    }

    /// Returns the last failure of a call to `group`, with the nodes that are down as its message if they explain it.
    pub(super) fn explain(&self, group: GroupId, failure: Failure) -> Failure {
        let map = self.map();
        // An unanswered call proves nothing: a leader that is up holds its calls while it waits for a majority.
        let down = self.probed(ProbeResult::Down);
        // The map does not list the voters of the catalogue, so any shard stands for it.
        let mut shards = map.shards.iter().filter(|(id, _)| group == GroupId::META || group == (**id).into());
        let Some((shard, down)) = shards.find_map(|(id, shard)| Some((id, lost_majority(shard, &down)?))) else {
            return failure;
        };
        let catalogue = if group == GroupId::META { "the catalogue does not answer, and " } else { "" };
        // A probe also fails if one side takes the other's certificate for expired.
        let tls = if self.inner.env.net.tls().is_some() { ", or TLS fails: check certificates and clocks" } else { "" };
        Failure { message: format!("{catalogue}{shard} has lost quorum: {} down{tls}", subject(&down)), ..failure }
    }

    fn probed(&self, result: ProbeResult) -> BTreeSet<NodeId> {
        self.inner.probes.lock().iter().filter(|(_, last)| **last == result).map(|(node, _)| *node).collect()
    }
}

/// Returns the shard's nodes among `unable`, if the others are no majority.
fn lost_majority(shard: &Shard, unable: &BTreeSet<NodeId>) -> Option<BTreeSet<NodeId>> {
    let lost: BTreeSet<_> = shard.replicas.values().copied().filter(|node| unable.contains(node)).collect();
    (2 * lost.len() >= shard.replicas.len()).then_some(lost)
}

/// Returns `n1 is`, or `n1, n2 and n3 are`.
fn subject(nodes: &BTreeSet<NodeId>) -> String {
    format!("{} {}", list(nodes, "and"), if nodes.len() == 1 { "is" } else { "are" })
}
