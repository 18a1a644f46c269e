//! The places of rows in the memtable. The first rows of a series go to the row buffer of its database. Single
//! numbers that keep coming move to `ScrapedSamples` if other series have the same times, and else to a `SampleStream`.
//! If there are many other rows, or rows that none of these can hold, all move to a `Series` of their own. A series
//! without rows has none of these.
//!
//! Answers never depend on the place.

pub(crate) mod frozen;
pub(crate) mod paged_list;
pub(crate) mod records;
pub(crate) mod row_buffer;
pub(crate) mod sample_stream;
pub(crate) mod scraped_samples;
pub(crate) mod series;
pub(crate) mod small_series;
pub(crate) mod small_series_rows;
pub(crate) mod tail;
pub(crate) mod time_lists;

use meridian_types::{FieldType, SeriesNumber, TimeRange};
use triomphe::Arc;

use self::records::SegmentBuffer;
use self::row_buffer::{LIST_WORDS_MAX, RowBuffer, RowList};
use self::sample_stream::{STREAM_BYTES, SampleStream};
use self::scraped_samples::ScrapedSamples;
use self::series::Series;
use self::tail::{Tail, overlaps};
use self::time_lists::TimeLists;
use crate::chunk::{Chunk, contains};
use crate::engine::CHUNK_ROWS_MAX;
use crate::read::parts::Extent;
use crate::sealed_chunk::SealedChunk;
use crate::size::Size;

/// Single numbers that a series keeps in the row buffer, at most. With more, a stream takes less memory.
pub(crate) const BUFFERED_SAMPLES_MAX: usize = 3;

/// The memory that the series of one database share. A clone shares it too, and does not see later rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedBuffers {
    pub(crate) rows: RowBuffer,
    pub(crate) segments: SegmentBuffer,
    pub(crate) times: TimeLists,
}

impl SharedBuffers {
    /// Returns the bytes of their memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.rows.bytes() + self.segments.bytes() + self.times.bytes()
    }
}

/// The rows of one series in the memtable. A clone shares them, and does not see later ones. Methods that take
/// `buffers` need those of the series' database.
#[derive(Clone, Debug)]
pub(crate) enum MemtableRows {
    Absent {
        /// True if the last flush took more rows than a buffer holds of one series. The next ones then skip the buffer,
        /// where rows that move on leave unused memory behind.
        were_many: bool,
        /// Rounds that have ended since then.
        rounds: u8,
    },
    Buffered(RowList),
    Scraped(ScrapedSamples),
    Stream(Arc<SampleStream>),
    Own(Arc<Series>),
}

const _: () = assert!(size_of::<MemtableRows>() == 16, "each hot series has one, on each replica");

impl MemtableRows {
    /// The rows of a new series.
    pub(crate) const NONE: Self = Self::Absent { were_many: false, rounds: 0 };
    /// The rows of a new series that is scraped, and so will have many.
    pub(crate) const NONE_YET: Self = Self::Absent { were_many: true, rounds: 0 };

