//! One series in the cache, with all that was worked out about it.

use std::hash::BuildHasher;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering};

use meridian_client::{Database, Map as Cluster};
use meridian_frame::cpu::{CACHE_LINE_BYTES, prefetch};
use meridian_frame::series_check;
use meridian_types::{
    DatabaseId, Dictionary, MapHasher, SeriesKey, SeriesNumber, ShardId, Slot, Timestamp, limits, slot_of,
};
use smol_str::SmolStr;
use triomphe::ThinArc;

use crate::write::head::Head;
use crate::write::schemas::{RequestSchemas, Schema};

/// Memory of one series besides its head: its state, the count and the length in front of that, and its place in a
/// table that is half full.
pub(super) const OVERHEAD_BYTES: usize = size_of::<SeriesState>() + 16 + 48;

const _: () = assert!(size_of::<SeriesState>() == 56, "a router has one for each active series");

/// One series of one database, by one of the texts that name it. Its state and its head are one allocation, which
/// clones share.
#[derive(Clone, Debug)]
pub(crate) struct CachedSeries(ThinArc<SeriesState, u8>);

/// All that is known of a series besides its head.
#[derive(Debug)]
pub(crate) struct SeriesState {
    /// Hash of measurement and key. It is the same for all texts that name the series, such as with tags in any order.
    pub(crate) id: u64,
    family: Arc<SeriesFamily>,
    slot: Slot,
    /// [`series_check`] of the series key.
    pub(crate) check: u32,
    /// As [`SeriesKey::is_wide`].
    pub(crate) is_wide: bool,
    /// Hash of the head, so that a growing table need not read all heads.
    pub(super) hash: u32,
    /// Shard in the upper half, number of the series in that shard in the lower half, for the last two shards that have
    /// answered. So backfill does not evict the number for the present. 0 stands for none: shards are counted from 1.
    numbers: [AtomicU64; 2],
    /// Version of the map and position of an epoch in the upper half, owning shard in the lower half. 0 if unknown.
    owner: AtomicU64,
    /// Position in its table of the series whose line last followed a line of this one.
    pub(super) next: AtomicU32,
    /// Sweeps of the cache since its last line.
    idle_sweeps: AtomicU8,
}

/// The properties that series share if they have one measurement and were first seen one after the other.
#[derive(Debug)]
pub(super) struct SeriesFamily {
    pub(super) measurement: SmolStr,
    /// The dictionary of their heads, if these are packed.
    dictionary: Option<Arc<Dictionary>>,
    /// Version of the map in the upper half, schema of the measurement by that map in the lower half. 0 if unknown.
    schema: AtomicU64,
}

impl SeriesFamily {
    pub(super) fn new(measurement: &str, dictionary: Option<Arc<Dictionary>>) -> Self {
        Self { measurement: measurement.into(), dictionary, schema: AtomicU64::new(0) }
    }
}

impl Deref for CachedSeries {
    type Target = SeriesState;

    #[inline]
    fn deref(&self) -> &SeriesState {
        &self.0.header.header
    }
}

impl CachedSeries {
    /// Makes a series whose `head` is packed with the dictionary of its family, if that has one.
    pub(super) fn new(
        hasher: MapHasher,
        database: &Database,
        family: Arc<SeriesFamily>,
        key: &SeriesKey,
        head: &[u8],
        hash: u32,
    ) -> Self {
        let state = SeriesState {
            id: hasher.hash_one((family.measurement.as_str(), key)),
            slot: slot_of(database.id, &family.measurement, key, database.shard_by.as_deref()),
            check: series_check(key),
            is_wide: key.is_wide(),
            numbers: Default::default(),
            owner: AtomicU64::new(0),
            next: AtomicU32::new(0),
            idle_sweeps: AtomicU8::new(0),
            family,
            hash,
        };
        Self(ThinArc::from_header_and_slice(state, head))
    }

    #[inline]
    pub(crate) fn measurement(&self) -> &str {
        &self.family.measurement
    }

    #[inline]
    pub(super) fn head(&self) -> Head<'_> {
        Head { bytes: &self.0.slice, dictionary: self.family.dictionary.as_deref() }
    }

    /// Starts to load the series, with a head of up to so many bytes.
    pub(super) fn prefetch(&self, head_bytes: usize) {
        let lines = (0..size_of::<SeriesState>() + head_bytes + CACHE_LINE_BYTES).step_by(CACHE_LINE_BYTES);
        lines.for_each(|offset| prefetch(self.0.heap_ptr().wrapping_byte_add(offset)));
    }

    /// Parses the series key from the text again.
    pub(crate) fn key(&self) -> SeriesKey {
        self.head().key().expect("only valid heads are cached")
    }

    /// True if one is a clone of the other.
    #[inline]
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        self.0.heap_ptr() == other.0.heap_ptr()
    }

    /// True if both are the same series of a database, by whatever text.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.is_clone_of(other)
            || self.head().is(&other.head().text())
            || self.measurement() == other.measurement() && self.key() == other.key()
    }

    /// Returns the schema of the series' measurement, if the map has one.
    pub(crate) fn schema<'a>(
        &self,
        map: &'a Cluster,
        database: DatabaseId,
        schemas: &mut RequestSchemas<'a>,
    ) -> Option<Schema> {
        let (version, known) = (map.version as u32, self.family.schema.load(Ordering::Relaxed));
        if known >> 32 == u64::from(version) && known != 0 {
            return Schema::new(known as u32);
        }
        let schema = schemas.number(map.fields(database, self.measurement())?)?;
        self.family.schema.store(u64::from(version) << 32 | u64::from(schema.get()), Ordering::Relaxed);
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
        self.0.slice.len() + OVERHEAD_BYTES
    }
}

fn is_of(shard_and_number: u64, shard: ShardId) -> bool {
    shard_and_number >> 32 == u64::from(shard.0)
}
