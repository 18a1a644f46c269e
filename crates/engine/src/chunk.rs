//! Sealed rows of one series: in columns, sorted by time, one row for each time. All sealing happens here.
//!
//! A chunk never changes once it is made, because views share it.

use std::ops::Range;

use meridian_types::TimeRange;

use crate::memtable::tail::{Row, Tail, overlaps};
use crate::size::Size;

/// Sealed rows of one series.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// Strictly increasing. Empty only if the sealed tail was empty.
    times: Box<[i64]>,
    /// By column number.
    columns: Box<[Column]>,
    text: Box<str>,
}

/// The values of one column of a chunk.
#[derive(Debug)]
pub(crate) struct Column {
    number: u16,
    /// One bit for each row; `None` if every row has a value.
    present: Option<Box<[u64]>>,
    /// One for each row that has a value.
    cells: Box<[u64]>,
}

impl Chunk {
    /// Seals a tail: sorts its rows by time and merges rows of the same time field by field. The later value in the log
    /// wins.
    pub(crate) fn seal(tail: &Tail) -> Self {
        match tail.uniform_rows() {
            Some((words, stride, is_sorted)) => Self::transpose(tail, words, stride, is_sorted),
            None => Self::seal_rows(tail),
        }
    }

    /// Seals rows that all have the same columns. Of rows of the same time, the last one replaces the others. The
    /// remaining rows are copied column by column.
    fn transpose(tail: &Tail, words: &[u64], stride: usize, is_sorted: bool) -> Self {
        let rows = words.chunks_exact(stride);
        let numbers: Vec<u16> = tail.first_columns().collect();
        let cells_at = stride - numbers.len();
        let columns = numbers.into_iter().zip(cells_at..);
        if is_sorted {
            let times = rows.clone().map(|row| row[0].cast_signed()).collect();
            let column = |(number, at)| Column::new(number, None, rows.clone().map(|row| row[at]).collect());
            return Self { times, columns: columns.map(column).collect(), text: tail.text().into() };
        }
        let mut order: Vec<(i64, usize)> =
            rows.zip((0..).step_by(stride)).map(|(row, start)| (row[0].cast_signed(), start)).collect();
        // Rows of one time stay in log order. This sort is fast if few rows are late.
        order.sort_by_key(|(time, _)| *time);
        order.reverse();
        order.dedup_by_key(|(time, _)| *time); // the first one stays, which is the last in the log
        order.reverse();
        let times = order.iter().map(|(time, _)| *time).collect();
        let column =
            |(number, at)| Column::new(number, None, order.iter().map(|(_, start)| words[start + at]).collect());
        Self { times, columns: columns.map(column).collect(), text: tail.text().into() }
    }

    /// Seals rows with different columns, row by row.
    fn seal_rows(tail: &Tail) -> Self {
        let mut rows: Vec<Row<'_>> = tail.rows().collect();
        rows.sort_by_key(|row| row.time); // stable: rows of one time stay in log order
        let mut builder = ChunkBuilder::default();
        for row in &rows {
            builder.begin_row(row.time);
            for (number, cell) in row.cells() {
                builder.set_cell(number, cell);
            }
        }
        builder.finish(tail.text().into())
    }

    /// Returns the rows outside `range`, or `None` if there are none.
    pub(crate) fn without(&self, range: TimeRange) -> Option<Self> {
        let mut kept = ChunkBuilder::default();
        for (row, time) in self.times.iter().enumerate().filter(|(_, time)| !contains(range, **time)) {
            kept.begin_row(*time);
            for column in &self.columns {
                if let Some(cell) = column.get(row) {
                    kept.set_cell(column.number, cell);
                }
            }
        }
        // The text is kept whole, so that string cells stay valid.
        (!kept.is_empty()).then(|| kept.finish(self.text.clone()))
    }

    /// Keeps only the given rows, which are in order. Keeps all of the text.
    pub(crate) fn select(self, rows: &[usize]) -> Self {
        if rows.len() == self.times.len() {
            return self;
        }
        self.selected(rows)
    }

    /// Copies the given rows, which are in order, and all of the text.
    pub(crate) fn selected(&self, rows: &[usize]) -> Self {
        let times = rows.iter().map(|row| self.times[*row]).collect();
        let columns = self.columns.iter().map(|column| column.select(rows)).filter(|column| !column.cells.is_empty());
        Self { times, columns: columns.collect(), text: self.text.clone() }
    }

