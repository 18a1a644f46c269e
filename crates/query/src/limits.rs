//! Limits the rows of an answer and of each of its groups. Pure. Must see the rows in the answer's order, in which a
//! group's rows follow each other.

use crate::Plan;
use crate::place::Group;

/// Counts the rows of the answer, and of the current group.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// Number of rows that the answer still takes.
    left: u64,
    group_limit: Option<u64>,
    group: Option<Group>,
    /// Number of rows that the answer has of that group.
    of_group: u64,
}

impl Limits {
    pub(crate) fn of(plan: &Plan) -> Self {
        Self { left: plan.limit.unwrap_or(u64::MAX), group_limit: plan.group_limit, group: None, of_group: 0 }
    }

    /// True if the answer takes no more rows.
    pub(crate) fn is_reached(&self) -> bool {
        self.left == 0
    }

    /// True if the group of the next row takes another one.
    pub(crate) fn admits(&mut self, group: &Group) -> bool {
        let Some(limit) = self.group_limit else { return true };
        if self.group.as_ref() != Some(group) {
            (self.group, self.of_group) = (Some(Group::clone(group)), 0);
        }
        self.of_group < limit
    }

    /// Counts the row that was admitted last.
    pub(crate) fn count(&mut self) {
        self.left -= 1;
        self.of_group += 1;
    }
}
