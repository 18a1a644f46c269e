//! Cache of the conditions whose patterns were compiled last. A dashboard repeats its patterns with each refresh, and
//! compiling one takes longer than the rest of a short scan.

use std::collections::VecDeque;

use crate::{MatchOp, Matcher};

/// Conditions that are kept. The oldest makes room for a new one.
const MATCHERS_KEPT_MAX: usize = 32;
/// Limit on the bytes of a pattern that is kept, since its memory may grow with its text.
const PATTERN_BYTES_MAX: usize = 256;

/// See the module.
#[derive(Default, Debug)]
pub struct PatternCache(VecDeque<Matcher>);

impl PatternCache {
    /// Keeps a condition if it has a short pattern that was compiled.
    pub fn add(&mut self, matcher: &Matcher) {
        if matcher.value().len() > PATTERN_BYTES_MAX
            || !Matcher::is_compiled(matcher.op(), matcher.value())
            || self.get(matcher.tag(), matcher.op(), matcher.value()).is_some()
        {
            return;
        }
        self.0.truncate(MATCHERS_KEPT_MAX - 1);
        self.0.push_front(matcher.clone());
    }

    pub(crate) fn get(&self, tag: &str, op: MatchOp, pattern: &str) -> Option<&Matcher> {
        self.0.iter().find(|known| known.value() == pattern && known.tag() == tag && known.op() == op)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_short_patterns_are_kept() {
        let mut cache = PatternCache::default();
        let patterns = Vec::from_iter((0..=MATCHERS_KEPT_MAX).map(|number| format!("web{number}.*")));
        for pattern in patterns.iter().chain(&patterns[1..]).chain(&["a|b".to_owned(), "a.".repeat(200)]) {
            cache.add(&Matcher::new("host", MatchOp::Re, pattern).expect("valid"));
        }
        assert!(cache.0.iter().rev().map(Matcher::value).eq(&patterns[1..]));
        assert!(cache.get("host", MatchOp::Re, "web1.*").is_some_and(|found| found.matches_value("web12")));
        assert_eq!(cache.get("host", MatchOp::NotRe, "web1.*"), None);
        assert_eq!(cache.get("rack", MatchOp::Re, "web1.*"), None);
    }
}
