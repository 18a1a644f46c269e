//! Seals against request ids, batches, deletes and restarts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_env::Rng;
use meridian_env::sim::SimHost;
use meridian_frame::FrameBuilder;
use meridian_raft::{Entry, Machine};
use meridian_types::{Incarnation, ReplicaId, SeriesKey, SeriesNumber, ValueRef};

use super::*;
use crate::tests::{apply, entry, shard};
use crate::{ShardCommand, ShardFiles};

const SEALED: Option<Code> = Some(Code::Sealed);

fn time(nanos: i64) -> Timestamp {
    Timestamp::new(nanos).unwrap()
}

fn frame(times: &[i64]) -> Bytes {
    let mut frame = FrameBuilder::new();
    for at in times {
        frame.push("m", &SeriesKey::default(), time(*at), &[("v", ValueRef::I64(1))]).unwrap();
    }
    frame.finish()
}

/// Applies a command to database 1, as the next entry and the request `seq`.
fn run(shard: &mut Shard, seq: u64, command: ShardCommand) -> Reply {
    let plain = entry(shard.index.0 + 1, seq, 1, Bytes::new());
    let (header, payload) = command.encode(plain.header);
    apply(shard, Entry { header, payload, ..plain })
}

fn upgraded(mut shard: Shard) -> Shard {
    run(&mut shard, 0, ShardCommand::Version(ClusterVersion::V0_3));
    shard
}

fn write(shard: &mut Shard, seq: u64, times: &[i64]) -> Option<Code> {
    run(shard, seq, ShardCommand::Write(frame(times))).refusal_code()
}

fn seal(shard: &mut Shard, attempt: u64, border: Option<i64>) {
    let stored = shard.unmarked_times();
    run(shard, 0, ShardCommand::Seal { seal: Seal { attempt, border: border.map(time) }, stored });
}

fn delete_all(shard: &mut Shard, seq: u64, border: Option<i64>) -> Reply {
    let selection = Selection::builder(TimeRange::ALL).build().unwrap().encode().into();
    run(shard, seq, ShardCommand::Delete { selection, newest_border: border.map(time) })
}

fn mark(shard: &Shard) -> Option<i64> {
    shard.sealing.marks.0.get(&DatabaseId(1)).map(|mark| mark.nanos())
}

fn open(files: ShardFiles) -> Shard {
    Shard::open(ShardId(1), Incarnation(1), ReplicaId(1), files, 0).unwrap().unwrap()
}

fn on_disk() -> Shard {
    let disk = SimHost::new("node", &Rng::from_seed(1)).env().disk;
    open(ShardFiles::offline(disk, "/s1".into(), Duration::from_secs(60), Arc::default()))
}

fn restarted(mut shard: Shard) -> Shard {
    let flushed = shard.freeze().unwrap()().unwrap();
    shard.install(flushed);
    open(shard.files.unwrap())
}

#[test]
fn the_highest_attempt_wins_and_a_refusal_leaves_the_id_free() {
    let mut shard = upgraded(shard());
    seal(&mut shard, 2, Some(100));
    assert_eq!([write(&mut shard, 1, &[99]), write(&mut shard, 2, &[5, 100])], [None, SEALED]);
    seal(&mut shard, 1, None);
    seal(&mut shard, 2, Some(500));
    assert_eq!((shard.border(), mark(&shard), shard.engine.stats().points), (Some(time(100)), Some(99), 1));
    assert_eq!(shard.check_router(false).unwrap_err().code, Code::WrongVersion);
    assert_eq!(shard.check_router(true), Ok(()));

    seal(&mut shard, 3, Some(200));
    assert_eq!([write(&mut shard, 2, &[5, 100]), write(&mut shard, 3, &[200])], [None, SEALED]);
    seal(&mut shard, 4, None);
    assert_eq!((write(&mut shard, 3, &[200]), shard.check_router(false)), (None, Ok(())));
}

#[test]
fn a_stored_request_keeps_its_outcome_and_its_mark_after_a_delete() {
    let mut shard = upgraded(shard());
    write(&mut shard, 1, &[150]);
    delete_all(&mut shard, 2, None);
    seal(&mut shard, 1, Some(100));
    assert_eq!((write(&mut shard, 1, &[150]), mark(&shard), shard.engine.stats().points), (None, Some(150), 0));
    run(&mut shard, 0, ShardCommand::Drop);
    assert_eq!((write(&mut shard, 3, &[300]), mark(&shard)), (Some(Code::NoDatabase), None));
}

