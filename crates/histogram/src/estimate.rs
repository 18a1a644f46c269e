//! Estimates from the buckets of a histogram, by Prometheus' rules. Inside a bucket, observations are taken to be
//! spread evenly: on a logarithmic scale in an exponential one, and on a linear scale in all others.

use crate::{BucketRange, NativeHistogram};

/// The effect on an estimate of observations that are NaN. They count as higher than all others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NanObservations {
    /// There are none.
    None,
    /// They have shifted the estimate.
    Some,
    /// The quantile is one of them.
    AtQuantile,
}

impl NativeHistogram {
    /// Estimates the value below which a share of the observations lies.
    pub fn quantile(&self, share: f64) -> (f64, NanObservations) {
        let plain = |value| (value, NanObservations::None);
        match share {
            ..0.0 => return plain(f64::NEG_INFINITY),
            _ if share > 1.0 => return plain(f64::INFINITY),
            _ if self.count == 0.0 || share.is_nan() => return plain(f64::NAN),
            _ => {}
        }
        // From the nearer end, fewer rounding errors add up. With NaN, the upper end is not known.
        let is_upwards = share < 0.5 || self.sum.is_nan();
        let rank = self.count * if is_upwards { share } else { 1.0 - share };
        let (mut bucket, passed) =
            if is_upwards { reach(self.ranges(), rank) } else { reach(self.ranges().rev(), rank) };
        match (self.layout.is_custom(), bucket.lower, bucket.upper) {
            (true, f64::NEG_INFINITY, ..=0.0) => return plain(bucket.upper),
            (true, f64::NEG_INFINITY, _) => bucket.lower = 0.0,
            (true, _, f64::INFINITY) => return plain(bucket.lower),
            (true, ..) => {}
            (false, ..) => bucket = self.on_used_side(bucket),
        }
        let passed = passed.min(self.count);
        if passed < rank {
            return if self.sum.is_nan() { (f64::NAN, NanObservations::AtQuantile) } else { plain(bucket.upper) };
        }
        let inside = if is_upwards { rank - (passed - bucket.count) } else { passed - rank } / bucket.count;
        let between = |lower: f64, upper: f64| lower + (upper - lower) * inside;
        let value = match self.layout.is_custom() || bucket.has_zero() {
            true => between(bucket.lower, bucket.upper),
            false => between(bucket.lower.abs().log2(), bucket.upper.abs().log2()).exp2().copysign(bucket.lower),
        };
        (value, self.numbers().1)
    }

    /// Estimates the share of the observations between two values.
    pub fn fraction(&self, lower: f64, upper: f64) -> (f64, NanObservations) {
        if self.count == 0.0 || lower.is_nan() || upper.is_nan() {
            return (f64::NAN, NanObservations::None);
        }
        if lower >= upper {
            return (0.0, NanObservations::None);
        }
        let (numbers, nans) = self.numbers();
        let [from, to] =
            [lower, upper].map(|value| self.rank(value).filter(|rank| *rank <= numbers).unwrap_or(numbers));
        ((to - from) / self.count, nans)
    }

    /// Estimates the variance, with each observation in the middle of its bucket. `sum` adds the squared deviations.
    pub fn variance(&self, sum: impl FnOnce(&mut [f64]) -> f64) -> f64 {
        let mean = self.sum / self.count;
        let squares = self.ranges().map(|bucket| {
            let middle = match self.layout.is_custom() {
                true => f64::midpoint(bucket.lower, bucket.upper),
                false if bucket.has_zero() => 0.0,
                false => (bucket.lower * bucket.upper).sqrt().copysign(bucket.upper),
            };
            bucket.count * (middle - mean) * (middle - mean)
        });
        sum(&mut squares.collect::<Vec<_>>()) / self.count
    }

    /// Estimates the number of observations below a value. Returns `None` if it is above all buckets.
    fn rank(&self, value: f64) -> Option<f64> {
        let mut below = 0.0;
        for bucket in self.ranges().map(|bucket| self.on_used_side(bucket)) {
            if value <= bucket.lower {
                return Some(below);
            }
            if value < bucket.upper {
                let is_linear = self.layout.is_custom() || bucket.has_zero();
                let inside = if bucket.lower == f64::NEG_INFINITY { 1.0 } else { bucket.share_below(value, is_linear) };
                return Some(below + bucket.count * inside);
            }
            below += bucket.count;
        }
        None
    }

    /// Ends the bucket around zero at zero, if there are other buckets on only one side of it.
    fn on_used_side(&self, bucket: BucketRange) -> BucketRange {
        match (bucket.has_zero(), self.negative.is_empty(), self.positive.is_empty()) {
            (true, true, false) => BucketRange { lower: 0.0, ..bucket },
            (true, false, true) => BucketRange { upper: 0.0, ..bucket },
            _ => bucket,
        }
    }

    /// Returns the number of observations that are not NaN.
    fn numbers(&self) -> (f64, NanObservations) {
        let numbers = if self.sum.is_nan() { self.ranges().map(|bucket| bucket.count).sum() } else { self.count };
        (numbers, if numbers < self.count { NanObservations::Some } else { NanObservations::None })
    }
}

/// Returns the bucket in which the count reaches a rank, or else the last one, and the count up to its far end.
fn reach(buckets: impl Iterator<Item = BucketRange>, rank: f64) -> (BucketRange, f64) {
    let mut reached = (BucketRange::default(), 0.0);
    for bucket in buckets {
        reached = (bucket, reached.1 + bucket.count);
        if reached.1 >= rank {
            break;
        }
    }
    reached
}
