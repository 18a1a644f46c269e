//! The bounds of buckets. Histograms with different layouts are combined in the finest one that all can be moved to.

use std::borrow::Cow;
use std::sync::Arc;

use crate::{Bucket, MixedLayouts, NativeHistogram};

/// The schema of the widest exponential buckets: each bound is 65,536 times the one before.
pub const SCHEMA_MIN: i32 = -4;
/// The schema of the narrowest exponential buckets: 256 of them lie between two powers of two.
pub const SCHEMA_MAX: i32 = 8;
/// The number that Prometheus sends in place of a schema if the bounds are custom.
pub const CUSTOM_SCHEMA: i32 = -53;

/// The bounds of all buckets of a histogram.
#[derive(Clone, PartialEq, Debug)]
pub enum BucketLayout {
    /// Bucket `i` ends at `2^(i / 2^schema)`, on both sides of zero.
    Exponential {
        /// The resolution.
        schema: i32,
        /// Observations up to this distance from zero are in a bucket of their own.
        zero_threshold: f64,
    },
    /// Bucket `i` ends at bound `i`, and one more at infinity.
    Custom(Arc<[f64]>),
}

/// A bucket with its bounds.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub struct BucketRange {
    /// The lower bound.
    pub lower: f64,
    /// The upper bound.
    pub upper: f64,
    /// True if the lower bound belongs to the bucket.
    pub has_lower: bool,
    /// True if the upper bound belongs to the bucket.
    pub has_upper: bool,
    /// Number of observations.
    pub count: f64,
}

impl Default for BucketLayout {
    fn default() -> Self {
        Self::Exponential { schema: 0, zero_threshold: 0.0 }
    }
}

impl BucketLayout {
    /// Returns the finest layout to which both of two histograms can be moved.
    pub(crate) fn common(one: &NativeHistogram, other: &NativeHistogram) -> Result<Self, MixedLayouts> {
        match (&one.layout, &other.layout) {
            (layout, same) if layout == same => Ok(layout.clone()),
            (Self::Custom(bounds), Self::Custom(others)) => {
                let is_shared = |bound: &f64| others.get(others.partition_point(|other| other < bound)) == Some(bound);
                Ok(Self::Custom(bounds.iter().copied().filter(is_shared).collect()))
            }
            (Self::Custom(_), _) | (_, Self::Custom(_)) => Err(MixedLayouts),
            (layout, other_layout) => {
                let mut zero_threshold = layout.zero_threshold().max(other_layout.zero_threshold());
                // A bucket cannot be split, so the zero bucket takes in all of it.
                while let Some(end) = [one, other].iter().find_map(|one| one.end_of_bucket_around(zero_threshold)) {
                    zero_threshold = end;
                }
                Ok(Self::Exponential { schema: layout.schema().min(other_layout.schema()), zero_threshold })
            }
        }
    }

    /// Returns the schema as Prometheus sends it.
    pub fn schema(&self) -> i32 {
        if let Self::Exponential { schema, .. } = self { *schema } else { CUSTOM_SCHEMA }
    }

    /// Returns the upper bound of the bucket around zero, or 0 if there is none.
    pub fn zero_threshold(&self) -> f64 {
        if let Self::Exponential { zero_threshold, .. } = self { *zero_threshold } else { 0.0 }
    }

    /// Returns the bounds unless they are exponential.
    pub fn custom_bounds(&self) -> Option<&[f64]> {
        if let Self::Custom(bounds) = self { Some(bounds) } else { None }
    }

    /// True unless the bounds are exponential.
    pub fn is_custom(&self) -> bool {
        matches!(self, Self::Custom(_))
    }

    /// Returns the upper bound of a bucket, without its sign.
    fn bound(&self, index: i64) -> f64 {
        match self {
            Self::Custom(_) if index < 0 => f64::NEG_INFINITY,
            Self::Custom(bounds) => bounds.get(index as usize).copied().unwrap_or(f64::INFINITY),
            Self::Exponential { schema, .. } => match index as f64 * 2_f64.powi(-schema) {
                // The bucket above this one is for infinity alone.
                1024.0 => f64::MAX,
                exponent => exponent.exp2(),
            },
        }
    }

