//! Appends the rows of a frame's table that has one number in each row to the samples of their series. A series shares
//! its times for as long as it can, and then gets a stream of its own.

use meridian_frame::{Field, Run, Table};
use meridian_types::FieldType;
use triomphe::Arc;

use crate::memtable::row_buffer::RowList;
use crate::memtable::sample_stream::{SampleColumn, SampleStream};
use crate::memtable::scraped_samples::ScrapedSamples;
use crate::memtable::time_lists::{TimeListIndex, TimeListWriter};
use crate::memtable::{BUFFERED_SAMPLES_MAX, MemtableRows, SharedBuffers};
use crate::rows::ColumnCells;

/// Longer runs are copied to a tail and encoded together, which is faster than a stream, also to read.
const RUN_ROWS_MAX: usize = 16;
/// Runs in a row that must have the same times to begin a list of times.
const COMMON_RUNS: usize = if cfg!(test) { 2 } else { 4 };

/// The rows of a table with one column of numbers.
#[derive(Clone, Copy)]
pub(crate) struct TableSamples<'t> {
    column: SampleColumn,
    times: &'t [i64],
    cells: ColumnCells<'t>,
}

/// The memory of a database to which samples go.
pub(crate) struct SampleStore<'a> {
    pub(crate) buffers: &'a mut SharedBuffers,
    pub(crate) time_index: &'a mut TimeListIndex,
}

impl<'t> TableSamples<'t> {
    /// Returns the values of a field that goes to this column, or `None` if they are text or some rows have none.
    pub(crate) fn of(table: &'t Table, column: u16, field: &'t Field) -> Option<Self> {
        let cells = ColumnCells::of(field, table.rows())?;
        let column = SampleColumn { number: column, field_type: field.field_type() };
        Some(Self { column, times: table.times(), cells })
    }

    /// True if the values need no conversion. `types` are the column types of their measurement.
    pub(crate) fn has_stored_type(&self, types: &[FieldType]) -> bool {
        types[usize::from(self.column.number)] == self.column.field_type
    }

    /// Appends the rows of a run, if their series keeps samples of this column, or has enough to begin. Returns true if
    /// so.
    #[inline]
    pub(crate) fn append(&self, rows: &mut MemtableRows, store: &mut SampleStore<'_>, run: &Run) -> bool {
        let continues = match rows {
            _ if run.rows.len() > RUN_ROWS_MAX => false,
            MemtableRows::Scraped(samples) => store.buffers.times.column(samples.times()) == self.column,
            MemtableRows::Stream(stream) => stream.has_room_for(self.column),
            _ => return self.begin(rows, store, run),
        };
        if continues {
            run.rows.clone().for_each(|row| store.push(rows, self.times[row], self.cells.get(row), false));
        }
        continues
    }

    fn begin(&self, rows: &mut MemtableRows, store: &mut SampleStore<'_>, run: &Run) -> bool {
        let list = match *rows {
            MemtableRows::Absent { were_many, .. } if were_many || run.rows.len() > BUFFERED_SAMPLES_MAX => {
                RowList::default()
            }
            MemtableRows::Buffered(list) if list.rows() + run.rows.len() > BUFFERED_SAMPLES_MAX => list,
            _ => return false,
        };
        let mut earlier = [(0, 0); BUFFERED_SAMPLES_MAX];
        let Some(earlier) = earlier.get_mut(..list.rows()) else { return false };
        for (sample, (mask, time, cells)) in earlier.iter_mut().rev().zip(store.buffers.rows.rows(list)) {
            if Some(mask) != 1_u32.checked_shl(self.column.number.into()) {
                return false;
            }
            *sample = (time, cells[0]);
        }
        let mut all = earlier.iter().copied().chain(run.rows.clone().map(|row| (self.times[row], self.cells.get(row))));
        let (time, cell) = all.next().expect("a run has a row");
        let is_common = self.has_common_times(run);
        *rows = match store.time_lists().begin(self.column, time, is_common) {
            Some(times) => MemtableRows::Scraped(ScrapedSamples::Constant { times, cell }),
            None => MemtableRows::Stream(Arc::new(SampleStream::new(self.column, time, cell))),
        };
        all.for_each(|(time, cell)| store.push(rows, time, cell, is_common));
        true
    }

    /// True if the rows behind a run repeat its times.
    fn has_common_times(&self, run: &Run) -> bool {
        let own = &self.times[run.rows.clone()];
        let alike = self.times[run.rows.start..].chunks(own.len()).take(COMMON_RUNS).filter(|times| *times == own);
        alike.count() == COMMON_RUNS
    }
}

impl SampleStore<'_> {
    #[inline]
    fn time_lists(&mut self) -> TimeListWriter<'_> {
        TimeListWriter { lists: &mut self.buffers.times, index: self.time_index }
    }

    /// Appends a sample to a series that has some. `is_common` is explained at [`TimeListWriter`].
    #[inline]
    fn push(&mut self, rows: &mut MemtableRows, time: i64, cell: u64, is_common: bool) {
        if let MemtableRows::Scraped(samples) = rows {
            if let Some(times) = self.time_lists().extend(samples.times(), time, is_common) {
                return samples.push(&mut self.buffers.segments, times, cell);
            }
            let stream = samples.to_stream(self.buffers);
            self.time_lists().leave(samples.times());
            *rows = MemtableRows::Stream(Arc::new(stream));
        }
        let MemtableRows::Stream(stream) = rows else { unreachable!("samples are scraped, or in a stream") };
        Arc::make_mut(stream).push(&mut self.buffers.segments, time, cell);
    }
}
