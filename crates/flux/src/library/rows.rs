//! Functions that choose or order the rows of each table.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_language::{Fault, Kind, Name, Result, Scalar};
use meridian_query::CandidateRule;

use super::{Arguments, Builtin, dates, piped};
use crate::buffer::append;
use crate::evaluate::Machine;
use crate::fold::{no_column, values};
use crate::source::{Shape, Source};
use crate::steps::TableStep;
use crate::stream::HeldBytes;
use crate::table::{Cells, Column, Table};
use crate::value::{Origin, Tables, TablesCall, Value};

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: "limit", parameters: &["<tables", "n", "offset?"], run: limit },
    Builtin { name: "tail", parameters: &["<tables", "n", "offset?"], run: tail },
    Builtin { name: "sample", parameters: &["<tables", "n", "pos?", "column?"], run: sample },
    Builtin { name: "sort", parameters: &["<tables", "columns?", "desc?"], run: sort },
    Builtin { name: "top", parameters: &["<tables", "n", "columns?"], run: |m, a| extremes(m, a, true) },
    Builtin { name: "bottom", parameters: &["<tables", "n", "columns?"], run: |m, a| extremes(m, a, false) },
    Builtin { name: "unique", parameters: &["<tables", "column?"], run: |m, a| distinct(m, a, true) },
    Builtin { name: "distinct", parameters: &["<tables", "column?"], run: |m, a| distinct(m, a, false) },
    Builtin { name: "keyValues", parameters: &["<tables", "keyColumns"], run: key_values },
    Builtin {
        name: "hourSelection",
        parameters: &["<tables", "start", "stop", "location?", "timeColumn?"],
        run: hour_selection,
    },
];

/// Returns the same tables, of whose series the shards need only send the rows that a rule selects.
pub(super) fn with_candidates(tables: &Tables, rule: CandidateRule) -> Tables {
    let hinted = tables.open_source().map(|source| Source { candidates: Some((rule, None)), ..source.clone() });
    hinted.map_or_else(|| tables.clone(), Tables::stored)
}

fn limit(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let offset = arguments.count_or("offset", 0)?;
    let end = offset.saturating_add(arguments.count("n")?);
    let tables = arguments.tables()?;
    let enough = match (tables.made_by.as_deref(), &tables.from) {
        (Some(TablesCall::Sort(input, order)), _) => order.clone().first_rows(machine, input, end)?,
        (_, Origin::Source(source)) if matches!(source.shape, Shape::Rows) && !source.is_plain => {
            Tables::stored(Source { rows_max: Some(end.max(1)), ..(**source).clone() })
        }
        _ => tables.clone(),
    };
    let step = TableStep::stateful("limit", move |(): &mut (), table, progress| {
        let [first, end] = [offset, end].map(|row| row.saturating_sub(progress.rows_before).min(table.rows));
        Ok((first < end || progress.is_last).then(|| table.slice(first..end)))
    });
    machine.graph()?.step(&enough, step.in_order()).map(Value::Tables)
}

fn tail(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let offset = arguments.count_or("offset", 0)?;
    let needed = offset.saturating_add(arguments.count("n")?);
    let step = TableStep::stateful("tail", move |kept: &mut Table, table, progress| {
        let surplus = table.rows.saturating_sub(needed);
        append(kept, table.skip(surplus), &mut progress.held)?;
        if kept.rows / 2 > needed {
            *kept = kept.slice(kept.rows - needed..kept.rows);
            progress.held.set(kept.bytes())?;
        }
        Ok(progress.is_last.then(|| kept.slice(kept.rows.saturating_sub(needed)..kept.rows.saturating_sub(offset))))
    });
    let enough = last_rows(machine, arguments.tables()?, needed)?;
    machine.graph()?.step(&enough, step.in_order()).map(Value::Tables)
}

/// Returns tables that end in the same `count` rows. Stored series are read from their newest row on.
fn last_rows(machine: &mut Machine<'_>, tables: &Tables, count: usize) -> Result<Tables> {
    let Some(source) = tables.open_source().filter(|source| source.group.is_none()) else { return Ok(tables.clone()) };
    let newest = Tables::stored(Source { descending: true, rows_max: Some(count.max(1)), ..source.clone() });
    let by_time = SortOrder { name: "tail", columns: vec!["_time".into()], is_descending: false };
    let mut sorted = machine.graph()?.step(&newest, by_time.step(usize::MAX))?;
    sorted.facts.is_by_time = true;
    Ok(sorted)
}

