//! Finds out what a delete must know of cold rows. One that ends inside a thinned interval also covers the rest of it,
//! in the series that have a row before its end. Applying an entry never reads the store, so the leader searches the
//! objects first, and the entry carries its findings.

use meridian_query::Selection;
use meridian_types::{DatabaseId, TimeRange};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::reader::ObjectReader;
use super::view::ViewedObjects;
use crate::Engine;
use crate::error::FileError;
use crate::index::series_set::SeriesSet;

/// A search for the series that have a cold row in the last interval of a delete, before its end.
pub struct ColdSearch {
    state: u64,
    candidates: RoaringBitmap,
    range: TimeRange,
    reader: ObjectReader,
}

/// The result of a [`ColdSearch`]. Stored in log entries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ColdFindings {
    /// Hash of all that the search depends on. The findings hold for as long as it stays the same.
    state: u64,
    pub(crate) series: SeriesSet,
}

impl Engine {
    /// Returns the search that a delete needs, unless objects cannot matter to it. Reads files, and no object.
    pub fn cold_search(&self, database: DatabaseId, selection: &Selection) -> Result<Option<ColdSearch>, FileError> {
        let Some(range) = self.deleted_start_of_interval(database, selection.range) else { return Ok(None) };
        let Some(objects) = self.objects_in(database, range) else { return Ok(None) };
        let series = self.covered_series(database, selection)? & self.thinned_series(database)?;
        let candidates = objects.possibly_with_rows(&series, range);
        let state = state_of(&objects, range);
        Ok((!candidates.is_empty()).then(|| ColdSearch {
            state,
            candidates,
            range,
            reader: ObjectReader::new(objects),
        }))
    }

    /// True if a delete needs a search, and `found` is not from the objects and tombstones that the shard has now. Such
    /// a delete must be refused. May leave a [fault](Engine::fault).
    pub fn needs_cold_search(
        &mut self,
        database: DatabaseId,
        selection: &Selection,
        found: Option<&ColdFindings>,
    ) -> bool {
        let search = self.cold_search(database, selection);
        self.note_fault(search).flatten().is_some_and(|search| found.is_none_or(|found| found.state != search.state))
    }
}

impl ColdSearch {
    /// Runs the search. After [`FileError::Missing`] it can be repeated, and goes on where it was.
    pub fn run(&mut self) -> Result<ColdFindings, FileError> {
        let series = self.reader.with_rows(&self.candidates, self.range)?.into();
        Ok(ColdFindings { state: self.state, series })
    }
}

impl ColdFindings {
    /// Encodes the findings for an entry.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("numbers and bitmaps are encoded into memory")
    }

    /// Decodes the findings of an entry.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

/// Leaves out the incarnation of the objects, which a restore changes.
fn state_of(objects: &ViewedObjects, range: TimeRange) -> u64 {
    let deletes = objects.tombstones.iter().filter(|one| {
        one.selection.range.overlaps(range) && objects.records.iter().any(|record| record.is_hit_by(one))
    });
    let ends = [range.start(), range.end()].map(|time| time.nanos().cast_unsigned());
    let ids = objects.records.iter().flat_map(|record| [record.job, record.part.into()]);
    let numbers = ends.into_iter().chain(ids).chain(deletes.map(|one| one.index));
    xxh3_64(&Vec::from_iter(numbers.flat_map(u64::to_le_bytes)))
}

impl std::fmt::Debug for ColdSearch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ColdSearch").field("range", &self.range).finish_non_exhaustive()
    }
}
