//! Functions of range vectors, as the router computes them: over subqueries, and over raw samples where shards cannot.

use meridian_language_core::{Budget, Fault, Result};
use meridian_query::{Across, SeriesFunction};

use crate::samples::SampledSeries;
use crate::series::{VectorSeries, merge_equal};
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
    /// Applies the function to the results of a subquery, which has the steps `inner`.
    pub(super) fn over_subquery(
        self,
        mut vector: Vec<VectorSeries>,
        inner: EvaluationSteps,
        parameters: &[Vec<f64>],
        budget: &mut Budget,
    ) -> Result<Vec<VectorSeries>> {
        // Series that overlap may still be aggregated or relabelled before the end.
        let _overlap = merge_equal(&mut vector, VectorSeries::shown_labels);
        let results = vector.into_iter().map(|series| {
            let samples = series.present().map(|(step, value)| (inner.time(step) * NANOS_PER_MS, value)).collect();
            let mut result = self.apply(SampledSeries { labels: series.labels, samples }, parameters, budget)?;
            result.drops_name |= series.drops_name;
            Ok(result)
        });
        results.collect()
    }

    /// Applies the function to one series. Each parameter has a value for each step.
    pub(super) fn apply(
        self,
        series: SampledSeries,
        parameters: &[Vec<f64>],
        budget: &mut Budget,
    ) -> Result<VectorSeries> {
        let mut values = Vec::new();
        if let RangeFunction::Kernel(kernel) = self.function {
            values = kernel.evaluate(0.0, &self.windows.grid(), &series.samples);
            values.resize(self.steps.count(), values[0]);
        }
        for step in values.len()..self.steps.count() {
            budget.check()?;
            values.push(self.at_step(step, &series.samples, parameters)?);
        }
        let result = VectorSeries { labels: series.labels, drops_name: self.function.drops_name(), values };
        budget.hold(result.bytes()).map(|()| result)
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
