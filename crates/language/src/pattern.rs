//! Regular expressions as people write them for programs in Go, compiled under limits.

use std::sync::Arc;

use meridian_query::{MatchOp, Matcher, PlanError};
use meridian_types::{Code, limits};
use regex::{Regex, RegexBuilder};

use crate::budget::Budget;
use crate::fault::{Fault, Result};

/// Limit on the bytes of a compiled pattern, and on those of the cache that one match of it may fill.
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// The same limit for patterns that count as small, as nearly all do.
const SMALL_BYTES_MAX: usize = 128 << 10;
/// Bytes that a large pattern counts as. They are more than it takes, because compiling it takes milliseconds, too.
const LARGE_COST: usize = 8 << 20;

/// A pattern that matches any part of a text.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    text: String,
    regex: Regex,
    is_small: bool,
}

impl Pattern {
    pub(crate) fn new(text: &str) -> Result<Self> {
        if text.len() > limits::TAG_VALUE_BYTES_MAX {
            let limit = limits::TAG_VALUE_BYTES_MAX;
            return Err(Fault::limit(format!("a pattern of {} bytes is over the limit of {limit}", text.len())));
        }
        let within = |text: &str, bytes| RegexBuilder::new(text).size_limit(bytes).dfa_size_limit(bytes).build();
        let build = |text: &str| match within(text, SMALL_BYTES_MAX) {
            Err(regex::Error::CompiledTooBig(_)) => within(text, COMPILED_BYTES_MAX).map(|regex| (regex, false)),
            small => small.map(|regex| (regex, true)),
        };
        // Go takes braces that count nothing as text.
        let (text, (regex, is_small)) = match build(text) {
            Ok(regex) => (text.to_owned(), regex),
            Err(error) => {
                let escaped = with_plain_braces(text);
                let regex = build(&escaped).map_err(|_| Fault::new(format!("the pattern cannot be used: {error}")))?;
                (escaped, regex)
            }
        };
        Ok(Self { text, regex, is_small })
    }

    /// Compiles a pattern, and counts it against a budget.
    pub(crate) fn held(text: &str, budget: &mut Budget) -> Result<Arc<Self>> {
        let pattern = Self::new(text)?;
        pattern.hold(budget).map(|()| Arc::new(pattern))
    }

    /// Counts the pattern against a budget.
    pub(crate) fn hold(&self, budget: &mut Budget) -> Result<()> {
        let too_many = |fault: Fault| match fault.code {
            Code::OverLimit => Fault::limit(
                "the query has too many regular expressions, over 1,024 small or 32 large ones: join them by |",
            ),
            _ => fault,
        };
        budget.hold(if self.is_small { 2 * SMALL_BYTES_MAX } else { LARGE_COST }).map_err(too_many)
    }

    pub(crate) fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    pub(crate) fn regex(&self) -> &Regex {
        &self.regex
    }

    /// Returns the condition that a tag matches, or does not.
    pub(crate) fn matcher(&self, tag: &str, matches: bool) -> Result<Matcher, PlanError> {
        Matcher::new(tag, if matches { MatchOp::Re } else { MatchOp::NotRe }, whole(&self.text))
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// Escapes braces that do not hold a count.
fn with_plain_braces(text: &str) -> String {
    let (mut out, mut rest) = (String::new(), text);
    while let Some(at) = rest.find(['{', '}', '\\']) {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let is_count = |text: &str| {
            text.starts_with(|c: char| c.is_ascii_digit()) && text.chars().all(|c| c.is_ascii_digit() || c == ',')
        };
        let inner = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let count = inner.filter(|(text, _)| is_count(text)).map(|(text, _)| text.len() + 1);
        let taken = match (count, rest.starts_with('\\')) {
            (Some(end), _) => end + 1,
            (None, true) => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
            (None, false) => {
                out.push('\\');
                1
            }
        };
        out.push_str(&rest[..taken]);
        rest = &rest[taken..];
    }
    out + rest
}

/// Returns a pattern that matches the whole of exactly those texts of which `pattern` matches a part. A list between
/// `^` and `$`, as dashboards write it, stays a list, which the index answers without a pattern.
fn whole(pattern: &str) -> String {
    let anchored =
        pattern.strip_prefix('^').and_then(|rest| rest.strip_suffix('$')).filter(|rest| !rest.ends_with('\\'));
    let in_group = anchored.and_then(|rest| rest.strip_prefix('(')?.strip_suffix(')'));
    let is_plain = |text: &&str| !text.contains(['(', ')', '[', ']', '\\']) && !text.starts_with('?');
    match (anchored, in_group) {
        (_, Some(list)) if is_plain(&list) => list.to_owned(),
        (Some(text), _) if is_plain(&text) && !text.contains('|') => text.to_owned(),
        _ => format!("(?s:.*)(?:{pattern})(?s:.*)"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn braces_that_count_nothing_are_text() {
        for (pattern, text) in [("/users/{id}", "/users/{id}"), (r"a{2}\{{x", "aa{{x"), ("^a{1,}$", "aaa")] {
            assert!(Pattern::new(pattern).expect(pattern).is_match(text), "{pattern}");
        }
        assert!(Pattern::new("(").is_err());
        assert!(Pattern::new(&"a".repeat(5_000)).is_err());
    }

    #[test]
    fn lists_stay_lists() {
        assert_eq!(whole("^(a|b)$"), "a|b");
        assert_eq!(whole("^web-1$"), "web-1");
        assert_eq!(whole("^a|b$"), "(?s:.*)(?:^a|b$)(?s:.*)");
    }

    proptest! {
        #[test]
        fn tags_match_as_texts_do(pattern in r"\^?\(?[a-c.|]{1,4}\)?\$?", text in "[a-d]{0,4}") {
            if let Ok(pattern) = Pattern::new(&pattern) {
                let matcher = pattern.matcher("t", true).expect("it was compiled");
                prop_assert_eq!(matcher.matches_value(&text), pattern.is_match(&text), "{:?}", pattern);
            }
        }
    }
}
