//! Estimates from classic histograms: series of cumulative counts that differ in their upper bound, the label `le`.

use meridian_types::metrics::NAME_TAG;

use crate::annotations::Annotations;
use crate::series::{VectorSeries, groups};

const BOUND_LABEL: &str = "le";
/// Counts whose relative difference is below this are equal but for rounding.
const ROUNDING_MAX: f64 = 1e-12;

/// The number of observations up to a bound.
#[derive(Clone, Copy, Debug)]
struct Bucket {
    bound: f64,
    count: f64,
}

/// `histogram_quantile`, with a share for each step. `at` is the place of the vector in the query.
pub(super) fn quantiles(
    vector: Vec<VectorSeries>,
    shares: &[f64],
    at: usize,
    notes: &mut Annotations,
) -> Vec<VectorSeries> {
    let mut has_raised = false;
    let quantiles = estimate(vector, at, notes, |step, buckets| match shares[step] {
        ..0.0 => f64::NEG_INFINITY,
        share @ ..=1.0 if is_complete(buckets) => {
            has_raised |= make_monotonic(buckets);
            quantile(buckets, share)
        }
        share if share > 1.0 => f64::INFINITY,
        _ => f64::NAN,
    });
    if has_raised {
        let text =
            "input to histogram_quantile needed to be fixed for monotonicity (a bucket has less than the one below)";
        notes.inform(at, text.into());
    }
    quantiles
}

/// `histogram_fraction`, with a lower and an upper value for each step.
pub(super) fn fractions(
    vector: Vec<VectorSeries>,
    ends: &[Vec<f64>],
    at: usize,
    notes: &mut Annotations,
) -> Vec<VectorSeries> {
    estimate(vector, at, notes, |step, buckets| fraction(buckets, ends[0][step], ends[1][step]))
}

/// Makes one series of each histogram. `function` gets a step and its buckets, which have ascending bounds.
fn estimate(
    mut vector: Vec<VectorSeries>,
    at: usize,
    notes: &mut Annotations,
    mut function: impl FnMut(usize, &mut [Bucket]) -> f64,
) -> Vec<VectorSeries> {
    for VectorSeries { labels, .. } in vector.extract_if(.., |series| bound(series).is_none()) {
        let name = labels.get(NAME_TAG);
        let metric = if name.is_empty() { String::new() } else { format!(" for metric name {name:?}") };
        let text = labels.get(BOUND_LABEL);
        notes.warn(at, format!("bucket label \"le\" is missing or has a malformed value of {text:?}{metric}"));
    }
    let mut buckets = Vec::new();
    let histograms = groups(vector, |series| series.labels.pairs().filter(|(name, _)| *name != BOUND_LABEL).collect());
    let estimates = histograms.into_iter().map(|histogram| {
        let mut members: Vec<_> =
            histogram.iter().filter_map(|series| Some((bound(series)?, &series.values))).collect();
        members.sort_by(|a, b| a.0.total_cmp(&b.0));
        let values = (0..histogram[0].values.len()).map(|step| {
            buckets.clear();
            // One bound may be written in several ways, such as 1 and 1.0.
            buckets.extend(members.chunk_by(|a, b| a.0 == b.0).filter_map(|same| {
                let count = same.iter().filter_map(|(_, values)| values[step]).reduce(|a, b| a + b)?;
                Some(Bucket { bound: same[0].0, count })
            }));
            (!buckets.is_empty()).then(|| function(step, &mut buckets))
        });
        VectorSeries { labels: histogram[0].labels.with(BOUND_LABEL, ""), drops_name: true, values: values.collect() }
    });
    estimates.collect()
}

fn bound(series: &VectorSeries) -> Option<f64> {
    series.labels.get(BOUND_LABEL).parse().ok()
}

fn is_complete(buckets: &[Bucket]) -> bool {
    buckets.last().is_some_and(|bucket| bucket.bound == f64::INFINITY)
}

/// Raises each count to the one before it. Returns true if that undid more than rounding.
fn make_monotonic(buckets: &mut [Bucket]) -> bool {
    let mut has_raised = false;
    for number in 1..buckets.len() {
        let below = buckets[number - 1].count;
        let count = &mut buckets[number].count;
        let is_rounding = (*count - below).abs() < ROUNDING_MAX * (count.abs() + below.abs()).min(f64::MAX);
        if is_rounding || *count < below {
            has_raised |= !is_rounding;
            *count = below;
        }
    }
    has_raised
}

/// Assumes that the observations of a bucket are spread evenly, and that the first one begins at zero if it can.
fn quantile(buckets: &[Bucket], share: f64) -> f64 {
    let [.., highest, all] = buckets else { return f64::NAN };
    let rank = share * all.count;
    match buckets[..buckets.len() - 1].iter().position(|bucket| bucket.count >= rank) {
        _ if all.count == 0.0 => f64::NAN,
        None => highest.bound,
        Some(0) if buckets[0].bound <= 0.0 => buckets[0].bound,
        Some(number) => {
            let lower = below(buckets, number);
            let upper = buckets[number];
            lower.bound + (upper.bound - lower.bound) * ((rank - lower.count) / (upper.count - lower.count))
        }
    }
}

fn fraction(buckets: &[Bucket], from: f64, to: f64) -> f64 {
    let total = buckets[buckets.len() - 1].count;
    if !is_complete(buckets) || total == 0.0 || from.is_nan() || to.is_nan() {
        return f64::NAN;
    }
    let [lower, upper] =
        [from, to].map(|value| rank(buckets, value)).map(|rank| if rank > total { total } else { rank });
    if from >= to { 0.0 } else { (upper - lower) / total }
}

/// Estimates the number of observations up to a value.
fn rank(buckets: &[Bucket], value: f64) -> f64 {
    let number = buckets.partition_point(|bucket| bucket.bound <= value);
    let lower = below(buckets, number);
    match buckets.get(number).filter(|_| lower.bound < value) {
        None => lower.count,
        Some(upper) if lower.bound == f64::NEG_INFINITY => upper.count,
        Some(upper) => lower.count + (upper.count - lower.count) * (value - lower.bound) / (upper.bound - lower.bound),
    }
}

/// Returns the lower end of a bucket.
fn below(buckets: &[Bucket], number: usize) -> Bucket {
    match number.checked_sub(1) {
        Some(before) => buckets[before],
        None => Bucket { bound: if buckets[0].bound > 0.0 { 0.0 } else { f64::NEG_INFINITY }, count: 0.0 },
    }
}
