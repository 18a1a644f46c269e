//! Counts what an engine holds. The counts are updated by each write, so that asking for them costs nothing.
//!
//! Writes never depend on them: all replicas must answer alike. A node that is short of memory refuses a write before
//! it enters the log, or not at all.

use crate::memtable::MemtableRows;
use crate::size::Size;

/// Memory of a series in the arrays by number, without its rows: measurement, check value, end of the key, and run.
const LIST_BYTES: usize = 3 * size_of::<u32>() + size_of::<u8>();
/// Memory of a series in a hash table that is half full: hash, number and control byte of two slots.
const TABLE_BYTES: usize = 2 * (2 * size_of::<u32>() + size_of::<u8>());
/// Memory of a series without its key, its tags and its rows.
const SERIES_BYTES: usize = size_of::<MemtableRows>() + LIST_BYTES + TABLE_BYTES;

/// The size of all that an engine holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stats {
    /// Number of series.
    pub series: u64,
    /// Number of values. An overwritten or deleted value still counts as long as it is in another chunk or block than
    /// the newer rows, or in a tail.
    pub points: u64,
    /// Bytes of memory, estimated.
    pub bytes: u64,
    /// Bytes of memory that rows take, which a flush frees.
    pub row_bytes: u64,
    /// Bytes of files.
    pub file_bytes: u64,
    /// Number of blocks.
    pub blocks: u64,
}

impl Stats {
    /// Updates the counts for rows whose size was `before` and is `after` now.
    pub(crate) fn replace(&mut self, before: Size, after: Size) {
        self.points = (self.points + after.points).saturating_sub(before.points);
        self.bytes = (self.bytes + after.bytes).saturating_sub(before.bytes);
        self.row_bytes = (self.row_bytes + after.bytes).saturating_sub(before.bytes);
    }

    /// Counts a new series without rows. Its tags take `tag_bytes` in its key and in the index.
    pub(crate) fn add_series(&mut self, tag_bytes: usize) {
        self.series += 1;
        self.bytes += (SERIES_BYTES + tag_bytes) as u64;
    }

    /// Stops counting some series, whose tags took `tag_bytes` together.
    pub(crate) fn remove_series(&mut self, count: usize, tag_bytes: usize) {
        self.series -= count as u64;
        self.bytes = self.bytes.saturating_sub((count * SERIES_BYTES + tag_bytes) as u64);
    }
}

impl std::iter::Sum for Stats {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, other| Self {
            series: sum.series + other.series,
            points: sum.points + other.points,
            bytes: sum.bytes + other.bytes,
            row_bytes: sum.row_bytes + other.row_bytes,
            file_bytes: sum.file_bytes + other.file_bytes,
            blocks: sum.blocks + other.blocks,
        })
    }
}
