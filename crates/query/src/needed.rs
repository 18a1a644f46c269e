//! Range of times that an answer can still need. It is narrowed while the answer is computed, so that the reader can
//! skip all other rows.
//!
//! It must never exclude a time at which a row could change the answer.

use std::cell::Cell;

use meridian_types::{TimeRange, Timestamp};

use crate::Plan;

/// Range of times still needed. Shared by the reader of the rows and the code that computes the answer.
#[derive(Debug)]
pub struct NeededRange(Cell<Option<TimeRange>>);

impl NeededRange {
    /// Starts with the whole range of the plan.
    pub fn of(plan: &Plan) -> Self {
        Self(Cell::new(Some(plan.range)))
    }

    /// Returns the part of `range` that is still needed, or `None` if there is none.
    pub fn within(&self, range: TimeRange) -> Option<TimeRange> {
        let needed = self.0.get()?;
        TimeRange::new(range.start().max(needed.start()), range.end().min(needed.end())).ok()
    }

    /// Returns a copy that needs nothing outside of `range`.
    pub(crate) fn restricted_to(&self, range: Option<TimeRange>) -> Self {
        Self(Cell::new(range.and_then(|range| self.within(range))))
    }

    /// Excludes everything that `other` excludes.
    pub(crate) fn narrow_to(&self, other: &Self) {
        self.0.set(other.0.get().and_then(|range| self.within(range)));
    }

    /// Excludes the times behind `time` in the answer's order. Called when the answer has as many rows as it may:
    /// `time` is the last row's own time or the label of its window. Has no effect with `group_by`: groups come one
    /// after the other, so all times are needed for the next ones.
    pub(crate) fn up_to(&self, plan: &Plan, time: i64) {
        if plan.is_grouped() {
            return;
        }
        let (start, end) = if plan.is_raw() { (time, time.saturating_add(1)) } else { plan.window_around(time) };
        let at = |nanos| Timestamp::default().saturating_add(nanos);
        let narrowed = match plan.descending {
            true => TimeRange::new(at(start), Timestamp::END),
            false => TimeRange::new(Timestamp::MIN, at(end)),
        };
        self.0.set(narrowed.ok().and_then(|narrowed| self.within(narrowed)));
    }
}
