//! Cache of the series that a writer has used. One that was evicted is sent by key once more.
//!
//! Never evicts a series that a frame or a caller holds. The encoder knows a series by its address, so the rows of a
//! second copy could overtake those of the first.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Clock, Rng};
use meridian_types::{Map, MapHasher, SeriesKey};
use parking_lot::Mutex;

use super::series::Series;

const SWEEP_EVERY: Duration = Duration::from_secs(30);
/// Sweeps that a series survives without a row. One that is written every minute stays.
const IDLE_SWEEPS_MAX: u8 = 3;

/// Series by measurement and key. When the cache is full, all are evicted that can be.
#[derive(Debug)]
pub(super) struct SeriesCache {
    hasher: MapHasher,
    measurements: BTreeMap<Arc<str>, Map<Arc<SeriesKey>, CacheEntry>>,
    count: usize,
    count_max: usize,
    /// Series that were held when the cache was last full. At least as many are added before it is full again.
    held: usize,
}

#[derive(Debug)]
struct CacheEntry {
    series: Arc<Series>,
    idle_sweeps: u8,
}

/// Sweeps a cache for as long as it is polled.
pub(super) async fn evict_idle_forever(cache: Arc<Mutex<SeriesCache>>, clock: Arc<dyn Clock>) -> Infallible {
    loop {
        clock.sleep(SWEEP_EVERY).await;
        cache.lock().sweep(IDLE_SWEEPS_MAX);
    }
}

impl SeriesCache {
    pub(super) fn new(rng: &Rng, count_max: usize) -> Self {
        let hasher = MapHasher::seeded(rng.child("series").u64());
        Self { hasher, measurements: BTreeMap::new(), count: 0, count_max, held: 0 }
    }

    /// Returns the cached series, or adds it.
    pub(super) fn meet(&mut self, measurement: &str, key: &SeriesKey) -> Arc<Series> {
        if let Some(entry) = self.measurements.get_mut(measurement).and_then(|entries| entries.get_mut(key)) {
            entry.idle_sweeps = 0;
            return Arc::clone(&entry.series);
        }
        if self.count >= self.count_max.max(2 * self.held) {
            self.sweep(0);
            self.held = self.count;
        }
        let name = self.measurements.get_key_value(measurement).map(|(name, _)| Arc::clone(name));
        let name = name.unwrap_or_else(|| measurement.into());
        let series = Arc::new(Series::new(Arc::clone(&name), key.clone()));
        let entries = self.measurements.entry(name).or_insert_with(|| Map::with_hasher(self.hasher));
        entries.insert(Arc::clone(series.key()), CacheEntry { series: Arc::clone(&series), idle_sweeps: 0 });
        self.count += 1;
        series
    }

    fn sweep(&mut self, idle_sweeps_max: u8) {
        for entries in self.measurements.values_mut() {
            entries.retain(|_, entry| {
                entry.idle_sweeps = entry.idle_sweeps.saturating_add(1);
                entry.idle_sweeps <= idle_sweeps_max || Arc::strong_count(&entry.series) > 1
            });
            entries.shrink_to(2 * entries.len());
        }
        self.measurements.retain(|_, entries| !entries.is_empty());
        self.count = self.measurements.values().map(Map::len).sum();
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::sim::SimHost;

    use super::*;
    use crate::{Writer, WriterSettings, connect};

    fn key(host: &str) -> SeriesKey {
        SeriesKey::from_tags(&mut [("host", host)]).expect("valid")
    }

    #[test]
    fn a_series_is_met_once_in_each_measurement() {
        let mut known = SeriesCache::new(&Rng::from_seed(7), 10);
        let first = known.meet("cpu", &key("a"));
        assert!(Arc::ptr_eq(&first, &known.meet("cpu", &key("a"))));
        for (measurement, host) in [("cpu", "b"), ("mem", "a")] {
            assert!(!Arc::ptr_eq(&first, &known.meet(measurement, &key(host))));
        }
        assert_eq!((first.measurement(), &**first.key()), ("cpu", &key("a")));
    }

    #[test]
    fn past_its_bound_only_held_series_stay() {
        let mut known = SeriesCache::new(&Rng::from_seed(7), 3);
        let held = known.meet("cpu", &key("a"));
        for host in ["b", "c", "d", "e", "f"] {
            known.meet("cpu", &key(host));
            assert!(known.count <= 3);
        }
        assert!(Arc::ptr_eq(&held, &known.meet("cpu", &key("a"))));
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_writer_frees_its_series() {
        let env = SimHost::new("client", &Rng::from_seed(1)).env();
        let mut writer = Writer::open(&env, connect(&env, "router:7171"), "db", WriterSettings::default());
        let series = Arc::downgrade(&writer.series("cpu", &key("a")));
        for _ in 0..5 {
            env.clock.sleep(Duration::from_secs(61)).await;
            assert_eq!(Arc::as_ptr(&writer.series("cpu", &key("a"))), series.as_ptr());
        }
        env.clock.sleep(Duration::from_secs(121)).await;
        assert_eq!(series.strong_count(), 0);
    }
}
