//! One buffer for the rows of all series of a database that have only a few in the memtable. A tail of its own would
//! cost such a series more memory and time than its rows.
//!
//! Layout of a row: `link | one cell for each column, by column number`. From its highest bit, `link` has the position
//! of the series' row before (32 bits), the position of the row's time in its page (12), and a bit for each column
//! (20). Rows that follow each other with the same time, as those of one scrape do, share a word in front of the first
//! one. Rows are only appended, and have no text.

use triomphe::Arc;

use crate::memtable::tail::Tail;
use crate::read::parts::Extent;

/// A row may have the columns below this number.
pub(crate) const COLUMNS_MAX: u16 = 20;
/// Words that the rows of one series here would take in a tail, at most. Reading them follows one link for each row.
pub(crate) const LIST_WORDS_MAX: usize = if cfg!(test) { 16 } else { 128 };
/// Words of a page. A write copies the last page if a view holds it.
const PAGE_WORDS: usize = if cfg!(test) { 64 } else { 4_096 };
/// Pages whose words have a position of 32 bits.
const PAGES_MAX: usize = u32::MAX as usize / PAGE_WORDS;
/// Words of a row besides its cells: in a tail, and here if it has a time of its own.
const HEAD_WORDS: usize = 2;

const _: () = assert!(PAGE_WORDS <= 1 << (32 - COLUMNS_MAX), "a link has room for the position of a time");

/// The rows of one series in a buffer, linked from the newest to the oldest.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RowList {
    last: u32,
    rows: u16,
    points: u16,
}

impl RowList {
    pub(crate) fn rows(self) -> usize {
        self.rows.into()
    }

    pub(crate) fn points(self) -> usize {
        self.points.into()
    }

    fn words(self) -> usize {
        HEAD_WORDS * self.rows() + self.points()
    }
}

/// Rows of many series, in log order. A clone shares the pages, and does not see later rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowBuffer {
    full: Arc<Vec<Arc<Vec<u64>>>>,
    open: Arc<Vec<u64>>,
    /// Position in `open` of the time of its last row.
    time_at: usize,
    span: Option<(i64, i64)>,
}

impl RowBuffer {
    /// True if a list can take this many more rows, of `columns` values each.
    pub(crate) fn has_room(&self, list: RowList, rows: usize, columns: usize) -> bool {
        // The rows may begin a new page each.
        list.words() + rows * (HEAD_WORDS + columns) <= LIST_WORDS_MAX && self.full.len() + rows < PAGES_MAX
    }

    /// Appends a row to a list, which must have room. `mask` has the bit of the column of each cell.
    pub(crate) fn push(&mut self, list: &mut RowList, time: i64, mask: u32, cells: &[u64]) {
        if self.open.len() + HEAD_WORDS + cells.len() > PAGE_WORDS {
            let page = std::mem::replace(&mut self.open, Arc::new(Vec::with_capacity(PAGE_WORDS)));
            Arc::make_mut(&mut self.full).push(page);
        }
        let page = Arc::make_mut(&mut self.open);
        let wanted = page.len() + HEAD_WORDS + cells.len();
        if wanted > page.capacity() {
            // The first page begins small, because a shard may have many databases with few rows.
            page.reserve_exact(wanted.next_power_of_two() - page.len());
        }
        if page.get(self.time_at) != Some(&time.cast_unsigned()) {
            self.time_at = page.len();
            page.push(time.cast_unsigned());
        }
        let position = (self.full.len() * PAGE_WORDS + page.len()) as u32; // see `has_room`
        page.push(u64::from(list.last) << 32 | (self.time_at as u64) << COLUMNS_MAX | u64::from(mask));
        page.extend_from_slice(cells);
        *list = RowList { last: position, rows: list.rows + 1, points: list.points + cells.len() as u16 };
        self.span = Some(self.span.map_or((time, time), |(first, last)| (first.min(time), last.max(time))));
    }

