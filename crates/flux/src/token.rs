//! Splits the text of a Flux program into tokens.

use meridian_language::{Fault, Result, Span, up_to_slash};
use meridian_types::Timestamp;

/// One token.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Token {
    /// A name or a keyword.
    Name(String),
    Int(i64),
    Float(f64),
    Span(Span),
    /// Nanoseconds since 1970.
    Time(i64),
    /// A date without a time of day, as it is written.
    Date(String),
    /// A string: texts, and between them the places of expressions in the program.
    Text(Vec<Piece>),
    /// A regular expression, without its slashes.
    Pattern(String),
    /// An operator, a bracket or a separator.
    Sign(&'static str),
    End,
}

/// Part of a string.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Piece {
    Text(String),
    /// The bytes of an expression between `${` and `}`.
    Expression(std::ops::Range<usize>),
}

/// Signs, of which longer ones that begin alike come first.
const SIGNS: [&str; 33] = [
    "|>", "=>", "<-", "==", "!=", "<=", ">=", "=~", "!~", "(", ")", "[", "]", "{", "}", ",", ":", "=", "<", ">", "+",
    "-", "*", "/", "%", "^", ".", "|", "@", "?", ";", "&", "$",
];

/// Returns the tokens of a part of a program with their places.
pub(crate) fn tokens(text: &str, part: std::ops::Range<usize>) -> Result<Vec<(usize, Token)>> {
    let mut lexer = Lexer { text: &text[..part.end], at: part.start };
    let mut tokens: Vec<(usize, Token)> = Vec::new();
    loop {
        lexer.skip_space();
        let (at, after_operand) = (lexer.at, tokens.last().is_some_and(|(_, token)| ends_operand(token)));
        let token = lexer.token(after_operand).map_err(|fault| fault.or_at(at))?;
        let is_end = token == Token::End;
        tokens.push((at, token));
        if is_end {
            return Ok(tokens);
        }
    }
}

/// True if an operator may follow, so that a slash divides.
fn ends_operand(token: &Token) -> bool {
    match token {
        Token::Sign(sign) => matches!(*sign, ")" | "]" | "}"),
        Token::Name(name) => !matches!(&**name, "and" | "or" | "not" | "exists" | "if" | "then" | "else" | "return"),
        _ => true,
    }
}

struct Lexer<'a> {
    text: &'a str,
    at: usize,
}

impl Lexer<'_> {
    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    fn skip_space(&mut self) {
        loop {
            let rest = self.rest();
            let trimmed = rest.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
            let skipped = rest.len() - trimmed.len();
            let comment = if trimmed.starts_with("//") { trimmed.find('\n').unwrap_or(trimmed.len()) } else { 0 };
            self.at += skipped + comment;
            if comment == 0 {
                return;
            }
        }
    }

    fn token(&mut self, after_operand: bool) -> Result<Token> {
        let rest = self.rest();
        let Some(first) = rest.chars().next() else { return Ok(Token::End) };
        if first.is_alphabetic() || first == '_' {
            let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            let name = rest[..end].to_owned();
            self.at += end;
            return Ok(Token::Name(name));
        }
        let is_number = first.is_ascii_digit()
            || !after_operand && first == '.' && rest[1..].starts_with(|c: char| c.is_ascii_digit());
        match first {
            _ if is_number => self.number(),
            '"' => self.string(),
            '/' if !after_operand => self.pattern(),
            _ => {
                let Some(sign) = SIGNS.into_iter().find(|sign| rest.starts_with(sign)) else {
                    return Err(Fault::new(format!("{first:?} has no meaning here")));
                };
                self.at += sign.len();
                Ok(Token::Sign(sign))
            }
        }
    }

    fn number(&mut self) -> Result<Token> {
        let rest = self.rest();
        let digits = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
        if digits == 4 && rest[4..].starts_with('-') {
            let is_time = |c: char| c.is_ascii_digit() || "-:.TZ+".contains(c);
            let end = rest.find(|c| !is_time(c)).unwrap_or(rest.len());
            let text = rest[..end].trim_end_matches('.');
            if let Ok(time) = meridian_types::parse_time(text, Timestamp::default()) {
                let token = if text.contains('T') { Token::Time(time.nanos()) } else { Token::Date(text.to_owned()) };
                self.at += text.len();
                return Ok(token);
            }
        }
        if rest[digits..].starts_with('.') {
            let decimals = rest[digits + 1..].find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len() - digits - 1);
            let end = digits + 1 + decimals;
            let number = format!("0{}0", &rest[..end]).parse();
            self.at += end;
            return number.map(Token::Float).map_err(|_| Fault::new("invalid number"));
        }
        if let Some((span, read)) = Span::parse(rest) {
            self.at += read;
            return Ok(Token::Span(span));
        }
        let number = rest[..digits].parse();
        self.at += digits;
        number.map(Token::Int).map_err(|_| Fault::new("this number is over 9223372036854775807: write it with a dot"))
    }

    fn string(&mut self) -> Result<Token> {
        let open = || Fault::new("unterminated string: close it with a quote");
        let (mut pieces, mut text) = (Vec::new(), String::new());
        self.at += 1;
        loop {
            let plain = self.rest().find(['"', '\\', '$']).ok_or_else(open)?;
            text.push_str(&self.rest()[..plain]);
            self.at += plain;
            let rest = self.rest();
            if rest.starts_with('"') {
                self.at += 1;
                pieces.push(Piece::Text(text));
                return Ok(Token::Text(pieces));
            }
            if rest.starts_with("${") {
                let inner = self.at + 2;
                let end = inner + closing_brace(&self.text[inner..]).ok_or_else(open)?;
                pieces.push(Piece::Text(std::mem::take(&mut text)));
                pieces.push(Piece::Expression(inner..end));
                self.at = end + 1;
                continue;
            }
            if rest.starts_with('$') {
                text.push('$');
                self.at += 1;
                continue;
            }
            let (character, read) = escaped(&rest[1..]).ok_or_else(open)?;
            text.push_str(&character);
            self.at += 1 + read;
        }
    }

    fn pattern(&mut self) -> Result<Token> {
        let (text, bytes) = up_to_slash(&self.text[self.at + 1..], false)?;
        self.at += 1 + bytes;
        Ok(Token::Pattern(text))
    }
}

