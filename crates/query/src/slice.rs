//! Slices: stretches of an answer's order that are computed one after the other, so that memory holds only one. A slice
//! never divides a window, or the rows of one group and time.

use std::cmp::Ordering;

use meridian_types::{SeriesKey, TimeRange, Timestamp};

use crate::Plan;
use crate::place::Group;

/// A position between two rows of an answer; smaller comes first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SliceBound {
    pub(crate) group: Group,
    /// Rows of the group with a smaller sort time come before the bound. No row has the least or the greatest number.
    pub(crate) order: i64,
}

/// The rows of an answer between two bounds. The default has all rows.
#[derive(Clone, Default, Debug)]
pub struct Slice {
    /// `None` at the start of the answer.
    pub start: Option<SliceBound>,
    /// `None` at the end of the answer.
    pub end: Option<SliceBound>,
}

impl SliceBound {
    /// Returns the bound before all rows of a series' group.
    pub fn before_group(plan: &Plan, key: &SeriesKey) -> Self {
        Self { group: plan.group_of(key), order: i64::MIN }
    }

    /// Returns the bound behind all rows of this one's group.
    #[must_use]
    pub fn behind_group(self) -> Self {
        Self { order: i64::MAX, ..self }
    }

    /// True if one group may have rows on both sides.
    pub fn divides_group(&self) -> bool {
        self.order != i64::MIN && self.order != i64::MAX
    }

    /// Returns a later bound in the same group.
    #[must_use]
    pub fn advanced_by(self, nanos: u64) -> Self {
        Self { order: self.order.saturating_add_unsigned(nanos), ..self }
    }

    /// Returns the sort time below which the rows of a group come before this bound.
    pub(crate) fn order_in(&self, group: &Group) -> i64 {
        match group.cmp(&self.group) {
            Ordering::Less => i64::MAX,
            Ordering::Equal => self.order,
            Ordering::Greater => i64::MIN,
        }
    }
}

impl Slice {
    /// Returns a range with the times of all stored rows that belong to the slice, or `None` if there can be none.
    pub fn range(&self, plan: &Plan) -> Option<TimeRange> {
        match (&self.start, &self.end) {
            (Some(start), Some(end)) if start.group == end.group => self.range_of(plan, &start.group),
            _ => Some(plan.range),
        }
    }

    /// Returns exactly the times of the stored rows of a group that belong to the slice.
    pub(crate) fn range_of(&self, plan: &Plan, group: &Group) -> Option<TimeRange> {
        let start = time_at(plan, self.start.as_ref().map_or(i64::MIN, |start| start.order_in(group)));
        let end = time_at(plan, self.end.as_ref().map_or(i64::MAX, |end| end.order_in(group)));
        if plan.descending { TimeRange::new(end, start).ok() } else { TimeRange::new(start, end).ok() }
    }
}

/// Returns the time that divides the stored rows of a group as a sort time divides its rows in the answer.
fn time_at(plan: &Plan, order: i64) -> Timestamp {
    let label = if plan.descending { order.saturating_neg() } else { order };
    if label <= extent_around(plan, plan.range.start().nanos()).0 {
        return plan.range.start();
    }
    if label > extent_around(plan, plan.range.end().nanos() - 1).0 {
        return plan.range.end();
    }
    let (start, end) = extent_around(plan, label);
    Timestamp::default().saturating_add(if start == label { start } else { end })
}

/// Returns the half-open times that make up the same row of the answer as `time`.
fn extent_around(plan: &Plan, time: i64) -> (i64, i64) {
    if plan.is_raw() { (time, time + 1) } else { plan.window_around(time) }
}
