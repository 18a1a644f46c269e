//! A list in pages that views share with the writer. A write copies a page only if a view holds it.

use triomphe::Arc;

/// Items in pages of `PAGE_ITEMS`. A clone shares the pages, and does not see later changes.
#[derive(Clone, Debug)]
pub(crate) struct PagedList<T, const PAGE_ITEMS: usize> {
    full: Arc<Vec<Arc<Vec<T>>>>,
    open: Arc<Vec<T>>,
}

impl<T, const PAGE_ITEMS: usize> Default for PagedList<T, PAGE_ITEMS> {
    fn default() -> Self {
        Self { full: Arc::default(), open: Arc::default() }
    }
}

impl<T: Clone, const PAGE_ITEMS: usize> PagedList<T, PAGE_ITEMS> {
    /// True if the items of any frame fit, so that each has a position of 32 bits.
    pub(crate) fn has_room(&self) -> bool {
        self.full.len() < u32::MAX as usize / PAGE_ITEMS / 2
    }

    /// Returns the bytes of its pages.
    pub(crate) fn bytes(&self) -> u64 {
        ((self.full.len() * PAGE_ITEMS + self.open.capacity()) * size_of::<T>()) as u64
    }

    /// Appends an item, and returns its position.
    pub(crate) fn push(&mut self, item: T) -> u32 {
        if self.open.len() == PAGE_ITEMS {
            let page = std::mem::replace(&mut self.open, Arc::new(Vec::with_capacity(PAGE_ITEMS)));
            Arc::make_mut(&mut self.full).push(page);
        }
        let page = Arc::make_mut(&mut self.open);
        if page.len() == page.capacity() {
            // The first page begins small, because a shard may have many databases with few rows.
            page.reserve_exact((page.len() + 1).next_power_of_two() - page.len());
        }
        page.push(item);
        (self.full.len() * PAGE_ITEMS + page.len() - 1) as u32 // see `has_room`
    }

    #[inline]
    pub(crate) fn get(&self, position: u32) -> &T {
        let position = position as usize;
        &self.full.get(position / PAGE_ITEMS).unwrap_or(&self.open)[position % PAGE_ITEMS]
    }

    pub(crate) fn get_mut(&mut self, position: u32) -> &mut T {
        let position = position as usize;
        let page = match position / PAGE_ITEMS {
            page if page < self.full.len() => &mut Arc::make_mut(&mut self.full)[page],
            _ => &mut self.open,
        };
        &mut Arc::make_mut(page)[position % PAGE_ITEMS]
    }
}
