//! Raw rows that the answer may need, of the series seen so far.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

use meridian_types::{FieldType, SeriesKey, limits};

use super::{ExecError, check_row, share, whole_limit};
use crate::batch::{Entry, Group, RowKey, row_len};
use crate::batches::Entries;
use crate::cell::{Cell, ValueColumn};
use crate::{Column, NeededRange, Plan, SeriesRows};

/// Bytes of text that count as one more cell: the size of a cell without text.
pub(super) const TEXT_CELL_BYTES: usize = 16;

/// Rows that a raw answer may need. Without a limit they never have more than `cells_max` cells. With one they may have
/// twice as many for a while, because rows that better ones have replaced are dropped only now and then.
#[derive(Debug)]
pub(super) struct RawRows {
    sources: Vec<Source>,
    cells: usize,
    cells_max: usize,
    first: Option<FirstPlaces>,
    kinds: Vec<ValueColumn>,
    has_text: bool,
    last_key: Option<Arc<SeriesKey>>,
}

impl RawRows {
    /// Starts without rows.
    pub(super) fn new(plan: &Plan, cells_max: usize) -> Self {
        let kinds = plan.value_columns();
        let has_text = kinds.iter().any(|kind| kind.field_type == FieldType::Str);
        let first = whole_limit(plan).and_then(FirstPlaces::new);
        Self { sources: Vec::new(), cells: 0, cells_max, first, kinds, has_text, last_key: None }
    }

    /// Adds the rows of a series.
    pub(super) fn push(&mut self, plan: &Plan, series: SeriesRows, needed: &NeededRange) -> Result<(), ExecError> {
        let key = share(&mut self.last_key, &series.key);
        let mut source = Source::new(plan, key, series);
        if let Some(first) = &mut self.first {
            first.cut(&mut source);
            first.last().into_iter().for_each(|last| needed.up_to(plan, plan.flip(last.order)));
        }
        if let Some(limit) = plan.group_limit {
            let mut rows = 0..limit;
            source.keep_while(|_| rows.next().is_some());
        }
        if source.left.is_empty() {
            return Ok(());
        }
        source.check_rows(&self.kinds, self.has_text)?;
        self.cells += source.cells();
        self.sources.push(source);
        let room = if self.first.is_some() { self.cells_max.saturating_mul(2) } else { self.cells_max };
        if self.cells > room { self.cut_again() } else { Ok(()) }
    }

    /// Drops the rows that are no longer among the first.
    fn cut_again(&mut self) -> Result<(), ExecError> {
        if let Some(first) = &self.first {
            self.sources.iter_mut().for_each(|source| first.cut_again(source));
            self.sources.retain(|source| !source.left.is_empty());
        }
        self.cells = self.sources.iter().map(Source::cells).sum();
        if self.cells > self.cells_max { Err(ExecError::TooManyCells { limit: self.cells_max }) } else { Ok(()) }
    }

    /// Returns all rows in the answer's order.
    pub(super) fn entries(mut self) -> Result<Entries, ExecError> {
        if self.cells > self.cells_max {
            self.cut_again()?;
        }
        let (mut sources, mut heads) = (self.sources, BinaryHeap::new());
        let advance = |heads: &mut BinaryHeap<_>, source: &mut Source, index: usize| match source.next() {
            Some((place, row)) => heads.push(Reverse((place, index, row))),
            // Frees the memory of a series once all its rows are sent.
            None => source.columns = Vec::new(),
        };
        sources.iter_mut().enumerate().for_each(|(index, source)| advance(&mut heads, source, index));
        // The range tells callers the most rows that can come, by which they decide where to make the batches.
        let rows = heads.len() + sources.iter().map(|source| source.left.len()).sum::<usize>();
        Ok(Box::new((0..rows).map_while(move |_| {
            let Reverse((place, index, row)) = heads.pop()?;
            let source = &mut sources[index];
            let cells = source.columns.iter().map(|c| Cell::Raw(c.as_ref().and_then(|c| c.value(row)))).collect();
            advance(&mut heads, source, index);
            Some(Entry { place, cells })
        })))
    }
}

/// Rows of one series, returned in the answer's order. Rows without any value are skipped.
#[derive(Debug)]
pub(super) struct Source {
    group: Group,
    key: Arc<SeriesKey>,
    times: Vec<i64>,
    columns: Vec<Option<Column>>,
    left: Range<usize>,
    descending: bool,
}