/// Returns the text of an escape behind its backslash, and the bytes that it takes.
fn escaped(rest: &str) -> Option<(String, usize)> {
    let first = rest.chars().next()?;
    let plain = |text: char| Some((text.to_string(), first.len_utf8()));
    match first {
        'n' => plain('\n'),
        't' => plain('\t'),
        'r' => plain('\r'),
        'x' => {
            let byte = u8::from_str_radix(rest.get(1..3)?, 16).ok()?;
            Some((char::from(byte).to_string(), 3))
        }
        other => plain(other),
    }
}

/// Returns the place of the brace that ends an expression in a string.
fn closing_brace(text: &str) -> Option<usize> {
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'{' => depth += 1,
            b'}' if depth == 0 => return Some(at),
            b'}' => depth -= 1,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Vec<Token> {
        let mut tokens: Vec<_> = tokens(text, 0..text.len()).expect(text).into_iter().map(|(_, token)| token).collect();
        tokens.pop();
        tokens
    }

    #[test]
    fn numbers_durations_and_times() {
        assert_eq!(
            of(".5 1 1.5 1024. 1h30m"),
            [
                Token::Float(0.5),
                Token::Int(1),
                Token::Float(1.5),
                Token::Float(1024.0),
                Token::Span(Span::nanos(5_400_000_000_000)),
            ]
        );
        assert_eq!(
            of("1970-01-02 1970-01-01T00:00:01Z"),
            [Token::Date("1970-01-02".into()), Token::Time(1_000_000_000)]
        );
        assert_eq!(of("a/2"), [Token::Name("a".into()), Token::Sign("/"), Token::Int(2)]);
        assert_eq!(of(r"=~ /a\/b\d/"), [Token::Sign("=~"), Token::Pattern(r"a/b\d".into())]);
    }

    #[test]
    fn strings_hold_expressions() {
        let text = r#""a ${f(x: "}")} \"b\" \\ $5""#;
        let [Token::Text(pieces)] = &of(text)[..] else { panic!("one string") };
        assert_eq!(pieces[0], Piece::Text("a ".into()));
        let Piece::Expression(place) = &pieces[1] else { panic!("an expression") };
        assert_eq!(&text[place.clone()], r#"f(x: "}")"#);
        assert_eq!(pieces[2], Piece::Text(r#" "b" \ $5"#.into()));
        for bad in ["\"a", "/a", "\"${a\"", "99999999999999999999", "§"] {
            assert!(tokens(bad, 0..bad.len()).is_err(), "{bad}");
        }
    }
}
