//! Fuzzes the check of frames: docs/internals/formats/frame.md.
#![no_main]

use bytes::Bytes;
use meridian_frame::Frame;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let at_most = Frame::points_at_most(bytes);
    if let Ok(frame) = Frame::check_shared(Bytes::copy_from_slice(bytes)) {
        assert!(at_most >= Some(frame.points() as u64));
    }
});
