//! Windows of all groups, with the states of their aggregates over the series seen so far.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::vec;

use meridian_types::{SeriesKey, limits};

use super::group_windows::{GroupWindows, WindowCells};
use super::{ExecError, check_row, share, whole_limit};
use crate::cell::{Cell, ValueColumn, WindowRows};
use crate::place::{Cursor, Group, Place};
use crate::{Batches, NeededRange, Plan, SeriesRows};

/// Limit on the states that one shard holds for a query: windows of all groups, times value columns.
const STATES_MAX: usize = 4 * limits::QUERY_WINDOWS_MAX;

/// Returns the limit on the windows that one shard holds for a plan.
pub(super) fn groups_max(plan: &Plan) -> usize {
    (STATES_MAX / plan.value_columns().len()).min(limits::QUERY_WINDOWS_MAX)
}

/// Windows of all groups, in the answer's order: by group, then by time.
#[derive(Debug)]
pub(super) struct Windows {
    /// No group is without windows.
    groups: BTreeMap<Group, GroupWindows>,
    /// The cells of all windows, one window after the other.
    cells: Vec<Cell>,
    count: usize,
    /// Number of rows that make up the whole answer.
    keep: u64,
    /// Limit on the number of windows.
    groups_max: usize,
    kinds: Vec<ValueColumn>,
    last_key: Option<Arc<SeriesKey>>,
}

impl Windows {
    /// Starts without windows. There will never be more than `groups_max`.
    pub(super) fn new(plan: &Plan, groups_max: usize) -> Self {
        let keep = whole_limit(plan).unwrap_or(u64::MAX);
        let (groups, cells, kinds) = (BTreeMap::new(), Vec::new(), plan.value_columns());
        Self { groups, cells, count: 0, keep, groups_max, kinds, last_key: None }
    }

    /// Adds the rows of a series.
    pub(super) fn push(&mut self, plan: &Plan, series: &SeriesRows, needed: &NeededRange) -> Result<(), ExecError> {
        let (group, key) = (plan.group_of(&series.key), share(&mut self.last_key, &series.key));
        // The group's windows are taken out meanwhile, so that it is looked up once and not for each window.
        let (group, mut windows) = self.groups.remove_entry(&group).unwrap_or((group, GroupWindows::default()));
        for (label, run) in runs(plan, series).filter(|(_, run)| run.has_value()) {
            let Some(first) = self.window(&group, &mut windows, plan.flip(label)) else { continue };
            if self.count > self.groups_max {
                return Err(ExecError::TooManyGroups { limit: self.groups_max, columns: self.kinds.len() });
            }
            let cells = self.cells[first..].iter_mut().zip(&self.kinds);
            cells.for_each(|(cell, kind)| cell.absorb(*kind, &key, &run));
        }
        if windows.last().is_some() {
            self.groups.insert(group, windows);
        }
        if self.count as u64 >= self.keep
            && let Some(last) = self.groups.last_key_value().and_then(|(_, windows)| windows.last())
        {
            needed.up_to(plan, plan.flip(last));
        }
        Ok(())
    }

    /// Returns the position of the cells of a window, which is created if it does not exist. `windows` are those of its
    /// group. Returns `None` if the window is never needed: enough others come before it, and always will.
    fn window(&mut self, group: &Group, windows: &mut GroupWindows, order: i64) -> Option<usize> {
        if let Some(first) = windows.find(order) {
            return Some(first);
        }
        let empty = |kind: &ValueColumn| Cell::empty(*kind);
        let mut first = self.cells.len();
        if (self.count as u64) < self.keep {
            self.count += 1;
            self.cells.extend(self.kinds.iter().map(empty));
        } else {
            first = self.drop_last(group, windows, order)?;
            self.cells[first..].iter_mut().zip(&self.kinds).for_each(|(cell, kind)| *cell = empty(kind));
        }
        windows.add(order, first);
        Some(first)
    }

    /// Drops the last of all windows if it comes after this one, and returns the position of its cells.
    fn drop_last(&mut self, group: &Group, windows: &mut GroupWindows, order: i64) -> Option<usize> {
        let Some(mut later) = self.groups.last_entry().filter(|last| last.key() > group) else {
            return if windows.last() > Some(order) { windows.pop_last() } else { None };
        };
        let first = later.get_mut().pop_last()?;
        if later.get().last().is_none() {
            later.remove();
        }
        Some(first)
    }

