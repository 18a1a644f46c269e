//! Fuzzes the readers of a backup's index and of a restore point's header: docs/internals/formats/backup.md.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop(meridian_archive::fuzz_index(bytes));
    drop(meridian_archive::fuzz_point(bytes));
});
