//! Columns of any length, stored as codec blocks one after another. Each block has its encoding and its length in
//! front.
//!
//! Reading is total. It never allocates for more values than the caller asks for, and the caller has limited that
//! number.

use crate::codec::{self, CodecError, Encoding};
use crate::column::List;

/// Encoding and length before the bytes of a block.
const HEAD_BYTES: usize = 3;

const _: () = assert!(8 * codec::VALUES_MAX <= u16::MAX as usize, "a block's length fits its two bytes");

/// Returns the bytes that block headers add to a column of so many values. The values never take more than in plain
/// form.
pub(crate) fn heads_bytes(values: usize) -> usize {
    HEAD_BYTES * values.div_ceil(codec::VALUES_MAX)
}

/// A type of values for which there are codecs.
pub(crate) trait CodecValue: Copy + 'static {
    fn encode(values: &[Self], out: &mut Vec<u8>) -> Encoding;
    fn decode(encoding: u8, bytes: &[u8], count: usize, out: &mut Vec<Self>) -> Result<(), CodecError>;
    /// Returns the value of an [`Encoding::Constant`] block of eight bytes, for the types that have such blocks.
    fn constant(bytes: [u8; 8]) -> Option<Self>;
}

macro_rules! coded {
    ($values:ty, $encode:path, $decode:path, $constant:expr) => {
        impl CodecValue for $values {
            fn encode(values: &[Self], out: &mut Vec<u8>) -> Encoding {
                $encode(values, out)
            }

            fn decode(encoding: u8, bytes: &[u8], count: usize, out: &mut Vec<Self>) -> Result<(), CodecError> {
                $decode(encoding, bytes, count, out)
            }

            fn constant(bytes: [u8; 8]) -> Option<Self> {
                $constant(bytes)
            }
        }
    };
}

coded!(f64, codec::encode_f64, codec::decode_f64, |bytes| Some(f64::from_le_bytes(bytes)));
coded!(i64, codec::encode_i64, codec::decode_i64, |bytes| Some(i64::from_le_bytes(bytes)));
coded!(u64, codec::encode_u64, codec::decode_u64, |bytes| Some(u64::from_le_bytes(bytes)));
coded!(bool, codec::encode_bool, codec::decode_bool, |_| None);

/// Appends `values` as blocks.
pub(crate) fn put<T: CodecValue>(values: &[T], out: &mut Vec<u8>) {
    put_by(values, out, T::encode);
}

/// Appends floats as blocks, without a search for a smaller encoding.
pub(crate) fn put_plain(values: &[f64], out: &mut Vec<u8>) {
    put_by(values, out, |block, out| {
        out.extend(block.iter().flat_map(|value| value.to_le_bytes()));
        Encoding::Plain
    });
}

fn put_by<T>(values: &[T], out: &mut Vec<u8>, encode: impl Fn(&[T], &mut Vec<u8>) -> Encoding) {
    for block in values.chunks(codec::VALUES_MAX) {
        let head = out.len();
        out.extend_from_slice(&[0; HEAD_BYTES]);
        let encoding = encode(block, out);
        let bytes = u16::try_from(out.len() - head - HEAD_BYTES).expect("never more than plain");
        out[head] = encoding as u8;
        out[head + 1..head + HEAD_BYTES].copy_from_slice(&bytes.to_le_bytes());
    }
}

/// Decodes `count` values from the front of `bytes`. Returns them and the bytes behind them.
#[inline]
pub(crate) fn take<T: CodecValue>(bytes: &[u8], count: usize) -> Result<(List<T>, &[u8]), CodecError> {
    if count == 1
        && let Some(rest) = bytes.strip_prefix(&[Encoding::Constant as u8, 8, 0])
        && let Some((value, rest)) = rest.split_first_chunk()
        && let Some(value) = T::constant(*value)
    {
        return Ok(([value].into(), rest));
    }
    take_blocks(bytes, count).map(|(values, rest)| (values.into(), rest))
}

fn take_blocks<T: CodecValue>(mut bytes: &[u8], count: usize) -> Result<(Vec<T>, &[u8]), CodecError> {
    const SHORT: CodecError = CodecError::Malformed("a column is truncated");
    let mut values = Vec::with_capacity(count);
    while values.len() < count {
        let (head, rest) = bytes.split_first_chunk::<HEAD_BYTES>().ok_or(SHORT)?;
        let length = usize::from(u16::from_le_bytes([head[1], head[2]]));
        let (block, rest) = rest.split_at_checked(length).ok_or(SHORT)?;
        T::decode(head[0], block, (count - values.len()).min(codec::VALUES_MAX), &mut values)?;
        bytes = rest;
    }
    Ok((values, bytes))
}
