//! Histograms of drawn observations, compared with what the observations themselves give.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

fn observed(schema: i32, zero_threshold: f64, values: &[f64]) -> NativeHistogram {
    let side = |sign: f64| {
        let mut counts = BTreeMap::new();
        for size in values.iter().map(|value| value * sign).filter(|size| *size > zero_threshold) {
            *counts.entry((size.log2() * 2_f64.powi(schema)).ceil() as i64).or_insert(0.0) += 1.0;
        }
        Vec::from_iter(counts)
    };
    NativeHistogram {
        layout: BucketLayout::Exponential { schema, zero_threshold },
        kind: CountKind::Counter,
        count: values.len() as f64,
        sum: values.iter().fold(0.0, |sum, value| sum + value),
        zero_count: values.iter().filter(|value| value.abs() <= zero_threshold).count() as f64,
        negative: side(-1.0),
        positive: side(1.0),
    }
}

/// Multiples of 1/16, whose sums are exact.
fn values() -> impl Strategy<Value = Vec<f64>> {
    prop::collection::vec((-2_000..9_000).prop_map(|parts| f64::from(parts) / 16.0), 1..40)
}

#[test]
fn the_stored_text_is_fixed() {
    let exponential = observed(0, 0.001, &[-3.0, 0.0, 1.5, 3.0, 3.5, 100.0]);
    assert_eq!(exponential.to_stored().unwrap(), "0 0 0.001 6 105 1 0 1 2 1 2 1 2 7 1 1 1 2 1");
    let custom = NativeHistogram {
        layout: BucketLayout::Custom([0.5, 1e300].into()),
        kind: CountKind::Gauge,
        count: 2.5,
        sum: f64::NAN,
        positive: vec![(0, 0.0), (2, 2.5)],
        ..Default::default()
    };
    assert_eq!(custom.to_stored().unwrap(), "1 -53 0 2.5 NaN 0 2 0.5 1e300 0 2 0 1 2 1 0 2.5");
}

#[test]
fn a_histogram_that_is_too_fine_or_too_large_gets_a_lower_resolution() {
    let stored = |histogram: NativeHistogram| NativeHistogram::from_stored(&histogram.to_stored().unwrap()).unwrap();
    assert!(stored(observed(20, 0.0, &[1.5, 7.0])).is_same(&observed(8, 0.0, &[1.5, 7.0])));
    let positive = Vec::from_iter((0..100_000).map(|index| (index, 1.0)));
    let lowered = stored(NativeHistogram { positive, count: 1e5, ..observed(8, 0.0, &[]) });
    assert_eq!((lowered.layout.schema(), lowered.ranges().map(|bucket| bucket.count).sum()), (6, 1e5));
}

#[test]
fn invalid_histograms_are_refused() {
    let custom = |bounds: &[f64], index| NativeHistogram {
        layout: BucketLayout::Custom(bounds.into()),
        positive: vec![(index, 1.0)],
        ..Default::default()
    };
    for (histogram, reason) in [
        (observed(-5, 0.0, &[]), InvalidHistogram::Schema),
        (observed(0, f64::NAN, &[]), InvalidHistogram::ZeroThreshold),
        (NativeHistogram { count: -1.0, ..Default::default() }, InvalidHistogram::NegativeCount),
        (NativeHistogram { positive: vec![(1, 1.0), (1, 1.0)], ..Default::default() }, InvalidHistogram::Index),
        (custom(&[2.0, 1.0], 0), InvalidHistogram::Bounds),
        (custom(&[f64::NAN], 0), InvalidHistogram::Bounds),
        (custom(&[1.0], 2), InvalidHistogram::Index),
    ] {
        assert_eq!(histogram.to_stored(), Err(reason));
    }
}

proptest! {
    #[test]
    fn a_sum_is_the_histogram_of_all_observations(one in values(), other in values(), schemas in [-4..=8, -4..=8]) {
        let (first, second) = (observed(schemas[0], 0.0, &one), observed(schemas[1], 0.0, &other));
        let all = observed(schemas[0].min(schemas[1]), 0.0, &[one, other].concat());
        prop_assert!(first.plus(&second).unwrap().is_same(&all));
        prop_assert!(all.minus(&second).unwrap().is_same(&first.clone().at_most_schema(schemas[1])));
        prop_assert!(!all.is_reset_after(&first) && first.is_reset_after(&all));
    }

    #[test]
    fn a_wider_zero_bucket_loses_no_observation(one in values(), other in values(), threshold in 0.0..100.0) {
        let sum = observed(1, 0.0, &one).plus(&observed(1, threshold, &other)).unwrap();
        prop_assert!(sum.layout.zero_threshold() >= threshold);
        prop_assert_eq!(sum.ranges().map(|bucket| bucket.count).sum::<f64>(), sum.count);
    }

    #[test]
    fn a_quantile_is_in_the_bucket_of_the_true_one(mut values in values(), share in 0.01..0.99_f64) {
        let (estimate, _) = observed(3, 0.0, &values).quantile(share);
        values.sort_by(f64::total_cmp);
        let truth = values[(share * values.len() as f64).ceil() as usize - 1];
        prop_assert!((estimate - truth).abs() <= 0.1 * truth.abs(), "{estimate} for {truth}");
    }

    #[test]
    fn trims_split_the_observations_as_the_fraction_says(values in values(), at in -200.0..600.0) {
        let histogram = observed(2, 0.001, &values);
        let [below, above] = [TrimSide::Below, TrimSide::Above].map(|side| histogram.trimmed(side, at).count);
        prop_assert!((below + above - histogram.count).abs() < 1e-9);
        prop_assert!((histogram.fraction(f64::NEG_INFINITY, at).0 * histogram.count - below).abs() < 1e-9);
    }

    #[test]
    fn the_stored_text_keeps_all_bits(values in values(), schema in -4..=8, factor in 1e-300..1e300) {
        let histogram = observed(schema, 0.1, &values).times(factor);
        let text = histogram.clone().to_stored().unwrap();
        prop_assert!(NativeHistogram::from_stored(&text).unwrap().is_same(&histogram));
    }

    #[test]
    fn any_text_is_read_or_refused(text in "[01] (0|-53) (([0-3]|-1|1e9|NaN) ){5,14}[0-3]") {
        if let Some(histogram) = NativeHistogram::from_stored(&text) {
            prop_assert!(histogram.ranges().count() <= text.len());
            prop_assert!(histogram.plus(&histogram).is_ok());
        }
    }
}
