//! Bit packing. Each word takes as many bits as most of them need, and the few that need more are patched. All other
//! codecs build on this.
//!
//! Layout: `width:u8`, plus 128 if patches follow; `count * width` bits, least significant first, in whole bytes.
//! Patches: `patches:u16 high_width:u8`, their positions as `u16`, `patches * high_width` bits with the part of each
//! word above `width`. In place of a width, 65 means narrow words as in `escapes`. 66 means `factor:varint`, then words
//! as above, which are multiplied by it.
//!
//! The result must never take more room than with the width of the widest word.

use super::bits::{self, BLOCK, Block, SLACK, bytes_of, mask};
use super::escapes::{self, Counts, Escaped, Window};
use super::input::Input;
use super::{CodecError, VALUES_MAX};
use crate::cpu::vectorized;

/// Flag in the width byte: patches follow.
const PATCHED: u8 = 128;
/// Replaces the width if narrow words have codes and escapes.
const ESCAPED: u8 = 65;
/// Stands in front if the words are to be multiplied by a factor.
const FACTOR: u8 = 66;
/// Escapes must save one byte in so many, because they are slower to read.
const ESCAPES_SAVE_ONE_IN: usize = 16;
/// Bytes in front of the patches.
const PATCH_HEADER_BYTES: usize = 3;
/// Bytes of a patch's position.
const PLACE_BYTES: usize = 2;

const _: () = assert!(VALUES_MAX <= u16::MAX as usize, "a place fits its two bytes");

/// The best way to pack words minus a base.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    /// Subtracted from each word, wrapping.
    base: u64,
    /// Bits of each word.
    width: u32,
    /// Bits of the widest word.
    pub(super) widest: u32,
    /// Number of words that need more than `width` bits.
    patches: usize,
    /// Codes with escapes, if they take less than any width.
    window: Option<Window>,
    /// Bytes of the packed words.
    pub(super) bytes: usize,
}

impl Plan {
    /// Finds the packing with which `words` take the fewest bytes.
    pub(super) fn of(words: &[u64]) -> Self {
        Self::over(0, words)
    }

    /// Same as [`Plan::of`], for `words` minus `base`.
    pub(super) fn over(base: u64, words: &[u64]) -> Self {
        Self::within(base, bit_length(words.iter().fold(0, |all, word| all | word.wrapping_sub(base))), words)
    }

    /// Same as [`Plan::over`], if the widest of these words is known to have `widest` bits.
    pub(super) fn within(base: u64, widest: u32, words: &[u64]) -> Self {
        if (2..=escapes::WIDEST_MAX).contains(&widest) && words.len() >= BLOCK {
            return Self::of_narrow(base, widest, words);
        }
        Self::cheapest(base, widest, words.len(), |width| WiderWords::count(base, width, words))
    }

    /// Same as [`Plan::within`], for words that are narrow enough to count each value.
    fn of_narrow(base: u64, widest: u32, words: &[u64]) -> Self {
        let counts = Counts::of(base, widest, words);
        let plan = Self::cheapest(base, widest, words.len(), |width| WiderWords {
            count: counts.wider_than(width),
            rest_width: width,
        });
        match Window::cheapest(&counts, words.len(), widest) {
            Some(window) if window.bytes <= plan.bytes - plan.bytes.div_ceil(ESCAPES_SAVE_ONE_IN) => {
                Self { window: Some(window), bytes: window.bytes, ..plan }
            }
            _ => plan,
        }
    }

    /// Finds the width with which `count` words take the fewest bytes. Asks `wider_than` only for widths that may win,
    /// which are one or two in most columns: a narrower width never has fewer patches.
    fn cheapest(base: u64, widest: u32, count: usize, wider_than: impl Fn(u32) -> WiderWords) -> Self {
        let bytes = 1 + bytes_of(count, widest);
        let mut best = Self { base, width: widest, widest, patches: 0, window: None, bytes };
        let mut wider = WiderWords { count: 0, rest_width: widest };
        for width in (0..widest).rev() {
            if wider.rest_width > width && patched_bytes(count, (width, widest), wider.count) < best.bytes {
                wider = wider_than(width);
            }
            let bytes = patched_bytes(count, (width, widest), wider.count);
            if bytes < best.bytes {
                best = Self { width, patches: wider.count, bytes, ..best };
            }
        }
        best
    }

