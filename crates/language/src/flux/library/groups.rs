//! Functions that put rows into other tables: groups, windows and unions.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::{Arguments, Builtin};
use crate::budget::Budget;
use crate::fault::{Fault, Result};
use crate::flux::evaluate::Machine;
use crate::flux::fold::{bound, times};
use crate::flux::source::{Source, grouped, is_plain};
use crate::flux::value::{Origin, Tables, Value};
use crate::scalar::Scalar;
use crate::span::{Span, Windows};
use crate::table::{Cells, Column, GroupKey, Name, Table};

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: "group", parameters: &["<tables", "columns?", "mode?"], run: group },
    Builtin {
        name: "window",
        parameters: &[
            "<tables",
            "every?",
            "period?",
            "offset?",
            "timeColumn?",
            "startColumn?",
            "stopColumn?",
            "createEmpty?",
            "location?",
        ],
        run: window,
    },
    Builtin { name: "union", parameters: &["tables"], run: union },
    Builtin { name: "_groupWith", parameters: &["<tables", "columns"], run: group_in_windows },
];

pub(super) const EXPERIMENTAL: &[Builtin] =
    &[Builtin { name: "group", parameters: &["<tables", "columns", "mode"], run: extend_group }];

/// Joins tables that have the same key, in the order of their keys.
pub(crate) fn merged(tables: impl IntoIterator<Item = Result<Table>>, budget: &Budget) -> Result<Vec<Table>> {
    let (mut by_key, mut budget) = (BTreeMap::<GroupKey, Table>::new(), budget.clone());
    for table in tables {
        let table = table?;
        match by_key.entry(table.key()) {
            Entry::Vacant(entry) => budget.hold(entry.insert(table).bytes())?,
            Entry::Occupied(mut entry) => entry.get_mut().append(&table, &mut budget)?,
        }
    }
    Ok(by_key.into_values().collect())
}

/// Like [`merged`], for tables that are made several at a time.
pub(crate) fn merged_parts(parts: impl Iterator<Item = Result<Vec<Table>>>, budget: &Budget) -> Result<Vec<Table>> {
    let each = |part: Result<Vec<Table>>| match part {
        Ok(tables) => tables.into_iter().map(Ok).collect(),
        Err(fault) => vec![Err(fault)],
    };
    merged(parts.flat_map(each), budget)
}

/// Puts rows into tables by the columns for which `is_key` holds.
pub(crate) fn regroup(
    tables: impl IntoIterator<Item = Table>,
    is_key: impl Fn(&str) -> bool,
    budget: &Budget,
) -> Result<Vec<Table>> {
    let parts = tables.into_iter().flat_map(|mut table| {
        for column in &mut table.columns {
            column.is_key = is_key(&column.name);
        }
        // Parts are made one by one, so that `merged` counts each before the next.
        let (whole, rows) = match rows_by_key(&table) {
            None => (Some(std::mem::take(&mut table)), Vec::new()),
            Some(rows) => (None, rows),
        };
        whole.into_iter().chain(rows.into_iter().map(move |rows| of_one_key(&table, &rows)))
    });
    merged(parts.map(Ok), budget)
}

/// Returns the rows of each key that a table has. `None` if no key column has a value for each row.
fn rows_by_key(table: &Table) -> Option<Vec<Vec<usize>>> {
    let several = |column: &&Column| column.is_key && matches!(column.cells, Cells::Each(_));
    let columns: Vec<_> = table.columns.iter().filter(several).collect();
    if columns.is_empty() {
        return None;
    }
    let mut rows: BTreeMap<Vec<&Scalar>, Vec<usize>> = BTreeMap::new();
    for row in 0..table.rows {
        rows.entry(columns.iter().map(|column| column.get(row)).collect()).or_default().push(row);
    }
    Some(rows.into_values().collect())
}

/// Returns the table of some rows that have the same key.
fn of_one_key(table: &Table, rows: &[usize]) -> Table {
    let mut part = table.take(rows);
    for column in part.columns.iter_mut().filter(|column| column.is_key) {
        column.cells = Cells::Same(column.get(0).clone());
    }
    part
}

fn group(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let columns = arguments.texts_or("columns", &[])?;
    let is_by = arguments.choice("mode", &["by", "except"])? == "by";
    let tables = arguments.tables()?;
    // Shards know groups of series, not of rows.
    let is_of_series = is_by && !columns.iter().any(|column| matches!(&**column, "_time" | "_value"));
    if let Origin::Source(source) = &tables.from
        && source.is_open()
        && source.group.is_none()
        && !source.is_sorted
        && is_of_series
    {
        let source = Source { group: Some(columns.into_iter().collect()), ..(**source).clone() };
        return Ok(Value::Tables(Tables { from: Origin::Source(Arc::new(source)), is_yielded: false }));
    }
    let is_stored = is_of_series && is_plain(tables);
    let columns: BTreeSet<_> = columns.into_iter().collect();
    let is_timed = columns.contains("_time") == is_by;
    let all = move |inputs: Vec<Vec<Table>>, budget: &Budget| match is_stored {
        true => grouped(inputs.into_iter().flatten(), &columns, budget),
        false => regroup(inputs.into_iter().flatten(), |name| columns.contains(name) == is_by, budget),
    };
    let grouped = machine.graph()?.all(std::slice::from_ref(tables), all)?;
    Ok(Value::Tables(match grouped.from {
        Origin::Node(node) if is_timed => Tables { from: Origin::Timed(node), ..grouped },
        _ => grouped,
    }))
}

