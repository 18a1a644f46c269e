//! Tests of nodes that leave: nothing that they hold is lost, and they never come back.

use super::*;

/// A cluster of four nodes, whose fourth holds nothing yet.
fn with_fourth() -> Catalogue {
    let mut catalogue = formed(2);
    assert_eq!(catalogue.apply(&joins(4, 4)), Reply::Joined(NodeId(4)));
    for shard in [1, 2] {
        assert_eq!(catalogue.apply(&Command::ConfirmFormed { shard: ShardId(shard) }), Reply::Confirmed);
    }
    catalogue
}

/// A new directory under the addresses of a node.
fn joins(nonce: u64, id: u32) -> Command {
    with_zone(NodeSpec { id: NodeId(0), nonce, ..node(id, 7_172) }, "", ClusterVersion::NEWEST)
}

fn says(reply: Reply) -> String {
    refused(reply).1
}

#[test]
fn a_node_leaves_once_it_holds_nothing() {
    let mut catalogue = with_fourth();
    let leaves = remove(&[2], Some(Departure::Leaves));
    for _ in 0..2 {
        assert_eq!(catalogue.apply(&leaves), Reply::Leaving);
    }
    assert!(!catalogue.may_lead(NodeId(2), at(0)) && catalogue.may_lead(NodeId(1), at(0)));
    assert!(says(catalogue.apply(&forget(2))).contains("still a part"));
    assert!(says(catalogue.apply(&forget(4))).contains("still a part"), "nobody asked it to leave");
    moved(&mut catalogue, 1, 2, 4);
    assert!(says(catalogue.apply(&move_(1, 1, 2))).contains("n2 is being decommissioned"));
    moved(&mut catalogue, 2, 2, 4);
    for _ in 0..2 {
        assert_eq!(catalogue.apply(&forget(2)), Reply::Leaving);
    }
    assert_eq!(catalogue.apply(&leaves), Reply::Leaving, "asked again, it is done");
    assert_eq!(refused(catalogue.apply(&remove(&[2], None))).0, Code::Removed, "it is too late to stay");
    assert_eq!(catalogue.nodes().keys().map(|id| id.0).collect::<Vec<_>>(), [1, 3, 4]);
    for back in [runs(2, ClusterVersion::NEWEST), joins(2, 2)] {
        assert_eq!(refused(catalogue.apply(&back)).0, Code::Removed);
    }
    let new = catalogue.apply(&joins(99, 2));
    assert_eq!(new, Reply::Joined(NodeId(5)), "its addresses are free, and its id is not");
    assert_eq!(Catalogue::decode(&catalogue.encode()).expect("it is consistent").encode(), catalogue.encode());
}

#[test]
fn the_others_must_be_able_to_hold_all_copies() {
    let mut catalogue = with_fourth();
    let too_few = "placement default has 2 nodes, and each of its 2 shards wants 3 voters on different ones: start \
                   another node, or change the rules with `meridian placement apply`";
    let refused = says(catalogue.apply(&remove(&[1, 2], Some(Departure::Leaves))));
    assert_eq!(refused, format!("without n1 and n2, {too_few}"));
    assert_eq!(catalogue.apply(&remove(&[1], Some(Departure::Leaves))), Reply::Leaving);
    let refused = says(catalogue.apply(&remove(&[2], Some(Departure::Leaves))));
    assert_eq!(refused, format!("without n2, {too_few}"), "one after the other");
    assert_eq!(catalogue.apply(&remove(&[1], None)), Reply::Leaving);
    assert_eq!(catalogue.apply(&remove(&[2], Some(Departure::Leaves))), Reply::Leaving, "the other one stays");
    assert!(says(catalogue.apply(&remove(&[9], None))).contains("n9 is not a node"));
}

#[test]
fn a_new_disk_takes_the_place_of_a_lost_one() {
    let mut catalogue = formed(1);
    let new = joins(99, 2);
    assert!(says(catalogue.apply(&new)).contains("run `meridian cluster replace n2`"));
    assert_eq!(catalogue.apply(&remove(&[2], Some(Departure::IsLost))), Reply::Leaving);
    assert_eq!(catalogue.apply(&new), Reply::Joined(NodeId(4)));
    let voters = |catalogue: &Catalogue| catalogue.voters(&[1, 2, 3].map(NodeId).into(), &BTreeSet::new());
    assert_eq!(voters(&catalogue), [1, 3, 4].map(NodeId).into());
}

#[test]
fn the_last_copy_of_a_shard_is_not_given_up() {
    let mut catalogue = formed(1);
    assert_eq!(catalogue.apply(&joins(4, 4)), Reply::Joined(NodeId(4)));
    assert_eq!(catalogue.apply(&remove(&[1, 2], Some(Departure::IsLost))), Reply::Leaving);
    assert!(says(catalogue.apply(&remove(&[3], Some(Departure::IsLost)))).contains("is the only replica of s1"));
}

#[test]
fn moves_to_a_node_that_leaves_are_cancelled_and_those_of_a_node_that_stays() {
    let mut catalogue = with_fourth();
    catalogue.apply(&move_(1, 1, 4));
    catalogue.apply(&move_(2, 1, 4));
    catalogue.apply(&step(2, MoveStep::Switch));
    assert_eq!(catalogue.apply(&remove(&[4], Some(Departure::Leaves))), Reply::Leaving);
    assert_eq!(
        catalogue.moves().map(|moving| moving.phase).collect::<Vec<_>>(),
        [MovePhase::Cancelled, MovePhase::Returning]
    );
    assert!(says(catalogue.apply(&forget(4))).contains("still a part"), "the members of s2 may have changed");
    let mut catalogue = with_fourth();
    catalogue.apply(&remove(&[1], Some(Departure::Leaves)));
    let (shard, now) = (ShardId(1), at(0));
    let (from, to) = (Some(NodeId(1)), Some(NodeId(4)));
    catalogue.apply(&Command::MoveReplica { shard, from, to, reason: MoveReason::Leaves, now });
    assert_eq!(catalogue.apply(&remove(&[1], None)), Reply::Leaving);
    assert!(catalogue.move_of(shard).is_none() && catalogue.departure(NodeId(1)).is_none());
}