    /// Packs `words`, for which this plan was made, and appends them.
    pub(super) fn pack(self, words: &[u64], out: &mut Vec<u8>) {
        let start = out.len();
        out.reserve(self.bytes + SLACK);
        if let Some(window) = self.window {
            out.push(ESCAPED);
            window.put(self.base, words, out);
        } else {
            let width = self.width as u8; // at most 64
            out.push(if self.patches > 0 { width | PATCHED } else { width });
            put_bits(self.base, self.width, words, out);
            self.put_patches(words, out);
        }
        assert_eq!(out.len() - start, self.bytes, "{self:?} of {} words", words.len());
    }

    fn put_patches(self, words: &[u64], out: &mut Vec<u8>) {
        if self.patches == 0 {
            return;
        }
        let high_width = self.widest - self.width;
        out.extend_from_slice(&(self.patches as u16).to_le_bytes()); // at most VALUES_MAX
        out.push(high_width as u8);
        let mut highs = [0; VALUES_MAX];
        let mut found = 0;
        for (word, place) in words.iter().zip(0_u16..) {
            let high = word.wrapping_sub(self.base) & !mask(self.width);
            if high != 0 {
                out.extend_from_slice(&place.to_le_bytes());
                highs[found] = high >> self.width;
                found += 1;
            }
        }
        put_bits(0, high_width, &highs[..found], out);
    }
}

/// Returns the bytes of `count` words of `width` bits, of which `patches` have up to `widest`.
fn patched_bytes(count: usize, (width, widest): (u32, u32), patches: usize) -> usize {
    1 + bytes_of(count, width) + PATCH_HEADER_BYTES + patches * PLACE_BYTES + bytes_of(patches, widest - width)
}

/// The words that need more than some number of bits.
struct WiderWords {
    count: usize,
    /// Bits that are enough for all other words.
    rest_width: u32,
}

impl WiderWords {
    fn count(base: u64, width: u32, words: &[u64]) -> Self {
        let (count, rest) = vectorized(
            #[inline(always)]
            || {
                words.iter().map(|word| word.wrapping_sub(base)).fold((0, 0), |(count, rest), word| {
                    let is_wider = word >> width != 0;
                    (count + usize::from(is_wider), rest | if is_wider { 0 } else { word })
                })
            },
        );
        Self { count, rest_width: bit_length(rest) }
    }
}

/// Returns the bytes that a factor takes in front of the words.
pub(super) fn factor_bytes(factor: u64) -> usize {
    1 + bit_length(factor).div_ceil(7) as usize
}

/// Appends the factor by which the words that follow are multiplied, at least 2. It takes [`factor_bytes`].
pub(super) fn put_factor(factor: u64, out: &mut Vec<u8>) {
    out.push(FACTOR);
    let mut rest = factor;
    while rest > 127 {
        out.push((rest & 127) as u8 | 128);
        rest >>= 7;
    }
    out.push(rest as u8); // at most 127
}

/// Packed words. Everything has been checked except the words themselves.
#[derive(Debug)]
pub(super) struct Packed<'a> {
    /// Factor of all words; 1 for most columns.
    factor: u64,
    width: u32,
    bits: &'a [u8],
    /// Set if `bits` are codes with escapes.
    escaped: Option<Escaped<'a>>,
    high_width: u32,
    places: &'a [[u8; PLACE_BYTES]],
    highs: &'a [u8],
}

impl<'a> Packed<'a> {
    /// Reads `count` packed words from the front of `input`. The caller has limited `count`.
    pub(super) fn take(input: &mut Input<'a>, count: usize) -> Result<Self, CodecError> {
        let head = input.u8()?;
        if head != FACTOR {
            return Self::take_behind(head, input, count);
        }
        let factor = input.varint()?;
        if factor < 2 {
            return Err(CodecError::Malformed("a factor below 2"));
        }
        let head = input.u8()?;
        Ok(Self { factor, ..Self::take_behind(head, input, count)? })
    }

