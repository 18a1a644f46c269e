//! Roots, powers and logarithms of `numeric`, rounded to the decimals that PostgreSQL 15 gives them. Pure.

use std::f64::consts::{LN_10, LOG10_E};

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, One, RoundingMode, Signed, ToPrimitive, Zero};
use datafusion::common::{DataFusionError, Result};

use super::{DIGITS_MAX, Numeric, digits_at, division_by_zero};
use crate::error::invalid;

/// A result has at least so many significant digits.
const SIGNIFICANT_DIGITS: i64 = 16;
/// Further decimals that are computed. The errors of all steps stay in the last 18 of them.
const GUARD_DIGITS: i64 = 30;
/// Up to this whole exponent, multiplying is quicker than the way through the logarithm.
const MULTIPLIED_MAX: u32 = 64;

/// Arithmetic on integers that stand for numbers with a fixed number of decimals.
struct FixedPoint {
    decimals: i64,
    one: BigInt,
}

impl Numeric {
    pub(crate) fn sqrt(&self) -> Result<Self> {
        let Self::Finite(value) = self else { return special(self.to_float().sqrt(), &[self], "2201F") };
        // PostgreSQL counts the digits before the point in groups of four.
        let groups = if value.is_zero() { 0 } else { value.order_of_magnitude().div_euclid(4) };
        self.sqrt_to(scale_for(2 * groups + 1, &[value]))
    }

    /// Rounds the root to so many decimals.
    pub(crate) fn sqrt_to(&self, scale: i64) -> Result<Self> {
        match self {
            Self::Finite(value) if value.is_negative() => Err(invalid("2201F", "a negative number has no square root")),
            Self::Finite(value) => {
                let longer = BigDecimal::new(digits_at(value, 2 * (scale + 1)).sqrt(), scale + 1);
                Self::Finite(longer).rounded(scale, RoundingMode::HalfUp)
            }
            Self::Special(_) => Ok(self.clone()),
        }
    }

    pub(crate) fn exp(&self) -> Result<Self> {
        let Self::Finite(value) = self else { return special(self.to_float().exp(), &[self], "22003") };
        let magnitude = self.to_float() * LOG10_E;
        exponential(magnitude, scale_for(magnitude as i64, &[value]), |fixed| digits_at(value, fixed.decimals))
    }

    pub(crate) fn ln(&self) -> Result<Self> {
        let Self::Finite(value) = self else { return special(self.to_float().ln(), &[self], "2201E") };
        Self::new(rounded_ln(value, scale_for(ln_magnitude(value)?, &[value])))
    }

    pub(crate) fn log(&self, base: &Self) -> Result<Self> {
        let (Self::Finite(value), Self::Finite(own_base)) = (self, base) else {
            return special(self.to_float().log(base.to_float()), &[self, base], "2201E");
        };
        let (of_value, of_base) = (ln_magnitude(value)?, ln_magnitude(own_base)?);
        if own_base.is_one() {
            return Err(division_by_zero());
        }
        let scale = scale_for(of_value - of_base, &[value, own_base]);
        let fixed = FixedPoint::new(scale + 2 * (-of_base).max(0));
        Self::new(fixed.rounded(fixed.ln(value) * &fixed.one / fixed.ln(own_base), scale))
    }

    pub(crate) fn power(&self, exponent: &Self) -> Result<Self> {
        let (Self::Finite(base), Self::Finite(power)) = (self, exponent) else {
            return special(self.to_float().powf(exponent.to_float()), &[self, exponent], "2201F");
        };
        if base.is_zero() && power.is_negative() || base.is_negative() && !power.is_integer() {
            return Err(invalid("2201F", format!("{self} cannot be raised to the power of {exponent}")));
        }
        let whole = power.to_i32().filter(|_| power.is_integer());
        if let Some(small @ ..=MULTIPLIED_MAX) = whole.and_then(|whole| u32::try_from(whole).ok()) {
            let (digits, scale) = base.as_bigint_and_scale();
            let exact = BigDecimal::new(digits.pow(small), scale * i64::from(small));
            return Self::Finite(exact).rounded(scale_for(0, &[base]), RoundingMode::HalfUp);
        }
        if base.is_zero() {
            return Ok(Self::scaled((0, if whole.is_some() { scale_for(0, &[base]) } else { SIGNIFICANT_DIGITS })));
        }
        // The estimate decides the scale, so it is rounded as PostgreSQL rounds it.
        let size = base.abs();
        let rough = (8 - ln_magnitude(&size)?).max(0);
        let estimate = (rounded_ln(&size, rough) * power).with_scale_round(rough, RoundingMode::HalfUp);
        let magnitude = Self::Finite(estimate).to_float() * LOG10_E;
        let scale = if whole.is_some() { scale_for(0, &[base]) } else { scale_for(magnitude as i64, &[base, power]) };
        let result = exponential(magnitude, scale, |fixed| {
            let finer = FixedPoint::new(fixed.decimals + power.order_of_magnitude().max(0));
            digits_at(&(BigDecimal::new(finer.ln(&size), finer.decimals) * power), fixed.decimals)
        })?;
        if base.is_negative() && digits_at(power, 0).bit(0) { Self::from(0).apply('-', &result) } else { Ok(result) }
    }
}

