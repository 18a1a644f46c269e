//! Tests of replica sets. They compare a cluster of version 0.5 with one of 0.4 that is given the same commands.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{ClusterVersion, Duration, NodeId, ShardId};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use crate::rebalancer::tests::{joins, remove, settle};
use crate::topology::{Topology, crowd};
use crate::{
    Apart, Catalogue, ClusterId, Command, Departure, Location, PlacementChange, Reply, Reports, Rules, Shard, Voters,
    spread_leaders, wanted_moves,
};

const VERSIONS: [ClusterVersion; 2] = [ClusterVersion::V0_4, ClusterVersion::V0_5];

/// Nodes of a cluster. Those of a region take turns in its zones, and at the providers.
#[derive(Clone, Debug)]
struct Layout {
    regions: Vec<u32>,
    zones: u32,
    providers: u32,
}

impl Layout {
    fn new(regions: &[u32], zones: u32) -> Self {
        Self { regions: regions.to_vec(), zones, providers: 1 }
    }

    /// Returns the commands by which the nodes join. The regions take turns.
    fn registrations(&self) -> Vec<Command> {
        let mut commands = Vec::new();
        for rank in 0..*self.regions.iter().max().unwrap() {
            for (region, _) in self.regions.iter().enumerate().filter(|(_, size)| rank < **size) {
                let mut command = joins(commands.len() as u32 + 1, &format!("r{region}"));
                if let Command::Register { location, .. } = &mut command {
                    let (zone, provider) = (format!("z{}", rank % self.zones), format!("p{}", rank % self.providers));
                    *location = Location { zone, provider };
                }
                commands.push(command);
            }
        }
        commands
    }

    fn formed(&self, version: ClusterVersion, shards: u32, replication: u8) -> Catalogue {
        formed_by(&self.registrations(), version, shards, replication)
    }
}

fn formed_by(registrations: &[Command], version: ClusterVersion, shards: u32, replication: u8) -> Catalogue {
    let (mut catalogue, nodes) = (Catalogue::default(), registrations.len() as u32);
    let replication = replication.min(nodes.min(15) as u8);
    catalogue.apply(&Command::Init { cluster: ClusterId(7), nodes, shards, replication });
    catalogue.apply(&Command::RaiseVersion { to: version, nodes: vec![] });
    registrations.iter().for_each(|command| _ = catalogue.apply(command));
    assert_eq!(catalogue.apply(&Command::Form), Reply::Formed);
    confirm(&mut catalogue);
    catalogue
}

fn confirm(catalogue: &mut Catalogue) {
    let shards: Vec<ShardId> = catalogue.shards().keys().copied().collect();
    shards.into_iter().for_each(|shard| _ = catalogue.apply(&Command::ConfirmFormed { shard }));
}

/// Creates or resizes a placement.
fn place(catalogue: &mut Catalogue, name: &str, shards: u32, rules: &Rules) -> Reply {
    let reply = catalogue.apply(&Command::ChangePlacement(PlacementChange {
        name: name.into(),
        shards: Some(shards),
        rules: rules.clone(),
        readers: BTreeMap::new(),
        start_in: Duration::default(),
        absent: BTreeSet::new(),
    }));
    confirm(catalogue);
    reply
}

/// Returns rules with so many voters in each region from `home` on. The home region leads.
fn pinned(home: usize, regions: usize, voters: &[u8]) -> Rules {
    let region = |step: usize| format!("r{}", (home + step) % regions);
    let voters = Voters::In(voters.iter().enumerate().map(|(step, voters)| (region(step), *voters)).collect());
    Rules { voters, lead: vec![region(0)], apart: BTreeSet::new() }
}

/// Returns 150 nodes with a placement of 128 shards for each of their 7 regions, and one shard that is anywhere.
fn large(version: ClusterVersion, zones: u32, voters: &[u8]) -> Catalogue {
    let mut catalogue = Layout::new(&[22, 21, 22, 21, 22, 21, 21], zones).formed(version, 1, 3);
    for home in 0..7 {
        assert_eq!(place(&mut catalogue, &format!("p{home}"), 128, &pinned(home, 7, voters)), Reply::Placed);
    }
    catalogue
}

fn nodes_of(shard: &Shard) -> Vec<NodeId> {
    shard.replicas.iter().map(|replica| replica.node).collect()
}

