//! Tests of the cluster version: a cluster writes only what all of its nodes can read.

use super::*;

const ALL: [u32; 3] = [1, 2, 3];

/// A formed cluster of three nodes of the first version.
fn old() -> Catalogue {
    let mut catalogue = Catalogue::default();
    catalogue.apply(&init(7, 2));
    ALL.iter().for_each(|id| drop(catalogue.apply(&join(node(*id, 7_172)))));
    assert_eq!(catalogue.apply(&Command::Form), Reply::Formed);
    catalogue
}

#[test]
fn what_older_nodes_cannot_follow_is_refused_until_all_can() {
    let mut catalogue = old();
    catalogue.apply(&create("a", false));
    let before = catalogue.encode();
    let newer = [alter("a", Some(5), None, 0), create("날씨", false), runs(1, ClusterVersion::V0_2)];
    for command in &newer {
        let (code, says) = refused(catalogue.apply(command));
        assert_eq!(code, Code::WrongVersion, "{command:?}");
        assert!(says.contains("cluster version 0.2, and the current version is 0.1"), "{says}");
    }
    let (code, says) = refused(catalogue.apply(&raise(&ALL[..2])));
    assert_eq!((code, says.starts_with("n3 runs 0.1, which does not support")), (Code::WrongVersion, true), "{says}");
    assert_eq!(catalogue.encode(), before, "nothing has changed");
    assert_eq!(catalogue.apply(&raise(&ALL)), Reply::Raised(ClusterVersion::V0_2));
    for command in &newer {
        assert!(!matches!(catalogue.apply(command), Reply::Refused(_)), "{command:?}");
    }
    let encoded = catalogue.encode();
    assert_eq!(catalogue.apply(&raise(&[])), Reply::Raised(ClusterVersion::V0_2), "again it changes nothing");
    assert_eq!(catalogue.encode(), encoded);
}

#[test]
fn a_node_that_was_heard_of_counts_though_it_is_off_and_none_goes_back() {
    let mut catalogue = old();
    catalogue.apply(&raise(&ALL));
    catalogue.apply(&join(node(4, 7_172)));
    assert_eq!(catalogue.node_version(NodeId(4)), Some(ClusterVersion::V0_2), "it was asked when it was let in");
    let next = ClusterVersion::from_number(3);
    let all = catalogue.nodes().keys().map(|id| (*id, next)).collect();
    let (code, says) = refused(catalogue.apply(&Command::RaiseVersion { to: next, nodes: all }));
    assert_eq!((code, says.starts_with("n1 runs 0.2")), (Code::WrongVersion, true), "{says}");
    for id in 1..=4 {
        assert_eq!(catalogue.apply(&runs(id, next)), Reply::Joined(NodeId(id)));
    }
    assert_eq!(catalogue.apply(&Command::RaiseVersion { to: next, nodes: vec![] }), Reply::Raised(next));
    assert_eq!(refused(catalogue.apply(&runs(2, ClusterVersion::V0_2))).0, Code::WrongVersion);
}

/// A cluster that goes back to the previous release must find a catalogue that this release can read.
#[test]
fn a_catalogue_of_the_first_version_has_nothing_that_is_newer() {
    let keys = |catalogue: &Catalogue| catalogue.sections().into_iter().map(|(key, _)| key).collect::<Vec<_>>();
    let mut catalogue = old();
    assert!(!keys(&catalogue).contains(&b"versions".to_vec()));
    catalogue.apply(&raise(&ALL));
    assert!(keys(&catalogue).contains(&b"versions".to_vec()));
}

#[test]
fn a_node_is_registered_with_its_zone_and_may_move_to_another() {
    let mut catalogue = Catalogue::default();
    catalogue.apply(&init(7, 2));
    catalogue.apply(&join(node(1, 7_172)));
    catalogue.apply(&raise(&[1]));
    let new = |id: u32, zone| with_zone(NodeSpec { id: NodeId(0), ..node(id, 7_172) }, zone, ClusterVersion::V0_2);
    for (id, zone) in [(1, "a"), (2, "b"), (3, "a"), (3, "a")] {
        assert_eq!(catalogue.apply(&new(id, zone)), Reply::Joined(NodeId(id)));
    }
    assert_eq!(catalogue.apply(&with_zone(node(3, 9_000), "c", ClusterVersion::V0_2)), Reply::Joined(NodeId(3)));
    let catalogue = Catalogue::decode(&catalogue.encode()).expect("it reads what it wrote");
    let zones: Vec<_> = catalogue.nodes().keys().map(|id| &*catalogue.location(*id).zone).collect();
    assert_eq!(zones, ["a", "b", "c"]);
}
