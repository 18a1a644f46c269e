//! The body of a chunk: its times and columns, each encoded by itself.
//!
//! Layout: `encoding:u8 length:u32` and the times. Then for each column `number:u16 type:u8 encoding:u8 presence:u8
//! length:u32`, the bitmap if not every row has a value, the statistics if there are enough values, and `length` bytes
//! of values. The numbers of rows and columns are in the directory, and no more memory than they need is allocated.

use std::io;

use bytes::{Buf, BufMut};
use meridian_frame::codec::{self, CodecError, Effort, Encoding, Texts};
use meridian_types::FieldType;

use super::CHUNK_ROWS_MAX;
use super::shared_chunk::SharedChunk;
use super::statistics::Statistics;
use crate::chunk::{Chunk, Column};

/// Encoding and length.
const LENGTH_HEADER_BYTES: usize = 5;
const PRESENCE_ALL: u8 = 0;
const PRESENCE_BITMAP: u8 = 1;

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

const SHORT: Corruption = Corruption::Layout("it is cut short");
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
    fn statistics(self, field_type: FieldType, cells: &[u64]) -> Option<Statistics> {
        if self == Self::OneSeries { Statistics::of(field_type, cells) } else { None }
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
            .all(|(column, (kind, seen))| ChunkKind::OneSeries.statistics(*kind, column.cells()) == *seen)
    }
}

/// Appends the body of `chunk`. Fails if the chunk is too large for a block.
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
    if let Some(mask) = column.present() {
        let bytes = mask.iter().flat_map(|word| word.to_le_bytes());
        out.extend(bytes.take(chunk.times().len().div_ceil(8)));
    }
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

fn put_cells(chunk: &Chunk, cells: &[u64], field_type: FieldType, effort: Effort, out: &mut Vec<u8>) -> Encoding {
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
    rows: usize,
    /// Encoding and bytes.
    times: (u8, &'a [u8]),
    /// The columns of the projection.
    headers: Vec<ColumnHeader<'a>>,
}

impl<'a> Body<'a> {
    /// Reads the headers of a body with this number of rows and columns. Only columns of `projection` can be decoded
    /// later.
    pub(super) fn open(
        mut bytes: &'a [u8],
        (kind, rows): (ChunkKind, usize),
        columns: usize,
        projection: Projection<'_>,
    ) -> Result<Self, Corruption> {
        if !(1..=CHUNK_ROWS_MAX).contains(&rows) {
            return Err(Corruption::Layout("its number of rows is none that a chunk can have"));
        }
        let times = (take_u8(&mut bytes)?, take_with_length(&mut bytes)?);
        let (mut headers, mut last) = (Vec::new(), None);
        for _ in 0..columns {
            let header = take_column_header(&mut bytes, kind, rows)?;
            if last.replace(header.number).is_some_and(|last| last >= header.number) {
                return Err(Corruption::Layout("its columns are not sorted"));
            }
            if projection.has(header.number) {
                headers.push(header);
            }
        }
        if bytes.is_empty() { Ok(Self { kind, rows, times, headers }) } else { Err(LEFT_OVER) }
    }

    /// Decodes the times, and those columns that are in both projections.
    pub(super) fn decode(&self, projection: Projection<'_>) -> Result<DecodedBody, Corruption> {
        let mut times = Vec::new();
        codec::decode_i64(self.times.0, self.times.1, self.rows, &mut times)?;
        if self.kind == ChunkKind::OneSeries && !times.is_sorted_by(|a, b| a < b) {
            return Err(Corruption::Layout("its times do not increase"));
        }
        let (mut texts, mut taken, mut known) = (Texts::default(), Vec::new(), Vec::new());
        for header in self.headers.iter().filter(|header| projection.has(header.number)) {
            let cells = take_cells(header.field_type, header.encoding, header.values, header.count, &mut texts)?;
            taken.push(Column::new(header.number, header.present.clone(), cells));
            known.push((header.field_type, header.statistics.clone()));
        }
        Ok(DecodedBody { chunk: Chunk::from_parts(times.into(), taken.into(), texts.text.into()), columns: known })
    }

    pub(super) fn rows(&self) -> usize {
        self.rows
    }

    /// Returns the header of a column, if the chunk has it and the projection, too.
    pub(super) fn header(&self, number: u16) -> Option<&ColumnHeader<'a>> {
        let index = self.headers.binary_search_by_key(&number, |header| header.number).ok()?;
        Some(&self.headers[index])
    }
}

