//! Sums, means and deviations. They are exact until the result is rounded, so that neither the order of the values nor
//! their cut into shards or batches can change it.

use super::ExactSum;
use crate::wire::{DecodeError, Reader};

const WHAT: &str = "sums of samples";
/// Deviations below this share of the squares lose digits in [`without_means`].
const CANCELLATION: f64 = 1e-15;

/// Number, sum and squares of some floats. One NaN among them makes every result NaN.
#[derive(Clone, Default, Debug)]
pub struct Moments {
    pub(super) count: u64,
    has_nan: bool,
    sum: ExactSum,
    /// Stays at zero if nobody needs it.
    squares: ExactSum,
}

impl Moments {
    /// Adds a value. `squared` must be the same for all values, and true if a variance is wanted.
    #[inline]
    pub fn add(&mut self, value: f64, squared: bool) {
        self.count += 1;
        if value.is_nan() {
            self.has_nan = true;
            return;
        }
        self.sum.add(value);
        if squared {
            self.squares.add_product(value, value);
        }
    }

    /// Takes back a value that was added with its square, which must be finite.
    pub fn remove_squared(&mut self, value: f64) {
        self.count -= 1;
        self.sum.add(-value);
        self.squares.add_product(-value, value);
    }

    /// Adds the values of `other`.
    pub fn join(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.has_nan |= other.has_nan;
        self.sum.merge(other.sum);
        self.squares.merge(other.squares);
    }

    /// Returns the number of values.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the sum, rounded once.
    pub fn sum(&self) -> f64 {
        if self.has_nan { f64::NAN } else { self.sum.divided_by(1) }
    }

    /// Returns the mean, rounded once.
    pub fn mean(&self) -> f64 {
        if self.has_nan { f64::NAN } else { self.sum.divided_by(self.count.max(1)) }
    }

    /// Returns the variance of the values, of which these are all.
    pub fn variance(&self) -> f64 {
        self.squared_deviations() / self.count.max(1) as f64
    }

    /// Estimates the variance of a population of which these values are a sample. NaN for fewer than two.
    pub fn sample_variance(&self) -> f64 {
        if self.count < 2 { f64::NAN } else { self.squared_deviations() / (self.count - 1) as f64 }
    }

    fn squared_deviations(&self) -> f64 {
        if self.has_nan {
            return f64::NAN;
        }
        let count = self.count.max(1) as f64;
        let (sum, squares) = (self.sum.halves(), self.squares.halves());
        let mut deviations = without_means(squares, sum, sum, count);
        if deviations < squares.0 * CANCELLATION {
            deviations = self.deviations_of_near_values(sum, count);
        }
        if deviations.is_nan() { f64::NAN } else { deviations.max(0.0) }
    }

    /// Subtracts the rounded mean before anything else is rounded, so that equal values give exactly zero.
    fn deviations_of_near_values(&self, sum: (f64, f64), count: f64) -> f64 {
        let mean = self.mean();
        let mut excess = self.sum.clone();
        excess.add_product(-mean, count);
        let excess = excess.divided_by(1);
        let mut squares = self.squares.clone();
        for part in [sum.0, sum.1, excess] {
            squares.add_product(-mean, part);
        }
        squares.divided_by(1) - excess * excess / count
    }

    /// Returns the sums as bytes, which only this release reads.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        bytes
    }

    /// Reads what [`Moments::encode`] has returned.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::take(&mut Reader::at(bytes, 0))
    }

    /// Returns an upper bound on the bytes that [`Moments::put`] appends.
    pub(crate) fn encoded_len(&self) -> usize {
        9 + self.sum.encoded_len() + self.squares.encoded_len()
    }

    /// Appends the sums for [`Moments::take`].
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.count.to_le_bytes());
        out.push(self.has_nan.into());
        self.sum.put(out);
        self.squares.put(out);
    }

    /// Reads what [`Moments::put`] wrote.
    pub(crate) fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (count, has_nan) = (reader.u64(WHAT)?, reader.flag(WHAT)?);
        Ok(Self { count, has_nan, sum: ExactSum::take(reader)?, squares: ExactSum::take(reader)? })
    }
}

/// Returns `sum(a * b) - sum(a) * sum(b) / count`. Each sum comes in its two halves, because the difference may be tiny
/// beside both of its parts.
pub(crate) fn without_means(products: (f64, f64), a: (f64, f64), b: (f64, f64), count: f64) -> f64 {
    let high = a.0 * b.0;
    let low = a.0.mul_add(b.0, -high) + (a.0 * b.1 + a.1 * b.0);
    let mean = high / count;
    let rest = ((-mean).mul_add(count, high) + low) / count;
    (products.0 - mean) + (products.1 - rest)
}

/// Returns `sum / count`, rounded once, to nearest, ties to even. `count` must not be zero.
pub fn whole_mean(sum: i128, count: u64) -> f64 {
    let magnitude = sum.unsigned_abs();
    if magnitude == 0 {
        return 0.0;
    }
    // With the top bit set, the quotient has at least 64 bits: more than the 53 of a float and one for rounding. The
    // remainder only decides ties then, and the last bit does that as well.
    let shift = magnitude.leading_zeros();
    let (dividend, divisor) = (magnitude << shift, u128::from(count));
    let quotient = (dividend / divisor) | u128::from(dividend % divisor != 0);
    let mean = quotient as f64 / (1_u128 << shift) as f64;
    if sum < 0 { -mean } else { mean }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn equal_and_adjacent_values_have_exact_variances(value in -1e12..1e12_f64, count in 1..40) {
            let mut moments = Moments::default();
            (0..count).for_each(|_| moments.add(value, true));
            proptest::prop_assert_eq!(moments.variance(), 0.0);
            (0..count).for_each(|_| moments.add(value.next_up(), true));
            proptest::prop_assert_eq!(moments.variance().sqrt(), (value.next_up() - value) / 2.0);
        }
    }

    #[test]
    fn means_of_integers_are_rounded_once() {
        assert_eq!(whole_mean(0, 3), 0.0);
        assert_eq!(whole_mean(10, 4), 2.5);
        assert_eq!(whole_mean(-1, 3), -1.0 / 3.0);
        assert_eq!(whole_mean(1, u64::MAX), 1.0 / u64::MAX as f64);
        // Summed in f64 this would be 9007199254740992.
        assert_eq!(whole_mean(2 * ((1 << 53) + 1) + 2, 2), 9_007_199_254_740_994.0);
        assert_eq!(whole_mean(i128::MAX, 1), i128::MAX as f64);
        assert_eq!(whole_mean(i128::MIN, 1), i128::MIN as f64);
        assert_eq!(whole_mean(i128::from(i64::MAX) * 3, 3), i64::MAX as f64);
    }
}
