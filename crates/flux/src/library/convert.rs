//! Conversions between types, and other functions of single values that need no import.

use jiff::tz::TimeZone;
use meridian_language::{Fault, Kind, Result, Scalar, Span, wrapping_unsigned};

use super::dates::mean_nanos;
use super::{Arguments, Builtin};
use crate::evaluate::Machine;
use crate::operators;
use crate::syntax::Operator;
use crate::value::{Value, check_string};

/// A conversion of one value.
macro_rules! conversion {
    ($name:literal, $kind:expr) => {
        Builtin {
            name: $name,
            parameters: &["<v"],
            run: |m, a| Ok(Value::Scalar(to_in($kind, &a.value("v")?.clone().scalar()?, &m.zone)?)),
        }
    };
}

pub(super) const FUNCTIONS: &[Builtin] = &[
    conversion!("string", Kind::Text),
    conversion!("int", Kind::Int),
    conversion!("uint", Kind::UInt),
    conversion!("float", Kind::Float),
    conversion!("bool", Kind::Bool),
    conversion!("time", Kind::Time),
    conversion!("duration", Kind::Span),
    Builtin { name: "display", parameters: &["<v"], run: |_, a| Ok(Value::text(&display(a.value("v")?, 0)?)) },
    Builtin {
        name: "bytes",
        parameters: &["<v"],
        run: |_, a| Ok(Value::Bytes(text_of(&a.value("v")?.clone().scalar()?).into())),
    },
    Builtin { name: "now", parameters: &[], run: |machine, _| Ok(Value::Scalar(Scalar::Time(machine.now))) },
    Builtin { name: "length", parameters: &["<arr"], run: length },
    Builtin { name: "contains", parameters: &["value", "set"], run: contains },
    Builtin { name: "die", parameters: &["msg"], run: |_, arguments| Err(Fault::new(&*arguments.text("msg")?)) },
];

pub(super) const DEBUG: &[Builtin] = &[Builtin { name: "null", parameters: &["type?"], run: null }];

pub(super) const TYPES: &[Builtin] = &[
    Builtin { name: "isType", parameters: &["v", "type"], run: |_, a| has_type(a, &[&a.text("type")?]) },
    Builtin { name: "isNumeric", parameters: &["v"], run: |_, a| has_type(a, &["int", "uint", "float"]) },
];

/// A null has no type here, so the one that is asked for changes nothing.
fn null(_: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    if arguments.get("type").is_some() {
        arguments.text("type")?;
    }
    Ok(Value::Scalar(Scalar::Null))
}

fn has_type(arguments: &Arguments, types: &[&str]) -> Result<Value> {
    let value = arguments.value("v")?;
    Ok(Value::Scalar(Scalar::Bool(!value.is_null() && types.contains(&&*value.type_name()))))
}

/// Returns the type to which a function converts its argument `v`.
pub(crate) fn conversion_of(function: &Value) -> Option<Kind> {
    let Value::Builtin(Builtin { name, parameters: ["<v"], .. }) = function else { return None };
    [Kind::Float, Kind::Int, Kind::UInt, Kind::Text, Kind::Bool, Kind::Time, Kind::Span]
        .into_iter()
        .find(|kind| kind.to_string() == *name)
}

/// Returns a value as `string()` prints it: a time always has nine decimals.
pub(crate) fn text_of(value: &Scalar) -> String {
    match value.as_time().and_then(|time| jiff::Timestamp::from_nanosecond(time.into()).ok()) {
        Some(time) => format!("{time:.9}"),
        None => value.to_string(),
    }
}

/// Prints any value. More than three items get a line each.
fn display(value: &Value, depth: usize) -> Result<String> {
    let (open, close, items): (_, _, Vec<(String, Value)>) = match value {
        Value::Scalar(Scalar::Null) => return Ok("<null>".to_owned()),
        Value::Scalar(value) => return Ok(text_of(value)),
        Value::Bytes(text) => return Ok(text.bytes().fold("0x".to_owned(), |all, byte| all + &format!("{byte:02x}"))),
        Value::Dict(pairs) if pairs.is_empty() => return Ok("[:]".to_owned()),
        Value::Dict(pairs) => {
            ('[', ']', pairs.iter().map(|(key, value)| (text_of(key) + ": ", value.clone())).collect())
        }
        Value::List(items) => ('[', ']', items.iter().map(|item| (String::new(), item.clone())).collect()),
        Value::Record(record) => {
            let mut fields = record.fields();
            fields.sort_by(|a, b| a.0.cmp(&b.0));
            ('{', '}', fields.into_iter().map(|(name, value)| (format!("{name}: "), value)).collect())
        }
        other => return Err(Fault::new(format!("display() cannot print a {}", other.type_name()))),
    };
    let has_lines = items.len() > 3;
    let [outer, inner] =
        [depth, depth + 1].map(|depth| if has_lines { "\n".to_owned() + &"    ".repeat(depth) } else { String::new() });
    let mut text = format!("{open}{inner}");
    for (at, (label, item)) in items.iter().enumerate() {
        if at > 0 {
            text.extend([",", if has_lines { &inner } else { " " }]);
        }
        text.extend([label.as_str(), &display(item, depth + 1)?]);
        check_string(text.len())?;
    }
    Ok(format!("{text}{outer}{close}"))
}

