//! Merges the raw rows of many series into the answer's order: by group, then by time, then by key.
//!
//! Groups and keys are compared only to sort the series. Rows are then ordered by a queue of plain numbers.

use std::cmp::{Ordering, Reverse};
use std::collections::{BinaryHeap, VecDeque};

use super::SeriesCursor;
use crate::SliceBound;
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
    heads: RowQueue,
    /// Sort time from which the rows of the current group are held back. `None` until it is needed.
    order_end: Option<i64>,
}

/// A priority queue of rows. Series with the same interval take turns, so a new row mostly comes last, which takes
/// constant time here.
#[derive(Default, Debug)]
struct RowQueue {
    sorted: VecDeque<NextRow>,
    /// Rows that a later one has overtaken.
    others: BinaryHeap<Reverse<NextRow>>,
}

impl RowQueue {
    #[inline]
    fn peek(&self) -> Option<NextRow> {
        match (self.sorted.front(), self.others.peek()) {
            (Some(sorted), Some(other)) => Some(other.0.min(*sorted)),
            (sorted, other) => sorted.copied().or(other.map(|other| other.0)),
        }
    }

    #[inline]
    fn pop(&mut self) -> Option<NextRow> {
        let first = self.peek()?;
        if self.sorted.front() == Some(&first) { self.sorted.pop_front() } else { self.others.pop().map(|row| row.0) }
    }

    #[inline]
    fn push(&mut self, row: NextRow) {
        while let Some(last) = self.sorted.back().filter(|last| **last > row) {
            self.others.push(Reverse(*last));
            self.sorted.pop_back();
        }
        self.sorted.push_back(row);
    }
}

/// Sort time of a row, and index of its series. Both are in one number, which is compared without a branch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct NextRow(i128);

impl NextRow {
    fn of(series: &SeriesCursor, index: usize) -> Self {
        Self(i128::from(series.place().order) << 64 | index as i128)
    }

    fn order(self) -> i64 {
        (self.0 >> 64) as i64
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

    /// Adds the series of another slice, of which no row is taken yet.
    pub(crate) fn append(&mut self, mut other: Self) {
        self.open.drain(..).rev().flatten().for_each(|series| self.waiting.push_front(series));
        self.heads = RowQueue::default();
        self.waiting.append(&mut other.waiting);
        self.is_sorted = false;
    }

    /// True if all rows are taken.
    pub(crate) fn is_empty(&self) -> bool {
        self.heads.peek().is_none() && self.waiting.is_empty()
    }

    /// Returns the series whose row comes next, if that is before `end`. Only an append allows for another `end`.
    #[inline]
    pub(crate) fn first(&mut self, end: Option<&SliceBound>) -> Option<&mut SeriesCursor> {
        if self.heads.peek().is_none() {
            self.open_group();
        }
        let head = self.heads.peek()?;
        let series = self.open[head.index()].as_mut()?;
        let Some(end) = end else { return Some(series) };
        (head.order() < *self.order_end.get_or_insert_with(|| end.order_in(series.place().group))).then_some(series)
    }

    /// Goes on behind the row that [`SeriesMerge::first`] has returned.
    #[inline]
    pub(crate) fn advance(&mut self) {
        let Some(index) = self.heads.pop().map(NextRow::index) else { return };
        match self.open[index].as_mut().and_then(|series| series.advance().then(|| NextRow::of(series, index))) {
            Some(next) => self.heads.push(next),
            None => self.open[index] = None,
        }
    }

    fn open_group(&mut self) {
        self.order_end = None;
        if !std::mem::replace(&mut self.is_sorted, true) {
            // The stable sort finds the runs, and only merges them.
            self.waiting.make_contiguous().sort_by(by_group_and_key);
        }
        let group = self.waiting.front().map(|series| series.place().group);
        let count = self.waiting.iter().take_while(|series| Some(series.place().group) == group).count();
        let rows = self.waiting.range(..count).enumerate().map(|(index, series)| NextRow::of(series, index));
        rows.for_each(|row| self.heads.push(row));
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
