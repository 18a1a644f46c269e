//! PostgreSQL's `numeric`: exact decimals, each with its own number of decimal places, its *scale*. Pure.
//!
//! Arrow's decimals have one scale for a whole column, which would cut quotients and small numbers. So a value is bytes
//! that sort as the numbers do: `class:u8`, for a number other than zero `exponent:u16 digits end`, and `scale:u16`.
//! Numbers are big-endian, and the middle part is inverted for a negative number.

pub(crate) mod pattern; // to_char
pub(crate) mod powers; // roots, powers and logarithms

use std::cmp::Ordering;
use std::fmt;

use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive, Zero};
use datafusion::common::{DataFusionError, Result};

use crate::error::invalid;

/// Limit on the digits before the decimal point, and on those after it.
pub(crate) const DIGITS_MAX: i64 = 1_000;
const EXPONENT_BIAS: i64 = 1 << 15;

/// The first byte of a value.
const MINUS_INFINITY: u8 = 0;
const NEGATIVE: u8 = 1;
const ZERO: u8 = 2;
const POSITIVE: u8 = 3;
const INFINITY: u8 = 4;
const NOT_A_NUMBER: u8 = 5;

/// See the module.
#[derive(Clone, Debug)]
pub(crate) enum Numeric {
    /// Its scale is not negative.
    Finite(BigDecimal),
    /// NaN or an infinity.
    Special(f64),
}

impl Numeric {
    /// Rounds away the decimals beyond the limit.
    pub(crate) fn new(value: BigDecimal) -> Result<Self> {
        let scale = value.fractional_digit_count();
        if (value.digits() as i64).saturating_sub(scale) > DIGITS_MAX || scale > 3 * DIGITS_MAX {
            return Err(invalid("22003", format!("a numeric has up to {DIGITS_MAX} digits on each side of its point")));
        }
        Ok(Self::Finite(value.with_scale_round(scale.clamp(0, DIGITS_MAX), RoundingMode::HalfUp)))
    }

    pub(crate) fn scaled((digits, scale): (i128, i64)) -> Self {
        Self::Finite(BigDecimal::new(digits.into(), scale))
    }

    pub(crate) fn read(text: &str) -> Result<Self> {
        let is_plain = text.len() < 4 * DIGITS_MAX as usize && !text.contains('_');
        match text.trim().parse::<f64>().ok().filter(|_| is_plain).map(|float| (float, text.trim().parse())) {
            Some((_, Ok(exact))) => Self::new(exact),
            Some((float, Err(_))) if !float.is_finite() => Ok(Self::Special(float)),
            _ => Err(invalid("22P02", format!("invalid input syntax for type numeric: {text:?}"))),
        }
    }

    /// Keeps so many significant digits: PostgreSQL takes 15 of a `float8`, and 6 of a `float4`.
    pub(crate) fn of_float(value: f64, digits: usize) -> Result<Self> {
        Ok(Self::read(&format!("{value:.0$e}", digits - 1))?.trimmed())
    }

    pub(crate) fn to_float(&self) -> f64 {
        match self {
            Self::Finite(value) => value.to_scientific_notation().parse().unwrap_or(f64::NAN),
            Self::Special(value) => *value,
        }
    }

    /// Rounds halves away from zero. Returns `None` if it is too large.
    pub(crate) fn to_whole(&self) -> Option<i128> {
        let Self::Finite(value) = self else { return None };
        value.with_scale_round(0, RoundingMode::HalfUp).to_i128()
    }

    pub(crate) fn scale(&self) -> Option<i64> {
        if let Self::Finite(value) = self { Some(value.fractional_digit_count()) } else { None }
    }

    /// Returns the one among equal numbers that has the fewest decimals.
    pub(crate) fn trimmed(&self) -> Self {
        let Self::Finite(value) = self else { return self.clone() };
        let value = value.normalized();
        Self::Finite(value.with_scale(value.fractional_digit_count().max(0)))
    }

    pub(crate) fn rounded(&self, scale: i64, mode: RoundingMode) -> Result<Self> {
        match self {
            Self::Finite(value) => Self::new(value.with_scale_round(scale.clamp(-2 * DIGITS_MAX, DIGITS_MAX), mode)),
            special @ Self::Special(_) => Ok(special.clone()),
        }
    }

