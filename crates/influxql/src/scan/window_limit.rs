//! Checks that the first windows of each group, to which `LIMIT` has narrowed a scan, are enough for the answer.
//!
//! They are enough if every call has a result in each of them. Otherwise a window may make no row, as one with only NaN
//! does. Or a call may get its first result later, and that decides if its empty windows are filled. The rest of the
//! answer is then read by a scan without the limit.

use std::sync::Arc;

use meridian_language::Leaf;

use crate::rows::GroupKey;

/// See the module.
#[derive(Debug)]
pub(super) enum WindowLimit {
    /// The scan has all windows.
    Absent,
    Checked(Box<LimitedScan>),
    /// The scan has begun again. The windows up to this group and flipped time are taken already.
    Lifted(Arc<GroupKey>, i64),
}

/// A scan with a limit, and the windows that its current group has brought.
#[derive(Debug)]
pub(super) struct LimitedScan {
    leaf: Leaf,
    group: Option<Arc<GroupKey>>,
    windows: u64,
    lacks_result: bool,
}

impl WindowLimit {
    pub(super) fn of(leaf: &Leaf) -> Self {
        if leaf.plan.is_raw() || leaf.plan.group_limit.is_none() {
            return Self::Absent;
        }
        Self::Checked(Box::new(LimitedScan { leaf: leaf.clone(), group: None, windows: 0, lacks_result: false }))
    }

    /// True if an earlier scan has brought the window of this group and flipped time.
    pub(super) fn is_repeated(&self, group: &GroupKey, place: i64) -> bool {
        matches!(self, Self::Lifted(last_group, last_place) if (group, place) <= (&**last_group, *last_place))
    }

    /// Counts a window. Returns the scan that must follow it, if this one has left out windows that may matter.
    pub(super) fn count(&mut self, group: &Arc<GroupKey>, place: i64, lacks_result: bool) -> Option<Leaf> {
        let Self::Checked(scan) = self else { return None };
        if scan.group.as_ref() != Some(group) {
            scan.group = Some(Arc::clone(group));
            scan.windows = 0;
            scan.lacks_result = false;
        }
        scan.windows += 1;
        scan.lacks_result |= lacks_result;
        if !scan.lacks_result || Some(scan.windows) < scan.leaf.plan.group_limit {
            return None;
        }
        let mut whole = scan.leaf.clone();
        whole.plan.group_limit = None;
        *self = Self::Lifted(Arc::clone(group), place);
        Some(whole)
    }
}
