//! The routines for numbers, and those for JSON.

use std::collections::BTreeMap;

use bigdecimal::RoundingMode;
use datafusion::common::Result;
use serde_json::value::RawValue;

use super::Routine;
use super::kernel::{Arguments, Datum};
use super::modifiers::as_jsonb;
use crate::error::invalid;
use crate::numeric::Numeric;
use crate::numeric::pattern::write_number;

const BINARY: &str = "numeric, numeric -> numeric";
const UNARY: &str = "numeric -> numeric";
const FLOAT: &str = "float8 -> float8";
const WITH_SCALE: &str = "numeric -> numeric | numeric, integer -> numeric";
const JSON_PART: [&str; 2] =
    ["json, text -> json | json, integer -> json", "json, text -> text | json, integer -> text"];

pub(super) const ROUTINES: &[Routine] = &[
    ("+", BINARY, Some(|both| operate('+', both))),
    ("-", BINARY, Some(|both| operate('-', both))),
    ("*", BINARY, Some(|both| operate('*', both))),
    ("/", BINARY, Some(|both| operate('/', both))),
    ("%", BINARY, Some(|both| operate('%', both))),
    ("div", BINARY, Some(whole_quotient)),
    ("abs", UNARY, Some(|one| one.numeric(0).apply('*', &sign(&one.numeric(0))).map(Datum::Numeric))),
    ("abs", "integer -> integer | smallint -> smallint | bigint -> bigint | float8 -> float8", None),
    ("sign", FLOAT, Some(|one| Ok(Datum::Float(if one.float(0) == 0.0 { 0.0 } else { one.float(0).signum() })))),
    ("sign", UNARY, Some(|one| Ok(Datum::Numeric(sign(&one.numeric(0)))))),
    ("round", FLOAT, Some(|one| Ok(Datum::Float(one.float(0).round_ties_even())))),
    ("round", WITH_SCALE, Some(|all| round(all, RoundingMode::HalfUp))),
    ("trunc", FLOAT, None),
    ("trunc", WITH_SCALE, Some(|all| round(all, RoundingMode::Down))),
    ("floor", FLOAT, None),
    ("floor", UNARY, Some(|one| round(one, RoundingMode::Floor))),
    ("ceil", FLOAT, None),
    ("ceil", UNARY, Some(|one| round(one, RoundingMode::Ceiling))),
    ("sqrt", FLOAT, None),
    ("sqrt", UNARY, Some(|one| one.numeric(0).sqrt().map(Datum::Numeric))),
    ("exp", FLOAT, None),
    ("exp", UNARY, Some(|one| one.numeric(0).exp().map(Datum::Numeric))),
    ("ln", FLOAT, None),
    ("ln", UNARY, Some(|one| one.numeric(0).ln().map(Datum::Numeric))),
    ("log", FLOAT, Some(|one| Ok(Datum::Float(one.float(0).log10())))),
    ("log", UNARY, Some(|one| one.numeric(0).log(&10.into()).map(Datum::Numeric))),
    ("log", BINARY, Some(|both| both.numeric(1).log(&both.numeric(0)).map(Datum::Numeric))),
    ("power", "float8, float8 -> float8", None),
    ("power", BINARY, Some(|both| both.numeric(0).power(&both.numeric(1)).map(Datum::Numeric))),
    (
        "scale",
        "numeric -> integer",
        Some(|one| Ok(one.numeric(0).scale().map_or(Datum::Null, |n| Datum::Int(n.into())))),
    ),
    ("trim_scale", UNARY, Some(|one| Ok(Datum::Numeric(one.numeric(0).trimmed())))),
    ("width_bucket", "float8, float8, float8, integer -> integer", Some(float_bucket)),
    ("width_bucket", "numeric, numeric, numeric, integer -> integer", Some(numeric_bucket)),
    ("to_char", "numeric, text -> text", Some(numeric_to_char)),
    ("to_char", "float8, text -> text", Some(float_to_char)),
    ("to_hex", "integer -> text", Some(|one| Ok(Datum::Text(format!("{:x}", one.int(0) as i32))))),
    ("to_hex", "bigint -> text", Some(|one| Ok(Datum::Text(format!("{:x}", one.int(0)))))),
    ("_not_negative", "bigint -> bigint", Some(|one| Ok(Datum::Int(one.int(0).max(0).into())))),
    ("_jsonb", "json -> json", Some(|one| as_jsonb(one.text(0)).map(Datum::Text))),
    ("->", JSON_PART[0], Some(|both| Ok(json_part(both).map_or(Datum::Null, |part| Datum::Text(part.into()))))),
    ("->>", JSON_PART[1], Some(json_text)),
];

