//! Messages in Avro as Confluent's serializers write them: a zero byte, the id of the schema as four big-endian bytes,
//! and the value in Avro's binary encoding.
//!
//! `apache-avro` parses the schemas. Its reader would build a tree with a copy of every name and string for each
//! message, so values are read here, in place. The branch of a union stands for the union, and a map is an object.

mod reader;
mod schema;
#[cfg(test)]
mod tests;

pub use self::reader::AvroNode;
pub use self::schema::AvroSchema;

/// Returns the id of a message's schema and the encoded value, or `None` if the message does not begin with an id.
pub fn split_schema_id(message: &[u8]) -> Option<(u32, &[u8])> {
    let (id, value) = message.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), value))
}
