//! The body of a chunk in version 3, and the choice between the dense encoding and the others.
//!
//! Layout: the times as `encoding:u8 length:varint` and their bytes, or a reference to those of another chunk. Then for
//! each column `number:varint flags:u8 length:varint`, the bitmap, the statistics and the values.

use meridian_frame::codec::{self, Effort, Encoding, Texts};
use meridian_types::FieldType;

use crate::block::body::{self, ChunkKind, ColumnHeader, Corruption, SHORT};
use crate::block::dense::{self, NumberKind};
use crate::block::statistics::Statistics;
use crate::block::{number_lists, varint};
use crate::chunk::{Chunk, Column};

/// The stored number of the dense encoding. It follows those of [`Encoding`], and frames never have it.
const DENSE: u8 = 9;
/// That of texts which are lists of numbers.
const NUMBER_LISTS: u8 = 10;
/// The flags of a column are its type, this bit if a bitmap follows, and its encoding in the upper half.
const HAS_BITMAP: u8 = 8;
/// Columns with fewer values have no statistics, which would take more than a bit for each.
const STATISTICS_VALUES_MIN: usize = if cfg!(test) { 64 } else { 256 };
/// Values that pack into fewer bits stay packed: escapes have left little to save.
const PACKED_BITS_MIN: usize = 4;
/// Bytes of a packed column that are not its values, about. They make a short column look wider than it is.
const PACKED_HEAD_BYTES: usize = 16;

/// Values of one column or of the times, with the number of their encoding.
#[derive(Clone, Copy, Debug)]
pub(in crate::block) struct EncodedValues<'a> {
    pub(in crate::block) encoding: u8,
    pub(in crate::block) bytes: &'a [u8],
}

impl<'a> EncodedValues<'a> {
    /// Reads what [`put_integers`] has written.
    pub(in crate::block) fn take(bytes: &mut &'a [u8]) -> Result<Self, Corruption> {
        let encoding = body::take_u8(bytes)?;
        let length: usize = varint::take_as(bytes).ok_or(SHORT)?;
        Ok(Self { encoding, bytes: bytes.split_off(..length).ok_or(SHORT)? })
    }

    /// Decodes the times of one series.
    pub(in crate::block) fn decode_times(self, rows: usize) -> Result<Box<[i64]>, Corruption> {
        let times = self.decode_integers(rows)?;
        times.is_sorted_by(|a, b| a < b).then(|| times.into()).ok_or(Corruption::Layout("its times do not increase"))
    }

    pub(in crate::block) fn decode_integers(self, count: usize) -> Result<Vec<i64>, Corruption> {
        self.decode_dense(NumberKind::Integer, count).unwrap_or_else(|| {
            let mut values = Vec::new();
            codec::decode_i64(self.encoding, self.bytes, count, &mut values)?;
            Ok(values)
        })
    }

    /// Returns `None` if the values have another encoding.
    pub(in crate::block) fn decode_dense(self, kind: NumberKind, count: usize) -> Option<Result<Vec<i64>, Corruption>> {
        let malformed = Corruption::Layout("a dense column is malformed");
        (self.encoding == DENSE).then(|| kind.decode(self.bytes, count).ok_or(malformed))
    }

    /// Appends `count` texts.
    pub(in crate::block) fn decode_texts(self, count: usize, texts: &mut Texts) -> Result<(), Corruption> {
        match self.encoding {
            NUMBER_LISTS => number_lists::decode(self.bytes, count, texts)
                .ok_or(Corruption::Layout("a column of lists of numbers is malformed")),
            encoding => Ok(codec::decode_str(encoding, self.bytes, count, texts)?),
        }
    }
}

/// Appends times or the numbers of series, with their encoding and length.
pub(in crate::block) fn put_integers(values: &[i64], out: &mut Vec<u8>) {
    let mut bytes = Vec::new();
    let mut encoding = codec::encode_i64(values, &mut bytes) as u8;
    // Late rows cost bit packing little on average, and still three times what they need.
    if bytes.len() > 32 && replace_by_dense(NumberKind::Integer, values, &mut bytes) {
        encoding = DENSE;
    }
    out.push(encoding);
    varint::put(bytes.len() as u64, out);
    out.extend(bytes);
}

