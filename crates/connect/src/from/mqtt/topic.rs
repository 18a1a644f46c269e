//! Topic filters of MQTT, in which a level `{name}` matches like `+`, and `{name#}` like `#`. Both make a tag. Pure.

use std::sync::Arc;

use super::NAME_BYTES_MAX;
use crate::rows::TagList;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct TopicPattern {
    /// The group of a shared subscription, `$share/GROUP/…`.
    share: Option<String>,
    levels: Vec<TopicLevel>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum TopicLevel {
    Exact(String),
    /// `+`
    Any,
    /// `{name}`
    Tag(Arc<str>),
    /// `#`
    Rest,
    /// `{name#}`
    RestTag(Arc<str>),
}

impl TopicPattern {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.len() > NAME_BYTES_MAX {
            return Err(format!("a topic of {} bytes is over the limit of {NAME_BYTES_MAX}", text.len()));
        }
        let shared = text.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
        let mut pattern = Self { share: shared.map(|shared| shared.0.to_owned()), levels: Vec::new() };
        for level in shared.map_or(text, |shared| shared.1).split('/') {
            let braced = level.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
            let rest_name = braced.and_then(|name| name.strip_suffix('#'));
            let name = rest_name.or(braced).filter(|name| !name.is_empty());
            let level = match (level, name) {
                _ if matches!(pattern.levels.last(), Some(TopicLevel::Rest | TopicLevel::RestTag(_))) => {
                    return Err(format!("in {text:?}, # must be the last level"));
                }
                ("+", _) => TopicLevel::Any,
                ("#", _) => TopicLevel::Rest,
                _ if name.unwrap_or(level).contains(['+', '#', '{', '}']) => {
                    return Err(format!("in {text:?}, each +, # and {{name}} must be a whole level"));
                }
                (_, Some(name)) if pattern.tag_names().any(|known| **known == *name) => {
                    return Err(format!("{text:?} makes the tag {name:?} twice"));
                }
                (_, Some(name)) if rest_name.is_some() => TopicLevel::RestTag(name.into()),
                (_, Some(name)) => TopicLevel::Tag(name.into()),
                (_, None) => TopicLevel::Exact(level.to_owned()),
            };
            pattern.levels.push(level);
        }
        Ok(pattern)
    }

    pub(super) fn is_shared(&self) -> bool {
        self.share.is_some()
    }

    /// Returns the pattern as a subscription that is not shared.
    pub(super) fn unshared(self) -> Self {
        Self { share: None, ..self }
    }

    /// Returns the filter to subscribe to.
    pub(super) fn filter(&self) -> String {
        let levels = self.levels.iter().map(|level| match level {
            TopicLevel::Exact(text) => text.as_str(),
            TopicLevel::Any | TopicLevel::Tag(_) => "+",
            TopicLevel::Rest | TopicLevel::RestTag(_) => "#",
        });
        self.share.iter().flat_map(|group| ["$share", group]).chain(levels).collect::<Vec<_>>().join("/")
    }

    pub(super) fn tag_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.levels.iter().filter_map(|level| match level {
            TopicLevel::Tag(name) | TopicLevel::RestTag(name) => Some(name),
            _ => None,
        })
    }

    /// Returns the tags of a topic, or `None` if it does not match. An empty level makes no tag.
    pub(super) fn tags_of(&self, topic: &str) -> Option<TagList> {
        let (mut parts, mut tags) = (topic.splitn(self.levels.len(), '/'), Vec::new());
        for level in &self.levels {
            match (level, parts.next()) {
                (TopicLevel::Rest, _) | (TopicLevel::RestTag(_), None | Some("")) => {}
                (TopicLevel::RestTag(name), Some(rest)) => tags.push((Arc::clone(name), rest.to_owned())),
                // The last part has all levels that are left.
                (_, Some(part)) if part.contains('/') => return None,
                (TopicLevel::Exact(text), Some(part)) if text == part => {}
                (TopicLevel::Any, Some(_)) | (TopicLevel::Tag(_), Some("")) => {}
                (TopicLevel::Tag(name), Some(part)) => tags.push((Arc::clone(name), part.to_owned())),
                _ => return None,
            }
        }
        Some(tags)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn named_levels_make_tags() {
        let pattern = TopicPattern::parse("$share/g/plant/{city}/+").expect("a pattern");
        assert_eq!(pattern.filter(), "$share/g/plant/+/+");
        assert_eq!(pattern.tags_of("plant/oslo/7"), Some(vec![("city".into(), "oslo".into())]));
        assert_eq!(pattern.tags_of("plant//7"), Some(Vec::new()));
        assert_eq!(pattern.unshared().filter(), "plant/+/+");
        for bad in ["a/#/b", "a+", "a/{}", "a/x{b}", "{a}/{a}", "{a", "{+}", "{#}", "{a#}/b", "{a}/{a#}"] {
            assert!(TopicPattern::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_rest_of_a_topic_makes_one_tag() {
        let pattern = TopicPattern::parse("z/{device#}").expect("a pattern");
        assert_eq!(pattern.filter(), "z/#");
        assert_eq!(pattern.tags_of("z/attic/north/wall"), Some(vec![("device".into(), "attic/north/wall".into())]));
        assert_eq!((pattern.tags_of("z"), pattern.tags_of("y/a")), (Some(Vec::new()), None));
    }

    proptest! {
        #[test]
        fn a_pattern_matches_as_in_the_library(
            text in "((a|b|\\+|)/){0,3}(a|\\+|#|\\{t#?\\})",
            topic in "([ab]?/){0,3}[ab]",
        ) {
            let pattern = TopicPattern::parse(&text).expect("a pattern");
            prop_assert_eq!(pattern.tags_of(&topic).is_some(), rumqttc::matches(&topic, &pattern.filter()));
        }
    }
}
