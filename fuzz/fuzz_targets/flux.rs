//! Fuzzes Flux from the text to the answer.
#![no_main]

mod answer;

use meridian_language::{FluxQuery, QueryHandle};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let query = FluxQuery { text: text.into(), ..Default::default() };
    answer::take_all(|catalogue, now| query.start(catalogue, now, QueryHandle::default()));
});
