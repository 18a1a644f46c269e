//! `histogram_quantile` and `histogram_fraction`. Native histograms make their own estimates. Those from classic ones
//! are made here: series of cumulative counts that differ in their upper bound, the label `le`.

use meridian_histogram::{NanObservations, NativeHistogram};
use meridian_types::metrics::NAME_TAG;

use crate::annotations::{Annotations, HistogramNote, for_metric};
use crate::series::{Point, StepColumns, VectorSeries, groups};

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
    let native = |step: usize, histogram: &NativeHistogram| match histogram.quantile(shares[step]) {
        (value, NanObservations::None) => (value, None),
        (value, NanObservations::Some) => (value, Some(("histogram_quantile", "result is skewed higher"))),
        (value, NanObservations::AtQuantile) => (value, Some(("histogram_quantile", "result is NaN"))),
    };
    let quantiles = estimate(vector, at, notes, native, |step, buckets| match shares[step] {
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
    let native = |step: usize, histogram: &NativeHistogram| {
        let (value, nans) = histogram.fraction(ends[0][step], ends[1][step]);
        (
            value,
            (nans != NanObservations::None).then_some(("histogram_fraction", "which are excluded from all fractions")),
        )
    };
    estimate(vector, at, notes, native, |step, buckets| fraction(buckets, ends[0][step], ends[1][step]))
}

/// Makes one series of each histogram. `native` may also return a function and the effect that NaN has had on it.
/// `classic` gets a step and its buckets, which have ascending bounds.
fn estimate(
    mut vector: Vec<VectorSeries>,
    at: usize,
    notes: &mut Annotations,
    native: impl Fn(usize, &NativeHistogram) -> (f64, Option<(&'static str, &'static str)>),
    mut classic: impl FnMut(usize, &mut [Bucket]) -> f64,
) -> Vec<VectorSeries> {
    let mut estimates = Vec::new();
    for series in &vector {
        let metric = series.labels.get(NAME_TAG);
        let values = series.points.iter().filter_map(|point| {
            let (value, nans) = native(point.step(), point.as_histogram()?);
            nans.inspect(|(function, effect)| notes.note(at, HistogramNote::NanObservations(function, effect, metric)));
            Some((point.step(), value))
        });
        estimates
            .extend(Some(VectorSeries::of_floats(series.labels.clone(), values)).filter(|one| !one.points.is_empty()));
    }
    vector.retain(|series| series.floats().next().is_some());
    for VectorSeries { labels, .. } in vector.extract_if(.., |series| bound(series).is_none()) {
        let (text, metric) = (labels.get(BOUND_LABEL), for_metric(labels.get(NAME_TAG)));
        notes.warn(at, format!("bucket label \"le\" is missing or has a malformed value of {text:?}{metric}"));
    }
    let (mut columns, mut buckets) = (StepColumns::default(), Vec::new());
    for mut members in groups(vector, |series| series.labels.pairs().filter(|(name, _)| *name != BOUND_LABEL).collect())
    {
        members.sort_by(|a, b| bound(a).unwrap_or_default().total_cmp(&bound(b).unwrap_or_default()));
        let bounds = Vec::from_iter(members.iter().filter_map(bound));
        let values = columns.of(&members).map(|(step, column)| {
            buckets.clear();
            // One bound may be written in several ways, such as 1 and 1.0.
            buckets.extend(column.chunk_by(|a, b| bounds[a.1 as usize] == bounds[b.1 as usize]).map(|same| Bucket {
                bound: bounds[same[0].1 as usize],
                count: same[1..].iter().fold(same[0].2, |sum, one| sum + one.2),
            }));
            (step, classic(step, &mut buckets))
        });
        estimates.push(VectorSeries::of_floats(members[0].labels.with(BOUND_LABEL, ""), values));
    }
    groups(estimates, VectorSeries::all_labels).into_iter().filter_map(|forms| one_form(forms, at, notes)).collect()
}

/// Makes one series of the estimates with the same labels. A step gets none if it has both forms of a histogram.
fn one_form(forms: Vec<VectorSeries>, at: usize, notes: &mut Annotations) -> Option<VectorSeries> {
    let mut forms = forms.into_iter();
    let mut series = VectorSeries { drops_name: true, ..forms.next()? };
    let own = series.points.len();
    series.points.extend(forms.flat_map(|other| other.points));
    if series.points.len() > own {
        series.points.sort_by_key(Point::step);
        let steps = series.points.chunk_by(|a, b| a.step() == b.step());
        let single = Vec::from_iter(steps.filter(|points| points.len() == 1).flatten().cloned());
        if single.len() < series.points.len() {
            notes.note(at, HistogramNote::MixedWithClassic(series.labels.get(NAME_TAG)));
        }
        series.points = single;
    }
    Some(series)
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
