//! Fuzzes the reader of the log entries in a backup: docs/internals/formats/backup.md.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| drop(meridian_raft::decode_tail(bytes::Bytes::copy_from_slice(bytes))));
