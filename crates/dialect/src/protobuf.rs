//! Reads and writes the fields of protobuf messages in place, without building the messages.

use prost::encoding::{WireType, encode_key, encode_varint};

/// Reason why bytes are no protobuf message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WireError {
    /// The message ends inside a field.
    #[error("a field is truncated")]
    Truncated,
    /// A varint without an end.
    #[error("a varint has over 10 bytes")]
    Varint,
    /// A field with the number 0, or of another wire type than the schema gives it.
    #[error("a field has a wrong number or wire type")]
    Type,
    /// A string that is no text.
    #[error("a string is not UTF-8")]
    NotUtf8,
}

/// The value of one field.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WireValue<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

impl<'a> WireValue<'a> {
    pub(crate) fn varint(self) -> Result<u64, WireError> {
        if let Self::Varint(number) = self { Ok(number) } else { Err(WireError::Type) }
    }

    pub(crate) fn double(self) -> Result<f64, WireError> {
        if let Self::Fixed64(bits) = self { Ok(f64::from_bits(bits)) } else { Err(WireError::Type) }
    }

    pub(crate) fn bytes(self) -> Result<&'a [u8], WireError> {
        if let Self::Bytes(bytes) = self { Ok(bytes) } else { Err(WireError::Type) }
    }

    pub(crate) fn text(self) -> Result<&'a str, WireError> {
        std::str::from_utf8(self.bytes()?).map_err(|_| WireError::NotUtf8)
    }
}

/// Takes a field from the front of a message, and returns its number and value. Returns `None` at the end.
#[inline(always)]
pub(crate) fn take_field<'a>(message: &mut &'a [u8]) -> Result<Option<(u64, WireValue<'a>)>, WireError> {
    if message.is_empty() {
        return Ok(None);
    }
    let key = take_varint(message)?;
    let value = match key & 7 {
        _ if key < 8 => return Err(WireError::Type),
        0 => WireValue::Varint(take_varint(message)?),
        1 => {
            let (bits, rest) = message.split_first_chunk().ok_or(WireError::Truncated)?;
            *message = rest;
            WireValue::Fixed64(u64::from_le_bytes(*bits))
        }
        2 => WireValue::Bytes(take_bytes(message)?),
        5 => message.split_off(..4).map(|_| WireValue::Fixed32).ok_or(WireError::Truncated)?,
        _ => return Err(WireError::Type),
    };
    Ok(Some((key >> 3, value)))
}

/// Takes fields up to the next length-delimited one with this number, and returns its bytes.
pub(crate) fn take_repeated<'a>(message: &mut &'a [u8], number: u64) -> Result<Option<&'a [u8]>, WireError> {
    while let Some((found, value)) = take_field(message)? {
        if found == number {
            return value.bytes().map(Some);
        }
    }
    Ok(None)
}

/// Takes a length and as many bytes.
#[inline(always)]
pub(crate) fn take_bytes<'a>(message: &mut &'a [u8]) -> Result<&'a [u8], WireError> {
    let length = usize::try_from(take_varint(message)?).unwrap_or(usize::MAX);
    message.split_off(..length).ok_or(WireError::Truncated)
}

#[inline(always)]
pub(crate) fn take_varint(message: &mut &[u8]) -> Result<u64, WireError> {
    let mut number = 0;
    for group in 0..10 {
        let byte = *message.split_off_first().ok_or(WireError::Truncated)?;
        number |= u64::from(byte & 0x7f) << (7 * group);
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(WireError::Varint)
}

/// Appends a length-delimited field.
pub(crate) fn put_bytes(number: u32, bytes: &[u8], message: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, message);
    encode_varint(bytes.len() as u64, message);
    message.extend_from_slice(bytes);
}
