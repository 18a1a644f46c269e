//! The samples of a series that gets one at a time, as a scraped one does. Each is compressed as it arrives, by what it
//! has in common with the one before. A write touches only the stream itself, and now and then the end of a buffer that
//! all streams of the database share.
//!
//! A stream has its last sample whole, and a *record* for each step back from there. So it is read backwards, and a
//! query of recent times stops early unless samples came late. Layout of a record, which is read from its end:
//!
//! ```text
//! change of the interval: 0, 1, 4 or 8 bytes | XOR of the cells: 0 to 8 bytes | header
//! number of samples with the same cell and interval: 1 byte | REPEAT
//! ```
//!
//! From its highest bit, a header has the [`IntervalChange`] (2 bits), the number of zero bytes below the XOR (3), and
//! the length of the XOR less one (3).

use std::cmp::Reverse;
use std::ops::{ControlFlow, Range};

use meridian_frame::cpu::prefetch;
use meridian_types::{FieldType, TimeRange};
use triomphe::Arc;

use crate::block::BlockWriter;
use crate::chunk::{Chunk, Column};
use crate::read::parts::Extent;

/// Bytes of records that a stream holds itself, and that a segment has.
const SEGMENT_BYTES: usize = 35;
/// Segments of a page. A write copies the last page if a view holds it.
const PAGE_SEGMENTS: usize = if cfg!(test) { 8 } else { 512 };
/// The position before the first segment of a stream.
const NO_SEGMENT: u32 = u32::MAX;
/// The lower six bits of a header if the cell has not changed. No XOR has 7 zero bytes and 8 others.
const SAME_CELL: u8 = 0b111_111;
/// The header of a record that counts samples in which nothing changes.
const REPEAT: u8 = SAME_CELL;
const UNSORTED_ROWS_MAX: u32 = 1_024;
const NANOS_PER_MILLI: i64 = 1_000_000;
/// The numbers that fit into [`IntervalChange::Short`]: a second of nanoseconds, or twelve days of milliseconds.
const SHORT_CHANGES: Range<i64> = -(1 << 30)..1 << 30;

/// Memory of a stream, with its reference count.
pub(crate) const STREAM_BYTES: u64 = (size_of::<SampleStream>() + size_of::<usize>()) as u64;

const _: () = assert!(STREAM_BYTES == 96, "it fills one of the allocator's sizes");

/// Samples of one column of numbers, in log order.
#[derive(Clone, Debug)]
pub(crate) struct SampleStream {
    last: Position,
    time_min: i64,
    time_max: i64,
    rows: u32,
    column: u16,
    field_type: FieldType,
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

/// Whole records of one stream, in log order.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed)] // without padding
struct Segment {
    /// Position of the stream's segment before this one.
    before: u32,
    len: u8,
    bytes: [u8; SEGMENT_BYTES],
}

/// The form in which a record has the difference of two intervals.
#[derive(Clone, Copy)]
enum IntervalChange {
    None,
    /// A byte of milliseconds, the unit of Prometheus.
    Millis,
    /// Four bytes. The lowest bit tells milliseconds (1) from nanoseconds.
    Short,
    Long,
}

/// The full segments of all streams of a database. A clone shares the pages, and does not see later segments.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentBuffer {
    full: Arc<Vec<Arc<Vec<Segment>>>>,
    open: Arc<Vec<Segment>>,
}

impl SampleStream {
    /// Makes a stream of one sample.
    pub(crate) fn new((column, field_type): (u16, FieldType), time: i64, cell: u64) -> Self {
        let open = Segment { before: NO_SEGMENT, len: 0, bytes: [0; SEGMENT_BYTES] };
        let last = Position { time, interval: 0, cell };
        Self { last, time_min: time, time_max: time, rows: 1, column, field_type, is_unsorted: false, open }
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows as usize
    }

    pub(crate) fn field_type(&self) -> FieldType {
        self.field_type
    }

    pub(crate) fn extent(&self) -> Extent {
        Extent { first: self.time_min, last: self.time_max, rows: self.rows.into() }
    }

