//! Reads single series of a block. The page table stays in memory. Index pages and series are read when they are asked
//! for.
//!
//! No number from a file is used before its checksum was compared, and no more memory is allocated than the file has.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_env::{Disk, File, Open};
use meridian_types::{SeriesNumber, TimeRange};

use super::body::{Corruption, Projection, StoredChunk};
use super::layout::{self, CHECKSUM_BYTES, FOOTER_BYTES, Footer, HEADER_BYTES, IndexEntry, PageTable, Slot};
use super::open_chunk::OpenChunk;
use super::read_buffer::ReadBuffer;
use super::shared_chunk::SharedChunk;
use super::version3::shared_times::{SharedTimes, TimesReference};
use super::{BlockError, BlockMeta, ObjectIndex, meta};
use crate::chunk::Chunk;
use crate::format::FileFormat;
use crate::memtable::tail::overlaps;
use crate::read::parts::Extent;

/// Series up to this size are read at once, even if only a part is needed.
const SERIES_READ_WHOLE_BYTES: u64 = 64 << 10;
/// The same in the page cache, where another read costs as much as copying so many bytes.
const CACHED_READ_WHOLE_BYTES: u64 = 8 << 10;

/// Bytes that are read at a time when a whole block is verified, about.
const AHEAD_BYTES: u64 = 256 << 10;

/// An open block.
#[derive(Debug)]
pub(crate) struct Block {
    meta: BlockMeta,
    path: PathBuf,
    file: Arc<dyn File>,
    format: FileFormat,
    index: Arc<PageTable>,
}

impl Block {
    /// Opens the file at `path` and checks its header, footer and page table against `meta`.
    pub(crate) fn open(disk: &dyn Disk, path: &Path, meta: &BlockMeta) -> Result<Self, BlockError> {
        Self::from_file(Arc::from(disk.open(path, Open::Read)?), path, meta)
    }

    /// Opens a block whose file is already open. `path` is for errors.
    pub(super) fn from_file(file: Arc<dyn File>, path: &Path, meta: &BlockMeta) -> Result<Self, BlockError> {
        let damaged =
            |offset, what| BlockError::Damaged { file: path.to_owned(), offset, what: Corruption::Layout(what) };
        let bytes = file.len()?;
        if bytes != meta.bytes || bytes < (HEADER_BYTES + FOOTER_BYTES) as u64 {
            return Err(damaged(bytes, "the file is not as long as it was when it was written"));
        }
        let (number, database, format) = meta::read_header(&*file, path)?;
        if (number, database) != (meta.number, meta.database) {
            return Err(damaged(0, "this is the header of another block"));
        }
        let footer_at = bytes - FOOTER_BYTES as u64;
        let mut footer = [0; FOOTER_BYTES];
        file.read_exact_at(&mut footer, footer_at)?;
        let footer = Footer::take(meta.number, footer_at, &footer).filter(|footer| footer.agrees(meta));
        let footer = footer.ok_or_else(|| damaged(footer_at, "this is not the footer that was written"))?;
        let (offset, bytes) = PageTable::place(format, &footer, bytes)
            .ok_or_else(|| damaged(footer_at, "the index cannot be where it says"))?;
        let block = Self { meta: meta.clone(), path: path.to_owned(), file, format, index: Arc::default() };
        let index = PageTable::take(format, &footer, offset, block.part(&mut ReadBuffer::new(0), offset, bytes)?);
        let index = index.ok_or_else(|| damaged(offset, "the page table does not fit its pages"))?;
        Ok(Self { index: Arc::new(index), ..block })
    }

    /// Opens an object of the cold tier, without reading it.
    pub(crate) fn of_object(file: Arc<dyn File>, meta: &BlockMeta, index: &ObjectIndex) -> Self {
        Self { meta: meta.clone(), path: PathBuf::new(), file, format: FileFormat::V3, index: Arc::clone(&index.0) }
    }

    /// Returns the page table for [`Block::of_object`].
    pub(crate) fn object_index(&self) -> ObjectIndex {
        ObjectIndex(Arc::clone(&self.index))
    }

    pub(crate) fn format(&self) -> FileFormat {
        self.format
    }

