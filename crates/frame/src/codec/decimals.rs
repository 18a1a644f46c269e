//! Codec for floats that are decimals with few digits, as most floats that people store are. They become integers over
//! one power of ten.
//!
//! Layout: `exponent:u8 encoding:u8`, then the integers in that encoding. If there are exceptions, they stand in front:
//! `exceptions:u16`, their positions as `u16`, `base:u64`, packed (bits − base).
//!
//! A value is stored as a decimal only if it comes back with the same bits. NaN, infinities and -0.0 do not. The
//! integers must stay below 2^51, because all calculations with them rely on it.

use super::input::Input;
use super::integers::{WordEncoder, decode_blocks, put_framed, take_framed};
use super::pack::take_places;
use super::{CodecError, Encoding, VALUES_MAX};
use crate::cpu::vectorized;

/// Powers of ten by which a column may be scaled. All are exact, so that a division rounds only once.
const POWERS: [f64; 15] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14];
/// 1.5 * 2^52, which rounds numbers that are added to it. Between 2^52 and 2^53, the lowest bit of a float counts ones.
/// So adding a number of up to 2^51 rounds it to an integer, and the bits of the sum count up like an integer.
const ROUNDING: f64 = 6_755_399_441_055_744.0;
/// Greatest integer. 2^51 would still be added correctly, but could not be recovered on both sides of 0.
const WHOLE_MAX: u64 = (1 << 51) - 1;
/// Values that are processed together, so that the compiler can vectorise the loop.
const STRIDE: usize = 64;
/// One value in so many may have more digits than the others. As an exception, it costs about as much as two or three
/// more bits for each of the others.
const LONGER_ONE_IN: usize = 32;
/// One value in so many may be no decimal at all. The exceptions then still cost less than the plain bits of all
/// values.
const OTHERS_ONE_IN: usize = 4;
/// Values that are sampled to find the next exponent.
const ASKED: usize = 9;

/// Encodes `values` as decimals, with exceptions if needed, and returns the encoding. Returns `None`, and appends
/// nothing, if too many of them are no decimals. `whole` is room for one integer for each value.
pub(super) fn encode(values: &[f64], whole: &mut [u64], out: &mut Vec<u8>, integers: WordEncoder) -> Option<Encoding> {
    let (exponent, unfit) = scale(values, whole)?;
    if unfit > 0 {
        put_exceptions(values, POWERS[exponent], whole, out);
    }
    out.push(exponent as u8); // below 15
    let encoding_at = out.len();
    out.push(0);
    out[encoding_at] = integers(whole, out) as u8;
    Some(if unfit > 0 { Encoding::Exceptions } else { Encoding::Decimal })
}

/// Returns the value as an integer over `power`, and a word that is 0 if this gives the same bits back.
#[inline(always)]
fn scaled(value: f64, power: f64) -> (u64, u64) {
    let rounded = value * power + ROUNDING;
    let word = rounded.to_bits().wrapping_sub(ROUNDING.to_bits());
    (word, too_large(word) | (((rounded - ROUNDING) / power).to_bits() ^ value.to_bits()))
}

/// Returns 0 unless the integer is too large, on either side of 0.
#[inline(always)]
fn too_large(word: u64) -> u64 {
    (WHOLE_MAX.wrapping_add(word) | WHOLE_MAX.wrapping_sub(word)) >> 52
}

/// Writes the integers. Returns the index of the power of ten, and the number of values that do not fit.
fn scale(values: &[f64], whole: &mut [u64]) -> Option<(usize, usize)> {
    let mut exponent = 0;
    let mut few = values.len() / LONGER_ONE_IN;
    // Ends, because each round raises the exponent or, once, the number of exceptions allowed.
    loop {
        let seen = match scale_by(POWERS[exponent], few, values, whole) {
            Ok(unfit) => return Some((exponent, unfit)),
            Err(seen) => &values[..seen],
        };
        match next_exponent(exponent, seen) {
            Some(next) => exponent = next,
            None if few < values.len() / OTHERS_ONE_IN => few = values.len() / OTHERS_ONE_IN,
            None => return None,
        }
    }
}

