//! One value of a file, and its conversion to text or to the value of a field.

use std::borrow::Cow;

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use meridian_proto::v1::field::Value;
use meridian_types::FieldType;
use parquet::data_type::{ByteArray, Int96};

use super::columns::ColumnKind;
use crate::DecimalMark;
use crate::value::parse_value;

const DAY_NANOS: i128 = 86_400 * 1_000_000_000;
const JULIAN_DAY_OF_1970: i128 = 2_440_588;

/// A value that is not null. Times are nanoseconds since 1970, in 128 bits because coarser units reach further.
#[derive(Clone, Debug)]
pub(super) enum ParquetCell {
    Boolean(bool),
    Integer(i128),
    Float(f64),
    Decimal { unscaled: i128, scale: u8 },
    Text(ByteArray),
    Uuid(u128),
    Instant(i128),
    LocalTime(i128),
    Date(i128),
    TimeOfDay(i128),
}

impl ParquetCell {
    pub(super) fn from_i32(stored: i32, kind: ColumnKind) -> Self {
        Self::from_number(
            if kind == ColumnKind::Unsigned { stored.cast_unsigned().into() } else { stored.into() },
            kind,
        )
    }

    pub(super) fn from_i64(stored: i64, kind: ColumnKind) -> Self {
        match kind {
            ColumnKind::Unsigned => Self::Integer(stored.cast_unsigned().into()),
            _ => Self::from_number(stored.into(), kind),
        }
    }

    /// Converts Spark's timestamp: the nanoseconds of a day, and its Julian number. The library's conversion wraps.
    pub(super) fn from_int96(stored: Int96) -> Self {
        let words = stored.data();
        let nanos = i128::from(words[1].cast_signed()) << 32 | i128::from(words[0]);
        Self::Instant((i128::from(words[2].cast_signed()) - JULIAN_DAY_OF_1970) * DAY_NANOS + nanos)
    }

    pub(super) fn from_bytes(stored: ByteArray, kind: ColumnKind) -> Self {
        match kind {
            ColumnKind::Decimal { .. } => Self::from_number(big_endian(stored.data()), kind),
            ColumnKind::HalfFloat => match stored.data().first_chunk() {
                Some(bytes) => Self::Float(half::f16::from_le_bytes(*bytes).into()),
                None => Self::Text(stored),
            },
            ColumnKind::Uuid => Self::Uuid(big_endian(stored.data()).cast_unsigned()),
            _ => Self::Text(stored),
        }
    }

    fn from_number(number: i128, kind: ColumnKind) -> Self {
        match kind {
            ColumnKind::Decimal { scale } if scale > 0 => Self::Decimal { unscaled: number, scale },
            ColumnKind::Timestamp { unit_nanos, is_utc: true } => Self::Instant(number * i128::from(unit_nanos)),
            ColumnKind::Timestamp { unit_nanos, is_utc: false } => Self::LocalTime(number * i128::from(unit_nanos)),
            ColumnKind::TimeOfDay { unit_nanos } => Self::TimeOfDay(number * i128::from(unit_nanos)),
            ColumnKind::Date => Self::Date(number * DAY_NANOS),
            _ => Self::Integer(number),
        }
    }

    /// Returns the exact value as text. Times are in ISO 8601.
    pub(super) fn text(&self) -> Result<Cow<'_, str>, String> {
        Ok(Cow::Owned(match self {
            Self::Text(bytes) => return Ok(bytes.as_utf8().map_err(|_| "the text is not UTF-8")?.into()),
            Self::Boolean(value) => value.to_string(),
            Self::Integer(value) => value.to_string(),
            Self::Float(value) => value.to_string(),
            Self::Decimal { unscaled, scale } => {
                let digits = format!("{:01$}", unscaled.unsigned_abs(), usize::from(*scale) + 1);
                let (whole, fraction) = digits.split_at(digits.len() - usize::from(*scale));
                format!("{}{whole}.{fraction}", if *unscaled < 0 { "-" } else { "" })
            }
            Self::Uuid(bits) => {
                let hex = format!("{bits:032x}");
                [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
            }
            Self::Instant(nanos) => format!("{}Z", civil(*nanos)?),
            Self::LocalTime(nanos) => civil(*nanos)?.to_string(),
            Self::Date(nanos) => civil(*nanos)?.date().to_string(),
            Self::TimeOfDay(DAY_NANOS) => "24:00:00".to_owned(),
            Self::TimeOfDay(nanos) => civil(*nanos)?.time().to_string(),
        }))
    }

