//! Fuzzes the check of snapshot offers, which peers send before a snapshot: docs/internals/formats/snapshot.md.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| meridian_raft::fuzz_offer(bytes));
