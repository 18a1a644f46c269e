//! Reads a JSON message as rows, by a mapping that names its time, tags and fields. An object is one row, and an array
//! has one in each element. Keys that the mapping does not name are skipped.
//!
//! Values are converted from their text, so 64-bit integers and times keep all their digits.

mod number;
mod paths;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use meridian_types::{FieldType, SeriesKey, Timestamp, Value, limits};
use serde_json::value::RawValue;

pub use self::paths::JsonPath;
use self::paths::PathTree;
use crate::reader::excerpt;
use crate::time::parse_single_time;

/// The places of a row's parts in a JSON object.
#[derive(Clone, Default, Debug)]
pub struct JsonMapping {
    /// Place of the time.
    pub time: Option<JsonPath>,
    /// Nanoseconds in the unit of times that are numbers, a power of ten.
    pub time_unit_nanos: Option<i64>,
    /// Pattern of `strptime` for times that are strings.
    pub time_format: Option<String>,
    /// Names and places of the tags.
    pub tags: Vec<(Arc<str>, JsonPath)>,
    /// Names, places and types of the fields.
    pub fields: Vec<(Arc<str>, JsonPath, FieldType)>,
}

/// A row of a message.
#[derive(Clone, PartialEq, Debug)]
pub struct MessageRow {
    /// The tags that have a value.
    pub key: SeriesKey,
    /// `None` if the message has no time.
    pub time: Option<Timestamp>,
    /// The fields that have a value, at least one.
    pub fields: Vec<(Arc<str>, Value)>,
}

/// A message, or an element of its array.
#[derive(Clone, PartialEq, Debug)]
pub struct DecodedElement {
    /// Byte range of the element in the message.
    pub span: Range<usize>,
    /// Row of the element, or the reason why it has none.
    pub row: Result<MessageRow, String>,
}

/// Reads messages by one mapping.
#[derive(Debug)]
pub struct JsonDecoder {
    mapping: JsonMapping,
    /// The places of the tags, then of the fields, then of the time.
    paths: PathTree,
}

impl JsonDecoder {
    /// Prepares a mapping.
    pub fn new(mapping: JsonMapping) -> Self {
        let tags = mapping.tags.iter().map(|tag| &tag.1);
        let paths = PathTree::new(tags.chain(mapping.fields.iter().map(|field| &field.1)).chain(&mapping.time));
        Self { mapping, paths }
    }

    /// Returns the mapping.
    pub fn mapping(&self) -> &JsonMapping {
        &self.mapping
    }

    /// Passes each element of the message to `take`. A message that is not JSON is one element without a row.
    pub fn decode(&self, message: &[u8], mut take: impl FnMut(DecodedElement)) {
        let span = 0..message.len();
        let text = match std::str::from_utf8(message) {
            Ok(text) => text.trim_start_matches('\u{feff}'),
            Err(error) => {
                let reason = format!("the message is not UTF-8 at byte {}", error.valid_up_to() + 1);
                return take(DecodedElement { span, row: Err(reason) });
            }
        };
        if !text.trim_ascii_start().starts_with('[') {
            return take(DecodedElement { span, row: self.row(text) });
        }
        match serde_json::from_str::<Vec<&RawValue>>(text) {
            Err(error) => take(DecodedElement { span, row: Err(invalid(&error)) }),
            Ok(elements) => {
                for element in elements.into_iter().map(RawValue::get) {
                    let start = element.as_ptr().addr() - message.as_ptr().addr();
                    take(DecodedElement { span: start..start + element.len(), row: self.row(element) });
                }
            }
        }
    }

    fn row(&self, object: &str) -> Result<MessageRow, String> {
        if !object.trim_ascii_start().starts_with('{') {
            let value = serde_json::from_str::<&RawValue>(object).map_err(|error| invalid(&error))?;
            return Err(format!("a row is a JSON object, and this is {}", describe(value.get())));
        }
        let JsonMapping { tags, fields, time, .. } = &self.mapping;
        let mut values = vec![None; tags.len() + fields.len() + 1];
        self.paths.find(object, &mut values).map_err(|error| invalid(&error))?;
        let (tag_values, field_values) = values.split_at(tags.len());
        let time = time
            .as_ref()
            .zip(field_values[fields.len()])
            .map(|(path, value)| self.time(value).map_err(|why| format!("time {:?}: {why}", path.name())));
        let mut row = MessageRow { key: self.key(tag_values)?, time: time.transpose()?, fields: Vec::new() };
        row.fields.reserve(fields.len() + 1);
        for ((name, _, field_type), value) in fields.iter().zip(field_values) {
            let Some(value) = value else { continue };
            let value = field(value, *field_type).map_err(|why| format!("field {name:?}: {why}"))?;
            row.fields.push((Arc::clone(name), value));
        }
        if row.fields.is_empty() {
            let names: Vec<&str> = fields.iter().take(10).map(|field| &*field.0).collect();
            return Err(format!("the row has a value for none of the fields {}", names.join(", ")));
        }
        Ok(row)
    }

