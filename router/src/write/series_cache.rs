//! Cache of the series that clients write, by the text that names them in line protocol. Tags are parsed, sorted,
//! checked and hashed once for each series. As soon as its shard has answered with the number of a series, the series
//! is sent by that number.
//!
//! Nothing depends on a hit. A series that was evicted is parsed again, and the shard checks each number, so that a
//! stale one is refused and never stored. The cache is bounded in bytes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use hashbrown::HashTable;
use meridian_client::{Database, Map as Cluster};
use meridian_dialect::line_protocol::{self, HeadCache};
use meridian_env::Rng;
use meridian_frame::cpu::{CACHE_LINE_BYTES, prefetch};
use meridian_frame::series_check;
use meridian_types::{DatabaseId, MapHasher, SeriesKey, SeriesNumber, ShardId, Slot, Timestamp, slot_of};
use parking_lot::{RwLock, RwLockReadGuard};
use smol_str::SmolStr;

use super::head::{Head, HeadPacker};
use super::schemas::{Schema, Schemas};
use crate::databases::DatabaseKey;

/// Memory of the whole cache.
const BYTES_MAX: usize = 512 << 20;
/// Heads stay plain in one part in so many of that memory. Further ones are packed.
const PLAIN_SHARE: usize = 32;
/// Memory of one series besides its text: the entry, its reference counts, and its places in a vector and in a table
/// that is half full.
const OVERHEAD_BYTES: usize = 130;
/// Wrong guesses of the next series after which the lines of a body count as unordered, and no more guesses are made.
const WRONG_GUESSES_MAX: u32 = 16;

/// One series of one database, by one of the texts that name it.
#[derive(Debug)]
pub(crate) struct CachedSeries {
    /// Hash of measurement and key. It is the same for all texts that name the series, such as with tags in any order.
    pub(crate) id: u64,
    pub(crate) measurement: Arc<SmolStr>,
    slot: Slot,
    /// [`series_check`] of the series key.
    pub(crate) check: u32,
    head: Head,
    /// [`head_hash`] of the head, so that a growing table need not read all heads.
    hash: u32,
    /// Shard in the upper half, number of the series in that shard in the lower half. 0 until a shard has answered;
    /// shards are counted from 1.
    number: AtomicU64,
    /// Version of the map in the upper half, owning shard by the database's only epoch in the lower half. 0 if unknown.
    owner: AtomicU64,
    /// Version of the map in the upper half, schema of the measurement by that map in the lower half. 0 if unknown.
    schema: AtomicU64,
    /// Position in its index of the series whose line last followed a line of this one.
    next: AtomicU32,
}

impl CachedSeries {
    /// Parses the series key from the text again.
    pub(crate) fn key(&self) -> SeriesKey {
        line_protocol::series(&self.head.text()).expect("only valid heads are cached").key
    }

    /// True if both are the same series of a database, by whatever text.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.head.is(&other.head.text()) || self.measurement == other.measurement && self.key() == other.key()
    }

    /// Returns the schema of the series' measurement, if the map has one.
    pub(crate) fn schema(&self, map: &Cluster, database: DatabaseId, schemas: &Schemas) -> Option<Schema> {
        let (version, known) = (map.version as u32, self.schema.load(Ordering::Relaxed));
        if known >> 32 == u64::from(version) && known != 0 {
            return Schema::new(known as u32);
        }
        let schema = schemas.number(map.fields(database, &self.measurement)?)?;
        self.schema.store(u64::from(version) << 32 | u64::from(schema.get()), Ordering::Relaxed);
        Some(schema)
    }

    /// Returns the shard that owns this series at `time`, if the cluster is formed.
    pub(crate) fn owner(&self, map: &Cluster, database: &Database, time: Timestamp) -> Option<ShardId> {
        let [epoch] = &database.epochs[..] else { return database.owner(self.slot, time) };
        let (version, known) = (map.version as u32, self.owner.load(Ordering::Relaxed));
        if known >> 32 == u64::from(version) && known != 0 && epoch.range.contains(time) {
            return Some(ShardId(known as u32));
        }
        let owner = database.owner(self.slot, time)?;
        self.owner.store(u64::from(version) << 32 | u64::from(owner.0), Ordering::Relaxed);
        Some(owner)
    }

    /// Returns the number of this series in a shard, if the shard has told it.
    pub(crate) fn number_in(&self, shard: ShardId) -> Option<SeriesNumber> {
        let both = self.number.load(Ordering::Relaxed);
        (both >> 32 == u64::from(shard.0)).then_some(SeriesNumber(both as u32))
    }

    /// Stores the number that a shard has given to this series.
    pub(crate) fn learn(&self, shard: ShardId, number: SeriesNumber) {
        self.number.store(u64::from(shard.0) << 32 | u64::from(number.0), Ordering::Relaxed);
    }

    /// Drops the number, which the shard has refused.
    pub(crate) fn forget(&self) {
        self.number.store(0, Ordering::Relaxed);
    }

    fn bytes(&self) -> usize {
        self.head.bytes().len() + OVERHEAD_BYTES
    }
}

