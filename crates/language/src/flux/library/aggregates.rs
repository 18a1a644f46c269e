//! Functions that make one row of each table, and `aggregateWindow`, which makes one of each window.

use std::sync::Arc;

use meridian_query::Aggregate;

use super::groups::merged;
use super::{Arguments, Builtin, dates, prelude};
use crate::budget::Budget;
use crate::fault::{Fault, Result};
use crate::flux::evaluate::Machine;
use crate::flux::fold::{Fold, keys_beside, times, values};
use crate::flux::source::{Shape, WindowShape, is_bound};
use crate::flux::value::{Origin, Tables, Value};
use crate::scalar::{Kind, Scalar};
use crate::span::{Span, Windows, nanos_between};
use crate::table::{Column, Table};

/// A function that only names a column.
macro_rules! simple {
    ($name:literal, $fold:expr) => {
        Builtin {
            name: $name,
            parameters: &["<tables", "column?"],
            run: |machine, arguments| fold(machine, arguments, $name, $fold),
        }
    };
}

pub(super) const FUNCTIONS: &[Builtin] = &[
    simple!("count", Fold::Count),
    simple!("sum", Fold::Sum),
    simple!("mean", Fold::Mean),
    simple!("min", Fold::Min),
    simple!("max", Fold::Max),
    simple!("first", Fold::First),
    simple!("last", Fold::Last),
    simple!("spread", Fold::Spread),
    simple!("skew", Fold::Skew),
    simple!("mode", Fold::Mode),
    Builtin { name: "median", parameters: &["<tables", "column?", "method?", "compression?"], run: median },
    Builtin { name: "quantile", parameters: &["<tables", "q", "column?", "method?", "compression?"], run: quantile },
    Builtin { name: "stddev", parameters: &["<tables", "column?", "mode?"], run: stddev },
    Builtin {
        name: "integral",
        parameters: &["<tables", "unit?", "column?", "timeColumn?", "interpolate?"],
        run: integral,
    },
    Builtin {
        name: "histogramQuantile",
        parameters: &["<tables", "quantile", "countColumn?", "upperBoundColumn?", "valueColumn?", "minValue?"],
        run: histogram_quantile,
    },
    Builtin {
        name: "aggregateWindow",
        parameters: &[
            "<tables",
            "every",
            "fn",
            "period?",
            "offset?",
            "column?",
            "timeSrc?",
            "timeDst?",
            "createEmpty?",
            "location?",
        ],
        run: aggregate_window,
    },
];

/// Returns the aggregate with which shards answer a function.
fn pushed(fold: Fold) -> Option<Aggregate> {
    Some(match fold {
        Fold::Count => Aggregate::Count,
        Fold::Sum => Aggregate::Sum,
        Fold::Mean => Aggregate::Mean,
        Fold::Min => Aggregate::Min,
        Fold::Max => Aggregate::Max,
        Fold::First => Aggregate::First,
        Fold::Last => Aggregate::Last,
        _ => return None,
    })
}

fn fold(machine: &mut Machine<'_>, arguments: &Arguments, name: &'static str, fold: Fold) -> Result<Value> {
    let (tables, column) = (arguments.tables()?, arguments.text_or("column", "_value")?);
    if &*column == "_value"
        && let Some(aggregate) = pushed(fold)
        && let Some(tables) = push_down(machine, tables, Shape::One(aggregate))?
    {
        return Ok(Value::Tables(tables));
    }
    let one = move |table: Table| Ok(fold.table(name, &column, &table)?.into_iter().collect());
    machine.graph()?.each(tables, one).map(Value::Tables)
}

/// Returns the same tables as the shards make them, if they can.
fn push_down(machine: &mut Machine<'_>, tables: &Tables, shape: Shape) -> Result<Option<Tables>> {
    let Origin::Source(source) = &tables.from else { return Ok(None) };
    let catalogue = Arc::clone(&machine.graph()?.catalogue);
    let pushed = source.aggregated(shape, &*catalogue, &machine.budget)?;
    Ok(pushed.map(|source| Tables { from: Origin::Source(Arc::new(source)), is_yielded: false }))
}

/// True if a quantile is one of the rows. The other methods give the exact value, which needs no compression.
fn takes_row(arguments: &Arguments) -> Result<bool> {
    arguments.accept(&["compression"]);
    Ok(arguments.choice("method", &["estimate_tdigest", "exact_mean", "exact_selector"])? == "exact_selector")
}

fn median(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let is_row = takes_row(arguments)?;
    let of = if is_row { Fold::QuantileRow(0.5) } else { Fold::Quantile(0.5) };
    fold(machine, arguments, "median", of)
}

fn quantile(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let share = arguments.float("q")?;
    if !(0.0..=1.0).contains(&share) {
        return Err(Fault::new(format!("quantile() takes a q between 0.0 and 1.0, and this is {share}")));
    }
    let is_row = takes_row(arguments)?;
    let of = if is_row { Fold::QuantileRow(share) } else { Fold::Quantile(share) };
    fold(machine, arguments, "quantile", of)
}

fn stddev(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let is_sample = arguments.choice("mode", &["sample", "population"])? == "sample";
    fold(machine, arguments, "stddev", Fold::Deviation { is_sample })
}

