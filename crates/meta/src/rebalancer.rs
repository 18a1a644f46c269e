//! Decides which copies of shards move to other nodes. Pure: equal catalogues and reports give equal moves.
//!
//! First come copies on nodes that are lost, then those on nodes that leave or where the rules of a placement do not
//! want them. Only when no copy moves any more, the others are spread: over regions, over the zones of a region, and
//! then over nodes, by bytes, write rate and number. Each move brings the copies closer to where they belong, so a
//! cluster whose moves are done wants none.

mod balance; // moves that spread copies
mod explain; // reasons for where copies are
mod leaders; // spreads leaders
mod readers; // read-only replicas
mod weight; // bytes and write rates of shards and nodes

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{NodeId, ShardId, Timestamp};

pub use self::explain::{Verdict, explain};
pub use self::leaders::spread_leaders;
pub use self::weight::ShardUsage;
use self::weight::Weights;
use crate::catalogue::{Catalogue, Shard};
use crate::departures::Departure;
use crate::moves::MoveReason;
use crate::placement::{PLACEMENT_DEFAULT, SpreadGroup};
use crate::replica_sets::Pairs;
use crate::topology::{Demand, Site, Topology, crowd};

/// Number of copies that a node gets at a time. More would slow down writes there, and not arrive any sooner.
const TOWARDS_MAX: usize = 2;

/// State of the nodes that the catalogue does not have.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reports {
    /// The present time.
    pub now: Timestamp,
    /// Nodes that do not answer. They get no copies.
    pub absent: BTreeSet<NodeId>,
    /// Nodes that have not answered for so long that others take their place.
    pub silent: BTreeSet<NodeId>,
    /// Size and write rate of the shards that nodes have reported.
    pub usage: BTreeMap<ShardId, ShardUsage>,
}

impl Reports {
    /// True if a quorum of the shard's replicas answers. Without one, its members cannot change.
    pub fn has_quorum(&self, shard: &Shard) -> bool {
        2 * shard.replicas.iter().filter(|replica| !self.absent.contains(&replica.node)).count() > shard.replicas.len()
    }
}

/// A move that the cluster should make.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WantedMove {
    /// The shard.
    pub shard: ShardId,
    /// Node that has the copy; `None` if the shard gets a further one.
    pub from: Option<NodeId>,
    /// Node that is to have it; `None` if the shard has one too many.
    pub to: Option<NodeId>,
    /// Reason for the move.
    pub reason: MoveReason,
}

/// A copy that should move or be made, and that no node can take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StuckMove {
    /// The shard.
    pub shard: ShardId,
    /// Node that has the copy; `None` if one is missing.
    pub from: Option<NodeId>,
    /// Reason why no other node gets it.
    pub why: String,
}

/// Result of the rebalancer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WantedMoves {
    /// Moves of voters.
    pub moves: Vec<WantedMove>,
    /// Moves of readers.
    pub readers: Vec<WantedMove>,
    /// Copies that wait for another node.
    pub stuck: Vec<StuckMove>,
}

/// Returns the moves that can begin.
pub fn wanted_moves(catalogue: &Catalogue, reports: &Reports) -> WantedMoves {
    let mut rebalancer = Rebalancer::new(catalogue, reports);
    rebalancer.pass();
    rebalancer.move_readers(readers::CATCHING_UP_MAX);
    rebalancer.wanted
}

/// Returns all moves until none is left to make, as if each was done at once. Includes the readers that are
/// still catching up.
pub fn preview(catalogue: &Catalogue, reports: &Reports) -> WantedMoves {
    let mut rebalancer = Rebalancer::new(catalogue, reports);
    loop {
        let before = rebalancer.wanted.moves.len();
        rebalancer.moving.clear();
        rebalancer.towards.clear();
        rebalancer.wanted.stuck.clear();
        rebalancer.pass();
        if rebalancer.wanted.moves.len() == before {
            rebalancer.list_unready_readers();
            rebalancer.move_readers(usize::MAX);
            return rebalancer.wanted;
        }
    }
}