    /// Copies some rows, with only their text. `is_text` tells which columns have string cells.
    pub(crate) fn slice(&self, rows: Range<usize>, is_text: impl Fn(u16) -> bool) -> Self {
        let mut open = ChunkBuilder::default();
        open.append(self, rows, 0, |_| false);
        let (mut slice, mut text) = (open.finish(Box::default()), String::new());
        for column in slice.columns.iter_mut().filter(|column| is_text(column.number)) {
            for cell in &mut column.cells {
                let string = self.string(*cell);
                *cell = (text.len() as u64) << 32 | string.len() as u64;
                text.push_str(string);
            }
        }
        slice.text = text.into();
        slice
    }

    /// Makes a chunk from parts that fulfil what the fields of [`Chunk`] and [`Column`] say, because they are from a
    /// chunk or were checked.
    pub(crate) fn from_parts(times: Box<[i64]>, columns: Box<[Column]>, text: Box<str>) -> Self {
        Self { times, columns, text }
    }

    /// Returns the first and the last time, or `None` if there are no rows.
    pub(crate) fn span(&self) -> Option<(i64, i64)> {
        self.times.first().copied().zip(self.times.last().copied())
    }

    /// True if rows may be inside `range`.
    pub(crate) fn overlaps(&self, range: TimeRange) -> bool {
        let span = self.times.first().zip(self.times.last());
        span.is_some_and(|(first, last)| overlaps(*first, *last, range))
    }

    /// Returns the times of the rows, strictly increasing.
    pub(crate) fn times(&self) -> &[i64] {
        &self.times
    }

    /// Returns the columns, in order of their numbers.
    pub(crate) fn columns(&self) -> &[Column] {
        &self.columns
    }

    pub(crate) fn column(&self, number: u16) -> Option<&Column> {
        let index = self.columns.binary_search_by_key(&number, |column| column.number).ok()?;
        Some(&self.columns[index])
    }

    /// True if both chunks have the same columns, a value in each row of each column, and no text.
    pub(crate) fn is_alike(&self, other: &Self) -> bool {
        let is_full = |column: &Column| column.present.is_none();
        let are_plain = [self, other].iter().all(|one| one.text.is_empty() && one.columns.iter().all(is_full));
        are_plain && self.columns.iter().map(Column::number).eq(other.columns.iter().map(Column::number))
    }

    /// Returns the text that string cells point into.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the string of a string cell of this chunk.
    pub(crate) fn string(&self, cell: u64) -> &str {
        let (start, len) = ((cell >> 32) as usize, (cell & u64::from(u32::MAX)) as usize);
        &self.text[start..start + len]
    }

    pub(crate) fn size(&self) -> Size {
        let points: usize = self.columns.iter().map(|c| c.cells.len()).sum();
        let masks: usize = self.columns.iter().flat_map(|c| &c.present).map(|p| 8 * p.len()).sum();
        let fixed = size_of::<Self>() + self.columns.len() * size_of::<Column>();
        let bytes = fixed + 8 * (self.times.len() + points) + masks + self.text.len();
        Size { points: points as u64, bytes: bytes as u64 }
    }
}

impl Column {
    /// Makes a column. `cells` has one for each row whose bit in `present` is set, or for each row.
    pub(crate) fn new(number: u16, present: Option<Box<[u64]>>, cells: Box<[u64]>) -> Self {
        Self { number, present, cells }
    }

    pub(crate) fn number(&self) -> u16 {
        self.number
    }

    /// Returns one bit for each row, or `None` if every row has a value.
    pub(crate) fn present(&self) -> Option<&[u64]> {
        self.present.as_deref()
    }

    /// Returns one cell for each row that has a value.
    pub(crate) fn cells(&self) -> &[u64] {
        &self.cells
    }

    /// True if row `row` has a value.
    pub(crate) fn has(&self, row: usize) -> bool {
        self.present.as_ref().is_none_or(|mask| mask[row / 64] >> (row % 64) & 1 == 1)
    }

