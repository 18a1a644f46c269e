//! Shared chunks: the rows of many small series of one measurement in one chunk. With a chunk of its own, each series
//! would take many times the size of its rows.
//!
//! Layout of the body: the series number of each row, written as times are, then the same as any other body, without
//! statistics. Rows are in order of series, then of time. All rows that the block has of a series are in the same
//! chunk.

use std::io;
use std::ops::Range;

use meridian_frame::codec;
use meridian_types::{FieldType, SeriesNumber};

use super::CHUNK_ROWS_MAX;
use super::body::{self, Body, ChunkKind, Corruption, DecodedBody, Projection, StoredChunk};
use super::version3;
use crate::chunk::{Chunk, ChunkBuilder};
use crate::format::FileFormat;
use crate::memtable::small_series_rows::SmallSeriesRows;

/// Text of one chunk, at most.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// With fewer rows a series, most values follow one of another series, and cannot be predicted.
const DENSE_ROWS_MIN: usize = 8;

/// A decoded shared chunk, with the columns of the projection.
#[derive(Debug)]
pub(super) struct SharedChunk {
    /// The series number of each row.
    numbers: Vec<u64>,
    decoded: DecodedBody,
}

impl SharedChunk {
    pub(super) fn decode(mut stored: StoredChunk<'_>, projection: Projection<'_>) -> Result<Self, Corruption> {
        let numbers = take_numbers(&mut stored)?;
        let decoded = Body::open(stored, ChunkKind::Shared, projection)?.decode(projection)?;
        let rows = numbers.iter().zip(decoded.chunk.times());
        match rows.is_sorted_by(|a, b| a < b) && !decoded.chunk.times().is_empty() {
            true => Ok(Self { numbers, decoded }),
            false => Err(Corruption::Layout("its rows are not in order of series and time")),
        }
    }

    /// Returns the first and the last series.
    pub(super) fn series_range(&self) -> (SeriesNumber, SeriesNumber) {
        series_range(&self.numbers)
    }

    /// Returns the first and the last time of all rows.
    pub(super) fn span(&self) -> (i64, i64) {
        let times = self.decoded.chunk.times();
        times.iter().fold((i64::MAX, i64::MIN), |(first, last), time| (first.min(*time), last.max(*time)))
    }

    /// Returns the number of series.
    pub(super) fn series(&self) -> u32 {
        count(&self.numbers)
    }

    /// Returns the number of values in all rows.
    pub(super) fn points(&self) -> u64 {
        self.decoded.points()
    }

    /// Returns the series of a row, if there is such a row.
    pub(super) fn number(&self, row: usize) -> Option<SeriesNumber> {
        self.numbers.get(row).map(|number| SeriesNumber(*number as u32)) // `take_numbers` has checked that it fits
    }

    /// Returns the rows from `row` on that are of the same series, or an empty range at the end.
    pub(super) fn run(&self, row: usize) -> Range<usize> {
        let rest = self.numbers.get(row..).unwrap_or_default();
        row..row + rest.iter().take_while(|number| rest.first() == Some(number)).count()
    }

    /// Returns the rows from `from` on.
    pub(super) fn rows(&self, from: usize) -> SharedRows<'_> {
        SharedRows { numbers: &self.numbers, chunk: &self.decoded.chunk, from }
    }

    /// Returns each series with the times of its rows.
    pub(super) fn times_by_series(&self) -> impl Iterator<Item = (SeriesNumber, &[i64])> {
        let runs = std::iter::successors(Some(self.run(0)), |before| Some(self.run(before.end)));
        runs.map_while(|rows| Some((self.number(rows.start)?, &self.decoded.chunk.times()[rows])))
    }

    /// Returns the first and the last time of a series, if the chunk has it.
    pub(super) fn span_of(&self, series: SeriesNumber) -> Option<(i64, i64)> {
        let times = &self.decoded.chunk.times()[self.rows_of(series)];
        times.first().copied().zip(times.last().copied())
    }

    /// Returns the rows of a series, if the chunk has it.
    pub(super) fn chunk_of(&self, series: SeriesNumber) -> Option<Chunk> {
        let rows = self.rows_of(series);
        let columns = self.decoded.chunk.columns().iter().zip(&self.decoded.columns);
        let texts: Vec<u16> = columns.filter(|(_, known)| known.0 == FieldType::Str).map(|(c, _)| c.number()).collect();
        (!rows.is_empty()).then(|| self.decoded.chunk.slice(rows, |column| texts.contains(&column)))
    }

    fn rows_of(&self, series: SeriesNumber) -> Range<usize> {
        let number = u64::from(series.0);
        let first = self.numbers.partition_point(|one| *one < number);
        first..first + self.numbers[first..].partition_point(|one| *one == number)
    }
}