fn counts(nodes: impl Iterator<Item = NodeId>) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    nodes.for_each(|node| *counts.entry(node).or_default() += 1);
    counts
}

fn replicas(catalogue: &Catalogue) -> BTreeMap<NodeId, usize> {
    counts(catalogue.shards().values().flat_map(nodes_of))
}

/// Returns the number of other nodes with which each node shares a shard.
fn peers(catalogue: &Catalogue) -> BTreeMap<NodeId, usize> {
    let mut pairs = BTreeSet::new();
    for nodes in catalogue.shards().values().map(nodes_of) {
        pairs.extend(nodes.iter().flat_map(|a| nodes.iter().map(move |b| (*a, *b))).filter(|(a, b)| a != b));
    }
    counts(pairs.into_iter().map(|(node, _)| node))
}

fn pairs(catalogue: &Catalogue) -> usize {
    peers(catalogue).values().sum::<usize>() / 2
}

fn most(counts: &BTreeMap<NodeId, usize>) -> usize {
    counts.values().copied().max().unwrap_or(0)
}

fn most_sets(catalogue: &Catalogue) -> usize {
    let sets: BTreeSet<_> = catalogue.shards().values().map(|shard| BTreeSet::from_iter(nodes_of(shard))).collect();
    most(&counts(sets.into_iter().flatten()))
}

fn most_led(catalogue: &Catalogue) -> usize {
    most(&counts(catalogue.shards().values().filter_map(Shard::home)))
}

fn replicas_rest(catalogue: &Catalogue) -> bool {
    wanted_moves(catalogue, &Reports::default()) == Default::default()
}

fn leaders_rest(catalogue: &Catalogue) -> bool {
    spread_leaders(catalogue, &Reports::default()).is_empty()
}

/// Checks the rules of all shards. Returns how many pairs of replicas share a region, and how many a zone.
fn checked_crowding(catalogue: &Catalogue) -> [usize; 2] {
    let (topology, mut crowding) = (Topology::of(catalogue), [0, 0]);
    for shard in catalogue.shards().values() {
        let sites = topology.all(&nodes_of(shard));
        assert_eq!(BTreeSet::from_iter(nodes_of(shard)).len(), sites.len(), "{shard:?}");
        assert!(topology.demand(&catalogue.rules(catalogue.placement_of(shard.id))).is_met(&sites), "{shard:?}");
        for (at, site) in sites.iter().enumerate() {
            let (region, zone) = crowd(&sites[..at], *site);
            crowding = [crowding[0] + region, crowding[1] + zone];
        }
    }
    crowding
}

/// Checks that sets give up nothing that a cluster has without them, leaders aside.
fn check_replicas(old: &Catalogue, new: &Catalogue) {
    assert_eq!(replicas(new), replicas(old));
    let (before, after) = (checked_crowding(old), checked_crowding(new));
    assert!(after[0] <= before[0] && after[1] <= before[1], "crowding grows from {before:?} to {after:?}");
    assert!(replicas_rest(new) || !replicas_rest(old), "replicas move");
}

#[test]
fn the_clusters_that_matter_have_few_pairs() {
    let mut lines = Vec::new();
    let mut compare = |name: String, [old, new]: [Catalogue; 2]| {
        check_replicas(&old, &new);
        assert!(leaders_rest(&new) || !leaders_rest(&old), "{name}");
        assert!(most_led(&new) <= most_led(&old), "{name}");
        let figures = |of: &Catalogue| format!("{} {} {}", pairs(of), most(&peers(of)), most_sets(of));
        lines.push(format!("{name}: {} -> {}", figures(&old), figures(&new)));
    };
    for regions in [&[7, 7, 7][..], &[3; 7], &[8, 7, 6], &[4, 4, 3, 3, 3, 2, 2]] {
        compare(format!("{regions:?}"), VERSIONS.map(|version| Layout::new(regions, 1).formed(version, 64, 3)));
    }
    for voters in [&[3][..], &[2, 1], &[1, 1, 1], &[2, 2, 1]] {
        for zones in [1, 3] {
            compare(format!("{voters:?} in {zones} zones"), VERSIONS.map(|version| large(version, zones, voters)));
        }
    }
    // The figures are the pairs, the most peers of a node, and the most sets of a node.
    let expected = [
        "[7, 7, 7]: 21 2 1 -> 21 2 1",
        "[3, 3, 3, 3, 3, 3, 3]: 21 2 1 -> 21 2 1",
        "[8, 7, 6]: 122 14 11 -> 39 5 4",
        "[4, 4, 3, 3, 3, 2, 2]: 21 2 1 -> 21 2 1",
        "[3] in 1 zones: 219 6 4 -> 219 6 4",
        "[3] in 3 zones: 444 16 8 -> 192 4 2",
        "[2, 1] in 1 zones: 1698 28 19 -> 553 10 8",
        "[2, 1] in 3 zones: 1698 28 19 -> 544 9 7",
        "[1, 1, 1] in 1 zones: 1922 31 19 -> 461 8 8",
        "[1, 1, 1] in 3 zones: 1922 31 19 -> 501 8 9",
        "[2, 2, 1] in 1 zones: 3237 54 31 -> 1417 24 15",
        "[2, 2, 1] in 3 zones: 3242 54 31 -> 1469 23 15",
    ];
    assert_eq!(lines, expected);
}

