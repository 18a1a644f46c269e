//! Numbers for the keys, groups and columns that the rows of a batch share.

use std::sync::Arc;

use meridian_types::Map;

/// Numbers shared values in the order of their first use. Equal values that do not share their memory get different
/// numbers.
pub(super) struct Numbers<T: ?Sized> {
    by_address: Map<usize, u32>,
    pub(super) list: Vec<Arc<T>>,
    last: (usize, u32),
}

impl<T: ?Sized> Numbers<T> {
    pub(super) fn number(&mut self, thing: &Arc<T>) -> u32 {
        let address = Arc::as_ptr(thing).addr();
        if self.last.0 != address {
            let number = *self.by_address.entry(address).or_insert_with(|| {
                self.list.push(Arc::clone(thing));
                self.list.len() as u32 - 1
            });
            self.last = (address, number);
        }
        self.last.1
    }
}

impl<T: ?Sized> Default for Numbers<T> {
    fn default() -> Self {
        // No value lies at address 0.
        Self { by_address: Map::default(), list: Vec::new(), last: (0, 0) }
    }
}
