//! An encoded chunk outside of a file. Chunks that do not change are moved from block to block in this form, and the
//! memtable keeps full chunks in it. They take a tenth of the memory and need no decoding.
//!
//! Never changes, and must be written under the same column types with which it was encoded.

use std::io;
use std::sync::Arc;

use meridian_frame::codec::Effort;
use meridian_types::{FieldType, TimeRange};

use super::body::{self, ChunkKind, Corruption, Projection, StoredChunk};
use super::layout::Slot;
use super::open_chunk::OpenChunk;
use super::version3::shared_times::SharedTimes;
use crate::chunk::Chunk;
use crate::format::FileFormat;
use crate::memtable::tail::overlaps;
use crate::size::Size;

/// An encoded chunk, and what the directory of a block says about it.
#[derive(Debug)]
pub(crate) struct EncodedChunk {
    time_min: i64,
    time_max: i64,
    rows: u16,
    columns: u16,
    points: u32,
    /// Without a checksum, because that depends on the position in a file.
    body: Box<[u8]>,
    format: FileFormat,
    /// The times that the body refers to in its file.
    times: Option<Arc<SharedTimes>>,
}

impl EncodedChunk {
    /// Encodes a chunk, which has at least one row and at most [`super::CHUNK_ROWS_MAX`]. `types` gives the type of
    /// each column. The effort is small, because a flush joins such chunks and encodes them again.
    pub(crate) fn of(chunk: &Chunk, types: &dyn Fn(u16) -> FieldType) -> io::Result<Self> {
        let (time_min, time_max) = chunk.span().ok_or(io::ErrorKind::InvalidInput)?;
        let mut body = Vec::with_capacity(2 * chunk.size().points as usize);
        body::encode(chunk, (ChunkKind::OneSeries, Effort::Quick), types, &mut body)?;
        Ok(Self {
            time_min,
            time_max,
            rows: chunk.times().len() as u16,      // at most CHUNK_ROWS_MAX
            columns: chunk.columns().len() as u16, // their numbers differ and have 16 bits
            points: chunk.size().points as u32,    // at most 2^16 columns of CHUNK_ROWS_MAX rows
            body: body.as_slice().into(),
            format: FileFormat::V2,
            times: None,
        })
    }

    /// Takes a chunk from a file.
    pub(super) fn read(stored: StoredChunk<'_>) -> Result<Self, Corruption> {
        let points = stored.points(ChunkKind::OneSeries)?;
        let StoredChunk { format, slot: Slot { time_min, time_max, rows, columns, .. }, body, times } = stored;
        Ok(Self { time_min, time_max, rows, columns, points, body: body.into(), format, times: times.cloned() })
    }

    /// Reads the headers of the columns. Only columns of `projection` can be decoded afterwards.
    pub(crate) fn open(&self, projection: Projection<'_>) -> Result<OpenChunk<'_>, Corruption> {
        OpenChunk::new(self.stored(), projection)
    }

    pub(super) fn stored(&self) -> StoredChunk<'_> {
        let Self { time_min, time_max, rows, columns, format, .. } = *self;
        let slot = Slot { time_min, time_max, rows, columns, bytes: 0 };
        StoredChunk { format, slot, body: &self.body, times: self.times.as_ref() }
    }

    pub(crate) fn format(&self) -> FileFormat {
        self.format
    }

    /// Returns the first and the last time.
    pub(crate) fn span(&self) -> (i64, i64) {
        (self.time_min, self.time_max)
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows.into()
    }

    /// True if rows may be inside `range`.
    pub(crate) fn overlaps(&self, range: TimeRange) -> bool {
        overlaps(self.time_min, self.time_max, range)
    }

    pub(crate) fn size(&self) -> Size {
        Size { points: self.points.into(), bytes: (size_of::<Self>() + self.body.len()) as u64 }
    }
}
