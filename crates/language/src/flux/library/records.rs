//! Functions that look into tables, and those that make tables, arrays and dictionaries of values.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Arguments, Builtin};
use crate::fault::{Fault, Result};
use crate::flux::evaluate::Machine;
use crate::flux::fold::no_column;
use crate::flux::graph::Node;
use crate::flux::value::{Record, Value};
use crate::scalar::Scalar;
use crate::table::{ColumnsBuilder, Name, Table};

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: "findRecord", parameters: &["<tables", "fn", "idx"], run: find_record },
    Builtin { name: "findColumn", parameters: &["<tables", "fn", "column"], run: find_column },
    Builtin { name: "tableFind", parameters: &["<tables", "fn"], run: table_find },
    Builtin { name: "getRecord", parameters: &["<table", "idx"], run: get_record },
    Builtin { name: "getColumn", parameters: &["<table", "column"], run: get_column },
];

pub(super) const ARRAY: &[Builtin] = &[
    Builtin { name: "from", parameters: &["<rows"], run: array_from },
    Builtin {
        name: "concat",
        parameters: &["<arr", "v"],
        run: |_, arguments| {
            let items = [items(arguments, "arr")?, items(arguments, "v")?].concat();
            Ok(Value::list(items))
        },
    },
];

pub(super) const DICT: &[Builtin] = &[
    Builtin { name: "fromList", parameters: &["pairs"], run: dict_from_list },
    Builtin {
        name: "get",
        parameters: &["dict", "key", "default"],
        run: |_, arguments| {
            let key = arguments.value("key")?.clone().scalar()?;
            Ok(dict(arguments)?.get(&key).unwrap_or(arguments.value("default")?).clone())
        },
    },
    Builtin {
        name: "insert",
        parameters: &["dict", "key", "value"],
        run: |_, arguments| {
            let mut dict = dict(arguments)?.clone();
            dict.insert(arguments.value("key")?.clone().scalar()?, arguments.value("value")?.clone());
            Ok(Value::Dict(Arc::new(dict)))
        },
    },
];

/// Returns a row of a table by its number.
fn record_of(table: &Arc<Table>, row: i64) -> Value {
    let row = usize::try_from(row).ok().filter(|row| *row < table.rows);
    let fields = row.map(|row| Record::Row(Arc::clone(table), row).fields());
    Value::record(fields.unwrap_or_default().into_iter().filter(|(name, _)| !name.starts_with('\0')))
}

fn column_of(table: &Table, column: &Name) -> Result<Value> {
    let found = table.column(column).ok_or_else(|| no_column("the function", column, table))?;
    Ok(Value::list(found.values(table.rows).cloned().map(Value::Scalar)))
}

/// Returns the first table for whose key the function `fn` holds.
fn find(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Option<Arc<Table>>> {
    let function = machine.for_rows(arguments.function("fn")?);
    let tables = machine.graph()?.look_into(arguments.tables()?)?;
    for table in tables.iter().filter(|table| table.rows > 0) {
        let key = Value::record(table.key().into_iter().map(|(name, value)| (name, Value::Scalar(value))));
        if let Value::Scalar(Scalar::Bool(true)) = function.call(vec![("key".into(), key)])? {
            return Ok(Some(Arc::new(table.clone())));
        }
    }
    Ok(None)
}

fn find_record(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let row = arguments.int("idx")?;
    Ok(find(machine, arguments)?.map_or_else(|| Value::record([]), |table| record_of(&table, row)))
}

fn find_column(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let column = arguments.text("column")?;
    find(machine, arguments)?.map_or_else(|| Ok(Value::list([])), |table| column_of(&table, &column))
}

fn table_find(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let found = find(machine, arguments)?;
    let none = || Fault::new("tableFind() finds no such table: nothing is stored in the range, or fn holds for no key");
    let tables = vec![(*found.ok_or_else(none)?).clone()];
    machine.graph()?.tables(Node::Tables(Arc::new(tables))).map(Value::Tables)
}

fn found(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Arc<Table>> {
    let tables = machine.graph()?.look_into(arguments.tables_in("table")?)?;
    tables.first().map(|table| Arc::new(table.clone())).ok_or_else(|| Fault::new("there is no table to look into"))
}

fn get_record(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    Ok(record_of(&found(machine, arguments)?, arguments.int("idx")?))
}

fn get_column(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    column_of(&*found(machine, arguments)?, &arguments.text("column")?)
}

fn items(arguments: &Arguments, name: &str) -> Result<Vec<Value>> {
    match arguments.value(name)? {
        Value::List(items) => Ok(items.to_vec()),
        other => Err(Fault::new(format!("an array is needed as {name:?}, and this is a {}", other.type_name()))),
    }
}

fn array_from(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let rows = items(arguments, "rows")?;
    let (mut columns, mut budget) = (ColumnsBuilder::default(), machine.budget.clone());
    for (number, row) in rows.iter().enumerate() {
        let Value::Record(record) = row else { return Err(Fault::new("array.from() takes a list of records")) };
        for (name, value) in record.fields() {
            columns.set(&name, number, value.scalar()?, &mut budget)?;
        }
    }
    let table = Table::new(columns.finish(rows.len(), |_| false, &mut budget)?, rows.len());
    machine.graph()?.tables(Node::Tables(Arc::new(vec![table]))).map(Value::Tables)
}

fn dict(arguments: &Arguments) -> Result<&BTreeMap<Scalar, Value>> {
    match arguments.value("dict")? {
        Value::Dict(dict) => Ok(dict),
        other => Err(Fault::new(format!("a dictionary is needed, and this is a {}", other.type_name()))),
    }
}

fn dict_from_list(_: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let pair = |item: Value| {
        let Value::Record(record) = &item else { return Err(Fault::new("fromList() takes records of key and value")) };
        let part = |name| record.get(name).ok_or_else(|| Fault::new(format!("a pair has no {name:?}")));
        Ok((part("key")?.scalar()?, part("value")?))
    };
    let pairs = items(arguments, "pairs")?.into_iter().map(pair).collect::<Result<_>>()?;
    Ok(Value::Dict(Arc::new(pairs)))
}
