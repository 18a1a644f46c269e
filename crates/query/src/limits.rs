//! Limits the rows of an answer and of each of its groups. Pure. Must see the rows in the answer's order, in which a
//! group's rows follow each other.

use crate::place::Group;
use crate::{Plan, SliceBound};

/// Counts the rows of the answer, and of the current group.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// Number of rows that the answer still takes.
    left: u64,
    group_limit: Option<u64>,
    group: Option<Group>,
    /// Number of rows that the answer has of that group.
    of_group: u64,
    /// Number of groups that may still begin.
    groups_left: Option<u64>,
}

impl Limits {
    pub(crate) fn of(plan: &Plan) -> Self {
        Self {
            left: plan.limit.unwrap_or(u64::MAX),
            group_limit: plan.group_limit,
            group: None,
            of_group: 0,
            groups_left: plan.hints.groups_max,
        }
    }

    /// True if the answer takes no more rows.
    pub(crate) fn is_reached(&self) -> bool {
        self.left == 0
    }

    /// True if the group of the next row takes another one.
    #[inline]
    pub(crate) fn admits(&mut self, group: &Group) -> bool {
        if self.group_limit.is_none() && self.groups_left.is_none() {
            return true;
        }
        if !self.is_current(group) {
            self.group = Some(Group::clone(group));
            self.of_group = 0;
            match &mut self.groups_left {
                Some(0) => self.left = 0,
                Some(left) => *left -= 1,
                None => {}
            }
        }
        self.room() > 0
    }

    /// Returns the number of rows that the current group still takes.
    pub(crate) fn room(&self) -> u64 {
        self.group_limit.map_or(self.left, |limit| self.left.min(limit - self.of_group))
    }

    /// Counts rows of the group that was admitted last.
    pub(crate) fn count(&mut self, rows: u64) {
        self.left -= rows;
        self.of_group += rows;
    }

    /// Returns the bound from which rows are needed, once all before `bound` are counted. `None` if no more are.
    pub(crate) fn next_needed(&self, bound: SliceBound) -> Option<SliceBound> {
        let is_current = self.is_current(&bound.group);
        let bound = if is_current && self.room() == 0 { bound.behind_group() } else { bound };
        let has_all_groups = self.groups_left == Some(0) && !(is_current && bound.order < i64::MAX);
        (!self.is_reached() && !has_all_groups).then_some(bound)
    }

    fn is_current(&self, group: &Group) -> bool {
        self.group.as_ref().is_some_and(|current| Group::ptr_eq(current, group) || current == group)
    }
}
