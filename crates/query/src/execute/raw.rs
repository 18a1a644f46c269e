//! Raw rows that the answer may need, of the series seen so far.

mod shrink; // memory of the rows, and the cut that bounds it

use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

use meridian_types::SeriesKey;

use self::shrink::RawSize;
use super::{ExecError, SeriesMerge, check_row, share, whole_limit};
use crate::batch::BatchWriter;
use crate::place::{Cursor, Group, OwnedPlace, Place};
use crate::{Batches, Column, NeededRange, Plan, SeriesRows};

/// Bytes of text that count as one more cell: the size of a cell without text.
pub(super) const TEXT_CELL_BYTES: usize = 16;
/// Text counts so many times towards the size of a batch. The bound for the rest of a row is about as generous, and a
/// stream whose reader stalls holds several batches.
const BATCH_TEXT_WEIGHT: usize = 4;
/// Greatest limit for which the first positions are tracked. Beyond it, the end of the slice bounds the rows.
const FIRST_PLACES_MAX: usize = 1 << 14;

/// Rows that a raw answer may need. Without a limit they never have more than `cells_max` cells. With one they may have
/// twice as many for a while, because rows that better ones have replaced are dropped only now and then.
#[derive(Debug)]
pub(super) struct KeptRows {
    sources: Vec<Source>,
    cells: usize,
    cells_max: usize,
    size: RawSize,
    /// Memory that was left after the last attempt to shrink.
    shrunk_bytes: usize,
    first: Option<FirstPlaces>,
    last_key: Option<Arc<SeriesKey>>,
}

impl KeptRows {
    /// Starts without rows.
    pub(super) fn new(plan: &Plan, cells_max: usize) -> Self {
        let first = whole_limit(plan).and_then(FirstPlaces::new);
        Self {
            sources: Vec::new(),
            cells: 0,
            cells_max,
            size: RawSize::default(),
            shrunk_bytes: 0,
            first,
            last_key: None,
        }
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
        source.check_rows()?;
        self.cells += source.cells();
        self.size = self.size.with(&source);
        self.sources.push(source);
        let room = if self.first.is_some() { self.cells_max.saturating_mul(2) } else { self.cells_max };
        if self.cells > room { self.check_cells() } else { Ok(()) }
    }

    fn check_cells(&mut self) -> Result<(), ExecError> {
        self.cut_again();
        if self.cells > self.cells_max { Err(ExecError::TooManyCells { limit: self.cells_max }) } else { Ok(()) }
    }

    /// Drops the rows that are no longer among the first.
    fn cut_again(&mut self) {
        if let Some(first) = &self.first {
            self.sources.iter_mut().for_each(|source| first.cut_again(source));
            self.recount();
        }
    }

    fn recount(&mut self) {
        self.sources.retain(|source| !source.left.is_empty());
        self.cells = self.sources.iter().map(Source::cells).sum();
        self.size = self.sources.iter().fold(RawSize::default(), RawSize::with);
    }

    /// Returns all rows in the answer's order.
    pub(super) fn finish(mut self, plan: Arc<Plan>) -> Result<Batches, ExecError> {
        if self.cells > self.cells_max {
            self.check_cells()?;
        }
        let series: Vec<_> = self.sources.into_iter().filter_map(SeriesCursor::new).collect();
        let rows = series.iter().map(SeriesCursor::rows).sum();
        Ok(Batches::of_series(plan, SeriesMerge::new(series), rows))
    }
}

/// The rows of one series that are not sent yet.
#[derive(Debug)]
pub(crate) struct SeriesCursor {
    source: Source,
    /// Number of the next row.
    row: usize,
    /// Number of the series in the batch of its last row.
    number: u32,
    /// Upper bound on the encoded size of each row, without its texts.
    fixed_len: usize,
    has_text: bool,
}

impl SeriesCursor {
    /// Returns `None` if no row has a value.
    fn new(mut source: Source) -> Option<Self> {
        let row = source.next()?;
        Some(Self { row, number: 0, fixed_len: source.fixed_len(), has_text: source.has_text(), source })
    }

    /// Returns an upper bound on the number of rows left.
    fn rows(&self) -> usize {
        1 + self.source.left.len()
    }

