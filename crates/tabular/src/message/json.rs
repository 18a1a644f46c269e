//! JSON as a [`MessageNode`]: each value is its text in the message.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer as _};
use serde_json::value::RawValue;

use super::{Datum, MessageNode, NodeStep};

/// The text of a JSON value. Only that of an outermost container may be malformed, or have blanks around it.
#[derive(Clone, Copy, Debug)]
pub(super) struct JsonNode<'a>(&'a str);

/// Returns the outermost value of a message. A container is checked only when its children are read.
pub(super) fn root(text: &str) -> Result<JsonNode<'_>, String> {
    match text.trim_ascii_start().starts_with(['{', '[']) {
        true => Ok(JsonNode(text)),
        false => serde_json::from_str::<&RawValue>(text).map(|value| JsonNode(value.get())).map_err(invalid),
    }
}

/// Returns the object or array that a string holds, if it holds one.
pub(super) fn embedded(text: &str) -> Option<JsonNode<'_>> {
    Some(JsonNode(text)).filter(|node| text.trim_ascii_start().starts_with(['{', '[']) && node.validate().is_ok())
}

/// Returns a whole message as one value, without the quotes of a JSON string.
pub(super) fn bare(text: &str) -> Datum<'_> {
    let text = text.trim_ascii();
    let unquoted = if text.starts_with('"') { serde_json::from_str(text).ok() } else { None };
    match text {
        "null" => Datum::Null,
        _ => Datum::Bare(unquoted.map_or(Cow::Borrowed(text), Cow::Owned)),
    }
}

impl<'a> MessageNode<'a> for JsonNode<'a> {
    fn datum(self) -> Datum<'a> {
        match self.0.trim_ascii_start().as_bytes() {
            [b'{', ..] => Datum::Object,
            [b'[', ..] => Datum::Array,
            [b'n', ..] => Datum::Null,
            [b't', ..] => Datum::Bool(true),
            [b'f', ..] => Datum::Bool(false),
            [b'"', text @ .., b'"'] if !text.contains(&b'\\') => Datum::Text(self.0[1..=text.len()].into()),
            [b'"', ..] => match serde_json::from_str::<String>(self.0) {
                Ok(text) => Datum::Text(text.into()),
                Err(error) => Datum::Invalid(invalid(error)),
            },
            _ => Datum::Digits(self.0.into()),
        }
    }

    fn children(self, each: impl FnMut(NodeStep<'_>, Self) -> Result<(), String>) -> Result<(), String> {
        let (mut reader, mut refusal) = (serde_json::Deserializer::from_str(self.0), None);
        let read = reader.deserialize_any(ChildVisitor { each, refusal: &mut refusal }).and_then(|()| reader.end());
        read.map_err(|error| refusal.unwrap_or_else(|| invalid(error)))
    }

    fn bytes(self) -> &'a [u8] {
        self.0.as_bytes()
    }
}

fn invalid(error: serde_json::Error) -> String {
    format!("invalid JSON: {error}")
}

/// A key that is copied only if it has escapes.
#[derive(Deserialize)]
struct JsonKey<'a>(#[serde(borrow)] Cow<'a, str>);

struct ChildVisitor<'r, F> {
    each: F,
    /// The error of `each`, which is not a fault of the syntax.
    refusal: &'r mut Option<String>,
}

impl<'a, F: FnMut(NodeStep<'_>, JsonNode<'a>) -> Result<(), String>> Visitor<'a> for ChildVisitor<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<(), A::Error> {
        while let Some((JsonKey(key), value)) = members.next_entry::<_, &RawValue>()? {
            if let Err(reason) = (self.each)(NodeStep::Key(&key), JsonNode(value.get())) {
                return Err(A::Error::custom(self.refusal.insert(reason)));
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        for index in 0_usize.. {
            let Some(element) = elements.next_element::<&RawValue>()? else { break };
            if let Err(reason) = (self.each)(NodeStep::Index(index), JsonNode(element.get())) {
                return Err(A::Error::custom(self.refusal.insert(reason)));
            }
        }
        Ok(())
    }
}