    /// Returns a bucket above zero, or one with custom bounds.
    pub(crate) fn positive_range(&self, (index, count): Bucket) -> BucketRange {
        let has_lower = self.is_custom() && index == 0;
        BucketRange { lower: self.bound(index - 1), upper: self.bound(index), has_lower, has_upper: true, count }
    }

    pub(crate) fn negative_range(&self, (index, count): Bucket) -> BucketRange {
        let (lower, upper) = (-self.bound(index), -self.bound(index - 1));
        BucketRange { lower, upper, has_lower: true, has_upper: false, count }
    }
}

impl NativeHistogram {
    /// Returns the buckets that are not empty, from the lowest to the highest.
    pub fn ranges(&self) -> impl DoubleEndedIterator<Item = BucketRange> {
        let (layout, threshold) = (&self.layout, self.layout.zero_threshold());
        // The zero bucket may cover a part of its neighbours.
        let negative = self.negative.iter().rev().map(move |bucket| {
            let range = layout.negative_range(*bucket);
            BucketRange { upper: range.upper.min(-threshold), ..range }
        });
        let positive = self.positive.iter().map(move |bucket| match layout.positive_range(*bucket) {
            range if layout.is_custom() => range,
            range => BucketRange { lower: range.lower.max(threshold), ..range },
        });
        negative.chain([self.zero_range()]).chain(positive).filter(|range| range.count != 0.0)
    }

    pub(crate) fn zero_range(&self) -> BucketRange {
        let threshold = self.layout.zero_threshold();
        BucketRange { lower: -threshold, upper: threshold, has_lower: true, has_upper: true, count: self.zero_count }
    }

    /// Moves the observations to a layout of the same kind, whose bounds are all bounds of this histogram.
    pub(crate) fn in_layout(&self, layout: &BucketLayout) -> Cow<'_, Self> {
        if self.layout == *layout {
            return Cow::Borrowed(self);
        }
        let mut moved = Self { layout: layout.clone(), negative: Vec::new(), positive: Vec::new(), ..*self };
        let is_wider = layout.zero_threshold() > self.layout.zero_threshold();
        for (from, to) in [(&self.negative, &mut moved.negative), (&self.positive, &mut moved.positive)] {
            for &(index, count) in from {
                let index = match layout {
                    BucketLayout::Custom(bounds) => {
                        bounds.partition_point(|bound| *bound < self.layout.bound(index)) as i64
                    }
                    _ if is_wider && self.layout.bound(index - 1) < layout.zero_threshold() => {
                        moved.zero_count += count;
                        continue;
                    }
                    BucketLayout::Exponential { schema, .. } => ((index - 1) >> (self.layout.schema() - schema)) + 1,
                };
                match to.last_mut() {
                    Some((last, sum)) if *last == index => *sum += count,
                    _ => to.push((index, count)),
                }
            }
        }
        Cow::Owned(moved)
    }

    /// Returns the upper bound of the bucket with observations that a wider zero bucket would cut, if there is one.
    pub(crate) fn end_of_bucket_around(&self, threshold: f64) -> Option<f64> {
        if threshold <= self.layout.zero_threshold() {
            return None;
        }
        [&self.negative, &self.positive].into_iter().find_map(|side| {
            let (index, count) =
                *side.get(side.partition_point(|(index, _)| self.layout.bound(*index) <= threshold))?;
            (count != 0.0 && self.layout.bound(index - 1) < threshold).then(|| self.layout.bound(index))
        })
    }
}

impl BucketRange {
    /// True for the bucket around zero.
    pub(crate) fn has_zero(&self) -> bool {
        self.lower <= 0.0 && self.upper >= 0.0
    }

    /// Returns the share of the observations below a value inside the bucket. They are taken to be spread evenly, on a
    /// logarithmic scale unless `is_linear`.
    pub(crate) fn share_below(&self, value: f64, is_linear: bool) -> f64 {
        let [lower, upper, value] = [self.lower, self.upper, value].map(|x| if is_linear { x } else { x.abs().log2() });
        (value - lower) / (upper - lower)
    }
}
