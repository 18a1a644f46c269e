//! Functions that put values of several rows side by side: joins and pivots.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::groups::merged;
use super::{Arguments, Builtin};
use crate::budget::Budget;
use crate::fault::{Fault, Result};
use crate::flux::evaluate::Machine;
use crate::flux::fold::no_column;
use crate::flux::value::{Value, check_string};
use crate::scalar::Scalar;
use crate::table::{Cells, Column, ColumnsBuilder, GroupKey, Name, Table, kind_of};

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: "join", parameters: &["tables", "on", "method?"], run: join },
    Builtin { name: "pivot", parameters: &["<tables", "rowKey", "columnKey", "valueColumn"], run: pivot },
];

fn join(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let Value::Record(record) = arguments.value("tables")? else {
        return Err(Fault::new("join() takes a record of two streams: join(tables: {a: a, b: b}, on: [\"_time\"])"));
    };
    let on = arguments.texts("on")?;
    arguments.choice("method", &["inner"])?;
    let (mut names, mut inputs) = (Vec::new(), Vec::new());
    for (name, value) in record.fields() {
        let Value::Tables(tables) = value else { return Err(Fault::new("join() takes streams of tables")) };
        names.push(name);
        inputs.push(tables);
    }
    let [left, right] = <[Name; 2]>::try_from(names)
        .map_err(|names| Fault::new(format!("join() joins two streams, and these are {}", names.len())))?;
    let all = move |mut inputs: Vec<Vec<Table>>, budget: &Budget| {
        let (others, first) = (inputs.pop().unwrap_or_default(), inputs.pop().unwrap_or_default());
        joined((&left, first), (&right, others), &on, budget)
    };
    machine.graph()?.all(&inputs, all).map(Value::Tables)
}

/// Joins the rows that have the same values in the columns `on`.
fn joined(
    (left, first): (&str, Vec<Table>),
    (right, others): (&str, Vec<Table>),
    on: &[Name],
    budget: &Budget,
) -> Result<Vec<Table>> {
    let values = |table: &Table, row: usize| -> Vec<Scalar> {
        on.iter().map(|name| table.column(name).map_or(Scalar::Null, |column| column.get(row).clone())).collect()
    };
    let (mut rows, mut index) = (BTreeMap::<Vec<Scalar>, Vec<(usize, usize)>>::new(), budget.clone());
    for (number, table) in others.iter().enumerate() {
        for row in 0..table.rows {
            let same = rows.entry(values(table, row)).or_default();
            index.hold_values(if same.is_empty() { on.len() } else { 0 })?;
            same.push((number, row));
        }
    }
    let (mut tables, mut made) = (Vec::new(), budget.clone());
    for table in &first {
        // Rows that match each other, by the table of the second stream.
        let (mut matches, mut pairs) = (BTreeMap::<usize, (Vec<usize>, Vec<usize>)>::new(), made.clone());
        for row in 0..table.rows {
            let same = rows.get(&values(table, row)).map_or(&[][..], Vec::as_slice);
            pairs.hold(size_of_val(same))?;
            for (number, other) in same {
                let (mine, others) = matches.entry(*number).or_default();
                mine.push(row);
                others.push(*other);
            }
        }
        for (number, (mine, theirs)) in matches {
            let other = &others[number];
            made.clone().hold_values(mine.len() * (table.varying_columns() + other.varying_columns()))?;
            let both = side_by_side((left, table.take(&mine)), (right, other.take(&theirs)), on);
            made.hold(both.bytes())?;
            tables.push(both);
        }
    }
    merged(tables.into_iter().map(Ok), budget)
}

