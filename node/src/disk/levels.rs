//! Decides how short of space a node is, and how large its reserve should be. Pure. All sizes are multiples of the
//! log's segment, so that they shrink with it on a small volume. Reasons: docs/internals/design/log.md.

use std::time::Duration;

use meridian_env::Instant;
use meridian_raft::{DiskLevel, DiskRoom, LogSettings};

/// Segments in the reserve, besides the space for rows that are in no file yet. These are as small as the log's own.
const RESERVE: u64 = 4;
/// Available segments below which the disk is exhausted, below which it is full, and from which it has space again.
const EXHAUSTED: u64 = 2;
const FULL: u64 = 8;
const RECOVERED: u64 = 10;
/// Time for which there must be enough space before a node reports that.
const STEADY: Duration = Duration::from_secs(2);
/// A segment and the whole log take at most one part in so many of the volume.
const SEGMENT_SHARE: u64 = 64;
const LOG_SHARE: u64 = 16;
/// Smaller segments are multiples of this.
const SEGMENT_STEP_BYTES: u64 = 128 << 10;

/// Returns the sizes of a log on a volume of `total_bytes`.
pub(super) fn fit_log(log: &LogSettings, total_bytes: u64) -> LogSettings {
    let total_bytes = total_bytes.max(SEGMENT_SHARE * SEGMENT_STEP_BYTES);
    let segment_bytes = total_bytes / SEGMENT_SHARE / SEGMENT_STEP_BYTES * SEGMENT_STEP_BYTES;
    LogSettings {
        segment_bytes: log.segment_bytes.min(segment_bytes),
        bytes_max: log.bytes_max.min(total_bytes / LOG_SHARE),
        ..log.clone()
    }
}

/// One measurement, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SpaceSample {
    pub(super) free: u64,
    pub(super) reserve: u64,
    pub(super) log: u64,
    /// Estimated size of the files for the rows in memory.
    pub(super) unflushed: u64,
    /// True if the log or the reserve could not grow. A quota does not show in `free`.
    pub(super) is_refused: bool,
}

impl SpaceSample {
    /// Returns the bytes that would be free without the reserve and the log.
    fn beside_files(&self) -> u64 {
        self.free.saturating_add(self.reserve + self.log)
    }

    /// Returns the bytes that would be free without the reserve and after a flush.
    fn available(&self) -> u64 {
        self.free.saturating_add(self.reserve).saturating_sub(self.unflushed)
    }
}

/// Level of a disk over time.
#[derive(Debug)]
pub(super) struct SpaceGauge {
    first_segment_bytes: u64,
    segment_bytes: u64,
    log_bytes_max: u64,
    /// At most `Full`.
    level: DiskLevel,
    better_since: Option<Instant>,
}

impl SpaceGauge {
    pub(super) fn new(log: &LogSettings) -> Self {
        Self {
            first_segment_bytes: log.first_segment_bytes.min(log.segment_bytes),
            segment_bytes: log.segment_bytes,
            log_bytes_max: log.bytes_max,
            level: DiskLevel::Enough,
            better_since: None,
        }
    }

    /// Returns the level after this measurement. It gets worse at once, and better only by a margin and after a while.
    pub(super) fn observe(&mut self, sample: &SpaceSample, now: Instant) -> DiskLevel {
        let seen = match () {
            () if self.is_full(sample) => DiskLevel::Full,
            () if self.is_low(sample) => DiskLevel::Low,
            () => DiskLevel::Enough,
        };
        if seen >= self.level || now >= *self.better_since.get_or_insert(now) + STEADY {
            self.level = seen;
            self.better_since = None;
        }
        let is_exhausted = sample.is_refused || sample.available() < EXHAUSTED * self.segment_bytes;
        if is_exhausted { DiskLevel::Exhausted } else { self.level }
    }

    /// Returns the size that the reserve should have. It shrinks only if its space is needed.
    pub(super) fn reserve_bytes(&self, sample: &SpaceSample) -> u64 {
        // No segment is larger than the log, and the next one is at most twice as large.
        let segment_bytes = sample.log.clamp(self.first_segment_bytes, self.segment_bytes);
        let least = RESERVE * segment_bytes;
        let needed = least + sample.unflushed / segment_bytes * segment_bytes;
        match () {
            () if self.is_full(sample) => 0,
            () if sample.free < least => needed,
            () => needed.max(sample.reserve),
        }
    }

    /// Returns the bytes that a merge may write. It gives them back at its end, so they must neither make the disk full
    /// nor span the margin of the low level.
    pub(super) fn merge_room(&self, sample: &SpaceSample) -> u64 {
        let above_low = sample.beside_files().saturating_sub(self.low_bytes());
        let above_full = sample.available().saturating_sub(FULL * self.segment_bytes);
        (above_low.max(self.log_bytes_max) / 2).min(above_full / 2)
    }

