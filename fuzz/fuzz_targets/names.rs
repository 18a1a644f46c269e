//! Fuzzes the reader of a series table's files: docs/internals/formats/names.md.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let names = meridian_engine::fuzz::names(bytes, 1);
    assert!(names.is_none_or(|names| names <= bytes.len()));
    meridian_engine::fuzz::paged_names(bytes);
});
