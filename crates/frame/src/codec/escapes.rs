//! Codec for narrow words that mostly lie close together, such as the steps of a slow random walk. Each word inside a
//! window has a short code. All others share one more code, the escape, and are stored separately.
//!
//! Layout: `width:u8 high_width:u8 lo:u8 escapes:u16`, `count * width` bits of codes, `escapes * high_width` bits of
//! other words. The window begins at `lo` and has one word fewer than there are codes. A code is the distance of a word
//! from `lo`; the highest code is the escape. The other words are numbered from 0 upwards and skip the window, so no
//! number stands for a word inside it.
//!
//! The number of escapes must never be trusted: unless as many codes are escapes, nothing is read.

use super::bits::{self, BLOCK, Block, mask};
use super::input::Input;
use super::pack::{bit_length, put_bits, take_bits};
use super::{CodecError, VALUES_MAX, with_scratch};
use crate::cpu::vectorized;

/// Bits of the widest words that this codec is tried for. Each such word has a counter of its own.
pub(super) const WIDEST_MAX: u32 = 6;
/// Bits of the widest code.
const WIDTH_MAX: u32 = WIDEST_MAX - 1;
/// Bytes in front of the codes.
const HEADER_BYTES: usize = 5;
/// Words whose count fits a byte.
const PART: usize = 128;

/// Number of occurrences of each narrow word.
pub(super) struct Counts([u16; 1 << WIDEST_MAX]);

impl Counts {
    /// Counts `words` minus `base`, which have `widest` bits at most. As bytes, a whole vector of them is compared with
    /// one word at a time, which is faster than a counter in memory for each.
    pub(super) fn of(base: u64, widest: u32, words: &[u64]) -> Self {
        let mut counts = [0; 1 << WIDEST_MAX];
        let mut bytes = [u8::MAX; VALUES_MAX];
        vectorized(
            #[inline(always)]
            || {
                bytes.iter_mut().zip(words).for_each(|(byte, word)| *byte = word.wrapping_sub(base) as u8);
                let parts = &bytes.as_chunks::<PART>().0[..words.len().div_ceil(PART)];
                for (count, word) in counts[..1 << widest].iter_mut().zip(0..) {
                    for part in parts {
                        *count += u16::from(part.iter().fold(0, |count, byte| count + u8::from(*byte == word)));
                    }
                }
            },
        );
        Self(counts)
    }

    /// Returns the number of words that have more than `width` bits.
    pub(super) fn wider_than(&self, width: u32) -> usize {
        self.0[1 << width..].iter().map(|count| usize::from(*count)).sum()
    }
}

/// Window of words that have codes of their own.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    /// Lowest word of the window.
    lo: u64,
    /// Bits of a code.
    width: u32,
    /// Number of words outside the window.
    escapes: usize,
    /// Bits of each word outside the window.
    high_width: u32,
    /// Bytes of the whole encoding, with the byte that marks it.
    pub(super) bytes: usize,
}

impl Window {
    /// Returns the window with which `count` words take the fewest bytes. The widest of them has `widest` bits.
    pub(super) fn cheapest(counts: &Counts, count: usize, widest: u32) -> Option<Self> {
        let counts = &counts.0[..1 << widest];
        let mut below = [0; (1 << WIDEST_MAX) + 1];
        for (word, count) in counts.iter().enumerate() {
            below[word + 1] = below[word] + count;
        }
        let below = &below[..=counts.len()];
        let greatest = counts.iter().rposition(|count| *count > 0)?;
        let of_width = |width| Self::of_width(width, counts, below, greatest, count);
        (1..widest).map(of_width).min_by_key(|window| window.bytes)
    }

    /// Returns the best window for codes of `width` bits, fewer than `greatest` has. `below` holds, for each word, the
    /// number of lower ones.
    fn of_width(width: u32, counts: &[u16], below: &[u16], greatest: usize, count: usize) -> Self {
        let size = mask(width) as usize; // at most 31
        let with = |lo: usize, greatest_other: usize| {
            let high_width = bit_length(greatest_other as u64); // below 64
            let escapes = count - usize::from(below[lo + size] - below[lo]);
            let bytes = HEADER_BYTES + 1 + bits::bytes_of(count, width) + bits::bytes_of(escapes, high_width);
            Self { lo: lo as u64, width, escapes, high_width, bytes }
        };
        // All windows except the highest one leave out the greatest word. So the words outside have the same width for
        // all of these, and the window that leaves out the fewest words is the best of them.
        let last = greatest + 1 - size;
        let lo = (0..last).max_by_key(|lo| below[lo + size] - below[*lo]).unwrap_or(0);
        let lower = with(lo, greatest - size);
        let upper = with(last, counts[..last].iter().rposition(|count| *count > 0).unwrap_or(0));
        if lower.bytes <= upper.bytes { lower } else { upper }
    }