    /// Returns the column with only the given rows, which are in order.
    fn select(&self, rows: &[usize]) -> Self {
        if self.present.is_none() {
            return Self::new(self.number, None, rows.iter().map(|row| self.cells[*row]).collect());
        }
        let mut only = ColumnBuilder { number: self.number, ..ColumnBuilder::default() };
        for (row, cell) in rows.iter().enumerate().filter_map(|(to, row)| Some((to, self.get(*row)?))) {
            only.set(row, cell);
        }
        only.finish(rows.len())
    }

    /// Returns the cells of `rows`.
    fn cells_in(&self, rows: Range<usize>) -> &[u64] {
        match &self.present {
            None => &self.cells[rows],
            Some(mask) => &self.cells[ones_before(mask, rows.start)..ones_before(mask, rows.end)],
        }
    }

    /// Returns the cell of row `row`.
    pub(crate) fn get(&self, row: usize) -> Option<u64> {
        let Some(mask) = &self.present else { return Some(self.cells[row]) };
        (mask[row / 64] >> (row % 64) & 1 == 1).then(|| self.cells[ones_before(mask, row)])
    }
}

/// Builds a chunk row by row, in order of time.
#[derive(Debug, Default)]
pub(crate) struct ChunkBuilder {
    times: Vec<i64>,
    columns: Vec<ColumnBuilder>,
    /// The index in `columns`, by column number.
    index_of: Vec<Option<u16>>,
}

impl ChunkBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    pub(crate) fn rows(&self) -> usize {
        self.times.len()
    }

    /// Begins the row of `time`, or goes on with the last row if that has the same time. Times never decrease.
    pub(crate) fn begin_row(&mut self, time: i64) {
        if self.times.last() != Some(&time) {
            self.times.push(time);
        }
    }

    /// Sets the value of a column in the last row, and overwrites an earlier one.
    pub(crate) fn set_cell(&mut self, number: u16, cell: u64) {
        let row = self.times.len() - 1;
        self.column(number).set(row, cell);
    }

    /// Returns the column with this number, and adds it if absent.
    fn column(&mut self, number: u16) -> &mut ColumnBuilder {
        if self.index_of.len() <= usize::from(number) {
            self.index_of.resize(usize::from(number) + 1, None);
        }
        let columns = &mut self.columns;
        let index = *self.index_of[usize::from(number)].get_or_insert_with(|| {
            columns.push(ColumnBuilder { number, ..ColumnBuilder::default() });
            (columns.len() - 1) as u16 // a measurement has at most FIELDS_MAX columns
        });
        &mut columns[usize::from(index)]
    }

    /// Appends rows of a chunk, all later than the last one. `text_start` is the position of the chunk's text in the
    /// text of the new chunk. `is_text` tells which columns have string cells.
    pub(crate) fn append(&mut self, chunk: &Chunk, rows: Range<usize>, text_start: u64, is_text: impl Fn(u16) -> bool) {
        let start = self.times.len();
        self.times.extend_from_slice(&chunk.times[rows.clone()]);
        for column in &chunk.columns {
            let cells = column.cells_in(rows.clone());
            // A column that has no value in these rows is not added.
            if !cells.is_empty() {
                let text_offset = if is_text(column.number) { text_start << 32 } else { 0 };
                self.column(column.number).extend(start, column, rows.clone(), cells, text_offset);
            }
        }
    }

    /// Appends rows of `stride` words each, the first of which is the time. `columns` gives for each column the word
    /// with its cell.
    pub(crate) fn extend_words(&mut self, words: &[u64], stride: usize, columns: impl Iterator<Item = (u16, usize)>) {
        let (start, rows) = (self.times.len(), words.chunks_exact(stride));
        self.times.extend(rows.clone().map(|row| row[0].cast_signed()));
        for (number, at) in columns {
            self.column(number).extend_full(start, rows.clone().map(|row| row[at]));
        }
    }

    /// Appends rows of several chunks with the same columns. `rows` gives the chunk and the row of each.
    pub(crate) fn push_merged(&mut self, chunks: &[&Chunk], rows: &[(u32, u32)]) {
        let start = self.times.len();
        self.times.extend(rows.iter().map(|(part, row)| chunks[*part as usize].times[*row as usize]));
        for at in 0..chunks[0].columns.len() {
            let columns: Vec<&Column> = chunks.iter().map(|chunk| &chunk.columns[at]).collect();
            let cells = rows.iter().map(|(part, row)| columns[*part as usize].cells[*row as usize]);
            self.column(columns[0].number).extend_full(start, cells);
        }
    }

    /// Finishes the chunk. `text` is the text that string cells point into.
    pub(crate) fn finish(mut self, text: Box<str>) -> Chunk {
        self.columns.sort_unstable_by_key(|column| column.number);
        let rows = self.times.len();
        let columns = self.columns.into_iter().map(|column| column.finish(rows)).collect();
        Chunk { times: self.times.into(), columns, text }
    }
}

