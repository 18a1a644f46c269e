//! Converts a value as PostgreSQL's casts do. Text is read as that of a constant, a parameter or `COPY`.

use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, Result};

use super::kernel::{Arguments, Datum};
use crate::calendar::interval::read_interval;
use crate::calendar::text::WrittenTime;
use crate::calendar::{Calendar, DAY, Interval, is_infinite, start_of_day};
use crate::error::invalid;
use crate::numeric::Numeric;
use crate::output::cell::Cell;
use crate::output::postgres_text::text_of;
use crate::postgres_types::PostgresType;
use crate::rewrite::array_items;
use crate::value_type::ValueType::{self, *};

/// True if [`convert`] takes these types.
pub(crate) fn can_convert(from: &DataType, to: &DataType) -> bool {
    match (from, to, ValueType::of(from), ValueType::of(to)) {
        (DataType::List(from), DataType::List(to), ..) => can_convert(from.data_type(), to.data_type()),
        (_, DataType::List(to), Unknown | Text, _) => can_convert(from, to.data_type()),
        (_, _, _, Other | Unknown) => false,
        (_, to, ..) if to.is_decimal() || to.is_unsigned_integer() && *to != DataType::UInt64 => false,
        (_, _, Unknown | Text, _) | (_, _, _, Text) => true,
        (_, _, from, to) if from.is_number() && to.is_number() => true,
        (_, _, Bool, other) | (_, _, other, Bool) => other.is_integer() || other == Bool,
        (_, _, Timestamp | Instant | Interval, Time) | (_, _, Time, Interval) => true,
        (_, _, from, to) => from == to || from.is_point_in_time() && to.is_point_in_time(),
    }
}

/// The kernel of every cast.
pub(crate) fn cast(value: &Arguments<'_>) -> Result<Datum> {
    convert(&value.cell(0), value.data_type(0), &value.call.result, &value.call.calendar)
}

/// `calendar` has the zone of an instant that is converted, and otherwise that of the session.
pub(crate) fn convert(cell: &Cell<'_>, from: &DataType, to: &DataType, calendar: &Calendar) -> Result<Datum> {
    let too_large = || invalid("22003", format!("a number is out of range for type {}", type_name(to)));
    Ok(match (cell, ValueType::of(to)) {
        (Cell::Text(text), _) => read(text, to, calendar)?,
        (Cell::Bool(value), Text) => Datum::Text(value.to_string()),
        (_, Text) => Datum::Text(text_of(cell, PostgresType::of(from), &calendar.zone)),
        (Cell::List(items), _) if let DataType::List(to) = to => {
            let item = |row| Cell::at(items, row).map(|one| convert(&one, items.data_type(), to.data_type(), calendar));
            Datum::List((0..items.len()).map(|row| item(row).unwrap_or(Ok(Datum::Null))).collect::<Result<_>>()?)
        }
        (Cell::Bool(value), Bool) => Datum::Bool(*value),
        (Cell::Bool(value), _) => Datum::Int((*value).into()),
        (Cell::Int(value), Bool) => Datum::Bool(*value != 0),
        (Cell::Int(value), _) if to.is_integer() => Datum::Int((*value).into()),
        (Cell::Int(value), Numeric) => Datum::Numeric((*value).into()),
        (Cell::Int(value), _) => Datum::Float(*value as f64),
        (Cell::Float(value), _) if to.is_integer() => {
            Datum::Int(value.is_finite().then(|| value.round_ties_even() as i128).ok_or_else(too_large)?)
        }
        (Cell::Float(value), Numeric) => {
            Datum::Numeric(Numeric::of_float(*value, if *from == DataType::Float32 { 6 } else { 15 })?)
        }
        (Cell::Float(value), _) => float(*value, to)?,
        (Cell::Number(digits), _) if to.is_integer() => {
            Datum::Int(Numeric::read(digits)?.to_whole().ok_or_else(too_large)?)
        }
        (Cell::Number(digits), _) => read(digits, to, calendar)?,
        (Cell::Time(nanos, _), to) if nanos.to_owned().try_into().is_ok_and(is_infinite) => infinite(*nanos > 0, to),
        (Cell::Date(days @ (i32::MIN | i32::MAX)), to) => infinite(*days > 0, to),
        (Cell::Time(nanos, true), Instant) => Datum::Int(*nanos),
        (Cell::Time(nanos, true), to) => from_local(calendar.local(*nanos)?, to, calendar)?,
        (Cell::Time(local, false), to) => from_local(*local, to, calendar)?,
        (Cell::Date(days), to) => from_local(start_of_day(*days), to, calendar)?,
        (Cell::TimeOfDay(nanos), Time) => Datum::Int((*nanos).into()),
        (Cell::TimeOfDay(nanos), _) => Datum::Interval(Interval::new(0, 0, *nanos)),
        (Cell::Interval(interval), Time) => Datum::Int(interval.nanoseconds.rem_euclid(DAY).into()),
        (Cell::Interval(interval), _) => Datum::Interval(*interval),
        _ => return Err(no_cast(from, to)),
    })
}

