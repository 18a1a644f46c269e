//! The samples of a series that gets one at a time, at times of its own. Each is compressed as it arrives, by what it
//! has in common with the one before.
//!
//! A stream has its last sample whole, and a record for each step back from there. So it is read backwards, and a query
//! of recent times stops early unless samples came late.

use std::cmp::Reverse;
use std::ops::ControlFlow;

use meridian_types::{FieldType, TimeRange};

use crate::block::BlockWriter;
use crate::chunk::{Chunk, Column};
use crate::memtable::records::{SampleStep, Segment, SegmentBuffer};
use crate::read::parts::Extent;

const UNSORTED_ROWS_MAX: u32 = 1_024;

/// Memory of a stream, as the allocator rounds it.
pub(crate) const STREAM_BYTES: u64 = 96;

const _: () = assert!(size_of::<SampleStream>() + size_of::<usize>() <= STREAM_BYTES as usize, "with its count");

/// The column that has the samples of a series.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SampleColumn {
    pub(crate) number: u16,
    pub(crate) field_type: FieldType,
}

/// Samples of one column of numbers, in log order.
#[derive(Clone, Debug)]
pub(crate) struct SampleStream {
    last: Position,
    time_min: i64,
    time_max: i64,
    rows: u32,
    column: SampleColumn,
    /// True if some sample is not later than all before it.
    is_unsorted: bool,
    /// The last records.
    open: Segment,
}

/// One sample, and its distance from the one before. All arithmetic on these wraps.
#[derive(Clone, Copy, Debug)]
struct Position {
    time: i64,
    interval: i64,
    cell: u64,
}

impl SampleStream {
    /// Makes a stream of one sample.
    pub(crate) fn new(column: SampleColumn, time: i64, cell: u64) -> Self {
        let last = Position { time, interval: 0, cell };
        Self { last, time_min: time, time_max: time, rows: 1, column, is_unsorted: false, open: Segment::EMPTY }
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows as usize
    }

    pub(crate) fn field_type(&self) -> FieldType {
        self.column.field_type
    }

    pub(crate) fn extent(&self) -> Extent {
        Extent { first: self.time_min, last: self.time_max, rows: self.rows.into() }
    }

    /// True if a few more samples of this column may follow. Each read of an unsorted stream sorts all of it, so that
    /// must stay short.
    #[inline]
    pub(crate) fn has_room_for(&self, column: SampleColumn) -> bool {
        self.column == column && self.rows < if self.is_unsorted { UNSORTED_ROWS_MAX } else { u32::MAX / 2 }
    }

    /// Appends a sample. `segments` must have room.
    #[inline]
    pub(crate) fn push(&mut self, segments: &mut SegmentBuffer, time: i64, cell: u64) {
        self.is_unsorted |= time <= self.time_max;
        (self.time_min, self.time_max) = (self.time_min.min(time), self.time_max.max(time));
        let interval = time.wrapping_sub(self.last.time);
        // No read needs the interval before the first sample.
        let change = if self.rows == 1 { 0 } else { interval.wrapping_sub(self.last.interval) };
        let xor = cell ^ self.last.cell;
        self.last = Position { time, interval, cell };
        self.rows += 1;
        self.open.push(segments, SampleStep { change, xor });
    }

    /// Hands time and cell of each sample to `take`, the last in the log first, until it breaks.
    #[inline]
    fn walk_back(
        &self,
        segments: &SegmentBuffer,
        mut take: impl FnMut(i64, u64) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut at = self.last;
        take(at.time, at.cell)?;
        self.open.walk_back(segments, |step| {
            at.cell ^= step.xor;
            at.time = at.time.wrapping_sub(at.interval);
            at.interval = at.interval.wrapping_sub(step.change);
            take(at.time, at.cell)
        })
    }

    /// Appends the samples to `words` in the layout of a tail with masks of one word, if there are only a few, in
    /// order of time, and such a mask has their column. Returns true if so.
    pub(crate) fn copy_if_small(&self, segments: &SegmentBuffer, words: &mut Vec<u64>) -> bool {
        let is_small = BlockWriter::is_small(self.rows(), 0) && !self.is_unsorted;
        let mask = 1_u64.checked_shl(self.column.number.into()).filter(|_| is_small);
        let (Some(mask), start) = (mask, words.len()) else { return false };
        let _ = self.walk_back(segments, |time, cell| {
            words.extend([cell, mask, time.cast_unsigned()]);
            ControlFlow::Continue(())
        });
        words[start..].reverse();
        true
    }

