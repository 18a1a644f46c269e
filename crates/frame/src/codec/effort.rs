//! Trades size for time. Values that are soon encoded again, such as those of a memtable, are not worth a search for
//! the smallest encoding. The decoders are the same for both efforts.

use super::bits::{BLOCK, bytes_of};
use super::integers::{encode_u64, encode_words, with_words};
use super::pack::{bit_length, put_bits};
use super::{Encoding, assert_count, floats};
use crate::cpu::vectorized;

/// Widest differences that are packed without a search. Wider ones often come from a few outliers or have a common
/// factor.
const QUICK_BITS_MAX: u32 = 12;
/// Bytes in front of the differences: the first value, the base and the width.
const HEADER_BYTES: usize = 8 + 8 + 1;

/// Effort that an encoder spends on the size of its result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effort {
    /// Packs narrow differences as they are.
    Quick,
    /// Takes the smallest of all candidates.
    Thorough,
}

impl Effort {
    /// Like [`super::encode_u64`].
    pub fn encode_u64(self, values: &[u64], out: &mut Vec<u8>) -> Encoding {
        assert_count(values.len());
        let quick = if self == Self::Quick { put_narrow(values, out) } else { None };
        quick.unwrap_or_else(|| encode_u64(values, out))
    }

    /// Like [`super::encode_i64`].
    pub fn encode_i64(self, values: &[i64], out: &mut Vec<u8>) -> Encoding {
        with_words(values, |words| self.encode_u64(words, out))
    }

    /// Like [`super::encode_f64`].
    pub fn encode_f64(self, values: &[f64], out: &mut Vec<u8>) -> Encoding {
        match self {
            Self::Quick => floats::encode_by(values, out, |words, out| {
                put_narrow(words, out).unwrap_or_else(|| encode_words(words, out))
            }),
            Self::Thorough => floats::encode_f64(values, out),
        }
    }
}

/// Appends `values` as differences, if all of these are close to their mean. Appends nothing otherwise.
fn put_narrow(values: &[u64], out: &mut Vec<u8>) -> Option<Encoding> {
    let [first, .., last] = *values else { return None };
    let (earlier, later) = (&values[..values.len() - 1], &values[1..]);
    let mean = (last.wrapping_sub(first).cast_signed() / later.len() as i64).cast_unsigned();
    let width = bit_length(vectorized(
        #[inline(always)]
        || earlier.iter().zip(later).fold(0, |all, (a, b)| all | zigzag(b.wrapping_sub(*a).wrapping_sub(mean))),
    ));
    if width > QUICK_BITS_MAX || HEADER_BYTES + bytes_of(later.len(), width) > 8 * values.len() {
        return None;
    }
    out.extend_from_slice(&first.to_le_bytes());
    if (mean, width) == (0, 0) {
        return Some(Encoding::Constant);
    }
    // Words whose zigzag has `width` bits lie in a range of that many bits around 0.
    let base = mean.wrapping_sub(1 << width >> 1);
    out.extend_from_slice(&base.to_le_bytes());
    out.push(width as u8); // at most QUICK_BITS_MAX
    for (earlier, later) in earlier.chunks(BLOCK).zip(later.chunks(BLOCK)) {
        let mut steps = [0; BLOCK];
        steps.iter_mut().zip(earlier.iter().zip(later)).for_each(|(step, (a, b))| *step = b.wrapping_sub(*a));
        // A block takes whole bytes, so that the next one continues where it ends.
        put_bits(base, width, &steps[..later.len()], out);
    }
    Some(Encoding::Delta)
}

/// Maps signed words of small magnitude to small unsigned ones.
#[inline(always)]
fn zigzag(word: u64) -> u64 {
    word << 1 ^ (word.cast_signed() >> 63).cast_unsigned()
}