    fn key(&self, values: &[Option<&str>]) -> Result<SeriesKey, String> {
        let mut texts = Vec::with_capacity(values.len());
        for ((name, _), value) in self.mapping.tags.iter().zip(values) {
            let Some(value) = *value else { continue };
            let text = match value.as_bytes().first() {
                Some(b'"') => string(value),
                Some(b'{' | b'[') => Err(format!("it must be a string, number or boolean, not {}", describe(value))),
                _ => Ok(Cow::Borrowed(value)),
            };
            texts.push((&**name, text.map_err(|why| format!("tag {name:?}: {why}"))?));
        }
        let tags = texts.iter().filter(|tag| !tag.1.is_empty()).map(|(name, text)| (*name, &**text));
        SeriesKey::from_tags(&mut tags.collect::<Vec<_>>()).map_err(|error| error.to_string())
    }

    fn time(&self, value: &str) -> Result<Timestamp, String> {
        let JsonMapping { time_unit_nanos, time_format, .. } = &self.mapping;
        let is_string = value.starts_with('"');
        let text = if is_string { string(value)? } else { Cow::Borrowed(value) };
        let text = text.trim();
        let number = number::scaled(text, time_unit_nanos.map_or(0, i64::ilog10));
        let nanos = match (number, time_unit_nanos) {
            (Some(number), Some(_)) if !is_string || time_format.is_none() => i64::try_from(number.whole).ok(),
            (Some(_), None) if time_format.is_none() => {
                return Err(format!("{} is a number: set time_unit to s, ms, us or ns", excerpt(text)));
            }
            (None, _) if !is_string => return Err(format!("it must be a string or a number, not {}", describe(value))),
            _ => Some(parse_single_time(text, time_format.as_deref())?),
        };
        let time = nanos.and_then(|nanos| Timestamp::new(nanos).ok());
        time.ok_or_else(|| format!("{} is outside 1678-01-01 to 2262-01-01: check time_unit", excerpt(text)))
    }
}

/// Converts a JSON value that is not null.
fn field(value: &str, field_type: FieldType) -> Result<Value, String> {
    let is_number = value.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    let whole = || number::scaled(value, 0).filter(|number| number.is_exact).map(|number| number.whole);
    let converted = match field_type {
        FieldType::F64 if is_number => value.parse().ok().filter(|float: &f64| float.is_finite()).map(Value::F64),
        FieldType::I64 if is_number => whole().and_then(|whole| whole.try_into().ok()).map(Value::I64),
        FieldType::U64 if is_number => whole().and_then(|whole| whole.try_into().ok()).map(Value::U64),
        FieldType::Bool => value.parse().ok().map(Value::Bool),
        FieldType::Str if value.starts_with('"') => {
            let (text, max) = (string(value)?, limits::STRING_VALUE_BYTES_MAX);
            if text.len() > max {
                return Err(format!("it has {} bytes, over the limit of {max}", text.len()));
            }
            Some(Value::Str(text.into_owned()))
        }
        _ => None,
    };
    converted.ok_or_else(|| format!("its type is {field_type}, which cannot hold {}", describe(value)))
}

/// Returns the text of a JSON string.
fn string(value: &str) -> Result<Cow<'_, str>, String> {
    match value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(text) if !text.contains('\\') => Ok(Cow::Borrowed(text)),
        _ => serde_json::from_str(value).map(Cow::Owned).map_err(|error| invalid(&error)),
    }
}

/// Names a JSON value in a message.
fn describe(value: &str) -> String {
    match value.as_bytes().first() {
        Some(b'{') => "an object".to_owned(),
        Some(b'[') => "an array".to_owned(),
        Some(b'"') => format!("the string {}", excerpt(&string(value).unwrap_or_default())),
        _ => excerpt(value).replace('"', ""),
    }
}

fn invalid(error: &serde_json::Error) -> String {
    format!("invalid JSON: {error}")
}
