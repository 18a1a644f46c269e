//! Delimiters of names and values, and backslashes in them. This is the only module that knows escapes outside of
//! strings. It never decides which names a line may have.

use std::borrow::Cow;

use memchr::{memchr, memchr_iter};

use super::LineError;
use super::error::clip;

/// True for bytes that end a tag's name, a tag's value or a field's name. A backslash escapes these bytes; in a field's
/// name it escapes a quote too.
pub(super) fn ends_part(byte: u8) -> bool {
    matches!(byte, b',' | b'=' | b' ')
}

/// Returns the text before the first stop that no backslash escapes, and that stop. Moves `rest` behind it.
pub(super) fn take<'a>(rest: &mut &'a str, is_stop: impl Fn(u8) -> bool) -> (&'a str, Option<u8>) {
    let bytes = rest.as_bytes();
    match (0..bytes.len()).find(|&i| is_stop(bytes[i]) && (i == 0 || bytes[i - 1] != b'\\')) {
        Some(at) => {
            let (before, stop) = (&rest[..at], bytes[at]);
            *rest = &rest[at + 1..];
            (before, Some(stop))
        }
        None => (std::mem::take(rest), None),
    }
}

/// Unescapes the name of a measurement or a field. Refuses NUL.
pub(super) fn name(raw: &str, is_escapable: impl Fn(u8) -> bool) -> Result<Cow<'_, str>, LineError> {
    if memchr(0, raw.as_bytes()).is_some() {
        return Err(LineError::NulInName(clip(raw)));
    }
    let name = unescape(raw, is_escapable);
    if name.len() > meridian_types::limits::NAME_BYTES_MAX {
        return Err(LineError::NameTooLong { name: clip(&name), bytes: name.len() });
    }
    Ok(name)
}

/// Removes each backslash that escapes something. Borrows if there is none.
pub(super) fn unescape(raw: &str, is_escapable: impl Fn(u8) -> bool) -> Cow<'_, str> {
    let bytes = raw.as_bytes();
    let mut text = String::new();
    let mut copied = 0;
    for at in memchr_iter(b'\\', bytes) {
        // A backslash right at `copied` is escaped by the one before it.
        let is_escaped = copied > 0 && at == copied;
        if !is_escaped && bytes.get(at + 1).is_some_and(|b| is_escapable(*b)) {
            text.push_str(&raw[copied..at]);
            copied = at + 1;
        }
    }
    if copied == 0 {
        return Cow::Borrowed(raw);
    }
    text.push_str(&raw[copied..]);
    Cow::Owned(text)
}