    /// True if a few more samples of this column may follow. Each read of an unsorted stream sorts all of it, so that
    /// must stay short.
    #[inline]
    pub(crate) fn has_room_for(&self, column: u16) -> bool {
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
        if (change, xor) != (0, 0) {
            self.push_change(segments, change, xor);
        } else if let [.., count @ 0..=254, REPEAT] = &mut self.open.bytes[..self.open.len.into()] {
            *count += 1;
        } else {
            self.room(segments, 2).copy_from_slice(&[1, REPEAT]);
        }
    }

    fn push_change(&mut self, segments: &mut SegmentBuffer, change: i64, xor: u64) {
        let (form, change) = IntervalChange::of(change);
        let zeros = (xor.trailing_zeros() / 8).min(7);
        let xor = xor >> (8 * zeros);
        let (change_len, xor_len) = (form.len(), 8 - xor.leading_zeros() as usize / 8);
        // Whole words are written, and each part overwrites the unused bytes of the one before.
        let mut record = [0; 17];
        record[..8].copy_from_slice(&change.to_le_bytes());
        record[change_len..][..8].copy_from_slice(&xor.to_le_bytes());
        let len = change_len + xor_len + 1;
        record[len - 1] = (form as u8) << 6 | (zeros as u8) << 3 | (xor_len as u8).wrapping_sub(1) & 7;
        self.room(segments, len).copy_from_slice(&record[..len]);
    }

    /// Returns the place for a record of `len` bytes.
    #[inline]
    fn room(&mut self, segments: &mut SegmentBuffer, len: usize) -> &mut [u8] {
        if usize::from(self.open.len) + len > SEGMENT_BYTES {
            self.open.before = segments.push(self.open);
            self.open.len = 0;
        }
        let start = usize::from(self.open.len);
        self.open.len += len as u8; // at most SEGMENT_BYTES
        &mut self.open.bytes[start..start + len]
    }

    /// Hands time and cell of each sample to `take`, the last in the log first, until it breaks.
    #[inline]
    fn walk_back(
        &self,
        segments: &SegmentBuffer,
        mut take: impl FnMut(i64, u64) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let (mut at, mut segment) = (self.last, Some(&self.open));
        take(at.time, at.cell)?;
        while let Some(&Segment { before, len, bytes }) = segment {
            segment = segments.get(before);
            segment.inspect(|next| prefetch(std::ptr::from_ref(*next)));
            // With this padding, each part of a record can be read as a whole word.
            let mut padded = [0; SEGMENT_BYTES + 8];
            padded[..SEGMENT_BYTES].copy_from_slice(&bytes);
            let word = |start: usize| u64::from_le_bytes(padded[start..start + 8].try_into().expect("eight bytes"));
            let mut end = usize::from(len);
            while end > 0 {
                let header = padded[end - 1];
                if header == REPEAT {
                    end -= 2;
                    for _ in 0..padded[end] {
                        at.time = at.time.wrapping_sub(at.interval);
                        take(at.time, at.cell)?;
                    }
                    continue;
                }
                end -= 1;
                if header & SAME_CELL != SAME_CELL {
                    let (zeros, xor_len) = (header >> 3 & 7, (header & 7) + 1);
                    end -= usize::from(xor_len);
                    at.cell ^= (word(end) & u64::MAX >> (64 - 8 * xor_len)) << (8 * zeros);
                }
                let form = IntervalChange::ALL[usize::from(header >> 6)];
                end -= form.len();
                at.time = at.time.wrapping_sub(at.interval);
                at.interval = at.interval.wrapping_sub(form.nanos(word(end)));
                take(at.time, at.cell)?;
            }
        }
        ControlFlow::Continue(())
    }