    /// Applies `+`, `-`, `*`, `/` or `%`.
    pub(crate) fn apply(&self, operator: char, other: &Self) -> Result<Self> {
        if matches!((operator, other), ('/' | '%', Self::Finite(divisor)) if divisor.is_zero()) {
            return Err(division_by_zero());
        }
        let (Self::Finite(left), Self::Finite(right)) = (self, other) else {
            let (left, right) = (self.to_float(), other.to_float());
            let results = [left + right, left - right, left * right, left / right, left % right];
            return Self::of_float(results["+-*/%".find(operator).unwrap_or_default()], 15);
        };
        let scales = [left, right].map(BigDecimal::fractional_digit_count);
        let common = scales[0].max(scales[1]);
        let (digits, scale) = match operator {
            '+' => (digits_at(left, common) + digits_at(right, common), common),
            '-' => (digits_at(left, common) - digits_at(right, common), common),
            '%' => (digits_at(left, common) % digits_at(right, common), common),
            '*' => (digits_at(left, scales[0]) * digits_at(right, scales[1]), scales[0] + scales[1]),
            _ => {
                let scale = quotient_scale(left, right).max(common).min(DIGITS_MAX);
                // One more digit decides the rounding.
                let longer = digits_at(left, scale + 1 + scales[1]) / digits_at(right, scales[1]);
                return Self::Finite(BigDecimal::new(longer, scale + 1)).rounded(scale, RoundingMode::HalfUp);
            }
        };
        Self::new(BigDecimal::new(digits, scale))
    }

    /// Compares by value. NaN is the greatest.
    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        self.trimmed().encode().cmp(&other.trimmed().encode())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let value = match self {
            Self::Finite(value) => value,
            Self::Special(value) if value.is_nan() => return vec![NOT_A_NUMBER, 0, 0],
            Self::Special(value) => return vec![if *value < 0.0 { MINUS_INFINITY } else { INFINITY }, 0, 0],
        };
        let (digits, scale) = value.as_bigint_and_scale();
        let (class, mask) = match digits.sign() {
            Sign::Minus => (NEGATIVE, u8::MAX),
            Sign::NoSign => (ZERO, 0),
            Sign::Plus => (POSITIVE, 0),
        };
        let mut bytes = vec![class];
        if class != ZERO {
            let text = digits.magnitude().to_string();
            let exponent = ((text.len() as i64 - scale + EXPONENT_BIAS) as u16).to_be_bytes();
            bytes.extend(
                exponent.into_iter().chain(text.trim_end_matches('0').bytes()).chain([0]).map(|byte| byte ^ mask),
            );
        }
        bytes.extend((scale as u16).to_be_bytes());
        bytes
    }

    /// Other bytes than those of [`Numeric::encode`] give NaN.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let finite = |class: u8, middle: &[u8], scale: i64| {
            let (sign, mask) = if class == NEGATIVE { (Sign::Minus, u8::MAX) } else { (Sign::Plus, 0) };
            let [high, low, digits @ .., _] = middle else { return None };
            let exponent = i64::from(u16::from_be_bytes([high ^ mask, low ^ mask])) - EXPONENT_BIAS;
            let digits: Vec<u8> = digits.iter().map(|digit| (digit ^ mask).wrapping_sub(b'0')).collect();
            let value = BigDecimal::new(BigInt::from_radix_be(sign, &digits, 10)?, digits.len() as i64 - exponent);
            Some(Self::Finite(value.with_scale(scale)))
        };
        let decoded =
            bytes.split_last_chunk().and_then(|(value, scale)| match (value, u16::from_be_bytes(*scale).into()) {
                ([MINUS_INFINITY], _) => Some(Self::Special(f64::NEG_INFINITY)),
                ([INFINITY], _) => Some(Self::Special(f64::INFINITY)),
                ([ZERO], scale) => Some(Self::scaled((0, scale))),
                ([class @ (NEGATIVE | POSITIVE), middle @ ..], scale) => finite(*class, middle, scale),
                _ => None,
            });
        decoded.unwrap_or(Self::Special(f64::NAN))
    }
}

impl From<i64> for Numeric {
    fn from(whole: i64) -> Self {
        Self::scaled((whole.into(), 0))
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Finite(value) => value.write_plain_string(f),
            Self::Special(value) if value.is_nan() => f.write_str("NaN"),
            Self::Special(value) => f.write_str(if *value < 0.0 { "-Infinity" } else { "Infinity" }),
        }
    }
}

pub(crate) fn division_by_zero() -> DataFusionError {
    invalid("22012", "division by zero")
}

fn digits_at(value: &BigDecimal, scale: i64) -> BigInt {
    value.with_scale(scale).into_bigint_and_scale().0
}

/// Returns the scale that gives a quotient 16 significant digits or more. PostgreSQL estimates it from the first groups
/// of four digits.
fn quotient_scale(dividend: &BigDecimal, divisor: &BigDecimal) -> i64 {
    let first_group = |value: &BigDecimal| {
        let place = if value.is_zero() { 0 } else { value.order_of_magnitude().div_euclid(4) };
        (place, digits_at(&value.abs(), -4 * place))
    };
    let (dividend, divisor) = (first_group(dividend), first_group(divisor));
    16 - 4 * (dividend.0 - divisor.0 - i64::from(dividend.1 <= divisor.1))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bytes_keep_digits_and_order(texts in prop::array::uniform2(r"-?[019]{1,5}(\.[019]{1,5})?")) {
            let [first, second] = texts.each_ref().map(|text| Numeric::read(text).unwrap());
            prop_assert_eq!(Numeric::decode(&first.encode()).to_string(), first.to_string());
            prop_assert_eq!(Some(first.compare(&second)), first.to_float().partial_cmp(&second.to_float()));
        }
    }
}
