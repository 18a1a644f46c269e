//! The memory that all scans of a node share. A scan never waits for it and is never refused: the less is free, the
//! smaller its slices are. So scans cannot block each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Size of a shard's slice while memory is plentiful, at least.
const SLICE_BYTES: usize = 4 << 20;
/// The same for each series. Slices that are much shorter than a chunk would decode it many times.
const SERIES_BYTES: usize = 16 << 10;
/// A scan may always hold this fraction of the budget.
const FLOOR_DIVISOR: usize = 512;

/// The budget of a node.
#[derive(Debug)]
pub(crate) struct ScanMemory {
    bytes_max: usize,
    held: AtomicUsize,
}

/// The memory of one shard's slice. Dropping it returns the bytes.
#[derive(Debug)]
pub(crate) struct SliceMemory {
    all: Arc<ScanMemory>,
    /// Number of shards in the scan.
    shards: usize,
    bytes: usize,
    /// Limit on the next slice, for a reader that has been slow.
    bytes_max: usize,
}

impl ScanMemory {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { bytes_max: usize::try_from(bytes_max).unwrap_or(usize::MAX), held: AtomicUsize::new(0) }
    }

    /// Returns the bytes that all scans hold.
    pub(crate) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// True if a scan that holds so many bytes should free them while its reader is behind.
    pub(crate) fn wants_back(&self, bytes: usize) -> bool {
        bytes > self.floor() && self.held().saturating_sub(bytes) > self.bytes_max / 4
    }

    fn floor(&self) -> usize {
        self.bytes_max / FLOOR_DIVISOR
    }
}

impl SliceMemory {
    /// Begins without bytes, for one of the `shards` of a scan.
    pub(crate) fn new(all: &Arc<ScanMemory>, shards: usize) -> Self {
        Self { all: Arc::clone(all), shards: shards.max(1), bytes: 0, bytes_max: usize::MAX }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the size that a slice of a view with so many series may have now. A scan gets half of what the others
    /// leave, so that `n` large ones tend towards `1 / (n + 1)` of the budget each.
    pub(crate) fn allowance(&self, series: usize) -> usize {
        let others = self.all.held().saturating_sub(self.bytes * self.shards);
        let share = self.all.bytes_max.saturating_sub(others) / 2 / self.shards;
        let wanted = SLICE_BYTES.max(series.saturating_mul(SERIES_BYTES));
        share.min(self.bytes_max).max(self.all.floor() / self.shards).min(wanted)
    }

    /// Records the size of the slice.
    pub(crate) fn hold(&mut self, bytes: usize) {
        self.all.held.fetch_add(bytes, Ordering::Relaxed);
        self.all.held.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
    }

    /// Returns the bytes of a slice that was sent whole. The next one may be larger.
    pub(crate) fn renew(&mut self) {
        self.bytes_max = self.bytes_max.saturating_mul(2);
        self.hold(0);
    }

    /// Returns the bytes of a slice that was freed before it was sent. The next one is smaller.
    pub(crate) fn release(&mut self) {
        self.bytes_max = (self.bytes / 8).max(self.all.floor() / self.shards).max(1);
        self.hold(0);
    }
}

impl Drop for SliceMemory {
    fn drop(&mut self) {
        self.hold(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: usize = 256 << 20;

    #[test]
    fn many_scans_share_the_budget_evenly() {
        let all = Arc::new(ScanMemory::new(BUDGET as u64));
        let mut scans: Vec<_> = (0..128).map(|_| SliceMemory::new(&all, 1)).collect();
        for _ in 0..200 {
            scans.iter_mut().for_each(|scan| scan.hold(scan.allowance(2_000)));
            assert!(all.held() <= BUDGET + 128 * all.floor());
        }
        assert!(scans.iter().all(|scan| scan.bytes() < BUDGET / 32), "none keeps its head start");
        drop(scans);
        assert_eq!(all.held(), 0);
    }

    #[test]
    fn a_slow_reader_gives_way_only_to_others_and_recovers() {
        let all = Arc::new(ScanMemory::new(BUDGET as u64));
        let [mut slow, mut other] = [(); 2].map(|()| SliceMemory::new(&all, 1));
        slow.hold(SLICE_BYTES);
        assert!(!all.wants_back(slow.bytes()));
        other.hold(BUDGET / 2);
        assert!(all.wants_back(slow.bytes()) && !all.wants_back(other.bytes()));
        slow.release();
        assert_eq!(slow.allowance(1), SLICE_BYTES / 8);
        (0..3).for_each(|_| slow.renew());
        assert_eq!(slow.allowance(1), SLICE_BYTES);
    }
}
