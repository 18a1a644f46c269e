//! The frozen memtable: the rows in memory and all other replicated state, as they were after exactly one log entry. A
//! flush writes it to files.
//!
//! Never changes once it is made, because queries read it until its blocks are in use.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use meridian_types::{DatabaseId, FieldType, Mutant, SeriesNumber, Timestamp};

use crate::Engine;
use crate::flush::FlushPoint;
use crate::identity::SeriesIdentity;
use crate::index::key_pages::KeyPages;
use crate::index::series_list::SeriesList;
use crate::index::series_set::SeriesSet;
use crate::manifest::{DatabaseState, SeriesState};
use crate::memtable::{MemtableRows, SharedBuffers};
use crate::size::Size;
use crate::tier::{MovedRange, TierState};
use crate::tombstone::Tombstones;

/// The memtable and the replicated state after the entry `last_entry`.
#[derive(Debug)]
pub(crate) struct FrozenMemtable {
    pub(crate) last_entry: u64,
    /// Has only databases that were written to.
    pub(crate) rows: BTreeMap<DatabaseId, FrozenRows>,
    pub(crate) size: Size,
    pub(crate) flush_point: FlushPoint,
    pub(crate) databases: BTreeMap<DatabaseId, DatabaseState>,
    pub(crate) dropped: BTreeSet<DatabaseId>,
    pub(crate) tombstones: Arc<Tombstones>,
    pub(crate) tier: Arc<TierState>,
    pub(crate) moved: Vec<MovedRange>,
    pub(crate) keys: KeyPages,
    /// Numbers of the series that are in no series table on disk yet. The next series gets the one at the end.
    pub(crate) new_series: Range<u32>,
    pub(crate) live: SeriesSet,
    /// `None` while files have version 1.
    pub(crate) series_state: Option<SeriesState>,
    /// True if the series tables on disk may have series that were dropped.
    pub(crate) has_dropped_series: bool,
    /// Column types of each measurement, by the measurement's number.
    pub(crate) types: BTreeMap<SeriesNumber, Arc<[FieldType]>>,
    /// Length of the time partitions of each database, in nanoseconds.
    pub(crate) partitions: BTreeMap<DatabaseId, i64>,
    /// Rows of a chunk, at most.
    pub(crate) rows_max: usize,
}

/// The frozen rows of one database.
#[derive(Debug)]
pub(crate) struct FrozenRows {
    /// By number.
    pub(crate) series: Vec<FrozenSeries>,
    pub(crate) buffers: SharedBuffers,
}

/// The frozen rows of one series.
#[derive(Debug)]
pub(crate) struct FrozenSeries {
    /// The number of the measurement.
    pub(crate) measurement: SeriesNumber,
    pub(crate) number: SeriesNumber,
    pub(crate) rows: MemtableRows,
}

impl Engine {
    /// Takes all rows out of the memtable, which is empty afterwards. Copies no rows.
    pub(crate) fn freeze_memtable(
        &mut self,
        flush_point: FlushPoint,
        partition: impl Fn(DatabaseId) -> i64,
    ) -> FrozenMemtable {
        let (mut rows, mut size) = (BTreeMap::new(), Size::default());
        for (id, db) in self.databases.iter_mut().filter(|(_, db)| !db.memtable_series.is_empty()) {
            let mut numbers = std::mem::take(&mut db.memtable_series);
            numbers.sort(); // stable, because series that were filled in order are sorted in no time
            let mut series = take_rows(&mut self.series, &numbers);
            if Mutant::LoseFlushTail.is_planted() {
                series.pop();
            }
            let taken = Size { points: db.stats.points, bytes: db.stats.row_bytes };
            db.stats.replace(taken, Size::default());
            size = size + taken + Size { points: 0, bytes: db.buffers.bytes() };
            rows.insert(*id, FrozenRows { series, buffers: db.take_buffers() });
        }
        self.live.optimize();
        let measurements = self.databases.values().flat_map(|db| db.measurements.values());
        FrozenMemtable {
            last_entry: flush_point.index,
            rows,
            size,
            flush_point,
            databases: self.databases.iter().map(|(id, db)| (*id, db.state())).collect(),
            dropped: self.dropped.clone(),
            tombstones: Arc::clone(&self.tombstones),
            tier: Arc::clone(&self.tier.state),
            moved: self.tier.moved.clone(),
            keys: self.series.keys.clone(),
            new_series: self.series_in_files..self.next_series,
            live: self.live.clone(),
            series_state: self.series_state(),
            has_dropped_series: std::mem::take(&mut self.has_dropped_series),
            types: measurements.filter_map(|m| Some((m.number()?, m.types().into()))).collect(),
            partitions: self.databases.keys().map(|id| (*id, partition(*id).max(1))).collect(),
            rows_max: self.chunk_rows_max,
        }
    }

    fn series_state(&self) -> Option<SeriesState> {
        let is_paged = self.pages_series || self.file_set.as_ref()?.manifest.series.is_some();
        let measurements = self.databases.iter().flat_map(|(id, db)| {
            db.measurements
                .iter()
                .filter_map(|(name, one)| Some((one.number()?, (*id, name.into(), one.counts.clone()))))
        });
        is_paged.then(|| SeriesState {
            hash_seed: self.hash_seed,
            live: self.live.clone(),
            mark: self.mark.clone(),
            measurements: measurements.collect(),
            ..SeriesState::default()
        })
    }
}

fn take_rows(list: &mut SeriesList, numbers: &[SeriesNumber]) -> Vec<FrozenSeries> {
    let mut positions = list.positions.cursor();
    let series = numbers.iter().map(|number| {
        let (position, measurement) = positions.find(*number).expect("a series with rows in the memtable is hot");
        FrozenSeries { measurement, number: *number, rows: list.rows[position].take() }
    });
    series.collect()
}

impl FrozenMemtable {
    /// Returns the hot series from a number on. Those that were never cold are in order of their numbers.
    pub(crate) fn series_from(&self, first: u32) -> impl Iterator<Item = SeriesIdentity<'_>> {
        self.keys.iter().filter(move |series| series.number.0 >= first && self.live.contains(series.number.0))
    }

    /// Returns the frozen rows of a series, with the buffers of its database.
    pub(crate) fn series(&self, database: DatabaseId, number: SeriesNumber) -> Option<(&MemtableRows, &SharedBuffers)> {
        let FrozenRows { series, buffers } = self.rows.get(&database)?;
        let index = series.binary_search_by_key(&number, |series| series.number).ok()?;
        Some((&series[index].rows, buffers))
    }

    /// Returns the retention cutoff of a database: earlier rows are expired.
    pub(crate) fn cutoff(&self, database: DatabaseId) -> Option<Timestamp> {
        let nanos = self.databases.get(&database)?.cutoff?;
        Timestamp::new(nanos).ok()
    }
}

impl FrozenRows {
    /// Returns times between which all rows are, if there may be any.
    pub(crate) fn span(&self) -> Option<(i64, i64)> {
        let own = self.series.iter().filter_map(|series| match &series.rows {
            MemtableRows::Own(series) => series.span(),
            MemtableRows::Buffered(_) => None,
            rows => rows.extent(&self.buffers).map(|extent| (extent.first, extent.last)),
        });
        own.chain(self.buffers.rows.span()).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }
}
