//! The line that fits some samples best. Its sums are exact until the result is made of them, so that no cut of the
//! data into shards or epochs can change it.

use super::ends::seconds;
use crate::kernels::{ExactSum, without_means};
use crate::wire::{DecodeError, Reader};

const WHAT: &str = "sums of samples";

/// Sums for the line that fits some samples best. Times are in seconds from the step for which it is made.
#[derive(Clone, Debug)]
pub(super) struct Trend {
    count: u64,
    has_nan: bool,
    /// The first value, if all values are equal.
    constant: Option<f64>,
    times: ExactSum,
    values: ExactSum,
    squares: ExactSum,
    products: ExactSum,
}

impl Trend {
    pub(super) fn of(times: &[i64], values: &[f64], step: i64) -> Option<Self> {
        let first = *values.first()?;
        let mut trend = Self {
            count: values.len() as u64,
            has_nan: values.iter().any(|value| value.is_nan()),
            constant: values.iter().all(|value| *value == first).then_some(first),
            times: ExactSum::default(),
            values: ExactSum::default(),
            squares: ExactSum::default(),
            products: ExactSum::default(),
        };
        if !trend.has_nan {
            for (time, value) in times.iter().zip(values) {
                let seconds = seconds(step, *time);
                trend.times.add(seconds);
                trend.values.add(*value);
                trend.squares.add_product(seconds, seconds);
                trend.products.add_product(seconds, *value);
            }
        }
        Some(trend)
    }

    pub(super) fn join(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.has_nan |= other.has_nan;
        self.constant = self.constant.filter(|constant| other.constant == Some(*constant));
        self.times.merge(other.times);
        self.values.merge(other.values);
        self.squares.merge(other.squares);
        self.products.merge(other.products);
    }

    /// Returns the slope in one second, and the value at the step. There must be two samples.
    pub(super) fn line(&self) -> Option<(f64, f64)> {
        if self.count < 2 {
            return None;
        }
        match self.constant {
            _ if self.has_nan => return Some((f64::NAN, f64::NAN)),
            Some(value) if value.is_finite() => return Some((0.0, value)),
            Some(_) => return Some((f64::NAN, f64::NAN)),
            None => {}
        }
        let count = self.count as f64;
        let (times, values) = (self.times.halves(), self.values.halves());
        let together = without_means(self.products.halves(), times, values, count);
        let slope = together / without_means(self.squares.halves(), times, times, count);
        Some((slope, values.0 / count - slope * times.0 / count))
    }

    /// Appends the sums for [`Trend::take`].
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend([u8::from(self.has_nan), u8::from(self.constant.is_some())]);
        out.extend_from_slice(&self.constant.unwrap_or_default().to_le_bytes());
        for sum in [&self.times, &self.values, &self.squares, &self.products] {
            sum.put(out);
        }
    }

    /// Reads what [`Trend::put`] wrote.
    pub(super) fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (count, has_nan, is_constant) = (reader.u64(WHAT)?, reader.flag(WHAT)?, reader.flag(WHAT)?);
        let constant = reader.f64(WHAT)?;
        let mut sum = || ExactSum::take(reader);
        Ok(Self {
            count,
            has_nan,
            constant: is_constant.then_some(constant),
            times: sum()?,
            values: sum()?,
            squares: sum()?,
            products: sum()?,
        })
    }
}
