//! Merges parts of one series that may overlap in time. The result is sorted, has one row for each time, and of each
//! field the value that is last in the log.
//!
//! The result depends on the order of the rows only, never on how they were split into parts.

use std::ops::Range;
use std::sync::Arc;

use meridian_query::{Column as QueryColumn, Values};
use meridian_types::{FieldType, TimeRange};

use crate::chunk::{Chunk, Column, contains};
use crate::field_column::{FieldColumn, as_float};

/// Some rows of a series, and the times at which they are deleted.
#[derive(Clone, Debug)]
pub(crate) struct VisibleChunk {
    pub(crate) chunk: Arc<Chunk>,
    pub(crate) hidden: Arc<[TimeRange]>,
}

impl VisibleChunk {
    /// Returns the rows inside `range`, deleted ones among them.
    pub(crate) fn inside(&self, range: TimeRange) -> Range<usize> {
        let times = self.chunk.times();
        let first = times.partition_point(|time| *time < range.start().nanos());
        first..first + times[first..].partition_point(|time| *time < range.end().nanos())
    }

    /// Returns times and row numbers inside `range`, in order and without deleted rows.
    pub(crate) fn rows(&self, range: TimeRange) -> impl Iterator<Item = (i64, usize)> {
        let times = self.chunk.times();
        let first = times.partition_point(|time| *time < range.start().nanos());
        let inside =
            times[first..].iter().copied().zip(first..).take_while(move |(time, _)| *time < range.end().nanos());
        inside.filter(|(time, _)| !self.hidden.iter().any(|hidden| contains(*hidden, *time)))
    }
}

/// The merged rows of a series: those inside a range that have a value in at least one of some columns.
#[derive(Debug)]
pub(crate) struct MergedRows {
    /// In log order.
    parts: Vec<VisibleChunk>,
    rows: RowOrder,
}

/// The order in which rows are read from the parts.
#[derive(Debug)]
enum RowOrder {
    /// Runs of rows, given by part and rows. Each run is later than all before it.
    Runs(Vec<(usize, Range<usize>)>),
    /// Single rows, sorted by time. Rows of one time are in log order, and are merged.
    Single(Vec<RowSource>),
}

/// A row of a part.
#[derive(Clone, Copy, Debug)]
struct RowSource {
    time: i64,
    part: u32,
    row: u32,
}

impl MergedRows {
    /// Merges `parts`, which are in log order.
    pub(crate) fn new(parts: Vec<VisibleChunk>, range: TimeRange, columns: &[u16]) -> Self {
        Self::with_values_of(parts, range, Some(columns))
    }

    /// Like [`MergedRows::new`], and keeps each row, whatever columns it has.
    pub(crate) fn all(parts: Vec<VisibleChunk>, range: TimeRange) -> Self {
        Self::with_values_of(parts, range, None)
    }

    fn with_values_of(parts: Vec<VisibleChunk>, range: TimeRange, columns: Option<&[u16]>) -> Self {
        // Tests use these events to limit how much an answer may read.
        tracing::trace!(parts = parts.len(), "read");
        if let Some(runs) = runs(&parts, range, columns) {
            return Self { parts, rows: RowOrder::Runs(runs) };
        }
        let mut rows = Vec::new();
        for (found, part) in parts.iter().zip(0..) {
            let wanted = columns.unwrap_or_default().iter().filter_map(|number| found.chunk.column(*number));
            let wanted: Vec<&Column> = wanted.collect();
            let full =
                found.rows(range).filter(|(_, row)| columns.is_none() || wanted.iter().any(|column| column.has(*row)));
            rows.extend(full.map(|(time, row)| RowSource { time, part, row: row as u32 }));
        }
        rows.sort_by_key(|source| source.time); // stable, and linear on parts that follow each other in time
        Self { parts, rows: RowOrder::Single(rows) }
    }

    /// Takes all rows of one chunk.
    pub(crate) fn whole(chunk: Chunk) -> Self {
        let rows = RowOrder::Runs(vec![(0, 0..chunk.times().len())]);
        Self { parts: vec![VisibleChunk { chunk: Arc::new(chunk), hidden: Arc::default() }], rows }
    }

    /// Returns the times of the rows, strictly increasing.
    pub(crate) fn times(&self) -> Vec<i64> {
        match &self.rows {
            RowOrder::Runs(runs) => {
                let slices = runs.iter().map(|(part, rows)| &self.parts[*part].chunk.times()[rows.clone()]);
                slices.collect::<Vec<_>>().concat()
            }
            RowOrder::Single(rows) => {
                let mut times: Vec<i64> = rows.iter().map(|source| source.time).collect();
                times.dedup();
                times
            }
        }
    }

