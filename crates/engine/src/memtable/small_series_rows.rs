//! Rows of neighbouring small series, packed into one buffer. A flush hands them to a block at once.
//!
//! All rows are of one measurement and have the same columns, and none has text.

use meridian_types::SeriesNumber;

use crate::chunk::Chunk;
use crate::memtable::tail::{Tail, columns_of};

/// One series in a buffer of packed rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SmallSeriesEntry {
    /// The number of the measurement.
    pub(crate) measurement: SeriesNumber,
    pub(crate) number: SeriesNumber,
    /// Start of the series in the buffer, in words.
    pub(crate) start: u32,
    /// Words of the column mask in each row.
    pub(crate) mask_words: u8,
}

/// Rows of some series of one measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SmallSeriesRows<'f> {
    pub(crate) entries: &'f [SmallSeriesEntry],
    /// The rows of all these series.
    pub(crate) words: &'f [u64],
    /// Words of one row.
    pub(crate) stride: usize,
}

impl SmallSeriesRows<'_> {
    /// Returns the number of series.
    pub(crate) fn series_count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the number of the measurement.
    pub(crate) fn measurement(&self) -> SeriesNumber {
        self.entries[0].measurement
    }

    /// Returns the first and the last series number.
    pub(crate) fn series_range(&self) -> (SeriesNumber, SeriesNumber) {
        (self.entries[0].number, self.entries[self.entries.len() - 1].number)
    }

    /// Returns the times of the first and of the last row.
    pub(crate) fn span(&self) -> (i64, i64) {
        (self.words[0].cast_signed(), self.words[self.words.len() - self.stride].cast_signed())
    }

    /// Returns the series number of each row.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = u64> {
        let (first, all) = (self.entries[0].start as usize, self.words.len());
        let ends = self.entries[1..].iter().map(move |next| next.start as usize - first).chain([all]);
        let mut start = 0;
        self.entries.iter().zip(ends).flat_map(move |(entry, end)| {
            let rows = (end - std::mem::replace(&mut start, end)) / self.stride;
            std::iter::repeat_n(u64::from(entry.number.0), rows)
        })
    }

    /// Returns the words of all rows, the number of words in a row, and the word of a row at which its cells begin.
    /// Cells are in order of the columns.
    pub(crate) fn words(&self) -> (&[u64], usize, usize) {
        (self.words, self.stride, 1 + self.mask().len())
    }

    /// Returns the columns that each row has.
    pub(crate) fn columns(&self) -> impl Iterator<Item = u16> {
        columns_of(self.mask())
    }

    /// Seals the rows into a chunk. They must be of one series.
    pub(crate) fn chunk(&self) -> Chunk {
        Chunk::seal(&Tail::of_words(self.words.to_vec(), self.entries[0].mask_words))
    }

    /// Returns the column mask, which is the same in each row.
    pub(crate) fn mask(&self) -> &[u64] {
        &self.words[1..1 + usize::from(self.entries[0].mask_words)]
    }
}
