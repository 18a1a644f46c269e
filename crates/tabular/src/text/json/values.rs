//! Splits JSON that is not one object a line: an array, or objects that are spread over lines. Holds one value at a
//! time.

use crate::TableReadError;
use crate::text::input::TextInput;

/// The place of a reader among the top-level values of a text.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ValueSplitter {
    is_in_array: bool,
}

impl ValueSplitter {
    /// Skips to the next value or element, and returns its length, or `None` at the end.
    pub(super) fn peek(&mut self, input: &mut TextInput) -> Result<Option<usize>, TableReadError> {
        loop {
            let window = input.window();
            let blank = window.iter().take_while(|byte| byte.is_ascii_whitespace() || **byte == b',').count();
            match window.get(blank) {
                Some(b'[') if !self.is_in_array => self.is_in_array = true,
                Some(b']') if self.is_in_array => self.is_in_array = false,
                Some(_) => {
                    input.advance(blank);
                    return value_length(input).map(Some);
                }
                None if input.is_complete && self.is_in_array => return Err(truncated()),
                None if input.is_complete => return Ok(None),
                None => {
                    input.advance(blank);
                    input.extend()?;
                    continue;
                }
            }
            input.advance(blank + 1);
        }
    }
}

/// Extends the window until it has all of the value at its start, and returns the length of that.
fn value_length(input: &mut TextInput) -> Result<usize, TableReadError> {
    loop {
        match end_of_value(input.window()) {
            Some(length) => return Ok(length),
            None if input.is_complete => return Err(truncated()),
            None => input.extend().map_err(too_large)?,
        }
    }
}

/// Finds the end of a value by its brackets and quotes alone. The parser of rows checks the rest.
fn end_of_value(bytes: &[u8]) -> Option<usize> {
    let mut depth = 0_usize;
    let mut at = 0;
    loop {
        match bytes.get(at)? {
            b'"' => loop {
                at += 1 + memchr::memchr2(b'"', b'\\', bytes.get(at + 1..)?)?;
                if bytes[at] == b'"' {
                    break;
                }
                at += 1;
            },
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth == 1 => return Some(at + 1),
            b'}' | b']' if depth > 1 => depth -= 1,
            b',' | b']' | b'\n' if depth == 0 => return Some(at.max(1)),
            _ => {}
        }
        at += 1;
    }
}

/// Words the refusal of a line or a value that is over the limit.
pub(super) fn too_large(error: TableReadError) -> TableReadError {
    match error {
        TableReadError::Refused { .. } => TableReadError::refused(
            "a JSON value is larger than the limit of 16 MiB",
            "ask its source for CSV or a shorter range of time, or take its rows out first, as with jq -c '.data[]'",
        ),
        other => other,
    }
}

fn truncated() -> TableReadError {
    TableReadError::refused("the JSON ends within an array or an object", "copy or download the file again")
}
