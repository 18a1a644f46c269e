//! Functions whose value for a row depends on the rows before it. Each keeps a small state for a table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_language::{Fault, Kind, Name, Result, Scalar, Span, Windows, moving_means, nanos_between};
use meridian_query::kernels::Moments;

use super::{Arguments, Builtin, all_but, piped};
use crate::evaluate::Machine;
use crate::fold::{ErrorContext, exact_difference, floats, keys_beside, times};
use crate::row_calls::{RowCalls, row_argument};
use crate::steps::{TableProgress, TableStep};
use crate::table::{Column, Table};
use crate::value::Value;

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin {
        name: "derivative",
        parameters: &["<tables", "unit?", "nonNegative?", "columns?", "timeColumn?", "initialZero?"],
        run: derivative,
    },
    Builtin {
        name: "difference",
        parameters: &["<tables", "nonNegative?", "columns?", "keepFirst?", "initialZero?"],
        run: |m, a| piped(m, a, difference(a, false)?),
    },
    Builtin { name: "increase", parameters: &["<tables", "columns?"], run: increase },
    Builtin {
        name: "cumulativeSum",
        parameters: &["<tables", "columns?"],
        run: |m, a| piped(m, a, cumulative_sum(a)?),
    },
    Builtin { name: "elapsed", parameters: &["<tables", "unit?", "timeColumn?", "columnName?"], run: elapsed },
    Builtin { name: "movingAverage", parameters: &["<tables", "n"], run: |m, a| average(m, a, simple_means) },
    Builtin {
        name: "exponentialMovingAverage",
        parameters: &["<tables", "n"],
        run: |m, a| average(m, a, exponential_means),
    },
    Builtin { name: "fill", parameters: &["<tables", "column?", "value?", "usePrevious?"], run: fill },
    Builtin {
        name: "stateTracking",
        parameters: &["<tables", "fn", "countColumn?", "durationColumn?", "durationUnit?", "timeColumn?"],
        run: state_tracking,
    },
];

pub(super) const INTERPOLATE: &[Builtin] =
    &[Builtin { name: "linear", parameters: &["<tables", "every"], run: interpolate }];

/// The columns of numbers that a function changes. Nothing happens to those that a table does not have.
struct NumberColumns {
    function: &'static str,
    names: BTreeSet<Name>,
    /// Returns the type of the results for that of the values.
    kind: fn(Kind) -> Kind,
}

impl NumberColumns {
    fn new(arguments: &Arguments, kind: fn(Kind) -> Kind) -> Result<Self> {
        let names = arguments.texts_or("columns", &["_value"])?.into_iter().collect();
        Ok(Self { function: arguments.builtin.name, names, kind })
    }

    /// Replaces each value by `next` of its column's state, the column and the row. `None` stands for an overflow.
    fn change<S: Default>(
        &self,
        states: &mut BTreeMap<Name, S>,
        table: &mut Table,
        next: impl Fn(&mut S, &Column, usize) -> Option<Scalar>,
    ) -> Result<()> {
        for at in 0..table.columns.len() {
            let column = &table.columns[at];
            if !self.names.contains(&column.name) {
                continue;
            }
            keys_beside(self.function, &column.name, table)?;
            let state = states.entry(Arc::clone(&column.name)).or_default();
            let values: Option<Vec<_>> = (0..table.rows).map(|row| next(state, column, row)).collect();
            let values =
                values.ok_or_else(|| ErrorContext { name: self.function, column: &column.name, table }.overflow())?;
            table.columns[at] = column.with((self.kind)(column.kind), values);
        }
        Ok(())
    }
}

/// Drops the first row of a table, which has none before it.
fn without_first(table: Table, progress: &TableProgress) -> Table {
    table.skip(usize::from(progress.rows_before == 0))
}

