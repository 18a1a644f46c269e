//! Tests of recoveries in the catalogue.

use meridian_types::{LogIndex, LogPosition};

use super::*;
use crate::{RecoveryStep, ResizeStep};

const S1: ShardId = ShardId(1);

pub(super) fn recover(lost: &[u32]) -> Command {
    Command::Recover { lost: lost.iter().copied().map(NodeId).collect(), stalled: BTreeSet::new(), now: at(0) }
}

/// Reports term and index of a survivor, and returns the node that is to seed the shard then.
fn report(catalogue: &mut Catalogue, node: u32, last: Option<(u64, u64)>) -> Option<u32> {
    let replica = catalogue.replica_on(&catalogue.shards()[&S1], NodeId(node)).unwrap();
    let last = last.map(|(term, index)| LogPosition { term, leader: ReplicaId(1), index: LogIndex(index) });
    apply_stored(catalogue, &Command::StepRecovery(S1, RecoveryStep::Report(replica, last)));
    catalogue.recoveries()[&S1].next.as_ref().map(|next| next.home().unwrap().0)
}

fn seeded(catalogue: &Catalogue) -> Command {
    Command::StepRecovery(S1, RecoveryStep::Seeded(catalogue.recoveries()[&S1].next.as_ref().unwrap().preferred))
}

fn nodes(catalogue: &Catalogue) -> BTreeSet<u32> {
    catalogue.shards()[&S1].replicas.iter().map(|replica| replica.node.0).collect()
}

#[test]
fn the_latest_term_wins_unless_its_files_are_damaged() {
    let mut catalogue = current(1);
    catalogue.apply(&move_(1, 1, 4));
    assert_eq!(apply_stored(&mut catalogue, &recover(&[1, 2])), None);
    assert!(catalogue.is_forgotten(NodeId(1)) && catalogue.is_forgotten(NodeId(2)));
    assert_eq!(report(&mut catalogue, 3, Some((1, 90))), None, "the target of the move may have more");
    assert_eq!(report(&mut catalogue, 4, Some((2, 50))), Some(4));
    let outdated = seeded(&catalogue);
    assert_eq!(report(&mut catalogue, 4, None), Some(3));
    apply_stored(&mut catalogue, &outdated);
    assert_eq!(apply_stored(&mut catalogue, &move_(1, 3, 5)), Some(Code::NotReady));

    let done = seeded(&catalogue);
    apply_stored(&mut catalogue, &done);
    assert_eq!(nodes(&catalogue), [3, 4, 5].into());
    assert_eq!(catalogue.shards()[&S1].incarnation, Incarnation(2));
    assert!(!catalogue.recovered()[&S1]);
    let replace = Command::ReplaceReplica { shard: S1, replica: catalogue.shards()[&S1].preferred };
    assert_eq!(apply_stored(&mut catalogue, &replace), Some(Code::BadRequest), "it has the only copy");
    apply_stored(&mut catalogue, &recover(&[1, 2]));
    assert!(catalogue.recoveries().is_empty(), "a repetition");
}

#[test]
fn a_shard_with_a_majority_only_loses_the_replica() {
    let mut catalogue = current(1);
    catalogue.apply(&move_(1, 1, 4));
    catalogue.apply(&step(1, MoveStep::Switch));
    let mut worse = catalogue.clone();
    apply_stored(&mut catalogue, &recover(&[1]));
    assert!(catalogue.recoveries().is_empty());
    assert_eq!(nodes(&catalogue), [2, 3, 4].into(), "n4 may vote already");

    apply_stored(&mut worse, &recover(&[2, 4]));
    assert!(worse.recoveries().contains_key(&S1), "the voters after the move have no majority");
}

#[test]
fn a_shard_whose_last_survivor_is_lost_too_starts_empty() {
    let mut catalogue = current(1);
    apply_stored(&mut catalogue, &recover(&[1, 2]));
    report(&mut catalogue, 3, Some((1, 9)));
    assert_eq!(apply_stored(&mut catalogue, &recover(&[3, 4, 5])), Some(Code::BadRequest));
    assert_eq!(apply_stored(&mut catalogue, &recover(&[3, 4])), None);
    assert_eq!(report(&mut catalogue, 5, None), Some(5));
    let done = seeded(&catalogue);
    apply_stored(&mut catalogue, &done);
    assert!(catalogue.recovered()[&S1]);
}

#[test]
fn a_reader_is_a_survivor_but_no_part_of_a_majority() {
    let mut catalogue = current(1);
    catalogue.add_reader(S1, NodeId(4), None);
    catalogue.add_reader(S1, NodeId(5), None);
    assert_eq!(apply_stored(&mut catalogue, &recover(&[5])), None);
    assert!(catalogue.recoveries().is_empty());
    assert_eq!(apply_stored(&mut catalogue, &recover(&[1, 2])), None);
    assert_eq!(report(&mut catalogue, 3, Some((1, 5))), None);
    assert_eq!(report(&mut catalogue, 4, Some((1, 9))), Some(4));
    assert_eq!(catalogue.readers(S1), []);
}

#[test]
fn a_resize_does_not_rely_on_a_seal_that_a_recovery_may_lose() {
    let mut catalogue = current(1);
    catalogue.apply(&super::restored::resize(2));
    (2..=3).for_each(|shard| _ = catalogue.apply(&Command::ConfirmFormed { shard: ShardId(shard) }));
    let attempt = catalogue.resizes()["default"].seal.attempt;
    catalogue.step_resize("default", attempt, &ResizeStep::Seal(at(50), None)).unwrap();
    let attempt = catalogue.resizes()["default"].seal.attempt;
    assert_eq!(apply_stored(&mut catalogue, &recover(&[1, 2])), None);
    catalogue.step_resize("default", attempt, &ResizeStep::Publish { sealed: [S1].into(), now: at(0) }).unwrap_err();

    report(&mut catalogue, 3, Some((1, 5)));
    let attempt_of_seed = catalogue.version();
    let done = seeded(&catalogue);
    apply_stored(&mut catalogue, &done);
    assert!(catalogue.resizes()["default"].seal.attempt > attempt_of_seed);
}
