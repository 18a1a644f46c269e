//! A chunk of one series before its columns are decoded. Its statistics may be all that a query needs.
//!
//! Only made of bytes whose checksum was compared.

use meridian_query::FieldStatistics;

use super::body::{Body, ChunkKind, Corruption, DecodedBody, Projection, StoredChunk};
use crate::chunk::Chunk;
use crate::field_column::FieldColumn;

/// A verified chunk whose column headers are read.
#[derive(Debug)]
pub(crate) struct OpenChunk<'a> {
    body: Body<'a>,
    span: (i64, i64),
}

impl<'a> OpenChunk<'a> {
    /// Opens a chunk. Only columns of `projection` can be decoded afterwards.
    pub(super) fn new(stored: StoredChunk<'a>, projection: Projection<'_>) -> Result<Self, Corruption> {
        let span = (stored.slot.time_min, stored.slot.time_max);
        Ok(Self { body: Body::open(stored, ChunkKind::OneSeries, projection)?, span })
    }

    /// Returns the first and the last time.
    pub(crate) fn span(&self) -> (i64, i64) {
        self.span
    }

    /// Returns the number of rows.
    pub(crate) fn rows(&self) -> usize {
        self.body.rows()
    }

    /// Decodes the columns of `projection`.
    pub(crate) fn decode(&self, projection: Projection<'_>) -> Result<Chunk, Corruption> {
        Ok(self.decode_with_statistics(projection)?.chunk)
    }

    /// Decodes the columns of `projection`, and returns their statistics, too.
    pub(super) fn decode_with_statistics(&self, projection: Projection<'_>) -> Result<DecodedBody, Corruption> {
        let decoded = self.body.decode(projection)?;
        match decoded.chunk.span() == Some(self.span) {
            true => Ok(decoded),
            false => Err(Corruption::Layout("the times of this chunk are not those of the directory")),
        }
    }

    /// True if some row has a value of the column.
    pub(crate) fn has(&self, column: FieldColumn) -> bool {
        self.body.header(column.number).is_some()
    }

    /// Returns the statistics of a column, if it has any.
    pub(crate) fn statistics(&self, column: FieldColumn) -> Option<FieldStatistics> {
        let header = self.body.header(column.number).filter(|header| header.field_type == column.field_type)?;
        let seen = header.statistics.as_ref()?;
        let (count, numbers) = (header.count as u64, u64::from(seen.numbers));
        let value = |cell| column.value(cell);
        let has_ends = count == self.body.rows() as u64 && numbers == count;
        let ends = if has_ends { Some((value(seen.first)?, value(seen.last)?)) } else { None };
        Some(FieldStatistics { count, numbers, min: value(seen.min)?, max: value(seen.max)?, ends, sum: seen.sum })
    }
}
