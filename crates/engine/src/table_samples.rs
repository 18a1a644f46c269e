//! Appends the rows of a frame's table that has one number in each row to the streams of their series.

use meridian_frame::{Field, Run, Table};
use meridian_types::FieldType;
use triomphe::Arc;

use crate::memtable::row_buffer::RowList;
use crate::memtable::sample_stream::{SampleStream, SegmentBuffer};
use crate::memtable::{BUFFERED_SAMPLES_MAX, MemtableRows, SharedBuffers};
use crate::rows::ColumnCells;

/// Longer runs are copied to a tail and encoded together, which is faster than a stream, also to read.
const RUN_ROWS_MAX: usize = 16;

/// The rows of a table with one column of numbers.
#[derive(Clone, Copy)]
pub(crate) struct TableSamples<'t> {
    column: u16,
    field_type: FieldType,
    times: &'t [i64],
    cells: ColumnCells<'t>,
}

impl<'t> TableSamples<'t> {
    /// Returns the values of a field that goes to this column, or `None` if they are text or some rows have none.
    pub(crate) fn of(table: &'t Table, column: u16, field: &'t Field) -> Option<Self> {
        let cells = ColumnCells::of(field, table.rows())?;
        Some(Self { column, field_type: field.field_type(), times: table.times(), cells })
    }

    /// True if the values need no conversion. `types` are the column types of their measurement.
    pub(crate) fn has_stored_type(&self, types: &[FieldType]) -> bool {
        types[usize::from(self.column)] == self.field_type
    }

    /// Appends the rows of a run, if their series has a stream that can hold them. Returns true if so.
    #[inline]
    pub(crate) fn continue_stream(&self, rows: &mut MemtableRows, segments: &mut SegmentBuffer, run: &Run) -> bool {
        let MemtableRows::Stream(stream) = rows else { return false };
        let continues = stream.has_room_for(self.column) && run.rows.len() <= RUN_ROWS_MAX;
        if continues {
            let stream = Arc::make_mut(stream);
            run.rows.clone().for_each(|row| stream.push(segments, self.times[row], self.cells.get(row)));
        }
        continues
    }

    /// Gives a series a stream that ends with the rows of a run, if it has or will have enough. Returns true if so.
    pub(crate) fn begin_stream(&self, rows: &mut MemtableRows, buffers: &mut SharedBuffers, run: &Run) -> bool {
        let list = match *rows {
            MemtableRows::Absent { were_many, .. } if were_many || run.rows.len() > BUFFERED_SAMPLES_MAX => {
                RowList::default()
            }
            MemtableRows::Buffered(list) if list.rows() + run.rows.len() > BUFFERED_SAMPLES_MAX => list,
            _ => return false,
        };
        let mut earlier = [(0, 0); BUFFERED_SAMPLES_MAX];
        let Some(earlier) = earlier.get_mut(..list.rows()).filter(|_| run.rows.len() <= RUN_ROWS_MAX) else {
            return false;
        };
        for (sample, (mask, time, cells)) in earlier.iter_mut().rev().zip(buffers.rows.rows(list)) {
            if Some(mask) != 1_u32.checked_shl(self.column.into()) {
                return false;
            }
            *sample = (time, cells[0]);
        }
        let mut all = earlier.iter().copied().chain(run.rows.clone().map(|row| (self.times[row], self.cells.get(row))));
        let (time, cell) = all.next().expect("a run has a row");
        let mut stream = SampleStream::new((self.column, self.field_type), time, cell);
        all.for_each(|(time, cell)| stream.push(&mut buffers.segments, time, cell));
        *rows = MemtableRows::Stream(Arc::new(stream));
        true
    }
}
