//! The view of a message that does not depend on its format.

use std::borrow::Cow;
use std::fmt;

use crate::reader::excerpt;

/// Limit on the digits behind the point of a decimal. PostgreSQL has the same.
const SCALE_MAX: u64 = 16_383;

/// A value in a message, which is decoded only when it is asked for.
pub trait MessageNode<'a>: Copy {
    /// Returns the value, or the kind of its container. Takes no time that grows with the size of a container.
    fn datum(self) -> Datum<'a>;

    /// Passes the members of an object or the elements of an array to `each`, in their order, until it fails. Fails if
    /// the container is malformed at any depth.
    fn children(self, each: impl FnMut(NodeStep<'_>, Self) -> Result<(), String>) -> Result<(), String>;

    /// Returns the encoded value.
    fn bytes(self) -> &'a [u8];

    /// Fails if the value is malformed.
    fn validate(self) -> Result<(), String> {
        match self.datum() {
            Datum::Invalid(reason) => Err(reason),
            Datum::Object | Datum::Array => self.children(|_, _| Ok(())),
            _ => Ok(()),
        }
    }
}

/// The way from a container to one of its values.
#[derive(Clone, Copy, Debug)]
pub enum NodeStep<'a> {
    /// Key in an object.
    Key(&'a str),
    /// Index in an array.
    Index(usize),
}

impl<'a> NodeStep<'a> {
    pub(super) fn text(self) -> Cow<'a, str> {
        match self {
            Self::Key(key) => Cow::Borrowed(key),
            Self::Index(index) => Cow::Owned(index.to_string()),
        }
    }
}

/// A single value, or the kind of a container.
#[derive(Clone, PartialEq, Debug)]
pub enum Datum<'a> {
    /// No value.
    Null,
    /// True or false.
    Bool(bool),
    /// A decimal number as text, so that 64-bit integers and times keep all their digits.
    Digits(Cow<'a, str>),
    /// A number whose format says that it is whole.
    Integer(i64),
    /// A binary float, which may be NaN or infinite.
    Float(f64),
    /// A point in time whose format gives its unit.
    Time {
        /// Units since 1970.
        count: i64,
        /// Nanoseconds in the unit.
        unit_nanos: i64,
        /// True if it is counted on a local clock.
        is_local: bool,
    },
    /// A string.
    Text(Cow<'a, str>),
    /// A whole message without any format, such as `21.7` or `ON`. The type of its field decides how it is read.
    Bare(Cow<'a, str>),
    /// Values by their keys.
    Object,
    /// Values in a list.
    Array,
    /// A value that cannot be decoded, with the reason.
    Invalid(String),
}

impl Datum<'_> {
    /// Makes the number `unscaled` / 10^`scale`. `unscaled` is big-endian two's complement, as in Avro and Kafka
    /// Connect.
    pub fn decimal(unscaled: &[u8], scale: i64) -> Datum<'static> {
        let Some(first) = unscaled.first() else { return Datum::Invalid("the decimal has no digits".to_owned()) };
        if scale.unsigned_abs() > SCALE_MAX {
            return Datum::Invalid(format!("the scale {scale} of the decimal is over the limit of {SCALE_MAX}"));
        }
        let sign = -i128::from(first >> 7);
        let padding = unscaled.iter().take_while(|byte| **byte == sign as u8).count();
        let digits = &unscaled[padding..];
        // Fifteen bytes hold 36 digits. Further ones change neither a float nor a 64-bit integer.
        let (high, low) = digits.split_at(digits.len().min(15));
        let whole = high.iter().fold(sign, |whole, byte| whole << 8 | i128::from(*byte));
        if !low.is_empty() {
            return Datum::Float(whole as f64 * 256_f64.powf(low.len() as f64) / 10_f64.powf(scale as f64));
        }
        let text = match usize::try_from(scale) {
            Ok(0) => whole.to_string(),
            Ok(scale @ ..=40) => {
                let digits = format!("{:01$}", whole.unsigned_abs(), scale + 1);
                let (before, behind) = digits.split_at(digits.len() - scale);
                format!("{}{before}.{behind}", if whole < 0 { "-" } else { "" })
            }
            _ => format!("{whole}e{}", -scale),
        };
        Datum::Digits(text.into())
    }

    pub(super) fn has_children(&self) -> bool {
        matches!(self, Self::Object | Self::Array)
    }

    /// Returns the text of a single value, as a tag has it.
    pub(super) fn label(&self) -> Result<Cow<'_, str>, String> {
        Ok(match self {
            Self::Text(text) | Self::Digits(text) | Self::Bare(text) => Cow::Borrowed(&**text),
            Self::Bool(value) => Cow::Borrowed(if *value { "true" } else { "false" }),
            Self::Integer(count) | Self::Time { count, .. } => Cow::Owned(count.to_string()),
            Self::Float(value) => Cow::Owned(value.to_string()),
            Self::Invalid(reason) => return Err(reason.clone()),
            Self::Null | Self::Object | Self::Array => {
                return Err(format!("it must be a string, number or boolean, not {self}"));
            }
        })
    }

    pub(super) fn into_owned(self) -> Datum<'static> {
        match self {
            Self::Null => Datum::Null,
            Self::Bool(value) => Datum::Bool(value),
            Self::Digits(text) => Datum::Digits(text.into_owned().into()),
            Self::Integer(value) => Datum::Integer(value),
            Self::Float(value) => Datum::Float(value),
            Self::Time { count, unit_nanos, is_local } => Datum::Time { count, unit_nanos, is_local },
            Self::Text(text) => Datum::Text(text.into_owned().into()),
            Self::Bare(text) => Datum::Bare(text.into_owned().into()),
            Self::Object => Datum::Object,
            Self::Array => Datum::Array,
            Self::Invalid(reason) => Datum::Invalid(reason),
        }
    }
}

impl fmt::Display for Datum<'_> {
    /// Names the value in a message.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Object => f.write_str("an object"),
            Self::Array => f.write_str("an array"),
            Self::Text(text) => write!(f, "the string {}", excerpt(text)),
            Self::Bare(text) => f.write_str(&excerpt(text)),
            Self::Invalid(reason) => write!(f, "an invalid value ({reason})"),
            other => f.write_str(&excerpt(&other.label().unwrap_or_default()).replace('"', "")),
        }
    }
}
