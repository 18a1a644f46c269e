//! Functions that keep, rename, add or compute columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_language::{Fault, Kind, Name, Result, Scalar, Span, Windows, check_held};
use meridian_query::CandidateRule;

use super::rows::with_candidates;
use super::{Arguments, Builtin, all_but, convert, piped};
use crate::evaluate::Machine;
use crate::fold::no_column;
use crate::row_calls::{RowCalls, row_argument, truth};
use crate::steps::{ColumnTest, TableStep};
use crate::table::{Cells, Column, Table};
use crate::value::{Record, Value};
use crate::vector::passes_through;

/// A conversion of the column `_value`.
macro_rules! conversion {
    ($name:literal, $kind:expr) => {
        Builtin {
            name: $name,
            parameters: &["<tables"],
            run: |machine, arguments| converted(machine, arguments, $kind),
        }
    };
}

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: "keep", parameters: &["<tables", "columns?", "fn?"], run: |m, a| chosen(m, a, true) },
    Builtin { name: "drop", parameters: &["<tables", "columns?", "fn?"], run: |m, a| chosen(m, a, false) },
    Builtin { name: "rename", parameters: &["<tables", "columns?", "fn?"], run: rename },
    Builtin { name: "duplicate", parameters: &["<tables", "column", "as"], run: duplicate },
    Builtin { name: "set", parameters: &["<tables", "key", "value"], run: set },
    Builtin { name: "map", parameters: &["<tables", "fn", "mergeKey?"], run: map },
    Builtin { name: "reduce", parameters: &["<tables", "fn", "identity"], run: reduce },
    Builtin { name: "keys", parameters: &["<tables", "column?"], run: |m, a| listed(m, a, true) },
    Builtin { name: "columns", parameters: &["<tables", "column?"], run: |m, a| listed(m, a, false) },
    Builtin { name: "timeShift", parameters: &["<tables", "duration", "columns?"], run: time_shift },
    Builtin { name: "truncateTimeColumn", parameters: &["<tables", "unit", "timeColumn?"], run: truncate_times },
    conversion!("toFloat", Kind::Float),
    conversion!("toInt", Kind::Int),
    conversion!("toUInt", Kind::UInt),
    conversion!("toString", Kind::Text),
    conversion!("toBool", Kind::Bool),
    conversion!("toTime", Kind::Time),
];

pub(super) const EXPERIMENTAL: &[Builtin] = &[
    Builtin { name: "set", parameters: &["<tables", "o"], run: set_record },
    Builtin { name: "unpivot", parameters: &["<tables", "otherColumns?"], run: unpivot },
];

/// Changes each chunk, and joins the tables that have the same key then.
fn changed(
    machine: &mut Machine<'_>,
    arguments: &Arguments,
    preserves: ColumnTest,
    change: impl Fn(Table) -> Result<Table> + Send + Sync + 'static,
) -> Result<Value> {
    piped(
        machine,
        arguments,
        TableStep::regroup(arguments.builtin.name, preserves, move |chunk, _| Ok(vec![change(chunk.table)?])),
    )
}

type NameTest = Arc<dyn Fn(&str) -> Result<bool> + Send + Sync>;

/// Returns a test of column names: those in a list, or those for which a function holds.
fn names_of(machine: &Machine<'_>, arguments: &Arguments) -> Result<NameTest> {
    if arguments.get("columns").is_some() {
        let columns: BTreeSet<_> = arguments.texts("columns")?.into_iter().collect();
        return Ok(Arc::new(move |name| Ok(columns.contains(name))));
    }
    let function = machine.for_rows(arguments.function("fn")?);
    Ok(Arc::new(move |name| truth(&function.call(vec![("column".into(), Value::text(name))])?)))
}

fn chosen(machine: &mut Machine<'_>, arguments: &Arguments, keeps: bool) -> Result<Value> {
    let is_named = names_of(machine, arguments)?;
    let test = Arc::clone(&is_named);
    changed(machine, arguments, Arc::new(move |name| test(name) == Ok(keeps)), move |mut table| {
        let mut kept = Vec::new();
        for column in table.columns {
            if is_named(&column.name)? == keeps {
                kept.push(column);
            }
        }
        table.columns = kept;
        if table.columns.is_empty() {
            table.rows = 0;
        }
        Ok(table)
    })
}

