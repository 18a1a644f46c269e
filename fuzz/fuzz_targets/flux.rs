//! Fuzzes Flux from the text to the answer.
#![no_main]

mod answer;

use meridian_language::{FluxQuery, FluxRun, QueryHandle};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let query = FluxQuery { text: text.into(), ..Default::default() };
    answer::take_all(|catalogue, now| FluxRun::new(query, catalogue, now, QueryHandle::default()));
});
