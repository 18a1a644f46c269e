//! Fuzzes the decoder of remote read.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| drop(meridian_dialect::remote_read::decode_request(bytes)));
