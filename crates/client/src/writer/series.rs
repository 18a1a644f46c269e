//! Series as their writer knows them. Once their shard has answered for the first time, they are sent by number.
//!
//! The number is only an assumption. The shard checks each one, so a wrong number is refused and never stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use meridian_frame::series_check;
use meridian_types::{SeriesKey, SeriesNumber, ShardId};

use crate::conflicts::hash_series;

/// A series of a measurement, with its number once the shard has reported it.
#[derive(Debug)]
pub struct Series {
    measurement: Arc<str>,
    key: Arc<SeriesKey>,
    check: u32,
    /// Result of [`hash_series`].
    hash: u64,
    /// Shard and number, in one half each. 0 until a shard has reported a number: shards are counted from 1.
    number: AtomicU64,
    /// Shard and number of the last row. Only the code that encodes rows reads and changes it.
    last: AtomicU64,
}

impl Series {
    /// Makes a series without a number.
    pub fn new(measurement: Arc<str>, key: SeriesKey) -> Self {
        let (check, hash) = (series_check(&key), hash_series(&measurement, key.tags()));
        let [number, last] = [0, 0].map(AtomicU64::new);
        Self { measurement, key: Arc::new(key), check, hash, number, last }
    }

    /// Returns the shard of the series, and its number there.
    pub fn number(&self) -> Option<(ShardId, SeriesNumber)> {
        number_of(self.number.load(Ordering::Relaxed))
    }

    /// Like [`Series::number`], but also returns true if the last row had the same.
    pub(super) fn number_again(&self) -> (Option<(ShardId, SeriesNumber)>, bool) {
        let both = self.number.load(Ordering::Relaxed);
        (number_of(both), both == self.last.load(Ordering::Relaxed))
    }

    /// Records the number by which a row is sent.
    pub(super) fn goes_by(&self, number: Option<(ShardId, SeriesNumber)>) {
        self.last.store(number.map_or(0, |(shard, number)| halves(shard, number)), Ordering::Relaxed);
    }

    /// Records the number that a shard has reported.
    pub fn learn(&self, shard: ShardId, number: SeriesNumber) {
        self.number.store(halves(shard, number), Ordering::Relaxed);
    }

    /// Forgets a wrong number, unless the series has got another one since.
    pub(super) fn forget(&self, shard: ShardId, number: SeriesNumber) {
        let wrong = |both| (both == halves(shard, number)).then_some(0);
        // Fails if there is another number, which then stays.
        self.number.fetch_update(Ordering::Relaxed, Ordering::Relaxed, wrong).unwrap_or_default();
    }

    pub(super) fn measurement(&self) -> &str {
        &self.measurement
    }

    pub(super) fn key(&self) -> &Arc<SeriesKey> {
        &self.key
    }

    /// Returns the [`series_check`] of the key.
    pub(super) fn check(&self) -> u32 {
        self.check
    }

    /// Returns the [`hash_series`] of the series.
    pub(super) fn hash(&self) -> u64 {
        self.hash
    }
}

fn number_of(both: u64) -> Option<(ShardId, SeriesNumber)> {
    (both != 0).then_some((ShardId((both >> 32) as u32), SeriesNumber(both as u32)))
}

fn halves(shard: ShardId, number: SeriesNumber) -> u64 {
    u64::from(shard.0) << 32 | u64::from(number.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(host: &str) -> SeriesKey {
        SeriesKey::from_tags(&mut [("host", host)]).expect("valid")
    }

    #[test]
    fn a_number_is_forgotten_unless_it_was_told_anew() {
        let series = Series::new("cpu".into(), key("a"));
        assert_eq!(series.number(), None);
        let (old, new) = ((ShardId(3), SeriesNumber(0)), (ShardId(3), SeriesNumber(9)));
        series.learn(old.0, old.1);
        assert_eq!(series.number(), Some(old));
        series.learn(new.0, new.1);
        series.forget(old.0, old.1);
        assert_eq!(series.number(), Some(new));
        series.forget(new.0, new.1);
        assert_eq!(series.number(), None);
    }
}
