//! Exact quantiles, in linear time and without memory besides the values.

use std::cmp::Ordering;

/// Orders floats for quantiles: NaN first, then as IEEE 754's totalOrder does.
pub fn float_order(a: &f64, b: &f64) -> Ordering {
    b.is_nan().cmp(&a.is_nan()).then_with(|| a.total_cmp(b))
}

/// Returns the two values between which the quantile `share` lies, and the weight of the upper one. Both are the same
/// if that weight is zero. Returns `None` without values. Reorders `values`.
pub fn quantile_neighbours<T: Copy>(
    values: &mut [T],
    share: f64,
    order: impl Fn(&T, &T) -> Ordering,
) -> Option<(T, T, f64)> {
    let position = share.clamp(0.0, 1.0) * values.len().checked_sub(1)? as f64;
    let weight = position.fract();
    let (_, lower, above) = values.select_nth_unstable_by(position as usize, &order);
    let upper = if weight > 0.0 { above.iter().copied().min_by(order) } else { None };
    Some((*lower, upper.unwrap_or(*lower), weight))
}

/// Returns the quantile `share`, interpolated between its neighbours. Returns `None` without values. Reorders `values`.
pub fn quantile(values: &mut [f64], share: f64) -> Option<f64> {
    let (lower, upper, weight) = quantile_neighbours(values, share, float_order)?;
    Some(if weight > 0.0 { lower * (1.0 - weight) + upper * weight } else { lower })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn quantiles_are_those_of_the_sorted_values(
            mut values in prop::collection::vec((-9..9).prop_map(f64::from), 1..40), eighths in 0..=8_usize,
        ) {
            let found = quantile(&mut values, eighths as f64 / 8.0);
            values.sort_by(f64::total_cmp);
            let position = eighths * (values.len() - 1);
            let lower = values[position / 8];
            let upper = values[position.div_ceil(8)];
            prop_assert_eq!(found, Some(lower + (upper - lower) * (position % 8) as f64 / 8.0));
        }
    }

    #[test]
    fn odd_values_and_shares_have_an_answer() {
        assert_eq!(quantile(&mut [], 0.5), None);
        assert_eq!(quantile(&mut [1.0, f64::INFINITY, f64::NAN], 0.5), Some(1.0));
        assert_eq!([-1.0, 2.0, f64::NAN].map(|share| quantile(&mut [2.0, 1.0], share)), [1.0, 2.0, 1.0].map(Some));
    }
}
