//! The body of a chunk: its times and columns, each encoded by itself.
//!
//! Layout in version 2: `encoding:u8 length:u32` and the times. Then for each column `number:u16 type:u8 encoding:u8
//! presence:u8 length:u32`, the bitmap if not every row has a value, the statistics if there are enough values, and
//! `length` bytes of values. Version 3 has other headers. The number of rows is in the directory, and no more memory
//! than they need is allocated.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use meridian_frame::codec::{self, CodecError, Effort, Encoding, Texts};
use meridian_types::FieldType;

use super::CHUNK_ROWS_MAX;
use super::dense::NumberKind;
use super::layout::Slot;
use super::shared_chunk::SharedChunk;
use super::statistics::Statistics;
use super::version3::body::EncodedValues;
use super::version3::shared_times::{SharedTimes, TimesReference};
use super::{number_lists, version3};
use crate::chunk::{Chunk, Column};
use crate::format::FileFormat;

/// Encoding and length.
const LENGTH_HEADER_BYTES: usize = 5;
const PRESENCE_ALL: u8 = 0;
const PRESENCE_BITMAP: u8 = 1;

/// A bit for each row of a chunk.
type RowMask = Box<[u64]>;

/// The damage of a part of a block.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Corruption {
    /// The part does not have its layout.
    #[error("{0}")]
    Layout(&'static str),
    /// A column cannot be decoded.
    #[error(transparent)]
    Values(#[from] CodecError),
}

pub(super) const SHORT: Corruption = Corruption::Layout("it is truncated");
const LEFT_OVER: Corruption = Corruption::Layout("bytes are left over");

/// The columns of a chunk that are read. The others are skipped.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Projection<'a> {
    All,
    /// The columns with these numbers, which are in order.
    Only(&'a [u16]),
}

impl Projection<'_> {
    fn has(self, number: u16) -> bool {
        match self {
            Self::All => true,
            Self::Only(numbers) => numbers.binary_search(&number).is_ok(),
        }
    }
}

/// Says whether the rows of a body are of one series or of several. In a shared body, times increase only within each
/// series, and there are no statistics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ChunkKind {
    OneSeries,
    Shared,
}

impl ChunkKind {
    pub(super) fn statistics(self, field_type: FieldType, cells: &[u64]) -> Option<Statistics> {
        if self == Self::OneSeries { Statistics::of(field_type, cells) } else { None }
    }
}

/// The bytes of a chunk that its checksum covers, and all else that it takes to read them.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredChunk<'a> {
    pub(super) format: FileFormat,
    pub(super) slot: Slot,
    pub(super) body: &'a [u8],
    /// The times that the body refers to, if it has none of its own.
    pub(super) times: Option<&'a Arc<SharedTimes>>,
}

impl<'a> StoredChunk<'a> {
    /// Takes the times or the numbers of series from the front of the body.
    pub(super) fn take_integers(&mut self) -> Result<EncodedValues<'a>, Corruption> {
        if !(1..=CHUNK_ROWS_MAX).contains(&self.slot.rows.into()) {
            return Err(Corruption::Layout("its row count is invalid"));
        }
        let bytes = &mut self.body;
        match self.format {
            FileFormat::V2 => Ok(EncodedValues { encoding: take_u8(bytes)?, bytes: take_with_length(bytes)? }),
            FileFormat::V3 => EncodedValues::take(bytes),
        }
    }

    /// Splits the body into its encoded times, wherever they are stored, and its columns.
    pub(super) fn split(mut self) -> Result<(&'a [u8], &'a [u8]), Corruption> {
        let whole = self.body;
        match self.times {
            Some(times) => TimesReference::take(&mut self.body).map(|_| (times.encoded(), self.body)).ok_or(SHORT),
            None => self.take_integers().map(|_| whole.split_at(whole.len() - self.body.len())),
        }
    }

    /// Passes the header of each column to `take`, in order.
    fn for_each_column(self, kind: ChunkKind, mut take: impl FnMut(ColumnHeader<'a>)) -> Result<(), Corruption> {
        let (mut bytes, rows) = (self.split()?.1, self.slot.rows.into());
        let (mut columns, mut last) = (0, None);
        while !bytes.is_empty() {
            let header = match self.format {
                FileFormat::V2 => take_column_header(&mut bytes, kind, rows)?,
                FileFormat::V3 => version3::body::take_column_header(&mut bytes, kind, rows)?,
            };
            if last.replace(header.number).is_some_and(|last| last >= header.number) {
                return Err(Corruption::Layout("its columns are not sorted"));
            }
            columns += 1;
            take(header);
        }
        match self.format {
            FileFormat::V2 if columns < usize::from(self.slot.columns) => Err(SHORT),
            FileFormat::V2 if columns > usize::from(self.slot.columns) => Err(LEFT_OVER),
            _ => Ok(()),
        }
    }

    /// Counts the values without decoding them.
    pub(super) fn points(self, kind: ChunkKind) -> Result<u32, Corruption> {
        // The sum fits, because there are at most 2^16 values in each of 2^16 columns.
        let mut points = 0;
        self.for_each_column(kind, |header| points += header.count as u32).map(|()| points)
    }
}