/// Returns the result for an infinite or NaN argument. It may only be NaN if an argument is.
fn special(result: f64, arguments: &[&Numeric], sqlstate: &str) -> Result<Numeric> {
    match result.is_nan() && !arguments.iter().any(|one| one.to_float().is_nan()) {
        true => Err(invalid(sqlstate, "the function is not defined for an infinity in this place")),
        false => Numeric::of_float(result, 15),
    }
}

/// Returns the decimals of a result near `10^magnitude`. It has no fewer than any of its arguments.
fn scale_for(magnitude: i64, arguments: &[&BigDecimal]) -> i64 {
    let scales = arguments.iter().map(|one| one.fractional_digit_count());
    scales.fold(SIGNIFICANT_DIGITS.saturating_sub(magnitude), i64::max).clamp(0, DIGITS_MAX)
}

/// Estimates the power of ten of a logarithm. Fails if there is none.
fn ln_magnitude(value: &BigDecimal) -> Result<i64> {
    if !value.is_positive() {
        return Err(no_logarithm());
    }
    let distance = (value - BigDecimal::one()).abs();
    if distance <= BigDecimal::new(1.into(), 1) {
        return Ok(if distance.is_zero() { 0 } else { distance.order_of_magnitude() });
    }
    let mantissa = Numeric::Finite(mantissa(value)).to_float();
    Ok((mantissa.ln() + value.order_of_magnitude() as f64 * LN_10).abs().log10() as i64)
}

pub(crate) fn no_logarithm() -> DataFusionError {
    invalid("2201E", "only a number above zero has a logarithm")
}

/// Returns the same digits, with one of them before the point.
fn mantissa(value: &BigDecimal) -> BigDecimal {
    let (digits, scale) = value.as_bigint_and_scale();
    BigDecimal::new(digits.into_owned(), scale + value.order_of_magnitude())
}

fn rounded_ln(value: &BigDecimal, scale: i64) -> BigDecimal {
    let fixed = FixedPoint::new(scale);
    fixed.rounded(fixed.ln(value), scale)
}

/// Raises e to a power, for a result near `10^magnitude`.
fn exponential(magnitude: f64, scale: i64, power: impl FnOnce(&FixedPoint) -> BigInt) -> Result<Numeric> {
    if magnitude > DIGITS_MAX as f64 {
        return Err(invalid("22003", format!("a numeric has up to {DIGITS_MAX} digits before its point")));
    }
    if magnitude < -(scale + 2) as f64 {
        return Ok(Numeric::scaled((0, scale)));
    }
    let fixed = FixedPoint::new(scale + magnitude.max(0.0) as i64);
    Numeric::new(fixed.rounded(fixed.exp(power(&fixed)), scale))
}

impl FixedPoint {
    /// For a result with so many decimals.
    fn new(scale: i64) -> Self {
        let decimals = scale + GUARD_DIGITS;
        Self { decimals, one: digits_at(&BigDecimal::one(), decimals) }
    }

    /// Rounds twice, so that an exact half is not taken for the number just below it.
    fn rounded(&self, value: BigInt, scale: i64) -> BigDecimal {
        let certain = BigDecimal::new(value, self.decimals).with_scale_round(scale + 12, RoundingMode::HalfUp);
        certain.with_scale_round(scale, RoundingMode::HalfUp)
    }

    fn ln(&self, value: &BigDecimal) -> BigInt {
        let of_mantissa = self.ln_up_to_ten(digits_at(&mantissa(value), self.decimals));
        match value.order_of_magnitude() {
            0 => of_mantissa,
            tens => of_mantissa + self.ln_up_to_ten(&self.one * 10) * tens,
        }
    }

    /// Roots bring the value near 1, where the series of `2 atanh((x - 1) / (x + 1))` converges quickly.
    fn ln_up_to_ten(&self, value: BigInt) -> BigInt {
        const ROOTS: u32 = 4;
        let near_one = (0..ROOTS).fold(value, |value, _| (value * &self.one).sqrt());
        let mut power = (&near_one - &self.one) * &self.one / (&near_one + &self.one);
        let (square, mut sum, mut divisor) = (&power * &power / &self.one, BigInt::zero(), 1_u32);
        while !power.is_zero() {
            sum += &power / divisor;
            (power, divisor) = (power * &square / &self.one, divisor + 2);
        }
        sum << (ROOTS + 1)
    }

    /// Halves the power until Taylor's series converges quickly, and squares the result as often.
    fn exp(&self, power: BigInt) -> BigInt {
        let halvings = (power.bits() + 6).saturating_sub(self.one.bits());
        let (small, mut term, mut sum, mut divisor) = (power >> halvings, self.one.clone(), BigInt::zero(), 1_u32);
        while !term.is_zero() {
            sum += &term;
            (term, divisor) = (term * &small / &self.one / divisor, divisor + 1);
        }
        (0..halvings).fold(sum, |value, _| &value * &value / &self.one)
    }
}
