//! Makes tables of the rows that the shards return for a source.

use std::sync::Arc;

use meridian_query::{Aggregate, BORDERS_MAX, Row, Tags};

use super::source::{Shape, Source, SourceLeaf, WindowShape, is_selector};
use crate::budget::Budget;
use crate::fault::Result;
use crate::scalar::{Kind, Scalar};
use crate::table::{Column, Name, Table, kind_of};

/// Collects the rows of one leaf. The rows of a table follow each other.
#[derive(Debug)]
pub(crate) struct Reader {
    source: Arc<Source>,
    leaf: SourceLeaf,
    tags: Option<Tags>,
    /// For each field the times and the values so far.
    fields: Vec<(Vec<i64>, Vec<Scalar>)>,
    /// Size of these.
    bytes: usize,
}

impl Reader {
    pub(crate) fn new(source: Arc<Source>, leaf: SourceLeaf) -> Self {
        let fields = vec![Default::default(); leaf.fields.len()];
        Self { source, leaf, tags: None, fields, bytes: 0 }
    }

    /// Adds a row. Returns the tables that end before it.
    pub(crate) fn push(&mut self, row: Row, budget: &Budget) -> Result<Vec<Table>> {
        let is_same = self.tags.as_ref().is_some_and(|tags| tags.address() == row.tags.address() || *tags == row.tags);
        let ended = if is_same { Vec::new() } else { self.finish(budget)? };
        self.tags = Some(row.tags);
        let is_timed = matches!(self.source.shape, Shape::One(aggregate) if is_selector(aggregate));
        let mut values = row.values.into_iter();
        for (times, cells) in &mut self.fields {
            let value = values.next().flatten();
            let time = if is_timed { values.next().flatten().map(Scalar::from) } else { None };
            let Some(value) = value else { continue };
            times.push(if let Some(Scalar::Int(time)) = time { time } else { row.time.nanos() });
            let value = Scalar::from(value);
            self.bytes += size_of::<i64>() + value.bytes();
            cells.push(value);
        }
        budget.check_with(self.bytes)?;
        Ok(ended)
    }

    /// Returns the last tables.
    pub(crate) fn finish(&mut self, budget: &Budget) -> Result<Vec<Table>> {
        let Some(tags) = self.tags.take() else { return Ok(Vec::new()) };
        let (mut tables, mut budget) = (Vec::new(), budget.clone());
        self.bytes = 0;
        for (number, field) in self.fields.iter_mut().enumerate() {
            let (times, values) = std::mem::take(field);
            let name = &self.leaf.fields[number].0;
            let stored = values.len();
            let Some(table) = table(&self.source, &self.leaf, name, &tags, (times, values))? else { continue };
            // Windows without rows have a time and a value, too.
            budget.hold_values(2 * table.rows.saturating_sub(stored))?;
            tables.push(table);
        }
        Ok(tables)
    }
}

/// Makes the table of one field. `None` if it has no values.
fn table(
    source: &Source,
    leaf: &SourceLeaf,
    field: &Name,
    tags: &Tags,
    (times, values): (Vec<i64>, Vec<Scalar>),
) -> Result<Option<Table>> {
    let is_absent = |value: &Scalar| matches!(value, Scalar::UInt(0));
    let counts = matches!(source.shape, Shape::One(Aggregate::Count) | Shape::Windows(Aggregate::Count, _));
    if values.is_empty() || counts && values.iter().all(is_absent) {
        return Ok(None);
    }
    let (start, end) = source.range.unwrap_or_default();
    let has = |name: &str| source.group.as_ref().is_none_or(|group| group.contains(name));
    let mut columns = vec![Column::key("_start", Scalar::Time(start)), Column::key("_stop", Scalar::Time(end))];
    let mut keys = Vec::new();
    for (name, value) in [("_field", field), ("_measurement", &leaf.measurement)] {
        if has(name) {
            keys.push(Column::key(name, Scalar::Text(Arc::clone(value))));
        }
    }
    let pairs = tags.pairs(&leaf.leaf.plan).filter(|(_, value)| source.group.is_some() || !value.is_empty());
    keys.extend(pairs.map(|(name, value)| Column::key(name, Scalar::text(value))));
    let time_column =
        |times: Vec<i64>| Column::each("_time", Kind::Time, times.into_iter().map(Scalar::Time).collect());
    let value_column = |values: Vec<Scalar>| {
        let values: Vec<_> = values.into_iter().map(|value| if counts { as_int(value) } else { value }).collect();
        Column::each("_value", kind_of(&values), values)
    };
    Ok(Some(match &source.shape {
        Shape::One(aggregate) if !is_selector(*aggregate) => {
            columns.extend(keys);
            columns.push(value_column(values));
            Table::new(columns, 1)
        }
        Shape::Rows | Shape::One(_) => {
            let rows = values.len();
            columns.extend([time_column(times), value_column(values)]);
            columns.extend(keys);
            Table::new(columns, rows)
        }
        Shape::Windows(aggregate, window) => {
            let (times, values) = windows((start, end), window, *aggregate, &times, values)?;
            let (rows, time, value) = (values.len(), time_column(times), value_column(values));
            if is_selector(*aggregate) {
                columns.extend([time, value]);
                columns.extend(keys);
            } else {
                columns.extend(keys);
                columns.extend([value, time]);
            }
            Table::new(columns, rows)
        }
    }))
}

fn as_int(value: Scalar) -> Scalar {
    match value {
        Scalar::UInt(count) => Scalar::Int(i64::try_from(count).unwrap_or(i64::MAX)),
        other => other,
    }
}

/// Labels windows with their ends, or starts, inside of the range, and adds those without rows.
fn windows(
    (start, end): (i64, i64),
    shape: &WindowShape,
    aggregate: Aggregate,
    starts: &[i64],
    values: Vec<Scalar>,
) -> Result<(Vec<i64>, Vec<Scalar>)> {
    let label = |from: i64, to: i64| if shape.at_start { from.max(start) } else { to.min(end) };
    if !shape.keeps_empty || is_selector(aggregate) {
        let is_empty = |value: &Scalar| aggregate == Aggregate::Count && matches!(value, Scalar::UInt(0));
        let rows = starts.iter().zip(values).filter(|(_, value)| !is_empty(value));
        return Ok(rows.map(|(from, value)| (label(*from, shape.windows.next(*from)), value)).unzip());
    }
    let borders = shape.windows.borders(start, end, BORDERS_MAX)?;
    let empty = if aggregate == Aggregate::Count { Scalar::UInt(0) } else { Scalar::Null };
    let mut found = starts.iter().zip(values).peekable();
    let rows = borders.windows(2).map(|pair| {
        let value = found.next_if(|(from, _)| **from <= pair[0]).map(|(_, value)| value);
        (label(pair[0], pair[1]), value.unwrap_or_else(|| empty.clone()))
    });
    Ok(rows.unzip())
}
