//! Conditions on tags. Patterns are compiled under limits, so that a match never costs more than the sizes of the
//! pattern and of the tag allow.

use std::sync::Arc;

use meridian_types::{SeriesKey, name_is_valid};
use regex::{Regex, RegexBuilder};

use crate::PlanError;

/// Limit on the bytes of a pattern that only lists texts.
const LIST_BYTES_MAX: usize = 1 << 20;
/// A longer list takes too long to sort in place.
const SHORT_LIST_BYTES_MAX: usize = 4 << 10;
const DOT_MATCHES_NEWLINE: &str = "(?s)";
/// Characters with a meaning in patterns.
const SPECIAL: [char; 14] = ['|', '\\', '.', '+', '*', '?', '(', ')', '[', ']', '{', '}', '^', '$'];

/// Comparison of a tag's value. Numbers are sent: never renumber.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum MatchOp {
    /// `=`: the same text.
    Eq = 1,
    /// `!=`: another text.
    NotEq = 2,
    /// `=~`: the whole text matches the pattern.
    Re = 3,
    /// `!~`: the whole text does not match the pattern.
    NotRe = 4,
}

impl MatchOp {
    /// All comparisons in the order of their numbers.
    pub const ALL: [Self; 4] = [Self::Eq, Self::NotEq, Self::Re, Self::NotRe];

    /// Returns the sign that users write.
    pub fn sign(self) -> &'static str {
        match self {
            Self::Eq => "=",
            Self::NotEq => "!=",
            Self::Re => "=~",
            Self::NotRe => "!~",
        }
    }

    pub(crate) fn from_stored(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|op| *op as u8 == number)
    }
}

impl std::fmt::Display for MatchOp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.sign())
    }
}

/// A condition on one tag. A series without the tag has the empty string there. Clones share texts and patterns.
#[derive(Clone, Debug)]
pub struct Matcher {
    tag: String,
    op: MatchOp,
    value: Arc<String>,
    test: Test,
}

/// Test of a tag's value.
#[derive(Clone, Debug)]
enum Test {
    /// Compares with the text itself.
    Same,
    /// Compares with each of some texts, in order. Most patterns only list texts, and these need no compiling.
    OneOf(Arc<[String]>),
    /// Takes any text, as `(?s).*` does.
    Any,
    /// Takes any text but the empty one, as `(?s).+` does.
    NotEmpty,
    Pattern(Arc<Regex>),
}

impl Matcher {
    /// Limit on the bytes of a pattern that must be compiled.
    pub const PATTERN_BYTES_MAX: usize = 256 << 10;

    /// Returns the limit on the bytes of a compiled pattern, and on those of the cache that one match of it may fill.
    /// It grows with the text, so that many alternatives fit, but no short pattern can take much.
    pub fn compiled_bytes_max(pattern: &str) -> usize {
        (pattern.len() * 192).max(1 << 20)
    }

    /// Makes a condition. Patterns match the whole value, as if written between `^` and `$`. Refuses an invalid tag
    /// name, and a pattern that is malformed or too large.
    pub fn new(tag: impl Into<String>, op: MatchOp, value: impl Into<String>) -> Result<Self, PlanError> {
        let (tag, value) = (tag.into(), value.into());
        if !name_is_valid(&tag) {
            return Err(PlanError::BadName { what: "tags", name: tag });
        }
        let test = match op {
            MatchOp::Eq | MatchOp::NotEq => Test::Same,
            MatchOp::Re | MatchOp::NotRe => Test::of(&tag, &value)?,
        };
        Ok(Self { tag, op, value: Arc::new(value), test })
    }

