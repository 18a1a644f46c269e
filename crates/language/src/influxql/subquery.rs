//! Collects the answer of a subquery as the source of the query around it.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use super::condition;
use super::prepare::Prepared;
use super::select::Part;
use super::series::Row;
use super::syntax::Expression;
use crate::budget::Budget;
use crate::fault::Result;
use crate::scalar::Scalar;
use crate::table::Name;

/// Name and tags of a group of the outer query.
type GroupName = (Name, Vec<Name>);

/// Groups that the outer query has not answered yet.
pub(super) type GroupsLeft = btree_map::IntoIter<GroupName, Vec<Row>>;

/// The rows of a subquery, in the groups of the outer query.
#[derive(Debug)]
pub(super) struct SubqueryRows {
    outer: Arc<Prepared>,
    dimensions: Vec<Name>,
    groups: BTreeMap<GroupName, Vec<Row>>,
    budget: Budget,
}

impl SubqueryRows {
    pub(super) fn new(outer: Arc<Prepared>, dimensions: Vec<Name>, budget: &Budget) -> Self {
        Self { outer, dimensions, groups: BTreeMap::new(), budget: budget.clone() }
    }

    /// Adds the rows that fulfil the condition of the outer query.
    pub(super) fn collect(&mut self, parts: Vec<Part>, condition: Option<&Expression>) -> Result<()> {
        for Part { head, rows } in parts {
            let tags: BTreeMap<&str, &Name> = head.tags.iter().map(|(tag, value)| (&**tag, value)).collect();
            // Of two columns with one name, the first counts.
            let columns: BTreeMap<&str, usize> =
                head.columns.iter().enumerate().map(|(at, name)| (&**name, at)).rev().collect();
            let tag = |name: &str| tags.get(name).map(|value| Arc::clone(value));
            let key: Vec<_> = self.dimensions.iter().map(|name| tag(name).unwrap_or_default()).collect();
            let key_bytes = size_of_val(&key[..]);
            let group = self.groups.entry((Arc::clone(&head.name), key)).or_default();
            self.budget.hold(if group.is_empty() { key_bytes } else { 0 })?;
            for row in rows {
                self.budget.check()?;
                let value = |name: &str| match columns.get(name) {
                    Some(at) => row[*at].clone(),
                    None => tag(name).map_or(Scalar::Null, Scalar::Text),
                };
                let Scalar::Time(time) = row[0] else { continue };
                if condition.is_none_or(|condition| condition::holds(condition, &value)) {
                    let values: Vec<_> = self.outer.inputs.iter().map(|(name, _)| value(name)).collect();
                    self.budget.hold(size_of::<Row>() + values.iter().map(Scalar::bytes).sum::<usize>())?;
                    group.push((time, values));
                }
            }
        }
        Ok(())
    }

    /// Returns the groups in the order of their names and tags.
    pub(super) fn finish(self) -> GroupsLeft {
        self.groups.into_iter()
    }
}
