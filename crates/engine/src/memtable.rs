//! The places of rows in the memtable. The first rows of a series go to the row buffer of its database. If there are
//! more, or rows that the buffer cannot hold, all move to a `Series` of their own. A series without rows has neither.
//!
//! Answers never depend on the place.

pub(crate) mod frozen;
pub(crate) mod row_buffer;
pub(crate) mod series;
pub(crate) mod small_series;
pub(crate) mod small_series_rows;
pub(crate) mod tail;

use meridian_types::{SeriesNumber, TimeRange};
use triomphe::Arc;

use self::row_buffer::{LIST_WORDS_MAX, RowBuffer, RowList};
use self::series::Series;
use self::tail::overlaps;
use crate::chunk::{Chunk, contains};
use crate::read::parts::Extent;
use crate::sealed_chunk::SealedChunk;
use crate::size::Size;

/// The rows of one series in the memtable. A clone shares them, and does not see later ones. Methods that take a
/// `buffer` need that of the series' database.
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
    Own(Arc<Series>),
}

impl MemtableRows {
    /// The rows of a new series.
    pub(crate) const NONE: Self = Self::Absent { were_many: false, rounds: 0 };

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
            Self::Absent { were_many: true, .. } | Self::Own(_) => None,
        }
    }

    /// Returns the rows as a `Series` that no view shares. Moves them there first if they are in the buffer.
    #[inline]
    pub(crate) fn make_own(&mut self, number: SeriesNumber, buffer: &RowBuffer) -> &mut Series {
        match self {
            Self::Absent { .. } => *self = Self::Own(Arc::new(Series::new(number))),
            Self::Buffered(list) => *self = Self::Own(Arc::new(Series::of_tail(number, buffer.tail(*list)))),
            Self::Own(_) => {}
        }
        let Self::Own(series) = self else { unreachable!("it was just made so") };
        Arc::make_mut(series)
    }

    /// Takes all rows out, for a flush.
    pub(crate) fn take(&mut self) -> Self {
        let were_many = matches!(self, Self::Own(series) if series.has_more_words_than(LIST_WORDS_MAX));
        std::mem::replace(self, Self::Absent { were_many, rounds: 0 })
    }

    /// Returns the number of rows.
    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::Absent { .. } => 0,
            Self::Buffered(list) => list.rows() as u64,
            Self::Own(series) => series.rows(),
        }
    }

    /// Returns the size of the rows. The bytes of a buffer are counted for all its series together.
    #[inline]
    pub(crate) fn size(&self) -> Size {
        match self {
            Self::Absent { .. } => Size::default(),
            Self::Buffered(list) => Size { points: list.points() as u64, bytes: 0 },
            Self::Own(series) => series.size(),
        }
    }

    /// Returns the times and the number of the rows, if there are any.
    pub(crate) fn extent(&self, buffer: &RowBuffer) -> Option<Extent> {
        match self {
            Self::Absent { .. } => None,
            Self::Buffered(list) => buffer.extent(*list),
            Self::Own(series) => series.extent(),
        }
    }

    /// True if rows may be inside `range`.
    pub(crate) fn overlaps(&self, buffer: &RowBuffer, range: TimeRange) -> bool {
        match self {
            Self::Absent { .. } => false,
            Self::Buffered(list) => match buffer.span() {
                // These two spare a walk through the list.
                Some((first, last)) if contains(range, first) && contains(range, last) => list.rows() > 0,
                Some((first, last)) if !overlaps(first, last, range) => false,
                _ => buffer.extent(*list).is_some_and(|extent| overlaps(extent.first, extent.last, range)),
            },
            Self::Own(series) => series.overlaps(range),
        }
    }

    /// Returns all chunks that may have rows inside `range`, in log order.
    pub(crate) fn sealed(&self, buffer: &RowBuffer, range: TimeRange) -> Vec<SealedChunk> {
        match self {
            Self::Buffered(list) if self.overlaps(buffer, range) => {
                vec![SealedChunk::Columns(Chunk::seal(&buffer.tail(*list)).into())]
            }
            Self::Absent { .. } | Self::Buffered(_) => Vec::new(),
            Self::Own(series) => series.sealed(range),
        }
    }
}