/// Returns the hash by which a head is found.
fn head_hash(hasher: MapHasher, head: &str) -> u32 {
    hasher.hash_one(head) as u32 // the lower half
}

/// Series of one database by their heads.
#[derive(Default, Debug)]
struct CacheIndex {
    /// The hash of each head, and its position in `in_order`.
    positions: HashTable<(u32, u32)>,
    /// Series in the order in which they first came. Clients mostly repeat that order, so the next one is found without
    /// a lookup.
    in_order: Vec<Arc<CachedSeries>>,
}

impl CacheIndex {
    /// Returns the position of the series whose head has this hash and fulfils `is_it`.
    fn position(&self, hash: u32, is_it: impl Fn(&Head) -> bool) -> Option<u32> {
        let is_it = |(of, position): &(u32, u32)| *of == hash && is_it(&self.in_order[*position as usize].head);
        self.positions.find(widened(hash), is_it).map(|(_, position)| *position)
    }

    fn get(&self, head: &str, hash: u32) -> Option<&Arc<CachedSeries>> {
        self.in_order.get(self.position(hash, |one| one.is(head))? as usize)
    }

    /// Starts to load the series that came after the one at `position`: first their entries, then their heads.
    fn prefetch_after(&self, position: usize) {
        if let Some(series) = self.in_order.get(position + 4) {
            prefetch(&raw const series.head);
            prefetch(&raw const series.next);
        }
        if let Some(series) = self.in_order.get(position + 2) {
            series.head.bytes().chunks(CACHE_LINE_BYTES).for_each(|line| prefetch(line.as_ptr()));
        }
    }

    /// Adds a series unless its head is there already. Returns true if it was added.
    fn insert(&mut self, series: Arc<CachedSeries>) -> bool {
        let position = self.in_order.len() as u32; // far fewer fit in BYTES_MAX
        if self.position(series.hash, |one| one.is(&series.head.text())).is_some() {
            return false;
        }
        self.positions.insert_unique(widened(series.hash), (series.hash, position), |(hash, _)| widened(*hash));
        series.next.store(position + 1, Ordering::Relaxed);
        self.in_order.push(series);
        true
    }
}

/// Returns a hash in both halves of 64 bits, because tables look at both ends.
fn widened(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

/// Guesses the series of the next line of a body from the series of the last one.
#[derive(Default, Debug)]
struct NextSeriesGuess {
    last: Option<u32>,
    wrong: u32,
}

impl NextSeriesGuess {
    /// Returns the series of `head`: the one that followed the last series before, if that guess is right, or else by
    /// lookup.
    fn find<'k>(&mut self, index: &'k CacheIndex, head: &str, hasher: MapHasher) -> Option<&'k Arc<CachedSeries>> {
        let guesses = self.wrong < WRONG_GUESSES_MAX;
        let last = self.last.filter(|_| guesses).and_then(|last| index.in_order.get(last as usize));
        let guess = last.map(|last| last.next.load(Ordering::Relaxed));
        if let Some(position) = guess
            && let Some(series) = index.in_order.get(position as usize)
            && series.head.is(head)
        {
            self.last = Some(position);
            index.prefetch_after(position as usize);
            return Some(series);
        }
        let position = index.position(head_hash(hasher, head), |one| one.is(head))?;
        if let Some(last) = last {
            last.next.store(position, Ordering::Relaxed);
            self.wrong += 1;
        }
        self.last = Some(position);
        index.in_order.get(position as usize)
    }
}

/// Cache of parsed series, bounded in bytes. Holds two generations: series used since the last rotation, and the ones
/// before. A rotation drops the older generation.
#[derive(Debug)]
pub(crate) struct SeriesCache {
    hasher: MapHasher,
    bytes_max: usize,
    generations: RwLock<Generations>,
    packer: HeadPacker,
    pub(crate) schemas: Schemas,
}

#[derive(Debug, Default)]
struct Generations {
    young: BTreeMap<DatabaseKey, CacheIndex>,
    young_bytes: usize,
    old: BTreeMap<DatabaseKey, CacheIndex>,
}

