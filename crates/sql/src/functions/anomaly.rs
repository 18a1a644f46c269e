//! `anomaly_score(value) OVER (… ORDER BY time)`: how far a value is from its trend and seasons, in standard deviations
//! of all such distances. Medians take the place of means throughout, so that an outlier hides neither itself nor
//! others. The time of `ORDER BY` has become the second argument by now.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Float64Array};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl};

use super::forecast::points_of;
use super::in_nanos;
use super::regular_series::{RegularSeries, median, seasonal_pattern};
use crate::error::invalid;

/// The least number of values of which the trend is the median.
const TREND_VALUES_MIN: usize = 25;
/// The standard deviation of a normal distribution, relative to its median and to its mean distance from the middle.
const PER_MEDIAN_DISTANCE: f64 = 1.4826;
const PER_MEAN_DISTANCE: f64 = 1.2533;

#[derive(PartialEq, Eq, Hash, Debug)]
struct AnomalyScore(Signature);

#[derive(Debug)]
struct Scorer;

pub(super) fn function() -> WindowUDF {
    AnomalyScore(Signature::user_defined(Volatility::Immutable)).into()
}

impl WindowUDFImpl for AnomalyScore {
    fn name(&self) -> &str {
        "anomaly_score"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        match (types, types.last().and_then(in_nanos)) {
            ([value, _], Some(time)) if value.is_numeric() => Ok(vec![DataType::Float64, time]),
            _ => Err(invalid("42883", "write anomaly_score(number) OVER (PARTITION BY tags ORDER BY time)")),
        }
    }

    fn partition_evaluator(&self, _: PartitionEvaluatorArgs<'_>) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Scorer))
    }

    fn field(&self, call: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(call.name(), DataType::Float64, true)))
    }
}

impl PartitionEvaluator for Scorer {
    fn evaluate_all(&mut self, columns: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let points = points_of(&columns[1], &columns[0])?;
        let mut sorted: Vec<(i64, f64)> = points.iter().flatten().copied().collect();
        sorted.sort_by_key(|point| point.0);
        let Some(series) = RegularSeries::new(&sorted, "anomaly_score")? else {
            return Ok(Arc::new(Float64Array::new_null(rows)));
        };
        let usual = usual_values(&series.values, &series.seasons());
        let distance =
            |(time, value): (i64, f64)| (value - usual[usual.len() - 1 - series.steps_before_last(time)]).abs();
        let mut distances: Vec<f64> = sorted.into_iter().map(distance).collect();
        let mean = distances.iter().sum::<f64>() / distances.len() as f64;
        // Where most values are exactly as expected, the median distance says nothing.
        let deviation = (PER_MEDIAN_DISTANCE * median(&mut distances)).max(PER_MEAN_DISTANCE * mean / 2.0);
        let rounding = 1e-12 * usual.iter().fold(f64::MIN_POSITIVE, |most, value| most.max(value.abs()));
        let score = |point| distance(point) / deviation.max(rounding);
        Ok(Arc::new(Float64Array::from_iter(points.into_iter().map(|point| point.map(score)))))
    }
}

/// Returns for each step the sum of trend and seasons.
fn usual_values(values: &[f64], seasons: &[usize]) -> Vec<f64> {
    let mut rest = values.to_vec();
    for period in seasons {
        let level = rest.iter().zip(moving_median(&rest, *period)).map(|(value, trend)| value - trend);
        let pattern = seasonal_pattern(&level.collect::<Vec<_>>(), *period);
        rest.iter_mut().zip(pattern.iter().cycle()).for_each(|(value, usual)| *value -= usual);
    }
    let trend = moving_median(&rest, TREND_VALUES_MIN);
    values.iter().zip(rest).zip(trend).map(|((value, rest), trend)| value - rest + trend).collect()
}

/// Returns the median of so many values around each. Near the ends, where the window cannot be centred, it is continued
/// with the slope that it has there.
fn moving_median(values: &[f64], width: usize) -> Vec<f64> {
    let width = width.min(values.len());
    let mut window = values[..width].to_vec();
    let mut medians = vec![median(&mut window)];
    for (old, new) in values.iter().zip(&values[width..]) {
        window.remove(window.partition_point(|value| value.total_cmp(old).is_lt()));
        window.insert(window.partition_point(|value| value.total_cmp(new).is_lt()), *new);
        medians.push(window[(width - 1) / 2].midpoint(window[width / 2]));
    }
    let (last, reach) = (medians.len() - 1, width.min(medians.len() - 1));
    let slope = |from: usize| (medians[from + reach] - medians[from]) / reach.max(1) as f64;
    let at = |place: usize| match place.checked_sub(width / 2) {
        None => medians[0] - slope(0) * (width / 2 - place) as f64,
        Some(centred) if centred <= last => medians[centred],
        Some(beyond) => medians[last] + slope(last - reach) * (beyond - last) as f64,
    };
    (0..values.len()).map(at).collect()
}