fn rename(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let names = match arguments.get("columns") {
        Some(Value::Record(record)) => {
            let text = |(name, value): (Name, Value)| match value {
                Value::Scalar(Scalar::Text(new)) => Ok((name, new)),
                other => Err(Fault::new(format!("rename() needs a string for {name:?}, not a {}", other.type_name()))),
            };
            Some(record.fields().into_iter().map(text).collect::<Result<BTreeMap<_, _>>>()?)
        }
        Some(other) => return Err(Fault::new(format!("rename() takes a record, and this is a {}", other.type_name()))),
        None => None,
    };
    let function = match names {
        Some(_) => None,
        None => Some(machine.for_rows(arguments.function("fn")?)),
    };
    let preserves: ColumnTest = match function.clone() {
        None => all_but(names.iter().flatten().flat_map(|(old, new)| [old, new]).cloned()),
        Some(function) => Arc::new(move |name| {
            let new = function.call(vec![("column".into(), Value::text(name))]);
            matches!(new, Ok(Value::Scalar(Scalar::Text(new))) if *new == *name)
        }),
    };
    let is_one_to_one = names.is_some();
    let step = TableStep::stateful("rename", move |(): &mut (), mut table, progress| {
        let missing = names.iter().flat_map(BTreeMap::keys).find(|old| table.column(old).is_none());
        if let Some(missing) = missing.filter(|_| progress.is_last) {
            return Err(no_column("rename", missing, &table));
        }
        let mut bytes = 0;
        for column in &mut table.columns {
            let new = match (&names, &function) {
                (Some(names), _) => names.get(&column.name).cloned(),
                (None, Some(function)) => {
                    match function
                        .call(vec![("column".into(), Value::Scalar(Scalar::Text(Arc::clone(&column.name))))])?
                    {
                        Value::Scalar(Scalar::Text(name)) => Some(name),
                        other => return Err(Fault::new(format!("a column needs a name, not a {}", other.type_name()))),
                    }
                }
                (None, None) => None,
            };
            column.name = new.unwrap_or_else(|| Arc::clone(&column.name));
            bytes += column.name.len();
            check_held(bytes)?;
        }
        Ok(Some(table))
    });
    let mut made = machine.graph()?.step(arguments.tables()?, TableStep { preserves, ..step })?;
    made.facts.has_range_key = false;
    if !is_one_to_one {
        made = machine.graph()?.step(&made, TableStep::merge("rename", all_but([])))?;
    }
    Ok(Value::Tables(made))
}

fn duplicate(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (from, to) = (arguments.text("column")?, arguments.text("as")?);
    changed(machine, arguments, all_but([Arc::clone(&to)]), move |table| duplicated(table, &from, &to))
}

/// Copies a column. The copy is in the key if both it and the column that it replaces were.
pub(super) fn duplicated(mut table: Table, from: &str, to: &Name) -> Result<Table> {
    let Some(column) = table.column(from) else { return Err(no_column("duplicate", from, &table)) };
    let is_key = column.is_key && table.key_value(to).is_some();
    table.set(Column { name: Arc::clone(to), is_key, ..column.clone() });
    Ok(table)
}

fn set(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (key, value) = (arguments.text("key")?, arguments.text("value")?);
    set_columns(machine, arguments, vec![(key, Scalar::Text(value))])
}

fn set_record(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let Value::Record(record) = arguments.value("o")? else {
        return Err(Fault::new("set() takes a record: experimental.set(o: {unit: \"kWh\"})"));
    };
    let values = record.fields().into_iter().map(|(name, value)| match value {
        Value::Scalar(value) if !matches!(value, Scalar::Span(_)) => Ok((name, value)),
        other => Err(Fault::new(format!("{name:?} has the type {}, which no column can hold", other.type_name()))),
    });
    set_columns(machine, arguments, values.collect::<Result<_>>()?)
}