fn extend_group(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let columns: BTreeSet<_> = arguments.texts("columns")?.into_iter().collect();
    arguments.choice("mode", &["extend"])?;
    let all = move |inputs: Vec<Vec<Table>>, budget: &Budget| {
        let extended = |table: Table| {
            let keys: BTreeSet<_> = table.columns.iter().filter(|c| c.is_key).map(|c| Arc::clone(&c.name)).collect();
            regroup([table], |name| keys.contains(name) || columns.contains(name), budget)
        };
        merged_parts(inputs.into_iter().flatten().map(extended), budget)
    };
    machine.graph()?.all(std::slice::from_ref(arguments.tables()?), all).map(Value::Tables)
}

/// Groups by some columns inside of each window.
fn group_in_windows(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let columns: BTreeSet<_> = arguments.texts("columns")?.into_iter().collect();
    let all = move |inputs: Vec<Vec<Table>>, budget: &Budget| {
        let is_window = |name: &str| RANGE.iter().any(|(shown, kept)| [*shown, *kept].contains(&name));
        regroup(inputs.into_iter().flatten(), |name| is_window(name) || columns.contains(name), budget)
    };
    machine.graph()?.all(std::slice::from_ref(arguments.tables()?), all).map(Value::Tables)
}

fn window(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let every = if arguments.get("every").is_some() { arguments.span("every")? } else { arguments.span("period")? };
    let period = arguments.span_or("period", every)?;
    let (keeps_empty, time_column) =
        (arguments.bool_or("createEmpty", false)?, arguments.text_or("timeColumn", "_time")?);
    let bounds = [arguments.text_or("startColumn", "_start")?, arguments.text_or("stopColumn", "_stop")?];
    let zone = super::dates::zone_of(machine, arguments)?;
    let is_whole = every.nanos == i64::MAX;
    let windows = Windows::new(every, arguments.span_or("offset", Span::default())?, zone)?;
    let all = move |inputs: Vec<Vec<Table>>, budget: &Budget| {
        let cut = |table: Table| match is_whole {
            true => Ok(vec![unwindowed(table)]),
            false => windowed(table, (&windows, period), keeps_empty, (&time_column, &bounds), budget.clone()),
        };
        merged_parts(inputs.into_iter().flatten().map(cut), budget)
    };
    machine.graph()?.all(std::slice::from_ref(arguments.tables()?), all).map(Value::Tables)
}

/// Names of the columns that hold the range of a table that was cut into windows.
const RANGE: [(&str, &str); 2] = [("_start", "\0start"), ("_stop", "\0stop")];

/// Returns the table with the range that it had before it was cut into windows.
fn unwindowed(mut table: Table) -> Table {
    for (name, kept) in RANGE {
        if let Some(value) = table.key_value(kept).cloned() {
            table.set(Column::key(name, value));
            table.columns.retain(|column| &*column.name != kept);
        }
    }
    table
}

/// Returns the time that is a duration earlier by the clocks of a time zone.
fn earlier(time: i64, span: Span, zone: &TimeZone) -> i64 {
    let moved = || {
        let local = Timestamp::from_nanosecond(time.into()).ok()?.to_zoned(zone.clone()).datetime();
        let span = jiff::Span::new().try_months(span.months).ok()?.try_nanoseconds(span.nanos).ok()?;
        let moved = local.checked_sub(span).ok()?.to_zoned(zone.clone()).ok()?;
        i64::try_from(moved.timestamp().as_nanosecond()).ok()
    };
    moved().unwrap_or_else(|| span.negated().after(time))
}

fn windowed(
    table: Table,
    (windows, period): (&Windows, Span),
    keeps_empty: bool,
    (time_column, bounds): (&str, &[Name; 2]),
    mut budget: Budget,
) -> Result<Vec<Table>> {
    let times = times("window", time_column, &table)?;
    let (first, last) = (times.iter().min().copied(), times.iter().max().map(|time| time.saturating_add(1)));
    let start = bound("_start", &table).or(first).unwrap_or_default();
    let stop = bound("_stop", &table).or(last).unwrap_or_default();
    if start >= stop {
        return Ok(vec![table]);
    }
    let mut order: Vec<usize> = (0..table.rows).collect();
    order.sort_by_key(|row| times[*row]);
    let last = if period == windows.every { stop } else { windows.every.negated().after(period.after(stop)) };
    let borders = windows.borders(start, last, 100_000)?;
    let mut tables = Vec::new();
    for pair in borders.windows(2) {
        let end = pair[1];
        let from = if period == windows.every { pair[0] } else { earlier(end, period, &windows.zone) };
        let low = order.partition_point(|row| times[*row] < from);
        let high = order.partition_point(|row| times[*row] < end);
        if low == high && !keeps_empty {
            continue;
        }
        let mut part = table.take(&order[low..high]);
        let edges = [(start, from.max(start)), (stop, end.min(stop))];
        for (((name, kept), column), (old, new)) in RANGE.iter().zip(bounds).zip(edges) {
            part.set(Column::key(Arc::clone(column), Scalar::Time(new)));
            if **column == **name {
                part.set(Column::key(*kept, Scalar::Time(old)));
            }
        }
        budget.hold(part.bytes())?;
        tables.push(part);
    }
    Ok(tables)
}

fn union(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let Value::List(items) = arguments.value("tables")? else {
        return Err(Fault::new("union() takes a list of tables: union(tables: [a, b])"));
    };
    let tables = |item: &Value| match item {
        Value::Tables(tables) => Ok(tables.clone()),
        other => Err(Fault::new(format!("union() joins tables, and this is a {}", other.type_name()))),
    };
    let inputs: Vec<_> = items.iter().map(tables).collect::<Result<_>>()?;
    let all = |inputs: Vec<Vec<Table>>, budget: &Budget| merged(inputs.into_iter().flatten().map(Ok), budget);
    machine.graph()?.all(&inputs, all).map(Value::Tables)
}
