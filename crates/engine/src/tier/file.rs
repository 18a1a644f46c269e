//! The file with the replicated state of the cold tier. A flush writes a new one only after a change, because a shard
//! may have thousands of objects. Layout: `docs/internals/formats/cold-tier.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_query::Selection;
use meridian_types::{DatabaseId, TimeRange};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::object::ObjectRecord;
use super::{JobLedger, TierState};
use crate::error::FileError;
use crate::index::series_set::SeriesSet;
use crate::tombstone::{Tombstone, Tombstones};

/// The manifest's record of the file. The version of the manifest is also that of the file.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct TierRecord {
    pub(crate) file: u64,
    pub(crate) bytes: u64,
    /// xxh3-128 of the file.
    pub(crate) hash: u128,
    /// As in [`JobLedger`].
    pub(crate) changes: u64,
    pub(crate) generation: u64,
    pub(crate) totals: BTreeMap<DatabaseId, ObjectTotals>,
}

/// The objects of one database, summed up.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ObjectTotals {
    pub(crate) bytes: u64,
    pub(crate) points: u64,
    pub(crate) time_min: i64,
    pub(crate) time_max: i64,
}

#[derive(Serialize, Deserialize)]
struct StoredTombstone {
    database: DatabaseId,
    index: u64,
    range: TimeRange,
    series: SeriesSet,
}

impl TierState {
    /// Encodes the state, and returns it with its record as the file of this number.
    pub(crate) fn encode(&self, file: u64) -> (Vec<u8>, TierRecord) {
        let objects = Vec::from_iter(self.objects.iter().map(|object| &**object));
        let tombstones = self.tombstones.iter().map(|one| StoredTombstone {
            database: one.database,
            index: one.index,
            range: one.selection.range,
            series: one.series.clone(),
        });
        let bytes = postcard::to_vec(&(&self.ledger, objects, Vec::from_iter(tombstones)));
        let bytes = bytes.expect("numbers and bitmaps are encoded into memory");
        let JobLedger { changes, generation, .. } = self.ledger;
        let totals = self.totals();
        let record =
            TierRecord { file, bytes: bytes.len() as u64, hash: xxh3_128(&bytes), changes, generation, totals };
        (bytes, record)
    }

    /// Decodes the file of a record.
    pub(crate) fn decode(bytes: &[u8], record: &TierRecord) -> Result<Self, FileError> {
        let damaged = |what: &str| FileError::Damaged(format!("the list of cold objects {what}"));
        if xxh3_128(bytes) != record.hash {
            return Err(damaged("does not match its hash"));
        }
        let (ledger, objects, stored): (JobLedger, Vec<ObjectRecord>, Vec<StoredTombstone>) =
            postcard::from_bytes(bytes).map_err(|error| damaged(&format!("cannot be read: {error}")))?;
        if !objects.iter().all(ObjectRecord::is_sound) || !objects.is_sorted_by_key(|object| object.job) {
            return Err(damaged("contradicts itself"));
        }
        let mut tombstones = Tombstones::default();
        for StoredTombstone { database, index, range, series } in stored {
            tombstones.push(Tombstone { database, index, selection: Arc::new(all_series_in(range)), series });
        }
        Ok(Self { objects: objects.into_iter().map(Arc::new).collect(), tombstones: Arc::new(tombstones), ledger })
    }

    fn totals(&self) -> BTreeMap<DatabaseId, ObjectTotals> {
        let mut totals = BTreeMap::new();
        for meta in self.objects.iter().map(|object| &object.meta) {
            let none = ObjectTotals { bytes: 0, points: 0, time_min: meta.time_min, time_max: meta.time_max };
            let sum = totals.entry(meta.database).or_insert(none);
            sum.bytes = sum.bytes.saturating_add(meta.bytes);
            sum.points = sum.points.saturating_add(meta.points);
            sum.time_min = sum.time_min.min(meta.time_min);
            sum.time_max = sum.time_max.max(meta.time_max);
        }
        totals
    }
}

pub(crate) fn all_series_in(range: TimeRange) -> Selection {
    Selection::builder(range).build().expect("it has no names that could be too long")
}