fn derivative(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let unit = arguments.unit("unit")? as f64;
    let is_rising = arguments.bool_or("nonNegative", false)?;
    let after_reset = if arguments.bool_or("initialZero", false)? { Scalar::Float(0.0) } else { Scalar::Null };
    let columns = NumberColumns::new(arguments, |_| Kind::Float)?;
    let time_column = arguments.text_or("timeColumn", "_time")?;
    let step = TableStep::stateful("derivative", move |(newest, states): &mut (Option<i64>, _), table, progress| {
        let mut times = times("derivative", &time_column, &table)?;
        // A row that repeats a time has no rate.
        let is_new = times.iter().map(|time| {
            let before = newest.replace(*time);
            check_ascending("derivative", before, *time).map(|()| before != Some(*time))
        });
        let is_new: Vec<_> = is_new.collect::<Result<_>>()?;
        let mut table = table.filter(|row| is_new[row]);
        let mut is_new = is_new.into_iter();
        times.retain(|_| is_new.next() == Some(true));
        columns.change(states, &mut table, |before: &mut Option<(i64, Scalar)>, column, row| {
            let value = column.get(row);
            let Some((then, old)) = value.as_float().and_then(|_| before.replace((times[row], value.clone()))) else {
                return Some(Scalar::Null);
            };
            let change = match value.as_integer().zip(old.as_integer()) {
                Some((value, old)) => (value - old) as f64,
                None => value.as_float()? - old.as_float()?,
            };
            let rate = Scalar::Float(change / (nanos_between(then, times[row]) as f64 / unit));
            Some(if is_rising && change < 0.0 { after_reset.clone() } else { rate })
        })?;
        Ok(Some(without_first(table, progress)))
    });
    piped(machine, arguments, step.in_order())
}

/// All three switches have the same `default`.
fn difference(arguments: &Arguments, default: bool) -> Result<TableStep> {
    let is_rising = arguments.bool_or("nonNegative", default)?;
    let from_zero = arguments.bool_or("initialZero", default)?;
    let keeps_first = arguments.bool_or("keepFirst", default)?;
    let columns = NumberColumns::new(arguments, |kind| if kind == Kind::UInt { Kind::Int } else { kind })?;
    let step = TableStep::stateful(columns.function, move |states, mut table, progress| {
        columns.change(states, &mut table, |before: &mut Option<Scalar>, column, row| {
            let value = column.get(row);
            let Some(number) = value.as_float() else { return Some(Scalar::Null) };
            match before.replace(value.clone()) {
                Some(old) if !is_rising || value.compare(&old).is_some_and(|order| order.is_ge()) => {
                    exact_difference(value, &old)
                }
                Some(_) if from_zero && number >= 0.0 => exact_difference(value, &zero(column.kind)),
                None if from_zero && keeps_first => Some(zero((columns.kind)(column.kind))),
                _ => Some(Scalar::Null),
            }
        })?;
        Ok(Some(if keeps_first { table } else { without_first(table, progress) }))
    });
    Ok(step.in_order())
}

fn zero(kind: Kind) -> Scalar {
    match kind {
        Kind::Int => Scalar::Int(0),
        Kind::UInt => Scalar::UInt(0),
        Kind::Float => Scalar::Float(0.0),
        _ => Scalar::Null,
    }
}

fn cumulative_sum(arguments: &Arguments) -> Result<TableStep> {
    let columns = NumberColumns::new(arguments, |kind| kind)?;
    let step = TableStep::stateful(columns.function, move |states, mut table, _| {
        columns.change(states, &mut table, |sum: &mut Option<Scalar>, column, row| {
            let next = match (sum.take().unwrap_or_else(|| zero(column.kind)), column.get(row)) {
                (Scalar::Null, other) => return Some(other.clone()),
                (Scalar::Int(sum), Scalar::Int(value)) => Scalar::Int(sum.checked_add(*value)?),
                (Scalar::UInt(sum), Scalar::UInt(value)) => Scalar::UInt(sum.checked_add(*value)?),
                (Scalar::Float(sum), Scalar::Float(value)) => Scalar::Float(sum + value),
                (sum, _) => sum,
            };
            Some(sum.insert(next).clone())
        })?;
        Ok(Some(table))
    });
    Ok(step.in_order())
}

fn increase(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let changes = machine.graph()?.step(arguments.tables()?, difference(arguments, true)?)?;
    machine.graph()?.step(&changes, cumulative_sum(arguments)?).map(Value::Tables)
}

/// Sets a column that is no part of the key.
fn set_values(function: &str, table: &mut Table, name: &str, kind: Kind, values: Vec<Scalar>) -> Result<()> {
    keys_beside(function, name, table)?;
    table.set(Column::each(name, kind, values));
    Ok(())
}

fn elapsed(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let unit = arguments.unit("unit")?;
    let name = arguments.text_or("columnName", "elapsed")?;
    let time_column = arguments.text_or("timeColumn", "_time")?;
    let step = TableStep::stateful("elapsed", move |before: &mut i64, mut table, progress| {
        let times = times("elapsed", &time_column, &table)?.into_iter();
        let steps = times.map(|time| Scalar::Int(time.saturating_sub(std::mem::replace(before, time)) / unit));
        set_values("elapsed", &mut table, &name, Kind::Int, steps.collect())?;
        Ok(Some(without_first(table, progress)))
    });
    piped(machine, arguments, step.in_order())
}

