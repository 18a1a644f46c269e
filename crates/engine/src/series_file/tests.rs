//! Tests the bytes of a file, and lookups in trees of several levels.

use std::path::Path;

use meridian_env::Rng;
use meridian_env::sim::SimHost;
use meridian_frame::{Frame, FrameBuilder};
use meridian_types::{DatabaseId, Timestamp, ValueRef};
use proptest::prelude::*;

use super::*;
use crate::{Engine, FlushPoint};

const SEED: u64 = 3;
const CPU: SeriesNumber = SeriesNumber(0);

fn key(number: u32) -> SeriesKey {
    SeriesKey::from_tags(&mut [("host", &format!("h{number}")), ("rack", &format!("r{}", number / 2 % 3))]).unwrap()
}

/// Writes so many new series in each flush, and returns the files after all merges.
fn files_of(are_dense: bool, flushes: &[u32]) -> Arc<[Arc<SeriesFile>]> {
    let disk = SimHost::new("n1", &Rng::from_seed(1)).env_inline().disk;
    let mut engine = Engine::open(disk, Path::new("/shard"), "s1/1/r1", SEED).unwrap();
    engine.write_dense_files(are_dense);
    for (series, index) in flushes.iter().zip(1..) {
        for _ in 0..*series {
            let mut builder = FrameBuilder::new();
            builder
                .push("cpu", &key(engine.next_series), Timestamp::new(1).unwrap(), &[("v", ValueRef::I64(1))])
                .unwrap();
            engine.write(DatabaseId(1), &Frame::check(builder.finish()).unwrap()).unwrap();
        }
        let mut task = engine.freeze(FlushPoint { index, mark: Vec::new(), state: Vec::new() }, |_| 10);
        while let Some(next) = task {
            engine.install(next.run().unwrap());
            task = engine.upkeep(|_| 10);
        }
    }
    engine.series_files()
}

#[test]
fn golden() {
    let goldens = [include_str!("../../testdata/names_v2.txt"), include_str!("../../testdata/names_v3.txt")];
    for (are_dense, golden) in [false, true].into_iter().zip(goldens) {
        let file = &files_of(are_dense, &[3])[0];
        let mut bytes = vec![0; file.record.bytes as usize];
        file.file().read_exact_at(&mut bytes, 0).unwrap();
        let found: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(found, golden.lines().filter(|line| !line.starts_with('#')).collect::<String>());
    }
}

proptest! {
    #[test]
    fn each_series_is_found_by_number_by_hash_and_by_tag(
        are_dense: bool,
        flushes in prop::collection::vec(1..40_u32, 1..6),
    ) {
        let files = files_of(are_dense, &flushes);
        prop_assert!(files.iter().flat_map(|file| file.numbers()).eq(0..flushes.iter().sum()));
        let mut reader = KeyReader::new(&files);
        for file in files.iter() {
            for number in file.numbers().rev() {
                prop_assert_eq!(reader.read(SeriesNumber(number)).unwrap(), (CPU, key(number)));
                let hash = key_hash(SEED, CPU, key(number).as_bytes());
                prop_assert_eq!(file.with_hash(hash).unwrap(), [SeriesNumber(number)]);
            }
            let in_rack = file.with_values(CPU, "rack", &["r".into(), "r1".into()], PageAccess::Disk).unwrap();
            prop_assert!(in_rack.iter().eq(file.numbers().filter(|number| number / 2 % 3 == 1)));
        }
    }

    #[test]
    fn an_entry_of_any_bytes_gives_no_series_and_no_panic(
        entry in prop::collection::vec(0..4_u8, 0..24),
        level in 0..3_u8,
    ) {
        let page = [&entry[..], &[entry.len() as u8, 0, 0, 0, 1, 0, level]].concat();
        prop_assert!(fuzz::read_any(&page) < 4, "no key is long enough for a number");
        let compressed = snap::raw::Encoder::new().compress_vec(&entry).unwrap();
        prop_assert!(fuzz::read_any(&[&compressed[..], &[0xff]].concat()) < 4);
    }
}
