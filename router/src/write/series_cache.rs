//! Cache of the series that clients write, by the bytes that name them in a request. Tags are parsed, sorted,
//! checked and hashed once for each series. As soon as its shard has answered with the number of a series, the series
//! is sent by that number.
//!
//! Nothing depends on a hit. A series that was evicted is parsed again, and the shard checks each number, so that a
//! stale one is refused and never stored. The cache is bounded in bytes, and evicts series that are idle.

mod reader; // the series of one body
mod series; // one cached series
mod table; // the series of one database

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use meridian_client::Database;
use meridian_env::{Class, Env, Rng, run};
use meridian_types::{MapHasher, MemoryBudget};
use parking_lot::{Mutex, RwLock};

use super::head::HeadPacker;
use super::schemas::Schemas;
use crate::lookup::DatabaseKey;
use series::OVERHEAD_BYTES;
use table::SERIES_MAX;

pub(crate) use series::CachedSeries;
pub(crate) use table::SeriesTable;

/// The cache takes at most one part in so many of the router's memory.
const MEMORY_SHARE: usize = 8;
/// Heads stay plain up to this size of the cache. Further ones are packed.
const PLAIN_BYTES_MAX: usize = if cfg!(test) { 2 << 10 } else { 16 << 20 };
const SWEEP_EVERY: Duration = Duration::from_secs(15);
/// Sweeps that a series survives without a line: an hour, or over a minute while the cache is nearly full.
const IDLE_SWEEPS_MAX: u8 = 241;
const CROWDED_SWEEPS_MAX: u8 = 5;
/// A sweep copies a table if one part in so many is idle, or if less than that is free.
const COPY_SHARE: usize = 8;

/// Cache of parsed series. While it is full, it takes no new ones.
#[derive(Debug)]
pub(crate) struct SeriesCache {
    hasher: MapHasher,
    bytes_max: usize,
    bytes: AtomicUsize,
    tables: RwLock<BTreeMap<DatabaseKey, Arc<SeriesTable>>>,
    /// Held to add to a table, or to replace it. Readers never wait for it.
    writing: Mutex<()>,
    /// Packers that no reader uses. There is one for each body with new series that is parsed at the same time.
    packers: Mutex<Vec<HeadPacker>>,
    /// Counts the series that requests have and the cache does not.
    budget: MemoryBudget,
    pub(crate) schemas: Schemas,
}

impl SeriesCache {
    /// Returns an empty cache for a router that may use so much memory. Its hash function is seeded from `rng`, because
    /// clients choose the keys.
    pub(crate) fn for_memory(rng: &Rng, limit_bytes: usize, budget: MemoryBudget) -> Self {
        Self {
            hasher: MapHasher::seeded(rng.child("series").u64()),
            bytes_max: (limit_bytes / MEMORY_SHARE).min(SERIES_MAX / 2 * OVERHEAD_BYTES),
            bytes: AtomicUsize::new(0),
            tables: RwLock::default(),
            writing: Mutex::default(),
            packers: Mutex::default(),
            budget,
            schemas: Schemas::default(),
        }
    }

    /// Returns the series of a database.
    pub(crate) fn table(&self, database: &Database) -> Arc<SeriesTable> {
        self.tables.read().get(&DatabaseKey::of(database)).cloned().unwrap_or_default()
    }

    /// Sweeps for as long as it is polled.
    pub(crate) async fn evict_idle_forever(self: &Arc<Self>, env: &Env) -> Infallible {
        loop {
            env.clock.sleep(SWEEP_EVERY).await;
            let cache = Arc::clone(self);
            run(&*env.work, Class::Control, move || cache.sweep()).await;
        }
    }

    /// Lends a packer, if new heads are to be packed.
    fn take_packer(&self) -> Option<HeadPacker> {
        let is_large = self.bytes.load(Ordering::Relaxed) > PLAIN_BYTES_MAX;
        is_large.then(|| self.packers.lock().pop().unwrap_or_else(|| HeadPacker::new(self.hasher)))
    }

