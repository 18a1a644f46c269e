//! Fast parser for numbers at the front of a text, eight digits at a time. It reads the usual forms exactly as `value`
//! does and leaves all others to it. So it never refuses a number, and never rounds one differently from std.

use meridian_types::{Timestamp, ValueRef};

use super::Precision;

/// Number of digits that always fit a `u64`.
const DIGITS_MAX: usize = 19;

const POWERS: [u64; DIGITS_MAX + 1] = {
    let mut powers = [1; DIGITS_MAX + 1];
    let mut i = 1;
    while i < powers.len() {
        powers[i] = powers[i - 1] * 10;
        i += 1;
    }
    powers
};

/// Powers of ten that a float holds exactly, for fractions of up to [`DIGITS_MAX`] digits.
const FLOAT_POWERS: [f64; DIGITS_MAX + 1] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19];

/// Floats hold all integers up to this one exactly.
const EXACT_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

/// Reads `1`, `1.5`, `1i` or `1u` at `at`, and returns its length. The caller must check what follows: this is the
/// whole number only before a comma, a blank or the end.
#[inline(always)]
pub(super) fn value(text: &str, at: usize) -> Option<(ValueRef<'static>, usize)> {
    let bytes = &text.as_bytes()[at..];
    let is_negative = bytes.first() == Some(&b'-');
    let start = usize::from(is_negative);
    let (whole, digits) = leading_digits(&bytes[start..])?;
    let end = start + digits;
    match bytes.get(end) {
        Some(b'i') if digits > 0 => Some((ValueRef::I64(signed(whole, is_negative)?), end + 1)),
        Some(b'u') if digits > 0 && !is_negative => Some((ValueRef::U64(whole), end + 1)),
        Some(b'.') => {
            let (fraction, decimals) = leading_digits(&bytes[end + 1..])?;
            let end = end + 1 + decimals;
            let is_exact = digits + decimals <= DIGITS_MAX;
            let mantissa = if is_exact { whole * POWERS[decimals] + fraction } else { u64::MAX };
            if mantissa > EXACT_MAX || digits + decimals == 0 {
                let value = text[at..at + end].parse::<f64>().ok().filter(|v| v.is_finite())?;
                return Some((ValueRef::F64(value), end));
            }
            // Both numbers are exact, so the only rounding is that of the division.
            let value = mantissa as f64 / FLOAT_POWERS[decimals];
            Some((ValueRef::F64(if is_negative { -value } else { value }), end))
        }
        _ if digits > 0 => {
            // The conversion rounds as std's parser does: to the nearest, ties to even.
            let value = whole as f64;
            Some((ValueRef::F64(if is_negative { -value } else { value }), end))
        }
        _ => None,
    }
}

/// Reads the timestamp at the front of `bytes`, and returns its length.
pub(super) fn time(bytes: &[u8], precision: Precision) -> Option<(Timestamp, usize)> {
    let is_negative = bytes.first() == Some(&b'-');
    let start = usize::from(is_negative);
    let (units, digits) = leading_digits(&bytes[start..])?;
    let nanos = signed(units, is_negative)?.checked_mul(precision.nanos())?;
    let time = Timestamp::new(nanos).ok().filter(|_| digits > 0)?;
    Some((time, start + digits))
}

fn signed(value: u64, is_negative: bool) -> Option<i64> {
    if is_negative { 0_i64.checked_sub_unsigned(value) } else { i64::try_from(value).ok() }
}

/// Returns the value and the number of the digits at the front of `bytes`. `None` if they are too many for a `u64`.
#[inline]
fn leading_digits(bytes: &[u8]) -> Option<(u64, usize)> {
    let (value, count) = up_to_eight_digits(bytes);
    if count < 8 { Some((value, count)) } else { more_digits(bytes, value) }
}

/// Continues [`leading_digits`] behind eight digits, which make up `value`.
fn more_digits(bytes: &[u8], mut value: u64) -> Option<(u64, usize)> {
    let mut count = 8;
    loop {
        let (next, more) = up_to_eight_digits(&bytes[count..]);
        count += more;
        if count > DIGITS_MAX {
            return None;
        }
        value = value * POWERS[more] + next;
        if more < 8 {
            return Some((value, count));
        }
    }
}

/// Returns the value and the number of the first digits of `bytes`, at most eight. There is no branch on their number,
/// because no processor could predict it.
#[inline]
fn up_to_eight_digits(bytes: &[u8]) -> (u64, usize) {
    const EACH: u64 = 0x0101_0101_0101_0101;
    let word = bytes.first_chunk().map_or_else(|| padded(bytes), |eight| u64::from_le_bytes(*eight));
    // Turns each digit into its value. Any other byte has its high bit set, or gets it by the addition. Carries only
    // reach bytes behind the first of those.
    let worths = word ^ (EACH * 0x30);
    let others = (worths.wrapping_add(EACH * 0x76) | worths) & (EACH * 0x80);
    let count = others.trailing_zeros() / 8;
    // Replaces the bytes behind the digits by leading zeros. Then joins digits to pairs, pairs to fours, and these to
    // the whole.
    let digits = worths.unbounded_shl(64 - 8 * count);
    let pairs = (digits.wrapping_mul((10 << 8) + 1) >> 8) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs.wrapping_mul((100 << 16) + 1) >> 16) & 0x0000_ffff_0000_ffff;
    (fours.wrapping_mul((10_000 << 32) + 1) >> 32, count as usize)
}

/// Used near the end of a body, where fewer than eight bytes may be left.
#[cold]
fn padded(bytes: &[u8]) -> u64 {
    let mut eight = [0; 8];
    eight[..bytes.len()].copy_from_slice(bytes);
    u64::from_le_bytes(eight)
}