    /// Returns the room for what leaders send. Entries take space in the log and in files. A snapshot replaces the
    /// replica's files and rows, so it may use the space that is kept for a flush.
    pub(super) fn replication_room(&self, sample: &SpaceSample) -> DiskRoom {
        let free = sample.free.saturating_add(sample.reserve);
        DiskRoom {
            entry_bytes: sample.available().saturating_sub(EXHAUSTED * self.segment_bytes) / 2,
            snapshot_bytes: free - self.segment_bytes.min(free / 2),
        }
    }

    /// Returns the bytes of writes that may be admitted before the next measurement. They take space in the log and in
    /// files, and other leaders admit as much.
    pub(super) fn write_room(&self, sample: &SpaceSample) -> u64 {
        (sample.available().saturating_sub(FULL * self.segment_bytes) / 8).max(self.segment_bytes / 4)
    }

    /// Returns the bytes that files may grow by. They leave the margin that a full disk needs to take writes again.
    pub(super) fn usable_bytes(&self, sample: &SpaceSample) -> u64 {
        sample.available().saturating_sub(RECOVERED * self.segment_bytes)
    }

    fn is_full(&self, sample: &SpaceSample) -> bool {
        let segments = if self.level == DiskLevel::Full { RECOVERED } else { FULL };
        sample.is_refused || sample.available() < segments * self.segment_bytes
    }

    /// True if a log at its budget and the flush of all of it would nearly fill the disk. The present size of the log
    /// does not count, or trimming it would end the state that asks for that.
    fn is_low(&self, sample: &SpaceSample) -> bool {
        let margin = if self.level == DiskLevel::Enough { 0 } else { self.log_bytes_max / 2 + self.segment_bytes };
        sample.beside_files() < self.low_bytes().saturating_add(margin)
    }

    fn low_bytes(&self) -> u64 {
        self.log_bytes_max.saturating_mul(2).saturating_add(RECOVERED * self.segment_bytes)
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;
    use meridian_raft::DiskLevel::{Enough, Exhausted, Full, Low};

    use super::*;

    fn gauge() -> SpaceGauge {
        SpaceGauge::new(&LogSettings { segment_bytes: 10, bytes_max: 100, ..LogSettings::default() })
    }

    /// Returns the levels for these free bytes and sizes of the log, a second apart.
    fn levels<const N: usize>(samples: [(u64, u64); N]) -> [DiskLevel; N] {
        let mut now = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now();
        let mut gauge = gauge();
        samples.map(|(free, log)| {
            now += Duration::from_secs(1);
            gauge.observe(&SpaceSample { free, log, ..SpaceSample::default() }, now)
        })
    }

    #[test]
    fn levels_get_worse_at_once_and_better_slowly() {
        assert_eq!(levels([300, 299, 79, 19].map(|free| (free, 0))), [Enough, Low, Full, Exhausted]);
        assert_eq!(levels([79, 99, 99, 99, 500, 79, 500, 500].map(|free| (free, 0))), [Full; 8]);
        assert_eq!(levels([79, 500, 500, 500].map(|free| (free, 0))), [Full, Full, Full, Enough]);
    }

    #[test]
    fn a_trimmed_log_brings_no_leaders_back() {
        assert_eq!(levels([(150, 140), (280, 10), (330, 10), (330, 10), (330, 10)]), [Low; 5]);
    }

    #[test]
    fn the_end_of_a_merge_changes_no_level() {
        for free in 0..1_000 {
            let during = free - gauge().merge_room(&SpaceSample { free, ..SpaceSample::default() });
            let levels = levels([during, free, free, free].map(|free| (free, 0)));
            assert_eq!(levels[0], levels[3], "{free}");
        }
    }

    #[test]
    fn the_reserve_covers_a_flush_and_is_released_on_a_full_disk() {
        for (free, reserve, unflushed, wanted) in
            [(500, 0, 0, 40), (500, 40, 75, 110), (500, 110, 0, 110), (30, 110, 0, 40), (0, 110, 75, 0)]
        {
            let sample = SpaceSample { free, reserve, unflushed, ..SpaceSample::default() };
            assert_eq!(gauge().reserve_bytes(&sample), wanted, "{sample:?}");
        }
    }

    #[test]
    fn the_reserve_grows_with_the_log() {
        let reserve_mib = |log_mib: u64| {
            let sample = SpaceSample { free: 100 << 30, log: log_mib << 20, ..SpaceSample::default() };
            SpaceGauge::new(&LogSettings::default()).reserve_bytes(&sample) >> 20
        };
        assert_eq!([0, 2, 6, 30, 1_000].map(reserve_mib), [8, 8, 24, 120, 128]);
    }

    #[test]
    fn the_log_shrinks_only_on_small_volumes() {
        for (total, segment, budget) in [(16 << 30, 32 << 20, 1 << 30), (64 << 20, 1 << 20, 4 << 20)] {
            let log = fit_log(&LogSettings::default(), total);
            assert_eq!((log.segment_bytes, log.bytes_max), (segment, budget));
        }
    }
}
