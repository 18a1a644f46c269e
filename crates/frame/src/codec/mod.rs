//! Codecs for columns. They encode up to [`VALUES_MAX`] values of one type as bytes, plus one byte that names the
//! encoding. For each column, the smallest of a few cheap candidates is chosen. Layout:
//! `docs/internals/formats/block.md`.
//!
//! Encoders and decoders append to a buffer of the caller, so that a column of many pieces is read into one buffer. For
//! numbers, all temporary data lies on the stack. The codecs are pure and total: any bytes give values or a
//! [`CodecError`], which leaves the buffer unchanged. They never allocate for more values than the caller asked for, or
//! for more text than the bytes hold. They know neither what the values mean nor where they are stored: blocks on disk
//! use them, and so do frames.

// In reading order: the packing of words, then one file for each family of types.
mod input;

mod bits;

mod pack;

mod escapes;

mod factor;

mod runs;

mod integers;

mod booleans;

mod decimals;

mod floats;

mod texts;

mod effort;

pub use booleans::{decode_bool, encode_bool};
pub use effort::Effort;
pub use floats::{decode_f64, encode_f64};
pub use integers::{decode_i64, decode_u64, encode_i64, encode_u64};
pub use texts::{Span, Texts, decode_str, encode_str};

/// Number of values of one column that are encoded together, at most.
pub const VALUES_MAX: usize = 1_024;
/// Number of values in a short column, such as that of a memtable or of a small request.
const SHORT_VALUES_MAX: usize = 128;

/// Layout of a column's values. The numbers are stored: never renumber.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Encoding {
    /// The values one after another.
    Plain = 0,
    /// One value for all rows.
    Constant = 1,
    /// Bit-packed offsets from a base. For texts: their bit-packed lengths, then the texts.
    Packed = 2,
    /// The first value, and the bit-packed differences of neighbours.
    Delta = 3,
    /// Floats as integers over one power of ten.
    Decimal = 4,
    /// The first float, and the bit-packed XOR of each float with the one before.
    Xor = 5,
    /// Each distinct text once, and bit-packed indexes into that list.
    Dictionary = 6,
    /// The value and the length of each run of equal values.
    Runs = 7,
    /// Decimals, and the bits of the few values that are not decimals.
    Exceptions = 8,
}

impl Encoding {
    /// All encodings, in stored order.
    pub const ALL: [Self; 9] = [
        Self::Plain,
        Self::Constant,
        Self::Packed,
        Self::Delta,
        Self::Decimal,
        Self::Xor,
        Self::Dictionary,
        Self::Runs,
        Self::Exceptions,
    ];

    /// Returns the encoding with this stored number, if there is one.
    pub fn from_stored(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|encoding| *encoding as u8 == number)
    }
}

/// Reason why bytes cannot be decoded as a column.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CodecError {
    /// More values than are ever encoded together.
    #[error("{0} values were asked for, and at most {VALUES_MAX} are encoded together")]
    TooMany(usize),
    /// An encoding that does not exist for this type.
    #[error("encoding {encoding} is invalid for {values}")]
    Encoding {
        /// Stored number of the encoding.
        encoding: u8,
        /// Type of values that was expected, in words.
        values: &'static str,
    },
    /// Bytes that are not a valid column.
    #[error("the values are malformed: {0}")]
    Malformed(&'static str),
}

/// Refuses a number of values for which no memory should be reserved.
fn check_count(count: usize) -> Result<(), CodecError> {
    if count <= VALUES_MAX { Ok(()) } else { Err(CodecError::TooMany(count)) }
}

/// Reserves memory for `count` values and lets `decode` append them to `out`. After an error, `out` is unchanged.
#[inline(always)]
fn all_or_nothing<T>(
    count: usize,
    out: &mut Vec<T>,
    decode: impl FnOnce(&mut Vec<T>) -> Result<(), CodecError>,
) -> Result<(), CodecError> {
    check_count(count)?;
    let start = out.len();
    out.reserve(count);
    let decoded = decode(out);
    if decoded.is_err() {
        out.truncate(start);
    }
    decoded
}

/// Calls `job` with `count` zeros on the stack, at most [`VALUES_MAX`]. A short column clears fewer than that.
#[inline(always)]
fn with_scratch<T>(count: usize, job: impl FnOnce(&mut [u64]) -> T) -> T {
    let (mut short, mut long);
    job(if count <= SHORT_VALUES_MAX {
        short = [0; SHORT_VALUES_MAX];
        &mut short[..count]
    } else {
        long = [0; VALUES_MAX];
        &mut long[..count]
    })
}

/// Panics if there are too many values to encode together.
fn assert_count(count: usize) {
    assert!(count <= VALUES_MAX, "{count} values in one column, {VALUES_MAX} are encoded together at most");
}

#[cfg(test)]
mod tests;