/// Returns the nodes that count as lost: those that an operator called so, and those that were silent for long. If a
/// whole region is silent, it will come back, and its copies would fill the others. A drained node is expected back.
pub fn lost(catalogue: &Catalogue, reports: &Reports) -> BTreeSet<NodeId> {
    let answers = |region: &str| {
        catalogue.nodes().values().any(|node| node.region == region && !reports.absent.contains(&node.id))
    };
    let is_lost = |node: &&crate::NodeSpec| {
        catalogue.departure(node.id) == Some(Departure::IsLost)
            || reports.silent.contains(&node.id) && !catalogue.is_drained(node.id, reports.now) && answers(&node.region)
    };
    catalogue.nodes().values().filter(is_lost).map(|node| node.id).collect()
}

struct Rebalancer<'a> {
    catalogue: &'a Catalogue,
    reports: &'a Reports,
    lost: BTreeSet<NodeId>,
    topology: Topology,
    /// Demands of each placement.
    demands: BTreeMap<&'a str, Demand>,
    placements: BTreeMap<ShardId, &'a str>,
    groups: BTreeMap<ShardId, SpreadGroup>,
    /// Nodes with a copy of each shard, once all moves so far are done.
    seats: BTreeMap<ShardId, Vec<NodeId>>,
    /// Number of copies on each node, once all moves so far are done.
    copies: BTreeMap<(SpreadGroup, NodeId), usize>,
    /// Nodes that share a shard, once all moves so far are done.
    pairs: Pairs,
    /// Bytes and writes on each node, once all moves so far are done.
    weights: Weights,
    /// Number of copies that each node would have if the group that is being spread was placed anew.
    share: BTreeMap<NodeId, usize>,
    /// Number of copies that are on their way to each node.
    towards: BTreeMap<NodeId, usize>,
    /// Shards of which a copy moves. The others have to wait.
    moving: BTreeSet<ShardId>,
    /// Shards without a quorum. Their moves cannot go on, and must not hold up others.
    stalled: BTreeSet<ShardId>,
    wanted: WantedMoves,
}

/// The node for a copy.
enum Destination {
    Node(NodeId),
    /// The nodes that could have it get as many copies as they take at a time.
    Later,
    /// No node can have it.
    Nowhere,
}

impl<'a> Rebalancer<'a> {
    fn new(catalogue: &'a Catalogue, reports: &'a Reports) -> Self {
        let topology = Topology::of(catalogue);
        let lost = lost(catalogue, reports);
        let staying: Vec<NodeId> = catalogue.staying(&lost).into_iter().map(|(node, _)| node).collect();
        let demands = catalogue.placements().keys().map(|name| {
            (
                name.as_str(),
                topology.demand_beside_readers(&catalogue.rules(name), &catalogue.reader_rules(name), &staying),
            )
        });
        let demands = demands.collect();
        let mut rebalancer = Self {
            catalogue,
            reports,
            lost,
            placements: catalogue.shards().keys().map(|shard| (*shard, catalogue.placement_of(*shard))).collect(),
            groups: catalogue.spread_groups(),
            topology,
            demands,
            seats: BTreeMap::new(),
            copies: BTreeMap::new(),
            pairs: Pairs::default(),
            weights: Weights::new(&reports.usage),
            share: BTreeMap::new(),
            towards: BTreeMap::new(),
            moving: BTreeSet::new(),
            stalled: BTreeSet::new(),
            wanted: WantedMoves::default(),
        };
        for shard in catalogue.shards().values() {
            let mut seats: Vec<NodeId> = shard.replicas.iter().map(|replica| replica.node).collect();
            if !reports.has_quorum(shard) {
                rebalancer.stalled.insert(shard.id);
            } else if let Some(moving) = catalogue.move_of(shard.id) {
                let (from, to) = (moving.from.map(|from| from.node), moving.to.map(|to| to.node));
                exchange(&mut seats, from, to);
                to.into_iter().for_each(|to| *rebalancer.towards.entry(to).or_default() += 1);
                rebalancer.moving.insert(shard.id);
            }
            seats
                .iter()
                .for_each(|node| *rebalancer.copies.entry((rebalancer.groups[&shard.id], *node)).or_default() += 1);
            seats.iter().for_each(|node| rebalancer.weights.shift(shard.id, None, Some(*node)));
            rebalancer.pairs.add(&seats);
            rebalancer.seats.insert(shard.id, seats);
        }
        rebalancer
    }

