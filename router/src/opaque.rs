//! Text that clients hand back unchanged, such as session tokens and positions. Pure.
//!
//! It is base64url without padding of: a format u8, a message, and a CRC-32 of both. It grants nothing, so it is not
//! signed.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// Returns the text of a message.
pub(crate) fn encode(format: u8, message: &[u8]) -> String {
    let mut bytes = [&[format], message].concat();
    bytes.extend(checksum(&bytes));
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Returns the format and the message, or `None` if the text was changed or cut short.
pub(crate) fn decode(text: &str) -> Option<(u8, Vec<u8>)> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (content, _) = bytes.split_last_chunk().filter(|(content, sum)| checksum(content) == **sum)?;
    content.split_first().map(|(format, message)| (*format, message.to_vec()))
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum().to_le_bytes()
}
