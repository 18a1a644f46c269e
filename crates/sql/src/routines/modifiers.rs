//! Fits a value to a type that is narrower than the one that holds it, such as `varchar(3)`, `"char"` or `jsonb`. The
//! kernels take a value or an array.

use std::collections::BTreeMap;

use bigdecimal::RoundingMode;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use serde_json::Value;
use serde_json::value::RawValue;

use super::casts::convert;
use super::kernel::{Arguments, Datum};
use crate::calendar::{MICROSECOND, is_infinite};
use crate::error::{invalid, over_limit, unsupported};
use crate::numeric::Numeric;
use crate::postgres_types::EPOCH_MICROS;

/// Limit on arrays and objects inside each other.
const JSON_DEPTH_MAX: usize = 100;

/// Also takes the length of a text, the precision of a number or the digits of a time's fraction, and then the scale.
pub(crate) fn with_modifiers(all: &Arguments<'_>) -> Result<Datum> {
    let (size, scale) = (all.int(1), all.int(2));
    let item = if let DataType::List(item) = all.data_type(0) { item.data_type() } else { all.data_type(0) };
    each_item(all, |value| {
        Ok(match value {
            Datum::Text(text) => Datum::Text(text.chars().take(size as usize).collect()),
            Datum::Numeric(number) => {
                let rounded = number.rounded(scale, RoundingMode::HalfUp)?;
                let excess = rounded.rounded(scale - size, RoundingMode::Down)?.to_float();
                if excess != 0.0 && !excess.is_nan() {
                    let text = format!("{rounded} is out of range for type numeric({size}, {scale})");
                    return Err(invalid("22003", text));
                }
                Datum::Numeric(rounded)
            }
            Datum::Int(nanos) if matches!(item, DataType::Time64(_)) => Datum::Int(rounded_nanos(nanos, size)),
            Datum::Int(nanos) => Datum::Int(rounded_time(nanos, size)),
            other => other,
        })
    })
}

/// Casts to `char(n)`, or with a length of 0 to `bpchar`. Text can stand for these only while it has no blanks at its
/// end, which they would show and yet ignore.
pub(crate) fn blank_padded(all: &Arguments<'_>) -> Result<Datum> {
    let length = all.int(1) as usize;
    each_item(all, |value| {
        let Datum::Text(text) = value else { return Ok(value) };
        let kept = String::from_iter(text.chars().take(if length == 0 { usize::MAX } else { length }));
        match kept.ends_with(' ') || kept.chars().count() < length {
            true => Err(unsupported("a char(n) with blanks at its end is not supported: use varchar(n), or rpad")),
            false => Ok(Datum::Text(kept)),
        }
    })
}

/// Casts to `"char"`, which takes the first byte of a text, or the character with a code.
pub(crate) fn one_byte(all: &Arguments<'_>) -> Result<Datum> {
    each_item(all, |value| {
        let code = match value {
            Datum::Text(text) => text.bytes().next().unwrap_or(0).into(),
            Datum::Int(code) => code,
            other => return Ok(other),
        };
        match u8::try_from(code) {
            Ok(0) => Ok(Datum::Text(String::new())),
            Ok(byte) if byte.is_ascii() => Ok(Datum::Text(char::from(byte).into())),
            _ => Err(unsupported(r#"a "char" beyond ASCII is not supported: use text"#)),
        }
    })
}

fn each_item(all: &Arguments<'_>, fit: impl Fn(Datum) -> Result<Datum>) -> Result<Datum> {
    match convert(&all.cell(0), all.data_type(0), all.data_type(0), &all.call.calendar)? {
        Datum::List(items) => items.into_iter().map(fit).collect::<Result<_>>().map(Datum::List),
        value => fit(value),
    }
}

/// Keeps so many decimals of a second. PostgreSQL rounds halves away from the start of the year 2000.
pub(crate) fn rounded_time(nanos: i128, digits: i64) -> i128 {
    let origin = i128::from(EPOCH_MICROS * MICROSECOND);
    if nanos.try_into().is_ok_and(is_infinite) { nanos } else { origin + rounded_nanos(nanos - origin, digits) }
}

fn rounded_nanos(nanos: i128, digits: i64) -> i128 {
    let unit = 10_i128.pow(9 - digits.clamp(0, 9) as u32);
    (nanos + nanos.signum() * (unit / 2)) / unit * unit
}

/// Returns valid JSON as `jsonb` shows it: each key once, shorter keys first, and numbers without an exponent.
pub(crate) fn as_jsonb(text: &str) -> Result<String> {
    jsonb_at(text.trim(), 0)
}

fn jsonb_at(text: &str, depth: usize) -> Result<String> {
    if depth > JSON_DEPTH_MAX {
        return Err(over_limit(format!("jsonb is nested over {JSON_DEPTH_MAX} levels deep: use json")));
    }
    let wrong = |error: serde_json::Error| invalid("22P02", format!("invalid input syntax for type jsonb: {error}"));
    let inner = |part: &RawValue| jsonb_at(part.get(), depth + 1);
    Ok(match text.bytes().next() {
        Some(b'{') => {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).map_err(wrong)?;
            let mut members = Vec::from_iter(members);
            members.sort_by_key(|(key, _)| key.len());
            let members = members.into_iter().map(|(key, part)| Ok(format!("{}: {}", Value::from(key), inner(part)?)));
            format!("{{{}}}", members.collect::<Result<Vec<_>>>()?.join(", "))
        }
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(text).map_err(wrong)?;
            format!("[{}]", items.into_iter().map(inner).collect::<Result<Vec<_>>>()?.join(", "))
        }
        Some(b'-' | b'0'..=b'9') => Numeric::read(text)?.to_string(),
        _ => serde_json::from_str::<Value>(text).map_err(wrong)?.to_string(),
    })
}
