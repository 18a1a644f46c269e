//! Tests many small series. They share chunks, which compactions copy or merge as a whole, and no answer may show it.

use std::path::Path;

use meridian_env::Rng;
use meridian_env::sim::SimHost;

use super::*;
use crate::memtable::MemtableRows;

/// One frame: a row of each of some series, all at one time.
#[derive(Clone, Debug)]
struct Sweep {
    first: u16,
    series: u16,
    /// Only one of this many series has a row.
    step: u8,
    time: i64,
    measurement: u8,
    /// Number of fields of a row. The third one is text.
    fields: u8,
    flush: bool,
}

fn sweep() -> impl Strategy<Value = Sweep> {
    let first = prop_oneof![3 => Just(0_u16), 1 => 0..900_u16];
    let fields = prop_oneof![6 => Just(1_u8), 2 => Just(2), 1 => Just(3)];
    let measurement = prop_oneof![5 => Just(0_u8), 1 => Just(1)];
    let step = prop_oneof![4 => Just(1_u8), 1 => 2..5_u8];
    let parts = (first, 1..1_300_u16, step, -3_i64..30, measurement, fields, prop::bool::weighted(0.7));
    parts.prop_map(|(first, series, step, time, measurement, fields, flush)| Sweep {
        first,
        series,
        step,
        time,
        measurement,
        fields,
        flush,
    })
}

fn frame_of(sweep: &Sweep, value: i64) -> Frame {
    let mut builder = FrameBuilder::new();
    let measurement = format!("m{}", sweep.measurement);
    for host in (sweep.first..sweep.first + sweep.series).step_by(sweep.step.into()) {
        let text = format!("{host}");
        let fields = [
            ("a", ValueRef::I64(value + i64::from(host % 7))),
            ("b", ValueRef::F64(f64::from(host) / 4.0)),
            ("c", ValueRef::Str(&text)),
        ];
        let fields = &fields[..sweep.fields.into()];
        builder.push(&measurement, &key(&text), at(sweep.time), fields).expect("valid");
    }
    Frame::check(builder.finish()).expect("valid")
}

fn point(index: u64) -> crate::FlushPoint {
    crate::FlushPoint { index, mark: Vec::new(), state: Vec::new() }
}