/// The rows of a shared chunk, or the rest of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedRows<'s> {
    /// The series number of each row.
    pub(crate) numbers: &'s [u64],
    /// All rows of the chunk. Those of one series follow each other.
    pub(crate) chunk: &'s Chunk,
    /// The first row that is not passed yet.
    pub(crate) from: usize,
}

/// A shared chunk that is copied from block to block without being decoded.
#[derive(Debug)]
pub(crate) struct EncodedSharedChunk {
    pub(super) series_range: (SeriesNumber, SeriesNumber),
    pub(super) span: (i64, i64),
    pub(super) series: u32,
    pub(super) rows: u16,
    pub(super) columns: u16,
    pub(super) points: u32,
    pub(super) body: Box<[u8]>,
}

impl EncodedSharedChunk {
    /// Takes a chunk from a file.
    pub(super) fn read(stored: StoredChunk<'_>) -> Result<Self, Corruption> {
        let mut rest = stored;
        let numbers = take_numbers(&mut rest)?;
        Ok(Self {
            series_range: series_range(&numbers),
            span: (stored.slot.time_min, stored.slot.time_max),
            series: count(&numbers),
            rows: stored.slot.rows,
            columns: stored.slot.columns,
            points: rest.points(ChunkKind::Shared)?,
            body: stored.body.into(),
        })
    }

    /// Returns the first and the last series.
    pub(crate) fn series_range(&self) -> (SeriesNumber, SeriesNumber) {
        self.series_range
    }
}

/// Decodes the series number of each row. Checks that there are rows, that the numbers never decrease, and that they
/// have 32 bits.
fn take_numbers(stored: &mut StoredChunk<'_>) -> Result<Vec<u64>, Corruption> {
    let numbers = stored.take_integers()?.decode_integers(stored.slot.rows.into())?;
    let numbers: Vec<u64> = numbers.into_iter().map(i64::cast_unsigned).collect();
    let is_good = numbers.is_sorted() && numbers.last().is_some_and(|last| u32::try_from(*last).is_ok());
    if is_good { Ok(numbers) } else { Err(Corruption::Layout("its series are not in order")) }
}

fn series_range(numbers: &[u64]) -> (SeriesNumber, SeriesNumber) {
    // `take_numbers` has checked that the numbers fit in 32 bits.
    let at = |number: Option<&u64>| SeriesNumber(number.map_or(0, |number| *number as u32));
    (at(numbers.first()), at(numbers.last()))
}

fn count(numbers: &[u64]) -> u32 {
    numbers.chunk_by(|a, b| a == b).count() as u32 // at most CHUNK_ROWS_MAX
}

/// Builds a shared chunk series by series.
#[derive(Debug, Default)]
pub(super) struct SharedChunkBuilder {
    /// The measurement of all series.
    measurement: SeriesNumber,
    numbers: Vec<u64>,
    rows: ChunkBuilder,
    text: String,
    /// Column types of the measurement, by column number.
    types: Vec<FieldType>,
}

impl SharedChunkBuilder {
    /// A series with more rows gets a chunk of its own. Otherwise reading that series alone would cost the reading of
    /// many others.
    pub(super) const ROWS_MAX: usize = 32;

    /// True if a series with this many rows and this much text belongs in a shared chunk.
    pub(super) fn accepts(rows: usize, text: usize) -> bool {
        rows <= Self::ROWS_MAX && text <= TEXT_BYTES_MAX
    }

    /// True if there is room for another small series.
    pub(super) fn has_room(&self, measurement: SeriesNumber, rows: usize, text: usize) -> bool {
        self.numbers.is_empty()
            || self.measurement == measurement
                && self.numbers.len() + rows <= CHUNK_ROWS_MAX
                && self.text.len() + text <= TEXT_BYTES_MAX
    }