    /// Converts the cell for a field. Returns `None` for text that stands for a missing number.
    pub(super) fn value(&self, field_type: FieldType) -> Result<Option<Value>, String> {
        let value = match (self, field_type) {
            (_, FieldType::Str) => Some(Value::Text(self.text()?.into_owned())),
            (Self::Boolean(value), FieldType::Bool) => Some(Value::Boolean(*value)),
            (Self::Float(value), FieldType::F64) => Some(Value::F64(*value)),
            (Self::Integer(value), FieldType::F64) => Some(Value::F64(*value as f64)),
            (Self::Decimal { .. }, FieldType::F64) => self.text()?.parse().ok().map(Value::F64),
            (Self::Text(_), _) | (_, FieldType::F64 | FieldType::Bool) => {
                return parse_value(&self.text()?, field_type, DecimalMark::Point);
            }
            (_, FieldType::I64) => self.whole().and_then(|whole| whole.try_into().ok()).map(Value::I64),
            (_, FieldType::U64) => self.whole().and_then(|whole| whole.try_into().ok()).map(Value::U64),
        };
        match value {
            Some(_) => Ok(value),
            None => Err(format!("{} does not fit the type {field_type}; choose another with --types", self.text()?)),
        }
    }

    /// True for a decimal whose nearest float reads as another number.
    pub(super) fn loses_digits_as_float(&self) -> bool {
        matches!(self, Self::Decimal { unscaled, .. } if unscaled.unsigned_abs() >= 10u128.pow(f64::DIGITS))
            && self.text().is_ok_and(|text| {
                let digits = text.trim_end_matches('0').trim_end_matches('.');
                text.parse().is_ok_and(|float: f64| float.to_string() != digits)
            })
    }

    fn whole(&self) -> Option<i128> {
        match *self {
            Self::Boolean(value) => Some(value.into()),
            Self::Integer(value) | Self::Instant(value) => Some(value),
            Self::Float(value) => (value.fract() == 0.0).then_some(value as i128),
            Self::Decimal { unscaled, scale } => {
                10i128.checked_pow(scale.into()).filter(|one| unscaled % one == 0).map(|one| unscaled / one)
            }
            _ => None,
        }
    }
}

/// Decodes a number in two's complement.
fn big_endian(bytes: &[u8]) -> i128 {
    let sign = if bytes.first().is_some_and(|byte| *byte >= 0x80) { -1 } else { 0 };
    bytes.iter().fold(sign, |number, byte| number << 8 | i128::from(*byte))
}

fn civil(nanos: i128) -> Result<DateTime, &'static str> {
    SignedDuration::try_from_nanos_i128(nanos)
        .and_then(|elapsed| date(1970, 1, 1).at(0, 0, 0, 0).checked_add(elapsed).ok())
        .ok_or("the time is outside the years -9999 to 9999")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decimal(unscaled: i128, scale: u8) -> ParquetCell {
        ParquetCell::from_bytes(unscaled.to_be_bytes().to_vec().into(), ColumnKind::Decimal { scale })
    }

    #[test]
    fn text_is_exact() {
        for (cell, text) in [
            (decimal(-5, 3), "-0.005"),
            (ParquetCell::from_bytes(vec![0xff, 0x38].into(), ColumnKind::Decimal { scale: 1 }), "-20.0"),
            (ParquetCell::from_i32(-1, ColumnKind::Unsigned), "4294967295"),
            (ParquetCell::from_i32(2_932_896, ColumnKind::Date), "9999-12-31"),
            (ParquetCell::from_int96(vec![1, 0, 1_721_426].into()), "0001-01-01T00:00:00.000000001Z"),
        ] {
            assert_eq!(cell.text().unwrap(), text);
        }
        assert!(ParquetCell::from_i32(i32::MAX, ColumnKind::Date).text().is_err());
    }

    #[test]
    fn only_whole_numbers_in_range_become_integers() {
        assert_eq!(decimal(-300, 2).value(FieldType::I64), Ok(Some(Value::I64(-3))));
        assert_eq!(ParquetCell::Float(2f64.powi(63)).value(FieldType::U64), Ok(Some(Value::U64(1 << 63))));
        for float in [0.5, f64::NAN, f64::INFINITY, 2f64.powi(63)] {
            assert!(ParquetCell::Float(float).value(FieldType::I64).is_err(), "{float}");
        }
        assert!(decimal(301, 2).value(FieldType::I64).is_err());
        assert!(decimal(-1, 0).value(FieldType::U64).is_err());
    }

    #[test]
    fn trailing_zeros_are_no_loss() {
        assert!(!decimal(21_300_000_000_000_000_000, 18).loses_digits_as_float());
        assert!(!decimal(20_000_000_000_000_000_000, 18).loses_digits_as_float());
        assert!(decimal(21_300_000_000_000_000_001, 18).loses_digits_as_float());
    }
}
