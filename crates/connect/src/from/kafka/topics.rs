//! The key `topics`: names, and regular expressions that begin with `^`.

use regex::Regex;

use crate::kafka::topic_name;
use crate::section::Section;

#[derive(Clone, Default, Debug)]
pub(super) struct KafkaTopics {
    pub(super) names: Vec<String>,
    patterns: Vec<Regex>,
}

impl KafkaTopics {
    pub(super) fn read(section: &mut Section<'_>) -> Self {
        let mut texts = section.required_list("topics");
        texts.sort_unstable();
        texts.dedup();
        let mut topics = Self::default();
        for text in texts {
            let added = match text.starts_with('^') {
                true => pattern(&text).map(|pattern| topics.patterns.push(pattern)),
                false => topic_name(&text).map(|name| topics.names.push(name)),
            };
            added.unwrap_or_else(|why| section.refuse("topics", why));
        }
        topics
    }

    /// Returns the list for librdkafka, which matches the patterns itself.
    pub(super) fn subscription(&self) -> Vec<&str> {
        self.names.iter().map(String::as_str).chain(self.patterns.iter().map(Regex::as_str)).collect()
    }

    pub(super) fn has_patterns(&self) -> bool {
        !self.patterns.is_empty()
    }

    pub(super) fn contains(&self, topic: &str) -> bool {
        self.names.iter().any(|name| name == topic) || self.has_by_pattern(topic)
    }

    /// True for a topic that matches a pattern, and is not named too.
    pub(super) fn has_by_pattern(&self, topic: &str) -> bool {
        self.patterns.iter().any(|pattern| pattern.is_match(topic)) && !self.names.iter().any(|name| name == topic)
    }
}

/// Takes only what librdkafka reads in the same way. Its syntax is that of POSIX, without `\d` and flags.
fn pattern(text: &str) -> Result<Regex, String> {
    let has_class = text.split('\\').skip(1).any(|rest| rest.starts_with(|next: char| next.is_ascii_alphanumeric()));
    if has_class || text.contains("(?") {
        return Err(format!("{text:?} is not a pattern of POSIX: write [0-9] for \\d, and leave out (?"));
    }
    Regex::new(text).map_err(|error| {
        let cause = error.to_string();
        format!("{text:?} is not a regular expression: {}", cause.rsplit("error: ").next().unwrap_or_default())
    })
}
