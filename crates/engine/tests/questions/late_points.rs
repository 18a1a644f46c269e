//! Compaction keeps up with late points and wrong clocks.

use std::path::Path;

use meridian_engine::{Engine, FlushPoint};
use meridian_env::Rng;
use meridian_env::sim::SimHost;
use meridian_frame::{Frame, FrameBuilder};
use meridian_types::{DatabaseId, SeriesKey, Timestamp, ValueRef};

const HOUR: i64 = 3_600_000_000_000;
const DAY: i64 = 24 * HOUR;

/// Returns the times of the stray points in a flush, as distances before the others.
type Lateness = fn(i64) -> Vec<i64>;

/// Returns the number of files after 300 flushes, an hour apart, each with all the compactions that follow.
fn files_after_flushes(lateness: Lateness, partition_max: i64) -> usize {
    let host = SimHost::new("n1", &Rng::from_seed(1));
    let mut engine = Engine::open(host.env_inline().disk, Path::new("/shard"), "s1/1/r1", 3).expect("valid");
    for flush in 1..=300 {
        let mut builder = FrameBuilder::new();
        for (series, before) in [0; 50].into_iter().chain(lateness(flush)).enumerate() {
            let key = SeriesKey::from_tags(&mut [("host", &format!("h{}", series % 50))]).expect("valid");
            let time = Timestamp::new(20_000 * DAY + flush * HOUR - before).expect("valid");
            builder.push("cpu", &key, time, &[("load", ValueRef::I64(flush))]).expect("valid");
        }
        engine.write(DatabaseId(1), &Frame::check(builder.finish()).expect("valid")).expect("valid");
        let mut task = engine.freeze(FlushPoint { index: flush as u64, mark: Vec::new(), state: Vec::new() }, |_| DAY);
        while let Some(next) = task {
            engine.install(next.run().expect("the disk is fine"));
            task = engine.upkeep(|_| partition_max);
        }
    }
    host.disk().files().len()
}

#[test]
fn late_points_leave_at_most_twice_the_files() {
    let cases: [(&str, Lateness); 6] = [
        ("a month late in every third flush", |flush| Vec::from_iter((flush % 3 == 0).then_some(30 * DAY))),
        ("two days late", |_| vec![2 * DAY]),
        ("any time of a year", |flush| vec![flush * 7_919 % 365 * DAY + 1]),
        ("a clock in 1970", |_| vec![20_000 * DAY]),
        ("a clock that is years ahead", |_| vec![-900 * DAY]),
        ("forty other days", |flush| (1..=40).filter(|_| flush % 3 == 0).map(|day| day * 5 * DAY).collect()),
    ];
    for partition_max in [i64::MAX, 90 * DAY] {
        let punctual = files_after_flushes(|_| Vec::new(), partition_max);
        let late = cases.map(|(name, lateness)| (name, files_after_flushes(lateness, partition_max)));
        println!("{punctual} files, and with late points: {late:?}");
        assert!(late.iter().all(|(_, files)| *files <= 2 * punctual));
    }
}