/// A decoded chunk, with the columns of the projection.
#[derive(Debug)]
pub(super) struct DecodedBody {
    pub(super) chunk: Chunk,
    /// Type and statistics of each column.
    pub(super) columns: Vec<(FieldType, Option<Statistics>)>,
}

impl DecodedBody {
    /// Returns the number of values in all columns.
    pub(super) fn points(&self) -> u64 {
        self.chunk.columns().iter().map(|column| column.cells().len() as u64).sum()
    }

    /// True if the statistics are those of the values.
    pub(super) fn statistics_are_right(&self) -> bool {
        let columns = self.chunk.columns().iter().zip(&self.columns);
        columns
            .into_iter()
            .all(|(column, (kind, seen))| seen.is_none() || Statistics::of(*kind, column.cells()) == *seen)
    }
}

/// Appends the body of `chunk` in version 2. Fails if the chunk is too large for a block.
pub(super) fn encode(
    chunk: &Chunk,
    (kind, effort): (ChunkKind, Effort),
    types: &dyn Fn(u16) -> FieldType,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    put_with_length(out, |out| effort.encode_i64(chunk.times(), out))?;
    chunk.columns().iter().try_for_each(|column| put_column(chunk, (kind, effort), column, types(column.number()), out))
}

/// Appends what `put` encodes, with encoding and length in front.
pub(super) fn put_with_length(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>) -> Encoding) -> io::Result<()> {
    let header = out.len();
    out.put_bytes(0, LENGTH_HEADER_BYTES);
    let encoding = put(out);
    let length = length(out.len() - header - LENGTH_HEADER_BYTES)?;
    out[header] = encoding as u8;
    out[header + 1..][..4].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

fn put_column(
    chunk: &Chunk,
    (kind, effort): (ChunkKind, Effort),
    column: &Column,
    field_type: FieldType,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let header = out.len();
    out.put_u16_le(column.number());
    out.put_u8(field_type as u8);
    out.put_u8(0);
    out.put_u8(if column.present().is_some() { PRESENCE_BITMAP } else { PRESENCE_ALL });
    out.put_u32_le(0);
    put_bitmap(column, chunk.times().len(), out);
    if let Some(statistics) = kind.statistics(field_type, column.cells()) {
        statistics.put(out);
    }
    let start = out.len();
    let encoding = put_cells(chunk, column.cells(), field_type, effort, out);
    let length = length(out.len() - start)?;
    out[header + 3] = encoding as u8;
    out[header + 5..][..4].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

/// Appends the bitmap of a column that some of the rows lack.
pub(super) fn put_bitmap(column: &Column, rows: usize, out: &mut Vec<u8>) {
    if let Some(mask) = column.present() {
        out.extend(mask.iter().flat_map(|word| word.to_le_bytes()).take(rows.div_ceil(8)));
    }
}

pub(super) fn put_cells(
    chunk: &Chunk,
    cells: &[u64],
    field_type: FieldType,
    effort: Effort,
    out: &mut Vec<u8>,
) -> Encoding {
    match field_type {
        FieldType::F64 => {
            let values: Vec<f64> = cells.iter().map(|cell| f64::from_bits(*cell)).collect();
            effort.encode_f64(&values, out)
        }
        FieldType::I64 | FieldType::U64 => effort.encode_u64(cells, out), // the two differ in name alone
        FieldType::Bool => {
            let values: Vec<bool> = cells.iter().map(|cell| *cell != 0).collect();
            codec::encode_bool(&values, out)
        }
        FieldType::Str => {
            let values: Vec<&str> = cells.iter().map(|cell| chunk.string(*cell)).collect();
            codec::encode_str(&values, out)
        }
    }
}

/// Converts a length to its stored form, or fails if it is too large.
pub(super) fn length(bytes: usize) -> io::Result<u32> {
    let too_large = |_| {
        let text = format!("{bytes} bytes in one chunk, over the limit of 4 GiB: cut it into chunks of fewer rows");
        io::Error::new(io::ErrorKind::InvalidInput, text)
    };
    u32::try_from(bytes).map_err(too_large)
}

/// The body of a chunk whose headers are read. Columns are decoded when they are needed.
#[derive(Debug)]
pub(super) struct Body<'a> {
    kind: ChunkKind,
    stored: StoredChunk<'a>,
    /// The columns of the projection.
    headers: Vec<ColumnHeader<'a>>,
}

impl<'a> Body<'a> {
    /// Reads the headers of a body. Only columns of `projection` can be decoded later.
    pub(super) fn open(
        stored: StoredChunk<'a>,
        kind: ChunkKind,
        projection: Projection<'_>,
    ) -> Result<Self, Corruption> {
        let mut headers = Vec::new();
        stored.for_each_column(kind, |header| headers.extend(projection.has(header.number).then_some(header)))?;
        Ok(Self { kind, stored, headers })
    }

    /// Decodes the times, and those columns that are in both projections.
    pub(super) fn decode(&self, projection: Projection<'_>) -> Result<DecodedBody, Corruption> {
        let mut stored = self.stored;
        let times = match (stored.times, self.kind) {
            (Some(shared), _) => shared.decode()?,
            (None, ChunkKind::OneSeries) => stored.take_integers()?.decode_times(self.rows())?,
            (None, ChunkKind::Shared) => stored.take_integers()?.decode_integers(self.rows())?.into(),
        };
        let (mut texts, mut taken, mut known) = (Texts::default(), Vec::new(), Vec::new());
        for header in self.headers.iter().filter(|header| projection.has(header.number)) {
            taken.push(Column::new(header.number, header.present.clone(), take_cells(header, &mut texts)?));
            known.push((header.field_type, header.statistics.clone()));
        }
        Ok(DecodedBody { chunk: Chunk::from_parts(times, taken.into(), texts.text.into()), columns: known })
    }

    pub(super) fn rows(&self) -> usize {
        self.stored.slot.rows.into()
    }

    /// Returns the header of a column, if the chunk has it and the projection, too.
    pub(super) fn header(&self, number: u16) -> Option<&ColumnHeader<'a>> {
        let index = self.headers.binary_search_by_key(&number, |header| header.number).ok()?;
        Some(&self.headers[index])
    }
}

