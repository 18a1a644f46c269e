//! Reads all series of a block, one after the other. Compactions merge blocks with it.
//!
//! Reads each byte once and in large pieces, and decodes only shared chunks, each of them once. Never goes back.

use std::ops::Range;
use std::sync::Arc;

use meridian_types::{SeriesNumber, TimeRange};

use super::body::{Corruption, Projection};
use super::layout::IndexEntry;
use super::read_buffer::ReadBuffer;
use super::shared_chunk::{EncodedSharedChunk, SharedChunk, SharedRows};
use super::{Block, BlockError, CHUNK_ROWS_MAX, EncodedChunk};
use crate::format::FileFormat;
use crate::sealed_chunk::SealedChunk;

/// Bytes that are read at a time, about.
const AHEAD_BYTES: u64 = 256 << 10;

/// A scan over one block. It is always at one series, the current one, or at the end.
#[derive(Debug)]
pub(crate) struct BlockScan {
    block: Arc<Block>,
    buffer: ReadBuffer,
    /// The rest of the current index page.
    entries: std::vec::IntoIter<IndexEntry>,
    next_page: usize,
    /// The entry of the current series; `None` at the end.
    entry: Option<IndexEntry>,
    /// The chunk of the entry, if several series share it and it is decoded, and the rows of the current series in it.
    shared: Option<(SharedChunk, Range<usize>)>,
}

impl BlockScan {
    /// Starts a scan at the first series.
    pub(crate) fn start(block: &Arc<Block>) -> Result<Self, BlockError> {
        let (block, buffer, entries) = (Arc::clone(block), ReadBuffer::new(AHEAD_BYTES), Vec::new().into_iter());
        let mut scan = Self { block, buffer, entries, next_page: 0, entry: None, shared: None };
        scan.next_entry()?;
        Ok(scan)
    }

    pub(crate) fn format(&self) -> FileFormat {
        self.block.format()
    }

    /// Returns the number of the current series, or `None` at the end.
    pub(crate) fn series(&self) -> Option<SeriesNumber> {
        match &self.shared {
            Some((shared, rows)) => shared.number(rows.start),
            None => self.entry.as_ref().map(|entry| entry.number),
        }
    }

    /// Takes the shared chunk that begins with the current series, without decoding it, and goes on behind it. Returns
    /// `None` and stays if there is no such chunk, if the chunk is less than half full, if it has a series from
    /// `before` on, or if it has rows outside `range`.
    pub(crate) fn take_shared_chunk(
        &mut self,
        before: Option<SeriesNumber>,
        range: TimeRange,
    ) -> Result<Option<EncodedSharedChunk>, BlockError> {
        let can_be_taken = |entry: &&IndexEntry| {
            entry.is_shared()
                && entry.rows >= CHUNK_ROWS_MAX as u64 / 2
                && before.is_none_or(|before| entry.last < before)
                && range.start().nanos() <= entry.time_min
                && entry.time_max < range.end().nanos()
        };
        let Some(entry) = self.entry.as_ref().filter(|_| self.shared.is_none()).filter(can_be_taken) else {
            return Ok(None);
        };
        let (mut read, block) = (None, &self.block);
        block.visit(entry, range, &mut self.buffer, |offset, stored| {
            let shared = EncodedSharedChunk::read(stored).map_err(|corruption| block.damaged(offset, corruption))?;
            if shared.series_range() != (entry.number, entry.last) {
                let what = Corruption::Layout("the series of this chunk are not those of the index");
                return Err(block.damaged(offset, what));
            }
            read = Some(shared);
            Ok(())
        })?;
        self.next_entry()?;
        Ok(read)
    }

    /// Returns the last series of the current series' shared chunk. Returns `None` if the series has a chunk of its
    /// own, or if the shared chunk has rows outside `range`. Decodes the shared chunk for [`BlockScan::shared_rows`].
    pub(crate) fn shared_until(&mut self, range: TimeRange) -> Result<Option<SeriesNumber>, BlockError> {
        let is_inside =
            |entry: &&IndexEntry| range.start().nanos() <= entry.time_min && entry.time_max < range.end().nanos();
        let last = self.entry.as_ref().filter(|entry| entry.is_shared()).filter(is_inside).map(|entry| entry.last);
        self.decode()?;
        Ok(last)
    }

    /// Returns the rows of the shared chunk from the current series on, if [`BlockScan::shared_until`] has decoded one.
    pub(crate) fn shared_rows(&self) -> Option<SharedRows<'_>> {
        self.shared.as_ref().map(|(shared, rows)| shared.rows(rows.start))
    }

    /// Goes on to row `row` of the shared chunk. This must be the first row of a series, or the end of the chunk.
    pub(crate) fn skip_to_row(&mut self, row: usize) -> Result<(), BlockError> {
        if let Some((shared, rows)) = &mut self.shared {
            *rows = shared.run(row);
            if rows.start < rows.end {
                return Ok(());
            }
        }
        self.next_entry()
    }

    /// Decodes the chunk of the current series if it is a shared one.
    fn decode(&mut self) -> Result<(), BlockError> {
        if self.shared.is_none()
            && let Some(entry) = self.entry.as_ref().filter(|entry| entry.is_shared())
        {
            let shared = self.block.shared(entry, &mut self.buffer, Projection::All)?;
            let rows = shared.run(0);
            self.shared = Some((shared, rows));
        }
        Ok(())
    }

    /// Returns the chunks of the current series that may have rows inside `range`. Only rows of a shared chunk are
    /// decoded.
    pub(crate) fn chunks(&mut self, range: TimeRange) -> Result<Vec<SealedChunk>, BlockError> {
        self.decode()?;
        if let Some((shared, rows)) = &self.shared {
            let chunk = shared.number(rows.start).and_then(|number| shared.chunk_of(number));
            return Ok(chunk.into_iter().map(|chunk| SealedChunk::Columns(Arc::new(chunk))).collect());
        }
        let Some(entry) = &self.entry else { return Ok(Vec::new()) };
        let (mut chunks, block) = (Vec::new(), &self.block);
        block.visit(entry, range, &mut self.buffer, |offset, stored| {
            let encoded = EncodedChunk::read(stored).map_err(|corruption| block.damaged(offset, corruption))?;
            chunks.push(SealedChunk::Encoded(Arc::new(encoded)));
            Ok(())
        })?;
        Ok(chunks)
    }

    /// Goes on to the next series.
    pub(crate) fn next_series(&mut self) -> Result<(), BlockError> {
        self.decode()?;
        let next = self.shared.as_ref().map_or(0, |(_, rows)| rows.end);
        self.skip_to_row(next)
    }

    fn next_entry(&mut self) -> Result<(), BlockError> {
        self.shared = None;
        self.entry = self.entries.next();
        if self.entry.is_none() && self.next_page < self.block.pages() {
            self.entries = self.block.page(self.next_page)?.into_iter();
            self.next_page += 1;
            self.entry = self.entries.next();
        }
        Ok(())
    }
}
