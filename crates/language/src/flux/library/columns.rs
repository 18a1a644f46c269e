//! Functions that keep, rename, add or compute columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::groups::{merged, merged_parts, regroup};
use super::{Arguments, Builtin, convert};
use crate::budget::{Budget, check_held};
use crate::fault::{Fault, Result};
use crate::flux::evaluate::{Machine, RowFunction};
use crate::flux::fold::{keys_beside, no_column};
use crate::flux::value::{Record, Value};
use crate::scalar::{Kind, Scalar};
use crate::table::{Cells, Column, ColumnsBuilder, Name, Table};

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
    conversion!("toFloat", Kind::Float),
    conversion!("toInt", Kind::Int),
    conversion!("toUInt", Kind::UInt),
    conversion!("toString", Kind::Text),
    conversion!("toBool", Kind::Bool),
    conversion!("toTime", Kind::Time),
];

/// Changes each table, and joins those that have the same key then.
fn changed(
    machine: &mut Machine<'_>,
    arguments: &Arguments,
    change: impl Fn(Table) -> Result<Table> + Send + Sync + 'static,
) -> Result<Value> {
    let all = move |inputs: Vec<Vec<Table>>, budget: &Budget| merged(inputs.into_iter().flatten().map(&change), budget);
    machine.graph()?.all(std::slice::from_ref(arguments.tables()?), all).map(Value::Tables)
}

type NameTest = Box<dyn Fn(&str) -> Result<bool> + Send + Sync>;

/// Returns a test of column names: those in a list, or those for which a function holds.
fn names_of(machine: &Machine<'_>, arguments: &Arguments) -> Result<NameTest> {
    if arguments.get("columns").is_some() {
        let columns: BTreeSet<_> = arguments.texts("columns")?.into_iter().collect();
        return Ok(Box::new(move |name| Ok(columns.contains(name))));
    }
    let function = machine.for_rows(arguments.function("fn")?);
    Ok(Box::new(move |name| match function.call(vec![("column".into(), Value::text(name))])? {
        Value::Scalar(Scalar::Bool(holds)) => Ok(holds),
        other => Err(Fault::new(format!("the function must return a bool, and returns a {}", other.type_name()))),
    }))
}

fn chosen(machine: &mut Machine<'_>, arguments: &Arguments, keeps: bool) -> Result<Value> {
    let is_named = names_of(machine, arguments)?;
    changed(machine, arguments, move |mut table| {
        let mut kept = Vec::new();
        for column in table.columns {
            if is_named(&column.name)? == keeps {
                kept.push(column);
            }
        }
        table.columns = kept;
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
    changed(machine, arguments, move |mut table| {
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
        Ok(table)
    })
}

fn duplicate(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (from, to) = (arguments.text("column")?, arguments.text("as")?);
    changed(machine, arguments, move |mut table| {
        let Some(column) = table.column(&from) else { return Err(no_column("duplicate", &from, &table)) };
        let copy = Column { name: Arc::clone(&to), is_key: false, ..column.clone() };
        table.set(copy);
        Ok(table)
    })
}

fn set(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (key, value) = (arguments.text("key")?, arguments.text("value")?);
    changed(machine, arguments, move |mut table| {
        let is_key = table.column(&key).is_some_and(|column| column.is_key);
        table.set(Column { is_key, ..Column::key(Arc::clone(&key), Scalar::Text(Arc::clone(&value))) });
        Ok(table)
    })
}

fn map(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (function, merges_key) = (machine.for_rows(arguments.function("fn")?), arguments.bool_or("mergeKey", false)?);
    let all = move |inputs: Vec<Vec<Table>>, budget: &Budget| {
        merged_parts(inputs.into_iter().flatten().map(|table| mapped(table, &function, merges_key, budget)), budget)
    };
    machine.graph()?.all(std::slice::from_ref(arguments.tables()?), all).map(Value::Tables)
}

/// Returns the tables of the records that a function makes of the rows of one.
fn mapped(table: Table, function: &RowFunction, merges_key: bool, budget: &Budget) -> Result<Vec<Table>> {
    let (table, mut columns, mut held) = (Arc::new(table), ColumnsBuilder::default(), budget.clone());
    for row in 0..table.rows {
        let record = Value::Record(Record::Row(Arc::clone(&table), row));
        let Value::Record(made) = function.call(vec![("r".into(), record)])? else {
            return Err(Fault::new("map() needs a function that returns a record: write ({r with …})"));
        };
        for (name, value) in made.fields() {
            columns.set(&name, row, value.scalar()?, &mut held)?;
        }
    }
    let keys: BTreeSet<_> = table.columns.iter().filter(|column| column.is_key).map(|c| Arc::clone(&c.name)).collect();
    let mut made = Table::new(columns.finish(table.rows, |name| keys.contains(name), &mut held)?, table.rows);
    if merges_key {
        let missing = table.key_columns().into_iter().filter(|column| made.column(&column.name).is_none());
        let missing: Vec<_> = missing.collect();
        made.columns.extend(missing);
    }
    regroup([made], |name| keys.contains(name), budget)
}

fn reduce(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let function = machine.for_rows(arguments.function("fn")?);
    let identity = arguments.value("identity")?.clone();
    changed(machine, arguments, move |table| {
        let (table, mut value) = (Arc::new(table), identity.clone());
        for row in 0..table.rows {
            let record = Value::Record(Record::Row(Arc::clone(&table), row));
            value = function.call(vec![("r".into(), record), ("accumulator".into(), value)])?;
            // Arrays and functions could keep a little more with each row.
            accumulated(&value)?;
        }
        let mut made = Table::new(table.key_columns(), 1);
        for (name, value) in accumulated(&value)? {
            match made.key_value(&name) {
                Some(key) if *key == value => {}
                Some(_) => _ = keys_beside("reduce", &name, &table)?,
                None => made.set(Column::each(name, value.kind(), vec![value])),
            }
        }
        Ok(made)
    })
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
    changed(machine, arguments, move |table| {
        let shown = table.columns.iter().filter(|column| !column.name.starts_with('\0'));
        let listed = shown.filter(|column| column.is_key || !only_keys);
        let names: Vec<_> = listed.map(|column| Scalar::Text(Arc::clone(&column.name))).collect();
        let (rows, mut columns) = (names.len(), table.key_columns());
        columns.push(Column::each(Arc::clone(&name), Kind::Text, names));
        Ok(Table::new(columns, rows))
    })
}

fn converted(machine: &mut Machine<'_>, arguments: &Arguments, kind: Kind) -> Result<Value> {
    changed(machine, arguments, move |mut table| {
        let Some(column) = table.column("_value") else { return Err(no_column("the conversion", "_value", &table)) };
        let values = column.values(table.rows).map(|value| convert::to(kind, value)).collect::<Result<Vec<_>>>()?;
        let column = Column { cells: Cells::Each(values), kind, is_key: false, name: Arc::clone(&column.name) };
        table.set(column);
        Ok(table)
    })
}