/// Old logs are replayed, so the digest is that of the code of 0.4, and must never change.
#[test]
fn version_0_4_places_as_it_always_did() {
    let mut text = String::new();
    for regions in [&[8, 7, 6][..], &[22], &[9, 1, 4, 4, 2], &[3; 7]] {
        for (zones, replication) in [(1, 1), (1, 3), (3, 3), (2, 5)] {
            let mut catalogue = Layout::new(regions, zones).formed(ClusterVersion::V0_4, 64, replication);
            place(&mut catalogue, "home", 50, &pinned(0, regions.len(), &[3]));
            place(&mut catalogue, "default", 100, &Rules::anywhere(replication));
            remove(&mut catalogue, &[5], Departure::Leaves);
            settle(&mut catalogue, &Reports::default());
            text.extend(catalogue.shards().values().map(|shard| format!("{:?}{:?}", nodes_of(shard), shard.home())));
        }
    }
    assert_eq!(xxhash_rust::xxh3::xxh3_64(text.as_bytes()), 18_001_855_072_253_980_086);
}

#[test]
fn moves_that_are_made_anyway_add_fewer_pairs() {
    let registrations = Layout::new(&[7, 7, 7], 1).registrations();
    let grown = VERSIONS.map(|version| {
        let mut catalogue = formed_by(&registrations[..3], version, 64, 3);
        registrations[3..].iter().for_each(|command| _ = catalogue.apply(command));
        settle(&mut catalogue, &Reports::default());
        pairs(&catalogue)
    });
    let repaired = VERSIONS.map(|version| {
        // Both versions place this cluster alike.
        let mut catalogue = Layout::new(&[22], 1).formed(version, 64, 3);
        assert_eq!(pairs(&catalogue), 44);
        remove(&mut catalogue, &[11], Departure::IsLost);
        let moves = wanted_moves(&catalogue, &Reports::default()).moves;
        let sources = moves.iter().flat_map(|wanted| nodes_of(&catalogue.shards()[&wanted.shard]));
        assert!(counts(sources.filter(|node| *node != NodeId(11))).len() >= 4);
        assert!(counts(moves.iter().filter_map(|wanted| wanted.to)).len() >= 6);
        settle(&mut catalogue, &Reports::default());
        pairs(&catalogue)
    });
    assert_eq!([grown, repaired], [[93, 82], [58, 52]]);
}

/// A new placement can make an older shard prefer another leader, with sets or without.
#[test]
fn new_placements_disturb_leaders_less_often() {
    let mut runner = TestRunner::deterministic();
    let mut disturbed = [0, 0];
    for _ in 0..100 {
        let cases = (layouts(12, 5), rules(), 1_u32..70, 1_u32..70);
        let (layout, rules, first, second) = cases.new_tree(&mut runner).unwrap().current();
        for (version, count) in VERSIONS.into_iter().zip(&mut disturbed) {
            let mut catalogue = layout.formed(version, first, 3);
            place(&mut catalogue, "p", second, &rules);
            *count += usize::from(!leaders_rest(&catalogue));
        }
    }
    assert!(disturbed[1] < disturbed[0], "{disturbed:?}");
}

