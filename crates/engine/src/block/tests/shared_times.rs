//! Tests series that have the same irregular times, as those of one scrape do.

use super::*;

/// Makes the series of two hosts in turns, with two chunks each. A tenth of the scrapes is late, and no value changes.
pub(super) fn scraped(series: u32, rows: i64) -> Series {
    let of_series = |number: u32| {
        let rng = Rng::from_seed((number % 2).into());
        let row = |at: i64| {
            let late_ms = if rng.u64().is_multiple_of(10) { rng.u64() % 64 } else { 0 };
            let time = (1_798_761_600_000 + 15_000 * at + late_ms.cast_signed()) * 1_000_000;
            (time, BTreeMap::from([(0, Value::F64(number.into()))]))
        };
        (number, vec![(0..rows).map(row).collect(), (rows..2 * rows).map(row).collect()])
    };
    (0..series).map(of_series).collect()
}

#[test]
fn a_constant_series_takes_a_few_bytes_a_chunk() {
    let [old, new] = FileFormat::ALL.map(|format| written(format, NUMBER, &scraped(200, 1_000)).0.len() / 400);
    assert!(new < 48 && old > 10 * new, "{old} and {new} bytes a chunk");
}

#[test]
fn a_reader_of_all_series_reads_shared_times_once() {
    let series = scraped(50, 500);
    let (block, file) = counted(FileFormat::V3, &series);
    let mut cursor = block.cursor();
    for (number, chunks) in &series {
        let read = read_chunks(&mut cursor, SeriesNumber(*number), TimeRange::ALL, Projection::All).expect("read");
        assert_eq!(all_rows(&read), *chunks);
    }
    assert_eq!(file.take_reads(), 1 + 50 + 1, "the page, each series, and the times");
    block.verify().expect("as written");
}

/// The series that stored the times may be deleted, and so may be left out by a compaction.
#[test]
fn a_copied_chunk_takes_its_times_along() {
    let [from_old, from_new] = FileFormat::ALL.map(|format| copy_without_the_first(format, FileFormat::V3));
    assert_eq!(from_old, from_new, "chunks of the old format are encoded again");
    assert!(from_new < written(FileFormat::V3, NUMBER, &scraped(6, 500)).1.bytes, "the times are still shared");
    assert!(copy_without_the_first(FileFormat::V3, FileFormat::V2) > 2 * from_new);
}

/// Returns the size of the copy.
fn copy_without_the_first(from: FileFormat, to: FileFormat) -> u64 {
    let series = scraped(6, 500);
    let (block, _) = counted(from, &series);
    let (disk, path) = (disk().mount(), Path::new("/copy"));
    let mut writer = BlockWriter::create(&*disk, path, (NUMBER + 1, DATABASE), to).expect("created");
    let mut scan = BlockScan::start(&block).expect("read");
    while let Some(number) = scan.series() {
        let chunks = scan.chunks(TimeRange::ALL).expect("read");
        if number.0 >= 2 {
            crate::flush::blocks::write_series(&mut writer, (HOME, number), &chunks, &types()).expect("written");
        }
        scan.next_series().expect("read");
    }
    let copy = Arc::new(Block::open(&*disk, path, &writer.finish().expect("written")).expect("opened"));
    for number in 2..6 {
        assert_eq!(all_rows(&chunks_of(&copy, number, TimeRange::ALL).expect("read")), series[&number]);
    }
    copy.meta().bytes
}

#[test]
fn damaged_times_show_in_each_series_that_has_them() {
    let (mut bytes, meta) = written(FileFormat::V3, NUMBER, &scraped(4, 500));
    bytes[layout::HEADER_BYTES + 30] ^= 1;
    let block = open(&bytes, &meta).expect("opened");
    let error = chunks_of(&block, 2, TimeRange::ALL).expect_err("damaged");
    assert_eq!(error.to_string(), "block block is corrupt at byte 24: the checksum of these times differs");
    assert_eq!(chunks_of(&block, 3, TimeRange::ALL).expect("of the other host").len(), 2);
}
