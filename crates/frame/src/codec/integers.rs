//! Codec for integers.
//!
//! All arithmetic wraps, so that extreme values only cost space. Unsigned integers are encoded like the signed ones
//! with the same bits. They come back unchanged; only values on both sides of 2^63 could be packed better.

use super::bits::{BLOCK, Block, bytes_of};
use super::factor::Factor;
use super::input::Input;
use super::pack::{Packed, Plan, bit_length, factor_bytes, put_factor};
use super::{CodecError, Encoding, VALUES_MAX, all_or_nothing, assert_count, runs, with_scratch};
use crate::cpu::vectorized;

/// Differences or values with fewer bits are not searched for outliers.
const OUTLIER_BITS_MIN: u32 = 8;
/// Offsets with fewer bits are not divided by a common factor: escapes make them as small.
const FACTOR_BITS_MIN: u32 = 3;
/// One value in so many may lie far below all others.
const OUTLIERS_ONE_IN: usize = 64;
/// From this number of values on, equal steps are stored as one difference without trying more: the packed values would
/// take more.
const REGULAR_MIN: usize = 64;

/// A function that appends words in a form that [`decode_blocks`] reads.
pub(super) type WordEncoder = fn(&[u64], &mut Vec<u8>) -> Encoding;

/// Encodes `values`, at most [`VALUES_MAX`], appends them to `out` and returns the encoding.
pub fn encode_i64(values: &[i64], out: &mut Vec<u8>) -> Encoding {
    with_words(values, |words| encode_u64(words, out))
}

/// Calls `encode` with the bits of `values`, at most [`VALUES_MAX`].
pub(super) fn with_words(values: &[i64], encode: impl FnOnce(&[u64]) -> Encoding) -> Encoding {
    assert_count(values.len());
    if let [only] = values {
        return encode(&[only.cast_unsigned()]);
    }
    with_scratch(values.len(), |words| {
        words.iter_mut().zip(values).for_each(|(word, value)| *word = value.cast_unsigned());
        encode(words)
    })
}

/// Encodes `values`, at most [`VALUES_MAX`], appends them to `out` and returns the encoding.
pub fn encode_u64(values: &[u64], out: &mut Vec<u8>) -> Encoding {
    assert_count(values.len());
    if let [only] = values {
        out.extend_from_slice(&only.to_le_bytes());
        return Encoding::Constant;
    }
    with_scratch(values.len().saturating_sub(1), |steps| {
        let changes = differences(values, steps);
        if !runs::may_pay(changes + 1, values.len()) {
            return encode_directly(values, steps, out);
        }
        runs::encode_shorter(values, out, |values, out| encode_directly(values, steps, out), encode_words)
    })
}

/// Encodes `values`, but not as runs.
pub(super) fn encode_words(values: &[u64], out: &mut Vec<u8>) -> Encoding {
    with_scratch(values.len().saturating_sub(1), |steps| {
        differences(values, steps);
        encode_directly(values, steps, out)
    })
}

/// Encodes `values`, whose differences are `steps`, but not as runs.
fn encode_directly(values: &[u64], steps: &[u64], out: &mut Vec<u8>) -> Encoding {
    let Some(first) = values.first() else { return Encoding::Plain };
    let (low, high) = range(steps);
    if (low, high) == (0, 0) {
        out.extend_from_slice(&first.to_le_bytes());
        return Encoding::Constant;
    }
    let steps = (FrameOfReference::within(low, high, usize::MAX, steps), steps);
    if low == high && values.len() >= REGULAR_MIN {
        return put_delta(*first, steps, out);
    }
    let (low, high) = range(values);
    let (plain, delta) = (8 * values.len(), 8 + steps.0.bytes());
    let level = FrameOfReference::within(low, high, delta, values);
    let packed = level.bytes();
    if plain <= packed.min(delta) {
        put_plain(values, out);
        Encoding::Plain
    } else if packed <= delta {
        level.put(values, out);
        Encoding::Packed
    } else {
        put_delta(*first, steps, out)
    }
}

fn put_plain(values: &[u64], out: &mut Vec<u8>) {
    out.extend(values.iter().flat_map(|value| value.to_le_bytes()));
}

fn put_delta(first: u64, (framed, steps): (FrameOfReference, &[u64]), out: &mut Vec<u8>) -> Encoding {
    out.extend_from_slice(&first.to_le_bytes());
    framed.put(steps, out);
    Encoding::Delta
}

