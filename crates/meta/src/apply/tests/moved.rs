//! Tests of moves: each step is taken once, and never out of order.

use super::*;

/// A cluster whose fourth node has joined after the shards were placed on the others.
fn with_fourth() -> Catalogue {
    let mut catalogue = formed(2);
    assert_eq!(catalogue.apply(&runs_new(4)), Reply::Joined(NodeId(4)));
    catalogue
}

fn runs_new(id: u32) -> Command {
    with_zone(NodeSpec { id: NodeId(0), ..node(id, 7_172) }, "", ClusterVersion::NEWEST)
}

fn moving(reply: Reply) -> Move {
    let Reply::Moving(moving) = reply else { panic!("{reply:?}") };
    moving
}

fn says(reply: Reply) -> String {
    refused(reply).1
}

fn replicas(catalogue: &Catalogue) -> Vec<(u64, u32)> {
    catalogue.shards()[&ShardId(1)].replicas.iter().map(|replica| (replica.id.0, replica.node.0)).collect()
}

#[test]
fn a_replica_moves_step_by_step() {
    let mut catalogue = with_fourth();
    assert!(says(catalogue.apply(&move_(1, 1, 4))).contains("not in service yet"));
    assert_eq!(catalogue.apply(&Command::ConfirmFormed { shard: ShardId(1) }), Reply::Confirmed);
    let begun = moving(catalogue.apply(&move_(1, 1, 4)));
    assert_eq!(
        (begun.from.map(|from| from.node), begun.to, begun.phase),
        (Some(NodeId(1)), Some(Replica { id: ReplicaId(7), node: NodeId(4) }), MovePhase::Copying)
    );
    assert_eq!(moving(catalogue.apply(&move_(1, 1, 4))), begun, "asked again");
    assert!(says(catalogue.apply(&move_(1, 2, 4))).contains("already being moved, by m1"));
    let before = replicas(&catalogue);
    let members = begun.voters_of(&catalogue.shards()[&ShardId(1)]).into_keys().collect::<BTreeSet<_>>();
    let finish = step(1, MoveStep::Finish(members));
    assert_eq!(says(catalogue.apply(&finish)), "m1 is copying: see `meridian cluster moves`");
    assert_eq!(moving(catalogue.apply(&step(1, MoveStep::Switch))).phase, MovePhase::Switching);
    assert_eq!(replicas(&catalogue), before);
    assert!(says(catalogue.apply(&step(1, MoveStep::Finish(BTreeSet::new())))).contains("switching"));
    for _ in 0..2 {
        assert_eq!(moving(catalogue.apply(&finish)).phase, MovePhase::Done);
    }
    assert!(replicas(&catalogue).contains(&(7, 4)) && !replicas(&catalogue).iter().any(|(_, node)| *node == 1));
    let shard = &catalogue.shards()[&ShardId(1)];
    assert!(shard.replicas.iter().any(|replica| replica.id == shard.preferred));
    assert!(catalogue.move_of(ShardId(1)).is_none());
    assert_eq!(catalogue.replica_on(shard, NodeId(1)), None);
    assert!(says(catalogue.apply(&move_(1, 1, 4))).contains("n1 has no replica of s1"));
    assert!(says(catalogue.apply(&move_(1, 2, 3))).contains("n3 already has a replica of s1"));
    assert!(says(catalogue.apply(&step(9, MoveStep::Cancel))).contains("there is no move m9"));
}

