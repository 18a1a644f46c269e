//! Writes one batch, row by row.

use std::sync::Arc;

use meridian_types::SeriesKey;

use super::numbers::Numbers;
use super::raw::PickedRows;
use super::{BATCH_BYTES_MAX, Batch, BatchKind, VERSION};
use crate::cell::Cell;
use crate::place::Place;
use crate::wire::{put_bytes, put_len};
use crate::{Column, Plan};

/// A batch that is being written.
pub(crate) struct BatchWriter {
    keys: Numbers<SeriesKey>,
    groups: Numbers<[String]>,
    windows: Vec<u8>,
    raw: PickedRows,
    count: usize,
    /// Upper bound on the size of the batch.
    bytes_max: usize,
}

impl BatchWriter {
    /// Begins a batch whose windows will take about `bytes`.
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        let (keys, groups, raw) = Default::default();
        Self { keys, groups, windows: Vec::with_capacity(bytes.min(BATCH_BYTES_MAX)), raw, count: 0, bytes_max: 0 }
    }

    /// Returns the number of rows so far.
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Counts a row of at most this size. Returns false if the batch has no room for it. The first row always fits.
    pub(crate) fn reserve(&mut self, bytes: usize) -> bool {
        self.bytes_max += bytes;
        self.count == 0 || self.bytes_max <= BATCH_BYTES_MAX
    }

    /// Appends row number `row` of a series. Returns the number of its columns in this batch. Passing that along with
    /// the next row saves a lookup; any other number is harmless.
    pub(crate) fn push_values(
        &mut self,
        order: i64,
        key: &Arc<SeriesKey>,
        (columns, guess): (&Arc<[Option<Column>]>, u32),
        row: usize,
    ) -> u32 {
        self.count += 1;
        self.raw.push(order, (columns, guess), row, || self.keys.number(key))
    }

    /// Appends a window.
    pub(crate) fn push_cells(&mut self, place: Place<'_>, cells: &[Cell]) {
        self.windows.extend_from_slice(&place.order.to_le_bytes());
        self.windows.extend_from_slice(&self.groups.number(place.group).to_le_bytes());
        cells.iter().for_each(|cell| cell.put(&mut self.windows, |key| self.keys.number(key)));
        self.count += 1;
    }

    /// Returns the batch, unless it has no rows. `by_columns` chooses the layout of raw rows.
    pub(crate) fn finish(self, plan: &Plan, by_columns: bool) -> Option<Batch> {
        if self.count == 0 {
            return None;
        }
        let keys: usize = self.keys.list.iter().map(|key| 4 + key.as_bytes().len()).sum();
        let (kind, rows) = match plan.is_raw() {
            true if by_columns => (BatchKind::RawByColumns, self.count * (12 + 8 * plan.fields.len())),
            true => (BatchKind::RawByRows, self.count * (12 + 9 * plan.fields.len())),
            false => (BatchKind::Windows, self.windows.len()),
        };
        let mut out = Vec::with_capacity(keys + rows + 32 * (1 + self.groups.list.len()));
        out.extend_from_slice(&[VERSION, kind as u8]);
        put_len(&mut out, self.keys.list.len());
        self.keys.list.iter().for_each(|key| put_bytes(&mut out, key.as_bytes()));
        put_len(&mut out, self.groups.list.len());
        for group in &self.groups.list {
            if plan.without {
                put_len(&mut out, group.len());
            }
            group.iter().for_each(|value| put_bytes(&mut out, value.as_bytes()));
        }
        put_len(&mut out, self.count);
        match kind {
            BatchKind::Windows => out.extend_from_slice(&self.windows),
            raw => self.raw.put(&mut out, plan, raw),
        }
        Some(Batch { rows: self.count, bytes: out.into() })
    }
}
