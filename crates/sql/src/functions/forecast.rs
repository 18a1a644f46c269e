//! `forecast(time, value, steps[, season])`: an aggregate that returns the next values with their 95 % intervals. MSTL
//! takes the seasons out, and exponential smoothing continues the rest.

use std::sync::Arc;

use augurs::ets::AutoETS;
use augurs::mstl::MSTLModel;
use augurs::{Fit, Predict};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Float64Array, Int64Array, ListArray, StructArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Float64Type, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use datafusion::physical_expr::expressions::Literal;

use super::regular_series::{DAY, RegularSeries, Step, VALUES_MIN};
use super::{in_nanos, wrong_arguments};
use crate::calendar::time_zone;
use crate::error::invalid;

const STEPS_MAX: usize = 10_000;
/// Older values hardly change a forecast, and cost time.
const HISTORY_MAX: usize = 10_000;
const LEVEL: f64 = 0.95;

#[derive(PartialEq, Eq, Hash, Debug)]
struct Forecast(Signature);

/// The values of one group so far.
#[derive(Debug)]
struct History {
    time_type: DataType,
    steps: usize,
    /// The period that the query gives. With 1 there is no season.
    season: Option<usize>,
    points: Vec<(i64, f64)>,
}

pub(super) fn function() -> AggregateUDF {
    Forecast(Signature::user_defined(Volatility::Immutable)).into()
}

fn row_fields(time_type: &DataType) -> Fields {
    let values = ["value", "lower", "upper"].map(|name| Field::new(name, DataType::Float64, true));
    [Field::new("time", time_type.clone(), true)].into_iter().chain(values).collect()
}

fn list_field(time_type: &DataType) -> FieldRef {
    Arc::new(Field::new_list_field(DataType::Struct(row_fields(time_type)), true))
}

/// Returns the times and the finite values of two columns.
pub(super) fn points_of(times: &ArrayRef, values: &ArrayRef) -> Result<Vec<Option<(i64, f64)>>> {
    let (times, values) = (cast(times, &DataType::Int64)?, values.as_primitive::<Float64Type>());
    let points = times.as_primitive::<Int64Type>().iter().zip(values);
    Ok(points.map(|(time, value)| time.zip(value.filter(|value| value.is_finite()))).collect())
}

impl AggregateUDFImpl for Forecast {
    fn name(&self) -> &str {
        "forecast"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        match (types.first().and_then(in_nanos), types.get(1).is_some_and(DataType::is_numeric), types.len()) {
            (Some(time), true, count @ (3 | 4)) => {
                Ok([time, DataType::Float64, DataType::Int64, DataType::Int64][..count].to_vec())
            }
            _ => Err(wrong_arguments("forecast", types)),
        }
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(DataType::List(list_field(&self.coerce_types(types)?[0])))
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let count = |argument: &Arc<dyn datafusion::physical_expr::PhysicalExpr>| {
            let value = argument.downcast_ref::<Literal>().and_then(|literal| literal.value().to_string().parse().ok());
            let text = || format!("the steps and the season of forecast must be constants from 1 to {STEPS_MAX}");
            value.filter(|count| (1..=STEPS_MAX).contains(count)).ok_or_else(|| invalid("22023", text()))
        };
        let (steps, season) = (count(&call.exprs[2])?, call.exprs.get(3).map(count).transpose()?);
        Ok(Box::new(History { time_type: call.expr_fields[0].data_type().clone(), steps, season, points: Vec::new() }))
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format!("{}[points]", call.name), DataType::Binary, true))])
    }
}

