//! Exact sums of native histograms, so that the result does not depend on the order of the series.

use std::cmp::Ordering;

use meridian_histogram::{Bucket, BucketLayout, CountKind, MixedLayouts, NativeHistogram};

use crate::kernels::CompactMoments;

/// The sum of one or more histograms. Those with the same layout are added exactly, and rounded once.
#[derive(Default, Debug)]
pub struct HistogramSum {
    /// Sorted by layout.
    parts: Vec<LayoutSum>,
    histograms: usize,
    /// For each [`CountKind`], true if a histogram has it.
    kinds: [bool; 4],
}

#[derive(Default, Debug)]
struct LayoutSum {
    layout: BucketLayout,
    /// Count, sum and zero count.
    totals: [CompactMoments; 3],
    negative: Vec<(i64, CompactMoments)>,
    positive: Vec<(i64, CompactMoments)>,
}

impl HistogramSum {
    /// Adds a histogram. Returns about how many more bytes the sum takes.
    pub fn add(&mut self, histogram: &NativeHistogram) -> usize {
        self.histograms += 1;
        self.kinds[histogram.kind as usize] = true;
        let found = self.parts.binary_search_by(|part| layout_order(&part.layout, &histogram.layout));
        if let Err(place) = found {
            self.parts.insert(place, LayoutSum { layout: histogram.layout.clone(), ..LayoutSum::default() });
        }
        let part = &mut self.parts[found.unwrap_or_else(|place| place)];
        for (total, number) in part.totals.iter_mut().zip([histogram.count, histogram.sum, histogram.zero_count]) {
            total.add(number, false);
        }
        let buckets =
            add_buckets(&mut part.negative, &histogram.negative) + add_buckets(&mut part.positive, &histogram.positive);
        usize::from(found.is_err()) * size_of::<LayoutSum>() + buckets * size_of::<(i64, CompactMoments)>()
    }

    /// Returns the sum.
    pub fn sum(&self) -> Result<NativeHistogram, MixedLayouts> {
        self.finish(CompactMoments::sum)
    }

    /// Returns the sum divided by the number of histograms.
    pub fn mean(&self) -> Result<NativeHistogram, MixedLayouts> {
        let histograms = self.histograms as f64;
        self.finish(|numbers| match numbers.sum() {
            sum if sum.is_finite() => sum / histograms,
            // The sum may overflow where the mean does not.
            _ => numbers.mean() * (numbers.count() as f64 / histograms),
        })
    }

    /// True if it has a histogram of a counter that was reset, and one of a counter that was not.
    pub fn has_conflicting_resets(&self) -> bool {
        self.kinds[CountKind::Reset as usize] && self.kinds[CountKind::Continued as usize]
    }

    /// True if custom buckets are joined, because the histograms have different bounds.
    pub fn has_different_bounds(&self) -> bool {
        self.parts.iter().filter(|part| part.layout.is_custom()).count() > 1
    }

    fn finish(&self, value: impl Fn(&CompactMoments) -> f64) -> Result<NativeHistogram, MixedLayouts> {
        let kind = if self.kinds[CountKind::Gauge as usize] { CountKind::Gauge } else { CountKind::Counter };
        let side = |sums: &[(i64, CompactMoments)]| {
            sums.iter().map(|(index, sum)| (*index, value(sum))).filter(|(_, count)| *count != 0.0).collect()
        };
        let mut parts = self.parts.iter().map(|part| {
            let [count, sum, zero_count] = part.totals.each_ref().map(&value);
            let (negative, positive) = (side(&part.negative), side(&part.positive));
            NativeHistogram { layout: part.layout.clone(), kind, count, sum, zero_count, negative, positive }
        });
        let first = parts.next().unwrap_or_default();
        parts.try_fold(first, |sum, part| sum.plus(&part))
    }
}

/// Returns the number of new buckets.
fn add_buckets(sums: &mut Vec<(i64, CompactMoments)>, buckets: &[Bucket]) -> usize {
    let (known, mut at) = (sums.len(), 0);
    for &(index, count) in buckets {
        // The histograms mostly have the same buckets.
        if at < known && sums[at].0 < index {
            at += sums[at..known].partition_point(|(other, _)| *other < index);
        }
        if at < known && sums[at].0 == index {
            sums[at].1.add(count, false);
            at += 1;
        } else {
            let mut sum = CompactMoments::default();
            sum.add(count, false);
            sums.push((index, sum));
        }
    }
    if sums.len() > known {
        sums.sort_by_key(|(index, _)| *index);
    }
    sums.len() - known
}

fn layout_order(one: &BucketLayout, other: &BucketLayout) -> Ordering {
    let [bounds, others] =
        [one, other].map(|layout| layout.custom_bounds().unwrap_or_default().iter().map(|bound| bound.to_bits()));
    (one.schema().cmp(&other.schema()))
        .then(one.zero_threshold().total_cmp(&other.zero_threshold()))
        .then_with(|| bounds.cmp(others))
}
