//! The frozen memtable: the rows in memory and all other replicated state, as they were after exactly one log entry. A
//! flush writes it to files.
//!
//! Never changes once it is made, because queries read it until its blocks are in use.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_types::{DatabaseId, FieldType, Mutant, SeriesNumber, Timestamp};

use crate::Engine;
use crate::flush::FlushPoint;
use crate::identity::SeriesIdentity;
use crate::manifest::DatabaseState;
use crate::series::Series;
use crate::size::Size;
use crate::small_series::SmallSeries;
use crate::tombstone::Tombstone;

/// The memtable and the replicated state after the entry `last_entry`. Wide because it is the whole state at one
/// moment.
#[derive(Debug)]
pub(crate) struct FrozenMemtable {
    pub(crate) last_entry: u64,
    /// Series with rows, by number, without the small ones.
    pub(crate) series: Vec<Series>,
    pub(crate) small_series: BTreeMap<DatabaseId, SmallSeries>,
    pub(crate) size: Size,
    pub(crate) flush_point: FlushPoint,
    pub(crate) databases: BTreeMap<DatabaseId, DatabaseState>,
    pub(crate) dropped: BTreeSet<DatabaseId>,
    pub(crate) tombstones: Vec<Tombstone>,
    /// Series that are in no series table on disk yet.
    pub(crate) new_series: Vec<Arc<SeriesIdentity>>,
    /// The number that the next series gets.
    pub(crate) next_series: u32,
    /// Column types of each measurement, by the measurement's number.
    pub(crate) types: BTreeMap<SeriesNumber, Arc<[FieldType]>>,
    /// Length of the time partitions of each database, in nanoseconds.
    pub(crate) partitions: BTreeMap<DatabaseId, i64>,
    /// Rows of a chunk, at most.
    pub(crate) rows_max: usize,
}

/// The small series of one database while the memtable is frozen, and the size of all rows taken from the database.
type FrozenDatabase = (DatabaseId, SmallSeries, Size);

impl Engine {
    /// Takes all rows out of the memtable, which is empty afterwards.
    pub(crate) fn freeze_memtable(
        &mut self,
        flush_point: FlushPoint,
        partition: impl Fn(DatabaseId) -> i64,
    ) -> FrozenMemtable {
        let mut numbers = std::mem::take(&mut self.memtable_series);
        numbers.sort(); // stable, because series that were filled in order are sorted in no time
        let mut expected = numbers.len();
        let (mut series, mut databases) = (Vec::new(), Vec::new());
        // Remembers where the database of the last measurement is. Series of one measurement mostly follow each other,
        // and looking up the identity of each series would take as long as everything else here.
        let mut recent = (SeriesNumber(u32::MAX), 0);
        for number in numbers {
            let Some(slot) = self.series[number.0 as usize].as_mut() else { continue };
            let measurement = self.series_lookup.measurements[number.0 as usize];
            if recent.0 != measurement {
                let database = slot.identity().measurement.database;
                recent = (measurement, find_or_add(&mut databases, database, std::mem::take(&mut expected)));
            }
            let (_, small_series, size) = &mut databases[recent.1];
            *size = *size + slot.size();
            match Arc::get_mut(slot) {
                Some(unshared) => {
                    if !small_series.take((measurement, number), unshared) {
                        series.push(unshared.take_rows());
                    }
                }
                // A view still reads this series, and keeps its rows.
                None => {
                    let emptied = Arc::new(Series::new(Arc::clone(slot.identity())));
                    series.push(std::mem::replace(slot, emptied).as_ref().clone());
                }
            }
        }
        for (database, _, size) in &databases {
            if let Some(db) = self.databases.get_mut(database) {
                db.stats.replace(*size, Size::default());
            }
        }
        let size = databases.iter().fold(Size::default(), |sum, (.., size)| sum + *size);
        if Mutant::LoseFlushTail.is_planted() && series.pop().is_none() {
            databases.iter_mut().for_each(|(_, small_series, _)| small_series.pop());
        }
        let new_series = self.series[self.series_in_files as usize..].iter().flatten();
        let measurements = self.databases.values().flat_map(|db| db.measurements.values());
        FrozenMemtable {
            last_entry: flush_point.index,
            series,
            small_series: databases.into_iter().map(|(database, small_series, _)| (database, small_series)).collect(),
            size,
            flush_point,
            databases: self.databases.iter().map(|(id, db)| (*id, db.state())).collect(),
            dropped: self.dropped.clone(),
            tombstones: self.tombstones.clone(),
            new_series: new_series.map(|series| Arc::clone(series.identity())).collect(),
            next_series: self.series.len() as u32,
            types: measurements.filter_map(|m| Some((m.identity()?.number, m.types().into()))).collect(),
            partitions: self.databases.keys().map(|id| (*id, partition(*id).max(1))).collect(),
            rows_max: self.chunk_rows_max,
        }
    }
}

/// Returns the index of a database in `databases`. Adds the database if absent, with room for `expected` small series.
fn find_or_add(databases: &mut Vec<FrozenDatabase>, database: DatabaseId, expected: usize) -> usize {
    databases.iter().position(|(id, ..)| *id == database).unwrap_or_else(|| {
        databases.push((database, SmallSeries::with_capacity(expected), Size::default()));
        databases.len() - 1
    })
}

impl FrozenMemtable {
    /// Returns the frozen rows of a series.
    pub(crate) fn series(&self, identity: &Arc<SeriesIdentity>) -> Option<Cow<'_, Series>> {
        let index = self.series.binary_search_by_key(&identity.number, Series::number);
        let small = || self.small_series.get(&identity.measurement.database)?.series(identity).map(Cow::Owned);
        index.ok().and_then(|index| self.series.get(index)).map(Cow::Borrowed).or_else(small)
    }

    /// Returns the retention cutoff of a database: earlier rows are expired.
    pub(crate) fn cutoff(&self, database: DatabaseId) -> Option<Timestamp> {
        let nanos = self.databases.get(&database)?.cutoff?;
        Timestamp::new(nanos).ok()
    }
}
