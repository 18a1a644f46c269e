//! The samples of a series that shares its times with others, as those of one scrape do. It keeps only its cells, and
//! while they are all the same, it has no memory of its own.

use std::ops::{ControlFlow, Range};

use meridian_types::TimeRange;
use triomphe::Arc;

use crate::block::BlockWriter;
use crate::chunk::{Chunk, Column};
use crate::memtable::SharedBuffers;
use crate::memtable::records::{SampleStep, Segment, SegmentBuffer};
use crate::memtable::sample_stream::SampleStream;
use crate::memtable::time_lists::{SharedTimes, TimeLists};
use crate::read::parts::Extent;
use crate::size::Size;

/// Memory of [`ChangingCells`], with its reference count.
const CHANGING_BYTES: u64 = (size_of::<ChangingCells>() + size_of::<usize>()) as u64;

const _: () = assert!(CHANGING_BYTES == 48, "it fills one of the allocator's sizes");

/// Samples of one column of numbers, in order of time.
#[derive(Clone, Debug)]
pub(crate) enum ScrapedSamples {
    Constant { times: SharedTimes, cell: u64 },
    Changing { times: SharedTimes, cells: Arc<ChangingCells> },
}

/// The last cell of a series, and a record for each step back from there.
#[derive(Clone, Debug)]
pub(crate) struct ChangingCells {
    last: u64,
    open: Segment,
}

impl ChangingCells {
    #[inline]
    fn push(&mut self, segments: &mut SegmentBuffer, cell: u64) {
        let xor = cell ^ std::mem::replace(&mut self.last, cell);
        self.open.push(segments, SampleStep { change: 0, xor });
    }
}

impl ScrapedSamples {
    #[inline]
    pub(crate) fn times(&self) -> SharedTimes {
        match self {
            Self::Constant { times, .. } | Self::Changing { times, .. } => *times,
        }
    }

    #[inline]
    pub(crate) fn size(&self) -> Size {
        let bytes = if matches!(self, Self::Changing { .. }) { CHANGING_BYTES } else { 0 };
        Size { points: self.times().len() as u64, bytes }
    }

    pub(crate) fn extent(&self, lists: &TimeLists) -> Extent {
        let times = lists.times(self.times());
        Extent { first: times[0], last: times[times.len() - 1], rows: times.len() as u64 }
    }

    /// Appends a sample. `longer` are the times of the series with that of the sample.
    #[inline]
    pub(crate) fn push(&mut self, segments: &mut SegmentBuffer, longer: SharedTimes, new: u64) {
        debug_assert_eq!(longer.len(), self.times().len() + 1);
        match self {
            Self::Constant { times, cell } if *cell == new => *times = longer,
            Self::Constant { times, cell } => {
                let mut cells = ChangingCells { last: *cell, open: Segment::EMPTY };
                (1..times.len()).for_each(|_| cells.push(segments, *cell));
                cells.push(segments, new);
                *self = Self::Changing { times: longer, cells: Arc::new(cells) };
            }
            Self::Changing { times, cells } => {
                Arc::make_mut(cells).push(segments, new);
                *times = longer;
            }
        }
    }

    /// Returns the cells of some rows.
    fn cells(&self, segments: &SegmentBuffer, rows: Range<usize>) -> Box<[u64]> {
        let (times, changing) = match self {
            Self::Constant { cell, .. } => return vec![*cell; rows.len()].into(),
            Self::Changing { times, cells } => (times, cells),
        };
        let (mut row, mut cell) = (times.len() - 1, changing.last);
        let mut cells = vec![cell; rows.len()];
        let _ = changing.open.walk_back(segments, |step| {
            if row == rows.start {
                return ControlFlow::Break(());
            }
            row -= 1;
            cell ^= step.xor;
            if let Some(place) = cells.get_mut(row - rows.start) {
                *place = cell;
            }
            ControlFlow::Continue(())
        });
        cells.into()
    }

    /// Returns the same samples as a stream with times of its own.
    pub(crate) fn to_stream(&self, buffers: &mut SharedBuffers) -> SampleStream {
        let times = buffers.times.times(self.times());
        let cells = self.cells(&buffers.segments, 0..times.len());
        let mut stream = SampleStream::new(buffers.times.column(self.times()), times[0], cells[0]);
        for (time, cell) in times.iter().zip(&cells).skip(1) {
            stream.push(&mut buffers.segments, *time, *cell);
        }
        stream
    }

    /// Does what [`SampleStream::copy_if_small`] says.
    pub(crate) fn copy_if_small(&self, buffers: &SharedBuffers, words: &mut Vec<u64>) -> bool {
        let times = buffers.times.times(self.times());
        let mask = 1_u64.checked_shl(buffers.times.column(self.times()).number.into());
        let Some(mask) = mask.filter(|_| BlockWriter::is_small(times.len(), 0)) else { return false };
        let cells = self.cells(&buffers.segments, 0..times.len());
        words.extend(times.iter().zip(&cells).flat_map(|(time, cell)| [time.cast_unsigned(), mask, *cell]));
        true
    }

    /// Returns the samples inside `range`, in chunks of at most `rows_max` rows, the oldest first.
    pub(crate) fn chunks(&self, buffers: &SharedBuffers, range: TimeRange, rows_max: usize) -> Vec<Chunk> {
        let (times, column) = (buffers.times.times(self.times()), buffers.times.column(self.times()));
        let [start, end] = [range.start(), range.end()].map(|edge| times.partition_point(|time| *time < edge.nanos()));
        let chunk = |first: usize| {
            let rows = first..end.min(first + rows_max);
            let column = Column::new(column.number, None, self.cells(&buffers.segments, rows.clone()));
            Chunk::from_parts(times[rows].into(), [column].into(), Box::default())
        };
        (start..end).step_by(rows_max).map(chunk).collect()
    }
}