pub(crate) fn no_cast(from: &DataType, to: &DataType) -> DataFusionError {
    invalid("42846", format!("cannot cast type {} to {}", type_name(from), type_name(to)))
}

pub(crate) fn type_name(data_type: &DataType) -> String {
    PostgresType::of(data_type).display_name()
}

fn from_local(local: i128, to: ValueType, calendar: &Calendar) -> Result<Datum> {
    Ok(Datum::Int(match to {
        Date => local.div_euclid(DAY.into()),
        Time => local.rem_euclid(DAY.into()),
        Instant => calendar.instant(local)?,
        _ => local,
    }))
}

fn infinite(is_late: bool, to: ValueType) -> Datum {
    match to {
        Time => Datum::Null,
        Date => Datum::Int(if is_late { i32::MAX } else { i32::MIN }.into()),
        _ => Datum::Int(if is_late { i64::MAX } else { i64::MIN }.into()),
    }
}

pub(crate) fn float(value: f64, to: &DataType) -> Result<Datum> {
    let narrow = value as f32;
    match *to == DataType::Float32 && value.is_finite() && value != 0.0 && (narrow.is_infinite() || narrow == 0.0) {
        true => Err(invalid("22003", format!("{value:e} is out of range for type real"))),
        false => Ok(Datum::Float(value)),
    }
}

/// Reads the text of a value.
pub(crate) fn read(text: &str, to: &DataType, calendar: &Calendar) -> Result<Datum> {
    let wrong = || invalid("22P02", format!("invalid input syntax for type {}: {text:?}", type_name(to)));
    Ok(match ValueType::of(to) {
        _ if to.is_integer() => Datum::Int(text.trim().parse().map_err(|_| wrong())?),
        Numeric => Datum::Numeric(Numeric::read(text)?),
        Float4 | Float8 => match text.trim().parse::<f64>().map_err(|_| wrong())? {
            value if value.is_infinite() && text.contains(|one: char| one.is_ascii_digit()) => {
                return Err(invalid("22003", format!("{text} is out of range for type {}", type_name(to))));
            }
            value => float(value, to)?,
        },
        Bool => {
            let word = text.trim().to_ascii_lowercase();
            let begins =
                |words: [&str; 4]| !matches!(&*word, "" | "o") && words.iter().any(|one| one.starts_with(&word));
            let is_true = begins(["true", "yes", "on", "1"]);
            (is_true || begins(["false", "no", "off", "0"])).then_some(Datum::Bool(is_true)).ok_or_else(wrong)?
        }
        Time => Datum::Int(calendar.read_time_of_day(text)?.into()),
        Interval => Datum::Interval(read_interval(text)?),
        own @ (Date | Timestamp | Instant) => match calendar.read_time(text, &type_name(to))? {
            WrittenTime::Infinite(end) => infinite(end > 0, own),
            WrittenTime::Finite(local, zone) if own == Instant => {
                Datum::Int(calendar.instant_of(local, zone.as_ref())?)
            }
            // As in PostgreSQL, a type without a zone ignores one.
            WrittenTime::Finite(local, _) => from_local(local, own, calendar)?,
        },
        Json if serde_json::from_str::<&serde_json::value::RawValue>(text).is_err() => return Err(wrong()),
        _ if let DataType::List(item) = to => {
            let read = |one: Option<String>| one.map_or(Ok(Datum::Null), |one| read(&one, item.data_type(), calendar));
            Datum::List(array_items(text).ok_or_else(wrong)?.into_iter().map(read).collect::<Result<_>>()?)
        }
        _ => Datum::Text(text.to_owned()),
    })
}
