//! Rows of a frame's table in the layout of a tail, so that a run of them is appended in one copy.
//!
//! Only for tables in which every row has every column and no column is text: these are transposed column by column,
//! without looking at single values. Pure. Never holds more than one batch of the table.

use std::ops::Range;

use meridian_frame::{Column, Field, Table};

/// Words that are laid out at a time, about. They stay in the L1 cache until they are copied.
const BATCH_WORDS: usize = 2 << 10;

/// The rows of one table, laid out batch by batch.
pub(crate) struct TableRows<'t> {
    times: &'t [i64],
    columns: Vec<ColumnCells<'t>>,
    mask_words: usize,
    /// Rows of one batch.
    batch_rows: usize,
    words: Vec<u64>,
    /// The rows that are in `words`.
    held: Range<usize>,
}

/// The values of one column, one for each row.
#[derive(Clone, Copy)]
pub(crate) enum ColumnCells<'t> {
    F64(&'t [f64]),
    I64(&'t [i64]),
    U64(&'t [u64]),
    Bool(&'t [bool]),
}

impl<'t> ColumnCells<'t> {
    /// Returns the values of a field, or `None` if they are text or some of the `rows` rows have none.
    pub(crate) fn of(field: &'t Field, rows: usize) -> Option<Self> {
        if field.values.points() != rows {
            return None;
        }
        Some(match &field.values {
            Column::F64(values) => Self::F64(values.present()),
            Column::I64(values) => Self::I64(values.present()),
            Column::U64(values) => Self::U64(values.present()),
            Column::Bool(values) => Self::Bool(values.present()),
            Column::Str(_) => return None,
        })
    }

    /// Returns the cell of a row.
    #[inline]
    pub(crate) fn get(&self, row: usize) -> u64 {
        match self {
            Self::F64(values) => values[row].to_bits(),
            Self::I64(values) => values[row].cast_unsigned(),
            Self::U64(values) => values[row],
            Self::Bool(values) => values[row].into(),
        }
    }

    /// Writes the cells of `rows` to every `stride`th word of `out`, beginning at word `start`.
    fn put(&self, rows: Range<usize>, out: &mut [u64], stride: usize, start: usize) {
        fn spread<T: Copy>(values: &[T], out: &mut [u64], stride: usize, start: usize, cell: impl Fn(T) -> u64) {
            out.chunks_exact_mut(stride).zip(values).for_each(|(row, value)| row[start] = cell(*value));
        }
        match self {
            Self::F64(values) => spread(&values[rows], out, stride, start, f64::to_bits),
            Self::I64(values) => spread(&values[rows], out, stride, start, i64::cast_unsigned),
            Self::U64(values) => spread(&values[rows], out, stride, start, |value| value),
            Self::Bool(values) => spread(&values[rows], out, stride, start, u64::from),
        }
    }
}

impl<'t> TableRows<'t> {
    /// Prepares the rows of `table`. `columns` are its fields by column number, and each row gets a column mask of
    /// `mask_words` words. Returns `None` if a value is absent or text.
    pub(crate) fn of(table: &'t Table, columns: &[(u16, &'t Field)], mask_words: u8) -> Option<Self> {
        let cells: Vec<ColumnCells<'t>> =
            columns.iter().map(|(_, field)| ColumnCells::of(field, table.rows())).collect::<Option<_>>()?;
        let mask_words = usize::from(mask_words);
        let stride = 1 + mask_words + cells.len();
        let batch_rows = (BATCH_WORDS / stride).clamp(1, table.rows());
        let mut words = vec![0; batch_rows * stride];
        // Each batch overwrites times and cells. The masks stay.
        for row in words.chunks_exact_mut(stride) {
            for (number, _) in columns {
                row[1 + usize::from(number / 64)] |= 1 << (number % 64);
            }
        }
        Some(Self { times: table.times(), columns: cells, mask_words, batch_rows, words, held: 0..0 })
    }

    /// Returns the number of words in a row.
    pub(crate) fn stride(&self) -> usize {
        1 + self.mask_words + self.columns.len()
    }

    /// Returns the number of rows that [`TableRows::words`] gives at most.
    pub(crate) fn batch_rows(&self) -> usize {
        self.batch_rows
    }

    /// Returns the words of some rows, at most [`TableRows::batch_rows`]. Cheap if rows are asked for in order.
    pub(crate) fn words(&mut self, rows: Range<usize>) -> &[u64] {
        if rows.start < self.held.start || rows.end > self.held.end {
            self.held = rows.start..self.times.len().min(rows.start + self.batch_rows);
            self.lay_out();
        }
        let (first, stride) = (rows.start - self.held.start, self.stride());
        &self.words[first * stride..][..rows.len() * stride]
    }

    fn lay_out(&mut self) {
        let (held, stride, cells_at) = (self.held.clone(), self.stride(), 1 + self.mask_words);
        let rows = self.words.chunks_exact_mut(stride).zip(&self.times[held.clone()]);
        rows.for_each(|(row, time)| row[0] = time.cast_unsigned());
        for (column, start) in self.columns.iter().zip(cells_at..) {
            column.put(held.clone(), &mut self.words, stride, start);
        }
    }
}