/// Writes the difference of each value and the next to `steps`. Returns the number of those that are not 0.
fn differences(values: &[u64], steps: &mut [u64]) -> usize {
    let Some((_, later)) = values.split_first() else { return 0 };
    let take = |changes, (step, (a, b)): (&mut u64, (&u64, &u64))| {
        *step = b.wrapping_sub(*a);
        changes + usize::from(*step != 0)
    };
    vectorized(
        #[inline(always)]
        || steps.iter_mut().zip(values.iter().zip(later)).fold(0, take),
    )
}

/// Returns the least and the greatest word, compared as signed integers. Both are 0 if there is no word.
fn range(words: &[u64]) -> (u64, u64) {
    let Some(first) = words.first().map(|first| first.cast_signed()) else { return (0, 0) };
    let widen = |(low, high): (i64, i64), word: &u64| (low.min(word.cast_signed()), high.max(word.cast_signed()));
    let (low, high) = vectorized(
        #[inline(always)]
        || words.iter().fold((first, first), widen),
    );
    (low.cast_unsigned(), high.cast_unsigned())
}

/// Decodes `count` values written by [`encode_u64`], or the bits of values written by [`encode_i64`], and appends them
/// to `out`.
pub fn decode_u64(encoding: u8, bytes: &[u8], count: usize, out: &mut Vec<u64>) -> Result<(), CodecError> {
    all_or_nothing(count, out, |out| match Encoding::from_stored(encoding) {
        Some(Encoding::Runs) => runs::decode(bytes, count, out, decode_directly),
        _ => decode_directly(encoding, bytes, count, out),
    })
}

/// Decodes `count` values written by [`encode_i64`] and appends them to `out`.
pub fn decode_i64(encoding: u8, bytes: &[u8], count: usize, out: &mut Vec<i64>) -> Result<(), CodecError> {
    let directly = |encoding, bytes: &[u8], count, out: &mut Vec<i64>| {
        decode_blocks(encoding, bytes, count, |block, count| {
            out.extend(block[..count].iter().map(|word| word.cast_signed()));
        })
    };
    all_or_nothing(count, out, |out| match Encoding::from_stored(encoding) {
        Some(Encoding::Runs) => runs::decode(bytes, count, out, directly),
        _ => directly(encoding, bytes, count, out),
    })
}

fn decode_directly(encoding: u8, bytes: &[u8], count: usize, out: &mut Vec<u64>) -> Result<(), CodecError> {
    decode_blocks(encoding, bytes, count, |block, count| out.extend_from_slice(&block[..count]))
}

/// Decodes what [`encode_words`] wrote. Passes it to `each` block by block, with the number of values in the block.
#[inline(always)]
pub(super) fn decode_blocks(
    encoding: u8,
    bytes: &[u8],
    count: usize,
    mut each: impl FnMut(&mut Block, usize),
) -> Result<(), CodecError> {
    let mut input = Input::new(bytes);
    match Encoding::from_stored(encoding) {
        Some(Encoding::Plain) => {
            for words in input.take(8 * count)?.as_chunks().0.chunks(BLOCK) {
                let mut block = [0; BLOCK];
                block.iter_mut().zip(words).for_each(|(slot, word)| *slot = u64::from_le_bytes(*word));
                each(&mut block, words.len());
            }
        }
        Some(Encoding::Constant) => {
            let value = input.u64()?;
            (0..count).step_by(BLOCK).for_each(|start| each(&mut [value; BLOCK], (count - start).min(BLOCK)));
        }
        Some(Encoding::Packed) => {
            let base = input.u64()?;
            Packed::take(&mut input, count)?.blocks(count, |block, count| {
                block.iter_mut().for_each(|word| *word = word.wrapping_add(base));
                each(block, count);
            });
        }
        Some(Encoding::Delta) => {
            let (mut value, base) = (input.u64()?, input.u64()?);
            let steps = count.checked_sub(1).ok_or(CodecError::Malformed("differences of no value"))?;
            // Asks for one step more than there are. The value to which it leads is never returned.
            Packed::take(&mut input, steps)?.blocks(count, |block, count| {
                // In a loop of its own, this does not lengthen the chain of additions that wait for each other.
                block.iter_mut().for_each(|word| *word = word.wrapping_add(base));
                for word in block.iter_mut() {
                    value = value.wrapping_add(std::mem::replace(word, value));
                }
                each(block, count);
            });
        }
        _ => return Err(CodecError::Encoding { encoding, values: "integers" }),
    }
    input.end()
}

