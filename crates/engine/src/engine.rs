//! The state of an engine: the databases of a shard, all series by number, and the files in use.
//!
//! Never looks into rows, which is up to `MemtableRows`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_query::Selection;
use meridian_types::{DatabaseId, MapHasher, Mutant, SeriesKey, TimeRange, Timestamp};

use crate::Stats;
use crate::database::Database;
use crate::index::series_list::SeriesList;
use crate::memtable::MemtableRows;
use crate::memtable::frozen::FrozenMemtable;
use crate::size::Size;
use crate::store::Store;
use crate::tombstone::Tombstone;

/// Rows of a sealed chunk, unless its bytes fill it before.
const CHUNK_ROWS_MAX: usize = 1_024;
/// Rows in the tail of a series. These are not compressed and take most of the memory of a shard, so they are few.
/// Encoded rows take a tenth.
const TAIL_ROWS_MAX: usize = 128;

/// All points of one shard. Wide because every write, read and flush of a shard works on this one state.
pub struct Engine {
    pub(crate) hasher: MapHasher,
    pub(crate) chunk_rows_max: usize,
    pub(crate) tail_rows_max: usize,
    pub(crate) databases: BTreeMap<DatabaseId, Database>,
    pub(crate) dropped: BTreeSet<DatabaseId>,
    /// The series of all databases.
    pub(crate) series: SeriesList,
    /// Deletes that still hide rows of blocks, or of the frozen memtable.
    pub(crate) tombstones: Vec<Tombstone>,
    /// The memtable that is being flushed.
    pub(crate) frozen: Option<Arc<FrozenMemtable>>,
    /// Series below this number are in the series tables on disk.
    pub(crate) series_in_files: u32,
    /// The last entry that has dropped a measurement since the files were opened, or 0.
    pub(crate) measurement_dropped_at: u64,
    /// `None` for an engine without files.
    pub(crate) store: Option<Store>,
    /// True if a field takes both integers and floats.
    pub(crate) mixes_numbers: bool,
}

impl Engine {
    /// Makes an empty engine without files. `seed` keys the hashes of the series tables, because clients choose the
    /// keys in them. No answer depends on it.
    pub fn new(seed: u64) -> Self {
        Self {
            hasher: MapHasher::seeded(seed),
            chunk_rows_max: CHUNK_ROWS_MAX,
            tail_rows_max: TAIL_ROWS_MAX,
            databases: BTreeMap::new(),
            dropped: BTreeSet::new(),
            series: SeriesList::default(),
            tombstones: Vec::new(),
            frozen: None,
            series_in_files: 0,
            measurement_dropped_at: 0,
            store: None,
            mixes_numbers: true,
        }
    }

    /// Sets whether fields of integers take floats from now on, and fields of floats integers. Otherwise such values
    /// are refused. This must be the same on every replica, so that all refuse the same values.
    pub fn mix_numbers(&mut self, mixes: bool) {
        self.mixes_numbers = mixes;
    }

    /// Removes all points and series of a database. Every later write to this id is refused, because ids are never
    /// reused. Views taken before still see what they saw. The files are removed by the next flush.
    pub fn drop_database(&mut self, database: DatabaseId) {
        self.dropped.insert(database);
        self.tombstones.retain(|tombstone| tombstone.database != database);
        let Some(gone) = self.databases.remove(&database) else { return };
        for number in gone.memtable_series {
            self.series.rows[number.0 as usize] = MemtableRows::NONE;
        }
        self.series.keys.remove(|measurement| measurement.database == database);
    }

    /// Removes a measurement with its rows, series and field types, as of the entry `index`. A later write begins a new
    /// measurement of this name, whose series get new numbers.
    pub fn drop_measurement(&mut self, index: u64, database: DatabaseId, name: &str) {
        let Some(db) = self.databases.get_mut(&database) else { return };
        let Some(gone) = db.measurements.remove(name, self.hasher) else { return };
        for number in gone.postings().series() {
            db.stats.replace(self.series.forget(number).size(), Size::default());
        }
        db.stats.remove_series(gone.postings().series().count(), gone.tag_bytes);
        db.memtable_series.retain(|number| !self.series.rows[number.0 as usize].is_absent());
        if db.memtable_series.is_empty() {
            db.buffer = Default::default();
        }
        self.series.keys.remove(|measurement| measurement.database == database && *measurement.name == *name);
        self.measurement_dropped_at = index;
        // No query finds the rows in blocks any more. A tombstone makes compactions remove them.
        if let Ok(all) = Selection::builder(TimeRange::ALL).measurement(Some(name.to_owned())).build() {
            self.delete(index, database, all);
        }
    }

