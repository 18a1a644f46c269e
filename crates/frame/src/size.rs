//! Upper bound on the size of an encoded frame. It is updated with every row, so that the builder and `split` can cut
//! at a size without encoding first.
//!
//! It is never below the size that `write` produces for the same rows: it counts every value in plain form, and a
//! bitmap for each field.

use meridian_types::ValueRef;

use crate::SeriesRef;
use crate::blocks::heads_bytes;

/// Magic, version, length and checksum.
pub(crate) const HEADER_BYTES: usize = 12;

/// Length before the blocks of a column.
const COLUMN_HEADER_BYTES: usize = 4;

/// Returns the bytes of a value in plain form.
pub(crate) fn value_bytes(value: ValueRef<'_>) -> usize {
    match value {
        ValueRef::F64(_) | ValueRef::I64(_) | ValueRef::U64(_) => 8,
        ValueRef::Bool(_) => 1,
        ValueRef::Str(text) => 8 + text.len(),
    }
}

/// Upper bound on the bytes of one table. Series, fields, rows and values may be added in any order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TableSize {
    rows: usize,
    series: usize,
    fields: usize,
    bytes: usize,
}

impl TableSize {
    /// Starts with a table without rows: name, counts, the headers of the columns for series numbers, runs and times,
    /// and the check of the numbers.
    pub(crate) fn new(measurement: &str) -> Self {
        let counts = 4 + 2 + 4 + 4;
        let bytes = 2 + measurement.len() + counts + 3 * COLUMN_HEADER_BYTES + 4;
        Self { rows: 0, series: 0, fields: 0, bytes }
    }

    /// Adds a series and its run.
    pub(crate) fn add_series(&mut self, series: &SeriesRef) {
        self.series += 1;
        self.bytes += 8 + match series {
            SeriesRef::Key(key) => 4 + key.as_bytes().len(),
            SeriesRef::Number(_) => 8,
        };
    }

    /// Adds a field: name, type, presence flag and the header of its values.
    pub(crate) fn add_field(&mut self, name: &str) {
        self.fields += 1;
        self.bytes += 2 + name.len() + 2 + COLUMN_HEADER_BYTES;
    }

    /// Adds a row with its time.
    pub(crate) fn add_row(&mut self) {
        self.rows += 1;
        self.bytes += 8;
    }

    /// Adds a value of a row.
    pub(crate) fn add_value(&mut self, value: ValueRef<'_>) {
        self.add_values(value_bytes(value));
    }

    /// Adds values whose [`value_bytes`] are known.
    pub(crate) fn add_values(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Returns the number of fields added.
    pub(crate) fn fields(self) -> usize {
        self.fields
    }

    /// Returns the total in bytes.
    pub(crate) fn total(self) -> usize {
        let of_a_field = self.rows.div_ceil(8) + heads_bytes(self.rows);
        self.bytes + self.fields * of_a_field + heads_bytes(self.rows) + 2 * heads_bytes(self.series)
    }
}