    pub(crate) fn meta(&self) -> &BlockMeta {
        &self.meta
    }

    pub(crate) fn file(&self) -> &Arc<dyn File> {
        &self.file
    }

    /// Returns a reader for many series.
    pub(crate) fn cursor(self: &Arc<Self>) -> Cursor {
        Cursor { block: Arc::clone(self), page: None, shared: None, buffer: ReadBuffer::new(0) }
    }

    /// Reads the whole file, and checks every checksum, every number and the hash of the file.
    pub(crate) fn verify(&self) -> Result<(), BlockError> {
        if meta::hash(&*self.file, self.meta.bytes)? != self.meta.hash {
            return Err(self.damaged(0, Corruption::Layout("the file no longer matches its hash")));
        }
        let (index, entries) = (self.index.start(), 0);
        let mut seen = Footer { series: 0, entries, rows: 0, points: 0, index, time_min: i64::MAX, time_max: i64::MIN };
        let (mut end, mut buffer) = (HEADER_BYTES as u64, ReadBuffer::new(AHEAD_BYTES));
        for page in 0..self.pages() {
            for entry in self.page(page)? {
                if entry.offset != end {
                    return Err(self.damaged(entry.offset, Corruption::Layout("series do not follow each other")));
                }
                end = entry.offset + entry.bytes;
                seen.rows += entry.rows;
                seen.time_min = seen.time_min.min(entry.time_min);
                seen.time_max = seen.time_max.max(entry.time_max);
                if entry.is_shared() {
                    let shared = self.shared(&entry, &mut buffer, Projection::All)?;
                    seen.series += shared.series();
                    seen.points += shared.points();
                    continue;
                }
                seen.series += 1;
                self.visit(&entry, TimeRange::ALL, &mut buffer, |offset, stored| {
                    let decoded = OpenChunk::new(stored, Projection::All)
                        .and_then(|one| one.decode_with_statistics(Projection::All));
                    let decoded = decoded.map_err(|corruption| self.damaged(offset, corruption))?;
                    seen.points += decoded.points();
                    if decoded.statistics_are_right() {
                        return Ok(());
                    }
                    Err(self.damaged(offset, Corruption::Layout("statistics differ from the values")))
                })?;
            }
        }
        if !seen.agrees(&self.meta) || end != self.index.start() {
            return Err(self.damaged(end, Corruption::Layout("there is something else than the footer says")));
        }
        Ok(())
    }

    /// Returns the number of index pages.
    pub(super) fn pages(&self) -> usize {
        self.index.first_numbers.len()
    }

    /// Returns the index page that can have the series.
    pub(super) fn page_of(&self, series: SeriesNumber) -> Option<usize> {
        self.index.first_numbers.partition_point(|first| *first <= series).checked_sub(1)
    }

    /// Returns the first series of an index page, if there is such a page.
    pub(super) fn page_start(&self, page: usize) -> Option<SeriesNumber> {
        self.index.first_numbers.get(page).copied()
    }

    /// Reads one index page. `page` must be below [`Block::pages`].
    pub(super) fn page(&self, page: usize) -> Result<Vec<IndexEntry>, BlockError> {
        self.read_page(&mut ReadBuffer::new(0), page)
    }

    fn read_page(&self, buffer: &mut ReadBuffer, page: usize) -> Result<Vec<IndexEntry>, BlockError> {
        let (offset, bytes) = self.index.page(page);
        let content = self.part(buffer, offset, bytes)?;
        let entries = layout::take_page(self.format, self.index.first_numbers[page], content);
        let begins =
            |entries: &[IndexEntry]| entries.first().map(|entry| entry.number) == Some(self.index.first_numbers[page]);
        let ends = |entries: &[IndexEntry]| {
            let next = self.index.first_numbers.get(page + 1);
            next.zip(entries.last()).is_none_or(|(next, last)| last.last < *next)
        };
        let good = entries.filter(|entries| {
            let are_inside = entries.iter().all(|entry| entry.lies_before(self.index.start()));
            begins(entries) && ends(entries) && are_inside && entries.is_sorted_by(|a, b| a.last < b.number)
        });
        good.ok_or_else(|| self.damaged(offset, Corruption::Layout("this index page contradicts the page table")))
    }