    fn pass(&mut self) {
        self.obey();
        if self.moving.is_empty() {
            self.spread();
        }
    }

    /// True if the node may get copies.
    fn takes_copies(&self, node: NodeId) -> bool {
        self.stays(node) && !self.reports.absent.contains(&node) && !self.catalogue.is_drained(node, self.reports.now)
    }

    /// True if the node keeps the copies that it has.
    fn stays(&self, node: NodeId) -> bool {
        self.catalogue.departure(node).is_none() && !self.lost.contains(&node)
    }

    /// True if nothing of the shard may move at the moment.
    fn is_busy(&self, shard: ShardId) -> bool {
        self.moving.contains(&shard)
            || self.catalogue.shards()[&shard].former.is_some()
            || self.catalogue.recoveries().contains_key(&shard)
    }

    fn demand(&self, shard: ShardId) -> &Demand {
        &self.demands[self.placements[&shard]]
    }

    /// Adds the moves of all copies that cannot stay where they are, because their nodes are lost or leave, or because
    /// the rules of the placement want them elsewhere.
    fn obey(&mut self) {
        let free: Vec<Site> = self.nodes_for_copies().into_iter().map(|node| self.topology.at(node)).collect();
        let mut wrong = Vec::new();
        for (shard, seats) in self.seats.iter().filter(|(shard, _)| !self.is_busy(**shard)) {
            let kept = self.kept(*shard, seats, &free);
            let urgency = |node: &NodeId| (!self.lost.contains(node), self.stays(*node), *node);
            let worst = seats.iter().filter(|node| !kept.contains(node)).min_by_key(|node| urgency(node)).copied();
            if worst.is_some() || kept.len() < self.demand(*shard).copies {
                wrong.push((worst.is_none_or(|node| !self.lost.contains(&node)), *shard, worst, kept));
            }
        }
        wrong.sort_unstable();
        for (_, shard, from, kept) in wrong {
            if self.stalled.contains(&shard) {
                let why = "it has lost quorum: start the nodes that `meridian cluster status` names".into();
                self.wanted.stuck.push(StuckMove { shard, from, why });
                continue;
            }
            let reason = self.reason_to_leave(from);
            if self.seats[&shard].len() > self.demand(shard).copies {
                self.add(WantedMove { shard, from, to: None, reason });
                continue;
            }
            match self.destination_for(shard, &kept, &free) {
                Destination::Node(to) => self.add(WantedMove { shard, from, to: Some(to), reason }),
                Destination::Later => {}
                Destination::Nowhere => {
                    let why = self.nowhere(shard);
                    self.wanted.stuck.push(StuckMove { shard, from, why });
                }
            }
        }
    }

    fn reason_to_leave(&self, from: Option<NodeId>) -> MoveReason {
        match from {
            Some(from) if self.catalogue.departure(from).is_some() => MoveReason::Leaves,
            Some(from) if self.lost.contains(&from) => MoveReason::Silent,
            _ => MoveReason::Rules,
        }
    }

    fn nodes_for_copies(&self) -> Vec<NodeId> {
        self.catalogue.nodes().keys().copied().filter(|id| self.takes_copies(*id)).collect()
    }

    /// Returns the nodes whose copies can stay, so that as few as possible move.
    fn kept(&self, shard: ShardId, seats: &[NodeId], free: &[Site]) -> Vec<NodeId> {
        let (demand, stay) = (self.demand(shard), seats.iter().copied().filter(|node| self.stays(*node)));
        let stay: Vec<NodeId> = stay.collect();
        if demand.is_met(&self.topology.all(&stay)) {
            return stay;
        }
        let (free, mut kept) = ([free, &self.topology.all(&stay)].concat(), Vec::new());
        for node in stay {
            let (others, at) = (self.topology.all(&kept), self.topology.at(node));
            if demand.allows(&others, at) && demand.leaves_room(&others, at, &free) {
                kept.push(node);
            }
        }
        kept
    }