fn sample(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let every = arguments.count("n")?;
    let first = if arguments.get("pos").is_some() { arguments.int("pos")?.max(0) as usize } else { 0 };
    if first >= every {
        return Err(Fault::new(format!("sample() needs an n above pos, and {every} is not above {first}")));
    }
    let column = arguments.text_or("column", "_value")?;
    let step = TableStep::stateful("sample", move |(): &mut (), table, progress| {
        values("sample", &column, &table)?;
        Ok(Some(table.filter(|row| (progress.rows_before + row) % every == first)))
    });
    piped(machine, arguments, step.in_order())
}

/// An order of rows. Those that are equal in it keep theirs.
#[derive(Clone, Debug)]
pub(crate) struct SortOrder {
    name: &'static str,
    columns: Vec<Name>,
    is_descending: bool,
}

impl SortOrder {
    fn new(arguments: &Arguments, is_descending: bool) -> Result<Self> {
        let mut columns = arguments.texts_or("columns", &["_value"])?;
        let mut seen = BTreeSet::new();
        columns.retain(|column| seen.insert(Arc::clone(column)));
        Ok(Self { name: arguments.builtin.name, columns, is_descending })
    }

    fn is_by(&self, column: &str) -> bool {
        matches!(&self.columns[..], [only] if **only == *column)
    }

    /// Nulls come first in both directions.
    fn compare(&self, a: &Scalar, b: &Scalar) -> Ordering {
        match (a, b) {
            (Scalar::Float(a), Scalar::Float(b)) if a == b => Ordering::Equal,
            _ if self.is_descending && !a.is_null() && !b.is_null() => b.cmp(a),
            _ => a.cmp(b),
        }
    }

    /// Returns the first rows of a table in this order.
    fn sorted(&self, table: &Table, count: usize) -> Table {
        let columns: Vec<_> = self.columns.iter().filter_map(|column| table.column(column)).collect();
        let order = |a: &usize, b: &usize| {
            let mut orders = columns.iter().map(|column| self.compare(column.get(*a), column.get(*b)));
            orders.find(|order| order.is_ne()).unwrap_or(a.cmp(b))
        };
        let mut rows: Vec<_> = (0..table.rows).collect();
        if count < rows.len() {
            rows.select_nth_unstable_by(count, order);
            rows.truncate(count);
        }
        rows.sort_by(order);
        table.take(&rows)
    }

    /// Returns the step that keeps the first rows of each table. It holds a small multiple of them.
    fn step(self, count: usize) -> TableStep {
        TableStep::stateful(self.name, move |kept: &mut Table, table, progress| {
            append(kept, if table.rows > count { self.sorted(&table, count) } else { table }, &mut progress.held)?;
            if kept.rows / 2 > count {
                *kept = self.sorted(kept, count);
                progress.held.set(kept.bytes())?;
            }
            Ok(progress.is_last.then(|| self.sorted(kept, count)))
        })
    }

    /// The first rows of a group are among the first rows of its series, which the shards can find.
    fn first_rows(self, machine: &mut Machine<'_>, tables: &Tables, count: usize) -> Result<Tables> {
        let enough = match (tables.open_source(), u32::try_from(count.max(1))) {
            (Some(source), _) if self.is_by("_time") => Tables::stored(Source {
                descending: self.is_descending,
                rows_max: Some(count.max(1)),
                ..source.clone()
            }),
            (Some(_), Ok(count)) if self.is_by("_value") => {
                let rule = if self.is_descending { CandidateRule::Greatest } else { CandidateRule::Least };
                with_candidates(tables, rule(count))
            }
            _ => tables.clone(),
        };
        machine.graph()?.step(&enough, self.step(count))
    }
}

fn sort(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let order = SortOrder::new(arguments, arguments.bool_or("desc", false)?)?;
    let tables = arguments.tables()?;
    if let Some(source) = tables.open_source().filter(|source| source.group.is_none() && order.is_by("_time")) {
        return Ok(Value::Tables(Tables::stored(Source {
            descending: order.is_descending,
            is_sorted: true,
            ..source.clone()
        })));
    }
    if tables.facts.is_by_time && order.is_by("_time") && !order.is_descending {
        return piped(machine, arguments, TableStep::each("sort", |table| Ok(Some(table))).in_order());
    }
    let sorted = machine.graph()?.step(tables, order.clone().step(usize::MAX))?;
    let call = TablesCall::Sort(Tables { made_by: None, ..tables.clone() }, order);
    Ok(Value::Tables(Tables { made_by: Some(Arc::new(call)), ..sorted }))
}

fn extremes(machine: &mut Machine<'_>, arguments: &Arguments, is_descending: bool) -> Result<Value> {
    let order = SortOrder::new(arguments, is_descending)?;
    order.first_rows(machine, arguments.tables()?, arguments.count("n")?).map(Value::Tables)
}

