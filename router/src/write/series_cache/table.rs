//! An append-only hash table of fixed capacity, with linear probing. Any number of threads read it without a lock while
//! one adds to it. To grow or shrink, it is replaced by a copy.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

use super::CachedSeries;
use crate::write::head::Head;

/// Bits of a bucket that hold a position.
const POSITION_BITS: u32 = 26;
/// Most series in a table.
pub(super) const SERIES_MAX: usize = (1 << POSITION_BITS) - 1;
const EMPTY: u32 = u32::MAX;

/// Series of one database by their heads.
#[derive(Default, Debug)]
pub(crate) struct SeriesTable {
    /// The lowest bits of a hash, above a position in `in_order`. At least half of the buckets are empty.
    buckets: Box<[AtomicU32]>,
    /// Series in the order in which they first came. Clients mostly repeat that order, so the next one is found without
    /// a lookup.
    in_order: Box<[OnceLock<CachedSeries>]>,
    len: AtomicUsize,
}

impl SeriesTable {
    /// Makes a table of distinct series, which must fit.
    pub(super) fn of<'a>(capacity: usize, series: impl Iterator<Item = &'a CachedSeries>) -> Self {
        // Filling the two in passes of their own lets the cache misses of the buckets overlap.
        let mut in_order = Vec::with_capacity(capacity);
        in_order.extend(series.cloned().map(OnceLock::from));
        let len = AtomicUsize::new(in_order.len());
        in_order.resize(capacity, OnceLock::new());
        let buckets = (0..2 * capacity).map(|_| AtomicU32::new(EMPTY)).collect();
        let table = Self { buckets, in_order: in_order.into(), len };
        table.iter().zip(0..).for_each(|(series, position)| table.link(series, position));
        table
    }

    pub(super) fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    /// Returns the number of series that can still be added.
    pub(super) fn room(&self) -> usize {
        self.in_order.len() - self.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &CachedSeries> {
        self.in_order[..self.len()].iter().filter_map(OnceLock::get)
    }

    pub(crate) fn get(&self, position: u32) -> Option<&CachedSeries> {
        self.in_order.get(position as usize)?.get()
    }

    /// Returns the position of the series whose head has this hash and fulfils `is_it`.
    pub(super) fn position(&self, hash: u32, is_it: impl Fn(Head<'_>) -> bool) -> Option<u32> {
        let used = self.probe(hash).map(|bucket| bucket.load(Ordering::Acquire)).take_while(|bucket| *bucket != EMPTY);
        // If the bits of the hash differ, the position is beyond the table.
        let mut positions = used.map(|bucket| bucket ^ hash << POSITION_BITS);
        positions.find(|position| self.get(*position).is_some_and(|series| series.hash == hash && is_it(series.head())))
    }

    /// Adds a series unless its head is there already or the table is full. Returns true if it was added.
    pub(super) fn insert(&self, series: CachedSeries) -> bool {
        if self.room() == 0 || self.position(series.hash, |head| head.is(&series.head().text())).is_some() {
            return false;
        }
        let position = self.len();
        self.link(self.in_order[position].get_or_init(|| series), position as u32);
        self.len.store(position + 1, Ordering::Release);
        true
    }

    fn link(&self, series: &CachedSeries, position: u32) {
        series.next.store(position + 1, Ordering::Relaxed);
        let free = self.probe(series.hash).find(|bucket| bucket.load(Ordering::Relaxed) == EMPTY);
        free.expect("half of the buckets are empty").store(series.hash << POSITION_BITS | position, Ordering::Release);
    }

    fn probe(&self, hash: u32) -> impl Iterator<Item = &AtomicU32> {
        let first = (u64::from(hash) * self.buckets.len() as u64) >> 32;
        self.buckets[first as usize..].iter().chain(&self.buckets)
    }
}