impl SeriesCache {
    /// Returns an empty cache. Its hash function is seeded from `rng`, because clients choose the keys.
    pub(crate) fn new(rng: &Rng) -> Self {
        Self::bounded(rng, BYTES_MAX)
    }

    fn bounded(rng: &Rng, bytes_max: usize) -> Self {
        let hasher = MapHasher::seeded(rng.child("series").u64());
        let (generations, schemas) = Default::default();
        Self { hasher, bytes_max, generations, packer: HeadPacker::new(hasher), schemas }
    }

    /// Locks the cache for reading.
    pub(crate) fn read(&self) -> CacheGuard<'_> {
        CacheGuard { cache: self, generations: self.generations.read() }
    }

    /// Adds series that a [`CacheReader`] found or parsed.
    pub(crate) fn add(&self, database: &Database, new: Vec<Arc<CachedSeries>>) {
        if new.is_empty() {
            return;
        }
        let mut generations = self.generations.write();
        let Generations { young, young_bytes, old } = &mut *generations;
        let index = young.entry(DatabaseKey::of(database)).or_default();
        for series in new {
            let bytes = series.bytes();
            if index.insert(series) {
                *young_bytes += bytes;
            }
        }
        if *young_bytes > self.bytes_max / 2 {
            *old = std::mem::take(young);
            *young_bytes = 0;
        }
    }
}

/// The cache, locked for reading.
#[derive(Debug)]
pub(crate) struct CacheGuard<'a> {
    cache: &'a SeriesCache,
    generations: RwLockReadGuard<'a, Generations>,
}

impl CacheGuard<'_> {
    /// Returns a reader for the lines of one body.
    pub(crate) fn reader<'a>(&'a self, database: &'a Database) -> CacheReader<'a> {
        let Generations { young, young_bytes, old } = &*self.generations;
        CacheReader {
            cache: self.cache,
            database,
            young: young.get(&DatabaseKey::of(database)),
            old: old.get(&DatabaseKey::of(database)),
            packs: *young_bytes > self.cache.bytes_max / PLAIN_SHARE || !old.is_empty(),
            guess: NextSeriesGuess::default(),
            new: CacheIndex::default(),
            measurement: None,
        }
    }
}

/// Finds the series of the lines of one body, and collects those that the younger generation lacks.
#[derive(Debug)]
pub(crate) struct CacheReader<'a> {
    cache: &'a SeriesCache,
    database: &'a Database,
    young: Option<&'a CacheIndex>,
    old: Option<&'a CacheIndex>,
    /// True if the heads of new series are packed.
    packs: bool,
    guess: NextSeriesGuess,
    new: CacheIndex,
    /// Measurement of the last new series. The next one mostly has the same, and shares its text.
    measurement: Option<Arc<SmolStr>>,
}

impl CacheReader<'_> {
    /// Returns the series to be added with [`SeriesCache::add`].
    pub(crate) fn into_new(self) -> Vec<Arc<CachedSeries>> {
        self.new.in_order
    }
}

impl<'a> HeadCache for CacheReader<'a> {
    /// Series from the cache are borrowed. Threads that clone them would all write to the same reference count, and
    /// wait for each other at every line.
    type Series = Cow<'a, Arc<CachedSeries>>;

    fn known(&mut self, head: &str) -> Option<Self::Series> {
        if let Some(series) = self.young.and_then(|young| self.guess.find(young, head, self.cache.hasher)) {
            return Some(Cow::Borrowed(series));
        }
        let hash = head_hash(self.cache.hasher, head);
        if let Some(series) = self.new.get(head, hash) {
            return Some(Cow::Owned(Arc::clone(series)));
        }
        let series = self.old?.get(head, hash)?;
        self.new.insert(Arc::clone(series));
        Some(Cow::Borrowed(series))
    }

    fn learn(&mut self, head: &str, measurement: &str, key: SeriesKey) -> Self::Series {
        let measurement = match &self.measurement {
            Some(same) if same.as_str() == measurement => Arc::clone(same),
            _ => Arc::clone(self.measurement.insert(Arc::new(measurement.into()))),
        };
        let series = Arc::new(CachedSeries {
            id: self.cache.hasher.hash_one((measurement.as_str(), &key)),
            slot: slot_of(self.database.id, &measurement, &key, self.database.shard_by.as_deref()),
            check: series_check(&key),
            number: AtomicU64::new(0),
            owner: AtomicU64::new(0),
            schema: AtomicU64::new(0),
            next: AtomicU32::new(0),
            measurement,
            head: if self.packs { self.cache.packer.pack(head) } else { Head::plain(head) },
            hash: head_hash(self.cache.hasher, head),
        });
        self.new.insert(Arc::clone(&series));
        Cow::Owned(series)
    }
}

