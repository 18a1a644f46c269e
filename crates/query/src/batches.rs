//! The answer of one shard, or of several, as batches. A batch is only made when it is asked for, by merging the series
//! or the windows of all these shards.

use std::collections::binary_heap::PeekMut;
use std::sync::Arc;

use crate::batch::{BATCH_ROWS_MAX, BatchWriter};
use crate::cell::{Cell, ValueColumn};
use crate::execute::{SeriesMerge, WindowCursor};
use crate::limits::Limits;
use crate::place::{Cursor, Cursors, Head, OwnedPlace};
use crate::{Batch, Plan};

/// The batches of an answer, in its order. A plan has series or windows, never both.
#[derive(Debug)]
pub struct Batches {
    plan: Arc<Plan>,
    series: SeriesMerge,
    windows: Cursors<WindowCursor>,
    /// A window that is merged from all shards, and has not found room in a batch yet.
    window: Option<OwnedPlace>,
    /// Cells of the window that was merged last.
    cells: Vec<Cell>,
    limits: Limits,
    /// Upper bound on the number of rows in the cursors.
    rows: usize,
    rows_max: usize,
    by_columns: bool,
}

impl Batches {
    /// Makes an answer without rows.
    pub(crate) fn empty(plan: Arc<Plan>) -> Self {
        Self {
            series: SeriesMerge::default(),
            windows: Cursors::new(),
            window: None,
            cells: Vec::new(),
            limits: Limits::of(&plan),
            rows: 0,
            rows_max: BATCH_ROWS_MAX,
            by_columns: false,
            plan,
        }
    }

    /// Makes batches of at most `rows` raw rows, up to the plan's limits.
    pub(crate) fn of_series(plan: Arc<Plan>, series: SeriesMerge, rows: usize) -> Self {
        Self { series, rows, ..Self::empty(plan) }
    }

    /// Makes batches of `rows` windows, up to the plan's limits.
    pub(crate) fn of_windows(plan: Arc<Plan>, windows: WindowCursor, rows: usize) -> Self {
        Self { windows: [Head(Box::new(windows))].into(), rows, ..Self::empty(plan) }
    }

    /// Merges the answers of several shards to one plan, of which no batch is taken yet. Rows of the same window are
    /// merged into one.
    pub fn merged(plan: &Arc<Plan>, answers: Vec<Self>) -> Self {
        let unite = |mut all: Self, mut other: Self| {
            all.series.append(other.series);
            all.windows.append(&mut other.windows);
            all.rows += other.rows;
            all
        };
        answers.into_iter().reduce(unite).unwrap_or_else(|| Self::empty(Arc::clone(plan)))
    }

    /// Returns an upper bound on the number of rows that are still looked at.
    pub fn rows_at_most(&self) -> usize {
        if self.is_done() { 0 } else { self.rows + usize::from(self.window.is_some()) }
    }

    /// True if all batches have been taken. With a limit for each group, there may be none left even if this is false.
    pub fn is_done(&self) -> bool {
        self.limits.is_reached() || self.series.is_empty() && self.windows.is_empty() && self.window.is_none()
    }

    /// Chooses whether raw rows are sent column by column. Routers of 0.1 cannot read that.
    #[must_use]
    pub fn by_columns(self, by_columns: bool) -> Self {
        Self { by_columns, ..self }
    }

    /// Limits the rows of a batch, so that tests get many batches.
    #[cfg(test)]
    pub(crate) fn rows_max(self, rows_max: usize) -> Self {
        Self { rows_max, ..self }
    }

    /// Writes the next raw row, unless a limit leaves it out. Returns false if there is none, or no room.
    fn write_row(&mut self, batch: &mut BatchWriter) -> bool {
        let Some(series) = self.series.first() else { return false };
        if self.limits.admits(series.place().group) {
            if !batch.reserve(series.encoded_len()) {
                return false;
            }
            series.write(batch);
            self.limits.count();
        }
        self.rows -= 1;
        self.series.advance();
        true
    }

    /// Writes the next window, unless a limit leaves it out. Returns false if there is none, or no room.
    fn write_window(&mut self, batch: &mut BatchWriter, kinds: &[ValueColumn]) -> bool {
        let Some(window) = self.window.take().or_else(|| self.merge_window(kinds)) else { return false };
        if self.limits.admits(&window.group) {
            let cells: usize = self.cells.iter().map(Cell::encoded_len).sum();
            if !batch.reserve(window.as_place().encoded_len() + cells) {
                self.window = Some(window);
                return false;
            }
            batch.push_cells(window.as_place(), &self.cells);
            self.limits.count();
        }
        true
    }

    /// Takes the first window from all shards that have it, and returns its position.
    fn merge_window(&mut self, kinds: &[ValueColumn]) -> Option<OwnedPlace> {
        let first = self.windows.peek()?.0.place().to_owned();
        self.cells.clear();
        while self.windows.peek().is_some_and(|head| head.0.place().cmp(&first.as_place()).is_eq()) {
            let mut head = self.windows.peek_mut()?;
            head.0.take_cells().enumerate().for_each(|(number, cell)| cell.merge_into(&mut self.cells, number, kinds));
            self.rows -= 1;
            if !head.0.advance() {
                PeekMut::pop(head);
            }
        }
        Some(first)
    }
}

impl Iterator for Batches {
    type Item = Batch;

    fn next(&mut self) -> Option<Batch> {
        if self.is_done() {
            return None;
        }
        let (kinds, is_raw) = (self.plan.value_columns(), self.plan.is_raw());
        let windows = if is_raw { 0 } else { self.rows.min(self.rows_max) };
        let mut batch = BatchWriter::with_capacity(windows * (12 + 9 * kinds.len()));
        while batch.len() < self.rows_max
            && !self.limits.is_reached()
            && if is_raw { self.write_row(&mut batch) } else { self.write_window(&mut batch, &kinds) }
        {}
        batch.finish(&self.plan, self.by_columns)
    }
}
