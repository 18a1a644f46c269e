//! Converts OTLP's JSON to protobuf while it is parsed.
//!
//! The deserializers of `opentelemetry-proto` do not serve: they silently drop a value such as `"NaN"`, and all data
//! points of a metric for an enum by name or a `null`. Here a known field is converted or refused with its position.
//! Unknown fields are skipped, as OTLP demands.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use meridian_types::limits;
use opentelemetry_proto::tonic::metrics::v1::AggregationTemporality;
use prost::encoding::{self, WireType};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor};

use super::schema::{OtlpMessage, ProtoField, ProtoType};
use crate::line_protocol::clip;
use crate::protobuf::put_bytes;
use crate::samples::{DecodeError, ReserveMemory};

/// Bytes of the length of each message. It is padded, so that it can be filled in afterwards.
const LENGTH_BYTES: usize = 5;
/// No JSON grows by more: the two bytes of a count in an array become nine.
const GROWTH_MAX: usize = 5;

/// Returns the request as protobuf, and true if any field was skipped.
pub(super) fn to_protobuf(json: &[u8], reserve: ReserveMemory<'_>) -> Result<(Bytes, bool), DecodeError> {
    reserve((GROWTH_MAX * json.len()).min(limits::REQUEST_DECODED_BYTES_MAX))?;
    let mut output = ProtobufOutput::default();
    let field = ProtoField { number: 1, proto_type: ProtoType::Message(OtlpMessage::Request), is_repeated: false };
    let mut parser = serde_json::Deserializer::from_slice(json);
    let converter = FieldConverter { field, may_be_null: false, output: &mut output };
    match converter.deserialize(&mut parser).and_then(|()| parser.end()) {
        Ok(()) => Ok((Bytes::from(output.bytes).slice(1 + LENGTH_BYTES..), output.has_skipped)),
        Err(_) if output.is_too_large() => Err(DecodeError::TooLarge),
        Err(error) => Err(DecodeError::Json(error.to_string())),
    }
}

#[derive(Default)]
struct ProtobufOutput {
    bytes: Vec<u8>,
    has_skipped: bool,
}

impl ProtobufOutput {
    fn is_too_large(&self) -> bool {
        self.bytes.len() > limits::REQUEST_DECODED_BYTES_MAX
    }
}

/// Appends one JSON value as a field. Its `put` methods return `None` if the value does not fit the field.
struct FieldConverter<'a> {
    field: ProtoField,
    may_be_null: bool,
    output: &'a mut ProtobufOutput,
}

impl FieldConverter<'_> {
    /// Returns the type of the value, unless it must be an array.
    fn single_type(&self) -> Option<ProtoType> {
        (!self.field.is_repeated).then_some(self.field.proto_type)
    }

    fn put_text(&mut self, text: &str) -> Option<()> {
        match self.single_type()? {
            ProtoType::String => put_bytes(self.field.number, text.as_bytes(), &mut self.output.bytes),
            ProtoType::Id => put_bytes(self.field.number, &id_bytes(text), &mut self.output.bytes),
            ProtoType::Bytes => {
                let text = text.trim_end_matches('=');
                let bytes = STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text)).ok()?;
                put_bytes(self.field.number, &bytes, &mut self.output.bytes);
            }
            ProtoType::Temporality if let Some(named) = AggregationTemporality::from_str_name(text) => {
                self.put_integer(named as i128)?;
            }
            ProtoType::Double => self.put_float(text.parse().ok()?)?,
            _ => match text.parse() {
                Ok(integer) => self.put_integer(integer)?,
                Err(_) => self.put_float(text.parse().ok()?)?,
            },
        }
        Some(())
    }

    fn put_float(&mut self, value: f64) -> Option<()> {
        match self.single_type()? {
            ProtoType::Double => encoding::double::encode(self.field.number, &value, &mut self.output.bytes),
            _ if value.fract() == 0.0 => self.put_integer(value as i128)?,
            _ => return None,
        }
        Some(())
    }

    fn put_integer(&mut self, value: i128) -> Option<()> {
        let proto_type = self.single_type()?;
        let number = self.field.number;
        let bytes = &mut self.output.bytes;
        match proto_type {
            ProtoType::Double => encoding::double::encode(number, &(value as f64), bytes),
            ProtoType::Uint32 => encoding::uint32::encode(number, &value.try_into().ok()?, bytes),
            ProtoType::Sint32 => encoding::sint32::encode(number, &value.try_into().ok()?, bytes),
            ProtoType::Uint64 => encoding::uint64::encode(number, &value.try_into().ok()?, bytes),
            ProtoType::Temporality => encoding::int32::encode(number, &value.try_into().ok()?, bytes),
            ProtoType::Int64 => encoding::int64::encode(number, &value.try_into().ok()?, bytes),
            ProtoType::Fixed64 => encoding::fixed64::encode(number, &value.try_into().ok()?, bytes),
            ProtoType::Sfixed64 => encoding::sfixed64::encode(number, &value.try_into().ok()?, bytes),
            _ => return None,
        }
        Some(())
    }
}

