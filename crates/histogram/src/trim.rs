//! PromQL's operators `</` and `>/`, which keep the observations on one side of a value.

use crate::{BucketRange, NativeHistogram};

/// The observations that stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrimSide {
    /// Those up to the value.
    Below,
    /// Those from the value on.
    Above,
}

impl NativeHistogram {
    /// Keeps the observations on one side of a value. If any go, the sum is estimated from the buckets that are left.
    #[must_use]
    pub fn trimmed(&self, side: TrimSide, value: f64) -> Self {
        let mut kept = Self { count: 0.0, sum: 0.0, ..self.clone() };
        let mut is_cut = false;
        let mut keep = |bucket: BucketRange, is_linear: bool| {
            if bucket.count == 0.0 {
                return 0.0;
            }
            let (count, middle) = bucket.part(side, value, is_linear);
            is_cut |= count != bucket.count;
            kept.count += count;
            kept.sum += count * middle;
            count
        };
        let is_linear = self.layout.is_custom();
        kept.positive.iter_mut().for_each(|bucket| bucket.1 = keep(self.layout.positive_range(*bucket), is_linear));
        kept.negative.iter_mut().for_each(|bucket| bucket.1 = keep(self.layout.negative_range(*bucket), is_linear));
        let zero = self.zero_range();
        let zero = match [&self.negative, &self.positive].map(|side| side.iter().any(|(_, count)| *count != 0.0)) {
            [false, true] => BucketRange { lower: 0.0, ..zero },
            [true, false] => BucketRange { upper: 0.0, ..zero },
            _ => zero,
        };
        // A zero bucket without width lies above its own value.
        let is_gone = side == TrimSide::Below && value <= zero.lower;
        let zero_count = keep(zero, true);
        if is_gone && zero_count != 0.0 {
            kept.count -= zero_count;
            is_cut = true;
        }
        kept.zero_count = if is_gone { 0.0 } else { zero_count };
        if is_cut { kept.compacted() } else { self.clone() }
    }
}

impl BucketRange {
    /// Returns the number of observations on one side of a value, and their estimated mean.
    fn part(self, side: TrimSide, value: f64, is_linear: bool) -> (f64, f64) {
        let (is_whole, is_cut) = match side {
            TrimSide::Below => (self.upper <= value, self.lower < value),
            TrimSide::Above => (self.lower >= value, self.upper > value),
        };
        match (side, self.lower, self.upper) {
            _ if is_whole => (self.count, middle(self.lower, self.upper, is_linear)),
            _ if !is_cut => (0.0, 0.0),
            // Nothing is known of a bucket without an end, so its observations lie beyond any value.
            (TrimSide::Below, f64::NEG_INFINITY, ..=0.0) => (self.count, value),
            (_, f64::NEG_INFINITY, ..=0.0 | f64::INFINITY) | (TrimSide::Below, _, f64::INFINITY) => (0.0, 0.0),
            (TrimSide::Above, _, f64::INFINITY) => (self.count, value),
            (_, f64::NEG_INFINITY, _) if value < 0.0 => (0.0, 0.0),
            (_, f64::NEG_INFINITY, _) => Self { lower: 0.0, ..self }.part(side, value, true),
            (TrimSide::Below, ..) => {
                (self.count * self.share_below(value, is_linear), middle(self.lower, value, is_linear))
            }
            (TrimSide::Above, ..) => {
                (self.count - self.count * self.share_below(value, is_linear), middle(value, self.upper, is_linear))
            }
        }
    }
}

fn middle(lower: f64, upper: f64, is_linear: bool) -> f64 {
    match (lower.is_infinite(), upper.is_infinite()) {
        (true, true) => 0.0,
        (true, false) if upper > 0.0 => upper / 2.0,
        (true, false) => upper,
        (false, true) => lower,
        (false, false) if is_linear => f64::midpoint(lower, upper),
        (false, false) => (lower * upper).abs().sqrt().copysign(upper),
    }
}
