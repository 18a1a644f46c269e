//! A series with many rows in the memtable: sealed chunks in log order, and the tail that takes its next rows.
//!
//! Answers never depend on where chunks begin and end.

use std::ops::Range;
use std::sync::Arc;

use meridian_frame::cpu::prefetch;
use meridian_types::{FieldType, SeriesNumber, TimeRange, ValueRef};

use crate::block::{BlockWriter, EncodedChunk, Projection};
use crate::chunk::Chunk;
use crate::memtable::tail::Tail;
use crate::read::parts::Extent;
use crate::rows::TableRows;
use crate::sealed_chunk::SealedChunk;
use crate::size::Size;

/// Memory of a `Series` itself, with its reference count.
const SERIES_BYTES: u64 = (size_of::<Series>() + size_of::<usize>()) as u64;

/// The rows of one series in the memtable.
#[derive(Clone, Debug)]
pub(crate) struct Series {
    number: SeriesNumber,
    /// `None` if there are none, as in most series of a shard that has many.
    sealed: Option<Box<SealedChunks>>,
    tail: Tail,
}

/// Sealed chunks in log order.
#[derive(Clone, Default, Debug)]
struct SealedChunks {
    chunks: Vec<SealedChunk>,
    size: Size,
}

impl Series {
    /// Makes a series without rows.
    pub(crate) fn new(number: SeriesNumber) -> Self {
        Self::of_tail(number, Tail::default())
    }

    /// Makes a series with the rows of a tail.
    pub(crate) fn of_tail(number: SeriesNumber, tail: Tail) -> Self {
        Self { number, sealed: None, tail }
    }

    /// Makes a series with chunks that have one column, of this type.
    pub(crate) fn of_samples(number: SeriesNumber, chunks: Vec<Chunk>, field_type: FieldType) -> Self {
        let mut series = Self::new(number);
        for chunk in chunks {
            series.push_sealed(encoded(chunk, &|_| field_type));
        }
        series
    }

    fn chunks(&self) -> &[SealedChunk] {
        self.sealed.as_ref().map_or(&[], |sealed| &sealed.chunks)
    }

    /// True if the tail has more than this many words, or has been sealed before.
    pub(crate) fn has_more_words_than(&self, words: usize) -> bool {
        self.sealed.is_some() || self.tail.words().len() > words
    }

