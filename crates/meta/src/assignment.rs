//! Chooses the nodes for the replicas of each shard. Pure and deterministic: equal nodes give equal seats. Only the
//! number of replicas on each node counts, never their size or load.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::NodeId;

use crate::topology::{Demand, Site, Topology, crowd};

/// Nodes that hold the replicas of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ReplicaNodes {
    /// One node for each replica, all different.
    pub(crate) nodes: Vec<NodeId>,
    /// Node that should lead.
    pub(crate) preferred: NodeId,
}

/// Chooses a leader for each shard, so that nodes lead equally often. `others` are the leaders of further shards.
pub(crate) fn with_leaders(
    seats: Vec<Vec<NodeId>>,
    topology: &Topology,
    demand: &Demand,
    others: &[NodeId],
) -> Vec<ReplicaNodes> {
    let may_lead: Vec<Vec<NodeId>> = seats.iter().map(|nodes| demand.leaders(topology, nodes)).collect();
    let leaders = lead_evenly(&may_lead, others);
    seats.into_iter().zip(leaders).map(|(nodes, preferred)| ReplicaNodes { nodes, preferred }).collect()
}

/// Chooses nodes for the replicas of `shards` shards, one shard at a time, and counts them in `load`.
///
/// Where the demand leaves a choice, replicas of a shard go to different regions first, then to different zones of
/// these, then to different nodes. Regions and the nodes in them are filled evenly. Returns `None` if the nodes cannot
/// fulfil the demand.
pub(crate) fn seats(load: &mut Load, topology: &Topology, demand: &Demand, shards: u32) -> Option<Vec<Vec<NodeId>>> {
    let free = load.sites(topology);
    let seats = |_| {
        let mut taken = Vec::new();
        while taken.len() < demand.copies {
            taken.push(load.take_seat(topology, demand, &free, &taken)?);
        }
        Some(taken)
    };
    if demand.copies == 0 { None } else { (0..shards).map(seats).collect() }
}

/// Returns the nodes that vote on the catalogue. Without a demand, these are 1, 3 or 5 of those in `stay`: an even
/// number would add a vote to wait for, but survive no more failures. One node of each region comes first, then one of
/// each further zone, then those that vote already, then those that joined first. Nodes that are lost come after all
/// others.
pub(crate) fn voters(
    topology: &Topology,
    demand: Option<Demand>,
    stay: &[NodeId],
    votes: impl Fn(&NodeId) -> bool,
    is_lost: impl Fn(&NodeId) -> bool,
) -> BTreeSet<NodeId> {
    let count = |nodes| match nodes {
        0..=2 => 1,
        3..=4 => 3,
        _ => 5,
    };
    let there = stay.iter().filter(|id| !is_lost(id)).count();
    // A lost node keeps its vote rather than that a single disk holds the catalogue.
    let count = count(if there < 3 { stay.len() } else { there });
    let in_order = |lost: bool| {
        let mut some: Vec<NodeId> = stay.iter().copied().filter(|id| is_lost(id) == lost).collect();
        some.sort_by_key(|id| (!votes(id), *id));
        let by_zone = ranked(some.into_iter(), |id| topology.at(id).zone);
        ranked(by_zone.into_iter(), |id| topology.at(id).region)
    };
    let order: Vec<NodeId> = in_order(false).into_iter().chain(in_order(true)).collect();
    let Some(demand) = demand else { return order.into_iter().take(count).collect() };
    let live = &order[..there];
    let free = topology.all(live);
    let mut chosen = Vec::new();
    for id in live {
        let (others, at) = (topology.all(&chosen), topology.at(*id));
        if demand.allows(&others, at) && demand.leaves_room(&others, at, &free) {
            chosen.push(*id);
        }
    }
    // Votes where the rules do not want them are better than too few, or than votes of lost nodes.
    let others = order.into_iter().filter(|id| !chosen.contains(id)).take(demand.copies - chosen.len());
    chosen.iter().copied().chain(others).collect()
}

/// Sorts items by their rank in their own part, so that the first items of all parts come before every second one.
/// Items of equal rank keep their order.
pub(crate) fn ranked<T: Copy, P: Ord>(items: impl Iterator<Item = T>, part: impl Fn(T) -> P) -> Vec<T> {
    let mut seen = BTreeMap::<P, u32>::new();
    let mut ranked: Vec<_> = items
        .map(|id| {
            let rank = seen.entry(part(id)).or_default();
            *rank += 1;
            (*rank, id)
        })
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, id)| id).collect()
}

/// Number of replicas on each node that can have some, by region.
#[derive(Default)]
pub(crate) struct Load {
    regions: BTreeMap<usize, Region>,
    /// Number of other replicas on each node. It only decides between equal nodes.
    others: BTreeMap<NodeId, u64>,
}

/// Nodes of a region, with the number of replicas that each has so far.
#[derive(Default)]
struct Region {
    copies: BTreeMap<NodeId, u64>,
    /// Sum of all copies.
    total: u64,
}

impl Region {
    fn size(&self) -> u64 {
        self.copies.len() as u64
    }
}

impl Load {
    /// Nodes without any replicas.
    pub(crate) fn empty(topology: &Topology, nodes: impl Iterator<Item = NodeId>) -> Self {
        let mut load = Self::default();
        for id in nodes {
            load.regions.entry(topology.at(id).region).or_default().copies.insert(id, 0);
        }
        load
    }