/// Writes the integers and returns the number of values that do not fit. If there are more than `few`, stops and
/// returns the number of values seen.
fn scale_by(power: f64, few: usize, values: &[f64], whole: &mut [u64]) -> Result<usize, usize> {
    let (mut seen, mut unfit) = (0, 0);
    for (values, whole) in values.chunks(STRIDE).zip(whole.chunks_mut(STRIDE)) {
        let misfit = vectorized(
            #[inline(always)]
            move || {
                values.iter().zip(whole).fold(0, |misfit, (value, whole)| {
                    let (word, bits) = scaled(*value, power);
                    *whole = word;
                    misfit | bits
                })
            },
        );
        seen += values.len();
        if misfit != 0 {
            unfit += values.iter().filter(|value| scaled(**value, power).1 != 0).count();
            if unfit > few {
                return Err(seen);
            }
        }
    }
    Ok(unfit)
}

/// Returns the lowest higher exponent that suits most of the sampled values that do not fit this one.
fn next_exponent(exponent: usize, values: &[f64]) -> Option<usize> {
    let fits = |value: f64, exponent: usize| scaled(value, POWERS[exponent]).1 == 0;
    let mut wanted = [POWERS.len(); ASKED];
    let unfit = values.iter().filter(|value| !fits(**value, exponent));
    let mut asked = 0;
    for (slot, value) in wanted.iter_mut().zip(unfit) {
        *slot = (exponent + 1..POWERS.len()).find(|next| fits(*value, *next)).unwrap_or(POWERS.len());
        asked += 1;
    }
    wanted[..asked].sort_unstable();
    wanted[..asked].get(asked / 2).copied().filter(|next| *next < POWERS.len())
}

/// Appends the positions and the bits of the values that do not fit. Their integers become those of a neighbour, so
/// that they pack well with the others.
fn put_exceptions(values: &[f64], power: f64, whole: &mut [u64], out: &mut Vec<u8>) {
    let fits = |value: f64| scaled(value, power).1 == 0;
    let first_fit = values.iter().position(|value| fits(*value)).unwrap_or(0);
    let (mut bits, mut found) = ([0; VALUES_MAX], 0);
    let mut neighbour = whole[first_fit];
    let count_at = out.len();
    out.extend_from_slice(&[0; 2]);
    for (place, (value, whole)) in values.iter().zip(whole).enumerate() {
        if fits(*value) {
            neighbour = *whole;
        } else {
            *whole = neighbour;
            out.extend_from_slice(&(place as u16).to_le_bytes()); // below VALUES_MAX
            bits[found] = value.to_bits();
            found += 1;
        }
    }
    out[count_at..count_at + 2].copy_from_slice(&(found as u16).to_le_bytes());
    put_framed(&bits[..found], out);
}

/// Decodes `count` values and appends them to `out`.
pub(super) fn decode(bytes: &[u8], count: usize, out: &mut Vec<f64>) -> Result<(), CodecError> {
    decode_whole(Input::new(bytes), count, out)
}

/// Decodes `count` values, some of which are exceptions, and appends them to `out`.
pub(super) fn decode_with_exceptions(bytes: &[u8], count: usize, out: &mut Vec<f64>) -> Result<(), CodecError> {
    let mut input = Input::new(bytes);
    let exceptions = usize::from(input.u16()?);
    if exceptions > count {
        return Err(CodecError::Malformed("more exceptions than values"));
    }
    let places = take_places(&mut input, exceptions, count)?;
    let mut bits = [0; VALUES_MAX];
    take_framed(&mut input, &mut bits[..exceptions])?;
    let start = out.len();
    decode_whole(input, count, out)?;
    for (place, bits) in places.iter().zip(bits) {
        out[start + usize::from(u16::from_le_bytes(*place))] = f64::from_bits(bits);
    }
    Ok(())
}

fn decode_whole(mut input: Input<'_>, count: usize, out: &mut Vec<f64>) -> Result<(), CodecError> {
    let power = *POWERS.get(usize::from(input.u8()?)).ok_or(CodecError::Malformed("a power of ten over 14"))?;
    let encoding = input.u8()?;
    let mut far = 0;
    decode_blocks(encoding, input.rest(), count, |block, count| {
        let mut values = [0.0; STRIDE];
        let pairs = block[..count].iter().zip(&mut values);
        far |= vectorized(
            #[inline(always)]
            move || {
                pairs.fold(0, |far, (word, value)| {
                    *value = (f64::from_bits(ROUNDING.to_bits().wrapping_add(*word)) - ROUNDING) / power;
                    far | too_large(*word)
                })
            },
        );
        out.extend_from_slice(&values[..count]);
    })?;
    if far == 0 { Ok(()) } else { Err(CodecError::Malformed("a decimal of 2^51 or more")) }
}