    /// Reads the chunks of an entry that overlap `range`. Passes each to `take` with its offset, after its checksum was
    /// compared.
    pub(super) fn visit(
        &self,
        entry: &IndexEntry,
        range: TimeRange,
        buffer: &mut ReadBuffer,
        mut take: impl FnMut(u64, StoredChunk<'_>) -> Result<(), BlockError>,
    ) -> Result<(), BlockError> {
        for location in self.locations(entry, range, buffer)? {
            self.read_chunk(&location, buffer, |stored| take(location.offset, stored))??;
        }
        Ok(())
    }

    /// Finds the chunks of an entry that overlap `range`.
    pub(super) fn locations(
        &self,
        entry: &IndexEntry,
        range: TimeRange,
        buffer: &mut ReadBuffer,
    ) -> Result<Vec<ChunkLocation>, BlockError> {
        let whole = entry.bytes <= if buffer.cached_only { CACHED_READ_WHOLE_BYTES } else { SERIES_READ_WHOLE_BYTES };
        // The sum of all chunk sizes is that of the entry, which ends before the index. So no offset is outside the
        // file.
        let (directory, mut offset) = entry.offsets(self.format);
        if whole && entry.directory_bytes > 0 {
            self.read(buffer, entry.offset, entry.bytes)?;
        }
        let directory =
            if entry.directory_bytes > 0 { self.read(buffer, directory, entry.directory_bytes)? } else { &[] };
        let slots = layout::take_directory(self.format, self.meta.number, entry, directory)
            .ok_or_else(|| self.damaged(entry.offset, Corruption::Layout("this is not the directory of its series")))?;
        let locations = slots.into_iter().map(|slot| {
            let location = ChunkLocation { offset, slot };
            offset += u64::from(slot.bytes);
            location
        });
        Ok(locations.filter(|location| overlaps(location.slot.time_min, location.slot.time_max, range)).collect())
    }

    /// Reads a chunk and the times that it refers to, compares their checksums, and returns the result of `take`.
    fn read_chunk<T>(
        &self,
        &ChunkLocation { offset, slot }: &ChunkLocation,
        buffer: &mut ReadBuffer,
        take: impl FnOnce(StoredChunk<'_>) -> T,
    ) -> Result<T, BlockError> {
        let part = self.read(buffer, offset, slot.bytes.into())?;
        let mut body = layout::verify(self.meta.number, offset, part)
            .ok_or_else(|| self.damaged(offset, Corruption::Layout("the checksum of this chunk differs")))?;
        let stored = StoredChunk { format: self.format, slot, body, times: None };
        let Some(reference) = TimesReference::take(&mut body) else { return Ok(take(stored)) };
        let times = self.shared_times(reference, slot.rows.into(), buffer)?;
        // The times have a buffer of their own, so this one still has the bytes that were just compared.
        let body = self.read(buffer, offset, u64::from(slot.bytes) - CHECKSUM_BYTES as u64)?;
        Ok(take(StoredChunk { format: self.format, slot, body, times: Some(&times) }))
    }

    fn shared_times(
        &self,
        reference: TimesReference,
        rows: usize,
        buffer: &mut ReadBuffer,
    ) -> Result<Arc<SharedTimes>, BlockError> {
        let (buffer, cache) = buffer.for_times();
        if let Some(times) = cache.get(reference, rows) {
            return Ok(times);
        }
        let encoded = self.read(buffer, reference.offset, reference.bytes.into())?;
        let differs = || self.damaged(reference.offset, Corruption::Layout("the checksum of these times differs"));
        cache.add(self.meta.number, reference, rows, encoded).ok_or_else(differs)
    }

    /// Reads a chunk and returns the result of `take`, which may only decode columns of `projection`.
    pub(super) fn open_chunk<T>(
        &self,
        location: &ChunkLocation,
        buffer: &mut ReadBuffer,
        projection: Projection<'_>,
        take: impl FnOnce(&OpenChunk<'_>) -> Result<T, Corruption>,
    ) -> Result<T, BlockError> {
        let taken = self.read_chunk(location, buffer, |stored| take(&OpenChunk::new(stored, projection)?))?;
        taken.map_err(|corruption| self.damaged(location.offset, corruption))
    }

    /// Reads the shared chunk of an entry, with the columns of `projection`.
    pub(super) fn shared(
        &self,
        entry: &IndexEntry,
        buffer: &mut ReadBuffer,
        projection: Projection<'_>,
    ) -> Result<SharedChunk, BlockError> {
        let mut read = None;
        self.visit(entry, TimeRange::ALL, buffer, |offset, stored @ StoredChunk { slot, .. }| {
            let shared =
                SharedChunk::decode(stored, projection).map_err(|corruption| self.damaged(offset, corruption))?;
            if (shared.series_range(), shared.span()) != ((entry.number, entry.last), (slot.time_min, slot.time_max)) {
                return Err(
                    self.damaged(offset, Corruption::Layout("the rows of this chunk are not those of the index"))
                );
            }
            read = Some(shared);
            Ok(())
        })?;
        read.ok_or_else(|| self.damaged(entry.offset, Corruption::Layout("this entry has no chunk")))
    }

    /// Reads a part of the index and compares its checksum. Returns the part without the checksum.
    fn part<'w>(&self, buffer: &'w mut ReadBuffer, offset: u64, bytes: usize) -> Result<&'w [u8], BlockError> {
        let part = self.read(buffer, offset, bytes as u64)?;
        let content = layout::verify(self.meta.number, offset, part);
        let differs = || self.damaged(offset, Corruption::Layout("the checksum of this part of the index differs"));
        content.ok_or_else(differs)
    }

    /// Reads some bytes. Fails if they are not all inside the file.
    fn read<'w>(&self, buffer: &'w mut ReadBuffer, offset: u64, bytes: u64) -> Result<&'w [u8], BlockError> {
        if offset.checked_add(bytes).is_none_or(|end| end > self.meta.bytes) {
            return Err(self.damaged(offset, Corruption::Layout("it reaches beyond the end of the file")));
        }
        match buffer.get(&*self.file, offset, bytes, self.meta.bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(self.damaged(offset, Corruption::Layout("the file has lost its end")))
            }
            read => Ok(read?),
        }
    }

    pub(super) fn damaged(&self, offset: u64, what: Corruption) -> BlockError {
        BlockError::Damaged { file: self.path.clone(), offset, what }
    }
}