/// State of a moving average.
#[derive(Default)]
struct AverageState {
    /// Values that later means need.
    values: Vec<Option<f64>>,
    mean: Option<f64>,
    /// The newest row, while the table is shorter than one window.
    newest: Table,
}

/// Takes the next values and the length of the window. Returns the means of the windows that they complete.
type MeansFunction = fn(&mut AverageState, Vec<Option<f64>>, usize) -> Vec<Option<f64>>;

/// A table that is shorter than one window gets the mean of all its values.
fn average(machine: &mut Machine<'_>, arguments: &Arguments, means_of: MeansFunction) -> Result<Value> {
    let name = arguments.builtin.name;
    let count = arguments.count("n")?.max(1);
    let step = TableStep::stateful(name, move |state: &mut AverageState, mut table, progress| {
        let mut means = means_of(state, floats(name, "_value", &table)?, count);
        progress.held.set(size_of_val(&state.values[..]))?;
        if (1..count).contains(&(progress.rows_before + table.rows)) {
            if table.rows > 0 {
                state.newest = table.take(&[table.rows - 1]);
            }
            if progress.is_last {
                table = std::mem::take(&mut state.newest);
                means.push(mean_of(&state.values));
            }
        }
        let surplus = table.rows - means.len();
        let mut table = table.skip(surplus);
        let means = means.into_iter().map(|mean| mean.map_or(Scalar::Null, Scalar::Float));
        set_values(name, &mut table, "_value", Kind::Float, means.collect())?;
        Ok(Some(table))
    });
    piped(machine, arguments, step.in_order())
}

fn mean_of(values: &[Option<f64>]) -> Option<f64> {
    let mut moments = Moments::default();
    values.iter().flatten().for_each(|value| moments.add(*value, false));
    (moments.count() > 0).then(|| moments.mean())
}

fn simple_means(state: &mut AverageState, values: Vec<Option<f64>>, count: usize) -> Vec<Option<f64>> {
    let known = state.values.len().saturating_sub(count - 1);
    state.values.extend(values);
    if state.values.len() < count {
        return Vec::new();
    }
    let means = moving_means(&state.values, count).split_off(known);
    // Only whole blocks go, so that the cut into chunks does not change the order of additions.
    state.values.drain(..(state.values.len() / count - 1) * count);
    means
}

fn exponential_means(state: &mut AverageState, values: Vec<Option<f64>>, count: usize) -> Vec<Option<f64>> {
    let weight = 2.0 / (count as f64 + 1.0);
    let means = values.into_iter().filter_map(|value| {
        if state.values.len() < count {
            state.values.push(value);
            state.mean = (state.values.len() == count).then(|| mean_of(&state.values))?;
        } else if let Some(value) = value {
            state.mean = Some(state.mean.map_or(value, |mean| value * weight + mean * (1.0 - weight)));
        }
        Some(state.mean)
    });
    means.collect()
}

fn fill(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let name = arguments.text_or("column", "_value")?;
    let value = arguments.get("value").cloned().map(Value::scalar).transpose()?;
    if value.is_some() == arguments.bool_or("usePrevious", false)? {
        return Err(Fault::new("fill() needs either value or usePrevious: true"));
    }
    let keeps_order = &*name != "_time";
    let preserves = all_but([Arc::clone(&name)]);
    let step = TableStep::stateful("fill", move |previous: &mut Option<Scalar>, mut table, _| {
        let missing = Column::nulls(&name, Kind::Null);
        let column = table.column(&name).unwrap_or(&missing);
        let kind = value.as_ref().map_or(column.kind, Scalar::kind);
        if column.kind != Kind::Null && column.kind != kind {
            return Err(Fault::new(format!("fill() puts a {kind} into a column of type {}", column.kind)));
        }
        let mut filled = column.values(if column.is_key { 1 } else { table.rows }).map(|cell| match cell {
            Scalar::Null => value.as_ref().or(previous.as_ref()).cloned().unwrap_or(Scalar::Null),
            cell => previous.insert(cell.clone()).clone(),
        });
        let filled = match column.is_key.then(|| filled.next()).flatten() {
            Some(key) => {
                drop(filled);
                Column { kind, ..Column::key(Arc::clone(&name), key) }
            }
            None => column.with(kind, filled.collect()),
        };
        if kind != Kind::Null {
            table.set(filled);
        }
        Ok(Some(table))
    });
    piped(machine, arguments, TableStep { preserves, keeps_order, ..step })
}