/// Words as offsets from a base (frame of reference).
struct FrameOfReference {
    base: u64,
    /// Common factor of all offsets, if dividing by it pays.
    factor: Option<Factor>,
    /// Packing of the offsets, after that division.
    plan: Plan,
}

impl FrameOfReference {
    /// Chooses the packing of `words`, whose least and greatest are `low` and `high`.
    ///
    /// The base is the least value. If a few values lie far below all others, the base is the least of the others; the
    /// offsets of the few then wrap and are patched. The differences of a counter that restarts are such a case.
    /// Offsets from the least value that have a common factor are divided by it.
    ///
    /// A result of more than `limit` bytes need not be the best.
    fn within(low: u64, high: u64, limit: usize, words: &[u64]) -> Self {
        let plan = Plan::within(low, bit_length(high.wrapping_sub(low)), words);
        let mut best = Self { base: low, factor: None, plan };
        for other in [lifted(low, &plan, words), divided(low, high, limit, &plan, words)].into_iter().flatten() {
            if other.bytes() < best.bytes() {
                best = other;
            }
        }
        best
    }

    /// Returns the number of bytes that [`FrameOfReference::put`] appends.
    fn bytes(&self) -> usize {
        8 + self.plan.bytes + self.factor.map_or(0, |factor| factor_bytes(factor.get()))
    }

    fn put(&self, words: &[u64], out: &mut Vec<u8>) {
        out.extend_from_slice(&self.base.to_le_bytes());
        let Some(factor) = self.factor else { return self.plan.pack(words, out) };
        let mut times = [0; VALUES_MAX];
        let times = &mut times[..words.len()];
        let misfit = factor.divide(self.base, words, times);
        assert_eq!(misfit, None, "no multiple of {factor:?}");
        put_factor(factor.get(), out);
        self.plan.pack(times, out);
    }
}

/// Uses the least of most `words` as the base, if a few lie far below. `plan` is the packing with the least of all as
/// the base.
fn lifted(low: u64, plan: &Plan, words: &[u64]) -> Option<FrameOfReference> {
    let top_bit = plan.widest.checked_sub(1).filter(|_| plan.widest >= OUTLIER_BITS_MIN)?;
    let high = words.iter().fold(0, |high, word| high + (word.wrapping_sub(low) >> top_bit));
    if words.len() - high as usize > words.len() / OUTLIERS_ONE_IN {
        return None;
    }
    let top = 1 << top_bit;
    let above = words.iter().map(|word| word.wrapping_sub(low)).filter(|offset| *offset >= top);
    let base = low.wrapping_add(above.min().unwrap_or(top));
    Some(FrameOfReference { base, factor: None, plan: Plan::over(base, words) })
}

/// Divides the offsets by their common factor, unless the result will hardly take less than `limit` bytes. `plan` is
/// the packing of the undivided offsets.
fn divided(low: u64, high: u64, limit: usize, plan: &Plan, words: &[u64]) -> Option<FrameOfReference> {
    if plan.widest < FACTOR_BITS_MIN {
        return None;
    }
    let guess = Factor::guess(low, words)?;
    let head = factor_bytes(guess);
    // No word gets shorter by more than the bits of the factor. This is checked before anything is divided.
    let saved = bytes_of(words.len(), bit_length(guess));
    if saved <= head || 8 + head + plan.bytes.saturating_sub(saved) > limit {
        return None;
    }
    let mut times = [0; VALUES_MAX];
    let (factor, times) = Factor::of(guess, low, words, &mut times)?;
    let widest = bit_length(high.wrapping_sub(low) / factor.get());
    Some(FrameOfReference { base: low, factor: Some(factor), plan: Plan::within(0, widest, times) })
}

/// Appends `words` in the form that [`take_framed`] reads.
pub(super) fn put_framed(words: &[u64], out: &mut Vec<u8>) {
    let (low, high) = range(words);
    FrameOfReference::within(low, high, usize::MAX, words).put(words, out);
}

/// Reads words written by [`put_framed`], as many as `words` has room for.
pub(super) fn take_framed(input: &mut Input<'_>, words: &mut [u64]) -> Result<(), CodecError> {
    let base = input.u64()?;
    Packed::take(input, words.len())?.write(words);
    words.iter_mut().for_each(|word| *word = word.wrapping_add(base));
    Ok(())
}
