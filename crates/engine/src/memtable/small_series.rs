//! Rows of series that have only a few, packed into one buffer of words while a flush writes them. Sealing a chunk for
//! one row costs many times the row itself.
//!
//! Holds no text.

use std::ops::Range;

use crate::block::BlockWriter;
use crate::memtable::frozen::FrozenSeries;
use crate::memtable::small_series_rows::{SmallSeriesEntry, SmallSeriesRows};
use crate::memtable::{MemtableRows, SharedBuffers};

/// Words that are packed before they are written, about. They stay in the cache until then.
const WORDS_MAX: usize = if cfg!(test) { 1 << 10 } else { 16 << 10 };

/// Some small series of one database.
#[derive(Debug, Default)]
pub(crate) struct SmallSeries {
    /// By series number.
    entries: Vec<SmallSeriesEntry>,
    /// The rows of all series, one series after the other, in the layout of a tail.
    words: Vec<u64>,
}

impl SmallSeries {
    /// Copies the rows of a series, if it is small: it has only a few, in order of time, with the same columns and
    /// without text. Returns true if so. The series comes after all before, and `buffers` are those of its database.
    pub(crate) fn add(&mut self, series: &FrozenSeries, buffers: &SharedBuffers) -> bool {
        let start = self.words.len();
        let mask_words = match &series.rows {
            MemtableRows::Buffered(list) if list.rows() > 0 && BlockWriter::is_small(list.rows(), 0) => {
                buffers.rows.copy_rows(*list, &mut self.words).then_some(1)
            }
            MemtableRows::Own(series) => series.small_tail().map(|tail| {
                self.words.extend_from_slice(tail.words());
                tail.mask_words()
            }),
            rows => rows.copy_small_samples(buffers, &mut self.words).then_some(1),
        };
        let Some(mask_words) = mask_words else {
            self.words.truncate(start);
            return false;
        };
        let (measurement, number, start) = (series.measurement, series.number, start as u32); // below WORDS_MAX
        self.entries.push(SmallSeriesEntry { measurement, number, start, mask_words });
        true
    }

    /// True if the series should be written before more are added.
    pub(crate) fn is_full(&self) -> bool {
        self.words.len() >= WORDS_MAX
    }

    /// Removes all series.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.words.clear();
    }

    /// Returns the number of series.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the series at `index`, in order of series numbers.
    pub(crate) fn get(&self, index: usize) -> SmallSeriesRows<'_> {
        let words = self.words_of(index..index + 1);
        let entries = &self.entries[index..index + 1];
        SmallSeriesRows { entries, words, stride: stride(words, entries[0].mask_words) }
    }

    /// Returns the series at `index` and those behind it that can be written together with it. They are of the same
    /// measurement, have the same columns and together at most `rows` rows, and `fits` accepts the first and the last
    /// time of each. The series at `index` is always returned.
    pub(crate) fn group(
        &self,
        index: usize,
        rows: usize,
        mut fits: impl FnMut((i64, i64)) -> bool,
    ) -> SmallSeriesRows<'_> {
        let first = self.get(index);
        let (stride, mask) = (first.stride, first.mask());
        let (mut end, mut room) = (index + 1, (rows * stride).saturating_sub(first.words.len()));
        while let Some(next) = self.entries.get(end) {
            let words = self.words_of(end..end + 1);
            let is_alike = next.measurement == first.measurement()
                && next.mask_words == first.entries[0].mask_words
                && words.get(1..1 + mask.len()) == Some(mask);
            let span = || (words[0].cast_signed(), words[words.len() - stride].cast_signed());
            if !is_alike || words.len() > room || !fits(span()) {
                break;
            }
            room -= words.len();
            end += 1;
        }
        SmallSeriesRows { entries: &self.entries[index..end], words: self.words_of(index..end), stride }
    }

    fn words_of(&self, series: Range<usize>) -> &[u64] {
        let start = |index: usize| self.entries.get(index).map_or(self.words.len(), |entry| entry.start as usize);
        &self.words[start(series.start)..start(series.end)]
    }
}

/// Returns the number of words of the row that begins here.
fn stride(words: &[u64], mask_words: u8) -> usize {
    let cells_at = 1 + usize::from(mask_words);
    let columns: u32 = words[1..cells_at].iter().map(|word| word.count_ones()).sum();
    cells_at + columns as usize
}
