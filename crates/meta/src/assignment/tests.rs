//! Tests of the assignment: its guarantees hold for any nodes.

use proptest::prelude::*;

use super::*;
use crate::command::NodeSpec;
use crate::placement::Rules;

const NO_ZONES: BTreeMap<NodeId, String> = BTreeMap::new();

fn topology(nodes: &BTreeMap<NodeId, NodeSpec>, zones: &BTreeMap<NodeId, String>) -> Topology {
    let site = |node: &'_ NodeSpec| (node.id, [node.region.clone(), zones.get(&node.id).cloned().unwrap_or_default()]);
    let named: Vec<_> = nodes.values().map(site).collect();
    Topology::new(&named.iter().map(|(id, [region, zone])| (*id, [&**region, &**zone, ""])).collect::<Vec<_>>())
}

fn try_assign(
    nodes: &BTreeMap<NodeId, NodeSpec>,
    zones: &BTreeMap<NodeId, String>,
    shards: u32,
    replication: u8,
) -> Option<Vec<ReplicaNodes>> {
    let topology = topology(nodes, zones);
    let mut load = Load::empty(&topology, nodes.keys().copied());
    let demand = topology.demand(&Rules::anywhere(replication));
    Some(with_leaders(seats(&mut load, &topology, &demand, shards)?, &topology, &demand, &[]))
}

/// Assigns the replicas to as many nodes or more.
fn assigned(
    nodes: &BTreeMap<NodeId, NodeSpec>,
    zones: &BTreeMap<NodeId, String>,
    shards: u32,
    replication: u8,
) -> Vec<ReplicaNodes> {
    try_assign(nodes, zones, shards, replication).expect("there are as many nodes as copies")
}

/// Puts the nodes into `count` zones, in turn.
fn zones(nodes: &BTreeMap<NodeId, NodeSpec>, count: usize) -> BTreeMap<NodeId, String> {
    nodes.keys().map(|id| (*id, format!("z{}", id.0 as usize % count))).collect()
}

/// Makes nodes from `n1` on, `sizes[i]` of them in region `ri`. The regions take turns, so that ids and regions are not
/// in the same order.
fn nodes(sizes: &[usize]) -> BTreeMap<NodeId, NodeSpec> {
    let mut left = sizes.to_vec();
    let mut nodes = BTreeMap::new();
    while left.iter().any(|n| *n > 0) {
        for (i, n) in left.iter_mut().enumerate().filter(|(_, n)| **n > 0) {
            *n -= 1;
            let id = NodeId(nodes.len() as u32 + 1);
            let addr = String::new();
            let region = format!("r{i}");
            let (addr_data, addr_raft, addr_http) = (addr.clone(), addr.clone(), addr);
            nodes.insert(id, NodeSpec { id, region, addr_data, addr_raft, addr_http, nonce: id.0.into() });
        }
    }
    nodes
}

/// Counts how often `chosen` contains each node in `of`. Returns the lowest and the highest count.
fn spread<'a>(of: impl Iterator<Item = &'a NodeId>, chosen: impl Iterator<Item = &'a NodeId>) -> (u32, u32) {
    let mut counts: BTreeMap<_, u32> = of.map(|n| (*n, 0)).collect();
    for node in chosen.filter(|n| counts.contains_key(*n)).copied().collect::<Vec<_>>() {
        *counts.entry(node).or_default() += 1;
    }
    (*counts.values().min().unwrap(), *counts.values().max().unwrap())
}

/// Returns those that should vote if nobody does yet.
fn first_voters(nodes: &BTreeMap<NodeId, NodeSpec>, zones: &BTreeMap<NodeId, String>) -> BTreeSet<NodeId> {
    voters(&topology(nodes, zones), None, &nodes.keys().copied().collect::<Vec<_>>(), |_| false, |_| false)
}

#[test]
fn three_regions_three_copies() {
    let seats = assigned(&nodes(&[1, 1, 1]), &NO_ZONES, 3, 3);
    let text: Vec<_> = seats.iter().map(|s| format!("{:?} led by {}", s.nodes, s.preferred)).collect();
    assert_eq!(text, ["[n1, n2, n3] led by n1", "[n1, n2, n3] led by n2", "[n1, n2, n3] led by n3"]);
}

#[test]
fn one_three_or_five_vote_one_of_each_region_first() {
    let text = |sizes: &[usize]| format!("{:?}", first_voters(&nodes(sizes), &NO_ZONES));
    assert_eq!(text(&[]), "{}");
    assert_eq!(text(&[1, 1]), "{n1}");
    assert_eq!(text(&[1, 1, 1]), "{n1, n2, n3}");
    assert_eq!(text(&[2, 1, 1]), "{n1, n2, n3}", "n4 is the second of its region");
    assert_eq!(text(&[4]), "{n1, n2, n3}");
    assert_eq!(text(&[5, 1]), "{n1, n2, n3, n4, n5}");
    assert_eq!(text(&[6, 1, 1]), "{n1, n2, n3, n4, n5}");
    let mut last = nodes(&[4]);
    last.get_mut(&NodeId(4)).unwrap().region = "far".into();
    assert_eq!(format!("{:?}", first_voters(&last, &NO_ZONES)), "{n1, n2, n4}", "the only one of its region");
}

