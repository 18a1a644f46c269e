//! Functions that choose, order or change the rows of each table.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Arguments, Builtin};
use crate::budget::{Budget, check_held};
use crate::fault::{Fault, Result};
use crate::flux::evaluate::Machine;
use crate::flux::fold::{ErrorContext, exact_difference as minus, keys_beside, no_column, times, values};
use crate::flux::source::{Shape, Source};
use crate::flux::value::{Origin, Tables, Value};
use crate::moving::moving_means;
use crate::scalar::{Kind, Scalar};
use crate::span::{Span, nanos_between};
use crate::table::{Column, Name, Table, kind_of};

const SECOND: Span = Span::nanos(1_000_000_000);

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: "limit", parameters: &["<tables", "n", "offset?"], run: limit },
    Builtin { name: "tail", parameters: &["<tables", "n", "offset?"], run: tail },
    Builtin { name: "sort", parameters: &["<tables", "columns?", "desc?"], run: sort },
    Builtin {
        name: "top",
        parameters: &["<tables", "n", "columns?"],
        run: |machine, arguments| sorted(machine, arguments, true),
    },
    Builtin {
        name: "bottom",
        parameters: &["<tables", "n", "columns?"],
        run: |machine, arguments| sorted(machine, arguments, false),
    },
    Builtin { name: "unique", parameters: &["<tables", "column?"], run: unique },
    Builtin { name: "distinct", parameters: &["<tables", "column?"], run: distinct },
    Builtin {
        name: "derivative",
        parameters: &["<tables", "unit?", "nonNegative?", "columns?", "timeColumn?", "initialZero?"],
        run: derivative,
    },
    Builtin {
        name: "difference",
        parameters: &["<tables", "nonNegative?", "columns?", "keepFirst?", "initialZero?"],
        run: difference,
    },
    Builtin { name: "increase", parameters: &["<tables", "columns?"], run: increase },
    Builtin { name: "cumulativeSum", parameters: &["<tables", "columns?"], run: cumulative_sum },
    Builtin { name: "elapsed", parameters: &["<tables", "unit?", "timeColumn?", "columnName?"], run: elapsed },
    Builtin { name: "movingAverage", parameters: &["<tables", "n"], run: moving_average },
    Builtin { name: "fill", parameters: &["<tables", "column?", "value?", "usePrevious?"], run: fill },
    Builtin { name: "timeShift", parameters: &["<tables", "duration", "columns?"], run: time_shift },
    Builtin { name: "truncateTimeColumn", parameters: &["<tables", "unit", "timeColumn?"], run: truncate_times },
];

/// Applies a function to each table of a call.
fn each(
    machine: &mut Machine<'_>,
    arguments: &Arguments,
    function: impl Fn(Table) -> Result<Table> + Send + Sync + 'static,
) -> Result<Value> {
    machine.graph()?.each(arguments.tables()?, move |table| Ok(vec![function(table)?])).map(Value::Tables)
}

fn limit(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let count = arguments.count("n")?;
    let offset = if arguments.get("offset").is_some() { arguments.count("offset")? } else { 0 };
    let mut tables = arguments.tables()?.clone();
    if let Origin::Source(source) = &tables.from
        && source.group.is_none()
        && matches!(source.shape, Shape::Rows)
        && source.rows_max.is_none()
        && !source.is_plain
        && source.range.is_some()
    {
        let rows_max = Some(count.saturating_add(offset));
        tables.from = Origin::Source(Arc::new(Source { rows_max, ..(**source).clone() }));
    }
    let first = move |table: Table| {
        let end = offset.saturating_add(count).min(table.rows);
        Ok(vec![table.slice(offset.min(end)..end)])
    };
    machine.graph()?.each(&tables, first).map(Value::Tables)
}

fn tail(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let count = arguments.count("n")?;
    let offset = if arguments.get("offset").is_some() { arguments.count("offset")? } else { 0 };
    each(machine, arguments, move |table| {
        let end = table.rows.saturating_sub(offset);
        Ok(table.slice(end.saturating_sub(count)..end))
    })
}

