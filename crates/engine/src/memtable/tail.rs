//! The tail of a series: an append-only buffer of its newest rows, in log order.
//!
//! Layout of a row: `time | mask_words words: the bits of the columns it has | one cell for each, by column number`. A
//! cell is the 64 bits of the value, or for a string its position in `text`. One buffer for everything keeps a series
//! of one row small. A row takes memory only for the values it has, not for the columns it lacks.
//!
//! Rows are never sorted, merged or dropped here. That happens when the tail is sealed (`chunk`).

use meridian_frame::cpu::{CACHE_LINE_BYTES, prefetch};
use meridian_types::{TimeRange, Timestamp, ValueRef};

use crate::size::Size;

/// A tail with this many words is full, whatever its rows. This limits how much a view or a seal must copy at a time.
const TAIL_WORDS_MAX: usize = 128 << 10;
/// A tail with this much text is full, too. Even with the text of one more row it is far below 4 GiB, which is what a
/// cell can address.
const TAIL_TEXT_BYTES_MAX: usize = 1 << 20;

const _: () = assert!(TAIL_TEXT_BYTES_MAX + meridian_types::limits::RECORD_BYTES_MAX < u32::MAX as usize);

/// Capacity that an emptied tail keeps, at most.
const TAIL_WORDS_KEPT: usize = 4 << 10;

/// The open rows of one series.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tail {
    words: Vec<u64>,
    /// `None` until a row has text.
    #[expect(clippy::box_collection, reason = "a third of the size in each series without text")]
    text: Option<Box<String>>,
    mask_words: u8,
    /// True if rows have different columns.
    is_mixed: bool,
    /// True if some row is not later than the one before it.
    is_unsorted: bool,
    /// [`short_mask`] of the first row. Reading that row for each new one would miss the cache.
    first_mask: u32,
    rows: u32,
    points: u32,
    time_min: i64,
    time_max: i64,
}

/// One row of a tail.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    pub(crate) time: i64,
    mask: &'a [u64],
    cells: &'a [u64],
}

impl Tail {
    /// Makes an empty tail for rows whose column masks take `mask_words` words.
    pub(crate) fn new(mask_words: u8) -> Self {
        Self { mask_words, ..Self::default() }
    }

    /// Makes a tail from rows in its layout. They must have no text.
    pub(crate) fn of_words(words: Vec<u64>, mask_words: u8) -> Self {
        let mut tail = Self::new(mask_words);
        let first_mask = words.get(1..=usize::from(mask_words)).unwrap_or_default();
        for row in rows_of(&words, mask_words) {
            tail.is_mixed |= row.mask != first_mask;
            tail.note_time(row.time);
            tail.rows += 1;
            tail.points += row.cells.len() as u32;
        }
        Self { first_mask: short_mask(first_mask), words, ..tail }
    }

    /// Removes all rows. Keeps memory for the next ones, because a series that was filled once is filled again.
    pub(crate) fn clear(&mut self) {
        let (mut words, mut text) = (std::mem::take(&mut self.words), self.text.take());
        words.clear();
        if let Some(text) = &mut text {
            text.clear();
            text.shrink_to(TAIL_WORDS_KEPT);
        }
        words.shrink_to(TAIL_WORDS_KEPT);
        *self = Self { words, text, ..Self::new(self.mask_words) };
    }