#[cfg(test)]
mod tests {
    use meridian_proto::v1;

    use super::*;

    fn database(id: u32) -> Database {
        Database::try_from(v1::Database { id, name: "d".into(), ..v1::Database::default() }).expect("valid")
    }

    fn find(cache: &SeriesCache, database: &Database, heads: &[&str]) -> Vec<Arc<CachedSeries>> {
        let guard = cache.read();
        let mut reader = guard.reader(database);
        let find = |head: &&str| {
            let series = reader.known(head).unwrap_or_else(|| {
                let line_protocol::Series { measurement, key } = line_protocol::series(head).expect("a valid head");
                reader.learn(head, &measurement, key)
            });
            series.into_owned()
        };
        let found = heads.iter().map(find).collect();
        let new = reader.into_new();
        drop(guard);
        cache.add(database, new);
        found
    }

    #[test]
    fn a_series_is_parsed_once_in_each_database() {
        let cache = SeriesCache::new(&Rng::from_seed(7));
        let (one, two) = (database(1), database(2));
        let first = find(&cache, &one, &["cpu,host=a", "cpu,host=b", "cpu,host=a"]);
        assert!(Arc::ptr_eq(&first[0], &first[2]) && first[0].id != first[1].id);
        let again = find(&cache, &one, &["cpu,host=b", "mem,host=b"]);
        assert!(Arc::ptr_eq(&again[0], &first[1]));
        assert_eq!((again[1].measurement.as_str(), again[1].key().tag("host")), ("mem", "b"));
        assert!(!Arc::ptr_eq(&find(&cache, &two, &["cpu,host=a"])[0], &first[0]));
    }

    #[test]
    fn in_any_order_each_head_finds_its_own_series() {
        // The heads of the first body stay plain, and the others are packed.
        let cache = SeriesCache::bounded(&Rng::from_seed(7), 10 * OVERHEAD_BYTES * PLAIN_SHARE);
        let (database, rng) = (database(1), Rng::from_seed(11));
        let heads: Vec<String> = (0..50).map(|n| format!("cpu,host=h{n}")).collect();
        let mut ids: BTreeMap<&str, u64> = BTreeMap::new();
        for body in 0..100 {
            let any = |_| rng.below(heads.len() as u64) as usize;
            // Every other one repeats an order, as most senders do.
            let order: Vec<usize> = if body % 2 == 0 { (0..40).map(any).collect() } else { (0..heads.len()).collect() };
            let order: Vec<&str> = order.into_iter().map(|n| heads[n].as_str()).collect();
            for (head, one) in order.iter().zip(find(&cache, &database, &order)) {
                assert_eq!(one.head.text(), *head);
                assert_eq!(*ids.entry(head).or_insert(one.id), one.id, "{head}");
            }
        }
    }

    #[test]
    fn a_number_is_good_in_its_shard_until_it_is_forgotten() {
        let cache = SeriesCache::new(&Rng::from_seed(7));
        let series = find(&cache, &database(1), &["cpu,host=a"]).remove(0);
        assert_eq!(series.number_in(ShardId(3)), None);
        series.learn(ShardId(3), SeriesNumber(0));
        assert_eq!((series.number_in(ShardId(3)), series.number_in(ShardId(4))), (Some(SeriesNumber(0)), None));
        series.forget();
        assert_eq!(series.number_in(ShardId(3)), None);
    }

    #[test]
    fn used_series_stay_and_the_others_are_evicted() {
        let cache = SeriesCache::bounded(&Rng::from_seed(7), 20 * (OVERHEAD_BYTES + 20));
        let database = database(1);
        let kept = find(&cache, &database, &["cpu,host=kept"]).remove(0);
        let gone = find(&cache, &database, &["cpu,host=gone"]).remove(0);
        for n in 0..200 {
            find(&cache, &database, &[&format!("cpu,host=h{n}")]);
            assert!(Arc::ptr_eq(&find(&cache, &database, &["cpu,host=kept"])[0], &kept));
            let generations = cache.generations.read();
            let held = |all: &BTreeMap<DatabaseKey, CacheIndex>| all.values().map(|k| k.in_order.len()).sum::<usize>();
            assert!(held(&generations.young) + held(&generations.old) <= 22, "after {n}");
        }
        assert!(!Arc::ptr_eq(&find(&cache, &database, &["cpu,host=gone"])[0], &gone));
    }
}