/// Returns the rows in the order of some columns. Rows that are equal there keep their order.
fn order(name: &str, table: &Table, columns: &[Name], is_descending: bool) -> Result<Vec<usize>> {
    let missing = columns.first().filter(|_| table.rows > 0);
    let columns: Vec<_> = columns.iter().filter_map(|column| table.column(column)).collect();
    if let Some(missing) = missing.filter(|_| columns.is_empty()) {
        return Err(no_column(name, missing, table));
    }
    // Each comparison may look at every column, so their number bounds the time.
    check_held(columns.len().saturating_mul(table.rows))?;
    let mut rows: Vec<_> = (0..table.rows).collect();
    rows.sort_by(|a, b| {
        let order = columns.iter().map(|column| column.get(*a).total_cmp(column.get(*b)));
        let order = order.fold(std::cmp::Ordering::Equal, std::cmp::Ordering::then);
        if is_descending { order.reverse() } else { order }
    });
    Ok(rows)
}

fn sort(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let columns = arguments.texts_or("columns", &["_value"])?;
    let is_descending = arguments.bool_or("desc", false)?;
    let tables = arguments.tables()?;
    if let Origin::Source(source) = &tables.from
        && source.is_open()
        && source.group.is_none()
        && matches!(&columns[..], [column] if &**column == "_time")
    {
        let source = Source { descending: is_descending, is_sorted: true, ..(**source).clone() };
        return Ok(Value::Tables(Tables { from: Origin::Source(Arc::new(source)), is_yielded: false }));
    }
    each(machine, arguments, move |table| Ok(table.take(&order("sort", &table, &columns, is_descending)?)))
}

fn sorted(machine: &mut Machine<'_>, arguments: &Arguments, is_descending: bool) -> Result<Value> {
    let (count, columns) = (arguments.count("n")?, arguments.texts_or("columns", &["_value"])?);
    let name = if is_descending { "top" } else { "bottom" };
    each(machine, arguments, move |table| {
        let mut rows = order(name, &table, &columns, is_descending)?;
        rows.truncate(count);
        Ok(table.take(&rows))
    })
}

fn unique(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let column = arguments.text_or("column", "_value")?;
    each(machine, arguments, move |table| {
        let (values, mut seen) = (values("unique", &column, &table)?, BTreeSet::new());
        let rows: Vec<_> = (0..table.rows).filter(|row| seen.insert(values[*row])).collect();
        Ok(table.take(&rows))
    })
}

fn distinct(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let column = arguments.text_or("column", "_value")?;
    each(machine, arguments, move |table| {
        let mut seen = BTreeSet::new();
        let found = values("distinct", &column, &table)?.into_iter().filter(|value| seen.insert(*value)).cloned();
        let found: Vec<_> = found.collect();
        let (rows, mut columns) = (found.len(), table.key_columns());
        columns.retain(|column| &*column.name != "_value");
        columns.push(Column::each("_value", kind_of(&found), found));
        Ok(Table::new(columns, rows))
    })
}

/// Changes the values of some columns. `change` gets them, and returns `None` if a result does not fit its type.
/// Nothing happens to columns that a table does not have.
fn change(
    name: &str,
    table: &mut Table,
    columns: &[Name],
    change: impl Fn(&[Scalar]) -> Option<Vec<Scalar>>,
) -> Result<()> {
    let mut budget = Budget::default();
    for column in columns {
        let Some(old) = table.column(column) else { continue };
        budget.hold_values(table.rows)?;
        let values: Vec<_> = old.values(table.rows).cloned().collect();
        let changed = change(&values).ok_or_else(|| ErrorContext { name, column, table }.overflow())?;
        let kind = match kind_of(&changed) {
            Kind::Null => old.kind,
            kind => kind,
        };
        let new = match changed.first() {
            // A column of the key keeps having one value.
            Some(first) if old.is_key && changed.iter().all(|value| value == first) => {
                Column::key(Arc::clone(column), first.clone())
            }
            Some(_) if old.is_key => keys_beside(name, column, table).and(Ok(old.clone()))?,
            None if old.is_key => continue,
            _ => old.with(kind, changed),
        };
        table.set(new);
    }
    Ok(())
}