    /// Returns the number of words in the column mask of each row.
    pub(crate) fn mask_words(&self) -> u8 {
        self.mask_words
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// True if the next row should go to a new tail.
    pub(crate) fn is_full(&self, rows_max: usize) -> bool {
        self.rows as usize >= rows_max || self.words.len() >= TAIL_WORDS_MAX || self.text().len() >= TAIL_TEXT_BYTES_MAX
    }

    /// Appends a row and returns its number of values. A row without values is not stored. `cells` must be sorted by
    /// column, and every column must be below `64 * mask_words`.
    pub(crate) fn push<'a>(&mut self, time: i64, cells: impl Iterator<Item = (u16, ValueRef<'a>)>) -> u32 {
        let start = self.words.len();
        let mask_at = start + 1;
        let cells_at = mask_at + usize::from(self.mask_words);
        if start == 0 {
            // Reserves exactly the first row, because most series of a shard with many series have few rows.
            self.words.reserve_exact(cells_at + cells.size_hint().1.unwrap_or(0));
        }
        self.words.push(time.cast_unsigned());
        self.words.resize(cells_at, 0);
        for (column, value) in cells {
            let cell = self.cell(value);
            self.words[mask_at + usize::from(column / 64)] |= 1 << (column % 64);
            self.words.push(cell);
        }
        let points = (self.words.len() - cells_at) as u32;
        if points == 0 {
            self.words.truncate(start);
            return 0;
        }
        let mask = &self.words[mask_at..cells_at];
        match start {
            0 => self.first_mask = short_mask(mask),
            _ => self.is_mixed |= !self.is_like_first(mask),
        }
        self.note_time(time);
        self.rows += 1;
        self.points += points;
        points
    }

    /// True if a column mask is that of the first row, which must exist.
    fn is_like_first(&self, mask: &[u64]) -> bool {
        match self.first_mask {
            0 => mask == &self.words[1..=mask.len()],
            first => short_mask(mask) == first,
        }
    }

    fn note_time(&mut self, time: i64) {
        let first = self.is_empty();
        self.is_unsorted |= !first && time <= self.time_max;
        self.time_min = if first { time } else { self.time_min.min(time) };
        self.time_max = if first { time } else { self.time_max.max(time) };
    }

    /// Appends rows that all have the same columns. `words` are the rows in the layout of a tail, `stride` words each.
    /// The tail must have at most `rows_max` rows afterwards.
    pub(crate) fn extend(&mut self, words: &[u64], stride: usize, rows_max: usize) {
        let Some(mask) = words.get(1..=usize::from(self.mask_words)) else { return };
        match self.rows {
            0 => self.first_mask = short_mask(mask),
            _ => self.is_mixed |= !self.is_like_first(mask),
        }
        let wanted = self.words.len() + words.len();
        if wanted > self.words.capacity() {
            // Reserves exactly what the first rows take, because most series of a shard with many series have few.
            // After that, capacity doubles up to that of a full tail.
            let more = if self.is_empty() { wanted } else { wanted.max(2 * self.words.capacity()) };
            let most = (rows_max * stride).max(wanted);
            self.words.reserve_exact(more.min(most) - self.words.len());
        }
        self.words.extend_from_slice(words);
        for row in words.chunks_exact(stride) {
            self.note_time(row[0].cast_signed());
            self.rows += 1;
        }
        self.points += (words.len() / stride * (stride - 1 - usize::from(self.mask_words))) as u32;
    }

    /// Starts to load the memory that the next row takes.
    pub(crate) fn prefetch_end(&self) {
        let end = self.words.as_ptr_range().end;
        prefetch(end);
        prefetch(end.wrapping_byte_add(CACHE_LINE_BYTES));
    }

    /// Returns the number of rows.
    pub(crate) fn len(&self) -> usize {
        self.rows as usize
    }

    /// Returns the words of all rows, the number of words in a row, and true if the times increase. Returns `None` if
    /// rows have different columns.
    pub(crate) fn uniform_rows(&self) -> Option<(&[u64], usize, bool)> {
        let rows = self.rows as usize;
        (rows > 0 && !self.is_mixed).then(|| (self.words.as_slice(), self.words.len() / rows, !self.is_unsorted))
    }

    /// Returns the columns of the first row, by number.
    pub(crate) fn first_columns(&self) -> impl Iterator<Item = u16> {
        columns_of(self.words.get(1..1 + usize::from(self.mask_words)).unwrap_or_default())
    }

    fn cell(&mut self, value: ValueRef<'_>) -> u64 {
        let ValueRef::Str(value) = value else { return number_cell(value) };
        let text = self.text.get_or_insert_default();
        let start = text.len() as u64;
        text.push_str(value);
        start << 32 | value.len() as u64
    }

    /// Returns the first and the last time.
    pub(crate) fn span(&self) -> Option<(i64, i64)> {
        (!self.is_empty()).then_some((self.time_min, self.time_max))
    }

    /// True if rows may be inside `range`.
    pub(crate) fn overlaps(&self, range: TimeRange) -> bool {
        !self.is_empty() && overlaps(self.time_min, self.time_max, range)
    }

    /// Returns the rows in log order.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        rows_of(&self.words, self.mask_words)
    }

    /// Returns the words of all rows.
    pub(crate) fn words(&self) -> &[u64] {
        &self.words
    }

    /// Returns the text that string cells point into.
    pub(crate) fn text(&self) -> &str {
        self.text.as_ref().map_or("", |text| text)
    }

    pub(crate) fn size(&self) -> Size {
        let text = self.text.as_ref().map_or(0, |text| text.capacity());
        Size { points: u64::from(self.points), bytes: (8 * self.words.capacity() + text) as u64 }
    }
}