fn layouts(region_size_max: u32, regions_max: usize) -> impl Strategy<Value = Layout> {
    let regions = prop::collection::vec(1..=region_size_max, 1..=regions_max);
    (regions, 1_u32..5, 1_u32..5).prop_map(|(regions, zones, providers)| Layout { regions, zones, providers })
}

fn replications() -> impl Strategy<Value = u8> {
    prop::sample::select(vec![1, 3, 3, 5])
}

/// Generates rules for the first regions. The nodes may be too few for them.
fn rules() -> impl Strategy<Value = Rules> {
    let voters = prop::sample::select(vec![&[3][..], &[2, 1], &[1, 1, 1], &[2, 2, 1]]);
    let base = prop_oneof![replications().prop_map(Rules::anywhere), voters.prop_map(|voters| pinned(0, 3, voters))];
    let apart = prop::collection::btree_set(prop::sample::select(vec![Apart::Zone, Apart::Provider]), 0..2);
    (base, apart).prop_map(|(base, apart)| Rules { apart, ..base })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_new_cluster_is_as_even_and_as_safe(layout in layouts(12, 7), shards in 1_u32..130, copies in replications()) {
        let [mut old, new] = VERSIONS.map(|version| layout.formed(version, shards, copies));
        check_replicas(&old, &new);
        prop_assert!(pairs(&new) <= pairs(&old));
        prop_assert!(leaders_rest(&new));
        prop_assert!(most_led(&new) <= most_led(&old) + 1);
        let before = old.shards().clone();
        old.apply(&Command::RaiseVersion { to: ClusterVersion::V0_5, nodes: vec![] });
        prop_assert_eq!((old.cluster_version(), old.shards()), (ClusterVersion::V0_5, &before));
        prop_assert!(replicas_rest(&old) && leaders_rest(&old), "an upgrade moves nothing");
    }

    #[test]
    fn nodes_with_similar_loads_have_few_peers(
        regions in prop::collection::vec(6_u32..9, 1..8), zones in 1_u32..4,
        shards in 64_u32..200, copies in replications(),
    ) {
        let catalogue = Layout::new(&regions, zones).formed(ClusterVersion::V0_5, shards, copies);
        let peers = peers(&catalogue);
        prop_assert!(most(&peers) <= 3 * usize::from(copies - 1), "{:?}", peers);
    }

    #[test]
    fn placements_and_resizes_are_as_even_and_as_safe(
        layout in layouts(12, 5), rules in rules(), shards in prop::array::uniform3(1_u32..100),
    ) {
        let [mut old, mut new] = VERSIONS.map(|version| layout.formed(version, shards[0], 3));
        for count in &shards[1..] {
            let last_before = new.last_shard();
            prop_assert_eq!(place(&mut old, "p", *count, &rules), place(&mut new, "p", *count, &rules));
            check_replicas(&old, &new);
            let changes = spread_leaders(&new, &Reports::default());
            prop_assert!(changes.first().is_none_or(|change| change.0 <= last_before), "a new shard has a bad leader");
        }
    }

    #[test]
    fn small_clusters_are_unchanged(layout in layouts(3, 3), rules in rules(), shards in 1_u32..40) {
        prop_assume!(layout.regions.iter().sum::<u32>() <= 7);
        let [old, new] = VERSIONS.map(|version| {
            let mut catalogue = layout.formed(version, shards, 3);
            place(&mut catalogue, "p", shards, &rules);
            let lost = Reports { silent: [NodeId(1)].into(), ..Reports::default() };
            settle(&mut catalogue, &lost);
            catalogue
        });
        prop_assert_eq!(old.shards(), new.shards());
    }

    #[test]
    fn a_cluster_in_sets_comes_to_rest(layout in layouts(8, 4), shards in 1_u32..50, copies in replications()) {
        let mut catalogue = layout.formed(ClusterVersion::V0_5, shards, copies);
        catalogue.apply(&joins(100, "r0"));
        settle(&mut catalogue, &Reports::default());
        remove(&mut catalogue, &[1], Departure::Leaves);
        prop_assert_eq!(settle(&mut catalogue, &Reports::default()).stuck, []);
        prop_assert!(!replicas(&catalogue).contains_key(&NodeId(1)));
        checked_crowding(&catalogue);
    }
}