    fn add(&self, database: &Database, mut new: Vec<CachedSeries>) {
        let _writing = self.writing.lock();
        let mut bytes = self.bytes.load(Ordering::Relaxed);
        let count = new.len().min((self.bytes_max - bytes) / OVERHEAD_BYTES);
        let mut table = self.table(database);
        if table.room() < count {
            table = Arc::new(SeriesTable::of(2 * (table.len() + count), table.iter()));
            let _freed_after_unlock = self.tables.write().insert(DatabaseKey::of(database), Arc::clone(&table));
        }
        for series in new.drain(..count) {
            let grown = bytes + series.bytes();
            if grown <= self.bytes_max && table.insert(series) {
                bytes = grown;
            }
        }
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    fn sweep(&self) {
        let tables = self.tables.read().clone();
        let is_crowded = (self.bytes_max - self.bytes.load(Ordering::Relaxed)) * COPY_SHARE < self.bytes_max;
        for (database, table) in tables {
            if let Some(swept) = SweptTable::of(&table, if is_crowded { CROWDED_SWEEPS_MAX } else { IDLE_SWEEPS_MAX }) {
                self.replace(database, &table, &swept);
            }
        }
    }

    /// Puts a copy in the place of a table, with the series that were added meanwhile.
    fn replace(&self, database: DatabaseKey, old: &Arc<SeriesTable>, swept: &SweptTable) {
        let _writing = self.writing.lock();
        if !self.tables.read().get(&database).is_some_and(|table| Arc::ptr_eq(table, old)) {
            return;
        }
        let mut evicted_bytes = swept.evicted_bytes;
        for series in (swept.seen as u32..).map_while(|position| old.get(position)) {
            if !swept.active.insert(series.clone()) {
                evicted_bytes += series.bytes();
            }
        }
        self.bytes.fetch_sub(evicted_bytes, Ordering::Relaxed);
        match swept.active.len() {
            0 => self.tables.write().remove(&database),
            _ => self.tables.write().insert(database, Arc::clone(&swept.active)),
        };
    }
}

/// A copy of a table without its idle series, which is made without a lock.
struct SweptTable {
    active: Arc<SeriesTable>,
    /// Number of series of the old table that were looked at.
    seen: usize,
    evicted_bytes: usize,
}

impl SweptTable {
    /// Ages all series. Also copies a table that is nearly full, so that writes seldom have to.
    fn of(table: &SeriesTable, idle_sweeps_max: u8) -> Option<Self> {
        let (active, idle): (Vec<_>, Vec<_>) = table.iter().partition(|series| series.age() <= idle_sweeps_max);
        let seen = active.len() + idle.len();
        (idle.len() * COPY_SHARE >= seen || table.room() * COPY_SHARE < seen).then(|| Self {
            active: Arc::new(SeriesTable::of(2 * active.len(), active.into_iter())),
            seen,
            evicted_bytes: idle.iter().map(|series| series.bytes()).sum(),
        })
    }
}

#[cfg(test)]
mod tests {
    use meridian_dialect::line_protocol::{self, HeadCache};
    use meridian_proto::v1;
    use meridian_types::{SeriesNumber, ShardId};

    use super::*;

    fn cache() -> SeriesCache {
        SeriesCache::for_memory(&Rng::from_seed(7), 4 << 30, MemoryBudget::new(1 << 30))
    }

    fn database(id: u32) -> Database {
        Database::try_from(v1::Database { id, name: "d".into(), ..v1::Database::default() }).expect("valid")
    }

    fn find(cache: &SeriesCache, database: &Database, heads: &[&str]) -> Vec<CachedSeries> {
        let table = cache.table(database);
        let mut reader = cache.reader(database, &table);
        let find = |head: &&str| {
            let series = reader.known(head).unwrap_or_else(|| {
                let line_protocol::Series { measurement, key } = line_protocol::series(head).expect("a valid head");
                reader.learn(head, &measurement, key)
            });
            series.into_owned()
        };
        let found = heads.iter().map(find).collect();
        reader.finish();
        found
    }

    #[test]
    fn a_series_is_parsed_once_in_each_database() {
        let cache = cache();
        let (one, two) = (database(1), database(2));
        let first = find(&cache, &one, &["cpu,host=a", "cpu,host=b", "cpu,host=a"]);
        assert!(first[0].is_clone_of(&first[2]) && first[0].id != first[1].id);
        let again = find(&cache, &one, &["cpu,host=b", "mem,host=b"]);
        assert!(again[0].is_clone_of(&first[1]));
        assert_eq!((again[1].measurement(), again[1].key().tag("host")), ("mem", "b"));
        assert!(!find(&cache, &two, &["cpu,host=a"])[0].is_clone_of(&first[0]));
    }

