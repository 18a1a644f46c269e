//! Fuzzes the readers of the answers that `import --from-prometheus` gets: remote read, and VictoriaMetrics' export.
#![no_main]

use meridian_dialect::history::HistoryWriter;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let added_labels = [("cluster".to_owned(), "eu".to_owned())];
    drop(HistoryWriter::new(0..1 << 42, &added_labels).read_response(bytes));
    drop(HistoryWriter::new(0..1 << 42, &added_labels).read_export(bytes));
});