    /// Returns the samples inside `range`, in chunks of at most `rows_max` rows, the oldest first. Of those
    /// with the same time, the last in the log wins.
    pub(crate) fn chunks(&self, segments: &SegmentBuffer, range: TimeRange, rows_max: usize) -> Vec<Chunk> {
        let (start, end) = (range.start().nanos(), range.end().nanos());
        let expected = self.rows().min(self.extent().rows_inside(range) as usize + 8);
        let mut samples = Vec::with_capacity(expected);
        let _ = self.walk_back(segments, |time, cell| {
            if (start..end).contains(&time) {
                samples.push((time, cell));
            } else if time < start && !self.is_unsorted {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        if self.is_unsorted {
            samples.sort_by_key(|(time, _)| Reverse(*time)); // stable: the last in the log stays first
            samples.dedup_by_key(|(time, _)| *time);
        }
        let chunk = |samples: &[(i64, u64)]| {
            let column = Column::new(self.column.number, None, samples.iter().rev().map(|(_, cell)| *cell).collect());
            Chunk::from_parts(samples.iter().rev().map(|(time, _)| *time).collect(), [column].into(), Box::default())
        };
        samples.rchunks(rows_max).map(chunk).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use meridian_types::Timestamp;
    use proptest::prelude::*;

    use super::*;
    use crate::memtable::records::{NANOS_PER_MILLI, SHORT_CHANGES};

    const COLUMN: SampleColumn = SampleColumn { number: 3, field_type: FieldType::U64 };

    fn read(stream: &SampleStream, segments: &SegmentBuffer, range: TimeRange) -> Vec<(i64, u64)> {
        let chunks = stream.chunks(segments, range, 50);
        assert!(chunks.iter().rev().skip(1).all(|chunk| chunk.times().len() == 50), "only the last may be short");
        chunks.iter().flat_map(|chunk| chunk.times().iter().copied().zip(chunk.columns()[0].cells().to_vec())).collect()
    }

    /// A change of the interval and of the cell, and the number of samples that follow it.
    fn change() -> impl Strategy<Value = (i64, u64, usize)> {
        let edges = [127, 128, SHORT_CHANGES.end - 1, SHORT_CHANGES.end, SHORT_CHANGES.end + 1];
        let edges = prop::sample::select([edges, edges.map(|millis| millis * NANOS_PER_MILLI)].concat());
        let late =
            prop_oneof![4 => Just(0), 2 => (0..200_i64).prop_map(|ms| ms * 1_000_000), 1 => 0..9_i64, 1 => edges];
        let xor = (any::<u64>(), 0..64, 0..64).prop_map(|(bits, down, up)| bits >> down << up);
        (late, prop_oneof![Just(0), xor], prop_oneof![20 => 1..4_usize, 1 => 250..520_usize])
    }

    #[test]
    fn the_longest_interval_wraps() {
        let (mut segments, last) = (SegmentBuffer::default(), TimeRange::ALL.end().nanos() - 1);
        let samples = [(Timestamp::MIN.nanos(), 0), (Timestamp::MIN.nanos() + 1, u64::MAX), (last, 1 << 63)];
        let mut stream = SampleStream::new(COLUMN, samples[0].0, samples[0].1);
        samples[1..].iter().for_each(|(time, cell)| stream.push(&mut segments, *time, *cell));
        assert_eq!(read(&stream, &segments, TimeRange::ALL), samples);
    }

    #[test]
    fn a_constant_series_takes_no_segment() {
        let (mut segments, mut stream) = (SegmentBuffer::default(), SampleStream::new(COLUMN, 0, 7));
        (1..3_000).for_each(|scrape| stream.push(&mut segments, scrape * 15_000_000_000, 7));
        assert_eq!(segments.bytes(), 0);
    }

    proptest! {
        #[test]
        fn each_stream_gives_its_samples_and_a_clone_keeps_what_it_saw(
            changes in prop::collection::vec((0..3_usize, change()), 0..60),
            (from, len) in (0..600_usize, 1..600_usize),
        ) {
            let mut segments = SegmentBuffer::default();
            let mut streams = vec![(SampleStream::new(COLUMN, 0, 0), BTreeMap::from([(0, 0)])); 3];
            let mut seen = Vec::new();
            for (series, (late, xor, count)) in changes {
                let (stream, model) = &mut streams[series];
                let cell = stream.last.cell ^ xor;
                // The first series goes back in time.
                let late = if series == 0 && xor % 2 == 1 { -late - 1_000 } else { late };
                for late in [late].into_iter().chain([0].repeat(count - 1)) {
                    let time = stream.last.time + 1_000 + late;
                    stream.push(&mut segments, time, cell);
                    model.insert(time, cell);
                }
                seen.push((stream.clone(), segments.clone(), Vec::from_iter(model.clone())));
            }
            for (stream, segments, model) in seen {
                prop_assert_eq!(&read(&stream, &segments, TimeRange::ALL), &model);
                prop_assert_eq!((stream.extent().first, stream.extent().last), (model[0].0, model[model.len() - 1].0));
                let some = &model[from % model.len()..model.len().min(from % model.len() + len)];
                let [start, end] = [some[0].0, some[some.len() - 1].0 + 1].map(|time| Timestamp::new(time).unwrap());
                prop_assert_eq!(read(&stream, &segments, TimeRange::new(start, end).unwrap()), some);
            }
        }
    }
}
