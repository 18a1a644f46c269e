//! Mends what small devices send in place of JSON: `nan` for a sensor that has failed, and the zero byte of a C string.

const NO_READINGS: [&[u8]; 3] = [b"nan", b"inf", b"infinity"];

/// Returns an object or array with `null` for such words and without zero bytes at its end, if it has either.
pub(super) fn mended(message: &[u8]) -> Option<Vec<u8>> {
    let end = message.iter().rposition(|byte| *byte != 0)? + 1;
    let mut rest = Some(&message[..end]).filter(|text| matches!(text.trim_ascii_start(), [b'{' | b'[', ..]))?;
    let mut json = Vec::with_capacity(end);
    while let Some(first) = rest.first() {
        let length = match first {
            b'"' => string_length(rest),
            _ => rest.iter().take_while(|byte| byte.is_ascii_alphabetic() || **byte == b'-').count().max(1),
        };
        let token;
        (token, rest) = rest.split_at(length);
        let word = token.strip_prefix(b"-").unwrap_or(token);
        json.extend(if NO_READINGS.iter().any(|known| word.eq_ignore_ascii_case(known)) { b"null" } else { token });
    }
    (json != message).then_some(json)
}

/// Returns the length of the string with which a text begins, or of all of it if that has no end.
fn string_length(text: &[u8]) -> usize {
    let mut at = 1;
    while at < text.len() && text[at] != b'"' {
        at += if text[at] == b'\\' { 2 } else { 1 };
    }
    text.len().min(at + 1)
}
