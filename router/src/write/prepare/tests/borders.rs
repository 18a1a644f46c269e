//! Rows and frames on both sides of a border: s1 and s2 own the times before 100, and s3 the others.

use meridian_frame::FrameBuilder;
use meridian_types::{DatabaseId, SeriesKey};

use super::*;
use crate::write::encoded_frame::time_to_reserve;
use crate::write::split::split;
use crate::write::verdict::ShardOutcome;
use crate::write::{RequestIds, WriteAttempts};

/// Returns the rules before and after the resize.
fn resized() -> [Rules; 2] {
    let before = rules(&[("v", FieldType::F64), ("s", FieldType::Str)]);
    let sides = [
        (1, Timestamp::MIN, time(100), before.database.epochs[0].table.clone().into()),
        (2, time(100), Timestamp::END, vec![3; SLOTS]),
    ];
    let epochs = sides.map(|(id, start, end, slots)| v1::Epoch {
        id,
        range: TimeRange::new(start, end).ok().map(Into::into),
        slots,
        ..Default::default()
    });
    let update = v1::CatalogueUpdate {
        version: 8,
        cluster_version: ClusterVersion::NEWEST.number(),
        epochs: Some(v1::EpochList { epochs: epochs.into() }),
        ..Default::default()
    };
    let map = Arc::new(before.map.updated(update).unwrap());
    [before.clone(), Rules { database: Arc::clone(&map.databases["d"]), map, ..before }]
}

fn key(host: &str) -> SeriesKey {
    SeriesKey::from_tags(&mut [("host", host)]).unwrap()
}

/// Returns a host of s1 and one of s2.
fn hosts(rules: &Rules) -> [String; 2] {
    [1, 2].map(|shard| {
        let mut hosts = (0..100).map(|host| host.to_string());
        hosts.find(|host| rules.database.shard_of("cpu", &key(host), time(0)) == Some(ShardId(shard))).unwrap()
    })
}

fn frame(rows: &[(&str, i64)]) -> Frame {
    let mut frame = FrameBuilder::new();
    for (host, at) in rows {
        frame.push("cpu", &key(host), time(*at), &[("v", ValueRef::F64(1.0))]).unwrap();
    }
    Frame::check(frame.finish()).unwrap()
}

/// Returns the times in the first frame of each shard.
fn times(frames: &Frames) -> Vec<(u32, Vec<i64>)> {
    let checked = frames.iter().map(|(shard, frames)| (shard.0, Frame::check(frames[0].bytes.clone()).unwrap()));
    checked.map(|(shard, frame)| (shard, frame.tables()[0].times().to_vec())).collect()
}

#[test]
fn each_request_of_a_refused_shared_frame_sends_only_its_unstored_rows_again() {
    let [before, after] = resized();
    let [a, b] = hosts(&before);
    let texts = [format!("cpu,host={a} v=1 1\ncpu,host={b} v=1 2\ncpu,host={b} v=1"), format!("cpu,host={b} v=1 3")];
    let requests = texts.map(|text| (before.clone(), lines(&text)));
    let (shared, all) = prepare_together(&requests, &empty_cache());
    assert_eq!(times(&shared), [(1, vec![1]), (2, vec![2, 5_000, 3])]);
    let again = requests.iter().zip(all).map(|((_, source), prepared)| {
        let outcomes = prepared.unwrap().points.into_iter().map(|(shard, _)| ShardOutcome {
            failure: (shard == ShardId(2)).then(|| Failure::new(Code::StaleCatalogue, "why")),
            ..ShardOutcome::new(shard)
        });
        let mut attempts = WriteAttempts::default();
        attempts.record(DatabaseId(1), RequestIds::Router, outcomes.collect());
        times(&attempts.unsettled(prepare(&after, source).unwrap().frames))
    });
    assert_eq!(again.collect::<Vec<_>>(), [vec![(2, vec![2]), (3, vec![5_000])], vec![(2, vec![3])]]);
}

#[test]
fn backfill_and_the_present_both_go_by_number() {
    let [_, after] = resized();
    let cache = empty_cache();
    for (at, is_known) in [(100, false), (5, false), (101, true), (6, true), (102, true)] {
        let mut prepared = super::super::prepare(&after, &cache, &lines(&format!("cpu v=1 {at}"))).unwrap();
        let (shard, frames) = prepared.frames.pop_first().unwrap();
        assert_eq!(shard == ShardId(3), at >= 100);
        let number = Frame::check(frames[0].bytes.clone()).unwrap().tables()[0].runs()[0].series.number();
        assert_eq!(number, is_known.then_some(SeriesNumber(shard.0)));
        frames[0].learn(shard, &[SeriesNumber(shard.0)]);
    }
}

#[test]
fn a_time_is_reserved_only_if_a_later_frame_is_newer_than_the_first() {
    let [before, _] = resized();
    let text = "x".repeat(60_000);
    for (times, reserved) in
        [((0..40).collect::<Vec<_>>(), Some(time(39))), ((0..40).rev().collect(), None), (vec![1, 2], None)]
    {
        let body: Vec<_> = times.iter().map(|at| format!("cpu s=\"{at}{text}\" {at}")).collect();
        let (_, frames) = prepare(&before, &lines(&body.join("\n"))).unwrap().frames.pop_first().unwrap();
        assert_eq!(time_to_reserve(&frames), reserved);
    }
}

#[test]
fn a_frame_is_split_at_the_border_and_a_stored_part_keeps_its_bytes() {
    let both = resized();
    let [a, b] = hosts(&both[0]);
    let frame = frame(&[(&b, 100), (&b, 99), (&b, 101), (&a, 5)]);
    let [before, after] = both.map(|rules| split(&rules.map, &rules.database, &frame, None).unwrap());
    assert_eq!(times(&after.frames), [(1, vec![5]), (2, vec![99]), (3, vec![100, 101])]);
    assert_eq!(before.frames[&ShardId(1)][0].bytes, after.frames[&ShardId(1)][0].bytes);
    assert_eq!(after.borders, [v1::EpochBorder { time: 100, first_shard: 3 }]);
    let numbers = [1, 2, 3].map(|shard| (ShardId(shard), vec![SeriesNumber(10 * shard)]));
    assert_eq!(after.series_numbers(&numbers.into()), [(ShardId(3), SeriesNumber(30)), (ShardId(1), SeriesNumber(10))]);
}

#[test]
fn a_frame_for_one_shard_needs_keys_to_cross_the_border() {
    let [_, after] = resized();
    let [a, _] = hosts(&after);
    let mut numbered = FrameBuilder::new();
    let place = numbered.by_number("cpu", SeriesNumber(0), 0).unwrap();
    for at in [99, 100] {
        numbered.push_at(place, time(at), &[("v", ValueRef::F64(1.0))]).unwrap();
    }
    let numbered = Frame::check(numbered.finish()).unwrap();
    let keyed = frame(&[(&a, 99), (&a, 100)]);
    for (frame, shard, expected) in [
        (&numbered, 1, Err(Code::SendKeys)),
        (&numbered, 3, Err(Code::SendKeys)),
        (&keyed, 1, Ok(vec![(1, vec![99]), (3, vec![100])])),
        (&keyed, 9, Err(Code::SendKeys)),
    ] {
        let parts = split(&after.map, &after.database, frame, Some(ShardId(shard)));
        assert_eq!(parts.map(|parts| times(&parts.frames)).map_err(|failure| failure.code), expected);
    }
}