    #[test]
    fn in_any_order_each_head_finds_its_own_series() {
        // The heads of the first body stay plain, and the others are packed.
        let cache = cache();
        let (database, rng) = (database(1), Rng::from_seed(11));
        let heads: Vec<String> = (0..50).map(|n| format!("cpu,host=h{n}")).collect();
        let mut ids: BTreeMap<&str, u64> = BTreeMap::new();
        for body in 0..100 {
            let any = |_| rng.below(heads.len() as u64) as usize;
            // Every other one repeats an order, as most senders do.
            let order: Vec<usize> = if body % 2 == 0 { (0..40).map(any).collect() } else { (0..heads.len()).collect() };
            let order: Vec<&str> = order.into_iter().map(|n| heads[n].as_str()).collect();
            for (head, one) in order.iter().zip(find(&cache, &database, &order)) {
                assert_eq!(one.head().text(), head.as_bytes());
                assert_eq!(*ids.entry(head).or_insert(one.id), one.id, "{head}");
            }
        }
    }

    #[test]
    fn a_number_is_good_in_its_shard_until_it_is_forgotten() {
        let cache = cache();
        let series = find(&cache, &database(1), &["cpu,host=a"]).remove(0);
        assert_eq!(series.number_in(ShardId(3)), None);
        series.learn(ShardId(3), SeriesNumber(0));
        assert_eq!((series.number_in(ShardId(3)), series.number_in(ShardId(4))), (Some(SeriesNumber(0)), None));
        series.forget(ShardId(3));
        assert_eq!(series.number_in(ShardId(3)), None);
    }

    fn generation(cache: &SeriesCache, number: usize) -> Vec<CachedSeries> {
        let heads: Vec<String> = (0..100).map(|pod| format!("cpu,pod={number}-{pod}")).collect();
        find(cache, &database(1), &heads.iter().map(String::as_str).collect::<Vec<_>>())
    }

    #[test]
    fn memory_follows_the_active_series() {
        let cache = cache();
        for number in 0..10 {
            let first = generation(&cache, number).remove(0);
            for _ in 0..2 {
                (0..IDLE_SWEEPS_MAX).for_each(|_| cache.sweep());
                assert!(generation(&cache, number)[0].is_clone_of(&first));
            }
            assert_eq!(cache.table(&database(1)).len(), 100);
        }
        (0..=IDLE_SWEEPS_MAX).for_each(|_| cache.sweep());
        assert_eq!((cache.tables.read().len(), cache.bytes.into_inner()), (0, 0));
    }

    #[test]
    fn a_full_cache_takes_series_again_once_others_are_idle() {
        let cache =
            SeriesCache::for_memory(&Rng::from_seed(7), 20 * OVERHEAD_BYTES * MEMORY_SHARE, MemoryBudget::new(1 << 30));
        let is_cached = |number| generation(&cache, number)[0].is_clone_of(&generation(&cache, number)[0]);
        assert_eq!([0, 1].map(is_cached), [true, false]);
        assert!(cache.table(&database(1)).len() < 20);
        (0..=CROWDED_SWEEPS_MAX).for_each(|_| cache.sweep());
        assert_eq!([1, 0].map(is_cached), [true, false]);
    }

    #[test]
    fn an_open_reader_holds_up_neither_new_series_nor_eviction() {
        let cache = cache();
        let database = database(1);
        let first = generation(&cache, 0).remove(0);
        let table = cache.table(&database);
        let mut reader = cache.reader(&database, &table);
        (1..5).for_each(|number| drop(generation(&cache, number)));
        (0..=IDLE_SWEEPS_MAX).for_each(|_| cache.sweep());
        assert!(reader.known("cpu,pod=0-0").expect("its table lives on").is_clone_of(&first));
    }

    #[test]
    fn threads_that_add_and_sweep_together_keep_the_count_of_bytes() {
        let cache = &cache();
        std::thread::scope(|threads| {
            for _ in 0..4 {
                threads.spawn(move || {
                    for number in 0..100 {
                        assert_eq!(generation(cache, number)[7].key().tag("pod"), format!("{number}-7"));
                        cache.sweep();
                    }
                });
            }
        });
        let bytes: usize = cache.table(&database(1)).iter().map(|series| series.bytes()).sum();
        assert_eq!(bytes, cache.bytes.load(Ordering::Relaxed));
    }
}
