//! Arithmetic on histograms, bucket by bucket. Results have no empty buckets.

use crate::{Bucket, BucketLayout, CountKind, NativeHistogram};

/// Exponential and custom buckets have no common layout.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("histograms with exponential and with custom buckets cannot be combined")]
pub struct MixedLayouts;

impl NativeHistogram {
    /// Returns the sum.
    pub fn plus(&self, other: &Self) -> Result<Self, MixedLayouts> {
        self.plus_times(other, 1.0)
    }

    /// Returns the difference, which is a gauge.
    pub fn minus(&self, other: &Self) -> Result<Self, MixedLayouts> {
        self.plus_times(other, -1.0).map(|difference| Self { kind: CountKind::Gauge, ..difference })
    }

    /// Multiplies all counts, and the sum.
    #[must_use]
    pub fn times(self, factor: f64) -> Self {
        self.scaled(factor, |number| number * factor)
    }

    /// Divides all counts, and the sum. A division by zero leaves no bucket.
    #[must_use]
    pub fn divided_by(mut self, divisor: f64) -> Self {
        if divisor == 0.0 {
            (self.negative, self.positive) = Default::default();
        }
        self.scaled(divisor, |number| number / divisor)
    }

    /// Moves exponential buckets to a lower schema. Changes nothing for any other.
    #[must_use]
    pub fn at_most_schema(self, schema: i32) -> Self {
        match self.layout {
            BucketLayout::Exponential { schema: own, zero_threshold } if schema < own => {
                self.in_layout(&BucketLayout::Exponential { schema, zero_threshold }).into_owned()
            }
            _ => self,
        }
    }

    /// True if a counter cannot have got from `previous` to this sample by further observations.
    pub fn is_reset_after(&self, previous: &Self) -> bool {
        let is_finer = self.layout.schema() > previous.layout.schema()
            || self.layout.zero_threshold() < previous.layout.zero_threshold()
            || previous.end_of_bucket_around(self.layout.zero_threshold()).is_some();
        if self.count < previous.count || is_finer {
            return true;
        }
        let Ok(layout) = BucketLayout::common(self, previous) else { return true };
        let (now, before) = (self.in_layout(&layout), previous.in_layout(&layout));
        let has_fallen = |now, before| pairs(now, before).any(|(_, now, before)| now < before);
        now.zero_count < before.zero_count
            || has_fallen(&now.negative, &before.negative)
            || has_fallen(&now.positive, &before.positive)
    }

    fn plus_times(&self, other: &Self, sign: f64) -> Result<Self, MixedLayouts> {
        let layout = BucketLayout::common(self, other)?;
        let (one, other) = (self.in_layout(&layout), other.in_layout(&layout));
        let side = |one, other| pairs(one, other).map(|(index, one, other)| (index, one + sign * other)).collect();
        let sum = Self {
            kind: one.kind.joined(other.kind),
            count: one.count + sign * other.count,
            sum: one.sum + sign * other.sum,
            zero_count: one.zero_count + sign * other.zero_count,
            negative: side(&one.negative, &other.negative),
            positive: side(&one.positive, &other.positive),
            layout,
        };
        Ok(sum.compacted())
    }

    fn scaled(mut self, by: f64, scale: impl Fn(f64) -> f64) -> Self {
        let buckets = self.negative.iter_mut().chain(&mut self.positive).map(|(_, count)| count);
        for number in buckets.chain([&mut self.count, &mut self.sum, &mut self.zero_count]) {
            *number = scale(*number);
        }
        if by < 0.0 {
            self.kind = CountKind::Gauge;
        }
        self.compacted()
    }
}

impl CountKind {
    fn joined(self, other: Self) -> Self {
        match (self, other) {
            (Self::Gauge, _) | (_, Self::Gauge) => Self::Gauge,
            _ if self == other => self,
            _ => Self::Counter,
        }
    }
}

/// Returns each index that one of two lists has, with both counts.
fn pairs<'a>(mut one: &'a [Bucket], mut other: &'a [Bucket]) -> impl Iterator<Item = (i64, f64, f64)> {
    std::iter::from_fn(move || {
        let index = one.first().into_iter().chain(other.first()).map(|(index, _)| *index).min()?;
        let take = |list: &mut &'a [Bucket]| match list.split_first() {
            Some((&(first, count), rest)) if first == index => {
                *list = rest;
                count
            }
            _ => 0.0,
        };
        Some((index, take(&mut one), take(&mut other)))
    })
}