    /// Returns the values of a field, one for each of [`MergedRows::times`], or `None` if no row has one.
    pub(crate) fn values(&self, of: FieldColumn) -> Option<QueryColumn> {
        match of.field_type {
            FieldType::F64 => {
                let floats = self.column(of.number, |_, cell| f64::from_bits(cell));
                let Some((number, kind)) = of.integers else { return floats.map(QueryColumn::F64) };
                let integers = self.column(number, |_, cell| as_float(kind, cell));
                match (floats, integers) {
                    (Some(floats), Some(integers)) => {
                        let value = |row| floats.get(row).or_else(|| integers.get(row)).copied();
                        Some(QueryColumn::F64((0..floats.len()).map(value).collect()))
                    }
                    (floats, integers) => floats.or(integers).map(QueryColumn::F64),
                }
            }
            FieldType::I64 => self.column(of.number, |_, cell| cell.cast_signed()).map(QueryColumn::I64),
            FieldType::U64 => self.column(of.number, |_, cell| cell).map(QueryColumn::U64),
            FieldType::Bool => self.column(of.number, |_, cell| cell != 0).map(QueryColumn::Bool),
            FieldType::Str => self.column(of.number, |chunk, cell| Arc::from(chunk.string(cell))).map(QueryColumn::Str),
        }
    }

    fn column<'a, T: Default>(&'a self, number: u16, value: impl Fn(&'a Chunk, u64) -> T) -> Option<Values<T>> {
        let columns: Vec<Option<&Column>> = self.parts.iter().map(|part| part.chunk.column(number)).collect();
        if columns.iter().all(Option::is_none) {
            return None;
        }
        let values: Values<T> = match &self.rows {
            RowOrder::Runs(runs)
                if runs.iter().all(|(part, _)| columns[*part].is_some_and(|c| c.present().is_none())) =>
            {
                let mut values = Vec::with_capacity(runs.iter().map(|(_, rows)| rows.len()).sum());
                for (part, rows) in runs {
                    let (chunk, column) = (&*self.parts[*part].chunk, columns[*part]);
                    let cells = column.map_or(&[][..], |column| &column.cells()[rows.clone()]);
                    values.extend(cells.iter().map(|cell| value(chunk, *cell)));
                }
                Values::dense(values)
            }
            RowOrder::Runs(runs) => {
                let rows = runs.iter().flat_map(|(part, rows)| rows.clone().map(move |row| (*part, row)));
                let cell = |(part, row): (usize, usize)| {
                    columns[part].and_then(|column| column.get(row)).map(|cell| value(&self.parts[part].chunk, cell))
                };
                rows.map(cell).collect()
            }
            RowOrder::Single(rows) => {
                // Of rows of one time, takes the last one in the log that has a value.
                let of_one_time = rows.chunk_by(|a, b| a.time == b.time).map(|same| {
                    same.iter().rev().find_map(|source| {
                        let part = source.part as usize;
                        let cell = columns[part].and_then(|column| column.get(source.row as usize))?;
                        Some(value(&self.parts[part].chunk, cell))
                    })
                });
                of_one_time.collect()
            }
        };
        let is_there = values.iter().next().is_some();
        is_there.then_some(values)
    }
}

/// Returns the order of the rows as runs. This works for most series: the parts do not overlap in time, no row is
/// deleted, and one of the columns has a value in every row. Returns `None` otherwise.
fn runs(parts: &[VisibleChunk], range: TimeRange, columns: Option<&[u16]>) -> Option<Vec<(usize, Range<usize>)>> {
    let mut runs = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        let rows = part.inside(range);
        let mut wanted = columns.unwrap_or_default().iter().filter_map(|number| part.chunk.column(*number));
        if rows.is_empty() || columns.is_some() && wanted.clone().next().is_none() {
            continue;
        }
        if !part.hidden.is_empty() || columns.is_some() && wanted.all(|column| column.present().is_some()) {
            return None;
        }
        runs.push((at, rows));
    }
    let times = |(part, rows): &(usize, Range<usize>)| {
        let times = &parts[*part].chunk.times()[rows.clone()];
        (times[0], times[times.len() - 1])
    };
    runs.sort_by_key(|run| times(run).0);
    runs.is_sorted_by(|a, b| times(a).1 < times(b).0).then_some(runs)
}
