//! Refuses continuous queries that would rewrite each other's rows for ever: cycles, and two queries for one point.
//! Goes by the statements alone, since any measurement or field may appear later.

use std::collections::BTreeSet;

use meridian_language::{Name, Pattern, Result, Scalar};
use meridian_query::{MatchOp, Matcher};
use meridian_types::{Code, Failure, metrics};

use super::{ContinuousQuery, check, policy_of};
use crate::condition;
use crate::syntax::{ColumnKind, Expression, Names, Operator, Select, Source};
use crate::wildcards::{is_wildcard, prefix_of, wildcard_of};

/// Names of fields that a query may read or write.
#[derive(Clone, Debug)]
pub(super) enum FieldNames {
    One(Name),
    /// A prefix such as `mean_`, before the name of any field or of those that match.
    Prefixed(String, Option<Names>),
}

/// A condition that a tag has one of some values, or none of them.
#[derive(Debug)]
struct TagCondition<'a> {
    tag: &'a Name,
    values: BTreeSet<&'a Name>,
    is_negated: bool,
}

impl FieldNames {
    pub(super) fn of(select: &Select) -> Result<Vec<Self>> {
        let named = check::columns(select)?.names.into_iter().filter(|name| !name.is_empty()).map(Self::One);
        let wildcards = select.fields.iter().filter(|field| is_wildcard(&field.expression)).map(|field| {
            let prefix = match &field.expression {
                Expression::Call(_, function, _) => prefix_of(field.alias.as_deref().unwrap_or(function)),
                _ => String::new(),
            };
            Self::Prefixed(prefix, wildcard_of(&field.expression))
        });
        Ok(named.chain(wildcards).collect())
    }

    /// Returns the stored fields that the columns and conditions of a `SELECT` and its subqueries may read.
    pub(super) fn read_by(select: &Select) -> Vec<Self> {
        let mut read = Vec::new();
        if select.sources.iter().any(|source| matches!(source, Source::MeasurementSource(_))) {
            let expressions = || select.fields.iter().map(|field| &field.expression);
            let mut named = Vec::new();
            expressions().chain(&select.condition).for_each(|one| condition::columns(one, &mut named));
            read.extend(named.into_iter().map(|(name, _)| Self::One(Name::clone(name))));
            let wildcards = expressions().filter(|one| is_wildcard(one));
            read.extend(wildcards.map(|one| Self::Prefixed(String::new(), wildcard_of(one))));
        }
        for source in &select.sources {
            if let Source::Select(inner) = source {
                read.extend(Self::read_by(inner));
            }
        }
        read
    }

    fn may_overlap(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::One(one), Self::One(other)) => one == other,
            (Self::One(name), Self::Prefixed(prefix, names)) | (Self::Prefixed(prefix, names), Self::One(name)) => {
                name.strip_prefix(prefix).is_some_and(|rest| names.as_ref().is_none_or(|names| names.has(rest)))
            }
            (Self::Prefixed(one, Some(these)), Self::Prefixed(other, Some(those))) if one == other => {
                may_overlap(these, those)
            }
            (Self::Prefixed(one, _), Self::Prefixed(other, _)) => one.starts_with(other) || other.starts_with(one),
        }
    }
}

impl<'a> TagCondition<'a> {
    /// Returns those that all rows of a condition meet.
    fn all_of(condition: &'a Expression) -> Vec<Self> {
        let Expression::Binary(first, others) = condition else { return Vec::new() };
        let parts = || std::iter::once(&**first).chain(others.iter().map(|(_, other)| other));
        match others[..] {
            [(Operator::And, _), ..] => parts().flat_map(Self::all_of).collect(),
            [(Operator::Or, _), ..] => {
                let alternatives = parts().map(|part| Self::comparison(part).filter(|one| !one.is_negated));
                let either = |one: Option<Self>, other: Option<Self>| {
                    let (mut one, other) = one.zip(other).filter(|(one, other)| one.tag == other.tag)?;
                    one.values.extend(other.values);
                    Some(one)
                };
                alternatives.reduce(either).flatten().into_iter().collect()
            }
            _ => Self::comparison(condition).into_iter().collect(),
        }
    }

    fn comparison(condition: &'a Expression) -> Option<Self> {
        let Expression::Binary(first, others) = condition else { return None };
        match (&**first, &others[..]) {
            (
                Expression::Column(tag, None | Some(ColumnKind::Tags)),
                [(operator @ (Operator::Eq | Operator::NotEq), Expression::Literal(Scalar::Text(value)))],
            ) => Some(Self { tag, values: BTreeSet::from([value]), is_negated: *operator == Operator::NotEq }),
            _ => None,
        }
    }

    /// True if no series meets both.
    fn excludes(&self, other: &Self) -> bool {
        self.tag == other.tag
            && match (self.is_negated, other.is_negated) {
                (false, false) => self.values.is_disjoint(&other.values),
                (false, true) => self.values.is_subset(&other.values),
                (true, false) => other.values.is_subset(&self.values),
                (true, true) => false,
            }
    }
}

impl ContinuousQuery {
    /// Refuses this query beside others, which are free of conflicts among themselves.
    pub fn check_beside(&self, others: &[&Self]) -> Result<(), Failure> {
        self.clone().beside(others).map(drop)
    }

