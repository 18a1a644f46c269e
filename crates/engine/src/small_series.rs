//! Frozen rows of series that have only a few, packed into one buffer of words. Moving a one-row `Series` costs many
//! times the row itself.
//!
//! Never changes once the memtable is frozen, and holds no text.

use std::ops::Range;
use std::sync::Arc;

use meridian_types::SeriesNumber;

use crate::identity::SeriesIdentity;
use crate::series::Series;
use crate::small_series_rows::{SmallSeriesEntry, SmallSeriesRows};

/// The small series of one database.
#[derive(Debug, Default)]
pub(crate) struct SmallSeries {
    /// By series number.
    entries: Vec<SmallSeriesEntry>,
    /// The rows of all series, one series after the other, as their tails had them.
    words: Vec<u64>,
}

impl SmallSeries {
    /// Makes an empty buffer with room for `series` series of one row with one value each.
    pub(crate) fn with_capacity(series: usize) -> Self {
        Self { entries: Vec::with_capacity(series), words: Vec::with_capacity(3 * series) }
    }

    /// Moves the rows of a series into this buffer, if the series is small and there is room. Returns true if so.
    /// Numbers are those of the measurement and of the series, which comes after all series taken before.
    pub(crate) fn take(&mut self, (measurement, number): (SeriesNumber, SeriesNumber), series: &mut Series) -> bool {
        let Ok(start) = u32::try_from(self.words.len()) else { return false };
        let Some(tail) = series.small_tail() else { return false };
        let mask_words = tail.mask_words();
        self.words.extend_from_slice(tail.words());
        self.entries.push(SmallSeriesEntry { measurement, number, start, mask_words });
        series.clear();
        true
    }

    /// Removes the last series, if there is one.
    pub(crate) fn pop(&mut self) {
        if let Some(last) = self.entries.pop() {
            self.words.truncate(last.start as usize);
        }
    }

    /// Returns the number of series.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the first and the last time of all rows, if there are any.
    pub(crate) fn span(&self) -> Option<(i64, i64)> {
        let spans = (0..self.len()).map(|index| self.get(index).span());
        spans.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    /// Returns the series at `index`, in order of series numbers.
    pub(crate) fn get(&self, index: usize) -> SmallSeriesRows<'_> {
        let words = self.words_of(index..index + 1);
        let entries = &self.entries[index..index + 1];
        SmallSeriesRows { entries, words, stride: stride(words, entries[0].mask_words) }
    }

    /// Returns the series at `index` and those behind it that can be written together with it. They are of the same
    /// measurement, have the same columns and together at most `rows` rows, and `fits` accepts the number and the first
    /// and last time of each. The series at `index` is always returned.
    pub(crate) fn group(
        &self,
        index: usize,
        rows: usize,
        mut fits: impl FnMut(SeriesNumber, (i64, i64)) -> bool,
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
            if !is_alike || words.len() > room || !fits(next.number, span()) {
                break;
            }
            room -= words.len();
            end += 1;
        }
        SmallSeriesRows { entries: &self.entries[index..end], words: self.words_of(index..end), stride }
    }

    /// Returns the rows of one series as the `Series` that they were taken from, if the series is here.
    pub(crate) fn series(&self, identity: &Arc<SeriesIdentity>) -> Option<Series> {
        let index = self.entries.binary_search_by_key(&identity.number, |entry| entry.number).ok()?;
        Some(Series::of_tail(Arc::clone(identity), self.get(index).tail()))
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