/// Returns the rows whose values have not been seen before.
fn unseen(seen: &mut BTreeSet<Scalar>, column: &Column, rows: usize, held: &mut HeldBytes) -> Result<Vec<usize>> {
    let rows = if matches!(column.cells, Cells::Same(_)) { rows.min(1) } else { rows };
    let new: Vec<_> = (0..rows).filter(|row| seen.insert(column.get(*row).clone())).collect();
    // The nodes of the set are about two thirds full.
    held.add(new.iter().map(|row| column.get(*row).bytes() + size_of::<Scalar>() / 2).sum())?;
    Ok(new)
}

/// Returns the same tables, of which only the first row with each value of some columns is needed.
fn for_distinct(tables: &Tables, columns: &[Name]) -> Tables {
    if columns.contains(&"_time".into()) {
        return tables.clone();
    }
    with_candidates(
        tables,
        if columns.contains(&"_value".into()) { CandidateRule::Distinct } else { CandidateRule::First },
    )
}

fn distinct(machine: &mut Machine<'_>, arguments: &Arguments, keeps_rows: bool) -> Result<Value> {
    let name = arguments.text_or("column", "_value")?;
    let enough = for_distinct(arguments.tables()?, std::slice::from_ref(&name));
    let step = TableStep::stateful(arguments.builtin.name, move |seen, table, progress| {
        let missing = Column::nulls(&name, if progress.is_last { Kind::Text } else { Kind::Null });
        let column = match table.column(&name) {
            None if keeps_rows && table.rows > 0 && progress.is_last => return Err(no_column("unique", &name, &table)),
            found => found.unwrap_or(&missing),
        };
        let rows = unseen(seen, column, table.rows, &mut progress.held)?;
        if keeps_rows {
            return Ok(Some(table.take(&rows)));
        }
        let mut columns = table.key_columns();
        columns.retain(|column| &*column.name != "_value");
        columns.push(Column::each("_value", column.kind, rows.iter().map(|row| column.get(*row).clone()).collect()));
        Ok(Some(Table::new(columns, rows.len())))
    });
    machine.graph()?.step(&enough, step).map(Value::Tables)
}

fn key_values(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let names = arguments.texts("keyColumns")?;
    let enough = for_distinct(arguments.tables()?, &names);
    let step = TableStep::stateful("keyValues", move |seen: &mut BTreeMap<Name, _>, table, progress| {
        let columns: Vec<_> = names.iter().filter_map(|name| table.column(name)).collect();
        let Some(first) = columns.first() else { return Err(no_column("keyValues", &names.join(", "), &table)) };
        let mut found = Vec::new();
        for column in &columns {
            if column.kind != first.kind {
                let text =
                    format!("keyValues() takes columns of one type: convert {:?} or {:?}", first.name, column.name);
                return Err(Fault::new(text));
            }
            let rows =
                unseen(seen.entry(Arc::clone(&column.name)).or_default(), column, table.rows, &mut progress.held)?;
            found.extend(rows.into_iter().map(|row| (row, column)));
        }
        found.sort_by_key(|(row, _)| *row);
        let pairs =
            found.iter().map(|(row, column)| (Scalar::Text(Arc::clone(&column.name)), column.get(*row).clone()));
        let (keys, values) = pairs.unzip();
        let mut made = table.key_columns();
        made.extend([Column::each("_key", Kind::Text, keys), Column::each("_value", first.kind, values)]);
        Ok(Some(Table::new(made, found.len())))
    });
    machine.graph()?.step(&enough, step).map(Value::Tables)
}

fn hour_selection(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let first = arguments.int("start")?;
    let last = arguments.int("stop")?;
    if let Some(hour) = [first, last].into_iter().find(|hour| !(0..24).contains(hour)) {
        return Err(Fault::new(format!("hourSelection() takes hours from 0 to 23, not {hour}")));
    }
    let zone = dates::zone_of(machine, arguments)?;
    let column = arguments.text_or("timeColumn", "_time")?;
    let step = TableStep::each("hourSelection", move |table| {
        let times: Vec<_> = values("hourSelection", &column, &table)?.into_iter().map(Scalar::as_time).collect();
        Ok(Some(table.filter(|row| {
            let hour = times[row].map(|time| dates::clock_time(time, &zone).div_euclid(3_600_000_000_000));
            hour.is_some_and(|hour| (hour - first).rem_euclid(24) <= (last - first).rem_euclid(24))
        })))
    });
    piped(machine, arguments, step.in_order())
}
