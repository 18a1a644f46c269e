//! Covariances and forecasts.

use std::sync::Arc;

use meridian_language::{EvenSeries, Fault, HoltWinters, Kind, Name, ParameterSearch, Result, Scalar, Span};

use super::dates::mean_nanos;
use super::running::check_ascending;
use super::{Arguments, Builtin, piped};
use crate::evaluate::Machine;
use crate::fold::{floats, keys_beside, times, values};
use crate::steps::TableStep;
use crate::table::{Column, Table};
use crate::value::Value;

const COVARIANCE: &str = "covariance";
const HOLT_WINTERS: &str = "holtWinters";

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: COVARIANCE, parameters: &["<tables", "columns", "pearsonr?", "valueDst?"], run: covariance },
    Builtin {
        name: HOLT_WINTERS,
        parameters: &["<tables", "n", "interval", "withFit?", "column?", "timeColumn?", "seasonality?", "withMinSSE?"],
        run: holt_winters,
    },
];

fn covariance(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let [x, y] = <[Name; 2]>::try_from(arguments.texts("columns")?)
        .map_err(|columns| Fault::new(format!("covariance() takes two columns, and is given {}", columns.len())))?;
    let is_normalized = arguments.bool_or("pearsonr", false)?;
    let name = arguments.text_or("valueDst", "_value")?;
    let step = TableStep::stateful(COVARIANCE, move |moments: &mut PairMoments, table, progress| {
        let pairs = floats(COVARIANCE, &x, &table)?.into_iter().zip(floats(COVARIANCE, &y, &table)?);
        pairs.filter_map(|(x, y)| x.zip(y)).for_each(|pair| moments.add(pair.into()));
        if !progress.is_last {
            return Ok(None);
        }
        let mut columns = keys_beside(COVARIANCE, &name, &table)?;
        columns.push(Column::each(Arc::clone(&name), Kind::Float, vec![Scalar::Float(moments.result(is_normalized))]));
        Ok(Some(Table::new(columns, 1)))
    });
    piped(machine, arguments, step)
}

/// Means of two columns, and sums over their distances from these. They are updated by Welford's method.
#[derive(Default)]
struct PairMoments {
    count: f64,
    means: [f64; 2],
    squares: [f64; 2],
    products: f64,
}

impl PairMoments {
    fn add(&mut self, pair: [f64; 2]) {
        self.count += 1.0;
        let before = [0, 1].map(|at| pair[at] - self.means[at]);
        self.means = [0, 1].map(|at| self.means[at] + before[at] / self.count);
        let after = [0, 1].map(|at| pair[at] - self.means[at]);
        self.squares = [0, 1].map(|at| self.squares[at] + before[at] * after[at]);
        self.products += before[0] * after[1];
    }

    /// Returns the covariance of a sample, or if it `is_normalized` Pearson's correlation coefficient.
    fn result(&self, is_normalized: bool) -> f64 {
        if self.count < 2.0 {
            return f64::NAN;
        }
        self.products / if is_normalized { (self.squares[0] * self.squares[1]).sqrt() } else { self.count - 1.0 }
    }
}

/// Parameters of `holtWinters`.
struct ForecastSpec {
    settings: HoltWinters,
    interval: Span,
    column: Name,
    time_column: Name,
    has_fit: bool,
    has_error: bool,
}

/// The values of a table so far, one for each interval.
#[derive(Default)]
struct ObservedSeries {
    series: EvenSeries,
    first_time: i64,
    /// Time of the last value, and the number of its interval.
    newest: Option<(i64, i128)>,
}

fn holt_winters(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (ahead, season) = (arguments.count("n")?, arguments.count_or("seasonality", 0)?);
    let interval = arguments.span("interval")?;
    if mean_nanos(interval) <= 0 {
        return Err(Fault::new(format!("holtWinters() takes an \"interval\" above zero, not {interval}")));
    }
    let spec = ForecastSpec {
        settings: HoltWinters::new(ahead, season, ParameterSearch::Flux)?,
        interval,
        column: arguments.text_or("column", "_value")?,
        time_column: arguments.text_or("timeColumn", "_time")?,
        has_fit: arguments.bool_or("withFit", false)?,
        has_error: arguments.bool_or("withMinSSE", false)?,
    };
    let step = TableStep::stateful(HOLT_WINTERS, move |observed: &mut ObservedSeries, table, progress| {
        spec.observe(observed, &table)?;
        progress.held.set(size_of_val(observed.series.values()))?;
        if !progress.is_last {
            return Ok(None);
        }
        let forecast = spec.settings.forecast(&observed.series, progress.held.scratch())?;
        let (values, error) = forecast.map_or((Vec::new(), 0.0), |found| (found.values, found.squared_error));
        spec.table_of(observed, values, error, &table).map(Some)
    });
    piped(machine, arguments, step)
}

impl ForecastSpec {
    /// Adds rows. Each belongs to the nearest multiple of the interval, and the first one there counts.
    fn observe(&self, observed: &mut ObservedSeries, table: &Table) -> Result<()> {
        let has_time: Vec<_> =
            values(HOLT_WINTERS, &self.time_column, table)?.into_iter().map(|time| !time.is_null()).collect();
        let table = table.clone().filter(|row| has_time[row]);
        let rows = times(HOLT_WINTERS, &self.time_column, &table)?.into_iter();
        let interval = i128::from(mean_nanos(self.interval));
        for (time, value) in rows.zip(floats(HOLT_WINTERS, &self.column, &table)?) {
            check_ascending(HOLT_WINTERS, observed.newest.map(|(newest, _)| newest), time)?;
            let number = (2 * i128::from(time) + interval).div_euclid(2 * interval);
            let gap = match observed.newest {
                None if value.is_none() => continue,
                None => {
                    observed.first_time = time;
                    0
                }
                Some((_, newest)) if number <= newest => continue,
                Some((_, newest)) => usize::try_from(number - newest - 1).unwrap_or(usize::MAX),
            };
            if let Some(value) = value.filter(|value| !value.is_finite()).map(Scalar::Float) {
                return Err(Fault::new(format!("holtWinters() takes finite numbers, not {value}: filter it out")));
            }
            observed.series.push(gap, value)?;
            observed.newest = Some((time, number));
        }
        Ok(())
    }

    /// Returns the result for the `values` of the model. It has the key of `input`.
    fn table_of(&self, observed: &ObservedSeries, values: Vec<f64>, error: f64, input: &Table) -> Result<Table> {
        let (start, skipped) = match observed.newest {
            Some((newest, _)) if !self.has_fit => (self.interval.after(newest), observed.series.values().len()),
            _ => (observed.first_time, 0),
        };
        let times = std::iter::successors(Some(start), |time| Some(self.interval.after(*time)));
        let rows = times.take_while(|time| *time < i64::MAX).zip(values.into_iter().skip(skipped));
        let (times, values): (Vec<_>, Vec<_>) = rows
            .filter(|(_, value)| !value.is_nan())
            .map(|(time, value)| (Scalar::Time(time), Scalar::Float(value)))
            .unzip();
        let mut made = Table::new(input.key_columns(), times.len());
        let errors = self.has_error.then(|| Column::each("minSSE", Kind::Float, vec![Scalar::Float(error); made.rows]));
        let columns = [Column::each("_time", Kind::Time, times), Column::each("_value", Kind::Float, values)];
        for column in columns.into_iter().chain(errors) {
            keys_beside(HOLT_WINTERS, &column.name, input)?;
            made.columns.push(column);
        }
        Ok(made)
    }
}