    /// Returns mask, time and cells of each row of a list, the newest in the log first.
    pub(crate) fn rows(&self, list: RowList) -> impl Iterator<Item = (u32, i64, &[u64])> {
        let mut position = list.last as usize;
        (0..list.rows).map(move |_| {
            let (page, at) = (self.full.get(position / PAGE_WORDS).unwrap_or(&self.open), position % PAGE_WORDS);
            let (before, rest) = ((page[at] >> 32) as usize, page[at] as u32);
            let (time_at, mask) = (rest >> COLUMNS_MAX, rest % (1 << COLUMNS_MAX));
            position = before;
            (mask, page[time_at as usize].cast_signed(), &page[at + 1..][..mask.count_ones() as usize])
        })
    }

    /// Appends the rows of a list to `words`, in log order and in the layout of a tail with masks of one word. Returns
    /// true if they all have the same columns and their times increase.
    pub(crate) fn copy_rows(&self, list: RowList, words: &mut Vec<u64>) -> bool {
        let mut end = words.len() + list.words();
        words.resize(end, 0);
        let (mut is_regular, mut later) = (true, None);
        for (mask, time, cells) in self.rows(list) {
            let row = &mut words[end - cells.len() - HEAD_WORDS..end];
            (row[0], row[1]) = (time.cast_unsigned(), mask.into());
            row[HEAD_WORDS..].copy_from_slice(cells);
            end -= row.len();
            is_regular &= later.replace((mask, time)).is_none_or(|later| later.0 == mask && later.1 > time);
        }
        is_regular
    }

    /// Copies the rows of a list to a tail.
    pub(crate) fn tail(&self, list: RowList) -> Tail {
        let mut words = Vec::with_capacity(list.words());
        self.copy_rows(list, &mut words);
        Tail::of_words(words, 1)
    }

    /// Returns the times and the number of the rows of a list, if it has any.
    pub(crate) fn extent(&self, list: RowList) -> Option<Extent> {
        let times = self.rows(list).map(|(_, time, _)| (time, time));
        let (first, last) = times.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))?;
        Some(Extent { first, last, rows: list.rows.into() })
    }

    /// Returns the first and the last time of all rows, also of those that have moved to a tail.
    pub(crate) fn span(&self) -> Option<(i64, i64)> {
        self.span
    }

    /// Returns the bytes of its memory.
    pub(crate) fn bytes(&self) -> u64 {
        8 * (self.full.len() * PAGE_WORDS + self.open.capacity()) as u64
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn mask() -> impl Strategy<Value = u32> {
        prop_oneof![Just(1), 1..8_u32, Just(1 << (COLUMNS_MAX - 1))]
    }

    proptest! {
        #[test]
        fn each_list_gives_its_rows_and_a_clone_keeps_what_it_saw(
            rows in prop::collection::vec((0..40_usize, -3..9_i64, mask(), any::<u64>()), 0..300),
        ) {
            let (mut buffer, mut lists) = (RowBuffer::default(), [RowList::default(); 40]);
            let (mut model, mut seen) = (vec![Vec::new(); 40], Vec::new());
            for ((series, time, mask, cell), row) in rows.into_iter().zip(0..) {
                let cells = vec![cell; mask.count_ones() as usize];
                if buffer.has_room(lists[series], 1, cells.len()) {
                    buffer.push(&mut lists[series], time, mask, &cells);
                    model[series].extend([time.cast_unsigned(), mask.into()].into_iter().chain(cells));
                }
                if row % 7 == 0 {
                    seen.push((buffer.clone(), lists[series], model[series].clone()));
                }
            }
            seen.extend(lists.into_iter().zip(model).map(|(list, words)| (buffer.clone(), list, words)));
            for (buffer, list, words) in seen {
                let tail = buffer.tail(list);
                prop_assert_eq!(tail.words(), &words[..]);
                prop_assert_eq!(buffer.extent(list).map(|extent| (extent.first, extent.last)), tail.span());
                let is_regular = tail.is_empty() || tail.uniform_rows().is_some_and(|(.., is_sorted)| is_sorted);
                prop_assert_eq!(buffer.copy_rows(list, &mut vec![7]), is_regular);
            }
        }
    }
}