    /// Encodes `words` minus `base` and appends them.
    pub(super) fn put(self, base: u64, words: &[u64], out: &mut Vec<u8>) {
        out.extend_from_slice(&[self.width as u8, self.high_width as u8, self.lo as u8]); // all below 64
        out.extend_from_slice(&(self.escapes as u16).to_le_bytes()); // at most VALUES_MAX
        let escape = mask(self.width);
        with_scratch(self.escapes, |others| {
            let mut others_left = others.iter_mut();
            for words in words.chunks(BLOCK) {
                let mut codes = [0; BLOCK];
                let mut escapes = self.code(base, words, &mut codes);
                while escapes != 0 {
                    let word = words[escapes.trailing_zeros() as usize].wrapping_sub(base);
                    *others_left.next().expect("they were counted") = word - if word < self.lo { 0 } else { escape };
                    escapes &= escapes - 1;
                }
                // A block takes whole bytes, so that the next one continues where it ends.
                put_bits(0, self.width, &codes[..words.len()], out);
            }
            put_bits(0, self.high_width, others, out);
        });
    }

    /// Writes the codes of up to a block of `words` minus `base`. Returns a bit for each escape.
    fn code(self, base: u64, words: &[u64], codes: &mut Block) -> u64 {
        let (first, escape) = (base.wrapping_add(self.lo), mask(self.width));
        vectorized(
            #[inline(always)]
            move || {
                let mut escapes = 0;
                for (at, (word, code)) in words.iter().zip(codes).enumerate() {
                    // Words below the window wrap to large numbers, and so become escapes too.
                    *code = word.wrapping_sub(first).min(escape);
                    escapes |= u64::from(*code == escape) << at;
                }
                escapes
            },
        )
    }
}

/// Encoded words, after all checks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Escaped<'a> {
    lo: u64,
    pub(super) width: u32,
    pub(super) codes: &'a [u8],
    high_width: u32,
    escapes: usize,
    others: &'a [u8],
}

impl<'a> Escaped<'a> {
    /// Reads `count` words from the front of `input`. The caller has limited `count`.
    pub(super) fn take(input: &mut Input<'a>, count: usize) -> Result<Self, CodecError> {
        let (width, high_width, lo) = (u32::from(input.u8()?), u32::from(input.u8()?), u64::from(input.u8()?));
        let escapes = usize::from(input.u16()?);
        if !(1..=WIDTH_MAX).contains(&width) || high_width > WIDEST_MAX || lo + mask(width) > 1 << WIDEST_MAX {
            return Err(CodecError::Malformed("a window that cannot be"));
        }
        if escapes > count {
            return Err(CodecError::Malformed("more escapes than words"));
        }
        let codes = take_bits(input, width, count)?;
        if count_escapes(width, codes) != escapes {
            return Err(CodecError::Malformed("escapes of another number than the codes say"));
        }
        let others = take_bits(input, high_width, escapes)?;
        Ok(Self { lo, width, codes, high_width, escapes, others })
    }

    pub(super) fn reader(self) -> Reader<'a> {
        Reader { stored: self, ahead: [0; AHEAD], unpacked: 0, next: 0 }
    }
}

