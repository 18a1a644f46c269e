//! Names the format of a binary message that has reached a pipeline for text, so that its rejection has a remedy.

use meridian_connect::sparkplug::NAMESPACE;

/// Returns the reason why a message is neither JSON nor line protocol, if its first bytes tell that.
pub(super) fn refusal(topic: &str, payload: &[u8]) -> Option<&'static str> {
    Some(match payload {
        [0, _, _, _, _, b'{', b'"', ..] => {
            "the message is JSON behind the id of a schema, which is not supported: send plain JSON, or Avro"
        }
        [0, _, _, _, _, ..] => {
            "the message begins with the id of a schema, like Avro from a schema registry: use the table [avro]"
        }
        [0x08 | 0x12 | 0x18, ..] if topic.starts_with(NAMESPACE) => {
            "the message is Sparkplug B: use the table [sparkplug]"
        }
        [0x08 | 0x12 | 0x18, ..] => "the message seems to be protobuf, which is read only as Sparkplug B",
        [b'O', b'b', b'j', 1, ..] => "the message is a file of Avro, which is not supported: use a schema registry",
        [0xc3, 1, ..] => "the message is Avro with the fingerprint of its schema: use a schema registry, and [avro]",
        [0x1f, 0x8b, ..] => "the message is compressed by gzip, which is not supported: send it as it is",
        [0x28, 0xb5, 0x2f, 0xfd, ..] => "the message is compressed by zstd, which is not supported: send it as it is",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the message is UTF-16, and not UTF-8",
        [0x80..=0xbf, ..] => "the message is not UTF-8, and may be MessagePack or CBOR, which are not supported",
        _ => return None,
    })
}