/// Compacts until there is nothing left to do.
fn upkeep(engine: &mut Engine) {
    while let Some(task) = engine.upkeep(|_| 1_000) {
        let outcome = task.run().expect("the disk is fine");
        engine.install(outcome);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn what_series_share_is_what_each_has(sweeps in prop::collection::vec(sweep(), 1..14)) {
        let host = SimHost::new("n1", &Rng::from_seed(1));
        let open = || Engine::open(host.env_inline().disk, Path::new("/shard"), "s1/1/r1", 3).expect("whole files");
        let (mut engine, mut plain) = (open(), Engine::new(5));
        for (sweep, index) in sweeps.iter().zip(1..) {
            let frame = frame_of(sweep, index);
            for engine in [&mut engine, &mut plain] {
                engine.write(D1, &frame).expect("valid");
            }
            if !sweep.flush {
                continue;
            }
            let task = engine.freeze(point(index.cast_unsigned()), |_| 8).expect("there are rows");
            prop_assert_eq!(hash_of(&engine), hash_of(&plain), "while they are flushed");
            let outcome = task.run().expect("the disk is fine");
            engine.install(outcome);
            prop_assert_eq!(hash_of(&engine), hash_of(&plain), "from files");
            upkeep(&mut engine);
            prop_assert_eq!(hash_of(&engine), hash_of(&plain), "from merged files");
        }
        let index = sweeps.len() as u64 + 1;
        if let Some(task) = engine.freeze(point(index), |_| 8) {
            let outcome = task.run().expect("the disk is fine");
            engine.install(outcome);
        }
        drop(engine);
        prop_assert_eq!(hash_of(&open()), hash_of(&plain), "after a start");
    }
}

/// Each series has one row in each of eight flushes. A row must take only a few bytes on disk, before and after
/// compactions.
#[test]
fn a_series_of_a_row_a_flush_takes_little() {
    let host = SimHost::new("n1", &Rng::from_seed(1));
    let mut engine = Engine::open(host.env_inline().disk, Path::new("/shard"), "s1/1/r1", 3).expect("an empty disk");
    let (series, flushes) = (3_000, 8);
    let bytes = |engine: &Engine| {
        engine.file_set.iter().flat_map(|file_set| &file_set.blocks).map(|b| b.record.meta.bytes).sum()
    };
    for index in 1..=flushes {
        let sweep = Sweep { first: 0, series, step: 1, time: index * 10, measurement: 0, fields: 1, flush: true };
        engine.write(D1, &frame_of(&sweep, index)).expect("valid");
        let outcome =
            engine.freeze(point(index.cast_unsigned()), |_| 1_000).expect("rows").run().expect("the disk is fine");
        engine.install(outcome);
        let (rows, before): (i64, u64) = (index * i64::from(series), bytes(&engine));
        assert!(before < 4 * rows.cast_unsigned(), "{before} bytes for {rows} rows");
        upkeep(&mut engine);
    }
    assert!(engine.stats().blocks < 4, "they were merged");
    let plan = ask("m0", TimeRange::ALL, &[("a", FieldType::I64)], Vec::new());
    let found: usize =
        engine.view(D1, &plan).series(&NeededRange::of(&plan)).map(|one| one.expect("whole").times.len()).sum();
    assert_eq!(found, usize::from(series) * 8);
}

/// Returns a letter for the place of the rows of each of the first two series.
fn places(engine: &Engine) -> [char; 2] {
    [0, 1].map(|at| match engine.series.rows[at] {
        MemtableRows::Absent { .. } => '-',
        MemtableRows::Buffered(_) => 'b',
        MemtableRows::Scraped(_) | MemtableRows::Stream(_) => 's',
        MemtableRows::Own(_) => 'o',
    })
}

#[test]
fn few_rows_share_a_buffer_and_a_flush_frees_all_their_memory() {
    for (fields, of_many) in [(1, 's'), (2, 'o')] {
        let host = SimHost::new("n1", &Rng::from_seed(1));
        let mut engine = Engine::open(host.env_inline().disk, Path::new("/shard"), "s1/1/r1", 3).expect("no files");
        let write = |engine: &mut Engine, series, time| {
            let sweep = Sweep { first: 0, series, step: 1, time, measurement: 0, fields, flush: false };
            engine.write(D1, &frame_of(&sweep, time)).expect("valid");
        };
        write(&mut engine, 3_000, 0);
        let fields = u64::from(fields);
        assert!(engine.stats().row_bytes < (12 + 8 * fields) * 3_000, "a link and the values: {:?}", engine.stats());
        (1..20).for_each(|time| write(&mut engine, 1, time));
        assert_eq!(places(&engine), [of_many, 'b']);
        let outcome = engine.freeze(point(20), |_| 1_000).expect("rows").run().expect("the disk is fine");
        engine.install(outcome);
        assert_eq!((engine.stats().row_bytes, engine.stats().points), (0, 3_019 * fields));
        write(&mut engine, 2, 20);
        assert_eq!(places(&engine), [of_many, 'b'], "the first series had many rows before the flush");
    }
}

#[test]
fn a_stream_takes_late_samples_or_gives_all_to_its_series() {
    for (samples, (time, fields)) in [5, 2_500].into_iter().flat_map(|n| [(n, (3, 1)), (n, (n - 1, 1)), (n, (n, 2))]) {
        let sweep = |time, fields| Sweep { first: 0, series: 1, step: 1, time, measurement: 0, fields, flush: false };
        let (mut engine, mut plain) = (Engine::new(3), Engine::new(3));
        let mut all = FrameBuilder::new();
        for time in 0..samples {
            engine.write(D1, &frame_of(&sweep(time, 1), time * time)).expect("valid");
            // So many rows in one run go to no stream.
            for _ in 0..4 {
                all.push("m0", &key("0"), at(time), &[("a", ValueRef::I64(time * time))]).expect("valid");
            }
        }
        plain.write(D1, &Frame::check(all.finish()).expect("valid")).expect("valid");
        assert!(matches!(
            [&engine, &plain].map(|one| &one.series.rows[0]),
            [MemtableRows::Stream(_), MemtableRows::Own(_)]
        ));
        assert_eq!(hash_of(&engine), hash_of(&plain));
        for engine in [&mut engine, &mut plain] {
            engine.write(D1, &frame_of(&sweep(time, fields), -7)).expect("valid");
        }
        assert_eq!(hash_of(&engine), hash_of(&plain), "{samples} samples, then {fields} fields at {time}");
        for engine in [&mut engine, &mut plain] {
            engine.write(D1, &frame_of(&sweep(1, 1), -8)).expect("valid");
        }
        assert_eq!(hash_of(&engine), hash_of(&plain));
        let is_stream = matches!(engine.series.rows[0], MemtableRows::Stream(_));
        assert_eq!(is_stream, samples == 5 && fields == 1, "a short one takes late samples");
    }
}