/// Appends the columns of a chunk. With `may_be_dense`, those for which it pays get the dense encoding.
pub(in crate::block) fn put_columns(
    chunk: &Chunk,
    (kind, may_be_dense): (ChunkKind, bool),
    types: &[FieldType],
    out: &mut Vec<u8>,
) {
    let mut values = Vec::new();
    for column in chunk.columns() {
        let (field_type, cells) = (types[usize::from(column.number())], column.cells());
        values.clear();
        let packed = body::put_cells(chunk, cells, field_type, Effort::Thorough, &mut values);
        let number_kind =
            NumberKind::of(field_type).filter(|_| may_be_dense && is_worth_trying(column, packed, &values));
        let is_dense = number_kind.is_some_and(|number_kind| {
            replace_by_dense(number_kind, &Vec::from_iter(cells.iter().map(|cell| cell.cast_signed())), &mut values)
        });
        let mut encoding = if is_dense { DENSE } else { packed as u8 };
        // Each later read has to write the digits again, which is only worth it for half of the bytes.
        if (field_type, may_be_dense) == (FieldType::Str, true)
            && packed != Encoding::Constant
            && let Some(lists) = number_lists::encode(cells.iter().map(|cell| chunk.string(*cell)))
            && lists.len() < values.len() / 2
        {
            (encoding, values) = (NUMBER_LISTS, lists);
        }
        let has_statistics = cells.len() >= STATISTICS_VALUES_MIN && !is_constant(field_type, encoding);
        let statistics = has_statistics.then(|| kind.statistics(field_type, cells)).flatten();
        varint::put(column.number().into(), out);
        out.push(field_type as u8 | if column.present().is_some() { HAS_BITMAP } else { 0 } | encoding << 4);
        varint::put((values.len() as u64) << 1 | u64::from(statistics.is_some()), out);
        body::put_bitmap(column, chunk.times().len(), out);
        if let Some(statistics) = statistics {
            statistics.put(out);
        }
        out.extend_from_slice(&values);
    }
}

fn is_worth_trying(column: &Column, packed: Encoding, bytes: &[u8]) -> bool {
    match packed {
        Encoding::Constant => false,
        Encoding::Runs => true,
        _ => 8 * bytes.len().saturating_sub(PACKED_HEAD_BYTES) >= PACKED_BITS_MIN * column.cells().len(),
    }
}

/// Replaces `packed` by the dense encoding, if that saves a sixteenth. Less is not worth the time of each later read.
fn replace_by_dense(kind: NumberKind, values: &[i64], packed: &mut Vec<u8>) -> bool {
    let mut bytes = Vec::with_capacity(packed.len());
    dense::encode(kind, values, &mut bytes);
    let pays = bytes.len() + packed.len() / 16 < packed.len();
    if pays {
        *packed = bytes;
    }
    pays
}

/// True if the statistics follow from the one number that is stored.
fn is_constant(field_type: FieldType, encoding: u8) -> bool {
    encoding == Encoding::Constant as u8 && NumberKind::of(field_type).is_some()
}

/// Reads the header of a column, and passes its values.
pub(in crate::block) fn take_column_header<'a>(
    bytes: &mut &'a [u8],
    kind: ChunkKind,
    rows: usize,
) -> Result<ColumnHeader<'a>, Corruption> {
    let number = varint::take_as(bytes).ok_or(SHORT)?;
    let flags = body::take_u8(bytes)?;
    let field_type = body::stored_type(flags & (HAS_BITMAP - 1))?;
    let length: usize = varint::take_as(bytes).ok_or(SHORT)?;
    let (present, count) = body::take_presence(bytes, flags & HAS_BITMAP != 0, rows)?;
    let stored = if length & 1 == 1 { Statistics::take(field_type, count, bytes).ok_or(SHORT)? } else { None };
    let values = EncodedValues { encoding: flags >> 4, bytes: bytes.split_off(..length >> 1).ok_or(SHORT)? };
    let statistics = match values.bytes.try_into() {
        _ if kind == ChunkKind::Shared => None,
        Ok(cell) if is_constant(field_type, values.encoding) => {
            Statistics::of_constant(field_type, u64::from_le_bytes(cell), count)
        }
        _ => stored,
    };
    Ok(ColumnHeader { number, field_type, present, count, statistics, values })
}
