//! Moves that no rule demands, and that spread the copies better.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{NodeId, ShardId};

use super::weight::Weight;
use super::{Rebalancer, TOWARDS_MAX, WantedMove};
use crate::assignment::{Load, seats};
use crate::moves::MoveReason;
use crate::placement::SpreadGroup;
use crate::topology::{Site, crowd};

/// A copy moves for the number of copies only if its node has more than it should, the other one has fewer, and both
/// together are off by this. So one move by hand stays as it is.
const UNEVEN: usize = 3;

/// A node that could get a copy. Kept beside the rebalancer, because each shard is compared with each node.
struct Room {
    node: NodeId,
    at: Site,
    /// Number of copies that it lacks for its share.
    under: usize,
    weight: Weight,
    takes_more: bool,
}

impl Rebalancer<'_> {
    /// Adds moves that spread the copies better.
    pub(super) fn spread(&mut self) {
        for group in self.groups.values().copied().collect::<BTreeSet<_>>() {
            self.spread_group(group);
        }
    }

    fn spread_group(&mut self, group: SpreadGroup) {
        let shards: Vec<ShardId> =
            self.groups.iter().filter(|(_, of)| **of == group).map(|(shard, _)| *shard).collect();
        let nodes = self.nodes_for_copies();
        self.share = self.shares(&shards, &nodes);
        let mut rooms: Vec<Room> = nodes.into_iter().map(|node| self.room(group, node)).collect();
        for shard in shards {
            if let Some((from, to)) =
                self.better(shard, &rooms).filter(|_| !self.is_busy(shard) && !self.stalled.contains(&shard))
            {
                self.add(WantedMove { shard, from: Some(from), to: Some(to), reason: MoveReason::Balance });
                rooms
                    .iter_mut()
                    .filter(|room| [from, to].contains(&room.node))
                    .for_each(|r| *r = self.room(group, r.node));
            }
        }
    }

    fn room(&self, group: SpreadGroup, node: NodeId) -> Room {
        Room {
            node,
            at: self.topology.at(node),
            under: self.share[&node].saturating_sub(self.copies_on(group, node)),
            weight: self.weights.on(node),
            takes_more: self.towards.get(&node).copied().unwrap_or(0) < TOWARDS_MAX,
        }
    }

    /// Returns the number of copies that each of these nodes would have if these shards were placed anew.
    fn shares(&self, shards: &[ShardId], nodes: &[NodeId]) -> BTreeMap<NodeId, usize> {
        let mut load = Load::empty(&self.topology, nodes.iter().copied());
        let mut share: BTreeMap<NodeId, usize> = nodes.iter().map(|node| (*node, 0)).collect();
        for (name, demand) in &self.demands {
            let own = || shards.iter().filter(|shard| self.placements[*shard] == *name);
            // What cannot be placed anew stays where it is.
            let anew = seats(&mut load, &self.topology, demand, own().count() as u32);
            let anew = anew.unwrap_or_else(|| own().map(|shard| self.seats[shard].clone()).collect());
            for node in anew.into_iter().flatten() {
                share.get_mut(&node).into_iter().for_each(|copies| *copies += 1);
            }
        }
        share
    }

    /// Returns the move of one copy that spreads a shard best, if any does. Better is what helps regions, then zones of
    /// the same region, then bytes and write rate, then the number of copies on the nodes. Of equal moves, it takes the
    /// one that adds the fewest pairs.
    fn better(&self, shard: ShardId, rooms: &[Room]) -> Option<(NodeId, NodeId)> {
        let (seats, demand, copy) = (&self.seats[&shard], self.demand(shard), self.weights.of(shard));
        let mut best = None;
        for from in seats.iter().filter(|from| self.share.contains_key(from)) {
            let (others, site) = (self.others(shard, *from), self.topology.at(*from));
            let here = crowd(&others, site);
            let over = self.copies_on(self.groups[&shard], *from).saturating_sub(self.share[from]);
            if here == (0, 0) && over == 0 && copy.is_nothing() {
                continue;
            }
            let source = self.weights.on(*from);
            for Room { node: to, at, under, weight, .. } in rooms.iter().filter(|room| room.takes_more) {
                let there = crowd(&others, *at);
                let Some(regions) = here.0.checked_sub(there.0) else { continue };
                let zones = if regions == 0 && site.region == at.region { here.1.saturating_sub(there.1) } else { 0 };
                let gain = copy.gain(source, *weight);
                let uneven = if over > 0 && *under > 0 { over + under } else { 0 };
                let evens_weight = gain > 0 && copy.is_worth_moving(source, *weight);
                let evens_number = gain >= 0 && uneven >= UNEVEN;
                let is_better = regions > 0 || zones > 0 || there.1 <= here.1 && (evens_weight || evens_number);
                if is_better
                    && !seats.contains(to)
                    && demand.allows(&others, *at)
                    && self.catalogue.reader_on(shard, *to).is_none()
                {
                    let pairs = Reverse(self.new_pairs(*to, seats, Some(*from)));
                    best = best.max(Some(((regions, zones, gain, uneven, pairs), Reverse((*from, *to)))));
                }
            }
        }
        best.map(|(_, Reverse(pair))| pair)
    }
}
