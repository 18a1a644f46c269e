//! Compresses the steps between the samples of a series, one *record* for each. A write touches only the last records,
//! and now and then the end of a buffer that all series of the database share.
//!
//! Records are read backwards, from the last sample. Layout of a record, which is read from its end:
//!
//! ```text
//! change of the interval: 0, 1, 4 or 8 bytes | XOR of the cells: 0 to 8 bytes | header
//! number of samples with the same cell and interval: 1 byte | REPEAT
//! ```
//!
//! From its highest bit, a header has the [`IntervalChange`] (2 bits), the number of zero bytes below the XOR (3), and
//! the length of the XOR less one (3).

use std::ops::{ControlFlow, Range};

use meridian_frame::cpu::prefetch;

use crate::memtable::paged_list::PagedList;

/// Bytes of records that a segment has. With its link and length, it is half of a cache line.
const SEGMENT_BYTES: usize = 27;
/// Segments of a page.
const PAGE_SEGMENTS: usize = if cfg!(test) { 8 } else { 512 };
/// The position before the first segment of a series.
const NO_SEGMENT: u32 = u32::MAX;
/// The lower six bits of a header if the cell has not changed. No XOR has 7 zero bytes and 8 others.
const SAME_CELL: u8 = 0b111_111;
/// The header of a record that counts samples in which nothing changes.
const REPEAT: u8 = SAME_CELL;
pub(super) const NANOS_PER_MILLI: i64 = 1_000_000;
/// The numbers that fit into [`IntervalChange::Short`]: a second of nanoseconds, or twelve days of milliseconds.
pub(super) const SHORT_CHANGES: Range<i64> = -(1 << 30)..1 << 30;

/// The full segments of all series of a database.
pub(crate) type SegmentBuffer = PagedList<Segment, PAGE_SEGMENTS>;

/// Whole records of one series, in log order. The series holds its last segment, and reaches the others through it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    /// Position of the series' segment before this one.
    before: u32,
    len: u8,
    bytes: [u8; SEGMENT_BYTES],
}

/// The difference of a sample from the one before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SampleStep {
    /// Change of the interval, in nanoseconds.
    pub(super) change: i64,
    pub(super) xor: u64,
}

impl SampleStep {
    const NONE: Self = Self { change: 0, xor: 0 };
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

impl Segment {
    /// The last segment of a series with one sample.
    pub(super) const EMPTY: Self = Self { before: NO_SEGMENT, len: 0, bytes: [0; SEGMENT_BYTES] };

    /// Appends a step. `segments` must have room.
    #[inline]
    pub(super) fn push(&mut self, segments: &mut SegmentBuffer, step: SampleStep) {
        if step != SampleStep::NONE {
            self.push_change(segments, step);
        } else if let [.., count @ 0..=254, REPEAT] = &mut self.bytes[..self.len.into()] {
            *count += 1;
        } else {
            self.room(segments, 2).copy_from_slice(&[1, REPEAT]);
        }
    }

    #[inline]
    fn push_change(&mut self, segments: &mut SegmentBuffer, step: SampleStep) {
        let (form, change) = IntervalChange::of(step.change);
        let zeros = (step.xor.trailing_zeros() / 8).min(7);
        let xor = step.xor >> (8 * zeros);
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
        if usize::from(self.len) + len > SEGMENT_BYTES {
            self.before = segments.push(*self);
            self.len = 0;
        }
        let start = usize::from(self.len);
        self.len += len as u8; // at most SEGMENT_BYTES
        &mut self.bytes[start..start + len]
    }

    /// Hands each step of this segment and of all before it to `take`, the last one first, until it breaks.
    #[inline]
    pub(super) fn walk_back(
        &self,
        segments: &SegmentBuffer,
        mut take: impl FnMut(SampleStep) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut segment = Some(self);
        while let Some(&Self { before, len, bytes }) = segment {
            segment = (before != NO_SEGMENT).then(|| segments.get(before));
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
                    (0..padded[end]).try_for_each(|_| take(SampleStep::NONE))?;
                    continue;
                }
                end -= 1;
                let mut xor = 0;
                if header & SAME_CELL != SAME_CELL {
                    let (zeros, xor_len) = (header >> 3 & 7, (header & 7) + 1);
                    end -= usize::from(xor_len);
                    xor = (word(end) & u64::MAX >> (64 - 8 * xor_len)) << (8 * zeros);
                }
                let form = IntervalChange::ALL[usize::from(header >> 6)];
                end -= form.len();
                take(SampleStep { change: form.nanos(word(end)), xor })?;
            }
        }
        ControlFlow::Continue(())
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
