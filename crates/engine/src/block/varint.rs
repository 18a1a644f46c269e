//! Numbers of variable length, in which the headers of compact blocks and of dense columns are written.
//!
//! Readers return `None` for bytes that are cut short or spell more than 64 bits.

/// Powers of ten that a round number may have: its header has four bits.
const ZEROS_MAX: u64 = 15;

/// Appends seven bits a byte, the least significant first. All bytes but the last have the eighth bit set.
pub(crate) fn put(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80); // the lowest seven bits
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(super) fn take(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        let bits = u64::from(byte & 0x7f);
        (bits << shift >> shift == bits).then_some(())?;
        number |= bits << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Reads a number that must fit a narrower type.
#[inline]
pub(super) fn take_as<T: TryFrom<u64>>(bytes: &mut &[u8]) -> Option<T> {
    take(bytes)?.try_into().ok()
}

/// Appends a number that is short if it is near zero, on either side.
pub(super) fn put_signed(number: i64, out: &mut Vec<u8>) {
    put(zigzag(number), out);
}

pub(super) fn take_signed(bytes: &mut &[u8]) -> Option<i64> {
    take(bytes).map(unzigzag)
}

/// Appends a number that is short if it ends with zeros, as most times in nanoseconds do. The first byte has the
/// number of zeros in its lower half, and three bits of the rest.
pub(super) fn put_round(mut number: i64, out: &mut Vec<u8>) {
    let mut zeros = 0;
    while number != 0 && number % 10 == 0 && zeros < ZEROS_MAX {
        number /= 10;
        zeros += 1;
    }
    let rest = zigzag(number);
    out.push((zeros | (rest & 7) << 4 | u64::from(rest > 7) << 7) as u8); // eight bits
    if rest > 7 {
        put(rest >> 3, out);
    }
}

#[inline]
pub(super) fn take_round(bytes: &mut &[u8]) -> Option<i64> {
    let first = *bytes.split_off_first()?;
    let high = if first < 0x80 { 0 } else { take(bytes)?.checked_mul(8)? };
    unzigzag(high | u64::from(first >> 4 & 7)).checked_mul(10_i64.pow(u32::from(first & 15)))
}

/// Maps numbers of small magnitude to small unsigned ones.
#[inline(always)]
pub(super) fn zigzag(number: i64) -> u64 {
    (number << 1 ^ number >> 63).cast_unsigned()
}

#[inline(always)]
fn unzigzag(word: u64) -> i64 {
    (word >> 1).cast_signed() ^ -(word & 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn numbers_come_back(number: i64, shift in 0..64_u32, zeros in 0..19_u32) {
            for number in [number >> shift, (number >> shift).wrapping_mul(10_i64.pow(zeros)), i64::MIN, i64::MAX] {
                let mut out = Vec::new();
                put(number.cast_unsigned(), &mut out);
                put_signed(number, &mut out);
                put_round(number, &mut out);
                let mut bytes = &out[..];
                prop_assert_eq!(take(&mut bytes), Some(number.cast_unsigned()));
                prop_assert_eq!(take_signed(&mut bytes), Some(number));
                prop_assert_eq!(take_round(&mut bytes), Some(number));
                prop_assert!(bytes.is_empty());
            }
        }
    }

    #[test]
    fn fifteen_seconds_take_two_bytes_and_too_many_bits_are_refused() {
        let mut out = Vec::new();
        put_round(15_000_000_000, &mut out);
        assert_eq!(out, [0xe9, 0x03]);
        assert_eq!(take(&mut &[0xff; 11][..]), None);
        assert_eq!(take(&mut &[0x80][..]), None);
        assert_eq!(take_round(&mut &[0xff, 0xff, 0xff, 0x7f][..]), None);
    }
}