fn state_tracking(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    const NAME: &str = "stateTracking";
    let count_column = arguments.text_or("countColumn", "")?;
    let duration_column = arguments.text_or("durationColumn", "")?;
    let unit = arguments.unit("durationUnit")?;
    let time_column = arguments.text_or("timeColumn", "_time")?;
    let function = machine.for_rows(arguments.function("fn")?);
    let calls = RowCalls { function, is_predicate: true, arguments: row_argument, finish: Box::new(with_last_column) };
    let tested = machine.graph()?.step(arguments.tables()?, calls.step(NAME).in_order())?;
    let step =
        TableStep::stateful(NAME, move |(count, since, newest): &mut (i64, Option<i64>, Option<i64>), mut table, _| {
            let Some(holds) = table.columns.pop() else { return Ok(None) };
            if !count_column.is_empty() {
                let counts = holds.values(table.rows).map(|holds| {
                    *count = if holds.is_true() { (*count).max(0) + 1 } else { -1 };
                    Scalar::Int(*count)
                });
                set_values(NAME, &mut table, &count_column, Kind::Int, counts.collect())?;
            }
            if !duration_column.is_empty() {
                let durations = times(NAME, &time_column, &table)?.into_iter().enumerate().map(|(row, time)| {
                    check_ascending(NAME, newest.replace(time), time)?;
                    *since = holds.get(row).is_true().then(|| since.unwrap_or(time));
                    Ok(Scalar::Int(since.map_or(-1, |since| time.saturating_sub(since) / unit)))
                });
                set_values(NAME, &mut table, &duration_column, Kind::Int, durations.collect::<Result<_>>()?)?;
            }
            Ok(Some(table))
        });
    machine.graph()?.step(&tested, step.in_order()).map(Value::Tables)
}

/// Appends the results of a predicate, for the next step to take off.
fn with_last_column(mut table: Table, mut results: Vec<Column>) -> Result<Table> {
    let empty = Column::nulls(&Name::default(), Kind::Bool);
    table.columns.push(Column { cells: results.pop().map_or(empty.cells, |column| column.cells), ..empty });
    Ok(table)
}

/// Refuses a row that is older than the one before it.
pub(super) fn check_ascending(function: &str, before: Option<i64>, time: i64) -> Result<()> {
    if before.is_none_or(|before| before <= time) {
        return Ok(());
    }
    Err(Fault::new(format!(
        "{function}() needs rows in the order of time: add |> sort(columns: [\"_time\"]) before it"
    )))
}

fn interpolate(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    const NAME: &str = "interpolate.linear";
    let grid = Windows::new(arguments.span("every")?, Span::default(), jiff::tz::TimeZone::UTC)?;
    let step = TableStep::stateful(NAME, move |before: &mut Option<(i64, f64)>, mut table, progress| {
        if let Some(other) =
            table.columns.iter().find(|column| !column.is_key && !["_time", "_value"].contains(&&*column.name))
        {
            return Err(Fault::new(format!(
                "{NAME}() has no values for column {:?}: drop it, or group by it",
                other.name
            )));
        }
        let mut points = Vec::new();
        for (time, value) in times(NAME, "_time", &table)?.into_iter().zip(floats(NAME, "_value", &table)?) {
            let value =
                value.ok_or_else(|| Fault::new(format!("{NAME}() takes no nulls: filter by exists r._value")))?;
            if let Some((then, old)) = before.replace((time, value)) {
                check_ascending(NAME, Some(then), time)?;
                let slope = (value - old) / nanos_between(then, time) as f64;
                let mut at = grid.next(grid.start_of(then));
                while at < time {
                    progress.held.check_with(points.len() * 3 * size_of::<Scalar>())?;
                    points.push((at, old + slope * nanos_between(then, at) as f64));
                    at = grid.next(at);
                }
            }
            points.push((time, value));
        }
        table.rows = points.len();
        let (times, values) =
            points.into_iter().map(|(time, value)| (Scalar::Time(time), Scalar::Float(value))).unzip();
        set_values(NAME, &mut table, "_time", Kind::Time, times)?;
        set_values(NAME, &mut table, "_value", Kind::Float, values)?;
        Ok(Some(table))
    });
    piped(machine, arguments, step.in_order())
}