    /// Makes the condition that a tag has one of these texts. `None` if there are so many that they fit no pattern.
    pub fn one_of<'a>(tag: &str, texts: impl Iterator<Item = &'a str>) -> Option<Self> {
        let texts = texts.map(|text| if text.contains(SPECIAL) { regex::escape(text) } else { text.to_owned() });
        Self::new(tag, MatchOp::Re, texts.collect::<Vec<_>>().join("|")).ok()
    }

    /// True if a pattern only lists texts: `|` is its only character with a special meaning that is not escaped.
    pub fn is_list(pattern: &str) -> bool {
        listed_texts(pattern).is_some()
    }

    /// Makes the condition that a tag equals one of these texts, whatever their characters. For selections only: plans
    /// have no encoding for it.
    pub fn among(tag: &str, texts: &[&str]) -> Result<Self, PlanError> {
        let mut texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
        texts.sort_unstable();
        texts.dedup();
        match &texts[..] {
            [text] => Self::new(tag, MatchOp::Eq, text),
            _ => Ok(Self { test: Test::OneOf(texts.into()), ..Self::new(tag, MatchOp::Eq, "")? }),
        }
    }

    /// Returns the same condition on another tag.
    #[must_use]
    pub fn renamed(&self, tag: &str) -> Self {
        Self { tag: tag.to_owned(), ..self.clone() }
    }

    /// True if making such a condition takes long, because a pattern must be compiled or is long.
    pub fn is_compiled(op: MatchOp, value: &str) -> bool {
        matches!(op, MatchOp::Re | MatchOp::NotRe)
            && (value.len() > SHORT_LIST_BYTES_MAX || Test::uncompiled(value).is_none())
    }

    /// Returns the name of the tag.
    pub fn tag(&self) -> &str {
        &self.tag
    }

    /// Returns the comparison.
    pub fn op(&self) -> MatchOp {
        self.op
    }

    /// Returns the text or the pattern of the comparison, as given.
    pub fn value(&self) -> &str {
        &self.value
    }

    /// Returns the texts that decide the condition, or `None` for other patterns. The condition holds for exactly
    /// these texts or, if it is negated, for all others.
    pub fn texts(&self) -> Option<&[String]> {
        match &self.test {
            Test::Same => Some(std::slice::from_ref(&*self.value)),
            Test::OneOf(texts) => Some(texts),
            Test::Any | Test::NotEmpty | Test::Pattern(_) => None,
        }
    }

    /// True if the value makes no difference: all series fulfil the condition, or none does.
    pub fn ignores_value(&self) -> bool {
        matches!(self.test, Test::Any)
    }

    /// True if the series fulfils the condition.
    pub fn matches(&self, key: &SeriesKey) -> bool {
        self.matches_value(key.tag(&self.tag))
    }

    /// True if a series with this value of the tag fulfils the condition. A missing tag is the empty string.
    pub fn matches_value(&self, value: &str) -> bool {
        let holds = match &self.test {
            Test::Same => *self.value == value,
            Test::Any => true,
            Test::NotEmpty => !value.is_empty(),
            Test::OneOf(texts) => texts.binary_search_by(|text| text.as_str().cmp(value)).is_ok(),
            Test::Pattern(regex) => regex.is_match(value),
        };
        holds == matches!(self.op, MatchOp::Eq | MatchOp::Re)
    }
}

impl PartialEq for Matcher {
    fn eq(&self, other: &Self) -> bool {
        (&self.tag, self.op, &self.value, self.texts()) == (&other.tag, other.op, &other.value, other.texts())
    }
}

impl Eq for Matcher {}

impl Test {
    fn of(tag: &str, pattern: &str) -> Result<Self, PlanError> {
        let limit = match (pattern.len() <= LIST_BYTES_MAX).then(|| Self::uncompiled(pattern)) {
            Some(Some(test)) => return Ok(test),
            Some(None) if pattern.len() <= Matcher::PATTERN_BYTES_MAX => {
                return compile(tag, pattern).map(Arc::new).map(Self::Pattern);
            }
            Some(None) => Matcher::PATTERN_BYTES_MAX,
            None => LIST_BYTES_MAX,
        };
        Err(PlanError::PatternTooLong { tag: tag.to_owned(), bytes: pattern.len(), limit })
    }

    /// Recognizes what dashboards write for their variables: wildcards, and lists such as `a|b` and `^(a|b)$`.
    fn uncompiled(pattern: &str) -> Option<Self> {
        let with_newlines = pattern.strip_prefix(DOT_MATCHES_NEWLINE);
        let layers = std::iter::successors(with_newlines.or(Some(pattern)), |outer| unwrapped(outer));
        layers.take(4).find_map(|inner| match inner {
            ".*" if with_newlines.is_some() => Some(Self::Any),
            ".+" if with_newlines.is_some() => Some(Self::NotEmpty),
            _ => {
                let mut texts = listed_texts(inner)?;
                texts.sort_unstable();
                texts.dedup();
                Some(Self::OneOf(texts.into()))
            }
        })
    }
}

/// Removes anchors or parentheses from both ends. If they are no pair, as in `(a)|(b)`, the rest is no list.
fn unwrapped(pattern: &str) -> Option<&str> {
    [("^", '$'), ("(?:", ')'), ("(", ')')]
        .into_iter()
        .find_map(|(open, close)| pattern.strip_prefix(open)?.strip_suffix(close))
}

