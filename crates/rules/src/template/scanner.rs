//! Cuts a template into its text and the tokens of its actions.

use super::value::TemplateValue;

/// The byte at which a template is wrong, and the reason.
pub(super) type SyntaxError = (usize, String);

#[derive(Clone, Debug)]
pub(super) enum Token<'a> {
    /// Outside of actions.
    Text(&'a str),
    /// One of `{{`, `}}`, `|`, `(`, `)`, `,`, `:=` and `=`.
    Sign(&'a str),
    /// A keyword or a function.
    Word(&'a str),
    /// With its `$`.
    Variable(&'a str),
    Dot,
    /// True if it follows its operand without a space.
    Field(&'a str, bool),
    Literal(TemplateValue),
}

const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

/// Returns the tokens, each with its first byte. Comments have none.
pub(super) fn tokens(template: &str) -> Result<Vec<(usize, Token<'_>)>, SyntaxError> {
    let (mut tokens, mut rest) = (Vec::new(), template);
    let at = |rest: &str| template.len() - rest.len();
    while let Some((text, action)) = rest.split_once("{{") {
        let trimmed = action.strip_prefix('-').filter(|after| after.starts_with(SPACE));
        tokens.push((at(rest), Token::Text(if trimmed.is_some() { text.trim_end_matches(SPACE) } else { text })));
        let open = at(action) - 2;
        rest = trimmed.map_or(action, |after| &after[1..]);
        let comment = rest.strip_prefix("/*");
        match comment {
            Some(inside) => rest = inside.split_once("*/").ok_or((open, "unterminated comment".to_owned()))?.1,
            None => tokens.push((open, Token::Sign("{{"))),
        }
        loop {
            let next = rest.trim_start_matches(SPACE);
            let has_space = next.len() < rest.len();
            let trimming = next.strip_prefix("-}}").filter(|_| has_space).map(|after| after.trim_start_matches(SPACE));
            if let Some(after) = trimming.or(next.strip_prefix("}}")) {
                tokens.extend(comment.is_none().then(|| (at(next), Token::Sign("}}"))));
                rest = after;
                break;
            }
            if next.is_empty() || comment.is_some() {
                return Err((open, "unterminated action: close it with }}".into()));
            }
            let (token, length) = token(next, has_space).map_err(|reason| (at(next), reason))?;
            tokens.push((at(next), token));
            rest = &next[length..];
        }
    }
    tokens.push((at(rest), Token::Text(rest)));
    Ok(tokens)
}

/// Returns the token at the start of a text, and its length.
fn token(text: &str, follows_space: bool) -> Result<(Token<'_>, usize), String> {
    let name_end = |from: usize| from + text[from..].find(|c| !is_name_character(c)).unwrap_or(text.len() - from);
    Ok(match text.as_bytes() {
        [b':', b'=', ..] => (Token::Sign(":="), 2),
        [b'|' | b'(' | b')' | b',' | b'=', ..] => (Token::Sign(&text[..1]), 1),
        [b'"', ..] => quoted(text)?,
        [b'`', ..] => {
            let (raw, _) = text[1..].split_once('`').ok_or("the text has no closing quote")?;
            (Token::Literal(raw.into()), raw.len() + 2)
        }
        [b'0'..=b'9', ..] | [b'-' | b'+' | b'.', b'0'..=b'9', ..] => number(text)?,
        [b'$', ..] => (Token::Variable(&text[..name_end(1)]), name_end(1)),
        [b'.', ..] if name_end(1) == 1 => (Token::Dot, 1),
        [b'.', ..] => (Token::Field(&text[1..name_end(1)], !follows_space), name_end(1)),
        _ => match &text[..name_end(0)] {
            "" => return Err(format!("unexpected {:?} in an action", text.chars().next().unwrap_or_default())),
            truth @ ("true" | "false") => (Token::Literal(TemplateValue::Bool(truth == "true")), truth.len()),
            word => (Token::Word(word), word.len()),
        },
    })
}

fn is_name_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn number(text: &str) -> Result<(Token<'_>, usize), String> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '+' | '-' | '_');
    let written = &text[..text.find(|c| !is_part(c)).unwrap_or(text.len())];
    let digits = written.replace('_', "");
    let value = digits.parse().map(TemplateValue::Integer).or_else(|_| digits.parse().map(TemplateValue::Float));
    Ok((Token::Literal(value.map_err(|_| format!("invalid number {written:?}"))?), written.len()))
}

fn quoted(text: &str) -> Result<(Token<'_>, usize), String> {
    let (mut value, mut characters) = (String::new(), text[1..].chars());
    loop {
        value.push(match characters.next() {
            None | Some('\n') => return Err("the text has no closing quote".into()),
            Some('"') => return Ok((Token::Literal(value.into()), text.len() - characters.as_str().len())),
            Some('\\') => unescape(&mut characters).ok_or("invalid escape in a text: double the backslash")?,
            Some(character) => character,
        });
    }
}

fn unescape(characters: &mut std::str::Chars<'_>) -> Option<char> {
    let digits = match characters.next()? {
        same @ ('"' | '\\') => return Some(same),
        'x' => 2,
        'u' => 4,
        'U' => 8,
        // These stand for the codes 7 to 13.
        letter => return char::from_u32(7 + "abtnvfr".find(letter)? as u32),
    };
    char::from_u32((0..digits).try_fold(0, |code, _| Some(code * 16 + characters.next()?.to_digit(16)?))?)
}