    /// True if nothing was written to the series since the last flush began.
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self, Self::Absent { .. })
    }

    /// Counts the end of a round.
    pub(crate) fn age(&mut self) {
        if let Self::Absent { rounds, .. } = self {
            *rounds = rounds.saturating_add(1);
        }
    }

    /// True if there was no row for a whole round.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self, Self::Absent { rounds: 2.., .. })
    }

    /// Returns the list to which further rows may be added, unless they belong in a `Series`.
    pub(crate) fn list(&self) -> Option<RowList> {
        match self {
            Self::Absent { were_many: false, .. } => Some(RowList::default()),
            Self::Buffered(list) => Some(*list),
            Self::Absent { were_many: true, .. } | Self::Scraped(_) | Self::Stream(_) | Self::Own(_) => None,
        }
    }

    /// Returns the rows as a `Series` that no view shares. Moves them there first if they are elsewhere.
    #[inline]
    pub(crate) fn make_own(&mut self, number: SeriesNumber, buffers: &SharedBuffers) -> &mut Series {
        match self {
            Self::Absent { .. } => *self = Self::Own(Arc::new(Series::new(number))),
            Self::Buffered(list) => *self = Self::Own(Arc::new(Series::of_tail(number, buffers.rows.tail(*list)))),
            Self::Scraped(samples) => {
                let field_type = buffers.times.column(samples.times()).field_type;
                *self = Self::Own(Arc::new(self.samples_as_series(number, field_type, buffers)));
            }
            Self::Stream(stream) => {
                let field_type = stream.field_type();
                *self = Self::Own(Arc::new(self.samples_as_series(number, field_type, buffers)));
            }
            Self::Own(_) => {}
        }
        let Self::Own(series) = self else { unreachable!("it was just made so") };
        Arc::make_mut(series)
    }

    #[cold]
    fn samples_as_series(&self, number: SeriesNumber, field_type: FieldType, buffers: &SharedBuffers) -> Series {
        let mut words = Vec::new();
        match self.copy_small_samples(buffers, &mut words) {
            true => Series::of_tail(number, Tail::of_words(words, 1)),
            false => Series::of_samples(number, self.sample_chunks(buffers, TimeRange::ALL), field_type),
        }
    }

    /// Does what [`SampleStream::copy_if_small`] says, if the rows are kept as samples.
    pub(crate) fn copy_small_samples(&self, buffers: &SharedBuffers, words: &mut Vec<u64>) -> bool {
        match self {
            Self::Scraped(samples) => samples.copy_if_small(buffers, words),
            Self::Stream(stream) => stream.copy_if_small(&buffers.segments, words),
            Self::Absent { .. } | Self::Buffered(_) | Self::Own(_) => false,
        }
    }

    /// Returns the rows inside `range` in order of time, if they are kept as samples.
    fn sample_chunks(&self, buffers: &SharedBuffers, range: TimeRange) -> Vec<Chunk> {
        match self {
            Self::Scraped(samples) => samples.chunks(buffers, range, CHUNK_ROWS_MAX),
            Self::Stream(stream) => stream.chunks(&buffers.segments, range, CHUNK_ROWS_MAX),
            Self::Absent { .. } | Self::Buffered(_) | Self::Own(_) => Vec::new(),
        }
    }

    /// Takes all rows out, for a flush.
    pub(crate) fn take(&mut self) -> Self {
        let were_many = match self {
            Self::Absent { .. } | Self::Buffered(_) => false,
            Self::Scraped(_) | Self::Stream(_) => self.len() > BUFFERED_SAMPLES_MAX as u64,
            Self::Own(series) => series.has_more_words_than(LIST_WORDS_MAX),
        };
        std::mem::replace(self, Self::Absent { were_many, rounds: 0 })
    }

    /// Returns the number of rows.
    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::Absent { .. } => 0,
            Self::Buffered(list) => list.rows() as u64,
            Self::Scraped(samples) => samples.times().len() as u64,
            Self::Stream(stream) => stream.rows() as u64,
            Self::Own(series) => series.rows(),
        }
    }

    /// Returns the size of the rows. The bytes of the buffers are counted for all their series together.
    #[inline]
    pub(crate) fn size(&self) -> Size {
        match self {
            Self::Absent { .. } => Size::default(),
            Self::Buffered(list) => Size { points: list.points() as u64, bytes: 0 },
            Self::Scraped(samples) => samples.size(),
            Self::Stream(stream) => Size { points: stream.rows() as u64, bytes: STREAM_BYTES },
            Self::Own(series) => series.size(),
        }
    }

    /// Returns the times and the number of the rows, if there are any.
    pub(crate) fn extent(&self, buffers: &SharedBuffers) -> Option<Extent> {
        match self {
            Self::Absent { .. } => None,
            Self::Buffered(list) => buffers.rows.extent(*list),
            Self::Scraped(samples) => Some(samples.extent(&buffers.times)),
            Self::Stream(stream) => Some(stream.extent()),
            Self::Own(series) => series.extent(),
        }
    }

    /// True if rows may be inside `range`.
    pub(crate) fn overlaps(&self, buffers: &SharedBuffers, range: TimeRange) -> bool {
        match self {
            Self::Absent { .. } => false,
            Self::Buffered(list) => match buffers.rows.span() {
                // These two spare a walk through the list.
                Some((first, last)) if contains(range, first) && contains(range, last) => list.rows() > 0,
                Some((first, last)) if !overlaps(first, last, range) => false,
                _ => buffers.rows.extent(*list).is_some_and(|extent| overlaps(extent.first, extent.last, range)),
            },
            Self::Scraped(_) | Self::Stream(_) => {
                self.extent(buffers).is_some_and(|extent| overlaps(extent.first, extent.last, range))
            }
            Self::Own(series) => series.overlaps(range),
        }
    }

    /// Returns all chunks that may have rows inside `range`, in log order.
    pub(crate) fn sealed(&self, buffers: &SharedBuffers, range: TimeRange) -> Vec<SealedChunk> {
        match self {
            Self::Buffered(list) if self.overlaps(buffers, range) => {
                vec![SealedChunk::Columns(Chunk::seal(&buffers.rows.tail(*list)).into())]
            }
            Self::Scraped(_) | Self::Stream(_) if self.overlaps(buffers, range) => {
                self.sample_chunks(buffers, range).into_iter().map(|chunk| SealedChunk::Columns(chunk.into())).collect()
            }
            Self::Absent { .. } | Self::Buffered(_) | Self::Scraped(_) | Self::Stream(_) => Vec::new(),
            Self::Own(series) => series.sealed(range),
        }
    }
}
