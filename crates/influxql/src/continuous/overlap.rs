//! Refuses continuous queries that would rewrite each other's rows for ever: cycles, and two queries for one point.
//! Goes by the statements alone, since any measurement or field may appear later.

use std::collections::BTreeSet;

use meridian_language_core::{Name, Pattern, Result};
use meridian_types::{Code, Failure, metrics};

use super::{ContinuousQuery, check, policy_of};
use crate::syntax::{Expression, Names, Select};
use crate::wildcards::{is_wildcard, wildcard_of};

/// Names of fields that a query may write.
#[derive(Clone, Debug)]
pub(super) enum FieldNames {
    One(Name),
    /// A prefix such as `mean_`, before the name of any field or of those that match.
    Prefixed(String, Option<Names>),
}

impl FieldNames {
    pub(super) fn of(select: &Select) -> Result<Vec<Self>> {
        let named = check::columns(select)?.names.into_iter().filter(|name| !name.is_empty()).map(Self::One);
        let wildcards = select.fields.iter().filter(|field| is_wildcard(&field.expression)).map(|field| {
            let prefix = match &field.expression {
                Expression::Call(_, function, _) => format!("{}_", field.alias.as_deref().unwrap_or(function)),
                _ => String::new(),
            };
            Self::Prefixed(prefix, wildcard_of(&field.expression))
        });
        Ok(named.chain(wildcards).collect())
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

impl ContinuousQuery {
    /// Refuses this query beside others, which are free of conflicts among themselves.
    pub fn check_beside(&self, others: &[&Self]) -> Result<(), Failure> {
        let refusal = |text: String| Err(Failure::new(Code::BadQuery, text));
        if let Some(rival) = others.iter().find(|other| self.may_write_points_of(other)) {
            return refusal(format!(
                "the continuous query {} could write the same points: use another measurement or retention policy, or \
                 name the fields differently by AS",
                rival.definition
            ));
        }
        if self.feeds(self) {
            return refusal(
                "the continuous query would read its own rows, which is a cycle: write into another measurement or \
                 retention policy"
                    .into(),
            );
        }
        let (mut reached, mut open) = (BTreeSet::new(), vec![self]);
        while let Some(writer) = open.pop() {
            if writer.feeds(self) {
                return refusal(format!(
                    "the continuous query would read its own rows through {}, which is a cycle: write into another \
                     measurement or retention policy",
                    writer.definition
                ));
            }
            let readers = others.iter().enumerate().filter(|(at, other)| writer.feeds(other) && reached.insert(*at));
            open.extend(readers.map(|(_, other)| *other));
        }
        Ok(())
    }

    fn may_write_points_of(&self, other: &Self) -> bool {
        self.target_policy() == other.target_policy()
            && other.written_measurements().iter().any(|names| self.may_write(names))
            && self.fields.iter().any(|own| other.fields.iter().any(|field| own.may_overlap(field)))
    }

    /// True if the other query may read what this one writes.
    fn feeds(&self, reader: &Self) -> bool {
        let sources = reader.statement.select.measurements().into_iter();
        let mut beside = sources.filter(|source| policy_of(&source.database, &source.policy) == self.target_policy());
        // A row of the metrics' measurement can be read under any name.
        beside.any(|source| self.may_write(&source.name) || self.writes_metrics())
    }

    fn writes_metrics(&self) -> bool {
        self.written_measurements()
            .iter()
            .any(|names| matches!(names, Names::One(name) if &**name == metrics::MEASUREMENT))
    }

    fn may_write(&self, measurements: &Names) -> bool {
        self.written_measurements().iter().any(|written| may_overlap(written, measurements))
    }

    fn written_measurements(&self) -> Vec<Names> {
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