    /// Makes nodes that are otherwise equal come in the order of how few of these replicas they have.
    pub(crate) fn with_ties_broken_by(mut self, replicas: impl Iterator<Item = NodeId>) -> Self {
        replicas.for_each(|node| *self.others.entry(node).or_default() += 1);
        self
    }

    /// Counts a replica on a node, if that can have some.
    pub(crate) fn add(&mut self, topology: &Topology, node: NodeId) {
        let Some(region) = self.regions.get_mut(&topology.at(node).region) else { return };
        if let Some(copies) = region.copies.get_mut(&node) {
            *copies += 1;
            region.total += 1;
        }
    }

    /// Takes seats for a shard that has `taken` so far, until the demand is met or no node is left that it allows.
    pub(crate) fn complete(&mut self, topology: &Topology, demand: &Demand, mut taken: Vec<NodeId>) -> Vec<NodeId> {
        let free = self.sites(topology);
        while taken.len() < demand.copies
            && let Some(node) = self.take_seat(topology, demand, &free, &taken)
        {
            taken.push(node);
        }
        taken
    }

    /// Returns the number of nodes in the regions that the demand allows.
    pub(crate) fn candidates(&self, demand: &Demand) -> usize {
        let allowed = self.regions.iter().filter(|(number, _)| demand.has_region(**number));
        allowed.map(|(_, region)| region.copies.len()).sum()
    }

    fn sites(&self, topology: &Topology) -> Vec<Site> {
        self.regions.values().flat_map(|region| region.copies.keys()).map(|id| topology.at(*id)).collect()
    }

    /// Takes one more seat for the shard that has `taken` so far. Chooses the region with the fewest of these, among
    /// such regions the one with the fewest replicas a node, there a zone with the fewest of the shard's, and of its
    /// nodes the one with the fewest replicas.
    fn take_seat(&mut self, topology: &Topology, demand: &Demand, free: &[Site], taken: &[NodeId]) -> Option<NodeId> {
        let others = topology.all(taken);
        let mut full = BTreeSet::new();
        loop {
            let here = |region: usize| others.iter().filter(|site| site.region == region).count();
            let open =
                self.regions.iter_mut().filter(|(region, _)| demand.has_region(**region) && !full.contains(*region));
            let (number, region) = open.min_by(|(a_number, a), (b_number, b)| {
                // Compares a.total / a.size with b.total / b.size, without division.
                let by_share = (a.total * b.size()).cmp(&(b.total * a.size()));
                here(**a_number).cmp(&here(**b_number)).then(by_share)
            })?;
            let can = |id: &NodeId| !taken.contains(id) && demand.allows(&others, topology.at(*id));
            let mut nodes: Vec<_> = region.copies.iter_mut().filter(|(id, _)| can(id)).collect();
            nodes.sort_by_cached_key(|(id, copies)| {
                (crowd(&others, topology.at(**id)).1, **copies, self.others.get(*id), **id)
            });
            let best = nodes.into_iter().find(|(id, _)| demand.leaves_room(&others, topology.at(**id), free));
            if let Some((id, copies)) = best {
                *copies += 1;
                let id = *id;
                region.total += 1;
                return Some(id);
            }
            full.insert(*number);
        }
    }
}

/// Chooses a leader for each shard, so that nodes lead as equally often as their seats allow.
///
/// If all nodes of a shard lead more than others do, it takes the leader of an earlier shard, which takes that of an
/// earlier one, and so on to a node that leads least. This is the augmenting path of a flow, so no early choice spoils
/// the result.
fn lead_evenly(seats: &[Vec<NodeId>], others: &[NodeId]) -> Vec<NodeId> {
    let mut leads: BTreeMap<NodeId, u32> = seats.iter().flatten().map(|id| (*id, 0)).collect();
    others.iter().for_each(|id| _ = leads.entry(*id).and_modify(|count| *count += 1));
    let mut leaders: Vec<NodeId> = Vec::new();
    let mut led_by: BTreeMap<NodeId, BTreeSet<usize>> = BTreeMap::new();
    for (shard, own) in seats.iter().enumerate() {
        let least = leads.values().min().copied();
        // The shard that each node would lead in addition, and the nodes in the order in which they were reached.
        let mut would_lead: BTreeMap<NodeId, usize> = own.iter().map(|id| (*id, shard)).collect();
        let mut reached = own.clone();
        let (mut next, mut checked) = (0, 0);
        while next < reached.len() && !reached[checked..].iter().any(|id| leads.get(id).copied() == least) {
            checked = reached.len();
            for other in led_by.get(&reached[next]).into_iter().flatten().copied() {
                for id in &seats[other] {
                    would_lead.entry(*id).or_insert_with(|| {
                        reached.push(*id);
                        other
                    });
                }
            }
            next += 1;
        }
        let mut id = *reached.iter().min_by_key(|id| leads[id]).expect("at least one copy");
        *leads.entry(id).or_default() += 1;
        leaders.push(own[0]);
        loop {
            let led = would_lead[&id];
            let before = std::mem::replace(&mut leaders[led], id);
            led_by.entry(before).or_default().remove(&led);
            led_by.entry(id).or_default().insert(led);
            if led == shard {
                break;
            }
            id = before;
        }
    }
    leaders
}

#[cfg(test)]
mod tests;