/// Difference of two values. `None` if it does not fit its type.
type Minus = fn(&Scalar, &Scalar) -> Option<Scalar>;

/// Returns the change from the value before, for each value.
fn changes(values: &[Scalar], is_rising: bool, initial_zero: bool, minus: Minus) -> Option<Vec<Scalar>> {
    let mut before = &Scalar::Null;
    let change = |value| {
        let step = minus(value, before)?;
        if !value.is_null() {
            before = value;
        }
        let falls = step.as_float().is_some_and(|step| step < 0.0);
        Some(match (is_rising && falls, initial_zero) {
            (true, true) => value.clone(),
            (true, false) => Scalar::Null,
            _ => step,
        })
    };
    values.iter().map(change).collect()
}

/// Returns `a - b`, as a float if it does not fit the type of `a`.
fn wide_minus(a: &Scalar, b: &Scalar) -> Option<Scalar> {
    minus(a, b).or_else(|| Some(Scalar::Float(a.as_float()? - b.as_float()?)))
}

fn derivative(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let unit = arguments.span_or("unit", SECOND)?.nanos.max(1) as f64;
    let (is_rising, initial_zero) =
        (arguments.bool_or("nonNegative", false)?, arguments.bool_or("initialZero", false)?);
    let (columns, time) = (arguments.texts_or("columns", &["_value"])?, arguments.text_or("timeColumn", "_time")?);
    each(machine, arguments, move |mut table| {
        let times = times("derivative", &time, &table)?;
        change("derivative", &mut table, &columns, |values| {
            // The time of the last value that is there, which the next one is compared with.
            let mut before = None;
            let rates = changes(values, is_rising, initial_zero, wide_minus)?.into_iter().zip(values).zip(&times);
            let rate = |((step, value), time): ((Scalar, &Scalar), &i64)| {
                let elapsed = before.map_or(0, |before: i64| nanos_between(before, *time)) as f64 / unit;
                if !value.is_null() {
                    before = Some(*time);
                }
                step.as_float().map_or(Scalar::Null, |step| Scalar::Float(step / elapsed))
            };
            Some(rates.map(rate).collect())
        })?;
        Ok(table.slice(1.min(table.rows)..table.rows))
    })
}

fn difference(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (is_rising, initial_zero) =
        (arguments.bool_or("nonNegative", false)?, arguments.bool_or("initialZero", false)?);
    let keeps_first = arguments.bool_or("keepFirst", false)?;
    let columns = arguments.texts_or("columns", &["_value"])?;
    each(machine, arguments, move |mut table| {
        change("difference", &mut table, &columns, |values| changes(values, is_rising, initial_zero, minus))?;
        let first = if keeps_first { 0 } else { 1.min(table.rows) };
        Ok(table.slice(first..table.rows))
    })
}

/// Returns the sums of all values so far. `None` if one does not fit its type.
fn sums(values: &[Scalar]) -> Option<Vec<Scalar>> {
    let mut sum = Scalar::Null;
    let add = |value: &Scalar| {
        sum = match (&sum, value) {
            (Scalar::Null, value) => value.clone(),
            (sum, Scalar::Null) => sum.clone(),
            (Scalar::Int(sum), Scalar::Int(value)) => Scalar::Int(sum.checked_add(*value)?),
            (Scalar::UInt(sum), Scalar::UInt(value)) => Scalar::UInt(sum.checked_add(*value)?),
            (sum, value) => sum.as_float().zip(value.as_float()).map_or(Scalar::Null, |(a, b)| Scalar::Float(a + b)),
        };
        Some(sum.clone())
    };
    values.iter().map(add).collect()
}

fn increase(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let columns = arguments.texts_or("columns", &["_value"])?;
    each(machine, arguments, move |mut table| {
        change("increase", &mut table, &columns, |values| {
            let mut steps = changes(values, true, true, minus)?;
            if let (Some(first), Some(value)) = (steps.first_mut(), values.first()) {
                *first = minus(value, value)?;
            }
            sums(&steps)
        })?;
        Ok(table)
    })
}

