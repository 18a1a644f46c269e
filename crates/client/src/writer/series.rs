//! Series as their writer knows them. Once their shard has answered for the first time, they are sent by number.
//!
//! The number is only an assumption. The shard checks each one, so a wrong number is refused and never stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use meridian_frame::series_check;
use meridian_types::{SeriesKey, SeriesNumber, ShardId};

use super::borders::EpochShards;
use crate::conflicts::hash_series;

/// A series of a measurement, with its number once the shard has reported it.
#[derive(Debug)]
pub struct Series {
    measurement: Arc<str>,
    key: Arc<SeriesKey>,
    check: u32,
    /// Result of [`hash_series`].
    hash: u64,
    /// Shard and number, in one half each, as the last two shards have reported them, the later one first. So rows on
    /// both sides of a border go by number. 0 stands for none: shards are counted from 1.
    numbers: [AtomicU64; 2],
    /// The [`naming`] of the last row, for even and for odd epochs. Only the code that encodes rows uses it.
    last: [AtomicU64; 2],
}

impl Series {
    /// Makes a series without a number.
    pub fn new(measurement: Arc<str>, key: SeriesKey) -> Self {
        let (check, hash) = (series_check(&key), hash_series(&measurement, key.tags()));
        Self { measurement, key: Arc::new(key), check, hash, numbers: Default::default(), last: Default::default() }
    }

    /// Returns the shard that has last reported a number for the series, and that number.
    pub fn number(&self) -> Option<(ShardId, SeriesNumber)> {
        number_of(self.numbers[0].load(Ordering::Relaxed))
    }

    /// Returns shard and number in an epoch, and true if the last row there is known to have had the same.
    pub(super) fn number_again(&self, epoch: &EpochShards) -> (Option<(ShardId, SeriesNumber)>, bool) {
        let mut known = self.numbers.iter().filter_map(|both| number_of(both.load(Ordering::Relaxed)));
        let number = known.find(|(shard, _)| epoch.ids.contains(shard));
        (number, naming(epoch, number) == self.last[epoch.position % 2].load(Ordering::Relaxed))
    }

    /// Records the number by which a row is sent.
    pub(super) fn goes_by(&self, epoch: &EpochShards, number: Option<(ShardId, SeriesNumber)>) {
        self.last[epoch.position % 2].store(naming(epoch, number), Ordering::Relaxed);
    }

    /// Records the number that a shard has reported.
    pub fn learn(&self, shard: ShardId, number: SeriesNumber) {
        let before = self.numbers[0].swap(halves(shard, number), Ordering::Relaxed);
        if number_of(before).is_some_and(|(other, _)| other != shard) {
            self.numbers[1].store(before, Ordering::Relaxed);
        }
    }

    /// Forgets a wrong number, unless the series has got another one since.
    pub(super) fn forget(&self, shard: ShardId, number: SeriesNumber) {
        for both in &self.numbers {
            // Fails if there is another number, which then stays.
            both.compare_exchange(halves(shard, number), 0, Ordering::Relaxed, Ordering::Relaxed).unwrap_or_default();
        }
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

/// Returns a value that differs for rows which go into different frames: shard and number, or else the epoch.
fn naming(epoch: &EpochShards, number: Option<(ShardId, SeriesNumber)>) -> u64 {
    number.map_or(epoch.position as u64, |(shard, number)| halves(shard, number))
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