fn integral(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let unit = arguments.span_or("unit", Span::nanos(3_600_000_000_000))?.nanos.max(1) as f64;
    let (column, time_column) = (arguments.text_or("column", "_value")?, arguments.text_or("timeColumn", "_time")?);
    if !arguments.text_or("interpolate", "")?.is_empty() {
        return Err(Fault::new("integral() does not interpolate: leave \"interpolate\" out"));
    }
    let one = move |table: Table| {
        let (times, values) = (times("integral", &time_column, &table)?, values("integral", &column, &table)?);
        let points: Vec<_> = times.iter().zip(values).filter_map(|(t, v)| Some((*t, v.as_float()?))).collect();
        let area =
            |pair: &[(i64, f64)]| nanos_between(pair[0].0, pair[1].0) as f64 / unit * (pair[0].1 + pair[1].1) / 2.0;
        let value = Scalar::Float(points.windows(2).map(area).sum());
        let mut columns = keys_beside("integral", &column, &table)?;
        columns.push(Column::each(Arc::clone(&column), value.kind(), vec![value]));
        Ok(vec![Table::new(columns, 1)])
    };
    machine.graph()?.each(arguments.tables()?, one).map(Value::Tables)
}

fn histogram_quantile(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    const NAME: &str = "histogramQuantile";
    let share = arguments.float("quantile")?;
    let (count, bound) = (arguments.text_or("countColumn", "_value")?, arguments.text_or("upperBoundColumn", "le")?);
    let column = arguments.text_or("valueColumn", "_value")?;
    let least = if arguments.get("minValue").is_some() { arguments.float("minValue")? } else { 0.0 };
    let one = move |table: Table| {
        let (counts, bounds) = (values(NAME, &count, &table)?, values(NAME, &bound, &table)?);
        let pairs = bounds.iter().zip(counts).filter_map(|(bound, count)| Some((bound.as_float()?, count.as_float()?)));
        let mut columns = keys_beside(NAME, &column, &table)?;
        let value = bucket_quantile(pairs.collect(), share, least).map_or(Scalar::Null, Scalar::Float);
        columns.push(Column::each(Arc::clone(&column), Kind::Float, vec![value]));
        Ok(vec![Table::new(columns, 1)])
    };
    machine.graph()?.each(arguments.tables()?, one).map(Value::Tables)
}

/// Returns a quantile of buckets, each given by its upper bound and the count of all values up to it.
fn bucket_quantile(mut buckets: Vec<(f64, f64)>, share: f64, least: f64) -> Option<f64> {
    buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
    let rank = buckets.last().filter(|(_, total)| *total > 0.0)?.1 * share;
    let at = buckets.iter().position(|(_, count)| *count >= rank)?;
    let (low, before) = if at == 0 { (least, 0.0) } else { buckets[at - 1] };
    let (high, count) = buckets[at];
    let is_open = high.is_infinite() || count == before;
    Some(if is_open { low } else { low + (high - low) * (rank - before) / (count - before) })
}

/// Returns the fold of a function that is named without arguments.
fn fold_of(function: &Value) -> Option<(&'static str, Fold)> {
    let Value::Builtin(builtin) = function else { return None };
    let fold = match builtin.name {
        "count" => Fold::Count,
        "sum" => Fold::Sum,
        "mean" => Fold::Mean,
        "min" => Fold::Min,
        "max" => Fold::Max,
        "first" => Fold::First,
        "last" => Fold::Last,
        "spread" => Fold::Spread,
        "skew" => Fold::Skew,
        "mode" => Fold::Mode,
        "median" => Fold::Quantile(0.5),
        "stddev" => Fold::Deviation { is_sample: true },
        _ => return None,
    };
    Some((builtin.name, fold))
}

fn aggregate_window(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let every = arguments.span("every")?;
    let zone = dates::zone_of(machine, arguments)?;
    let (time_from, time_to) = (arguments.text_or("timeSrc", "_stop")?, arguments.text_or("timeDst", "_time")?);
    let is_usual = arguments.get("period").is_none() && &*time_to == "_time" && is_bound(&time_from);
    let Some((name, fold)) = fold_of(&arguments.function("fn")?).filter(|_| is_usual) else {
        return prelude::aggregate_window(machine, arguments);
    };
    let shape = Arc::new(WindowShape {
        windows: Windows::new(every, arguments.span_or("offset", Span::default())?, zone)?,
        keeps_empty: arguments.bool_or("createEmpty", true)?,
        at_start: &*time_from == "_start",
    });
    let (tables, column) = (arguments.tables()?, arguments.text_or("column", "_value")?);
    if &*column == "_value"
        && let Some(aggregate) = pushed(fold)
        && let Some(tables) = push_down(machine, tables, Shape::Windows(aggregate, Arc::clone(&shape)))?
    {
        return Ok(Value::Tables(tables));
    }
    let windows = move |table: Table| Ok(fold.windows(name, &column, &table, &shape)?.into_iter().collect());
    let made = machine.graph()?.each(tables, windows)?;
    if !matches!(tables.from, Origin::Timed(_)) {
        return Ok(Value::Tables(made));
    }
    // Windows have times of their own, so tables that only their times told apart become one.
    let all = |inputs: Vec<Vec<Table>>, budget: &Budget| merged(inputs.into_iter().flatten().map(Ok), budget);
    machine.graph()?.all(&[made], all).map(Value::Tables)
}