/// Reads an id. Some senders use base64, as protobuf's own mapping does. A wrong one is not worth a request.
fn id_bytes(text: &str) -> Vec<u8> {
    let hexadecimal = (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok());
    let bytes = hexadecimal.collect::<Option<_>>();
    bytes.or_else(|| STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()).unwrap_or_default()
}

impl<'de> DeserializeSeed<'de> for FieldConverter<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        if self.output.is_too_large() {
            Err(Error::custom(DecodeError::TooLarge))
        } else {
            parser.deserialize_any(self)
        }
    }
}

impl<'de> Visitor<'de> for FieldConverter<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.single_type() {
            None => "an array",
            Some(ProtoType::Message(_)) => "an object",
            Some(ProtoType::String | ProtoType::Id) => "a string",
            Some(ProtoType::Bytes) => "base64",
            Some(ProtoType::Bool) => "true or false",
            Some(ProtoType::Double) => "a number",
            Some(ProtoType::Uint32) => "an unsigned 32-bit integer",
            Some(ProtoType::Sint32) => "a 32-bit integer",
            Some(ProtoType::Fixed64 | ProtoType::Uint64) => "an unsigned 64-bit integer",
            Some(ProtoType::Int64 | ProtoType::Sfixed64) => "a 64-bit integer",
            Some(ProtoType::Temporality) => "an aggregation temporality",
        })
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        if self.may_be_null { Ok(()) } else { Err(E::invalid_type(Unexpected::Unit, &self)) }
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        if self.single_type() != Some(ProtoType::Bool) {
            return Err(E::invalid_type(Unexpected::Bool(value), &self));
        }
        encoding::bool::encode(self.field.number, &value, &mut self.output.bytes);
        Ok(())
    }

    fn visit_i64<E: Error>(mut self, value: i64) -> Result<(), E> {
        self.put_integer(value.into()).ok_or_else(|| E::invalid_value(Unexpected::Signed(value), &self))
    }

    fn visit_u64<E: Error>(mut self, value: u64) -> Result<(), E> {
        self.put_integer(value.into()).ok_or_else(|| E::invalid_value(Unexpected::Unsigned(value), &self))
    }

    fn visit_f64<E: Error>(mut self, value: f64) -> Result<(), E> {
        self.put_float(value).ok_or_else(|| E::invalid_value(Unexpected::Float(value), &self))
    }

    fn visit_str<E: Error>(mut self, text: &str) -> Result<(), E> {
        self.put_text(text).ok_or_else(|| E::invalid_value(Unexpected::Str(&clip(text)), &self))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        if !self.field.is_repeated {
            return Err(Error::invalid_type(Unexpected::Seq, &self));
        }
        let field = ProtoField { is_repeated: false, ..self.field };
        while array.next_element_seed(FieldConverter { field, may_be_null: false, output: self.output })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Some(ProtoType::Message(message)) = self.single_type() else {
            return Err(Error::invalid_type(Unexpected::Map, &self));
        };
        let output = self.output;
        encoding::encode_key(self.field.number, WireType::LengthDelimited, &mut output.bytes);
        output.bytes.extend_from_slice(&[0x80, 0x80, 0x80, 0x80, 0]);
        let start = output.bytes.len();
        while let Some(name) = object.next_key::<String>()? {
            if let Some(field) = message.field(&name) {
                object.next_value_seed(FieldConverter { field, may_be_null: true, output })?;
            } else {
                object.next_value::<IgnoredAny>()?;
                output.has_skipped = true;
            }
        }
        let length = output.bytes.len() - start;
        for (group, byte) in output.bytes[start - LENGTH_BYTES..start].iter_mut().enumerate() {
            *byte |= (length >> (7 * group)) as u8 & 0x7f;
        }
        Ok(())
    }
}
