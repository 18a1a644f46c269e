//! Rewrites a plan for nodes of 0.2, which know no hints and only short lists of values.

use crate::{MatchOp, Matcher, Plan, PlanHints, Predicate};

/// Limit of 0.2 on the bytes of a pattern.
const PATTERN_BYTES_MAX: usize = 4 << 10;

impl Plan {
    /// Makes the plan one that nodes of 0.2 can run, with the same answer.
    pub fn downgrade(&mut self) {
        self.hints = PlanHints::default();
        let long = self.matchers.extract_if(.., |matcher| long_list(matcher).is_some());
        let mut all: Vec<_> = long.map(Predicate::Tag).chain(self.predicate.take()).collect();
        all.iter_mut().for_each(split_lists);
        self.predicate = if all.len() > 1 { Some(Predicate::All(all)) } else { all.pop() };
    }
}

fn long_list(matcher: &Matcher) -> Option<&[String]> {
    matcher.texts().filter(|texts| texts.len() > 1 && matcher.value().len() > PATTERN_BYTES_MAX)
}

fn split_lists(predicate: &mut Predicate) {
    match predicate {
        Predicate::All(list) | Predicate::Any(list) => list.iter_mut().for_each(split_lists),
        Predicate::Not(inner) => split_lists(inner),
        Predicate::Tag(matcher) => {
            if let Some(any) = short_lists(matcher).map(Predicate::Any) {
                *predicate = if matcher.op() == MatchOp::NotRe { Predicate::Not(Box::new(any)) } else { any };
            }
        }
        Predicate::Field(..) | Predicate::Text(_) => {}
    }
}

fn short_lists(matcher: &Matcher) -> Option<Vec<Predicate>> {
    let texts = long_list(matcher)?;
    // Each byte may need an escape.
    let count = PATTERN_BYTES_MAX / (2 * texts.iter().map(String::len).max()? + 1);
    let lists = texts.chunks(count.max(1)).map(|some| match some {
        [text] => Matcher::new(matcher.tag(), MatchOp::Eq, text).ok(),
        _ => Matcher::one_of(matcher.tag(), some.iter().map(String::as_str)),
    });
    lists.map(|list| list.map(Predicate::Tag)).collect()
}

#[cfg(test)]
mod tests {
    use meridian_types::{FieldType, SeriesKey, TimeRange};

    use super::*;

    #[test]
    fn a_long_list_selects_the_same_series_in_parts() {
        let hosts: Vec<_> = (0..1_000).map(|number| format!("web.{number}")).collect();
        let list = Matcher::one_of("host", hosts[5..].iter().map(String::as_str)).expect("fits");
        let parts = short_lists(&list).expect("long");
        assert!(parts.iter().all(|part| matches!(part, Predicate::Tag(part) if long_list(part).is_none())));
        for op in [MatchOp::Re, MatchOp::NotRe] {
            let matcher = Matcher::new("host", op, list.value()).expect("valid");
            let plan = Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), FieldType::F64)]);
            let mut plan = plan.matchers([matcher.clone()]).build().expect("valid");
            plan.downgrade();
            assert!(plan.matchers.is_empty());
            for host in &hosts {
                let key = SeriesKey::from_tags(&mut [("host", host)]).expect("valid");
                assert_eq!(plan.may_hold(&key), matcher.matches(&key), "{host}");
            }
        }
    }
}