/// The position of a chunk in a block.
#[derive(Debug)]
pub(crate) struct ChunkLocation {
    offset: u64,
    slot: Slot,
}

impl ChunkLocation {
    /// Returns the first and the last time.
    pub(crate) fn span(&self) -> (i64, i64) {
        (self.slot.time_min, self.slot.time_max)
    }

    /// Returns its offsets in the file.
    pub(super) fn bytes(&self) -> std::ops::Range<u64> {
        self.offset..self.offset + u64::from(self.slot.bytes)
    }
}

/// A chunk of one series. Chunks of their own are only located, and shared chunks are decoded at once.
#[derive(Debug)]
pub(crate) enum FoundChunk {
    Location(ChunkLocation),
    Decoded(Chunk),
}

/// Reads some series of a block. If they are asked for in increasing order of their numbers, each index page and each
/// shared chunk is read only once.
#[derive(Debug)]
pub(crate) struct Cursor {
    block: Arc<Block>,
    /// The index page that was read last, and its number.
    page: Option<(usize, Vec<IndexEntry>)>,
    /// The shared chunk that was read last: its offset, the columns that were read (`None` if all), and the chunk.
    shared: Option<(u64, Option<Vec<u16>>, SharedChunk)>,
    buffer: ReadBuffer,
}

impl Cursor {
    /// Makes all further reads fail instead of waiting for the disk.
    pub(crate) fn read_cached_only(&mut self) {
        self.buffer.cached_only = true;
    }