/// Gives all rows these values. A column of the key stays in the key.
fn set_columns(machine: &mut Machine<'_>, arguments: &Arguments, values: Vec<(Name, Scalar)>) -> Result<Value> {
    let preserves = all_but(values.iter().map(|(name, _)| Arc::clone(name)));
    changed(machine, arguments, preserves, move |mut table| {
        for (name, value) in &values {
            let is_key = table.column(name).is_some_and(|column| column.is_key);
            table.set(Column { is_key, ..Column::key(Arc::clone(name), value.clone()) });
        }
        Ok(table)
    })
}

/// Makes a table of each column that is neither in the key nor among `otherColumns`, without the rows that lack it.
fn unpivot(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let others: BTreeSet<_> = arguments.texts_or("otherColumns", &["_time"])?.into_iter().collect();
    let step = TableStep::regroup("unpivot", all_but(["_field".into(), "_value".into()]), move |chunk, _| {
        let table = chunk.table;
        if let Some(missing) = others.iter().find(|name| table.column(name).is_none()) {
            return Err(no_column("unpivot", missing, &table));
        }
        let (shared, fields): (Vec<_>, Vec<_>) =
            table.columns.into_iter().partition(|column| column.is_key || others.contains(&column.name));
        let (mut made, mut bytes) = (Vec::new(), 0);
        for field in fields {
            let mut one = Table::new(shared.clone(), table.rows);
            one.set(Column::key("_field", Scalar::Text(Arc::clone(&field.name))));
            one.set(Column { name: "_value".into(), ..field.clone() });
            let one = one.filter(|row| !field.get(row).is_null());
            bytes += one.bytes();
            check_held(bytes)?;
            made.extend(one.non_empty());
        }
        Ok(made)
    });
    piped(machine, arguments, step)
}

fn map(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let function = machine.for_rows(arguments.function("fn")?);
    let merges_key = arguments.bool_or("mergeKey", false)?;
    let finish = Box::new(move |input, columns| Ok(mapped(&input, columns, merges_key)));
    let calls = RowCalls { function: function.clone(), is_predicate: false, arguments: row_argument, finish };
    let rows = machine.graph()?.step(arguments.tables()?, calls.step("map"))?;
    let preserves = Arc::new(move |name: &str| passes_through(&function, name, merges_key));
    let step = TableStep::regroup("map", preserves, |chunk, _| Ok(chunk.table.non_empty().into_iter().collect()));
    machine.graph()?.step(&rows, step).map(Value::Tables)
}

/// Returns the rows that `map` has made of a chunk. Columns of its key stay in the key, whatever their new values.
fn mapped(input: &Table, columns: Vec<Column>, merges_key: bool) -> Table {
    let mut made = Table::new(columns, input.rows);
    for key in input.key_columns() {
        match made.column_mut(&key.name) {
            Some(column) => column.is_key = true,
            None if merges_key => made.columns.push(key),
            None => {}
        }
    }
    made
}

fn reduce(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let function = machine.for_rows(arguments.function("fn")?);
    let identity = arguments.value("identity")?.clone();
    let names = ["r", "accumulator"].map(Name::from);
    let step = TableStep::stateful("reduce", move |state: &mut Option<Value>, table, progress| {
        let table = Arc::new(table);
        let mut value = state.take().unwrap_or_else(|| identity.clone());
        for row in 0..table.rows {
            let record = Value::Record(Record::Row(Arc::clone(&table), row));
            value = function.call(names.iter().cloned().zip([record, value]).collect())?;
            // Arrays and functions could keep a little more with each row.
            accumulated(&value)?;
        }
        let fields = accumulated(state.insert(value))?;
        progress.held.set(fields.iter().map(|(_, value)| value.bytes()).sum())?;
        let mut made = Table::new(table.key_columns(), 1);
        for (name, value) in fields {
            let kind = if value.is_null() { Kind::Text } else { value.kind() };
            made.set(Column { is_key: table.key_value(&name).is_some(), kind, ..Column::key(name, value) });
        }
        Ok(progress.is_last.then_some(made))
    });
    let reduced = machine.graph()?.step(arguments.tables()?, step)?;
    let changed = accumulated(arguments.value("identity")?)?.into_iter().map(|(name, _)| name);
    machine.graph()?.step(&reduced, TableStep::merge("reduce", all_but(changed))).map(Value::Tables)
}

