//! Prometheus' native histograms: their buckets, their arithmetic, the estimates that PromQL makes from them, and the
//! text in which they are stored. Pure. Knows no wire format and no query.

mod arithmetic; // sums, differences and counter resets
mod estimate; // quantiles, fractions and variance
mod layout; // bounds of buckets, and moves to coarser ones
mod text; // the stored form
mod trim; // the observations on one side of a value

#[cfg(test)]
mod tests;

pub use arithmetic::MixedLayouts;
pub use estimate::NanObservations;
pub use layout::{BucketLayout, BucketRange, CUSTOM_SCHEMA, SCHEMA_MAX, SCHEMA_MIN};
pub use text::InvalidHistogram;
pub use trim::TrimSide;

/// The index of a bucket in its layout, and its count.
pub type Bucket = (i64, f64);

/// One sample of a histogram. Counts are floats, because rates and means are histograms too.
#[derive(Clone, Default, Debug)]
pub struct NativeHistogram {
    /// The bounds of the buckets.
    pub layout: BucketLayout,
    /// The kind of its counts.
    pub kind: CountKind,
    /// Number of observations. It includes NaN, which is in no bucket.
    pub count: f64,
    /// Sum of the observations.
    pub sum: f64,
    /// Number of observations up to the zero threshold of an exponential layout.
    pub zero_count: f64,
    /// Buckets below zero, by ascending index, so the one nearest to zero is first. None with custom bounds.
    pub negative: Vec<Bucket>,
    /// Buckets above zero, or all those of custom bounds, by ascending index.
    pub positive: Vec<Bucket>,
}

/// The way in which the counts of a histogram relate to those of the sample before.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum CountKind {
    /// They only rise, except at a counter reset.
    #[default]
    Counter,
    /// A counter that is known to have been reset. Stored as [`CountKind::Counter`].
    Reset,
    /// A counter that is known not to have been reset. Stored as [`CountKind::Counter`].
    Continued,
    /// They go up and down.
    Gauge,
}

impl NativeHistogram {
    /// Returns about how much memory the histogram takes.
    pub fn bytes(&self) -> usize {
        let bounds = self.layout.custom_bounds().map_or(0, size_of_val);
        size_of::<Self>() + size_of_val(&self.negative[..]) + size_of_val(&self.positive[..]) + bounds
    }

    /// True if both have the same layout and the same bits in all counts. Empty buckets do not matter.
    pub fn is_same(&self, other: &Self) -> bool {
        let totals = |one: &Self| [one.count, one.sum, one.zero_count].map(f64::to_bits);
        self.layout == other.layout
            && totals(self) == totals(other)
            && filled_bits(&self.negative).eq(filled_bits(&other.negative))
            && filled_bits(&self.positive).eq(filled_bits(&other.positive))
    }

    /// Removes the empty buckets.
    fn compacted(mut self) -> Self {
        self.negative.retain(|(_, count)| *count != 0.0);
        self.positive.retain(|(_, count)| *count != 0.0);
        self
    }
}

fn filled_bits(buckets: &[Bucket]) -> impl Iterator<Item = (i64, u64)> {
    buckets.iter().filter(|(_, count)| *count != 0.0).map(|(index, count)| (*index, count.to_bits()))
}
