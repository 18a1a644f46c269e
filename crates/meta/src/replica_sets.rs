//! Puts the replicas of many shards into few sets of nodes. Shards of one set share messages and syncs, and fewer
//! combinations of failures lose a quorum. Never changes the number of replicas that a node gets, and stores nothing.

use std::collections::BTreeMap;

use meridian_types::{ClusterVersion, NodeId};

use crate::assignment::{Load, ReplicaNodes, ranked, seats, with_leaders};
use crate::catalogue::{Catalogue, Shard};
use crate::topology::{Demand, Topology};

/// Number of nodes up to which each has few peers, wherever the replicas are.
const FEW_NODES: usize = 7;

impl Catalogue {
    /// Chooses the nodes and leaders of new shards. Their leaders are spread together with those of `beside`.
    /// Returns `None` if the nodes cannot fulfil the demand.
    pub(crate) fn assign(
        &self,
        mut load: Load,
        demand: &Demand,
        shards: u32,
        beside: &[&Shard],
    ) -> Option<Vec<ReplicaNodes>> {
        let topology = Topology::of(self);
        let single = seats(&mut load, &topology, demand, shards)?;
        if !self.uses_sets(load.candidates(demand)) {
            return Some(with_leaders(single, &topology, demand, &[]));
        }
        let known = Pairs::of(self.shards.values().chain(beside.iter().copied()));
        let pairs_with = |seats: &[Vec<NodeId>]| {
            let mut pairs = known.clone();
            seats.iter().for_each(|nodes| pairs.add(nodes));
            pairs.shards.len()
        };
        let sets = regroup(&single, &topology);
        // Providers do not lie in regions, so a set may have two nodes of one.
        let is_allowed = sets.iter().all(|nodes| demand.is_met(&topology.all(nodes)));
        let chosen = if is_allowed && pairs_with(&sets) < pairs_with(&single) { sets } else { single };
        let leaders: Vec<NodeId> = beside.iter().filter_map(|shard| shard.home()).collect();
        Some(with_leaders(chosen, &topology, demand, &leaders))
    }

    /// True if sets count in a choice among so many nodes. Nodes of 0.4 apply the same log, and know no sets.
    pub(crate) fn uses_sets(&self, candidates: usize) -> bool {
        self.cluster_version() >= ClusterVersion::V0_5 && candidates > FEW_NODES
    }
}

/// Deals the same seats out anew, so that few different sets result.
///
/// The seats are sorted by region, zone and node, and written into rows with one column for each shard. This is
/// McNaughton's wrap-around rule. The seats of a region, a zone or a node follow each other, so the columns have equal
/// numbers of them, give or take one. A column differs from the one before only where another node begins.
fn regroup(seats: &[Vec<NodeId>], topology: &Topology) -> Vec<Vec<NodeId>> {
    let mut sorted = seats.concat();
    // Zones are numbered in the order of their regions.
    sorted.sort_by_cached_key(|node| (topology.at(*node).zone, *node));
    let column = |first: usize| sorted.iter().skip(first).step_by(seats.len()).copied().collect::<Vec<_>>();
    // The sets take turns, so that the search for the next leader soon finds a node that leads little.
    ranked(0..seats.len(), column).into_iter().map(column).collect()
}

/// Pairs of nodes that share a shard.
#[derive(Clone, Default)]
pub(crate) struct Pairs {
    /// Number of shards that each pair shares.
    shards: BTreeMap<(NodeId, NodeId), usize>,
}

impl Pairs {
    fn of<'a>(shards: impl Iterator<Item = &'a Shard>) -> Self {
        let mut pairs = Self::default();
        shards.for_each(|shard| pairs.add(&shard.replicas.iter().map(|replica| replica.node).collect::<Vec<_>>()));
        pairs
    }

    /// Counts a shard on these nodes.
    pub(crate) fn add(&mut self, nodes: &[NodeId]) {
        pairs_among(nodes).for_each(|pair| *self.shards.entry(pair).or_default() += 1);
    }

    /// Takes back `add`.
    pub(crate) fn remove(&mut self, nodes: &[NodeId]) {
        for pair in pairs_among(nodes) {
            if let Some(shards) = self.shards.remove(&pair).filter(|shards| *shards > 1) {
                self.shards.insert(pair, shards - 1);
            }
        }
    }

    /// Returns the number of the `others` with which a node shares no shard yet.
    pub(crate) fn strangers(&self, node: NodeId, others: impl Iterator<Item = NodeId>) -> usize {
        others.filter(|other| !self.shards.contains_key(&(node.min(*other), node.max(*other)))).count()
    }
}

/// Returns each pair once, the lower id first.
fn pairs_among(nodes: &[NodeId]) -> impl Iterator<Item = (NodeId, NodeId)> {
    nodes.iter().flat_map(move |low| nodes.iter().filter(move |high| low < *high).map(move |high| (*low, *high)))
}

#[cfg(test)]
mod tests;
