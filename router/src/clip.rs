//! Shortens the text of a client for a message or a log line. Pure.

/// Cuts a text to at most `bytes_max` bytes, so that it fits into a message.
pub(crate) fn clip(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
