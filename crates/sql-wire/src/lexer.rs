//! Cuts SQL into statements and tokens, as far as a session must understand it. Takes any text, in linear time: what is
//! not closed reaches to the end, and the parser of the worker then names the mistake.

use std::borrow::Cow;

/// A word, a quoted text or a sign.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SqlToken<'a> {
    /// A keyword, a name or a number, as it is written.
    Word(&'a str),
    /// A name in double quotes, without them.
    Name(Cow<'a, str>),
    /// A string, without its quotes.
    Text(Cow<'a, str>),
    /// Any other character.
    Sign(char),
}

/// Returns the tokens of a text, each with the place at which it begins.
pub fn tokens(text: &str) -> impl Iterator<Item = (usize, SqlToken<'_>)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        rest = without_blanks(rest);
        let start = text.len() - rest.len();
        let token;
        (token, rest) = next_token(rest)?;
        Some((start, token))
    })
}

/// Returns the statements between the semicolons of a text, without the empty ones.
pub fn split_statements(text: &str) -> Vec<&str> {
    let (mut statements, mut start) = (Vec::new(), None);
    for (place, token) in tokens(text) {
        match token {
            SqlToken::Sign(';') => statements.extend(start.take().map(|start| &text[start..place])),
            _ => start = start.or(Some(place)),
        }
    }
    statements.extend(start.map(|start| &text[start..]));
    statements
}

fn next_token(text: &str) -> Option<(SqlToken<'_>, &str)> {
    let first = text.chars().next()?;
    let after = &text[first.len_utf8()..];
    Some(match first {
        '"' => quoted(after, b'"', false, SqlToken::Name),
        '\'' => quoted(after, b'\'', false, SqlToken::Text),
        'e' | 'E' if after.starts_with('\'') => quoted(&after[1..], b'\'', true, SqlToken::Text),
        '$' => dollar_quoted(text).unwrap_or((SqlToken::Sign('$'), after)),
        _ if is_in_word(first) => {
            let (word, rest) = text.split_at(text.find(|c| !is_in_word(c) && c != '$').unwrap_or(text.len()));
            (SqlToken::Word(word), rest)
        }
        _ => (SqlToken::Sign(first), after),
    })
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn quoted<'a>(
    text: &'a str,
    quote: u8,
    has_escapes: bool,
    token: fn(Cow<'a, str>) -> SqlToken<'a>,
) -> (SqlToken<'a>, &'a str) {
    let (bytes, mut end) = (text.as_bytes(), 0);
    while end < bytes.len() && (bytes[end] != quote || bytes.get(end + 1) == Some(&quote)) {
        end += if bytes[end] == quote || has_escapes && bytes[end] == b'\\' { 2 } else { 1 };
    }
    let content = &text[..end.min(text.len())];
    let (one, two) = if quote == b'"' { ("\"", "\"\"") } else { ("'", "''") };
    let content = if content.contains(two) { content.replace(two, one).into() } else { content.into() };
    (token(content), text.get(end + 1..).unwrap_or_default())
}

fn dollar_quoted(text: &str) -> Option<(SqlToken<'_>, &str)> {
    let name_bytes = text[1..].find(|c| !is_in_word(c))?;
    let is_tag = text[1 + name_bytes..].starts_with('$') && !text[1..].starts_with(|c: char| c.is_ascii_digit());
    let (tag, rest) = is_tag.then(|| text.split_at(name_bytes + 2))?;
    let (content, rest) = rest.split_once(tag).unwrap_or((rest, ""));
    Some((SqlToken::Text(content.into()), rest))
}

/// Skips blanks and comments. Block comments nest.
fn without_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        if text.starts_with("--") {
            text = text.split_once(['\n', '\r']).map_or("", |(_, rest)| rest);
        } else if text.starts_with("/*") {
            let (bytes, mut depth, mut end) = (text.as_bytes(), 1_usize, 2);
            while depth > 0 && end < bytes.len() {
                match bytes.get(end..end + 2) {
                    Some(b"/*") => (depth, end) = (depth + 1, end + 2),
                    Some(b"*/") => (depth, end) = (depth - 1, end + 2),
                    _ => end += 1,
                }
            }
            text = &text[end..];
        } else {
            return text;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_a_bare_semicolon_ends_a_statement() {
        let first = r#"SELECT ';'';', ";", E'\';', $a$;$$;$a$, $1 /* ; /* ; */ ; */ -- ;"#;
        assert_eq!(split_statements(&format!(";; {first}\n;SET x; -- end")), [&format!("{first}\n"), "SET x"]);
    }

    proptest! {
        #[test]
        fn any_text_is_cut_at_its_characters(text in r#"[ae'";$\\/*é \n-]{0,30}"#) {
            prop_assert!(tokens(&text).all(|(place, _)| text.is_char_boundary(place)));
        }
    }
}
