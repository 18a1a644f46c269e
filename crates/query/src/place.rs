//! The order of an answer's rows, and the heap by which ordered sequences of rows are merged.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;

use meridian_types::SeriesKey;

use crate::Plan;

/// Values of the tags to group by, in the plan's order. A missing tag is the empty string. If the plan groups by all
/// tags but some: the name and the value of each tag that is there, in the order of the names.
pub(crate) type Group = Arc<[String]>;

/// Position of a row in the answer; smaller comes first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place<'a> {
    pub(crate) group: &'a Group,
    /// Time of the row, or label of the window, after [`Plan::flip`].
    pub(crate) order: i64,
    /// Key of the series for raw rows; `None` for aggregates.
    pub(crate) key: Option<&'a Arc<SeriesKey>>,
}

impl Place<'_> {
    /// True if this row may follow the row at `previous` in the answer of one node.
    pub(crate) fn follows(self, previous: Place<'_>) -> bool {
        match previous.cmp(&self) {
            Ordering::Less => true,
            Ordering::Equal => self.key.is_some(),
            Ordering::Greater => false,
        }
    }

    /// Returns an upper bound on the bytes that the row takes in a batch besides its cells.
    pub(crate) fn encoded_len(self) -> usize {
        let group: usize = self.group.iter().map(|value| 4 + value.len()).sum();
        12 + group + 4 + self.key.map_or(0, |key| key.as_bytes().len())
    }

    pub(crate) fn to_owned(self) -> OwnedPlace {
        OwnedPlace { group: Arc::clone(self.group), order: self.order, key: self.key.map(Arc::clone) }
    }
}

impl Ord for Place<'_> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        // Most rows share the memory of their group with their neighbours.
        let groups = if Arc::ptr_eq(self.group, other.group) { Ordering::Equal } else { self.group.cmp(other.group) };
        groups.then(self.order.cmp(&other.order)).then_with(|| self.key.cmp(&other.key))
    }
}

impl PartialOrd for Place<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A [`Place`] that outlives its row. The order is the same.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct OwnedPlace {
    pub(crate) group: Group,
    pub(crate) order: i64,
    pub(crate) key: Option<Arc<SeriesKey>>,
}

impl OwnedPlace {
    pub(crate) fn as_place(&self) -> Place<'_> {
        Place { group: &self.group, order: self.order, key: self.key.as_ref() }
    }
}

/// Ordered rows, of which at least one is left.
pub(crate) trait Cursor {
    /// Returns the position of the next row.
    fn place(&self) -> Place<'_>;
}

/// Cursors, with the one at the top whose next row comes first.
pub(crate) type Cursors<C> = BinaryHeap<Head<C>>;

/// A cursor in a heap. It is boxed, because the heap moves it for each row.
#[derive(Debug)]
pub(crate) struct Head<C>(pub(crate) Box<C>);

impl<C: Cursor> Ord for Head<C> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        other.0.place().cmp(&self.0.place())
    }
}

impl<C: Cursor> PartialOrd for Head<C> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<C: Cursor> PartialEq for Head<C> {
    fn eq(&self, other: &Self) -> bool {
        self.0.place() == other.0.place()
    }
}

impl<C: Cursor> Eq for Head<C> {}

impl Plan {
    /// Returns a text by which series sort as their groups do. No tag has a NUL, so that can end each part.
    pub fn group_sort_key(&self, key: &SeriesKey) -> String {
        if !self.without {
            return self.group_by.iter().flat_map(|tag| [key.tag(tag), "\0"]).collect();
        }
        let tags = key.tags().filter(|(tag, _)| !self.group_by.iter().any(|left_out| left_out == tag));
        tags.flat_map(|(tag, value)| [tag, "\0", value, "\0"]).collect()
    }

    /// Returns the group of a series.
    pub(crate) fn group_of(&self, key: &SeriesKey) -> Group {
        if !self.without {
            return self.group_by.iter().map(|tag| key.tag(tag).to_owned()).collect();
        }
        pairs_of(key, |tag| !self.group_by.iter().any(|left_out| left_out == tag))
    }
}

/// Returns about how much memory a group takes.
pub(crate) fn group_bytes(group: &Group) -> usize {
    16 + group.iter().map(|text| size_of::<String>() + text.len()).sum::<usize>()
}

/// Returns names and values, in turn, of some tags of a series.
pub(crate) fn pairs_of(key: &SeriesKey, is_kept: impl Fn(&str) -> bool) -> Group {
    let tags = key.tags().filter(|(tag, _)| is_kept(tag));
    tags.flat_map(|(tag, value)| [tag.to_owned(), value.to_owned()]).collect()
}
