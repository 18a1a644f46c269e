//! Lists of times that series share, as those of one scrape do. The times of a series are a prefix of one list.
//!
//! The first series with a new time appends it, and the others only compare. A series whose next time differs moves to
//! a *fork*, a copy of its prefix, where others with the same history join it. A list that few series use is not
//! continued, because eight bytes for each time would cost them more than streams of their own.

use std::collections::BTreeMap;

use triomphe::Arc;

use crate::memtable::paged_list::PagedList;
use crate::memtable::sample_stream::SampleColumn;

/// Series that a list must have to be continued or forked.
const SERIES_MIN: u32 = if cfg!(test) { 3 } else { 8 };
/// Times of a list, at most. A fork copies them, and so does a write while a view holds the list.
const TIMES_MAX: u16 = if cfg!(test) { 40 } else { 4_096 };
/// Lists of a page.
const PAGE_LISTS: usize = if cfg!(test) { 2 } else { 32 };
/// Memory of a list besides its times and its place in a page: itself, and its two entries in the index.
const LIST_BYTES: usize = size_of::<TimeList>() + size_of::<ListUse>() + 2 * size_of::<ListOrigin>();

/// The lists of one database. A clone shares them, and does not see later times.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeLists {
    lists: PagedList<Arc<TimeList>, PAGE_LISTS>,
    /// Memory of the lists.
    bytes: usize,
}

#[derive(Clone, Debug)]
struct TimeList {
    /// The column of all its series. It is here because they have no room for it.
    column: SampleColumn,
    /// Strictly increasing. Empty once no series is left.
    times: Vec<i64>,
}

/// The times of one series: the first ones of a list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(C, packed(2))] // without padding
pub(crate) struct SharedTimes {
    list: u32,
    len: u16,
}

impl SharedTimes {
    pub(crate) fn len(self) -> usize {
        self.len.into()
    }
}

/// Finds lists and counts their series. Only the writer has it.
#[derive(Debug, Default)]
pub(crate) struct TimeListIndex {
    /// Ordered, because clients choose the times.
    by_origin: BTreeMap<ListOrigin, u32>,
    /// By the position of the list.
    uses: Vec<ListUse>,
}

/// The point at which a list begins to differ from all others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct ListOrigin {
    time: i64,
    /// The times before, if it is a fork.
    after: Option<SharedTimes>,
    column: SampleColumn,
}

#[derive(Debug)]
struct ListUse {
    origin: ListOrigin,
    /// Never too low. A series that is dropped or has rows deleted still counts.
    series: u32,
}

impl TimeLists {
    /// True if the lists of any frame fit.
    pub(crate) fn has_room(&self) -> bool {
        self.lists.has_room()
    }

    /// Returns the bytes of its memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.lists.bytes() + self.bytes as u64
    }

    #[inline]
    pub(crate) fn times(&self, shared: SharedTimes) -> &[i64] {
        &self.lists.get(shared.list).times[..shared.len()]
    }

    #[inline]
    pub(crate) fn column(&self, shared: SharedTimes) -> SampleColumn {
        self.lists.get(shared.list).column
    }

    fn change(&mut self, list: u32, change: impl FnOnce(&mut Vec<i64>)) {
        let times = &mut Arc::make_mut(self.lists.get_mut(list)).times;
        let before = times.len();
        change(times);
        // Not by capacity, which a copy changes. It is half as much again, on average.
        self.bytes = self.bytes + time_bytes(times.len()) - time_bytes(before);
    }
}

fn time_bytes(times: usize) -> usize {
    times * size_of::<i64>() * 3 / 2
}

/// Changes the lists of a database. Where its methods take `is_common`, that is true if other series are about to get
/// the same times, so that a list pays even if it has few series yet.
pub(crate) struct TimeListWriter<'a> {
    pub(crate) lists: &'a mut TimeLists,
    pub(crate) index: &'a mut TimeListIndex,
}

impl TimeListWriter<'_> {
    /// Adds a series to a list that begins with this time. Returns `None` if there is none, and none pays.
    pub(crate) fn begin(&mut self, column: SampleColumn, time: i64, is_common: bool) -> Option<SharedTimes> {
        self.join(ListOrigin { time, after: None, column }, is_common)
    }

    /// Returns the times of a series with one more, or `None` if they cannot be shared any longer.
    #[inline]
    pub(crate) fn extend(&mut self, shared: SharedTimes, time: i64, is_common: bool) -> Option<SharedTimes> {
        match self.lists.lists.get(shared.list).times.get(shared.len()) {
            Some(next) if *next == time => Some(SharedTimes { len: shared.len + 1, ..shared }),
            _ => self.append_or_fork(shared, time, is_common),
        }
    }

    fn append_or_fork(&mut self, shared: SharedTimes, time: i64, is_common: bool) -> Option<SharedTimes> {
        let TimeList { column, times } = &**self.lists.lists.get(shared.list);
        if time <= times[shared.len() - 1] || shared.len == TIMES_MAX {
            return None;
        }
        let pays = is_common || self.index.uses[shared.list as usize].series >= SERIES_MIN;
        if times.len() == shared.len() {
            return pays.then(|| {
                self.lists.change(shared.list, |times| times.push(time));
                SharedTimes { len: shared.len + 1, ..shared }
            });
        }
        let fork = self.join(ListOrigin { time, after: Some(shared), column: *column }, pays)?;
        self.leave(shared);
        Some(fork)
    }

    fn join(&mut self, origin: ListOrigin, may_add: bool) -> Option<SharedTimes> {
        let list = self.index.by_origin.get(&origin).copied().or_else(|| may_add.then(|| self.add(origin)))?;
        self.index.uses[list as usize].series += 1;
        Some(SharedTimes { list, len: origin.after.map_or(0, |after| after.len) + 1 })
    }

    fn add(&mut self, origin: ListOrigin) -> u32 {
        let times = [origin.after.map_or(&[][..], |after| self.lists.times(after)), &[origin.time]].concat();
        self.lists.bytes += LIST_BYTES + time_bytes(times.len());
        let list = self.lists.lists.push(Arc::new(TimeList { column: origin.column, times }));
        assert_eq!(list as usize, self.index.uses.len(), "lists and their index are emptied together");
        self.index.uses.push(ListUse { origin, series: 0 });
        self.index.by_origin.insert(origin, list);
        list
    }

    /// Takes a series off its list. The last one frees the times.
    pub(crate) fn leave(&mut self, shared: SharedTimes) {
        let used = &mut self.index.uses[shared.list as usize];
        used.series -= 1;
        if used.series == 0 {
            self.index.by_origin.remove(&used.origin);
            self.lists.change(shared.list, |times| *times = Vec::new());
        }
    }
}
