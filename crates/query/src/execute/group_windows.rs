//! The windows of one group, each with the position of its first cell. Series mostly bring the same windows, and in
//! order. These lie in a list and are found without a search. Any other order costs a tree.

use std::collections::BTreeMap;

/// The sort time of a window, and the position of its first cell.
pub(super) type WindowCells = (i64, usize);

/// Windows by their sort time.
#[derive(Debug, Default)]
pub(super) struct GroupWindows {
    /// Windows that were the last of the group when they came, in order.
    appended: Vec<WindowCells>,
    /// All other windows.
    inserted: BTreeMap<i64, usize>,
    /// Index in `appended` behind the window that was found last.
    next: usize,
}

impl GroupWindows {
    /// Returns all windows, in no order.
    pub(super) fn iter(&self) -> impl Iterator<Item = WindowCells> {
        self.appended.iter().copied().chain(self.inserted.iter().map(|(order, first)| (*order, *first)))
    }

    /// Returns the sort time of the last window.
    pub(super) fn last(&self) -> Option<i64> {
        self.appended.last().map(|(order, _)| *order).max(self.inserted.last_key_value().map(|(order, _)| *order))
    }

    /// Returns the position of a window's cells.
    pub(super) fn find(&mut self, order: i64) -> Option<usize> {
        let at = match self.appended.get(self.next) {
            Some((next, _)) if *next == order => self.next,
            _ if self.last() < Some(order) => return None,
            _ => match self.appended.binary_search_by_key(&order, |(order, _)| *order) {
                Ok(at) => at,
                Err(_) => return self.inserted.get(&order).copied(),
            },
        };
        self.next = at + 1;
        Some(self.appended[at].1)
    }

    /// Adds a window that is not there yet.
    pub(super) fn add(&mut self, order: i64, first: usize) {
        match self.last() < Some(order) {
            true => self.appended.push((order, first)),
            false => drop(self.inserted.insert(order, first)),
        }
    }

    /// Removes the last window, and returns the position of its cells.
    pub(super) fn pop_last(&mut self) -> Option<usize> {
        let last = self.last()?;
        self.appended.pop_if(|(order, _)| *order == last).or_else(|| self.inserted.pop_last()).map(|(_, first)| first)
    }

    /// Returns all windows in order.
    pub(super) fn into_sorted(self) -> Vec<WindowCells> {
        let Self { appended: mut all, inserted, .. } = self;
        if !inserted.is_empty() {
            all.extend(inserted);
            // This sort finds the two ordered runs, and only merges them.
            all.sort();
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Each step is a run of windows, as a series brings it, and a number of windows that a limit drops.
        #[test]
        fn they_behave_as_a_tree(steps in prop::collection::vec((-20..20_i64, -3..4_i64, 0..12_i64, 0..4_u8), 0..12)) {
            let (mut windows, mut tree, mut cells) = (GroupWindows::default(), BTreeMap::new(), 0..);
            for (start, stride, count, dropped) in steps {
                for (order, first) in (0..count).map(|at| start + at * stride).zip(&mut cells) {
                    prop_assert_eq!(windows.find(order), tree.get(&order).copied());
                    tree.entry(order).or_insert_with(|| {
                        windows.add(order, first);
                        first
                    });
                }
                for _ in 0..dropped {
                    prop_assert_eq!(windows.pop_last(), tree.pop_last().map(|(_, first)| first));
                }
                prop_assert_eq!(windows.last(), tree.keys().last().copied());
            }
            prop_assert_eq!(windows.into_sorted(), Vec::from_iter(tree));
        }
    }
}