    /// Returns an upper bound on the bytes that the next row takes in a batch.
    pub(crate) fn encoded_len(&self) -> usize {
        self.fixed_len + if self.has_text { BATCH_TEXT_WEIGHT * self.source.text_bytes(self.row) } else { 0 }
    }

    /// Appends the next row to a batch.
    pub(crate) fn write(&mut self, batch: &mut BatchWriter) {
        let Source { key, columns, .. } = &self.source;
        self.number = batch.push_values(self.place().order, key, (columns, self.number), self.row);
    }

    /// Goes to the row behind it. Returns false if there is none.
    pub(super) fn advance(&mut self) -> bool {
        self.source.next().map(|row| self.row = row).is_some()
    }
}

impl Cursor for SeriesCursor {
    #[inline]
    fn place(&self) -> Place<'_> {
        self.source.place(self.row)
    }
}

/// Rows of one series, returned in the answer's order. Rows without any value are skipped.
#[derive(Debug)]
pub(super) struct Source {
    group: Group,
    key: Arc<SeriesKey>,
    times: Vec<i64>,
    /// Shared with the batch that is being written.
    columns: Arc<[Option<Column>]>,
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
            columns: series.columns.into(),
            descending: plan.descending,
        }
    }

    /// Returns the number of the next row.
    fn next(&mut self) -> Option<usize> {
        let has_value = |row: &usize| self.columns.iter().flatten().any(|column| column.has(*row));
        if self.descending { self.left.rfind(has_value) } else { self.left.find(has_value) }
    }

    fn place(&self, row: usize) -> Place<'_> {
        let order = if self.descending { !self.times[row] } else { self.times[row] };
        Place { group: &self.group, order, key: Some(&self.key) }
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
    fn keep_while(&mut self, mut needed: impl FnMut(Place<'_>) -> bool) {
        let all = self.left.clone();
        let mut last = None;
        while let Some(row) = self.next() {
            if !needed(self.place(row)) {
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
        Arc::make_mut(&mut self.columns).iter_mut().flatten().for_each(|c| c.retain(rows.clone()));
    }

    /// Refuses rows that do not fit into a message. Without text, all rows of a series have the same bound.
    fn check_rows(&self) -> Result<(), ExecError> {
        let rows = if self.has_text() { self.left.clone() } else { 0..0 };
        check_row(self.fixed_len() + rows.map(|row| self.text_bytes(row)).max().unwrap_or(0))
    }

    /// Returns an upper bound on the bytes that each row takes in a batch, without its texts. There must be a row.
    fn fixed_len(&self) -> usize {
        self.place(0).encoded_len() + 9 * self.columns.len()
    }

    fn has_text(&self) -> bool {
        self.columns.iter().any(|column| matches!(column, Some(Column::Str(_))))
    }

    fn text_bytes(&self, row: usize) -> usize {
        self.columns.iter().flatten().map(|column| column.text_bytes(row)).sum()
    }
}

/// First positions in the answer among the series seen so far, up to the limit. Rows behind them are not needed.
#[derive(Debug)]
pub(super) struct FirstPlaces {
    places: BinaryHeap<OwnedPlace>,
    limit: usize,
}

impl FirstPlaces {
    /// Returns `None` for limits so large that keeping the positions would cost more than it saves.
    fn new(limit: u64) -> Option<Self> {
        let limit = usize::try_from(limit).ok().filter(|limit| *limit <= FIRST_PLACES_MAX)?;
        Some(Self { places: BinaryHeap::new(), limit })
    }

    /// Drops the rows of a new series that the answer cannot need, and records the positions of the others.
    fn cut(&mut self, source: &mut Source) {
        source.keep_while(|place| {
            if self.places.len() >= self.limit {
                if self.places.peek().is_none_or(|worst| place >= worst.as_place()) {
                    return false;
                }
                self.places.pop();
            }
            self.places.push(place.to_owned());
            true
        });
    }

    /// Returns the last position, once there are as many as the limit allows.
    fn last(&self) -> Option<&OwnedPlace> {
        self.places.peek().filter(|_| self.places.len() >= self.limit)
    }

    /// Drops the rows of an earlier series that the answer no longer needs.
    fn cut_again(&self, source: &mut Source) {
        if self.places.len() >= self.limit {
            source.keep_while(|place| self.places.peek().is_some_and(|worst| place <= worst.as_place()));
        }
    }
}

#[cfg(test)]
mod tests;
