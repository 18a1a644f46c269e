//! Removes passwords and tokens from the text of a query or an error. Meridian takes none there, but users of other
//! databases send `CREATE USER … WITH PASSWORD '…'` and `to(token: "…")`. Pure.

const MASK: &str = "[hidden]";
/// The next quoted text after one of these words is a secret. `SET PASSWORD FOR "user" = '…'` has it last.
const KEYWORDS: [&str; 4] = ["password", "token", "secret", "authorization"];
/// The start of the secrets that Meridian draws.
const SECRET_PREFIX: &str = "mrd_";

/// Returns the text with each secret replaced.
pub(super) fn without_secrets(text: &str) -> String {
    let is_part_of_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-');
    let (mut kept, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(start) = rest.find(is_part_of_word) {
        let end = rest[start..].find(|c| !is_part_of_word(c)).map_or(rest.len(), |length| start + length);
        let word = &rest[start..end];
        kept += &rest[..start];
        kept += if word.starts_with(SECRET_PREFIX) && word.len() > 32 { MASK } else { word };
        rest = &rest[end..];
        let lower = word.to_ascii_lowercase();
        if KEYWORDS.iter().any(|keyword| lower.ends_with(keyword))
            && let Some(quote) = start_of_value(rest)
        {
            kept += &rest[..=quote];
            kept += MASK;
            rest = &rest[quote + 1 + quoted_length(&rest[quote..])..];
        }
    }
    kept + rest
}

/// Returns the position of the quote that opens the value of a keyword, in the text behind that.
fn start_of_value(text: &str) -> Option<usize> {
    let is_assignment = text.trim_start().get(..4).is_some_and(|word| word.eq_ignore_ascii_case("for "));
    let from = if is_assignment { text.find('=')? } else { usize::from(text.starts_with('"')) };
    let value = text[from..].trim_start_matches(|c: char| c.is_whitespace() || matches!(c, ':' | '='));
    // A quote right behind the word ends a quoted name, unless an assignment follows.
    let is_value = value.starts_with(['\'', '"']) && (from != 1 || text[1..].trim_start().starts_with([':', '=']));
    (is_value && (value.len() < text.len() || value.starts_with('\''))).then(|| text.len() - value.len())
}

/// Returns the length of the content of a quoted text. It may be cut off before its closing quote.
fn quoted_length(text: &str) -> usize {
    let (quote, content) = (text.as_bytes()[0], &text.as_bytes()[1..]);
    let mut at = 0;
    while let Some(byte) = content.get(at) {
        match (*byte, content.get(at + 1)) {
            (b'\\', Some(b'\\' | b'"' | b'\'')) => at += 2,
            (byte, next) if byte == quote && next == Some(&quote) => at += 2,
            (byte, _) if byte == quote => break,
            _ => at += 1,
        }
    }
    at
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn secrets_go_and_the_rest_stays() {
        for (text, expected) in [
            ("CREATE USER a WITH PASSWORD 'it''s \\' x' WITH ALL", "CREATE USER a WITH PASSWORD '[hidden]' WITH ALL"),
            ("set password for \"a\" = 'x'", "set password for \"a\" = '[hidden]'"),
            ("to(host: \"h\", token:\"x\")", "to(host: \"h\", token:\"[hidden]\")"),
            ("myToken = \"cut off", "myToken = \"[hidden]"),
            ("{\"Authorization\": \"Bearer x\"}", "{\"Authorization\": \"[hidden]\"}"),
            ("a mrd_0123456789abcdef0123456789abcdef b", "a [hidden] b"),
            ("SELECT \"token\" FROM \"m\"", "SELECT \"token\" FROM \"m\""),
            ("SELECT token FROM m WHERE a = 'é'", "SELECT token FROM m WHERE a = 'é'"),
        ] {
            assert_eq!(without_secrets(text), expected);
        }
    }

    proptest! {
        #[test]
        fn any_text_is_taken(text in "(password|token| |for |=|:|'|\"|\\\\|é|x){0,12}") {
            let masked = without_secrets(&text);
            prop_assert!(masked == text || masked.contains(MASK));
        }
    }
}
