//! Packed lists of numbers in protobuf. Varints of one and of two bytes need no branch, because neighbouring rows are
//! of different series, and a processor cannot predict their lengths.

use bytes::{Buf, BufMut, Bytes};
use prost::DecodeError;
use prost::encoding::{self, DecodeContext, WireType, decode_varint, encode_varint, encoded_len_varint};

/// Numbers that are encoded on the stack before they are passed to the buffer.
const CHUNK: usize = 64;
const VARINT_BYTES_MAX: usize = 10;
/// The least word whose varint has more than two bytes.
const LONG: u64 = 1 << 14;

/// An integer that is sent as the varint of a word.
pub(super) trait Varint: Copy {
    fn word(self) -> u64;
    fn of_word(word: u64) -> Self;
}

impl Varint for u64 {
    fn word(self) -> u64 {
        self
    }

    fn of_word(word: u64) -> Self {
        word
    }
}

/// The zigzag encoding of `sint64`.
impl Varint for i64 {
    fn word(self) -> u64 {
        (self << 1 ^ self >> 63).cast_unsigned()
    }

    fn of_word(word: u64) -> Self {
        (word >> 1 ^ (word & 1).wrapping_neg()).cast_signed()
    }
}

/// Returns 1 if the varint of a word below [`LONG`] has a second byte, and else 0.
fn second_byte(word: u64) -> u64 {
    word.wrapping_add(LONG - 0x80) >> 14 & 1
}

/// Returns the bytes of the varints alone.
fn content_len(values: &[impl Varint]) -> usize {
    let words = values.iter().map(|value| value.word());
    let (bits, seconds) = words.clone().fold((0, 0), |(bits, count), word| (bits | word, count + second_byte(word)));
    if bits < LONG { values.len() + seconds as usize } else { words.map(encoded_len_varint).sum() }
}

/// Returns the bytes that [`put_varints`] appends.
pub(super) fn varints_len(tag: u32, values: &[impl Varint]) -> usize {
    match content_len(values) {
        0 => 0,
        len => encoding::key_len(tag) + encoded_len_varint(len as u64) + len,
    }
}

/// Appends a field of integers, unless there are none.
pub(super) fn put_varints(tag: u32, values: &[impl Varint], buf: &mut impl BufMut) {
    put_head(tag, content_len(values), buf);
    for chunk in values.chunks(CHUNK) {
        let (mut bytes, mut len) = ([0; CHUNK * VARINT_BYTES_MAX], 0);
        for word in chunk.iter().map(|value| value.word()) {
            if word < LONG {
                let more = second_byte(word) as u8;
                bytes[len..][..2].copy_from_slice(&[word as u8 & 0x7f | more << 7, (word >> 7) as u8]);
                len += 1 + usize::from(more);
            } else {
                encode_varint(word, &mut &mut bytes[len..]);
                len += encoded_len_varint(word);
            }
        }
        buf.put_slice(&bytes[..len]);
    }
}

/// Appends a field of floats, unless there are none.
pub(super) fn put_doubles(tag: u32, values: &[f64], buf: &mut impl BufMut) {
    put_head(tag, size_of_val(values), buf);
    for chunk in values.chunks(CHUNK) {
        let mut bytes = [[0; 8]; CHUNK];
        bytes.iter_mut().zip(chunk).for_each(|(bytes, value)| *bytes = value.to_le_bytes());
        buf.put_slice(bytes[..chunk.len()].as_flattened());
    }
}

fn put_head(tag: u32, len: usize, buf: &mut impl BufMut) {
    if len > 0 {
        encoding::encode_key(tag, WireType::LengthDelimited, buf);
        encode_varint(len as u64, buf);
    }
}

/// Reads the length of a field and its integers, and appends them to `values`.
pub(super) fn take_varints<T: Varint>(
    values: &mut Vec<T>,
    buf: &mut impl Buf,
    ctx: DecodeContext,
) -> Result<(), DecodeError> {
    let content = take_content(buf, ctx)?;
    values.reserve(content.iter().filter(|byte| **byte < 0x80).count());
    let mut rest = &content[..];
    loop {
        let word = match *rest {
            [] => return Ok(()),
            [first, second, ..] if first & second < 0x80 => {
                let more = first >> 7;
                rest = &rest[1 + usize::from(more)..];
                u64::from(first & 0x7f) | u64::from(second * more) << 7
            }
            _ => decode_varint(&mut rest)?,
        };
        values.push(T::of_word(word));
    }
}

/// Reads the length of a field and its floats, and appends them to `values`.
pub(super) fn take_doubles(values: &mut Vec<f64>, buf: &mut impl Buf, ctx: DecodeContext) -> Result<(), DecodeError> {
    let content = take_content(buf, ctx.clone())?;
    let (whole, mut rest) = content.as_chunks();
    values.extend(whole.iter().map(|bytes| f64::from_le_bytes(*bytes)));
    // prost makes the error for a number that is cut short.
    if rest.is_empty() { Ok(()) } else { encoding::double::merge(WireType::SixtyFourBit, &mut 0.0, &mut rest, ctx) }
}

fn take_content(buf: &mut impl Buf, ctx: DecodeContext) -> Result<Bytes, DecodeError> {
    let mut content = Bytes::new();
    encoding::bytes::merge(WireType::LengthDelimited, &mut content, buf, ctx)?;
    Ok(content)
}