    /// True if the manifest may still list a measurement that is dropped.
    pub(crate) fn has_unflushed_drop(&self) -> bool {
        self.measurement_dropped_at > self.durable_index()
    }

    /// True if the database was dropped. It has no points, and never will have any.
    pub fn is_dropped(&self, database: DatabaseId) -> bool {
        self.dropped.contains(&database)
    }

    /// Deletes all fields of the rows that the selection covers. Only rows of log entries before `index` are deleted.
    /// Rows in the memtable are removed at once. Rows in files or in the frozen memtable are hidden by a tombstone
    /// until a compaction removes them.
    pub fn delete(&mut self, index: u64, database: DatabaseId, selection: Selection) {
        let Some(db) = self.databases.get_mut(&database) else { return };
        for (_, measurement) in db.measurements.iter().filter(|(name, _)| selection.is_of(name)) {
            let matching = measurement.postings().matching(&selection.matchers, &self.series.tag_values());
            for number in matching {
                let rows = &mut self.series.rows[number.0 as usize];
                if rows.overlaps(&db.buffer, selection.range) {
                    let before = rows.size();
                    rows.make_own(number, &db.buffer).remove(selection.range);
                    db.stats.replace(before, rows.size());
                }
            }
        }
        let tombstone = Tombstone { database, index, selection: Arc::new(selection) };
        let waits = self.frozen.is_some()
            || self.store.iter().flat_map(|store| &store.manifest.blocks).any(|block| tombstone.concerns(block));
        if waits && !Mutant::ForgetDelete.is_planted() {
            self.tombstones.push(tombstone);
        }
    }

    /// Expires all rows before `cutoff`, now and from now on. A cutoff never goes back.
    pub fn cut_off(&mut self, database: DatabaseId, cutoff: Timestamp) {
        if self.dropped.contains(&database) {
            return;
        }
        let db = self.databases.entry(database).or_default();
        db.cutoff = db.cutoff.max(Some(cutoff));
    }

    /// Returns the number of series of a database.
    pub fn series_of(&self, database: DatabaseId) -> u64 {
        self.databases.get(&database).map_or(0, |db| db.stats.series)
    }

    /// True if a write to this series would not create it.
    pub fn has_series_key(&self, database: DatabaseId, measurement: &str, key: &SeriesKey) -> bool {
        let measurement = self.databases.get(&database).and_then(|db| db.measurements.get(measurement));
        measurement.is_some_and(|measurement| measurement.find(key, &self.series).is_ok())
    }

    /// Returns how much the engine holds, over all databases.
    pub fn stats(&self) -> Stats {
        let mut stats: Stats = self.databases.values().map(|d| d.stats).sum();
        let buffers = Size { points: 0, bytes: self.databases.values().map(|db| db.buffer.bytes()).sum() };
        let frozen = self.frozen.as_ref().map(|frozen| frozen.size).unwrap_or_default();
        stats.replace(Size::default(), buffers + frozen);
        if let Some(store) = &self.store {
            let blocks = &store.manifest.blocks;
            stats.points += blocks.iter().map(|block| block.meta.points).sum::<u64>();
            stats.file_bytes += blocks.iter().map(|block| block.meta.bytes).sum::<u64>();
            stats.file_bytes += store.manifest.series_tables.iter().map(|record| record.bytes).sum::<u64>();
            stats.blocks += blocks.len() as u64;
        }
        stats
    }

    /// Makes an engine with other chunk sizes, to test that no answer depends on them.
    #[cfg(test)]
    pub(crate) fn with_chunk_rows(seed: u64, chunk_rows_max: usize) -> Self {
        Self { chunk_rows_max, tail_rows_max: chunk_rows_max.min(TAIL_ROWS_MAX), ..Self::new(seed) }
    }
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine")
            .field("databases", &self.databases.keys())
            .field("dropped", &self.dropped)
            .field("stats", &self.stats())
            .finish_non_exhaustive()
    }
}
