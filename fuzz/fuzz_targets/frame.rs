//! Fuzzes the check of frames: docs/formats/frame.md.
#![no_main]

use bytes::Bytes;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| drop(meridian_frame::Frame::check_shared(Bytes::copy_from_slice(bytes))));
