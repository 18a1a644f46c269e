//! Describes a plan for people, in one line.

use std::fmt::{Display, Formatter, Result};

use meridian_types::Value;

use crate::plan::columns;
use crate::{CandidateRule, Plan, Predicate, Window};

impl Display for Plan {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{:?}: {}", self.measurement, some(&columns(self)))?;
        write_windows(f, self.window, &self.borders)?;
        if !self.hints.candidates.is_empty() {
            let rules = self.hints.candidates.iter().map(|(field, rule)| candidate(&self.fields[*field].0, *rule));
            write!(f, ", of each series only the rows with {}", some(&rules.collect::<Vec<_>>()))?;
            write_windows(f, self.hints.window, &self.hints.borders)?;
        }
        match (self.without, &*self.group_by) {
            (true, []) => write!(f, ", by series")?,
            (true, tags) => write!(f, ", by all tags but {}", some(tags))?,
            (false, []) => {}
            (false, tags) => write!(f, ", by {}", some(tags))?,
        }
        let tags =
            self.matchers.iter().map(|matcher| format!("{}{}{:?}", matcher.tag(), matcher.op(), matcher.value()));
        let fields = self.conditions.iter().map(|(c, _)| format!("{}{}{}", c.field, c.op, text(&c.value)));
        let all: Vec<_> = tags.chain(fields).chain(self.predicate.as_ref().map(tree)).collect();
        if !all.is_empty() {
            write!(f, ", where {}", all.join(" and "))?;
        }
        write!(f, ", from {} to {}", self.range.start(), self.range.end())?;
        if self.descending {
            f.write_str(", newest first")?;
        }
        for (limit, of) in [(self.group_limit, "a group"), (self.limit, "in all")] {
            if let Some(limit) = limit {
                write!(f, ", at most {limit} rows {of}")?;
            }
        }
        self.hints.groups_max.map_or(Ok(()), |groups| write!(f, ", at most {groups} groups"))
    }
}

fn write_windows(f: &mut Formatter<'_>, window: Option<Window>, borders: &[i64]) -> Result {
    match (window, borders) {
        (Some(window), _) => write!(f, " of windows of {}", window.every),
        (None, []) => Ok(()),
        (None, borders) => write!(f, " of {} windows", borders.len() - 1),
    }
}

fn candidate(field: &str, rule: CandidateRule) -> String {
    match rule {
        CandidateRule::First => format!("first({field})"),
        CandidateRule::Last => format!("last({field})"),
        CandidateRule::Greatest(count) => format!("top({field}, {count})"),
        CandidateRule::Least(count) => format!("bottom({field}, {count})"),
        CandidateRule::Distinct => format!("distinct({field})"),
    }
}

/// Lists names, but no more than a line has room for.
fn some(names: &[String]) -> String {
    let mut text = names.iter().take(10).map(String::as_str).collect::<Vec<_>>().join(", ");
    if names.len() > 10 {
        text += &format!(" and {} more", names.len() - 10);
    }
    text
}

fn text(value: &Value) -> String {
    match value {
        Value::F64(v) => v.to_string(),
        Value::I64(v) => v.to_string(),
        Value::U64(v) => v.to_string(),
        Value::Bool(v) => v.to_string(),
        Value::Str(v) => format!("{v:?}"),
    }
}

fn tree(predicate: &Predicate) -> String {
    let joined = |list: &[Predicate], word: &str| format!("({})", list.iter().map(tree).collect::<Vec<_>>().join(word));
    match predicate {
        Predicate::All(list) => joined(list, " and "),
        Predicate::Any(list) => joined(list, " or "),
        Predicate::Not(inner) => format!("not {}", tree(inner)),
        Predicate::Tag(matcher) | Predicate::Text(matcher) => {
            format!("{}{}{:?}", matcher.tag(), matcher.op(), matcher.value())
        }
        Predicate::Field(condition, _) => format!("{}{}{}", condition.field, condition.op, text(&condition.value)),
    }
}

#[cfg(test)]
mod tests {
    use meridian_types::{FieldType, TimeRange, Timestamp};

    use crate::{Aggregate, MatchOp, Matcher, Plan};

    #[test]
    fn people_read_what_shards_do() {
        let at = |seconds: i64| Timestamp::new(seconds * 1_000_000_000).expect("in range");
        let plan = Plan::builder("cpu", TimeRange::new(at(0), at(60)).expect("not empty"))
            .fields([("usage".to_owned(), FieldType::F64)])
            .picks([(0, Aggregate::Mean)])
            .matchers([Matcher::new("host", MatchOp::Eq, "a").expect("valid")])
            .without(true)
            .group_limit(Some(5));
        assert_eq!(
            plan.build().expect("valid").to_string(),
            "\"cpu\": mean(usage), by series, where host=\"a\", from 1970-01-01T00:00:00Z to 1970-01-01T00:01:00Z, at \
             most 5 rows a group"
        );
    }
}
