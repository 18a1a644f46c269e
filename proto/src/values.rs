//! The message `Values`, with a codec of our own. Nearly all bytes of a large answer are its lists of numbers. prost's
//! generated code passes each of them through the buffer's traits, with a branch for each byte.

mod packed; // lists of numbers

use bytes::{Buf, BufMut};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};

/// Field numbers, as in `data.proto`.
const F64: u32 = 1;
const I64: u32 = 2;
const U64: u32 = 3;
const BOOLEAN: u32 = 4;
const TEXT: u32 = 5;
const ABSENT: u32 = 6;
/// Field names, in the order of their numbers.
const NAMES: [&str; 6] = ["f64", "i64", "u64", "boolean", "text", "absent"];

/// Values of a column, in the list of the column's type. Rows without a value are left out.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Values {
    /// Values of a column of floats.
    pub f64: Vec<f64>,
    /// Values of a column of integers.
    pub i64: Vec<i64>,
    /// Values of a column of unsigned integers.
    pub u64: Vec<u64>,
    /// Values of a column of booleans.
    pub boolean: Vec<bool>,
    /// Values of a column of strings.
    pub text: Vec<String>,
    /// Numbers of the rows without a value, ascending, counted from 0.
    pub absent: Vec<u32>,
}

impl Message for Values {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        packed::put_doubles(F64, &self.f64, buf);
        packed::put_varints(I64, &self.i64, buf);
        packed::put_varints(U64, &self.u64, buf);
        encoding::bool::encode_packed(BOOLEAN, &self.boolean, buf);
        encoding::string::encode_repeated(TEXT, &self.text, buf);
        encoding::uint32::encode_packed(ABSENT, &self.absent, buf);
    }

    fn encoded_len(&self) -> usize {
        encoding::double::encoded_len_packed(F64, &self.f64)
            + packed::varints_len(I64, &self.i64)
            + packed::varints_len(U64, &self.u64)
            + encoding::bool::encoded_len_packed(BOOLEAN, &self.boolean)
            + encoding::string::encoded_len_repeated(TEXT, &self.text)
            + encoding::uint32::encoded_len_packed(ABSENT, &self.absent)
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        let is_packed = wire_type == WireType::LengthDelimited;
        let merged = match tag {
            F64 if is_packed => packed::take_doubles(&mut self.f64, buf, ctx),
            I64 if is_packed => packed::take_varints(&mut self.i64, buf, ctx),
            U64 if is_packed => packed::take_varints(&mut self.u64, buf, ctx),
            F64 => encoding::double::merge_repeated(wire_type, &mut self.f64, buf, ctx),
            I64 => encoding::sint64::merge_repeated(wire_type, &mut self.i64, buf, ctx),
            U64 => encoding::uint64::merge_repeated(wire_type, &mut self.u64, buf, ctx),
            BOOLEAN => encoding::bool::merge_repeated(wire_type, &mut self.boolean, buf, ctx),
            TEXT => encoding::string::merge_repeated(wire_type, &mut self.text, buf, ctx),
            ABSENT => encoding::uint32::merge_repeated(wire_type, &mut self.absent, buf, ctx),
            _ => return encoding::skip_field(wire_type, tag, buf, ctx),
        };
        merged.map_err(|mut error| {
            error.push("Values", NAMES[tag as usize - 1]);
            error
        })
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests;