fn operate(operator: char, both: &Arguments<'_>) -> Result<Datum> {
    both.numeric(0).apply(operator, &both.numeric(1)).map(Datum::Numeric)
}

fn whole_quotient(both: &Arguments<'_>) -> Result<Datum> {
    truncated_quotient(&both.numeric(0), &both.numeric(1)).map(Datum::Numeric)
}

fn truncated_quotient(dividend: &Numeric, divisor: &Numeric) -> Result<Numeric> {
    dividend.apply('-', &dividend.apply('%', divisor)?)?.apply('/', divisor)?.rounded(0, RoundingMode::Down)
}

fn sign(value: &Numeric) -> Numeric {
    if value.to_float().is_nan() { value.clone() } else { (value.compare(&0.into()) as i64).into() }
}

fn round(all: &Arguments<'_>, mode: RoundingMode) -> Result<Datum> {
    all.numeric(0).rounded(if all.count() > 1 { all.int(1) } else { 0 }, mode).map(Datum::Numeric)
}

fn numeric_to_char(both: &Arguments<'_>) -> Result<Datum> {
    write_number(&both.numeric(0), both.text(1), RoundingMode::HalfUp).map(Datum::Text)
}

fn float_to_char(both: &Arguments<'_>) -> Result<Datum> {
    // The exact value of the float decides how a half is rounded.
    let exact = both.float(0).try_into().map_or(Ok(Numeric::Special(both.float(0))), Numeric::new)?;
    write_number(&exact, both.text(1), RoundingMode::HalfEven).map(Datum::Text)
}

/// Returns the bucket of a value outside the bounds, or else the one that `inside` computes.
fn bucket([value, start, end]: [f64; 3], count: i64, inside: impl Fn() -> Result<i128>) -> Result<Datum> {
    if count <= 0 || start == end || value.is_nan() || !(end - start).is_finite() {
        return Err(invalid("2201G", "width_bucket takes a number, two different finite bounds, and a count above 0"));
    }
    let sign = (end - start).signum();
    Ok(Datum::Int(match () {
        () if sign * value < sign * start => 0,
        () if sign * value >= sign * end => i128::from(count) + 1,
        () => inside()?.min((count - 1).into()) + 1,
    }))
}

fn float_bucket(all: &Arguments<'_>) -> Result<Datum> {
    let numbers @ [value, start, end] = [0, 1, 2].map(|place| all.float(place));
    bucket(numbers, all.int(3), || Ok((all.int(3) as f64 * (value - start) / (end - start)) as i128))
}

fn numeric_bucket(all: &Arguments<'_>) -> Result<Datum> {
    let [value, start, end] = [0, 1, 2].map(|place| all.numeric(place));
    bucket([&value, &start, &end].map(Numeric::to_float), all.int(3), || {
        let scaled = value.apply('-', &start)?.apply('*', &all.int(3).into())?;
        Ok(truncated_quotient(&scaled, &end.apply('-', &start)?)?.to_whole().unwrap_or_default())
    })
}

/// Returns the text of a member of an object, or of an item of an array.
fn json_part<'a>(both: &'a Arguments<'_>) -> Option<&'a str> {
    if both.data_type(1).is_integer() {
        let items: Vec<&RawValue> = serde_json::from_str(both.text(0)).ok()?;
        let place = if both.int(1) < 0 { items.len() as i64 + both.int(1) } else { both.int(1) };
        return items.get(usize::try_from(place).ok()?).map(|item| item.get());
    }
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(both.text(0)).ok()?;
    members.get(both.text(1)).map(|member| member.get())
}

fn json_text(both: &Arguments<'_>) -> Result<Datum> {
    let text = json_part(both).and_then(|part| serde_json::from_str(part).unwrap_or_else(|_| Some(part.to_owned())));
    Ok(text.map_or(Datum::Null, Datum::Text))
}