fn cumulative_sum(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let columns = arguments.texts_or("columns", &["_value"])?;
    each(machine, arguments, move |mut table| {
        change("cumulativeSum", &mut table, &columns, sums)?;
        Ok(table)
    })
}

fn elapsed(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (unit, name) = (arguments.span_or("unit", SECOND)?.nanos.max(1), arguments.text_or("columnName", "elapsed")?);
    let time = arguments.text_or("timeColumn", "_time")?;
    each(machine, arguments, move |table| {
        let times = times("elapsed", &time, &table)?;
        let steps = times.windows(2).map(|pair| Scalar::Int(pair[1].saturating_sub(pair[0]) / unit)).collect();
        keys_beside("elapsed", &name, &table)?;
        let mut table = table.slice(1.min(table.rows)..table.rows);
        table.set(Column::each(Arc::clone(&name), Kind::Int, steps));
        Ok(table)
    })
}

fn moving_average(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let count = arguments.count("n")?.max(1);
    each(machine, arguments, move |mut table| {
        let first = (count - 1).min(table.rows.saturating_sub(1));
        change("movingAverage", &mut table, &["_value".into()], |values| {
            let numbers: Vec<_> = values.iter().map(Scalar::as_float).collect();
            let means = moving_means(&numbers, count).into_iter();
            let means = means.map(|mean| mean.map_or(Scalar::Null, Scalar::Float));
            // The rows before the first whole window are cut off below.
            Some(std::iter::repeat_n(Scalar::Null, first).chain(means).collect())
        })?;
        Ok(table.slice(first..table.rows))
    })
}

fn fill(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let column = arguments.text_or("column", "_value")?;
    let value = arguments.get("value").cloned().map(Value::scalar).transpose()?;
    if value.is_some() == arguments.bool_or("usePrevious", false)? {
        return Err(Fault::new("fill() needs either value or usePrevious: true"));
    }
    each(machine, arguments, move |mut table| {
        let known = table.column(&column).map_or(Kind::Null, |column| column.kind);
        if let Some(value) = value.as_ref().filter(|value| ![Kind::Null, value.kind()].contains(&known)) {
            return Err(Fault::new(format!("fill() puts a {} into a column of type {known}", value.kind())));
        }
        change("fill", &mut table, std::slice::from_ref(&column), |values| {
            let mut last = value.clone().unwrap_or(Scalar::Null);
            let filled = |cell: &Scalar| {
                if cell.is_null() {
                    return last.clone();
                }
                if value.is_none() {
                    last = cell.clone();
                }
                cell.clone()
            };
            Some(values.iter().map(filled).collect())
        })?;
        Ok(table)
    })
}

fn time_shift(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (by, columns) = (arguments.span("duration")?, arguments.texts_or("columns", &["_start", "_stop", "_time"])?);
    each(machine, arguments, move |mut table| {
        let rows = table.rows;
        for column in table.columns.iter_mut().filter(|column| columns.contains(&column.name)) {
            let moved = |value: &Scalar| {
                if let Scalar::Time(time) = value { Scalar::Time(by.after(*time)) } else { value.clone() }
            };
            match &column.cells {
                crate::table::Cells::Same(value) => column.cells = crate::table::Cells::Same(moved(value)),
                crate::table::Cells::Each(_) => {
                    let moved = column.values(rows).map(moved).collect();
                    *column = column.with(column.kind, moved);
                }
            }
        }
        Ok(table)
    })
}

fn truncate_times(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (unit, column) = (arguments.span("unit")?, arguments.text_or("timeColumn", "_time")?);
    let windows = crate::span::Windows::new(unit, Span::default(), machine.zone.clone())?;
    each(machine, arguments, move |mut table| {
        change("truncateTimeColumn", &mut table, std::slice::from_ref(&column), |values| {
            let start = |value: &Scalar| match value {
                Scalar::Time(time) => Scalar::Time(windows.start_of(*time)),
                other => other.clone(),
            };
            Some(values.iter().map(start).collect())
        })?;
        table.columns.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(table)
    })
}
