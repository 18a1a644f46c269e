//! A backfill writes a few times what it stores, in whatever order its rows come.

use std::collections::BTreeSet;
use std::path::Path;

use meridian_engine::{Engine, FlushPoint};
use meridian_env::Rng;
use meridian_env::sim::SimHost;
use meridian_frame::{Frame, FrameBuilder};
use meridian_types::{DatabaseId, SeriesKey, Timestamp, ValueRef};

const DAY: i64 = 86_400_000_000_000;
const SERIES: i64 = 200;
const DAYS: i64 = 1_095;
const FLUSHES: usize = 73;

/// Loads a reading for each series and day. Returns the bytes of all files that were written, with the manifests, by
/// those that stay.
fn amplification(rows: &[(i64, i64)]) -> f64 {
    let rng = Rng::from_seed(1);
    let host = SimHost::new("n1", &rng);
    let mut engine = Engine::open(host.env_inline().disk, Path::new("/shard"), "s1/1/r1", 3).expect("valid");
    let (mut seen, mut written) = (BTreeSet::new(), 0);
    for (some, index) in rows.chunks(rows.len() / FLUSHES).zip(1..) {
        let mut builder = FrameBuilder::new();
        for (series, day) in some {
            let key = SeriesKey::from_tags(&mut [("meter", &format!("m{series}"))]).expect("valid");
            let time = Timestamp::new((19_000 + day) * DAY).expect("valid");
            let reading = ValueRef::F64((2_000 + rng.u64() % 256) as f64 / 100.0);
            builder.push("energy", &key, time, &[("kwh", reading)]).expect("valid");
        }
        engine.write(DatabaseId(1), &Frame::check(builder.finish()).expect("valid")).expect("valid");
        let mut task = engine.freeze(FlushPoint { index, mark: Vec::new(), state: Vec::new() }, |_| DAY);
        while let Some(next) = task {
            engine.install(next.run().expect("the disk is fine"));
            seen.remove(Path::new("/shard/MANIFEST"));
            let new = host.disk().files().into_iter().filter(|(path, _)| seen.insert(path.clone()));
            written += new.map(|(_, bytes)| bytes).sum::<u64>();
            task = engine.upkeep(|_| i64::MAX);
        }
    }
    let stats = engine.stats();
    assert!(stats.points == rows.len() as u64 && stats.blocks <= 64, "{stats:?}");
    written as f64 / stats.file_bytes as f64
}

#[test]
fn a_backfill_writes_less_than_ten_times_what_it_stores() {
    let by_series = Vec::from_iter((0..SERIES).flat_map(|series| (0..DAYS).map(move |day| (series, day))));
    let (mut by_time, mut shuffled) = (by_series.clone(), by_series.clone());
    by_time.sort_by_key(|(_, day)| *day);
    let rng = Rng::from_seed(2);
    shuffled.sort_by_cached_key(|_| rng.u64());
    let found = [by_series, by_time, shuffled].map(|rows| amplification(&rows));
    assert!(found.iter().all(|times| *times < 10.0), "by series, by time and shuffled: {found:?}");
}

#[test]
fn a_repeated_import_is_merged_once_the_flushes_have_stopped() {
    let host = SimHost::new("n1", &Rng::from_seed(1));
    let mut engine = Engine::open(host.env_inline().disk, Path::new("/shard"), "s1/1/r1", 3).expect("valid");
    let key = SeriesKey::from_tags(&mut [("meter", "m1")]).expect("valid");
    for index in 1..=2 {
        let mut builder = FrameBuilder::new();
        for time in 0..100 {
            let time = Timestamp::new(time).expect("valid");
            builder.push("energy", &key, time, &[("kwh", ValueRef::F64(1.5))]).expect("valid");
        }
        engine.write(DatabaseId(1), &Frame::check(builder.finish()).expect("valid")).expect("valid");
        let flush = engine.freeze(FlushPoint { index, mark: Vec::new(), state: Vec::new() }, |_| DAY);
        engine.install(flush.expect("there are rows").run().expect("the disk is fine"));
    }
    let points_after_each_round = [(); 2].map(|()| {
        assert!(engine.age_series());
        while let Some(task) = engine.upkeep(|_| i64::MAX) {
            engine.install(task.run().expect("the disk is fine"));
        }
        engine.stats().points
    });
    assert_eq!(points_after_each_round, [200, 100]);
}