    /// Returns the first and the last time of the rows in the memtable.
    pub(crate) fn span(&self) -> Option<(i64, i64)> {
        let sealed = self.chunks().iter().filter_map(|chunk| chunk.span());
        sealed.chain(self.tail.span()).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    /// Returns the number of rows in the memtable.
    pub(crate) fn rows(&self) -> u64 {
        (self.chunks().iter().map(SealedChunk::rows).sum::<usize>() + self.tail.len()) as u64
    }

    /// Returns the times and the number of the rows in the memtable.
    pub(crate) fn extent(&self) -> Option<Extent> {
        self.span().map(|(first, last)| Extent { first, last, rows: self.rows() })
    }

    /// Removes the rows inside `range`. Views taken before still see them.
    pub(crate) fn remove(&mut self, range: TimeRange) {
        self.seal();
        let all = self.sealed.take().into_iter().flat_map(|sealed| sealed.chunks);
        let kept = all.filter_map(|sealed| match sealed.overlaps(range) {
            true => columns(&sealed).without(range).map(|chunk| SealedChunk::Columns(Arc::new(chunk))),
            false => Some(sealed),
        });
        kept.for_each(|sealed| self.push_sealed(sealed));
    }

    /// Makes room for rows whose column masks take `mask_words` words. A tail with shorter masks is sealed, which
    /// happens at most once for every 64 columns of a measurement.
    pub(crate) fn widen(&mut self, mask_words: u8) {
        if self.tail.mask_words() < mask_words {
            self.seal();
            self.tail = Tail::new(mask_words);
        }
    }

    /// Appends a row as [`Tail::push`] does, and encodes the tail if it is full then. `types` are the column types by
    /// column number.
    pub(crate) fn push<'a>(
        &mut self,
        time: i64,
        cells: impl Iterator<Item = (u16, ValueRef<'a>)>,
        types: &[FieldType],
        rows_max: usize,
    ) {
        self.tail.push(time, cells);
        self.encode_if_full(types, rows_max);
    }

    /// Returns the number of rows at which the tail is full. The first tail of a series is full earlier, at another
    /// number for each series. Otherwise series that are written alike, such as those of one agent, would all be
    /// encoded at once, and the write that fills them would wait for all.
    fn tail_rows(&self, rows_max: usize) -> usize {
        match self.sealed.is_none() {
            true => rows_max - self.number.0 as usize % (rows_max - rows_max / 8).max(1),
            false => rows_max,
        }
    }

    /// Appends the rows `run` of a frame's table as [`Tail::extend`] does, and encodes the tail whenever it is full.
    pub(crate) fn extend(&mut self, rows: &mut TableRows<'_>, run: Range<usize>, types: &[FieldType], rows_max: usize) {
        let mut start = run.start;
        while start < run.end {
            let tail_rows = self.tail_rows(rows_max);
            let room = tail_rows.saturating_sub(self.tail.len()).max(1);
            let end = run.end.min(start + room.min(rows.batch_rows()));
            let stride = rows.stride();
            self.tail.extend(rows.words(start..end), stride, tail_rows);
            self.encode_if_full(types, rows_max);
            start = end;
        }
    }

    /// Starts to load the memory that a write of the next row touches.
    pub(crate) fn prefetch_for_write(&self) {
        if let Some(sealed) = &self.sealed {
            prefetch(&raw const sealed.size);
        }
        self.tail.prefetch_end();
    }

    fn encode_if_full(&mut self, types: &[FieldType], rows_max: usize) {
        if self.tail.is_full(self.tail_rows(rows_max)) {
            let chunk = Chunk::seal(&self.tail);
            self.tail.clear();
            self.push_sealed(encoded(chunk, &|column| types[usize::from(column)]));
        }
    }

    fn push_sealed(&mut self, sealed: SealedChunk) {
        let all = self.sealed.get_or_insert_default();
        all.size = all.size + sealed.size();
        all.chunks.push(sealed);
    }

    fn seal(&mut self) {
        if !self.tail.is_empty() {
            let chunk = Chunk::seal(&self.tail);
            self.push_sealed(SealedChunk::Columns(Arc::new(chunk)));
            self.tail = Tail::new(self.tail.mask_words());
        }
    }

    /// True if rows may be inside `range`.
    pub(crate) fn overlaps(&self, range: TimeRange) -> bool {
        self.tail.overlaps(range) || self.chunks().iter().any(|chunk| chunk.overlaps(range))
    }

    /// Returns all chunks that may have rows inside `range`, in log order. Encoded chunks stay encoded, and the rows of
    /// the tail are copied.
    pub(crate) fn sealed(&self, range: TimeRange) -> Vec<SealedChunk> {
        let tail = self.tail.overlaps(range).then(|| SealedChunk::Columns(Arc::new(Chunk::seal(&self.tail))));
        self.chunks().iter().filter(|sealed| sealed.overlaps(range)).cloned().chain(tail).collect()
    }

    /// Returns the tail if this is a small series: it has only a few rows, all in the tail and in order of time, with
    /// the same columns and without text.
    pub(crate) fn small_tail(&self) -> Option<&Tail> {
        let (.., is_sorted) = self.tail.uniform_rows().filter(|_| self.sealed.is_none())?;
        let is_plain = is_sorted && self.tail.text().is_empty() && BlockWriter::is_small(self.tail.len(), 0);
        is_plain.then_some(&self.tail)
    }

    /// Returns the size of the series with its rows.
    pub(crate) fn size(&self) -> Size {
        let sealed = self.sealed.as_ref().map(|sealed| sealed.size).unwrap_or_default();
        Size { points: 0, bytes: SERIES_BYTES } + sealed + self.tail.size()
    }
}

/// Encodes a chunk. `types` gives the type of each column.
fn encoded(chunk: Chunk, types: &dyn Fn(u16) -> FieldType) -> SealedChunk {
    // A chunk with much text may be too large to be encoded. A tail never has that much.
    let encoded = EncodedChunk::of(&chunk, types);
    encoded.map_or_else(|_| SealedChunk::Columns(Arc::new(chunk)), |chunk| SealedChunk::Encoded(Arc::new(chunk)))
}

/// Decodes a chunk that this process has sealed.
fn columns(sealed: &SealedChunk) -> Arc<Chunk> {
    sealed.chunk(Projection::All).expect("what this process has encoded it can decode")
}