/// Converts a value to another type.
pub(crate) fn to(kind: Kind, value: &Scalar) -> Result<Scalar> {
    to_in(kind, value, &TimeZone::UTC)
}

/// Like [`to`], with the zone of times that have no offset.
pub(crate) fn to_in(kind: Kind, value: &Scalar, zone: &TimeZone) -> Result<Scalar> {
    let fails = || Fault::new(format!("{:?} of type {} cannot become a {kind}", value.to_string(), value.kind()));
    Ok(match (kind, value) {
        (_, Scalar::Null) => Scalar::Null,
        (Kind::Text, Scalar::Text(_)) => value.clone(),
        (Kind::Text, value) => Scalar::text(&text_of(value)),
        (Kind::Float, Scalar::Bool(value)) => Scalar::Float(f64::from(*value)),
        (Kind::Float, Scalar::Text(text)) => Scalar::Float(text.parse().map_err(|_| fails())?),
        (Kind::Float, value) => Scalar::Float(value.as_float().ok_or_else(fails)?),
        (Kind::Int, Scalar::Float(value)) => Scalar::Int(*value as i64),
        (Kind::Int, Scalar::UInt(value)) => Scalar::Int(value.cast_signed()),
        (Kind::Int, Scalar::Int(value) | Scalar::Time(value)) => Scalar::Int(*value),
        (Kind::Int, Scalar::Span(span)) => Scalar::Int(mean_nanos(*span)),
        (Kind::UInt, Scalar::Span(span)) => Scalar::UInt(mean_nanos(*span).cast_unsigned()),
        (Kind::Int, Scalar::Bool(value)) => Scalar::Int((*value).into()),
        (Kind::Int, Scalar::Text(text)) => Scalar::Int(text.parse().map_err(|_| fails())?),
        (Kind::UInt, Scalar::Float(value)) => Scalar::UInt(wrapping_unsigned(*value)),
        (Kind::UInt, Scalar::UInt(value)) => Scalar::UInt(*value),
        (Kind::UInt, Scalar::Int(value) | Scalar::Time(value)) => Scalar::UInt(value.cast_unsigned()),
        (Kind::UInt, Scalar::Bool(value)) => Scalar::UInt((*value).into()),
        (Kind::UInt, Scalar::Text(text)) => Scalar::UInt(text.parse().map_err(|_| fails())?),
        (Kind::Bool, Scalar::Bool(value)) => Scalar::Bool(*value),
        (Kind::Bool, Scalar::Text(text)) => Scalar::Bool(text.parse().map_err(|_| fails())?),
        (Kind::Bool, value) => match value.as_float() {
            Some(0.0) => Scalar::Bool(false),
            Some(1.0) => Scalar::Bool(true),
            _ => return Err(fails()),
        },
        (Kind::Time, Scalar::Time(value) | Scalar::Int(value)) => Scalar::Time(*value),
        (Kind::Time, Scalar::UInt(value)) => Scalar::Time(i64::try_from(*value).map_err(|_| fails())?),
        (Kind::Time, Scalar::Text(text)) => {
            let time = meridian_types::parse_time_in(text, meridian_types::Timestamp::default(), zone);
            Scalar::Time(time.map_err(|error| Fault::new(error.to_string()))?.nanos())
        }
        (Kind::Span, Scalar::Span(span)) => Scalar::Span(*span),
        (Kind::Span, Scalar::Int(nanos)) => Scalar::Span(Span::nanos(*nanos)),
        (Kind::Span, Scalar::UInt(nanos)) => Scalar::Span(Span::nanos(i64::try_from(*nanos).map_err(|_| fails())?)),
        (Kind::Span, Scalar::Text(text)) => {
            let (sign, digits) = text.strip_prefix('-').map_or((false, &**text), |rest| (true, rest));
            let span = Span::parse(digits).filter(|(_, read)| *read == digits.len()).ok_or_else(fails)?.0;
            Scalar::Span(if sign { span.negated() } else { span })
        }
        _ => return Err(fails()),
    })
}

fn length(_: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    match arguments.value("arr")? {
        Value::List(items) => Ok(Value::Scalar(Scalar::Int(items.len() as i64))),
        other => Err(Fault::new(format!("length() takes an array, and this is a {}", other.type_name()))),
    }
}

fn contains(_: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let Value::List(items) = arguments.value("set")? else {
        return Err(Fault::new("contains() looks for the value in an array, and the set is not one"));
    };
    for item in items.iter() {
        if let Value::Scalar(Scalar::Bool(true)) = operators::apply(Operator::Eq, item, arguments.value("value")?)? {
            return Ok(Value::Scalar(Scalar::Bool(true)));
        }
    }
    Ok(Value::Scalar(Scalar::Bool(false)))
}
