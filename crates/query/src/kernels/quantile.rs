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
