//! Statistics of a column in a chunk. An aggregate over all rows of the chunk can use them and need not decode the
//! values.
//!
//! Statistics are exact. What cannot be merged exactly, such as a rounded sum of floats, is not stored.

use bytes::{Buf, BufMut};
use meridian_frame::cpu::vectorized;
use meridian_types::FieldType;

/// Columns with fewer values have no statistics, because these would take more than they save.
const VALUES_MIN: usize = 64;

/// Statistics of the values that are not NaN. Each value is stored as its 64 bits. If there is no such value, all
/// fields are zero.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Statistics {
    /// Number of values that are not NaN.
    pub(crate) numbers: u16,
    /// The least value. For floats, -0.0 is less than 0.0.
    pub(crate) min: u64,
    /// The greatest value.
    pub(crate) max: u64,
    /// The value of the earliest row.
    pub(crate) first: u64,
    /// The value of the latest row.
    pub(crate) last: u64,
    /// Only for integers, signed and unsigned.
    pub(crate) sum: Option<i128>,
}

/// True if a column with this many values of this type has statistics.
fn are_kept(field_type: FieldType, values: usize) -> bool {
    field_type != FieldType::Str && values >= VALUES_MIN
}

const SIGN: u64 = 1 << 63;

/// Least value, greatest value and sum of integers, in a form that the compiler can vectorize.
#[derive(Clone, Copy)]
struct Totals {
    min: i64,
    max: i64,
    /// Sums of the lower and of the upper halves of the values. Sums of halves over one chunk always fit in 64 bits.
    lows: u64,
    highs: u64,
}

impl Totals {
    const EMPTY: Self = Self { min: i64::MAX, max: i64::MIN, lows: 0, highs: 0 };

    /// Adds an unsigned value. Its least and greatest are kept with the sign bit flipped, which keeps their order.
    #[inline(always)]
    fn with(self, value: u64) -> Self {
        let signed = (value ^ SIGN).cast_signed();
        let (lows, highs) = (self.lows + (value & u64::from(u32::MAX)), self.highs + (value >> 32));
        Self { min: self.min.min(signed), max: self.max.max(signed), lows, highs }
    }
}

/// Turns the bits of a float into an integer that has its order, and back.
#[inline(always)]
fn float_order(bits: i64) -> i64 {
    bits ^ ((bits >> 63).cast_unsigned() >> 1).cast_signed()
}

fn has_sum(field_type: FieldType) -> bool {
    matches!(field_type, FieldType::I64 | FieldType::U64)
}

impl Statistics {
    /// Computes the statistics of a column, if it has any.
    pub(super) fn of(field_type: FieldType, cells: &[u64]) -> Option<Self> {
        if !are_kept(field_type, cells.len()) {
            return None;
        }
        Some(match field_type {
            FieldType::F64 => Self::of_floats(cells),
            FieldType::I64 => Self::of_whole(cells, SIGN),
            FieldType::U64 => Self::of_whole(cells, 0),
            FieldType::Bool | FieldType::Str => Self { sum: None, ..Self::of_whole(cells, 0) },
        })
    }

    /// Returns what [`Statistics::of`] would for a column of numbers that are all the same.
    pub(super) fn of_constant(field_type: FieldType, cell: u64, count: usize) -> Option<Self> {
        let value = if field_type == FieldType::I64 { cell.cast_signed().into() } else { i128::from(cell) };
        let numbers = count as u16; // at most the rows of a chunk
        let sum = has_sum(field_type).then(|| value * i128::from(numbers));
        are_kept(field_type, count).then(|| match field_type == FieldType::F64 && f64::from_bits(cell).is_nan() {
            true => Self::default(),
            false => Self { numbers, min: cell, max: cell, first: cell, last: cell, sum },
        })
    }

    fn of_floats(cells: &[u64]) -> Self {
        let mut numbers = cells.iter().copied().filter(|cell| !f64::from_bits(*cell).is_nan());
        let Some(first) = numbers.next() else { return Self::default() };
        let (min, max, nans) = vectorized(
            #[inline(always)]
            || {
                cells.iter().fold((i64::MAX, i64::MIN, 0), |(min, max, nans), cell| {
                    let is_nan = f64::from_bits(*cell).is_nan();
                    let key = float_order(if is_nan { first } else { *cell }.cast_signed());
                    (min.min(key), max.max(key), nans + usize::from(is_nan))
                })
            },
        );
        let [min, max] = [min, max].map(|key| float_order(key).cast_unsigned());
        let last = numbers.next_back().unwrap_or(first);
        Self { numbers: (cells.len() - nans) as u16, min, max, first, last, sum: None } // at most the rows of a chunk
    }

