//! Describes errors in TOML files. The parser's own message misleads where a character only looks like a legal one.

/// Returns the message for an error in `text`.
#[doc(hidden)]
pub fn describe_toml_error(text: &str, error: &toml::de::Error) -> String {
    look_alike(text).unwrap_or_else(|| error.to_string())
}

/// Names the first look-alike that causes a syntax error. Those in strings and comments are legal.
fn look_alike(text: &str) -> Option<String> {
    let at = text.parse::<toml::Table>().err()?.span()?.start;
    if text.contains('\r') && !text.contains('\n') {
        return Some("its lines end in a carriage return (CR) alone: save it with LF or CRLF line ends".to_owned());
    }
    let number = text.get(..at)?.matches('\n').count();
    let mut quote = None;
    let unquoted = text.lines().nth(number)?.chars().zip(1..).filter(|(character, _)| {
        quote = match quote {
            None => Some(*character).filter(|character| matches!(character, '"' | '\'')),
            open => open.filter(|open| open != character),
        };
        quote.is_none()
    });
    unquoted.take_while(|(character, _)| *character != '#').find_map(|(character, column)| {
        let (name, remedy) = match character {
            '\u{a0}' | '\u{202f}' => ("a no-break space", "type a plain space"),
            '\u{feff}' if number == 0 && column == 1 => return None,
            '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => ("an invisible character", "delete it"),
            '\u{2018}'..='\u{201f}' => ("a typographic quote", "type \""),
            other if other.is_whitespace() && !other.is_ascii() => ("a Unicode space", "type a plain space"),
            _ => return None,
        };
        Some(format!("line {}, column {column} has {name} (U+{:04X}): {remedy}", number + 1, u32::from(character)))
    })
}