/// Decodes any bytes as a body of each format, of one series and of several. The first four bytes give the numbers of
/// rows and columns. For fuzzing.
pub(super) fn decode_any(mut body: &[u8]) {
    let (Ok(rows), Ok(columns)) = (take_u16(&mut body), take_u16(&mut body)) else { return };
    for format in FileFormat::ALL {
        let slot = Slot { time_min: 0, time_max: 0, bytes: 0, rows, columns };
        let stored = StoredChunk { format, slot, body, times: None };
        let _ = SharedChunk::decode(stored, Projection::All);
        let _ = Body::open(stored, ChunkKind::OneSeries, Projection::All).and_then(|one| one.decode(Projection::All));
    }
    for kind in [NumberKind::Integer, NumberKind::Float] {
        let _ = kind.decode(body, rows.into());
    }
    let _ = number_lists::decode(body, rows.into(), &mut Texts::default());
}

/// The header of a column, with its encoded values.
#[derive(Debug)]
pub(super) struct ColumnHeader<'a> {
    pub(super) number: u16,
    pub(super) field_type: FieldType,
    pub(super) present: Option<RowMask>,
    /// Number of values.
    pub(super) count: usize,
    pub(super) statistics: Option<Statistics>,
    pub(super) values: EncodedValues<'a>,
}