#[test]
fn a_repetition_by_an_old_map_is_sealed_and_not_another_request() {
    let mut shard = upgraded(shard());
    seal(&mut shard, 1, Some(100));
    assert_eq!([write(&mut shard, 1, &[5]), write(&mut shard, 1, &[5, 100])], [None, SEALED]);
    assert_eq!(write(&mut shard, 1, &[6]), Some(Code::RequestIdReused));
}

#[test]
fn the_seal_comes_before_the_numbers_of_a_shared_table_and_is_not_recorded() {
    let mut shard = upgraded(shard());
    seal(&mut shard, 1, Some(100));
    let mut shared = FrameBuilder::new();
    let place = shared.by_number_shared(1, "m", SeriesNumber(7), 0);
    shared.push_at(place, time(100), &[("v", ValueRef::I64(1))]).unwrap();
    assert_eq!(run(&mut shard, 1, ShardCommand::Write(shared.finish())).refusal_code(), SEALED);
    assert_eq!(write(&mut shard, 1, &[5]), None);
}

#[test]
fn each_write_of_a_batch_meets_the_seal_by_itself() {
    let mut shard = upgraded(shard());
    seal(&mut shard, 1, Some(100));
    let writes = [5, 100, 6].map(|at| (entry(0, at as u64, 1, Bytes::new()).header, frame(&[at])));
    let Reply::Batch(replies) = run(&mut shard, 5, ShardCommand::Batch(writes.into())) else { panic!("a batch") };
    assert_eq!(replies.iter().map(Reply::refusal_code).collect::<Vec<_>>(), [None, SEALED, None]);
}

#[test]
fn no_seal_comes_between_the_frames_of_a_reserved_time() {
    let mut shard = upgraded(shard());
    assert_eq!(run(&mut shard, 0, ShardCommand::ReserveTime(time(150))).refusal_code(), None);
    seal(&mut shard, 1, Some(100));
    assert_eq!(run(&mut shard, 0, ShardCommand::ReserveTime(time(151))).refusal_code(), SEALED);
    assert_eq!((mark(&shard), write(&mut shard, 1, &[150])), (Some(150), None));
}

#[tokio::test]
async fn rows_of_an_older_release_get_the_same_mark_on_all_replicas() {
    let [mut leader, mut follower] = [on_disk(), shard()];
    for replica in [&mut leader, &mut follower] {
        write(replica, 1, &[150]);
        assert_eq!(replica.sealing, SealState::default(), "older releases could not read it");
    }
    let [mut leader, mut follower] = [restarted(leader), follower].map(upgraded);
    let stored = leader.unmarked_times();
    assert_eq!(stored, follower.unmarked_times(), "from a block, and from memory");
    for replica in [&mut leader, &mut follower] {
        run(replica, 0, ShardCommand::Seal { seal: Seal::default(), stored: stored.clone() });
        assert_eq!(mark(replica), Some(150));
    }
}

#[tokio::test]
async fn a_restart_keeps_the_seal_the_marks_and_the_borders_of_deletes() {
    let mut shard = upgraded(on_disk());
    write(&mut shard, 1, &[50]);
    let first = [delete_all(&mut shard, 2, None), delete_all(&mut shard, 3, Some(10))];
    assert!(matches!(first[1], Reply::Deleted { newest_border: Some(_), .. }));
    seal(&mut shard, 1, Some(100));
    let mut shard = restarted(shard);
    assert_eq!((write(&mut shard, 4, &[100]), mark(&shard)), (SEALED, Some(50)));
    assert_eq!([2, 3].map(|seq| delete_all(&mut shard, seq, Some(100))), first);
}

#[test]
fn a_recovered_shard_has_nothing_beyond_its_published_border() {
    let mut shard = upgraded(shard());
    write(&mut shard, 1, &[5, 150]);
    shard.reset_seal(Seal { attempt: 9, border: Some(time(100)) });
    assert_eq!((write(&mut shard, 2, &[100]), shard.engine.stats().points), (SEALED, 1));
}