    /// Returns the number of rows that there is room for.
    pub(super) fn room(&self) -> usize {
        CHUNK_ROWS_MAX - self.numbers.len()
    }

    /// Appends the rows of a series. Numbers are those of the measurement and of the series, which comes after all
    /// before.
    pub(super) fn push(
        &mut self,
        (measurement, series): (SeriesNumber, SeriesNumber),
        chunk: &Chunk,
        types: &[FieldType],
    ) {
        self.begin(measurement, types);
        let (rows, text_start) = (chunk.times().len(), self.text.len() as u64);
        let is_text = |column: u16| types.get(usize::from(column)) == Some(&FieldType::Str);
        self.numbers.resize(self.numbers.len() + rows, series.0.into());
        self.rows.append(chunk, 0..rows, text_start, is_text);
        self.text.push_str(chunk.text());
    }

    /// Appends rows of several series from chunks with the same columns. `rows` gives the chunk and the row of each,
    /// and `numbers` its series.
    pub(super) fn push_merged(
        &mut self,
        measurement: SeriesNumber,
        numbers: &[u64],
        chunks: &[&Chunk],
        rows: &[(u32, u32)],
        types: &[FieldType],
    ) {
        self.begin(measurement, types);
        self.numbers.extend_from_slice(numbers);
        self.rows.push_merged(chunks, rows);
    }

    /// Appends rows of small series from the frozen memtable.
    pub(super) fn push_small_series(&mut self, rows: &SmallSeriesRows<'_>, types: &[FieldType]) {
        self.begin(rows.measurement(), types);
        self.numbers.extend(rows.numbers());
        let (words, stride, cells_at) = rows.words();
        self.rows.extend_words(words, stride, rows.columns().zip(cells_at..));
    }

    fn begin(&mut self, measurement: SeriesNumber, types: &[FieldType]) {
        if self.numbers.is_empty() {
            (self.measurement, self.types) = (measurement, types.to_vec());
        }
    }

    /// Finishes the chunk. Returns `None` if it has no rows.
    pub(super) fn finish(self) -> Option<NewSharedChunk> {
        let Self { numbers, rows, text, types, .. } = self;
        (!numbers.is_empty()).then(|| NewSharedChunk { numbers, chunk: rows.finish(text.into()), types })
    }
}

/// A finished shared chunk that is not encoded yet.
pub(super) struct NewSharedChunk {
    numbers: Vec<u64>,
    pub(super) chunk: Chunk,
    pub(super) types: Vec<FieldType>,
}

impl NewSharedChunk {
    /// Returns the series if there is only one. Such a chunk is written like any other, because nothing is shared.
    pub(super) fn only(&self) -> Option<SeriesNumber> {
        let (first, last) = series_range(&self.numbers);
        (first == last).then_some(first)
    }

    pub(super) fn encode(&self, format: FileFormat) -> io::Result<EncodedSharedChunk> {
        let (times, series) = (self.chunk.times(), count(&self.numbers));
        let mut body = Vec::new();
        match format {
            FileFormat::V2 => {
                body::put_with_length(&mut body, |out| codec::encode_u64(&self.numbers, out))?;
                let types = |column| self.types[usize::from(column)];
                body::encode(&self.chunk, (ChunkKind::Shared, codec::Effort::Thorough), &types, &mut body)?;
            }
            FileFormat::V3 => {
                let numbers = Vec::from_iter(self.numbers.iter().map(|number| number.cast_signed()));
                version3::body::put_integers(&numbers, &mut body);
                version3::body::put_integers(times, &mut body);
                let may_be_dense = times.len() >= DENSE_ROWS_MIN * series as usize;
                version3::body::put_columns(&self.chunk, (ChunkKind::Shared, may_be_dense), &self.types, &mut body);
            }
        }
        let span = times.iter().fold((i64::MAX, i64::MIN), |(a, b), time| (a.min(*time), b.max(*time)));
        Ok(EncodedSharedChunk {
            series_range: series_range(&self.numbers),
            span,
            series,
            rows: times.len() as u16,                   // at most CHUNK_ROWS_MAX
            columns: self.chunk.columns().len() as u16, // their numbers differ and have 16 bits
            points: self.chunk.size().points as u32,    // at most 2^16 columns of CHUNK_ROWS_MAX rows
            body: body.into(),
        })
    }
}
