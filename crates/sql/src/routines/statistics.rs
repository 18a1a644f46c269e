//! The last steps of aggregates, which make PostgreSQL's result of what the shards or DataFusion have computed.

use datafusion::common::Result;

use super::Routine;
use super::kernel::{Arguments, Datum};
use crate::error::unsupported;
use crate::functions::finite::overflow;
use crate::numeric::Numeric;
use crate::output::cell::Cell;

pub(super) const ROUTINES: &[Routine] = &[
    ("_mean", "float8, bigint -> numeric", Some(mean)),
    // Rounding can carry a correlation just beyond 1, where `acos` and `sqrt(1 - r * r)` fail.
    ("_correlation", "float8 -> float8", Some(|one| Ok(Datum::Float(one.float(0).clamp(-1.0, 1.0))))),
    ("_skip_nan", "numeric -> numeric", Some(skip_nan)),
    ("_no_overflow", "float8, float8 -> float8", Some(no_overflow)),
    ("_spread", "numeric, numeric, bigint, boolean, boolean -> numeric", Some(spread)),
    ("_spread_of_integers", "float8, float8, bigint, boolean, boolean -> numeric", Some(spread_of_integers)),
];

/// Returns the exact mean of integers from that of the shards and their count. A sum that is too large to be recovered
/// keeps the digits of a float.
fn mean(both: &Arguments<'_>) -> Result<Datum> {
    let sum = (both.float(0) * both.int(1) as f64).round();
    match sum.abs() < (1_u64 << 51) as f64 {
        true => Numeric::from(sum as i64).apply('/', &both.int(1).into()),
        false => Numeric::read(&both.float(0).to_string()),
    }
    .map(Datum::Numeric)
}

fn skip_nan(one: &Arguments<'_>) -> Result<Datum> {
    Ok(match one.numeric(0) {
        Numeric::Special(value) if value.is_nan() => Datum::Null,
        number => Datum::Numeric(number),
    })
}

/// Takes a sum or a variance, and the mean of the same values. That is finite if all of them are.
fn no_overflow(both: &Arguments<'_>) -> Result<Datum> {
    if both.float(0).is_infinite() && both.float(1).is_finite() {
        Err(overflow())
    } else {
        Ok(Datum::Float(both.float(0)))
    }
}

/// Takes the sum of the values, and that of their squares. See [`finish_spread`] for the rest.
fn spread(all: &Arguments<'_>) -> Result<Datum> {
    let of_squares = all.numeric(1).apply('*', &all.int(2).into())?;
    finish_spread(&of_squares.apply('-', &all.numeric(0).apply('*', &all.numeric(0))?)?, all)
}

/// Takes the result and the mean as floats. The numerator of a variance of integers is whole, so it can be recovered
/// unless it is large. Then the result keeps the digits of a float.
fn spread_of_integers(all: &Arguments<'_>) -> Result<Datum> {
    if all.float(1).abs() >= (1_u64 << 53) as f64 {
        return Err(unsupported(
            "a deviation of integers beyond 2^53 is not supported: cast them to numeric or float8",
        ));
    }
    let variance = if is_set(all, 4) { all.float(0).powi(2) } else { all.float(0) };
    let numerator = (variance * denominator(all)?.to_float()).round();
    match numerator < (1_u64 << 48) as f64 {
        true => finish_spread(&(numerator as i64).into(), all),
        false => Numeric::of_float(all.float(0), 15).map(Datum::Numeric),
    }
}

/// The last three arguments are the count, true for a sample, and true for the deviation instead of the variance.
fn finish_spread(numerator: &Numeric, all: &Arguments<'_>) -> Result<Datum> {
    if is_set(all, 3) && all.int(2) < 2 {
        return Ok(Datum::Null);
    }
    if numerator.compare(&0.into()).is_le() {
        return Ok(Datum::Numeric(0.into()));
    }
    let variance = numerator.apply('/', &denominator(all)?)?;
    if is_set(all, 4) { variance.sqrt_to(variance.scale().unwrap_or(0)) } else { Ok(variance) }.map(Datum::Numeric)
}

fn denominator(all: &Arguments<'_>) -> Result<Numeric> {
    Numeric::from(all.int(2)).apply('*', &(all.int(2) - i64::from(is_set(all, 3))).into())
}

fn is_set(all: &Arguments<'_>, place: usize) -> bool {
    matches!(all.cell(place), Cell::Bool(true))
}
