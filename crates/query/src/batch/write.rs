//! Writes one batch, row by row.

use std::sync::Arc;

use meridian_types::{Map, SeriesKey};

use super::{BATCH_BYTES_MAX, Batch, VERSION};
use crate::cell::Cell;
use crate::place::Place;
use crate::wire::{put_bytes, put_len};
use crate::{Column, Plan};

/// A batch that is being written.
pub(crate) struct BatchWriter {
    keys: Numbers<SeriesKey>,
    groups: Numbers<[String]>,
    rows: Vec<u8>,
    count: usize,
    /// Upper bound on the size of the batch.
    bytes_max: usize,
}

impl BatchWriter {
    /// Begins a batch whose rows will take about `bytes`.
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        let rows = Vec::with_capacity(bytes.min(BATCH_BYTES_MAX));
        Self { keys: Numbers::default(), groups: Numbers::default(), rows, count: 0, bytes_max: 0 }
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

    /// Appends row number `row` of a series.
    pub(crate) fn push_values(&mut self, place: Place<'_>, columns: &[Option<Column>], row: usize) {
        self.begin_row(place);
        for column in columns {
            match column {
                Some(Column::F64(values)) => put_number(&mut self.rows, values.get(row).map(|v| v.to_bits())),
                Some(Column::I64(values)) => put_number(&mut self.rows, values.get(row).map(|v| v.cast_unsigned())),
                Some(Column::U64(values)) => put_number(&mut self.rows, values.get(row).copied()),
                Some(Column::Bool(values)) if let Some(value) = values.get(row) => {
                    self.rows.extend_from_slice(&[1, (*value).into()]);
                }
                Some(Column::Str(values)) if let Some(text) = values.get(row) => {
                    self.rows.push(1);
                    put_bytes(&mut self.rows, text.as_bytes());
                }
                Some(Column::Bool(_) | Column::Str(_)) | None => self.rows.push(0),
            }
        }
    }

    /// Appends a window.
    pub(crate) fn push_cells(&mut self, place: Place<'_>, cells: &[Cell]) {
        self.begin_row(place);
        cells.iter().for_each(|cell| cell.put(&mut self.rows, |key| self.keys.number(key)));
    }

    fn begin_row(&mut self, place: Place<'_>) {
        let number = place.key.map_or_else(|| self.groups.number(place.group), |key| self.keys.number(key));
        self.rows.extend_from_slice(&place.order.to_le_bytes());
        self.rows.extend_from_slice(&number.to_le_bytes());
        self.count += 1;
    }

    /// Returns the batch, unless it has no rows.
    pub(crate) fn finish(self, plan: &Plan) -> Option<Batch> {
        if self.count == 0 {
            return None;
        }
        let keys: usize = self.keys.list.iter().map(|key| 4 + key.as_bytes().len()).sum();
        let mut out = Vec::with_capacity(keys + self.rows.len() + 32 * (1 + self.groups.list.len()));
        out.extend_from_slice(&[VERSION, plan.is_raw().into()]);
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
        out.extend_from_slice(&self.rows);
        Some(Batch { rows: self.count, bytes: out.into() })
    }
}

/// Appends the raw cell of a number with these bits.
#[inline]
fn put_number(out: &mut Vec<u8>, bits: Option<u64>) {
    let Some(bits) = bits else { return out.push(0) };
    let mut cell = [1; 9];
    cell[1..].copy_from_slice(&bits.to_le_bytes());
    out.extend_from_slice(&cell);
}

/// Numbers shared values in the order of their first use. Equal values that do not share their memory get different
/// numbers.
struct Numbers<T: ?Sized> {
    by_address: Map<usize, u32>,
    list: Vec<Arc<T>>,
    last: (usize, u32),
}

impl<T: ?Sized> Numbers<T> {
    fn number(&mut self, thing: &Arc<T>) -> u32 {
        let address = Arc::as_ptr(thing).addr();
        if self.last.0 != address {
            let number = *self.by_address.entry(address).or_insert_with(|| {
                self.list.push(Arc::clone(thing));
                self.list.len() as u32 - 1
            });
            self.last = (address, number);
        }
        self.last.1
    }
}

impl<T: ?Sized> Default for Numbers<T> {
    fn default() -> Self {
        // No value lies at address 0.
        Self { by_address: Map::default(), list: Vec::new(), last: (0, 0) }
    }
}