/// Puts the columns of two tables side by side. One that both have, and that is not in `on`, gets the name of its side.
fn side_by_side((left, a): (&str, Table), (right, b): (&str, Table), on: &[Name]) -> Table {
    let names = a.columns.iter().map(|column| Arc::clone(&column.name));
    let shared: Vec<_> = names.filter(|name| b.column(name).is_some() && !on.contains(name)).collect();
    let named = |column: Column, side: &str| match shared.contains(&column.name) {
        true => Column { name: format!("{}_{side}", column.name).into(), ..column },
        false => column,
    };
    let mut columns: Vec<_> = a.columns.into_iter().map(|column| named(column, left)).collect();
    columns.extend(b.columns.into_iter().filter(|column| !on.contains(&column.name)).map(|c| named(c, right)));
    columns.sort_by(|a, b| a.name.cmp(&b.name));
    Table::new(columns, a.rows)
}

fn pivot(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (row_key, column_key) = (arguments.texts("rowKey")?, arguments.texts("columnKey")?);
    let value_column = arguments.text("valueColumn")?;
    let all = move |inputs: Vec<Vec<Table>>, budget: &Budget| {
        pivoted(inputs.into_iter().flatten(), &row_key, &column_key, &value_column, budget.clone())
    };
    machine.graph()?.all(std::slice::from_ref(arguments.tables()?), all).map(Value::Tables)
}

/// One pivoted table, while it is made.
#[derive(Default)]
struct Pivoted {
    keys: Vec<Column>,
    /// Numbers of the rows by their row keys, in the order in which they first came.
    rows: BTreeMap<Vec<Scalar>, usize>,
    values: ColumnsBuilder,
}

fn pivoted(
    tables: impl Iterator<Item = Table>,
    row_key: &[Name],
    column_key: &[Name],
    value_column: &str,
    mut budget: Budget,
) -> Result<Vec<Table>> {
    let mut groups: BTreeMap<GroupKey, Pivoted> = BTreeMap::new();
    for table in tables.filter(|table| table.rows > 0) {
        let find = |name: &str| table.column(name).ok_or_else(|| no_column("pivot", name, &table));
        let rows = row_key.iter().map(|name| find(name)).collect::<Result<Vec<_>>>()?;
        let names = column_key.iter().map(|name| find(name)).collect::<Result<Vec<_>>>()?;
        let values = find(value_column)?;
        let is_other = |name: &Name| !row_key.contains(name) && !column_key.contains(name) && **name != *value_column;
        let mut keys = table.key_columns();
        keys.retain(|column| is_other(&column.name));
        let key = Table::new(keys.clone(), 0).key();
        let pivoted = groups.entry(key).or_insert_with(|| Pivoted { keys, ..Pivoted::default() });
        let (has_one_name, mut name) =
            (names.iter().all(|column| matches!(column.cells, Cells::Same(_))), Name::default());
        for row in 0..table.rows {
            if row == 0 || !has_one_name {
                check_string(names.iter().map(|column| column.get(row).text_bytes()).sum())?;
                name = names.iter().map(|column| column.get(row).to_string()).collect::<Vec<_>>().join("_").into();
            }
            let next = pivoted.rows.len();
            let number =
                *pivoted.rows.entry(rows.iter().map(|column| column.get(row).clone()).collect()).or_insert(next);
            budget.hold_values(if number == next { rows.len() } else { 0 })?;
            pivoted.values.set(&name, number, values.get(row).clone(), &mut budget)?;
        }
    }
    groups.into_values().map(|pivoted| pivoted.table(row_key, &mut budget)).collect()
}

impl Pivoted {
    /// Returns the table, in the order of its row keys.
    fn table(self, row_key: &[Name], budget: &mut Budget) -> Result<Table> {
        let mut columns = Vec::new();
        for (number, name) in row_key.iter().enumerate() {
            let values: Vec<_> = self.rows.keys().map(|key| key[number].clone()).collect();
            columns.push(Column::each(Arc::clone(name), kind_of(&values), values));
        }
        columns.extend(self.keys);
        let order: Vec<usize> = self.rows.into_values().collect();
        for column in self.values.finish(order.len(), |_| false, budget)? {
            let values: Vec<_> = order.iter().map(|row| column.get(*row).clone()).collect();
            columns.push(column.with(kind_of(&values), values));
        }
        Ok(Table::new(columns, order.len()))
    }
}
