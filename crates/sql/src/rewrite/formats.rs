//! Translates the patterns of PostgreSQL's `to_char` and `to_timestamp` into those of `strftime`.

use datafusion::common::Result;

use crate::error::unsupported;

/// Longer patterns come before those with which they begin. These may be written in either case.
const NUMBERS: [(&str, &str); 17] = [
    ("YYYY", "%Y"),
    ("IYYY", "%G"),
    ("HH24", "%H"),
    ("HH12", "%I"),
    ("DDD", "%j"),
    ("FF3", "%3f"),
    ("FF6", "%6f"),
    ("YY", "%y"),
    ("MM", "%m"),
    ("DD", "%d"),
    ("HH", "%I"),
    ("MI", "%M"),
    ("SS", "%S"),
    ("MS", "%3f"),
    ("US", "%6f"),
    ("IW", "%V"),
    ("ID", "%u"),
];
/// The case of these decides that of the result.
const WORDS: [(&str, &str); 12] = [
    ("FMMonth", "%B"),
    ("FMDay", "%A"),
    ("FMDD", "%-d"),
    ("FMMM", "%-m"),
    ("TZH:TZM", "%:z"),
    ("Mon", "%b"),
    ("Dy", "%a"),
    ("AM", "%p"),
    ("PM", "%p"),
    ("am", "%P"),
    ("pm", "%P"),
    ("TZ", "%Z"),
];

pub(super) fn to_strftime(pattern: &str) -> Result<String> {
    let (mut translated, mut rest) = (String::new(), pattern);
    while let Some(first) = rest.chars().next() {
        let begins = |code: &str| rest.get(..code.len()).is_some_and(|start| start.eq_ignore_ascii_case(code));
        // These are longer than a pattern that is known, and mean something else.
        let is_other = ["Month", "SSSS", "TZH", "TZM", "IDDD"].into_iter().any(begins) && !begins("TZH:TZM");
        let known =
            WORDS.iter().find(|(code, _)| rest.starts_with(code)).or(NUMBERS.iter().find(|(code, _)| begins(code)));
        let taken = match (known.filter(|_| !is_other), first) {
            (Some((code, meaning)), _) => {
                translated.push_str(meaning);
                code.len()
            }
            (None, '"') => {
                let quoted = rest[1..].split('"').next().unwrap_or_default();
                translated.push_str(quoted);
                rest.len().min(quoted.len() + 2)
            }
            (None, _) if is_other || first.is_ascii_alphanumeric() && !matches!(first, 'T' | 'Z') => {
                let codes: Vec<&str> = NUMBERS.iter().chain(&WORDS).map(|(code, _)| *code).collect();
                return Err(unsupported(format!(
                    "the pattern {rest:?} is not supported: use {}, or quotes",
                    codes.join(" ")
                )));
            }
            (None, _) => {
                translated.push(first);
                first.len_utf8()
            }
        };
        rest = &rest[taken..];
    }
    Ok(translated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_translated_whole_or_refused() {
        assert_eq!(to_strftime(r#"yyyy-MM-DD"T"HH24:MI:SS.US, Dy"#).unwrap(), "%Y-%m-%dT%H:%M:%S.%6f, %a");
        assert!(["Month", "Q", "SSSS", "999.9", "MON"].map(to_strftime).iter().all(Result::is_err));
    }
}
