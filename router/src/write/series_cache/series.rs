//! One series in the cache, with all that was worked out about it.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering};

use meridian_client::{Database, Map as Cluster};
use meridian_frame::series_check;
use meridian_types::{DatabaseId, MapHasher, SeriesKey, SeriesNumber, ShardId, Slot, Timestamp, limits, slot_of};
use smol_str::SmolStr;

use crate::write::head::Head;
use crate::write::schemas::{RequestSchemas, Schema};

/// Memory of one series besides its text: the entry, its reference counts, and its place in a table that is half full.
pub(super) const OVERHEAD_BYTES: usize = 152;

/// One series of one database, by one of the texts that name it.
#[derive(Debug)]
pub(crate) struct CachedSeries {
    /// Hash of measurement and key. It is the same for all texts that name the series, such as with tags in any order.
    pub(crate) id: u64,
    pub(crate) measurement: Arc<SmolStr>,
    slot: Slot,
    /// [`series_check`] of the series key.
    pub(crate) check: u32,
    /// As [`SeriesKey::is_wide`].
    pub(crate) is_wide: bool,
    pub(super) head: Head,
    /// Hash of the head, so that a growing table need not read all heads.
    pub(super) hash: u32,
    /// Shard in the upper half, number of the series in that shard in the lower half, for the last two shards that have
    /// answered. So backfill does not evict the number for the present. 0 stands for none: shards are counted from 1.
    numbers: [AtomicU64; 2],
    /// Version of the map and position of an epoch in the upper half, owning shard in the lower half. 0 if unknown.
    owner: AtomicU64,
    /// Version of the map in the upper half, schema of the measurement by that map in the lower half. 0 if unknown.
    schema: AtomicU64,
    /// Position in its table of the series whose line last followed a line of this one.
    pub(super) next: AtomicU32,
    /// Sweeps of the cache since its last line.
    idle_sweeps: AtomicU8,
}

impl CachedSeries {
    pub(super) fn new(
        hasher: MapHasher,
        database: &Database,
        measurement: Arc<SmolStr>,
        key: &SeriesKey,
        head: Head,
        hash: u32,
    ) -> Self {
        Self {
            id: hasher.hash_one((measurement.as_str(), key)),
            slot: slot_of(database.id, &measurement, key, database.shard_by.as_deref()),
            check: series_check(key),
            is_wide: key.is_wide(),
            numbers: Default::default(),
            owner: AtomicU64::new(0),
            schema: AtomicU64::new(0),
            next: AtomicU32::new(0),
            idle_sweeps: AtomicU8::new(0),
            measurement,
            head,
            hash,
        }
    }

    /// Parses the series key from the text again.
    pub(crate) fn key(&self) -> SeriesKey {
        self.head.key().expect("only valid heads are cached")
    }

    /// True if both are the same series of a database, by whatever text.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.head.is(&other.head.text()) || self.measurement == other.measurement && self.key() == other.key()
    }

    /// Returns the schema of the series' measurement, if the map has one.
    pub(crate) fn schema<'a>(
        &self,
        map: &'a Cluster,
        database: DatabaseId,
        schemas: &mut RequestSchemas<'a>,
    ) -> Option<Schema> {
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
        let position = database.epochs.iter().rposition(|epoch| epoch.range.contains(time))?;
        let tag = (map.version as u32).wrapping_mul(limits::EPOCHS_MAX as u32).wrapping_add(position as u32);
        let known = self.owner.load(Ordering::Relaxed);
        if known >> 32 == u64::from(tag) && known != 0 {
            return Some(ShardId(known as u32));
        }
        let owner = database.epochs[position].table.shard(self.slot);
        self.owner.store(u64::from(tag) << 32 | u64::from(owner.0), Ordering::Relaxed);
        Some(owner)
    }

    /// Returns the number of this series in a shard, if the shard has told it.
    pub(crate) fn number_in(&self, shard: ShardId) -> Option<SeriesNumber> {
        let mut known = self.numbers.iter().map(|both| both.load(Ordering::Relaxed));
        known.find(|both| is_of(*both, shard)).map(|both| SeriesNumber(both as u32))
    }

    /// Stores the number that a shard has given to this series.
    pub(crate) fn learn(&self, shard: ShardId, number: SeriesNumber) {
        let before = self.numbers[0].swap(u64::from(shard.0) << 32 | u64::from(number.0), Ordering::Relaxed);
        if before != 0 && !is_of(before, shard) {
            self.numbers[1].store(before, Ordering::Relaxed);
        }
    }

    /// Drops the number that this shard has refused.
    pub(crate) fn forget(&self, shard: ShardId) {
        let refused = self.numbers.iter().filter(|both| is_of(both.load(Ordering::Relaxed), shard));
        refused.for_each(|both| both.store(0, Ordering::Relaxed));
    }

    /// Marks the series as used. Mostly only reads, so that threads do not take the cache line from each other.
    pub(super) fn touch(&self) {
        if self.idle_sweeps.load(Ordering::Relaxed) != 0 {
            self.idle_sweeps.store(0, Ordering::Relaxed);
        }
    }

    /// Counts a sweep, and returns those since the last line.
    pub(super) fn age(&self) -> u8 {
        let sweeps = self.idle_sweeps.load(Ordering::Relaxed).saturating_add(1);
        self.idle_sweeps.store(sweeps, Ordering::Relaxed);
        sweeps
    }

    pub(super) fn bytes(&self) -> usize {
        self.head.bytes().len() + OVERHEAD_BYTES
    }
}

fn is_of(shard_and_number: u64, shard: ShardId) -> bool {
    shard_and_number >> 32 == u64::from(shard.0)
}
