//! Fuzzes the reader of a backup's index: docs/internals/formats/backup.md.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| drop(meridian_archive::fuzz_index(bytes)));