    /// Like [`Self::check_beside`]. Returns the query with its [separating tags](Self::separating_tags).
    pub fn beside(mut self, others: &[&Self]) -> Result<Self, Failure> {
        let rivals = others.iter().filter(|other| self.may_write_fields_of(other));
        let tags = rivals.map(|rival| {
            self.tag_that_separates(rival).ok_or_else(|| {
                let text = format!(
                    "the continuous query {} could write the same points: use another measurement or retention policy, \
                     or name the fields differently by AS",
                    rival.definition
                );
                Failure::new(Code::BadQuery, text)
            })
        });
        self.separating_tags = tags.collect::<Result<_, _>>()?;
        self.check_cycles(others).map(|()| self)
    }

    /// Returns the tags by whose values alone its points differ from those of an older query. It must not run if a
    /// source has a field of such a name, since its condition would then test that field.
    pub fn separating_tags(&self) -> impl Iterator<Item = &str> {
        self.separating_tags.iter().map(|tag| &**tag)
    }

    fn tag_that_separates(&self, other: &Self) -> Option<Name> {
        let those = other.conditions_on_groups();
        let mut these = self.conditions_on_groups().into_iter();
        these.find(|own| those.iter().any(|that| own.excludes(that))).map(|own| Name::clone(own.tag))
    }

    /// Returns [those conditions](Self::conditions_on_groups) for a scan of the target.
    pub(super) fn point_conditions(&self) -> Vec<Matcher> {
        let matcher = |TagCondition { tag, values, is_negated }: TagCondition<'_>| {
            let values = Vec::from_iter(values.into_iter().map(|value| &**value));
            if is_negated {
                Matcher::new(&**tag, MatchOp::NotEq, values[0]).ok()
            } else {
                Matcher::one_of(tag, values.into_iter())
            }
        };
        self.conditions_on_groups().into_iter().filter_map(matcher).collect()
    }

    /// Returns conditions that all its points meet.
    fn conditions_on_groups(&self) -> Vec<TagCondition<'_>> {
        let select = &self.statement.select;
        // Around a subquery, a name may mean one of its columns.
        let is_direct = select.sources.iter().all(|source| matches!(source, Source::MeasurementSource(_)));
        let all = self.condition.iter().flat_map(TagCondition::all_of);
        all.filter(|condition| is_direct && select.groups_by(condition.tag)).collect()
    }

    fn check_cycles(&self, others: &[&Self]) -> Result<(), Failure> {
        let refusal = |text: String| Err(Failure::new(Code::BadQuery, text));
        if self.feeds(self) {
            return refusal(
                "the continuous query would read its own rows, which is a cycle: write another field, measurement \
                 or retention policy"
                    .into(),
            );
        }
        let (mut reached, mut open) = (BTreeSet::new(), vec![self]);
        while let Some(writer) = open.pop() {
            if writer.feeds(self) {
                return refusal(format!(
                    "the continuous query would read its own rows through {}, which is a cycle: write another \
                     field, measurement or retention policy",
                    writer.definition
                ));
            }
            let readers = others.iter().enumerate().filter(|(at, other)| writer.feeds(other) && reached.insert(*at));
            open.extend(readers.map(|(_, other)| *other));
        }
        Ok(())
    }

    fn may_write_fields_of(&self, other: &Self) -> bool {
        self.target_policy() == other.target_policy()
            && other.written_measurements().iter().any(|names| self.may_write(names))
            && self.fields.iter().any(|own| other.fields.iter().any(|field| own.may_overlap(field)))
    }

    /// True if the other query may read what this one writes.
    fn feeds(&self, reader: &Self) -> bool {
        let sources = reader.statement.select.measurements().into_iter();
        let read = FieldNames::read_by(&reader.statement.select);
        let shares_field = self.fields.iter().any(|own| read.iter().any(|field| own.may_overlap(field)));
        let mut beside = sources.filter(|source| policy_of(&source.database, &source.policy) == self.target_policy());
        // A row of the metrics' measurement can be read under any name.
        beside.any(|source| shares_field && self.may_write(&source.name) || self.writes_metrics())
    }

    fn writes_metrics(&self) -> bool {
        self.written_measurements()
            .iter()
            .any(|names| matches!(names, Names::One(name) if &**name == metrics::MEASUREMENT))
    }

    fn may_write(&self, measurements: &Names) -> bool {
        self.written_measurements().iter().any(|written| may_overlap(written, measurements))
    }

    pub(super) fn written_measurements(&self) -> Vec<Names> {
        match &self.statement.target.measurement {
            Some(name) => vec![Names::One(Name::clone(name))],
            None => self.statement.select.measurements().into_iter().map(|source| source.name.clone()).collect(),
        }
    }
}

/// Two patterns count as overlapping, unless they begin differently, as `/^cpu/` and `/^mem/` do.
fn may_overlap(one: &Names, other: &Names) -> bool {
    match (one, other) {
        (Names::One(name), names) | (names, Names::One(name)) => names.has(name),
        (Names::Matching(one), Names::Matching(other)) => {
            let (one, other) = (literal_prefix(one), literal_prefix(other));
            one.starts_with(other) || other.starts_with(one)
        }
    }
}

/// Returns a text with which every match of a pattern begins. It may be empty.
fn literal_prefix(pattern: &Pattern) -> &str {
    let rest = pattern.source().strip_prefix('^').filter(|rest| !rest.contains('|')).unwrap_or_default();
    let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
    // A repetition may leave out the last letter, also from behind a group of flags.
    let is_certain = rest[end..].is_empty() || rest[end..].starts_with(['$', '.', '[', '-', '+']);
    &rest[..if is_certain { end } else { end.saturating_sub(1) }]
}