/// True if a time in nanoseconds is inside `range`.
pub(crate) fn contains(range: TimeRange, time: i64) -> bool {
    range.start().nanos() <= time && time < range.end().nanos()
}

/// Counts the bits that are set before bit `row`, which may be the end of the mask.
fn ones_before(mask: &[u64], row: usize) -> usize {
    let whole: u32 = mask[..row / 64].iter().map(|word| word.count_ones()).sum();
    let rest = mask.get(row / 64).map_or(0, |word| (word & ((1 << (row % 64)) - 1)).count_ones());
    (whole + rest) as usize
}

/// Sets the bits of `rows`. The mask must be long enough.
fn set_bits(mask: &mut [u64], rows: Range<usize>) {
    let mut at = rows.start;
    while at < rows.end {
        let count = (64 - at % 64).min(rows.end - at);
        mask[at / 64] |= (u64::MAX >> (64 - count)) << (at % 64);
        at += count;
    }
}

/// Builds a column row by row.
#[derive(Debug, Default)]
struct ColumnBuilder {
    number: u16,
    /// Empty as long as all rows have a value.
    present: Vec<u64>,
    cells: Vec<u64>,
}

impl ColumnBuilder {
    /// Sets the cell of row `row`, which is never below that of an earlier call. The same row again overwrites its
    /// cell.
    fn set(&mut self, row: usize, cell: u64) {
        if self.present.is_empty() && row == self.cells.len() {
            self.cells.push(cell);
            return;
        }
        self.spread(row + 1);
        let (word, bit) = (row / 64, 1 << (row % 64));
        if self.present[word] & bit != 0
            && let Some(last) = self.cells.last_mut()
        {
            *last = cell;
        } else {
            self.present[word] |= bit;
            self.cells.push(cell);
        }
    }

    /// Appends the `cells` that `column` has in `rows`, as those of the rows from `start` on. All earlier rows are
    /// before `start`. `text_offset` is added to each cell.
    fn extend(&mut self, start: usize, column: &Column, rows: Range<usize>, cells: &[u64], text_offset: u64) {
        let is_dense = self.present.is_empty() && start == self.cells.len();
        if !is_dense || column.present.is_some() {
            self.spread(start + rows.len());
            match &column.present {
                None => set_bits(&mut self.present, start..start + rows.len()),
                Some(mask) => {
                    for (row, to) in rows.zip(start..) {
                        if mask[row / 64] >> (row % 64) & 1 == 1 {
                            self.present[to / 64] |= 1 << (to % 64);
                        }
                    }
                }
            }
        }
        match text_offset {
            0 => self.cells.extend_from_slice(cells),
            _ => self.cells.extend(cells.iter().map(|cell| cell + text_offset)),
        }
    }

    /// Appends one cell for each row from `start` on. All earlier rows are before `start`.
    fn extend_full(&mut self, start: usize, cells: impl ExactSizeIterator<Item = u64>) {
        if !self.present.is_empty() || start != self.cells.len() {
            self.spread(start + cells.len());
            set_bits(&mut self.present, start..start + cells.len());
        }
        self.cells.extend(cells);
    }

    /// Makes room in the bitmap for this many rows. Sets the bits of all earlier rows if there was no bitmap.
    fn spread(&mut self, rows: usize) {
        let is_first = self.present.is_empty();
        self.present.resize(rows.div_ceil(64).max(self.present.len()), 0);
        if is_first {
            set_bits(&mut self.present, 0..self.cells.len());
        }
    }

    fn finish(mut self, rows: usize) -> Column {
        let is_full = self.cells.len() == rows;
        if !is_full {
            self.spread(rows);
        }
        let present = (!is_full).then(|| self.present.into());
        Column { number: self.number, present, cells: self.cells.into() }
    }
}

#[cfg(test)]
mod tests;