/// Counts the escapes among the packed `codes`. All bits of an escape are set. Spare bits are zero, so they never
/// count.
fn count_escapes(width: u32, codes: &[u8]) -> usize {
    // Number of bytes that hold eight codes or more without a rest, and the lowest bit of each code.
    let (step, lowest) = match width {
        1 => (8, u64::MAX),
        2 => (8, 0x5555_5555_5555_5555),
        3 => (6, 0x0000_2492_4924_9249),
        4 => (8, 0x1111_1111_1111_1111),
        _ => (5, 0x0000_0008_4210_8421),
    };
    let mut count = 0;
    for start in (0..codes.len()).step_by(step) {
        let rest = &codes[start..];
        let load = rest.first_chunk().map_or_else(
            || {
                let mut eight = [0; 8];
                eight[..rest.len()].copy_from_slice(rest);
                u64::from_le_bytes(eight)
            },
            |eight| u64::from_le_bytes(*eight),
        );
        let set = (1..width).fold(load, |set, shift| set & load >> shift);
        count += (set & lowest).count_ones() as usize;
    }
    count
}

/// Size of the buffer for words outside the window. Two blocks are enough for all escapes of one block of codes,
/// wherever in a block of words these begin.
const AHEAD: usize = 2 * BLOCK;

/// Replaces codes by words, block by block.
pub(super) struct Reader<'a> {
    stored: Escaped<'a>,
    /// Ring buffer of the next words from outside the window.
    ahead: [u64; AHEAD],
    unpacked: usize,
    next: usize,
}

impl Reader<'_> {
    /// Replaces the next codes by their words. Entries behind the last code become arbitrary words.
    pub(super) fn replace(&mut self, block: &mut Block) {
        while self.unpacked < self.stored.escapes.min(self.next + BLOCK) {
            self.unpack();
        }
        let (lo, escape) = (self.stored.lo, mask(self.stored.width));
        // All codes are converted at once, and the few escapes are overwritten afterwards. A branch for each word would
        // be mispredicted at each escape.
        let codes = &mut *block;
        let mut escapes = vectorized(
            #[inline(always)]
            move || {
                let mut escapes = 0_u64;
                for (at, word) in codes.iter_mut().enumerate() {
                    escapes |= u64::from(*word == escape) << at;
                    *word += lo;
                }
                escapes
            },
        );
        while escapes != 0 {
            block[escapes.trailing_zeros() as usize] = self.ahead[self.next % AHEAD];
            self.next += 1;
            escapes &= escapes - 1;
        }
    }

    fn unpack(&mut self) {
        let Escaped { lo, width, high_width, others, .. } = self.stored;
        let index = self.unpacked / BLOCK;
        let half = &mut self.ahead.as_chunks_mut::<BLOCK>().0[index % (AHEAD / BLOCK)];
        bits::unpack(high_width, others, index, half);
        half.iter_mut().for_each(|word| *word += if *word < lo { 0 } else { mask(width) });
        self.unpacked += BLOCK;
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Returns the bytes that the layout takes with this window, counted word by word.
    fn bytes_with(width: u32, lo: u64, words: &[u64]) -> usize {
        let size = mask(width);
        let others = || words.iter().filter(|word| **word < lo || **word >= lo + size);
        let numbers = others().map(|word| if *word < lo { *word } else { word - size });
        let high_width = numbers.max().map_or(0, bit_length);
        1 + 5 + (words.len() * width as usize).div_ceil(8) + (others().count() * high_width as usize).div_ceil(8)
    }

    proptest! {
        #[test]
        fn no_window_takes_less(
            words in vec((0..64_u64, 0..64_u64).prop_map(|(a, b)| a & b), 64..300),
            shift in 0..5_u32,
        ) {
            let words: Vec<u64> = words.iter().map(|word| word >> shift).collect();
            let widest = words.iter().fold(0, |widest, word| widest.max(bit_length(*word)));
            prop_assume!(widest >= 2);
            let found = Window::cheapest(&Counts::of(0, widest, &words), words.len(), widest).expect("there are words");
            let windows = (1..widest).flat_map(|width| (0..64 - mask(width)).map(move |lo| (width, lo)));
            let least = windows.map(|(width, lo)| bytes_with(width, lo, &words)).min();
            prop_assert_eq!(Some(found.bytes), least);
            prop_assert_eq!(found.bytes, bytes_with(found.width, found.lo, &words));
        }

        #[test]
        fn escapes_are_counted(width in 1..=WIDTH_MAX, words in vec(any::<u64>(), 0..200)) {
            let escapes = words.iter().filter(|word| *word & mask(width) == mask(width)).count();
            let mut codes = Vec::new();
            put_bits(0, width, &words, &mut codes);
            prop_assert_eq!(count_escapes(width, &codes), escapes);
        }
    }
}