impl Source {
    fn new(plan: &Plan, key: Arc<SeriesKey>, series: SeriesRows) -> Self {
        assert!(series.known.is_empty(), "series {:?}: raw rows have their values", series.key);
        Self {
            group: plan.group_of(&key),
            key,
            left: 0..series.times.len(),
            times: series.times,
            columns: series.columns,
            descending: plan.descending,
        }
    }

    fn next(&mut self) -> Option<(RowKey, usize)> {
        loop {
            let row = if self.descending { self.left.next_back() } else { self.left.next() }?;
            if self.columns.iter().flatten().any(|c| c.has(row)) {
                let order = if self.descending { !self.times[row] } else { self.times[row] };
                return Some((RowKey { group: Arc::clone(&self.group), order, key: Arc::clone(&self.key) }, row));
            }
        }
    }

    /// Returns the number of cells that the rows take. A row without any value takes one too, because its time is held.
    fn cells(&self) -> usize {
        let columns = self.columns.iter().flatten();
        let text = |column: &Column| match column {
            Column::Str(_) => (0..self.times.len()).map(|row| column.text_bytes(row) / TEXT_CELL_BYTES).sum(),
            _ => 0,
        };
        self.times.len() * columns.clone().count().max(1) + columns.map(text).sum::<usize>()
    }

    /// Keeps only the rows before the first one, in the answer's order, that is not `needed`.
    fn keep_while(&mut self, mut needed: impl FnMut(RowKey) -> bool) {
        let all = self.left.clone();
        let mut last = None;
        while let Some((place, row)) = self.next() {
            if !needed(place) {
                break;
            }
            last = Some(row);
        }
        self.retain(match last {
            None => 0..0,
            Some(row) if self.descending => row..all.end,
            Some(row) => all.start..row + 1,
        });
    }

    /// Keeps only these rows.
    fn retain(&mut self, rows: Range<usize>) {
        self.left = 0..rows.len();
        if rows.len() == self.times.len() {
            return;
        }
        self.times = self.times[rows.clone()].to_vec();
        self.columns.iter_mut().flatten().for_each(|c| c.retain(rows.clone()));
    }

    /// Refuses rows that do not fit into a message. Without text, all rows of a series have the same bound.
    fn check_rows(&self, kinds: &[ValueColumn], has_text: bool) -> Result<(), ExecError> {
        let place = RowKey { group: Arc::clone(&self.group), order: 0, key: Arc::clone(&self.key) };
        let fixed = row_len(&place) + 9 * kinds.len();
        let rows = if has_text { self.left.clone() } else { 0..0 };
        let text = rows.map(|row| self.columns.iter().flatten().map(|c| c.text_bytes(row)).sum::<usize>());
        check_row(fixed + text.max().unwrap_or(0))
    }
}

/// First positions in the answer among the series seen so far, up to the limit. Rows behind them are not needed.
#[derive(Debug)]
pub(super) struct FirstPlaces {
    places: BinaryHeap<RowKey>,
    limit: usize,
}

impl FirstPlaces {
    /// Returns `None` for limits so large that keeping the positions would cost more than it saves.
    fn new(limit: u64) -> Option<Self> {
        let limit = usize::try_from(limit).ok().filter(|limit| *limit <= limits::QUERY_WINDOWS_MAX)?;
        Some(Self { places: BinaryHeap::new(), limit })
    }

    /// Drops the rows of a new series that the answer cannot need, and records the positions of the others.
    fn cut(&mut self, source: &mut Source) {
        source.keep_while(|place| {
            if self.places.len() >= self.limit {
                if self.places.peek().is_none_or(|worst| place >= *worst) {
                    return false;
                }
                self.places.pop();
            }
            self.places.push(place);
            true
        });
    }

    /// Returns the last position, once there are as many as the limit allows.
    fn last(&self) -> Option<&RowKey> {
        self.places.peek().filter(|_| self.places.len() >= self.limit)
    }

    /// Drops the rows of an earlier series that the answer no longer needs.
    fn cut_again(&self, source: &mut Source) {
        if self.places.len() >= self.limit {
            source.keep_while(|place| self.places.peek().is_some_and(|worst| place <= *worst));
        }
    }
}

#[cfg(test)]
mod tests;