    /// Appends the samples to `words` in the layout of a tail with masks of one word, if there are only a few, in
    /// order of time, and such a mask has their column. Returns true if so.
    pub(crate) fn copy_if_small(&self, segments: &SegmentBuffer, words: &mut Vec<u64>) -> bool {
        let is_small = BlockWriter::is_small(self.rows(), 0) && !self.is_unsorted;
        let mask = 1_u64.checked_shl(self.column.into()).filter(|_| is_small);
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
            let column = Column::new(self.column, None, samples.iter().rev().map(|(_, cell)| *cell).collect());
            Chunk::from_parts(samples.iter().rev().map(|(time, _)| *time).collect(), [column].into(), Box::default())
        };
        samples.rchunks(rows_max).map(chunk).collect()
    }
}

impl IntervalChange {
    const ALL: [Self; 4] = [Self::None, Self::Millis, Self::Short, Self::Long];

    /// Returns the shortest form for a change, and the number to store.
    #[inline]
    fn of(nanos: i64) -> (Self, i64) {
        let millis = nanos / NANOS_PER_MILLI;
        let is_millis = millis * NANOS_PER_MILLI == nanos;
        match nanos {
            0 => (Self::None, 0),
            _ if is_millis && i8::try_from(millis).is_ok() => (Self::Millis, millis),
            _ if is_millis && SHORT_CHANGES.contains(&millis) => (Self::Short, millis << 1 | 1),
            _ if SHORT_CHANGES.contains(&nanos) => (Self::Short, nanos << 1),
            _ => (Self::Long, nanos),
        }
    }

    #[inline]
    fn len(self) -> usize {
        [0, 1, 4, 8][self as usize]
    }

    /// Returns the change whose bytes are the lowest of `word`.
    #[inline]
    fn nanos(self, word: u64) -> i64 {
        match self {
            Self::None => 0,
            Self::Millis => i64::from(word as i8) * NANOS_PER_MILLI,
            Self::Short => i64::from(word as i32 >> 1) * if word & 1 == 1 { NANOS_PER_MILLI } else { 1 },
            Self::Long => word.cast_signed(),
        }
    }
}

impl SegmentBuffer {
    /// True if the samples of any frame fit.
    pub(crate) fn has_room(&self) -> bool {
        self.full.len() < NO_SEGMENT as usize / PAGE_SEGMENTS / 2
    }

    /// Returns the bytes of its memory.
    pub(crate) fn bytes(&self) -> u64 {
        ((self.full.len() * PAGE_SEGMENTS + self.open.capacity()) * size_of::<Segment>()) as u64
    }

    /// Appends a segment, and returns its position.
    fn push(&mut self, segment: Segment) -> u32 {
        if self.open.len() == PAGE_SEGMENTS {
            let page = std::mem::replace(&mut self.open, Arc::new(Vec::with_capacity(PAGE_SEGMENTS)));
            Arc::make_mut(&mut self.full).push(page);
        }
        let page = Arc::make_mut(&mut self.open);
        if page.len() == page.capacity() {
            // The first page begins small, because a shard may have many databases with few rows.
            page.reserve_exact((page.len() + 1).next_power_of_two() - page.len());
        }
        page.push(segment);
        (self.full.len() * PAGE_SEGMENTS + page.len() - 1) as u32 // see `has_room`
    }

    fn get(&self, position: u32) -> Option<&Segment> {
        let position = (position != NO_SEGMENT).then_some(position as usize)?;
        Some(&self.full.get(position / PAGE_SEGMENTS).unwrap_or(&self.open)[position % PAGE_SEGMENTS])
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use meridian_types::Timestamp;
    use proptest::prelude::*;

    use super::*;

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
        let mut stream = SampleStream::new((0, FieldType::U64), samples[0].0, samples[0].1);
        samples[1..].iter().for_each(|(time, cell)| stream.push(&mut segments, *time, *cell));
        assert_eq!(read(&stream, &segments, TimeRange::ALL), samples);
    }

    #[test]
    fn a_constant_series_takes_no_segment() {
        let (mut segments, mut stream) = (SegmentBuffer::default(), SampleStream::new((0, FieldType::F64), 0, 7));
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
            let mut streams = vec![(SampleStream::new((3, FieldType::U64), 0, 0), BTreeMap::from([(0, 0)])); 3];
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
