//! Translates a regular expression from PostgreSQL's syntax into Rust's, or refuses it. Pure.

use std::iter::Peekable;
use std::str::Chars;

use datafusion::common::Result;

use crate::error::unsupported;

/// A pattern in Rust's syntax.
pub(crate) struct TranslatedPattern {
    /// Such as `(?s)(?i)`. They hold for each part of the body, which sets none itself.
    pub(crate) flags: String,
    pub(crate) body: String,
}

/// `flags` are the letters that functions such as `regexp_match` take.
pub(crate) fn translate(pattern: &str, flags: &str) -> Result<TranslatedPattern> {
    let embedded = pattern.strip_prefix("(?").and_then(|rest| rest.split_once(')'));
    let (embedded, pattern) =
        embedded.filter(|(letters, _)| letters.chars().all(|one| one.is_ascii_alphabetic())).unwrap_or(("", pattern));
    // A dot also matches a newline. Without the flag, the optimizer can turn a plain pattern into `LIKE`.
    let mut prefix = if pattern.contains('.') { "(?s)" } else { "" }.to_owned();
    let (mut stops_at_newline, mut skips_blanks) = (false, false);
    for flag in flags.chars().chain(embedded.chars()) {
        match flag {
            'i' => prefix += "(?i)",
            'c' => prefix += "(?-i)",
            'n' | 'm' | 's' => {
                stops_at_newline = flag != 's';
                prefix += if stops_at_newline { "(?m-s)" } else { "(?s-m)" };
            }
            'x' => skips_blanks = true,
            'g' => {}
            other => return Err(unsupported(format!("the flag {other:?} is not supported: use c, g, i, n, s or x"))),
        }
    }
    let (mut body, mut rest) = (String::new(), pattern.chars().peekable());
    while let Some(character) = rest.next() {
        match character {
            '#' if skips_blanks => while rest.next_if(|next| *next != '\n').is_some() {},
            _ if skips_blanks && character.is_whitespace() => {}
            '\\' => body += &escape(&mut rest)?,
            '[' => body += &brackets(&mut rest, stops_at_newline)?,
            '{' if !rest.peek().is_some_and(char::is_ascii_digit) => body += r"\{",
            '(' if rest.next_if_eq(&'?').is_some() => match rest.next() {
                Some(':') => body += "(?:",
                _ => return Err(unsupported("lookaround is not supported, and only (?: may follow a pattern's start")),
            },
            other => body.push(other),
        }
    }
    Ok(TranslatedPattern { flags: prefix, body })
}

/// Takes what follows a backslash.
fn escape(rest: &mut Peekable<Chars<'_>>) -> Result<String> {
    Ok(match rest.next() {
        Some('y') => r"\b".to_owned(),
        Some('Y') => r"\B".to_owned(),
        Some('m') => r"\b{start}".to_owned(),
        Some('M') => r"\b{end}".to_owned(),
        Some('Z') => r"\z".to_owned(),
        Some('x') => {
            let digits = std::iter::from_fn(|| rest.next_if(char::is_ascii_hexdigit));
            format!(r"\x{{{}}}", String::from_iter(digits))
        }
        // PostgreSQL reads them as a backspace and a backslash, which is hardly ever what their writer means.
        Some('b' | 'B') => {
            return Err(unsupported(r"\b and \B are not supported: write \y for the edge of a word, and \Y elsewhere"));
        }
        Some('0'..='9') => return Err(unsupported("backreferences and octal escapes are not supported in a pattern")),
        Some(letter) if letter.is_ascii_alphabetic() => format!(r"\{letter}"),
        Some(other) => literal(other),
        None => r"\".to_owned(),
    })
}

/// Takes what follows a `[`. In Rust, `&&`, `--`, `~~` and a further `[` would be operators of sets.
fn brackets(rest: &mut Peekable<Chars<'_>>, stops_at_newline: bool) -> Result<String> {
    let (is_negated, mut items) = (rest.next_if_eq(&'^').is_some(), String::new());
    while let Some(character) = rest.next() {
        match character {
            ']' if !items.is_empty() => {
                items += if is_negated && stops_at_newline { r"\n]" } else { "]" };
                break;
            }
            '\\' => items += &escape(rest)?,
            '[' if matches!(rest.peek(), Some(':' | '.' | '=')) => {
                let class = String::from_iter(rest.by_ref().take_while(|next| *next != ']'));
                let name = class.strip_prefix(':').and_then(|name| name.strip_suffix(':'));
                if !name.is_some_and(|name| name.chars().all(|one| one.is_ascii_lowercase())) {
                    return Err(unsupported(format!("[{class}] is not supported in a pattern: name the characters")));
                }
                items += &format!("[{class}]");
            }
            '-' if !items.is_empty() && !items.ends_with('-') && rest.peek() != Some(&']') => items.push('-'),
            '-' => items += r"\x{2d}",
            other => items += &literal(other),
        }
    }
    Ok(format!("[{}{items}", if is_negated { "^" } else { "" }))
}

fn literal(character: char) -> String {
    regex::escape(character.encode_utf8(&mut [0; 4]))
}
