//! The answer of one shard, or of several, as batches. A batch is only made when it is asked for, by merging the series
//! or the windows of all these shards. Shards add their rows slice by slice.

use std::collections::binary_heap::PeekMut;
use std::sync::Arc;

use crate::batch::{BATCH_ROWS_MAX, BatchWriter};
use crate::cell::{Cell, ValueColumn};
use crate::execute::{SeriesMerge, WindowCursor};
use crate::limits::Limits;
use crate::place::{Cursor, Cursors, Head, OwnedPlace};
use crate::{Batch, Plan, SliceBound};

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
    /// Rows from here on are held back, because some shard has not added its own yet.
    end: Option<SliceBound>,
    /// Raw rows before this one were sent before a release, and come a second time.
    resumed_at: Option<OwnedPlace>,
}

impl Batches {
    /// Makes an answer without rows.
    pub fn empty(plan: Arc<Plan>) -> Self {
        Self {
            series: SeriesMerge::default(),
            windows: Cursors::new(),
            window: None,
            cells: Vec::new(),
            limits: Limits::of(&plan),
            rows: 0,
            rows_max: BATCH_ROWS_MAX,
            by_columns: false,
            end: None,
            resumed_at: None,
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

    /// Adds a slice of one shard, of which no batch is taken yet. Rows of the same window are merged into one. `end` is
    /// the bound up to which all shards have added their rows, or `None` if they have added all.
    pub fn append(&mut self, mut slice: Self, end: Option<SliceBound>) {
        self.series.append(slice.series);
        self.windows.append(&mut slice.windows);
        self.rows += slice.rows;
        self.end = end;
    }

    /// Returns the bound from which shards must add rows before there is another batch, if they must.
    pub fn wanted(&mut self) -> Option<SliceBound> {
        let end = self.end.clone()?;
        if self.next_place().is_some() {
            return None;
        }
        let wanted = self.limits.next_needed(end);
        if wanted.is_none() {
            self.clear(None);
        }
        wanted
    }

    /// Frees all rows. Returns the bound from which all shards must add them again, unless the answer is complete.
    pub fn release(&mut self) -> Option<SliceBound> {
        let next = self.next_place();
        let bound = next.clone().map(|OwnedPlace { group, order, .. }| SliceBound { group, order }).or(self.end.take());
        self.resumed_at = self.resumed_at.take().max(next);
        self.clear(bound.clone());
        bound
    }

    fn clear(&mut self, end: Option<SliceBound>) {
        self.series = SeriesMerge::default();
        self.windows.clear();
        self.window = None;
        self.rows = 0;
        self.end = end;
    }

    /// Returns the position of the next row that is not held back.
    fn next_place(&mut self) -> Option<OwnedPlace> {
        let row = self.series.first(self.end.as_ref()).map(|series| series.place().to_owned());
        row.or_else(|| self.window.clone()).or_else(|| self.first_window())
    }

    fn first_window(&self) -> Option<OwnedPlace> {
        let first = self.windows.peek()?.0.place();
        self.end.as_ref().is_none_or(|end| first.order < end.order_in(first.group)).then(|| first.to_owned())
    }

    /// Returns an upper bound on the number of rows that are still looked at.
    pub fn rows_at_most(&self) -> usize {
        if self.is_done() { 0 } else { self.rows + usize::from(self.window.is_some()) }
    }

    /// True if all batches have been taken. With a limit for each group, there may be none left even if this is false.
    pub fn is_done(&self) -> bool {
        let is_empty = self.series.is_empty() && self.windows.is_empty() && self.window.is_none();
        self.limits.is_reached() || is_empty && self.end.is_none()
    }

    /// Chooses whether raw rows are sent column by column. Routers of 0.1 cannot read that.
    #[must_use]
    pub fn by_columns(self, by_columns: bool) -> Self {
        Self { by_columns, ..self }
    }

    /// Limits the rows of a batch, so that tests get many batches.
    #[must_use]
    pub fn rows_max(self, rows_max: usize) -> Self {
        Self { rows_max: rows_max.clamp(1, BATCH_ROWS_MAX), ..self }
    }

    /// Writes the next raw row, unless a limit leaves it out. Returns false if there is none, or no room.
    fn write_row(&mut self, batch: &mut BatchWriter) -> bool {
        let Some(series) = self.series.first(self.end.as_ref()) else { return false };
        self.resumed_at.take_if(|next| series.place() >= next.as_place());
        if self.resumed_at.is_none() && self.limits.admits(series.place().group) {
            if !batch.reserve(series.encoded_len()) {
                return false;
            }
            series.write(batch);
            self.limits.count(1);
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
            self.limits.count(1);
        }
        true
    }

    /// Takes the first window from all shards that have it, and returns its position.
    fn merge_window(&mut self, kinds: &[ValueColumn]) -> Option<OwnedPlace> {
        let first = self.first_window()?;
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