impl Row<'_> {
    /// Returns column numbers and cells, in order of the columns.
    pub(crate) fn cells(&self) -> impl Iterator<Item = (u16, u64)> {
        columns_of(self.mask).zip(self.cells.iter().copied())
    }
}

/// Returns the rows of words in the layout of a tail.
fn rows_of(mut words: &[u64], mask_words: u8) -> impl Iterator<Item = Row<'_>> {
    std::iter::from_fn(move || {
        let (time, rest) = words.split_first()?;
        let (mask, rest) = rest.split_at(usize::from(mask_words));
        let present: u32 = mask.iter().map(|m| m.count_ones()).sum();
        let (cells, rest) = rest.split_at(present as usize);
        words = rest;
        Some(Row { time: time.cast_signed(), mask, cells })
    })
}

/// Returns the cell of a value, which must not be text.
pub(crate) fn number_cell(value: ValueRef<'_>) -> u64 {
    match value {
        ValueRef::F64(v) => v.to_bits(),
        ValueRef::I64(v) => v.cast_unsigned(),
        ValueRef::U64(v) => v,
        ValueRef::Bool(v) => u64::from(v),
        ValueRef::Str(_) => unreachable!("the cell of a text is its position in a tail"),
    }
}

/// Returns a column mask if it fits in 32 bits, and otherwise 0, which is the mask of no row.
fn short_mask(mask: &[u64]) -> u32 {
    if let [word] = mask { u32::try_from(*word).unwrap_or(0) } else { 0 }
}

/// Returns the columns whose bits are set.
pub(crate) fn columns_of(mask: &[u64]) -> impl Iterator<Item = u16> {
    mask.iter().zip((0_u16..).step_by(64)).flat_map(|(word, base)| {
        let mut left = *word;
        std::iter::from_fn(move || {
            let bit = (left != 0).then(|| left.trailing_zeros())?;
            left &= left - 1;
            Some(base + bit as u16)
        })
    })
}

/// True if `range` has a time from `time_min` to `time_max`, both included.
pub(crate) fn overlaps(time_min: i64, time_max: i64, range: TimeRange) -> bool {
    let (start, end): (Timestamp, Timestamp) = (range.start(), range.end());
    time_min < end.nanos() && start.nanos() <= time_max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_uniform_only_with_the_same_columns() {
        let sets: [&[u16]; 6] = [&[0], &[1], &[0, 31], &[0, 32], &[0, 33], &[32]];
        for (mask_words, first, second) in [1, 2]
            .into_iter()
            .flat_map(|words| sets.into_iter().flat_map(move |first| sets.map(|second| (words, first, second))))
        {
            let push = |tail: &mut Tail, time, columns: &[u16]| {
                tail.push(time, columns.iter().map(|column| (*column, ValueRef::I64(1))));
            };
            let (mut pushed, mut row) = (Tail::new(mask_words), Tail::new(mask_words));
            push(&mut pushed, 1, first);
            let mut extended = Tail::of_words(pushed.words().to_vec(), mask_words);
            push(&mut pushed, 2, second);
            push(&mut row, 2, second);
            extended.extend(row.words(), row.words().len(), 9);
            let copied = Tail::of_words(pushed.words().to_vec(), mask_words);
            let are_uniform = [pushed, extended, copied].map(|tail| tail.uniform_rows().is_some());
            assert_eq!(are_uniform, [first == second; 3], "{first:?} and {second:?}");
        }
    }
}
