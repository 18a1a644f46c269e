//! Tombstones: deletes whose rows are still in blocks or in the frozen memtable, and are hidden there.
//!
//! A tombstone never hides a row that was written after the delete. It applies to a part of the data only if all log
//! entries of that part are before the delete.

use std::sync::Arc;

use meridian_query::Selection;
use meridian_types::{DatabaseId, TimeRange};

use crate::error::StoreError;
use crate::identity::SeriesIdentity;
use crate::manifest::BlockRecord;

/// One delete, with its position in the log.
#[derive(Clone, Debug)]
pub(crate) struct Tombstone {
    pub(crate) database: DatabaseId,
    /// The log entry of the delete.
    pub(crate) index: u64,
    pub(crate) selection: Arc<Selection>,
}

impl Tombstone {
    /// Decodes a tombstone of a manifest.
    pub(crate) fn decode(database: DatabaseId, index: u64, bytes: &[u8]) -> Result<Self, StoreError> {
        let selection = Selection::decode(bytes)
            .map_err(|error| StoreError::Damaged(format!("the tombstone of entry {index}: {error}")))?;
        Ok(Self { database, index, selection: Arc::new(selection) })
    }

    fn covers(&self, series: SeriesIdentity<'_>) -> bool {
        self.database == series.measurement.database
            && self.selection.matches(&series.measurement.name, |tag| series.tag(tag))
    }
}

/// Returns the time ranges that deletes after entry `after` hide in a series.
pub(crate) fn hidden(tombstones: &[Tombstone], series: SeriesIdentity<'_>, after: u64) -> Vec<TimeRange> {
    let later = tombstones.iter().filter(|tombstone| tombstone.index > after && tombstone.covers(series));
    later.map(|tombstone| tombstone.selection.range).collect()
}

impl Tombstone {
    /// True if this delete may hide rows of the block.
    pub(crate) fn concerns(&self, block: &BlockRecord) -> bool {
        let range = self.selection.range;
        self.database == block.meta.database
            && self.index > block.deletes_after()
            && block.meta.time_min < range.end().nanos()
            && range.start().nanos() <= block.meta.time_max
    }
}
