//! Fuzzes the stored text of native histograms, and all that is computed from two of them.
#![no_main]

use meridian_histogram::{NativeHistogram, TrimSide};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let all = Vec::from_iter(text.split('\n').take(2).filter_map(NativeHistogram::from_stored));
    for histogram in &all {
        if let Ok(stored) = histogram.clone().to_stored() {
            assert!(NativeHistogram::from_stored(&stored).is_some(), "{stored}");
        }
        let _ = (histogram.quantile(0.9), histogram.fraction(-1.0, 3.0), histogram.variance(|all| all.iter().sum()));
        let _ = [TrimSide::Below, TrimSide::Above].map(|side| histogram.trimmed(side, histogram.sum));
    }
    if let [one, other] = &all[..] {
        let _ = (one.plus(other), one.minus(other), one.is_reset_after(other));
    }
});