/// Counts the values of a body with this number of rows and columns, without decoding them.
pub(super) fn points(mut bytes: &[u8], (kind, rows): (ChunkKind, usize), columns: usize) -> Result<u32, Corruption> {
    take_u8(&mut bytes)?;
    take_with_length(&mut bytes)?;
    let mut points = 0;
    for _ in 0..columns {
        // The sum fits, because there are at most CHUNK_ROWS_MAX values in each of 2^16 columns.
        points += take_column_header(&mut bytes, kind, rows)?.count as u32;
    }
    if bytes.is_empty() { Ok(points) } else { Err(LEFT_OVER) }
}

/// Decodes any bytes as a body, of one series and of several. The first four bytes give the numbers of rows and
/// columns. For fuzzing.
pub(super) fn decode_any(mut bytes: &[u8]) -> Result<DecodedBody, Corruption> {
    let (rows, columns) = (take_u16(&mut bytes)?, take_u16(&mut bytes)?);
    let _ = SharedChunk::decode(bytes, rows.into(), columns.into(), Projection::All);
    Body::open(bytes, (ChunkKind::OneSeries, rows.into()), columns.into(), Projection::All)?.decode(Projection::All)
}

/// The header of a column, with its encoded values.
#[derive(Debug)]
pub(super) struct ColumnHeader<'a> {
    number: u16,
    pub(super) field_type: FieldType,
    encoding: u8,
    present: Option<Box<[u64]>>,
    /// Number of values.
    pub(super) count: usize,
    pub(super) statistics: Option<Statistics>,
    values: &'a [u8],
}

fn take_column_header<'a>(bytes: &mut &'a [u8], kind: ChunkKind, rows: usize) -> Result<ColumnHeader<'a>, Corruption> {
    let number = take_u16(bytes)?;
    let field_type =
        FieldType::from_stored(take_u8(bytes)?).ok_or(Corruption::Layout("a column has an unknown type"))?;
    let encoding = take_u8(bytes)?;
    let presence = take_u8(bytes)?;
    let length = bytes.try_get_u32_le().map_err(|_| SHORT)? as usize;
    let present = match presence {
        PRESENCE_ALL => None,
        PRESENCE_BITMAP => Some(take_bitmap(bytes, rows)?),
        _ => return Err(Corruption::Layout("a column says unclearly which rows have a value")),
    };
    let count = present.as_ref().map_or(rows, |mask| mask.iter().map(|word| word.count_ones() as usize).sum());
    let statistics = match kind {
        ChunkKind::OneSeries => Statistics::take(field_type, count, bytes).ok_or(SHORT)?,
        ChunkKind::Shared => None,
    };
    let values = bytes.split_off(..length).ok_or(SHORT)?;
    Ok(ColumnHeader { number, field_type, encoding, present, count, statistics, values })
}

/// Decodes the cells of a column. Texts are appended to those of the chunk.
fn take_cells(
    field_type: FieldType,
    encoding: u8,
    values: &[u8],
    count: usize,
    texts: &mut Texts,
) -> Result<Box<[u64]>, Corruption> {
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
            codec::decode_str(encoding, values, count, texts)?;
            Ok(texts.spans.drain(..).map(|span| u64::from(span.start) << 32 | u64::from(span.len)).collect())
        }
    }
}

/// Reads the bitmap of the rows that have a value. It must have some of the rows, but not all.
fn take_bitmap(bytes: &mut &[u8], rows: usize) -> Result<Box<[u64]>, Corruption> {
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
pub(super) fn take_with_length<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Corruption> {
    let length = bytes.try_get_u32_le().map_err(|_| SHORT)? as usize;
    bytes.split_off(..length).ok_or(SHORT)
}

pub(super) fn take_u8(bytes: &mut &[u8]) -> Result<u8, Corruption> {
    bytes.try_get_u8().map_err(|_| SHORT)
}

fn take_u16(bytes: &mut &[u8]) -> Result<u16, Corruption> {
    bytes.try_get_u16_le().map_err(|_| SHORT)
}
