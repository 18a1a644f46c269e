//! Fuzzes snappy and both versions of remote write. Each gets the bytes directly, because few of them are valid snappy.
#![no_main]

mod samples;

use bytes::Bytes;
use meridian_dialect::remote_write::{RemoteWriteVersion, decode};
use meridian_dialect::snappy;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop(snappy::decompress(bytes, &mut |reserved| {
        assert!(reserved <= 22 * (bytes.len() + 1));
        Ok(())
    }));
    for version in [RemoteWriteVersion::V1, RemoteWriteVersion::V2] {
        decode(version, &Bytes::copy_from_slice(bytes), &mut |_| Ok(())).iter().for_each(samples::check);
    }
});
