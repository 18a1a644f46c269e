//! Functions of range vectors, as the router computes them: over subqueries, and over raw samples where shards cannot.

use std::sync::Arc;

use meridian_histogram::CountKind;
use meridian_language::{Budget, Fault, Result};
use meridian_query::{Across, SeriesFunction};
use meridian_types::metrics::{DELTA, SAMPLED_DELTA, TEMPORALITY_TAG};

use crate::annotations::Annotations;
use crate::histogram_range::HistogramWindows;
use crate::pair;
use crate::samples::SampledSeries;
use crate::series::{Point, VectorSeries, merge_equal};
use crate::steps::{EvaluationSteps, NANOS_PER_MS, SampleWindows};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RangeFunction {
    /// One without parameters, which shards compute as well.
    Kernel(SeriesFunction),
    Prediction,
    Quantile,
    MedianDeviation,
    Smoothing,
}

/// A function with the windows that it is applied to.
#[derive(Clone, Copy, Debug)]
pub(super) struct RangeCall {
    pub(super) function: RangeFunction,
    pub(super) windows: SampleWindows,
    pub(super) steps: EvaluationSteps,
    /// The place of the range vector in the query.
    pub(super) at: usize,
    /// True if histograms learn whether their counter was reset. Prometheus does that, and warns of sums of both sorts,
    /// where only their counts are used.
    pub(super) marks_resets: bool,
    pub(super) value_use: ValueUse,
}

/// The use that a query makes of the values of a selector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueUse {
    /// It only matters which series have a result, as under `count`.
    Unused,
    /// The selector is the whole query, so the client sees the stored samples with their temporality.
    Shown,
    Computed,
}

impl RangeFunction {
    /// True for those that give no value after a stale marker.
    pub(super) fn sees_stale_markers(self) -> bool {
        matches!(self, Self::Kernel(kernel) if kernel.sees_stale_markers())
    }

    /// False for those that return a sample as it is.
    pub(super) fn drops_name(self) -> bool {
        !matches!(self, Self::Kernel(SeriesFunction::Newest | SeriesFunction::First | SeriesFunction::Last))
    }
}

impl RangeCall {
    /// True if the values of the samples matter, so that they must be checked for deltas.
    pub(super) fn reads_values(self) -> bool {
        use SeriesFunction::{Count, Present, Timestamp};
        self.value_use != ValueUse::Unused
            && !matches!(self.function, RangeFunction::Kernel(Count | Present | Timestamp))
    }

    /// Refuses a result for stored series that is not the one that their running totals would give.
    pub(super) fn check_deltas(self, result: &VectorSeries, notes: &mut Annotations) -> Result<()> {
        use SeriesFunction::{Increase, InstantRate, Rate, Sum};
        let adds_up = matches!(self.function, RangeFunction::Kernel(Increase | InstantRate | Rate | Sum));
        let text = match result.labels.get(TEMPORALITY_TAG) {
            _ if !self.reads_values() || result.points.is_empty() => return Ok(()),
            DELTA if !adds_up => {
                "the samples are deltas and not running totals: apply increase or rate directly to the selector, as \
                 in increase(x[5m])"
            }
            SAMPLED_DELTA => {
                "a rule has recorded single deltas as these samples: use the increase or rate of the original metric"
            }
            _ => return Ok(()),
        };
        if self.value_use == ValueUse::Computed {
            return Err(Fault::at(self.at, text));
        }
        notes.warn(self.at, text.to_owned());
        Ok(())
    }

    /// Applies the function to the results of a subquery, which has the steps `inner`.
    pub(super) fn over_subquery(
        self,
        mut vector: Vec<VectorSeries>,
        inner: EvaluationSteps,
        parameters: &[Vec<f64>],
        notes: &mut Annotations,
        budget: &mut Budget,
    ) -> Result<Vec<VectorSeries>> {
        // Series that overlap may still be aggregated or relabelled before the end.
        let _overlap = merge_equal(&mut vector, VectorSeries::shown_labels);
        let results = vector.into_iter().map(|series| {
            let mut sampled = SampledSeries { labels: series.labels, ..SampledSeries::default() };
            for point in series.points {
                let time = inner.time(point.step()) * NANOS_PER_MS;
                match point {
                    Point::Float(_, value) => sampled.samples.push((time, value)),
                    Point::Histogram(_, histogram) => sampled.histograms.push((time, histogram)),
                }
            }
            let mut result = self.apply(sampled, parameters, notes, budget)?;
            result.drops_name |= series.drops_name;
            budget.hold(result.bytes()).map(|()| result)
        });
        results.collect()
    }

