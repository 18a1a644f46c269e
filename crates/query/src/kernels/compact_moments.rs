//! [`Moments`] that need no heap as long as two floats hold their sum exactly, which is nearly always. All results are
//! the same, bit for bit.
//!
//! Sent as `head:u16 high:f64 low:f64?`. The head is twice the count, plus 1 if `low` is there. A head of 0 is followed
//! by [`Moments`] instead.

use super::{Moments, whole_mean};
use crate::wire::{DecodeError, Reader};

/// Sums whose means and scales are far from underflow and overflow.
const ORDINARY_SUMS: std::ops::Range<f64> = 1e-200..1e200;
const EXPONENT_BITS: u64 = 0x7ff << 52;

/// See the module. The exact sum is `high + low + rest`.
#[derive(Clone, Default, Debug)]
pub(crate) struct CompactMoments {
    count: u64,
    high: f64,
    low: f64,
    /// Values that did not fit, and all whose squares are wanted. Its own count is not used.
    rest: Option<Box<Moments>>,
}

impl CompactMoments {
    /// See [`Moments::add`].
    #[inline]
    pub(crate) fn add(&mut self, value: f64, squared: bool) {
        self.count += 1;
        if squared { self.spill(value, true) } else { self.add_to_sum(value) }
    }

    /// Takes back a value that was added. Its square must be finite.
    #[inline]
    pub(crate) fn remove(&mut self, value: f64, squared: bool) {
        self.count -= 1;
        match &mut self.rest {
            Some(rest) if squared => rest.remove_squared(value),
            _ => self.add_to_sum(-value),
        }
    }

    #[inline]
    pub(crate) fn join(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.add_to_sum(other.high);
        self.add_to_sum(other.low);
        if let Some(rest) = other.rest {
            self.rest.get_or_insert_default().join(*rest);
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// See [`Moments::sum`].
    #[inline]
    pub(crate) fn sum(&self) -> f64 {
        if self.rest.is_none() { self.high + self.low } else { self.widened().sum() }
    }

    /// See [`Moments::mean`].
    pub(crate) fn mean(&self) -> f64 {
        self.mean_of_pair().unwrap_or_else(|| self.widened().mean())
    }

    /// See [`Moments::variance`].
    pub(crate) fn variance(&self) -> f64 {
        self.widened().variance()
    }

    pub(crate) fn widened(&self) -> Moments {
        let mut moments = self.rest.as_deref().cloned().unwrap_or_default();
        moments.add(self.high, false);
        moments.add(self.low, false);
        moments.count = self.count;
        moments
    }

    /// Appends the sums for [`CompactMoments::take`].
    #[inline]
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        if self.rest.is_some() || !(1..1 << 15).contains(&self.count) {
            out.extend([0, 0]);
            return self.widened().put(out);
        }
        let has_low = self.low != 0.0;
        out.extend_from_slice(&(2 * self.count as u16 + u16::from(has_low)).to_le_bytes());
        out.extend_from_slice(&self.high.to_le_bytes());
        if has_low {
            out.extend_from_slice(&self.low.to_le_bytes());
        }
    }

    /// Reads what [`CompactMoments::put`] wrote.
    #[inline]
    pub(crate) fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        const WHAT: &str = "a sum";
        let head = u16::from_le_bytes([reader.u8(WHAT)?, reader.u8(WHAT)?]);
        if head == 0 {
            return Moments::take(reader).map(Self::from);
        }
        let high = reader.f64(WHAT)?;
        let low = if head & 1 == 1 { reader.f64(WHAT)? } else { 0.0 };
        Ok(Self { count: (head / 2).into(), high, low, rest: None })
    }

    #[inline]
    fn add_to_sum(&mut self, value: f64) {
        let (high, error) = two_sum(self.high, value);
        let (low, lost) = two_sum(self.low, error);
        if lost == 0.0 {
            self.high = high;
            self.low = low;
        } else {
            self.spill(value, false);
        }
    }

    #[inline(never)]
    fn spill(&mut self, value: f64, squared: bool) {
        self.rest.get_or_insert_default().add(value, squared);
    }

    /// Returns the mean if a division of floats, or one of integers, rounds it only once.
    fn mean_of_pair(&self) -> Option<f64> {
        if self.rest.is_some() || !(1..1 << 53).contains(&self.count) {
            return None;
        }
        let (sum, error) = two_sum(self.high, self.low);
        let is_ordinary = ORDINARY_SUMS.contains(&sum.abs());
        if error == 0.0 || is_ordinary && self.count.is_power_of_two() {
            return Some(sum / self.count as f64);
        }
        let last_bit = f64::from_bits(sum.to_bits() & EXPONENT_BITS) * f64::EPSILON;
        let unit = last_bit / (1_u64 << 62) as f64;
        let units = (error / unit) as i64;
        let whole = (i128::from((sum / last_bit) as i64) << 62) + i128::from(units);
        (is_ordinary && units as f64 * unit == error).then(|| whole_mean(whole, self.count) * unit)
    }
}

impl From<Moments> for CompactMoments {
    fn from(mut moments: Moments) -> Self {
        Self { count: std::mem::take(&mut moments.count), high: 0.0, low: 0.0, rest: Some(Box::new(moments)) }
    }
}

/// Returns the rounded sum and its exact error (Knuth's TwoSum). The error is NaN unless all is finite.
#[inline]
fn two_sum(a: f64, b: f64) -> (f64, f64) {
    let sum = a + b;
    let of_b = sum - a;
    (sum, (a - (sum - of_b)) + (b - of_b))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn values() -> impl Strategy<Value = Vec<f64>> {
        let odd = prop::sample::select(vec![f64::MAX, -f64::MAX, f64::INFINITY, f64::NAN, -0.0, 5e-324, 1e-20, 1e30]);
        let values = prop::collection::vec(prop_oneof![20 => -1e3..1e3_f64, 1 => odd], 0..8);
        (values, prop::sample::select(vec![1.0, 1.0, 1.0, 1.0, 1e-310, 1e-200, 1e305]))
            .prop_map(|(values, scale)| values.iter().map(|value| value * scale).collect())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]

        #[test]
        fn results_are_those_of_moments(here in values(), there in values(), squared: bool) {
            let mut expected = Moments::default();
            here.iter().chain(&there).for_each(|value| expected.add(*value, squared));
            let mut sent = CompactMoments::default();
            there.iter().for_each(|value| sent.add(*value, squared));
            let mut bytes = Vec::new();
            sent.put(&mut bytes);
            let mut found = CompactMoments::default();
            here.iter().for_each(|value| found.add(*value, squared));
            found.join(CompactMoments::take(&mut Reader::at(&bytes, 0)).expect("what was put"));
            prop_assert_eq!(
                [found.sum(), found.mean(), found.variance()].map(f64::to_bits),
                [expected.sum(), expected.mean(), expected.variance()].map(f64::to_bits)
            );
        }
    }
}