    /// Returns all windows as rows, unless one is too large.
    pub(super) fn finish(self, plan: Arc<Plan>) -> Result<Batches, ExecError> {
        let width = self.kinds.len();
        let groups: Vec<_> = self.groups.into_iter().map(|(group, windows)| (group, windows.into_sorted())).collect();
        for (group, windows) in &groups {
            let place = Place { group, order: 0, key: None }.encoded_len();
            for (_, first) in windows {
                check_row(place + self.cells[*first..][..width].iter().map(Cell::encoded_len).sum::<usize>())?;
            }
        }
        let mut groups = groups.into_iter();
        let Some((group, windows)) = groups.next() else { return Ok(Batches::empty(plan)) };
        let mut windows = windows.into_iter();
        let window = windows.next().expect("no group is without windows");
        let cursor = WindowCursor { group, window, windows, groups, cells: self.cells, width };
        Ok(Batches::of_windows(plan, cursor, self.count))
    }
}

/// The windows of one shard that are not sent yet.
#[derive(Debug)]
pub(crate) struct WindowCursor {
    /// Group of the next window.
    group: Group,
    /// The next window.
    window: WindowCells,
    /// The later windows of that group.
    windows: vec::IntoIter<WindowCells>,
    /// The later groups.
    groups: vec::IntoIter<(Group, Vec<WindowCells>)>,
    cells: Vec<Cell>,
    /// Number of cells of a window.
    width: usize,
}

impl WindowCursor {
    /// Moves the cells out of the next window.
    pub(crate) fn take_cells(&mut self) -> impl Iterator<Item = Cell> {
        self.cells[self.window.1..][..self.width].iter_mut().map(|cell| std::mem::replace(cell, Cell::Count(0)))
    }

    /// Goes to the window behind it. Returns false if there is none.
    pub(crate) fn advance(&mut self) -> bool {
        loop {
            if let Some(window) = self.windows.next() {
                self.window = window;
                return true;
            }
            let Some((group, windows)) = self.groups.next() else { return false };
            (self.group, self.windows) = (group, windows.into_iter());
        }
    }
}

impl Cursor for WindowCursor {
    fn place(&self) -> Place<'_> {
        Place { group: &self.group, order: self.window.0, key: None }
    }
}

/// Cuts the rows of a series into windows. Returns the label of each window with its rows.
fn runs<'a>(plan: &'a Plan, series: &'a SeriesRows) -> impl Iterator<Item = (i64, WindowRows<'a>)> {
    let known = series.known.iter().map(|rows| (plan.window_around(rows.first).0, WindowRows::Known(rows)));
    let (times, mut start) = (&series.times, 0);
    let rows = std::iter::from_fn(move || {
        let (label, end) = plan.window_around(*times.get(start)?);
        // Takes at least the row at `start`, so that the loop advances even if times are out of range.
        let rows = start..start + 1 + times[start + 1..].iter().take_while(|t| **t < end).count();
        start = rows.end;
        Some((label, WindowRows::Rows(series, rows)))
    });
    known.chain(rows)
}

#[cfg(test)]
mod tests {
    use meridian_types::{Code, FieldType};

    use super::*;
    use crate::Aggregate;
    use crate::execute::tests::{integers, plan, second_windows};

    #[test]
    fn too_many_windows_are_refused_unless_a_limit_bounds_them() {
        let run = |plan: &Plan, series: Vec<SeriesRows>| {
            let (mut windows, needed) = (Windows::new(plan, 10), NeededRange::of(plan));
            series.iter().try_for_each(|series| windows.push(plan, series, &needed))?;
            windows.finish(Arc::new(plan.clone())).map(|batches| batches.map(|batch| batch.rows).sum::<usize>())
        };
        let all = second_windows(plan(&[FieldType::I64], None));
        assert_eq!(run(&all, vec![integers(0, 0..10), integers(1, 0..10)]), Ok(10));
        let error = run(&all, vec![integers(0, 0..11)]).expect_err("one more");
        assert_eq!(error, ExecError::TooManyGroups { limit: 10, columns: 1 });
        assert_eq!(error.code(), Code::OverLimit);
        let some = second_windows(plan(&[FieldType::I64], Some(10)));
        assert_eq!(run(&some, vec![integers(0, 5..500), integers(1, 0..400)]), Ok(10));
        let wide = plan(&[FieldType::I64; 1_000], None).aggregates([Aggregate::Sum, Aggregate::Mean]);
        assert_eq!(groups_max(&wide.build().expect("valid")), 2_000);
    }
}