fn take_column_header<'a>(bytes: &mut &'a [u8], kind: ChunkKind, rows: usize) -> Result<ColumnHeader<'a>, Corruption> {
    let number = take_u16(bytes)?;
    let field_type = stored_type(take_u8(bytes)?)?;
    let encoding = take_u8(bytes)?;
    let presence = take_u8(bytes)?;
    let length = bytes.try_get_u32_le().map_err(|_| SHORT)? as usize;
    if presence > PRESENCE_BITMAP {
        return Err(Corruption::Layout("a column has an invalid null marker"));
    }
    let (present, count) = take_presence(bytes, presence == PRESENCE_BITMAP, rows)?;
    let statistics = match kind {
        ChunkKind::OneSeries => Statistics::take(field_type, count, bytes).ok_or(SHORT)?,
        ChunkKind::Shared => None,
    };
    let values = EncodedValues { encoding, bytes: bytes.split_off(..length).ok_or(SHORT)? };
    Ok(ColumnHeader { number, field_type, present, count, statistics, values })
}

pub(super) fn stored_type(number: u8) -> Result<FieldType, Corruption> {
    FieldType::from_stored(number).ok_or(Corruption::Layout("a column has an unknown type"))
}

/// Returns the bitmap of a column, if it has one, and its number of values.
pub(super) fn take_presence(
    bytes: &mut &[u8],
    has_bitmap: bool,
    rows: usize,
) -> Result<(Option<RowMask>, usize), Corruption> {
    let present = has_bitmap.then(|| take_bitmap(bytes, rows)).transpose()?;
    let count = present.as_ref().map_or(rows, |mask| mask.iter().map(|word| word.count_ones() as usize).sum());
    Ok((present, count))
}

/// Decodes the cells of a column. Texts are appended to those of the chunk.
fn take_cells(header: &ColumnHeader<'_>, texts: &mut Texts) -> Result<Box<[u64]>, Corruption> {
    let ColumnHeader { field_type, count, values: EncodedValues { encoding, bytes: values }, .. } = *header;
    if let Some(dense) = NumberKind::of(field_type).and_then(|kind| header.values.decode_dense(kind, count)) {
        return Ok(dense?.into_iter().map(i64::cast_unsigned).collect());
    }
    match field_type {
        FieldType::F64 => {
            let mut floats = Vec::new();
            codec::decode_f64(encoding, values, count, &mut floats)?;
            Ok(floats.into_iter().map(f64::to_bits).collect())
        }
        FieldType::I64 | FieldType::U64 => {
            let mut cells = Vec::new();
            codec::decode_u64(encoding, values, count, &mut cells)?;
            Ok(cells.into())
        }
        FieldType::Bool => {
            let mut bools = Vec::new();
            codec::decode_bool(encoding, values, count, &mut bools)?;
            Ok(bools.into_iter().map(u64::from).collect())
        }
        FieldType::Str => {
            header.values.decode_texts(count, texts)?;
            Ok(texts.spans.drain(..).map(|span| u64::from(span.start) << 32 | u64::from(span.len)).collect())
        }
    }
}

/// Reads the bitmap of the rows that have a value. It must have some of the rows, but not all.
fn take_bitmap(bytes: &mut &[u8], rows: usize) -> Result<RowMask, Corruption> {
    let bitmap = bytes.split_off(..rows.div_ceil(8)).ok_or(SHORT)?;
    let word = |eight: &[u8]| eight.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
    let mask: Box<[u64]> = bitmap.chunks(8).map(word).collect();
    let count: usize = mask.iter().map(|word| word.count_ones() as usize).sum();
    let spare = mask.last().map_or(0, |word| word.checked_shr((rows % 64) as u32).unwrap_or(0));
    let is_spare_set = !rows.is_multiple_of(64) && spare != 0;
    if is_spare_set || count == 0 || count == rows {
        return Err(Corruption::Layout("a bitmap does not fit its rows"));
    }
    Ok(mask)
}

/// Reads bytes that have their length in front.
fn take_with_length<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Corruption> {
    let length = bytes.try_get_u32_le().map_err(|_| SHORT)? as usize;
    bytes.split_off(..length).ok_or(SHORT)
}

pub(super) fn take_u8(bytes: &mut &[u8]) -> Result<u8, Corruption> {
    bytes.try_get_u8().map_err(|_| SHORT)
}

fn take_u16(bytes: &mut &[u8]) -> Result<u16, Corruption> {
    bytes.try_get_u16_le().map_err(|_| SHORT)
}