#[test]
fn a_cancelled_move_leaves_all_as_it_was_and_its_replica_never_comes_back() {
    let mut catalogue = with_fourth();
    catalogue.apply(&Command::ConfirmFormed { shard: ShardId(1) });
    let before = replicas(&catalogue);
    let first = moving(catalogue.apply(&move_(1, 1, 4)));
    assert_eq!(moving(catalogue.apply(&step(1, MoveStep::Cancel))).phase, MovePhase::Cancelled);
    assert_eq!(says(catalogue.apply(&step(1, MoveStep::Switch))), "m1 is cancelled: see `meridian cluster moves`");
    assert_eq!(replicas(&catalogue), before);
    let second = moving(catalogue.apply(&move_(1, 1, 4)));
    let (new, old) = (second.to.expect("it moves there").id, second.from.expect("it moves from there").id);
    assert!(Some(new) > first.to.map(|to| to.id) && second.id > first.id);
    // Its files are lost on the way.
    let lost = Command::ReplaceReplica { shard: ShardId(1), replica: new };
    assert_eq!(catalogue.apply(&lost), Reply::Replaced);
    assert!(catalogue.replica_on(&catalogue.shards()[&ShardId(1)], NodeId(4)) > Some(new));
    let lost = Command::ReplaceReplica { shard: ShardId(1), replica: old };
    assert_eq!(catalogue.apply(&lost), Reply::Replaced);
    assert_eq!(Catalogue::decode(&catalogue.encode()).expect("it is consistent").encode(), catalogue.encode());
}

/// The leader may have changed the members already, or not: only it can tell how the move ends.
#[test]
fn a_move_that_is_cancelled_late_ends_as_the_members_say() {
    for has_changed in [false, true] {
        let mut catalogue = with_fourth();
        catalogue.apply(&Command::ConfirmFormed { shard: ShardId(1) });
        let begun = moving(catalogue.apply(&move_(1, 1, 4)));
        catalogue.apply(&step(1, MoveStep::Switch));
        for _ in 0..2 {
            assert_eq!(moving(catalogue.apply(&step(1, MoveStep::Cancel))).phase, MovePhase::Returning);
        }
        let before = replicas(&catalogue);
        assert!(says(catalogue.apply(&step(1, MoveStep::Switch))).starts_with("m1 is returning"));
        let shard = &catalogue.shards()[&ShardId(1)];
        let members = match has_changed {
            true => begun.voters_of(shard).into_keys().collect(),
            false => shard.replicas.iter().map(|replica| replica.id).collect(),
        };
        let ended = moving(catalogue.apply(&step(1, MoveStep::Finish(members))));
        let phase = if has_changed { MovePhase::Done } else { MovePhase::Cancelled };
        assert_eq!((ended.phase, replicas(&catalogue) == before), (phase, !has_changed));
    }
}

#[test]
fn a_copy_is_made_and_another_given_up() {
    let mut catalogue = with_fourth();
    catalogue.apply(&Command::ConfirmFormed { shard: ShardId(1) });
    let change = |catalogue: &mut Catalogue, from: Option<u32>, to: Option<u32>| {
        let (from, to) = (from.map(NodeId), to.map(NodeId));
        let command = Command::MoveReplica { shard: ShardId(1), from, to, reason: MoveReason::Rules, now: at(0) };
        let begun = moving(catalogue.apply(&command));
        assert_eq!(moving(catalogue.apply(&command)), begun, "asked again");
        let members = begun.voters_of(&catalogue.shards()[&ShardId(1)]).into_keys().collect();
        catalogue.apply(&step(begun.id.0, MoveStep::Switch));
        assert_eq!(moving(catalogue.apply(&step(begun.id.0, MoveStep::Finish(members)))).phase, MovePhase::Done);
        replicas(catalogue)
    };
    let first = replicas(&catalogue);
    assert_eq!(change(&mut catalogue, None, Some(4)), [&first[..], &[(7, 4)]].concat());
    for gone in first {
        let left = change(&mut catalogue, Some(gone.1), None);
        assert!(!left.contains(&gone));
        let shard = &catalogue.shards()[&ShardId(1)];
        assert!(shard.replicas.iter().any(|replica| replica.id == shard.preferred), "someone is there to lead");
    }
    assert_eq!(replicas(&catalogue), [(7, 4)]);
    let command = |from: Option<u32>| {
        let from = from.map(NodeId);
        Command::MoveReplica { shard: ShardId(1), from, to: None, reason: MoveReason::Rules, now: at(0) }
    };
    assert!(says(catalogue.apply(&command(Some(4)))).contains("the only replica of s1"));
    assert!(says(catalogue.apply(&command(None))).contains("n0 has no replica"));
}