    /// Reads the rest behind the first byte, which is not [`FACTOR`].
    fn take_behind(head: u8, input: &mut Input<'a>, count: usize) -> Result<Self, CodecError> {
        let none = Self { factor: 1, width: 0, bits: &[], escaped: None, high_width: 0, places: &[], highs: &[] };
        if head == ESCAPED {
            let escaped = Escaped::take(input, count)?;
            return Ok(Self { width: escaped.width, bits: escaped.codes, escaped: Some(escaped), ..none });
        }
        let width = u32::from(head & !PATCHED);
        let bits = take_bits(input, width, count)?;
        let mut packed = Self { width, bits, ..none };
        if head & PATCHED == 0 {
            return Ok(packed);
        }
        let patches = usize::from(input.u16()?);
        packed.high_width = u32::from(input.u8()?);
        if patches > count || packed.high_width == 0 || width + packed.high_width > u64::BITS {
            return Err(CodecError::Malformed("patches that cannot be"));
        }
        packed.places = take_places(input, patches, count)?;
        packed.highs = take_bits(input, packed.high_width, patches)?;
        Ok(packed)
    }

    /// Unpacks `count` words. Passes them to `each` block by block, with the number of words in the block. If `count`
    /// is more than there are, the surplus words have no meaning.
    #[inline(always)]
    pub(super) fn blocks(&self, count: usize, mut each: impl FnMut(&mut Block, usize)) {
        let mut block = [0; BLOCK];
        let mut escaped = self.escaped.map(Escaped::reader);
        let mut patch = 0;
        for start in (0..count).step_by(BLOCK) {
            bits::unpack(self.width, self.bits, start / BLOCK, &mut block);
            if let Some(escaped) = &mut escaped {
                escaped.replace(&mut block);
            }
            while let Some(place) = self.places.get(patch) {
                let Some(word) = block.get_mut(usize::from(u16::from_le_bytes(*place)) - start) else { break };
                *word |= bits::get(self.high_width, self.highs, patch) << self.width;
                patch += 1;
            }
            if self.factor != 1 {
                block.iter_mut().for_each(|word| *word = word.wrapping_mul(self.factor));
            }
            each(&mut block, (count - start).min(BLOCK));
        }
    }

    /// Unpacks as many words as `words` has room for.
    pub(super) fn write(&self, words: &mut [u64]) {
        let mut at = 0;
        self.blocks(words.len(), |block, count| {
            words[at..at + count].copy_from_slice(&block[..count]);
            at += count;
        });
    }
}

/// Reads so many positions among `count` values. They must ascend.
pub(super) fn take_places<'a>(
    input: &mut Input<'a>,
    places: usize,
    count: usize,
) -> Result<&'a [[u8; PLACE_BYTES]], CodecError> {
    let places = input.take(places * PLACE_BYTES)?.as_chunks().0;
    let mut next = 0;
    for place in places {
        let place = usize::from(u16::from_le_bytes(*place));
        if place < next || place >= count {
            return Err(CodecError::Malformed("places out of order"));
        }
        next = place + 1;
    }
    Ok(places)
}

pub(super) fn bit_length(word: u64) -> u32 {
    u64::BITS - word.leading_zeros()
}

/// Packs the lower `width` bits of `words` minus `base` and appends them.
pub(super) fn put_bits(base: u64, width: u32, words: &[u64], out: &mut Vec<u8>) {
    let (start, step) = (out.len(), bytes_of(BLOCK, width));
    let end = start + bytes_of(words.len(), width);
    // A kernel writes whole blocks and some bytes behind them.
    out.resize(start + words.len().div_ceil(BLOCK) * step + SLACK, 0);
    let mut at = start;
    let (blocks, rest) = words.as_chunks::<BLOCK>();
    for words in blocks {
        bits::pack(width, &words.map(|word| word.wrapping_sub(base)), &mut out[at..]);
        at += step;
    }
    if !rest.is_empty() {
        let mut block = [0; BLOCK];
        block.iter_mut().zip(rest).for_each(|(slot, word)| *slot = word.wrapping_sub(base));
        bits::pack(width, &block, &mut out[at..]);
    }
    out.truncate(end);
}

/// Reads the bits of `count` words. Checks only that the spare bits are zero.
pub(super) fn take_bits<'a>(input: &mut Input<'a>, width: u32, count: usize) -> Result<&'a [u8], CodecError> {
    if width > u64::BITS {
        return Err(CodecError::Malformed("words of more than 64 bits"));
    }
    let bytes = input.take(bytes_of(count, width))?;
    let spare = (8 * bytes.len() - count * width as usize) as u32;
    if bytes.last().is_some_and(|last| last.leading_zeros() < spare) {
        return Err(CodecError::Malformed("spare bits that are set"));
    }
    Ok(bytes)
}