    /// Computes the statistics of integers. Adding `bias`, wrapping, makes them unsigned.
    fn of_whole(cells: &[u64], bias: u64) -> Self {
        let all = vectorized(
            #[inline(always)]
            || cells.iter().fold(Totals::EMPTY, |all, cell| all.with(cell ^ bias)),
        );
        let [min, max] = [all.min, all.max].map(|value| value.cast_unsigned() ^ SIGN ^ bias);
        let [first, last] = [cells.first(), cells.last()].map(|cell| cell.copied().unwrap_or_default());
        let numbers = cells.len() as u16; // at most the rows of a chunk
        let sum = (i128::from(all.highs) << 32) + i128::from(all.lows) - i128::from(bias) * i128::from(numbers);
        Self { numbers, min, max, first, last, sum: Some(sum) }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.put_u16_le(self.numbers);
        for cell in [self.min, self.max, self.first, self.last] {
            out.put_u64_le(cell);
        }
        if let Some(sum) = self.sum {
            out.put_i128_le(sum);
        }
    }

    /// Reads the bytes of [`Statistics::put`] for a column with this many values of this type. Returns `None` if they
    /// are cut short, and `Some(None)` if the column has no statistics.
    pub(super) fn take(field_type: FieldType, values: usize, bytes: &mut &[u8]) -> Option<Option<Self>> {
        if !are_kept(field_type, values) {
            return Some(None);
        }
        let mut statistics = Self {
            numbers: bytes.try_get_u16_le().ok()?,
            min: bytes.try_get_u64_le().ok()?,
            max: bytes.try_get_u64_le().ok()?,
            first: bytes.try_get_u64_le().ok()?,
            last: bytes.try_get_u64_le().ok()?,
            sum: None,
        };
        if has_sum(field_type) {
            statistics.sum = Some(bytes.try_get_i128_le().ok()?);
        }
        Some(Some(statistics))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_are_ordered_and_nan_is_left_out() {
        let mut cells = vec![f64::NAN.to_bits(); 100];
        assert_eq!(Statistics::of(FieldType::F64, &cells), Some(Statistics::default()));
        cells[3] = 0.0_f64.to_bits();
        cells[40] = (-0.0_f64).to_bits();
        cells[41] = f64::NEG_INFINITY.to_bits();
        cells[70] = 1.5_f64.to_bits();
        cells[71] = 1.0_f64.to_bits();
        let seen = Statistics::of(FieldType::F64, &cells).expect("enough values");
        let [min, max, first, last] = [seen.min, seen.max, seen.first, seen.last].map(f64::from_bits);
        assert_eq!((seen.numbers, min, max, first, last, seen.sum), (5, f64::NEG_INFINITY, 1.5, 0.0, 1.0, None));
        cells[41] = 0.0_f64.to_bits();
        let least = Statistics::of(FieldType::F64, &cells).map(|seen| seen.min);
        assert_eq!(least, Some((-0.0_f64).to_bits()), "as queries compare");
    }

    #[test]
    fn integers_are_compared_with_their_sign_or_without() {
        let cells: Vec<u64> = (0..101).map(|i: i64| (i * 7_919 % 101 - 50).cast_unsigned()).collect();
        let of = |kind| Statistics::of(kind, &cells).expect("enough values");
        let (signed, unsigned) = (of(FieldType::I64), of(FieldType::U64));
        assert_eq!((signed.min.cast_signed(), signed.max.cast_signed(), signed.sum), (-50, 50, Some(0)));
        assert_eq!((unsigned.min, unsigned.max), (0, u64::MAX));
        assert_eq!(unsigned.sum, Some(50 << 64));
        assert_eq!((signed.first, signed.last, signed.numbers), (cells[0], cells[100], 101));
    }

    #[test]
    fn sums_of_integers_do_not_wrap() {
        let cells = vec![u64::MAX; 1_024];
        let sum = |kind| Statistics::of(kind, &cells).and_then(|seen| seen.sum);
        assert_eq!(sum(FieldType::U64), Some(1_024 * i128::from(u64::MAX)));
        assert_eq!(sum(FieldType::I64), Some(-1_024));
        assert_eq!(sum(FieldType::Bool), None);
        assert_eq!(Statistics::of(FieldType::I64, &cells[..63]), None, "too few to be worth it");
        assert_eq!(Statistics::of(FieldType::Str, &cells), None);
    }
}