    /// Returns the best node for one more copy besides those that are kept.
    fn destination_for(&self, shard: ShardId, kept: &[NodeId], free: &[Site]) -> Destination {
        let (seats, demand, others) = (&self.seats[&shard], self.demand(shard), self.topology.all(kept));
        let can = |node: &NodeId| !seats.contains(node) && demand.allows(&others, self.topology.at(*node));
        // A voter displaces a reader only if no other node is as safe.
        let crowd =
            |node: &NodeId| (crowd(&others, self.topology.at(*node)), self.catalogue.reader_on(shard, *node).is_some());
        let mut nodes: Vec<NodeId> = self.nodes_for_copies().into_iter().filter(can).collect();
        let weight = self.weights.of(shard);
        nodes.sort_by_cached_key(|node| {
            let copies = self.copies_on(self.groups[&shard], *node);
            (crowd(node), weight.cost_beside(self.weights.on(*node)), copies, self.new_pairs(*node, kept, None), *node)
        });
        let leaves_room = |node: &&NodeId| demand.leaves_room(&others, self.topology.at(**node), free);
        let Some(least) = nodes.iter().find(leaves_room).map(crowd) else { return Destination::Nowhere };
        let takes_more = |node: &&NodeId| self.towards.get(*node).copied().unwrap_or(0) < TOWARDS_MAX;
        let mut best = nodes.iter().filter(|node| crowd(node) == least).filter(takes_more);
        best.find(leaves_room).map_or(Destination::Later, |node| Destination::Node(*node))
    }

    /// Returns the number of pairs that a copy on `to` adds beside those on `seats`, of which that on `from` goes away.
    /// It only decides between moves that are otherwise equal.
    fn new_pairs(&self, to: NodeId, seats: &[NodeId], from: Option<NodeId>) -> usize {
        let others = seats.iter().copied().filter(|node| Some(*node) != from);
        if self.catalogue.uses_sets(self.catalogue.nodes().len()) { self.pairs.strangers(to, others) } else { 0 }
    }

    /// Says why no node can have a copy.
    fn nowhere(&self, shard: ShardId) -> String {
        match self.placements[&shard] {
            PLACEMENT_DEFAULT => "every other node already has a replica: start another node".into(),
            name => format!("placement {name} allows no other node: start another one"),
        }
    }

    fn copies_on(&self, group: SpreadGroup, node: NodeId) -> usize {
        self.copies.get(&(group, node)).copied().unwrap_or(0)
    }

    /// Returns the sites of a shard's copies, without that on `from`.
    fn others(&self, shard: ShardId, from: NodeId) -> Vec<Site> {
        self.seats[&shard].iter().filter(|node| **node != from).map(|node| self.topology.at(*node)).collect()
    }

    fn add(&mut self, wanted: WantedMove) {
        let WantedMove { shard, from, to, .. } = wanted;
        let seats = self.seats.get_mut(&shard).expect("it is a known shard");
        self.pairs.remove(seats);
        exchange(seats, from, to);
        self.pairs.add(seats);
        from.into_iter().for_each(|from| *self.copies.entry((self.groups[&shard], from)).or_default() -= 1);
        if let Some(to) = to {
            *self.copies.entry((self.groups[&shard], to)).or_default() += 1;
            *self.towards.entry(to).or_default() += 1;
        }
        self.weights.shift(shard, from, to);
        self.moving.insert(shard);
        self.wanted.moves.push(wanted);
    }
}

/// Applies a move to the nodes with a copy. A new one takes the place of the old one in their order.
fn exchange(seats: &mut Vec<NodeId>, from: Option<NodeId>, to: Option<NodeId>) {
    match (seats.iter().position(|node| Some(*node) == from), to) {
        (Some(at), Some(to)) => seats[at] = to,
        (Some(at), None) => drop(seats.remove(at)),
        (None, to) => seats.extend(to),
    }
}

#[cfg(test)]
pub(crate) mod tests;