    /// Applies the function to a stored series.
    pub(super) fn over_samples(
        self,
        mut series: SampledSeries,
        parameters: &[Vec<f64>],
        notes: &mut Annotations,
        budget: &Budget,
    ) -> Result<VectorSeries> {
        if !series.servers.is_empty() {
            let compute = |samples| self.over_samples(samples, parameters, notes, budget);
            return pair::by_better_server(series, self.windows.grid(), compute);
        }
        for row in (0..series.histograms.len()).filter(|_| self.marks_resets) {
            let [earlier @ .., (_, histogram)] = &mut series.histograms[..=row] else { continue };
            if histogram.kind != CountKind::Gauge {
                let is_reset = earlier.last().is_some_and(|(_, before)| histogram.is_reset_after(before));
                let kind = if is_reset { CountKind::Reset } else { CountKind::Continued };
                Arc::make_mut(histogram).kind = kind;
            }
        }
        let function = match self.function {
            RangeFunction::Kernel(kernel) if series.labels.get(TEMPORALITY_TAG) == DELTA => {
                RangeFunction::Kernel(kernel.of_deltas())
            }
            other => other,
        };
        let result = Self { function, ..self }.apply(series, parameters, notes, budget)?;
        self.check_deltas(&result, notes)?;
        Ok(result)
    }

    /// Each parameter has a value for each step.
    fn apply(
        self,
        series: SampledSeries,
        parameters: &[Vec<f64>],
        notes: &mut Annotations,
        budget: &Budget,
    ) -> Result<VectorSeries> {
        let (grid, steps) = (self.windows.grid(), self.steps.count());
        let mut result = VectorSeries::of_floats(series.labels.clone(), []);
        let mut histograms =
            (!series.histograms.is_empty()).then(|| HistogramWindows::new(&series, grid, self.at, notes));
        if let RangeFunction::Kernel(kernel) = self.function {
            result = VectorSeries::of_floats(result.labels, kernel.evaluate_sparse(0.0, &grid, &series.samples));
            if let Some(histograms) = histograms {
                result.points = histograms.points(kernel, result.points, budget)?;
            }
            if grid.count < steps {
                result.repeat(steps);
            }
        } else {
            histograms.iter_mut().for_each(HistogramWindows::note_ignored);
            let times = Vec::from_iter(series.samples.iter().map(|(time, _)| *time));
            // Under `@`, the one window is that of all steps.
            let seeing =
                grid.windows(&times).flat_map(|(step, _)| if grid.count < steps { 0..steps } else { step..step + 1 });
            for step in seeing {
                budget.check()?;
                result
                    .points
                    .extend(self.at_step(step, &series.samples, parameters)?.map(|value| Point::float(step, value)));
            }
        }
        Ok(VectorSeries { drops_name: self.function.drops_name(), ..result })
    }

    fn at_step(self, step: usize, samples: &[(i64, f64)], parameters: &[Vec<f64>]) -> Result<Option<f64>> {
        let window = self.windows.part(step, 1);
        let grid = window.grid();
        let start = samples.partition_point(|(time, _)| *time <= grid.first.saturating_sub(grid.reach));
        let seen = &samples[start..samples.partition_point(|(time, _)| *time <= grid.first)];
        let mut values: Vec<f64> = seen.iter().map(|(_, value)| *value).collect();
        Ok(match self.function {
            _ if seen.is_empty() => None,
            RangeFunction::Kernel(kernel) => kernel.evaluate(0.0, &grid, seen)[0],
            RangeFunction::Prediction => {
                let behind = (self.steps.time(step) - window.ends.last()) as f64 / 1e3;
                SeriesFunction::Prediction.evaluate(parameters[0][step] + behind, &grid, seen)[0]
            }
            RangeFunction::Quantile => Some(Across::Quantile(parameters[0][step]).evaluate(&mut values)),
            RangeFunction::MedianDeviation => Some(median_deviation(&mut values)),
            RangeFunction::Smoothing => smoothed(&values, parameters[0][step], parameters[1][step])?,
        })
    }
}

fn median_deviation(values: &mut [f64]) -> f64 {
    if values.iter().any(|value| value.is_nan()) {
        return f64::NAN;
    }
    let median = Across::Quantile(0.5).evaluate(values);
    values.iter_mut().for_each(|value| *value = (*value - median).abs());
    Across::Quantile(0.5).evaluate(values)
}

/// Returns the last level of Holt's linear method.
fn smoothed(values: &[f64], level_weight: f64, trend_weight: f64) -> Result<Option<f64>> {
    if let Some(weight) = [level_weight, trend_weight].into_iter().find(|weight| *weight <= 0.0 || *weight >= 1.0) {
        return Err(Fault::new(format!(
            "the factor {weight} of double_exponential_smoothing() must be between 0 and 1"
        )));
    }
    let [first, second, ..] = values else { return Ok(None) };
    let mut level = *first;
    let mut trend = second - first;
    for value in &values[1..] {
        let next = level_weight * value + (1.0 - level_weight) * (level + trend);
        trend = trend_weight * (next - level) + (1.0 - trend_weight) * trend;
        level = next;
    }
    Ok(Some(level))
}
