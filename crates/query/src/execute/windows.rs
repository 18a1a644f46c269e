//! Windows of all groups, with the states of their aggregates over the series seen so far.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::vec;

use meridian_types::{FieldType, SeriesKey, limits};

use super::group_windows::{GroupWindows, WindowCells};
use super::{ExecError, check_row, share, whole_limit};
use crate::cell::{Cell, ValueColumn, WindowRows};
use crate::kernels::Moments;
use crate::place::{Cursor, Group, Place, group_bytes};
use crate::{Batches, NeededRange, Plan, SeriesRows, SliceBound};

/// Limit on the states that one shard holds for a query: windows of all groups, times value columns.
const STATES_MAX: usize = 4 * limits::QUERY_WINDOWS_MAX;
/// Memory of a group besides its tags and its windows, about.
const GROUP_BYTES: usize = 192;
/// Memory of the digits of an exact sum, about.
const DIGITS_BYTES: usize = 32;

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
    /// If not, all cells share an empty key, which is sent once for a batch.
    keeps_keys: bool,
    /// Memory of one window without its texts.
    window_bytes: usize,
    has_text: bool,
    /// Memory of all groups and texts. Those that a limit has dropped count until the next cut.
    other_bytes: usize,
}

impl Windows {
    /// Starts without windows. There will never be more than `groups_max`.
    pub(super) fn new(plan: &Plan, groups_max: usize) -> Self {
        let keep = whole_limit(plan).unwrap_or(u64::MAX);
        let (groups, cells, kinds) = (BTreeMap::new(), Vec::new(), plan.value_columns());
        let window_bytes = size_of::<WindowCells>() + kinds.iter().map(cell_bytes).sum::<usize>();
        let has_text = kinds.iter().any(|kind| kind.field_type == FieldType::Str);
        Self {
            groups,
            cells,
            count: 0,
            keep,
            groups_max,
            keeps_keys: kinds.iter().any(ValueColumn::is_decided_by_keys),
            kinds,
            last_key: None,
            window_bytes,
            has_text,
            other_bytes: 0,
        }
    }

    /// Returns about how much memory all windows take.
    pub(super) fn bytes(&self) -> usize {
        self.count * self.window_bytes + self.other_bytes
    }

    /// Returns the bound right before the first window.
    pub(super) fn start(&self) -> Option<SliceBound> {
        let (group, windows) = self.groups.first_key_value()?;
        Some(SliceBound { group: Group::clone(group), order: windows.iter().min()?.0 })
    }

    /// Adds the rows of a series. Returns the new end of the slice, if windows were dropped to stay within `bytes_max`.
    pub(super) fn push(
        &mut self,
        plan: &Plan,
        series: &SeriesRows,
        needed: &NeededRange,
        bytes_max: usize,
    ) -> Result<Option<SliceBound>, ExecError> {
        let group = plan.group_of(&series.key);
        let no_key = SeriesKey::from_encoded_tags(std::iter::empty());
        let key = share(&mut self.last_key, if self.keeps_keys { &series.key } else { &no_key });
        // The group's windows are taken out meanwhile, so that it is looked up once and not for each window.
        let mut windows = self.take_group(&group);
        let mut end = None;
        let mut order_end = i64::MAX;
        for (label, run) in runs(plan, series).filter(|(_, run)| run.has_value()) {
            let order = Some(plan.flip(label)).filter(|order| *order < order_end);
            let Some(first) = order.and_then(|order| self.window(&group, &mut windows, order)) else { continue };
            if self.count > self.groups_max {
                return Err(ExecError::TooManyGroups { limit: self.groups_max, columns: self.kinds.len() });
            }
            let text_before = self.text_bytes(&self.cells[first..]);
            let cells = self.cells[first..].iter_mut().zip(&self.kinds);
            cells.for_each(|(cell, kind)| cell.absorb(*kind, &key, &run));
            self.other_bytes = (self.other_bytes + self.text_bytes(&self.cells[first..])).saturating_sub(text_before);
            if self.bytes() > bytes_max && self.count > 1 {
                self.put_group(&group, windows);
                end = self.cut(bytes_max / 2).or(end);
                order_end = end.as_ref().map_or(i64::MAX, |end| end.order_in(&group));
                windows = self.take_group(&group);
            }
        }
        self.put_group(&group, windows);
        if self.count as u64 >= self.keep
            && let Some(last) = self.groups.last_key_value().and_then(|(_, windows)| windows.last())
        {
            needed.up_to(plan, plan.flip(last));
        }
        Ok(end)
    }

    fn take_group(&mut self, group: &Group) -> GroupWindows {
        let Some(windows) = self.groups.remove(group) else { return GroupWindows::default() };
        self.other_bytes = self.other_bytes.saturating_sub(GROUP_BYTES + group_bytes(group));
        windows
    }

    fn put_group(&mut self, group: &Group, windows: GroupWindows) {
        if windows.last().is_some() {
            self.other_bytes += GROUP_BYTES + group_bytes(group);
            self.groups.insert(Group::clone(group), windows);
        }
    }

    /// Returns about how many bytes of text the window has with which `cells` begin.
    fn text_bytes(&self, cells: &[Cell]) -> usize {
        if self.has_text { cells[..self.kinds.len()].iter().map(Cell::encoded_len).sum() } else { 0 }
    }

    /// Keeps as many of the first groups as fit into `bytes_max`, or else of the first windows, but at least one.
    /// Returns the bound behind them, unless all are kept.
    fn cut(&mut self, bytes_max: usize) -> Option<SliceBound> {
        let mut cells = std::mem::take(&mut self.cells);
        self.count = 0;
        self.other_bytes = 0;
        for (group, windows) in std::mem::take(&mut self.groups) {
            let sizes = windows.iter().map(|(_, first)| self.window_bytes + self.text_bytes(&cells[first..]));
            let bytes: usize = sizes.sum();
            if self.count > 0 && self.bytes() + bytes > bytes_max {
                return Some(SliceBound { group, order: i64::MIN });
            }
            let mut kept = GroupWindows::default();
            for (order, first) in windows.into_sorted() {
                if self.count > 0 && self.bytes() > bytes_max {
                    self.put_group(&group, kept);
                    return Some(SliceBound { group, order });
                }
                self.count += 1;
                self.other_bytes += self.text_bytes(&cells[first..]);
                kept.add(order, self.cells.len());
                let moved = cells[first..][..self.kinds.len()].iter_mut();
                self.cells.extend(moved.map(|cell| std::mem::replace(cell, Cell::Count(0))));
            }
            self.put_group(&group, kept);
        }
        None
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

/// Returns about how much memory a state takes, without text.
fn cell_bytes(kind: &ValueColumn) -> usize {
    match Cell::empty(*kind) {
        Cell::FloatSum { .. } => size_of::<Cell>() + DIGITS_BYTES,
        Cell::Deviation(_) => size_of::<Cell>() + size_of::<Moments>() + 3 * DIGITS_BYTES,
        _ => size_of::<Cell>(),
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
            series.iter().try_for_each(|series| windows.push(plan, series, &needed, usize::MAX).map(drop))?;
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