/// Returns the texts of a pattern, unless it does more than list some.
fn listed_texts(pattern: &str) -> Option<Vec<String>> {
    let mut texts = vec![String::new()];
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '|' => texts.push(String::new()),
            // `\<` and `\>` are the ends of a word.
            '\\' => texts
                .last_mut()?
                .push(characters.next().filter(|c| c.is_ascii_punctuation() && !matches!(c, '<' | '>'))?),
            _ if SPECIAL.contains(&character) => return None,
            _ => texts.last_mut()?.push(character),
        }
    }
    Some(texts)
}

fn compile(tag: &str, pattern: &str) -> Result<Regex, PlanError> {
    let build = |text: &str| {
        RegexBuilder::new(text)
            .size_limit(Matcher::compiled_bytes_max(pattern))
            .dfa_size_limit(Matcher::compiled_bytes_max(pattern))
            .build()
            .map_err(|reason| PlanError::BadPattern { tag: tag.to_owned(), reason: Box::new(reason) })
    };
    let whole = build(&format!(r"\A(?:{pattern})\z"));
    // Alone too: `a)(b` becomes valid between our own parentheses, and an error should quote only the user's text.
    if whole.is_err() || pattern.trim_start_matches(DOT_MATCHES_NEWLINE).contains(')') {
        build(pattern)?;
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(tags: &mut [(&str, &str)]) -> SeriesKey {
        SeriesKey::from_tags(tags).expect("valid")
    }

    #[test]
    fn every_comparison_with_a_tag_and_without() {
        let (a, none) = (key(&mut [("host", "web-a")]), key(&mut []));
        for (op, value, with, without) in [
            (MatchOp::Eq, "web-a", true, false),
            (MatchOp::Eq, "", false, true),
            (MatchOp::NotEq, "web-a", false, true),
            (MatchOp::NotEq, "", true, false),
            (MatchOp::Re, "web-.", true, false),
            (MatchOp::Re, "web|x", false, false),
            (MatchOp::Re, "(?m)a$|^web-a", true, false),
            (MatchOp::Re, ".*", true, true),
            (MatchOp::NotRe, "eb", true, true),
            (MatchOp::NotRe, "web-a|", false, false),
            (MatchOp::Re, "x|web-a|web-a", true, false),
            (MatchOp::Re, "web-a|x.*", true, false),
            (MatchOp::Re, "|", false, true),
        ] {
            let matcher = Matcher::new("host", op, value).expect("valid");
            assert_eq!((matcher.matches(&a), matcher.matches(&none)), (with, without), "host{op}{value:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_list_is_what_it_would_be_compiled_to(
            pattern in r"([a-c|#&~ -]|\\[.|/_-]){0,8}",
            value in "[a-c#&~ .|-]{0,2}",
        ) {
            proptest::prop_assert!(Matcher::is_list(&pattern));
            let (list, regex) = (Matcher::new("host", MatchOp::Re, &*pattern), compile("host", &pattern));
            let (list, regex) = (list.expect("valid"), regex.expect("valid"));
            proptest::prop_assert_eq!(list.matches_value(&value), regex.is_match(&value));
        }
    }

    #[test]
    fn variables_of_dashboards_are_not_compiled() {
        let plain = ["(a|b)", "^(a|b)$", "^((?:a|))$", "^a|b$", r"(a\$)", "()", "(?s).*", "(?s).+", "(?s)^(.*)$"];
        for pattern in plain.into_iter().chain(["(a)|(b)", r"^a\$", "(?i:a)", ".*", ".+", "(a|b)+"]) {
            assert_eq!(Matcher::is_compiled(MatchOp::Re, pattern), !plain.contains(&pattern), "{pattern}");
            let matcher = Matcher::new("host", MatchOp::Re, pattern).expect("valid");
            let regex = compile("host", pattern).expect("valid");
            for value in ["", "a", "A", "b", "ab", "a$", "a\n"] {
                assert_eq!(matcher.matches_value(value), regex.is_match(value), "{pattern} {value:?}");
            }
        }
    }

    #[test]
    fn patterns_are_whole_and_bounded() {
        for bad in ["(", "a)(b", "[z-a]", "(?x)a # open", r"(\w{1000}){1000}"] {
            let error = Matcher::new("host", MatchOp::Re, bad).expect_err(bad);
            assert_eq!(error.code(), meridian_types::Code::BadQuery, "{error}");
        }
        let error = Matcher::new("host", MatchOp::Re, "a".repeat(LIST_BYTES_MAX + 1)).expect_err("too long");
        assert_eq!(error.code(), meridian_types::Code::OverLimit, "{error}");
        // Takes exponential time in a backtracking engine.
        let slow = Matcher::new("host", MatchOp::Re, "(a*)*b").expect("valid");
        assert!(!slow.matches_value(&"a".repeat(4 << 10)));
        assert!(Matcher::new("", MatchOp::Eq, "a").is_err());
    }
}
