//! Merges the raw rows of many series into the answer's order: by group, then by time, then by key.
//!
//! Groups and keys are compared only to sort the series. Rows are then ordered by a heap of plain numbers.

use std::cmp::{Ordering, Reverse};
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};

use super::SeriesCursor;
use crate::place::Cursor;

/// The rows of several series that are not sent yet.
#[derive(Default, Debug)]
pub(crate) struct SeriesMerge {
    /// Series of the groups that have not begun.
    waiting: VecDeque<SeriesCursor>,
    /// True if `waiting` is in the order of groups and keys. If not, it consists of a few runs that are.
    is_sorted: bool,
    /// Series of the current group, in the order of their keys. One whose rows are all sent is freed.
    open: Vec<Option<SeriesCursor>>,
    /// The next row of each open series.
    heads: BinaryHeap<Reverse<NextRow>>,
}

/// Sort time of a row, and index of its series. Both are in one number, which is compared without a branch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct NextRow(i128);

impl NextRow {
    fn of(series: &SeriesCursor, index: usize) -> Self {
        Self(i128::from(series.place().order) << 64 | index as i128)
    }

    fn index(self) -> usize {
        self.0 as u64 as usize
    }
}

impl SeriesMerge {
    /// Sorts the series of one shard.
    pub(crate) fn new(mut series: Vec<SeriesCursor>) -> Self {
        series.sort_unstable_by(by_group_and_key);
        Self { waiting: series.into(), is_sorted: true, ..Self::default() }
    }

    /// Adds the series of another shard. No row of either may be taken yet.
    pub(crate) fn append(&mut self, mut other: Self) {
        self.waiting.append(&mut other.waiting);
        self.is_sorted = false;
    }

    /// True if all rows are taken.
    pub(crate) fn is_empty(&self) -> bool {
        self.heads.is_empty() && self.waiting.is_empty()
    }

    /// Returns the series whose row comes next.
    pub(crate) fn first(&mut self) -> Option<&mut SeriesCursor> {
        if self.heads.is_empty() {
            self.open_group();
        }
        self.open[self.heads.peek()?.0.index()].as_mut()
    }

    /// Goes on behind the row that [`SeriesMerge::first`] has returned.
    pub(crate) fn advance(&mut self) {
        let Some(mut head) = self.heads.peek_mut() else { return };
        let index = head.0.index();
        match self.open[index].as_mut().and_then(|series| series.advance().then(|| NextRow::of(series, index))) {
            Some(next) => head.0 = next,
            None => {
                self.open[index] = None;
                PeekMut::pop(head);
            }
        }
    }

    fn open_group(&mut self) {
        if !std::mem::replace(&mut self.is_sorted, true) {
            // The stable sort finds the runs, and only merges them.
            self.waiting.make_contiguous().sort_by(by_group_and_key);
        }
        let group = self.waiting.front().map(|series| series.place().group);
        let count = self.waiting.iter().take_while(|series| Some(series.place().group) == group).count();
        let rows = self.waiting.range(..count).enumerate().map(|(index, series)| NextRow::of(series, index));
        self.heads.extend(rows.map(Reverse));
        if count == self.waiting.len() {
            // An ungrouped query may have millions of series, so the last group takes over their allocation.
            self.open = Vec::from(std::mem::take(&mut self.waiting)).into_iter().map(Some).collect();
        } else {
            self.open.clear();
            self.open.extend(self.waiting.drain(..count).map(Some));
        }
    }
}

fn by_group_and_key(a: &SeriesCursor, b: &SeriesCursor) -> Ordering {
    let (a, b) = (a.place(), b.place());
    (a.group, a.key).cmp(&(b.group, b.key))
}