    /// Finds the chunks of a series that overlap `range`, in order of time. Returns none if the block does not have the
    /// series. A shared chunk is read at once, with the columns of `projection`.
    pub(crate) fn find(
        &mut self,
        series: SeriesNumber,
        range: TimeRange,
        projection: Projection<'_>,
    ) -> Result<Vec<FoundChunk>, BlockError> {
        let Some(entry) = self.entry_in(series, range)? else { return Ok(Vec::new()) };
        if entry.is_shared() {
            let chunk = self.shared(&entry, projection)?.chunk_of(series);
            return Ok(chunk.into_iter().filter(|chunk| chunk.overlaps(range)).map(FoundChunk::Decoded).collect());
        }
        let locations = self.block.locations(&entry, range, &mut self.buffer)?;
        Ok(locations.into_iter().map(FoundChunk::Location).collect())
    }

    /// Reads a chunk of this block and returns the result of `take`, which may only decode columns of `projection`.
    pub(crate) fn open<T>(
        &mut self,
        location: &ChunkLocation,
        projection: Projection<'_>,
        take: impl FnOnce(&OpenChunk<'_>) -> Result<T, Corruption>,
    ) -> Result<T, BlockError> {
        self.block.open_chunk(location, &mut self.buffer, projection, take)
    }

    /// Returns the times and the number of rows of a series, if the block has it. For a shared chunk, these are the
    /// times and rows of all its series, unless `exact` is set.
    pub(crate) fn extent(&mut self, series: SeriesNumber, exact: bool) -> Result<Option<Extent>, BlockError> {
        let Some(entry) = self.entry(series)? else { return Ok(None) };
        let of = |(first, last)| Extent { first, last, rows: entry.rows };
        match exact && entry.is_shared() {
            true => Ok(self.shared(&entry, Projection::Only(&[]))?.span_of(series).map(of)),
            false => Ok(Some(of((entry.time_min, entry.time_max)))),
        }
    }

    /// Estimates how many rows a series has inside `range`. Assumes that all series of a shared chunk have the same
    /// number of rows.
    pub(crate) fn estimate_rows(&mut self, series: SeriesNumber, range: TimeRange) -> Result<u64, BlockError> {
        let Some(entry) = self.entry(series)? else { return Ok(0) };
        let all = Extent { first: entry.time_min, last: entry.time_max, rows: entry.rows };
        Ok(all.rows_inside(range) / (u64::from(entry.last.0 - entry.number.0) + 1))
    }

    /// Returns the index entry that covers the series, if there is one.
    fn entry(&mut self, series: SeriesNumber) -> Result<Option<IndexEntry>, BlockError> {
        let Some(page) = self.block.page_of(series) else { return Ok(None) };
        let entries = self.page(page)?;
        let index = entries.partition_point(|entry| entry.last < series);
        Ok(entries.get(index).filter(|entry| entry.number <= series).cloned())
    }

    fn entry_in(&mut self, series: SeriesNumber, range: TimeRange) -> Result<Option<IndexEntry>, BlockError> {
        if !overlaps(self.block.meta.time_min, self.block.meta.time_max, range) {
            return Ok(None);
        }
        Ok(self.entry(series)?.filter(|entry| overlaps(entry.time_min, entry.time_max, range)))
    }

    /// Reads a shared chunk with the columns of `projection`, unless it was read last.
    fn shared(&mut self, entry: &IndexEntry, projection: Projection<'_>) -> Result<&SharedChunk, BlockError> {
        let columns = match projection {
            Projection::All => None,
            Projection::Only(columns) => Some(columns.to_vec()),
        };
        let serves =
            |held: &Option<Vec<u16>>| held.is_none() || *held == columns || columns.as_ref().is_some_and(Vec::is_empty);
        let held = match self.shared.take() {
            Some(held) if held.0 == entry.offset && serves(&held.1) => held,
            _ => (entry.offset, columns, self.block.shared(entry, &mut self.buffer, projection)?),
        };
        Ok(&self.shared.insert(held).2)
    }

    fn page(&mut self, page: usize) -> Result<&[IndexEntry], BlockError> {
        let held = match self.page.take() {
            Some((number, entries)) if number == page => entries,
            _ => self.block.read_page(&mut self.buffer, page)?,
        };
        Ok(&self.page.insert((page, held)).1)
    }
}
