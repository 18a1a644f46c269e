//! The places of rows in the memtable. The first rows of a series go to the row buffer of its database. Single
//! numbers that keep coming move to a `SampleStream`. If there are many other rows, or rows that neither can
//! hold, all move to a `Series` of their own. A series without rows has none of these.
//!
//! Answers never depend on the place.

pub(crate) mod frozen;
pub(crate) mod row_buffer;
pub(crate) mod sample_stream;
pub(crate) mod series;
pub(crate) mod small_series;
pub(crate) mod small_series_rows;
pub(crate) mod tail;

use meridian_types::{SeriesNumber, TimeRange};
use triomphe::Arc;

use self::row_buffer::{LIST_WORDS_MAX, RowBuffer, RowList};
use self::sample_stream::{STREAM_BYTES, SampleStream, SegmentBuffer};
use self::series::Series;
use self::tail::overlaps;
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
}

impl SharedBuffers {
    /// Returns the bytes of their memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.rows.bytes() + self.segments.bytes()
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
    Stream(Arc<SampleStream>),
    Own(Arc<Series>),
}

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
            Self::Absent { were_many: true, .. } | Self::Stream(_) | Self::Own(_) => None,
        }
    }

    /// Returns the rows as a `Series` that no view shares. Moves them there first if they are elsewhere.
    #[inline]
    pub(crate) fn make_own(&mut self, number: SeriesNumber, buffers: &SharedBuffers) -> &mut Series {
        match self {
            Self::Absent { .. } => *self = Self::Own(Arc::new(Series::new(number))),
            Self::Buffered(list) => *self = Self::Own(Arc::new(Series::of_tail(number, buffers.rows.tail(*list)))),
            Self::Stream(stream) => *self = Self::Own(Arc::new(Series::of_stream(number, stream, &buffers.segments))),
            Self::Own(_) => {}
        }
        let Self::Own(series) = self else { unreachable!("it was just made so") };
        Arc::make_mut(series)
    }

    /// Takes all rows out, for a flush.
    pub(crate) fn take(&mut self) -> Self {
        let were_many = match self {
            Self::Absent { .. } | Self::Buffered(_) => false,
            Self::Stream(stream) => stream.rows() > BUFFERED_SAMPLES_MAX,
            Self::Own(series) => series.has_more_words_than(LIST_WORDS_MAX),
        };
        std::mem::replace(self, Self::Absent { were_many, rounds: 0 })
    }

    /// Returns the number of rows.
    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::Absent { .. } => 0,
            Self::Buffered(list) => list.rows() as u64,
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
            Self::Stream(stream) => Size { points: stream.rows() as u64, bytes: STREAM_BYTES },
            Self::Own(series) => series.size(),
        }
    }

    /// Returns the times and the number of the rows, if there are any.
    pub(crate) fn extent(&self, buffers: &SharedBuffers) -> Option<Extent> {
        match self {
            Self::Absent { .. } => None,
            Self::Buffered(list) => buffers.rows.extent(*list),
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
            Self::Stream(stream) => overlaps(stream.extent().first, stream.extent().last, range),
            Self::Own(series) => series.overlaps(range),
        }
    }

    /// Returns all chunks that may have rows inside `range`, in log order.
    pub(crate) fn sealed(&self, buffers: &SharedBuffers, range: TimeRange) -> Vec<SealedChunk> {
        match self {
            Self::Buffered(list) if self.overlaps(buffers, range) => {
                vec![SealedChunk::Columns(Chunk::seal(&buffers.rows.tail(*list)).into())]
            }
            Self::Stream(stream) if self.overlaps(buffers, range) => {
                let chunks = stream.chunks(&buffers.segments, range, CHUNK_ROWS_MAX);
                chunks.into_iter().map(|chunk| SealedChunk::Columns(chunk.into())).collect()
            }
            Self::Absent { .. } | Self::Buffered(_) | Self::Stream(_) => Vec::new(),
            Self::Own(series) => series.sealed(range),
        }
    }
}