/// Returns the columns of an accumulator.
fn accumulated(value: &Value) -> Result<Vec<(Name, Scalar)>> {
    let Value::Record(record) = value else {
        return Err(Fault::new("reduce() needs a function that returns a record"));
    };
    record.fields().into_iter().map(|(name, value)| Ok((name, value.scalar()?))).collect()
}

fn listed(machine: &mut Machine<'_>, arguments: &Arguments, only_keys: bool) -> Result<Value> {
    let name = arguments.text_or("column", "_value")?;
    let step = TableStep::stateful(arguments.builtin.name, move |(): &mut (), table, progress| {
        if !progress.is_last {
            return Ok(None);
        }
        let shown = table.columns.iter().filter(|column| column.is_key || column.kind != Kind::Null);
        let listed = shown.filter(|column| column.is_key || !only_keys);
        let names: Vec<_> = listed.map(|column| Scalar::Text(Arc::clone(&column.name))).collect();
        let (rows, mut columns) = (names.len(), table.key_columns());
        columns.push(Column::each(Arc::clone(&name), Kind::Text, names));
        Ok(Some(Table::new(columns, rows)))
    });
    machine.graph()?.step(&with_candidates(arguments.tables()?, CandidateRule::First), step).map(Value::Tables)
}

/// Replaces each value of a column.
fn change_values(column: &mut Column, change: impl Fn(&Scalar) -> Result<Scalar>) -> Result<()> {
    let values = match &mut column.cells {
        Cells::Same(value) => std::slice::from_mut(value),
        Cells::Each(values) => values,
    };
    values.iter_mut().try_for_each(|value| change(value).map(|new| *value = new))
}

fn change_times(column: &mut Column, change: impl Fn(i64) -> i64) -> Result<()> {
    change_values(column, |value| Ok(value.as_time().map_or_else(|| value.clone(), |time| Scalar::Time(change(time)))))
}

fn converted(machine: &mut Machine<'_>, arguments: &Arguments, kind: Kind) -> Result<Value> {
    let (name, zone) = (arguments.builtin.name, machine.zone.clone());
    changed(machine, arguments, all_but(["_value".into()]), move |mut table| {
        let Some(column) = table.column_mut("_value") else { return Err(no_column(name, "_value", &table)) };
        column.kind = kind;
        change_values(column, |value| convert::to_in(kind, value, &zone))?;
        Ok(table)
    })
}

fn time_shift(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let by = arguments.span("duration")?;
    let stays = all_but(arguments.texts_or("columns", &["_start", "_stop", "_time"])?);
    let moves_rows = !stays("_time");
    let step = TableStep::each("timeShift", move |mut table| {
        for column in table.columns.iter_mut().filter(|column| !stays(&column.name)) {
            change_times(column, |time| by.after(time))?;
        }
        Ok(Some(table))
    });
    let mut made = machine.graph()?.step(arguments.tables()?, TableStep { keeps_order: by.months == 0, ..step })?;
    if moves_rows {
        made.facts.range = made.facts.range.map(|(start, stop)| (by.after(start), by.after(stop)));
    }
    Ok(Value::Tables(made))
}

fn truncate_times(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let name = arguments.text_or("timeColumn", "_time")?;
    let windows = Windows::new(arguments.span("unit")?, Span::default(), machine.zone.clone())?.with_flux_rules();
    changed(machine, arguments, all_but([Arc::clone(&name)]), move |mut table| {
        if let Some(column) = table.column_mut(&name) {
            change_times(column, |time| windows.start_of(time))?;
        }
        table.columns.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(table)
    })
}