#[test]
fn zones_of_a_region_come_before_its_nodes() {
    let nodes = nodes(&[4]);
    let zones: BTreeMap<_, _> =
        [(1, "a"), (2, "a"), (3, "a"), (4, "b")].map(|(id, zone)| (NodeId(id), zone.to_owned())).into();
    for seats in assigned(&nodes, &zones, 6, 2) {
        assert!(seats.nodes.contains(&NodeId(4)), "a room that burns down takes one copy: {seats:?}");
    }
    assert_eq!(format!("{:?}", first_voters(&nodes, &zones)), "{n1, n2, n4}");
}

#[test]
fn copies_without_nodes_are_refused() {
    assert_eq!(try_assign(&nodes(&[1, 1]), &NO_ZONES, 1, 3), None);
    assert_eq!(try_assign(&nodes(&[1, 1]), &NO_ZONES, 1, 0), None);
    assert_eq!(try_assign(&nodes(&[]), &NO_ZONES, 1, 0), None);
}

proptest! {
    #[test]
    fn voters_stay_unless_others_are_better(
        sizes in prop::collection::vec(1_usize..6, 1..5), count in 1_usize..5,
        lost in prop::collection::btree_set(1_u32..9, 0..3),
    ) {
        let nodes = nodes(&sizes);
        let (zones, stay): (_, Vec<NodeId>) = (zones(&nodes, count), nodes.keys().copied().collect());
        let is_lost = |id: &NodeId| lost.contains(&id.0);
        let first = first_voters(&nodes, &zones);
        let next = voters(&topology(&nodes, &zones), None, &stay, |id| first.contains(id), is_lost);
        let others = stay.iter().filter(|id| !is_lost(id)).count();
        prop_assert!(next.len() == first.len() || (others >= 3 && next.len() >= 3));
        prop_assert!(!lost.is_empty() || next == first, "{:?} becomes {:?}", first, next);
        prop_assert_eq!(&voters(&topology(&nodes, &zones), None, &stay, |id| next.contains(id), is_lost), &next);
        prop_assert_eq!(next.iter().filter(|id| is_lost(id)).count(), next.len().saturating_sub(others));
    }

    #[test]
    fn seats_are_spread_over_regions_then_nodes(
        sizes in prop::collection::vec(1_usize..6, 1..5), shards in 1_u32..80, replication in 1_u8..6,
    ) {
        let nodes = nodes(&sizes);
        prop_assume!(usize::from(replication) <= nodes.len());
        let seats = assigned(&nodes, &NO_ZONES, shards, replication);
        prop_assert_eq!(seats.len(), shards as usize);
        for seats in &seats {
            let mut unique = seats.nodes.clone();
            unique.sort();
            unique.dedup();
            prop_assert_eq!(unique.len(), usize::from(replication), "two copies on one node");
            prop_assert!(seats.nodes.contains(&seats.preferred));
            let copies: Vec<_> = (0..sizes.len())
                .map(|i| seats.nodes.iter().filter(|n| nodes[n].region == format!("r{i}")).count()).collect();
            let most = *copies.iter().max().unwrap();
            for (copies, size) in copies.iter().zip(&sizes) {
                prop_assert!(copies + 1 >= most || copies == size, "copies of a shard crowd in a region");
            }
        }
        for i in 0..sizes.len() {
            let here = nodes.values().filter(|n| n.region == format!("r{i}")).map(|n| &n.id);
            let (least, most) = spread(here, seats.iter().flat_map(|s| &s.nodes));
            prop_assert!(most - least <= 1, "nodes of r{i} have {least} to {most} copies");
        }
    }

    #[test]
    fn copies_in_a_region_are_spread_over_zones(
        size in 1_usize..9, count in 1_usize..5, shards in 1_u32..40, replication in 1_u8..6,
    ) {
        let nodes = nodes(&[size]);
        prop_assume!(usize::from(replication) <= nodes.len());
        let zones = zones(&nodes, count);
        let names: BTreeSet<_> = zones.values().collect();
        for seats in assigned(&nodes, &zones, shards, replication) {
            let used: BTreeSet<_> = seats.nodes.iter().map(|id| &zones[id]).collect();
            prop_assert_eq!(used.len(), names.len().min(replication.into()), "copies crowd in a zone");
        }
    }

    #[test]
    fn equal_regions_make_equal_nodes(
        regions in 1_usize..5, size in 1_usize..5, shards in 1_u32..80, replication in 1_u8..6,
    ) {
        let nodes = nodes(&vec![size; regions]);
        prop_assume!(usize::from(replication) <= nodes.len());
        let seats = assigned(&nodes, &NO_ZONES, shards, replication);
        let (least, most) = spread(nodes.keys(), seats.iter().flat_map(|s| &s.nodes));
        prop_assert!(most - least <= 1, "nodes have {least} to {most} copies");
        let (least, most) = spread(nodes.keys(), seats.iter().map(|s| &s.preferred));
        prop_assert!(most - least <= 1, "nodes lead {least} to {most} shards");
    }

    #[test]
    fn one_copy_is_even_over_all_nodes(sizes in prop::collection::vec(1_usize..6, 1..5), shards in 1_u32..80) {
        let nodes = nodes(&sizes);
        let seats = assigned(&nodes, &NO_ZONES, shards, 1);
        let (least, most) = spread(nodes.keys(), seats.iter().flat_map(|s| &s.nodes));
        prop_assert!(most - least <= 1, "nodes have {least} to {most} copies");
    }
}