impl History {
    /// Returns the columns of the forecast.
    fn columns(&mut self) -> Result<Vec<ArrayRef>> {
        self.points.sort_by_key(|point| point.0);
        let points = &self.points[self.points.len().saturating_sub(HISTORY_MAX)..];
        let Some(series) = RegularSeries::new(points, "forecast")? else {
            let text = format!(
                "forecast needs values at {VALUES_MIN} times or more, but a group has {}: leave out such groups, as by \
                 WHERE, or give it a longer history",
                points.len()
            );
            return Err(invalid("22023", text));
        };
        let seasons = match self.season {
            None => series.seasons(),
            Some(1) => Vec::new(),
            Some(period) if series.values.len() >= 2 * period => vec![period],
            Some(period) => {
                let text =
                    format!("a season of {period} needs {} steps, but a group has {}", 2 * period, series.values.len());
                return Err(invalid("22023", text));
            }
        };
        let values = predict(&series.values, seasons, self.steps)
            .map_err(|why| invalid("22000", format!("forecast has found no model for the values of a group: {why}")))?;
        let times = (1..=self.steps as i64).map(|steps| self.time_after(&series, steps)).collect::<Option<Vec<_>>>();
        let times =
            Int64Array::from(times.ok_or_else(|| invalid("22008", "the forecast reaches beyond the year 2261"))?);
        let values = values.map(|column| Arc::new(Float64Array::from(column)) as ArrayRef);
        Ok([cast(&times, &self.time_type)?].into_iter().chain(values).collect())
    }

    /// Months, and days that begin at midnight, follow the calendar of the column's zone.
    fn time_after(&self, series: &RegularSeries, steps: i64) -> Option<i64> {
        let zone = if let DataType::Timestamp(_, Some(zone)) = &self.time_type { zone } else { "UTC" };
        let last =
            jiff::Timestamp::from_nanosecond(series.last_time.into()).ok()?.to_zoned_datetime(time_zone(zone).ok()?);
        let span = match series.step {
            Step::Months(months) => jiff::Span::new().try_months(months * steps),
            Step::Nanos(nanos) if nanos % DAY == 0 && last.time() == jiff::civil::Time::midnight() => {
                jiff::Span::new().try_days(nanos / DAY * steps)
            }
            Step::Nanos(nanos) => return series.last_time.checked_add(nanos.checked_mul(steps)?),
        };
        last.checked_add(span.ok()?).ok()?.timestamp().as_nanosecond().try_into().ok()
    }
}

/// Returns the next values, and their lower and upper bounds.
fn predict(values: &[f64], seasons: Vec<usize>, steps: usize) -> std::result::Result<[Vec<f64>; 3], String> {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let scale = values.iter().map(|value| (value - mean).abs()).fold(0.0, f64::max);
    if values.iter().all(|value| *value == values[0]) {
        return Ok([(); 3].map(|()| vec![values[0]; steps]));
    }
    // MSTL computes with 32 bits, in which the changes of a large counter would be lost.
    let scaled: Vec<f64> = values.iter().map(|value| (value - mean) / scale).collect();
    let forecast = if seasons.is_empty() {
        let model = AutoETS::non_seasonal().fit(&scaled).map_err(|error| error.to_string())?;
        model.predict(steps, LEVEL).map_err(|error| error.to_string())?
    } else {
        let model = MSTLModel::new(seasons, AutoETS::non_seasonal().into_trend_model());
        model.fit(&scaled).and_then(|model| model.predict(steps, LEVEL)).map_err(|error| error.to_string())?
    };
    let intervals = forecast.intervals.ok_or("it has no intervals")?;
    Ok([forecast.point, intervals.lower, intervals.upper]
        .map(|column| column.iter().map(|value| mean + scale * value).collect()))
}

impl Accumulator for History {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.points.extend(points_of(&columns[0], &columns[1])?.into_iter().flatten());
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let fields = row_fields(&self.time_type);
        let rows = match self.points.is_empty() {
            true => StructArray::new_null(fields, 0),
            false => StructArray::try_new(fields, self.columns()?, None)?,
        };
        let offsets = OffsetBuffer::from_lengths([rows.len()]);
        Ok(ScalarValue::List(Arc::new(ListArray::try_new(list_field(&self.time_type), offsets, Arc::new(rows), None)?)))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.points[..])
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let words = self.points.iter().flat_map(|(time, value)| [time.to_le_bytes(), value.to_le_bytes()]);
        Ok(vec![ScalarValue::Binary(Some(words.flatten().collect()))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for state in states[0].as_binary::<i32>().iter().flatten() {
            let pairs = state.as_chunks::<8>().0.as_chunks::<2>().0.iter();
            self.points.extend(pairs.map(|[time, value]| (i64::from_le_bytes(*time), f64::from_le_bytes(*value))));
        }
        Ok(())
    }
}
