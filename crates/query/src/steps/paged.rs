//! A cell for each step, of which only the pages with values take memory. Many series live for minutes, and a query may
//! span months.

/// Steps of a page.
const PAGE_STEPS: usize = if cfg!(test) { 4 } else { 32 };

/// See the module.
#[derive(Debug)]
pub(super) struct PagedCells<T> {
    steps: usize,
    /// The first step of each page, ascending, and the position of its first cell.
    pages: Vec<(u32, u32)>,
    cells: Vec<T>,
}

impl<T> PagedCells<T> {
    pub(super) fn new(steps: usize) -> Self {
        Self { steps, pages: Vec::new(), cells: Vec::new() }
    }

    /// Returns the number of cells that take memory.
    pub(super) fn len(&self) -> usize {
        self.cells.len()
    }

    /// Passes each item to `change` with the cell of its step. Missing cells are made by `empty`.
    #[inline]
    pub(super) fn update<Item>(
        &mut self,
        items: impl Iterator<Item = (usize, Item)>,
        empty: impl Fn() -> T,
        mut change: impl FnMut(&mut T, Item),
    ) {
        if self.cells.is_empty() {
            self.cells.reserve(items.size_hint().0);
        }
        let (mut first, mut position) = (usize::MAX, 0);
        for (step, item) in items {
            if step - step % PAGE_STEPS != first {
                first = step - step % PAGE_STEPS;
                position = self.page(first, &empty);
            }
            change(&mut self.cells[position + step - first], item);
        }
    }

    /// Returns the cells of all pages with their steps, which ascend.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &T)> + Clone {
        self.pages.iter().flat_map(|&(first, position)| {
            let (first, position) = (first as usize, position as usize);
            (first..).zip(&self.cells[position..position + self.page_len(first)])
        })
    }

    /// Returns the cells of all pages with their steps, in any order.
    pub(super) fn into_cells(mut self) -> impl Iterator<Item = (usize, T)> {
        self.pages.sort_unstable_by_key(|(_, position)| *position);
        let steps = self.steps;
        let pages = self.pages.into_iter().map(|(first, _)| first as usize);
        pages.flat_map(move |first| first..steps.min(first + PAGE_STEPS)).zip(self.cells)
    }

    /// Returns the same pages, with a function of each cell.
    pub(super) fn map_mut(&mut self, function: impl FnMut(&mut T) -> T) -> Self {
        Self { steps: self.steps, pages: self.pages.clone(), cells: self.cells.iter_mut().map(function).collect() }
    }

    /// Returns the position of the page that begins at a step, and adds the page if it is missing.
    fn page(&mut self, first: usize, empty: impl Fn() -> T) -> usize {
        assert!(first < self.steps, "step {first} of {}", self.steps);
        match self.pages.binary_search_by_key(&(first as u32), |(first, _)| *first) {
            Ok(found) => self.pages[found].1 as usize,
            Err(place) => {
                let position = self.cells.len();
                self.pages.insert(place, (first as u32, position as u32));
                self.cells.resize_with(position + self.page_len(first), empty);
                position
            }
        }
    }

    fn page_len(&self, first: usize) -> usize {
        PAGE_STEPS.min(self.steps - first)
    }
}
