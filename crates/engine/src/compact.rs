//! Compaction: merges small files into fewer ones, and removes deleted, expired and thinned rows, and the names of
//! series that are gone, from the disk.
//!
//! `plan` chooses the blocks. `job` merges them series by series, and commits the results with one manifest.
//! `merge_shared` is its fast way for chunks that several small series share. `series_files` merges the series table.
//!
//! Carries out only what the manifest holds already. Otherwise the files would be ahead of the state that is stored
//! with them.

mod job;
mod merge_shared;
mod plan;
mod series_files;

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_types::DatabaseId;

use self::job::CompactionJob;
pub(crate) use self::plan::FlushHistory;
use crate::Engine;
use crate::task::{Outcome, Task, TaskOutput};

impl Engine {
    /// Returns the next compaction, if there is something to compact. `partition_max` gives the longest time partition,
    /// in nanoseconds, in which old rows of a database may be merged.
    pub fn upkeep(&mut self, partition_max: impl Fn(DatabaseId) -> i64) -> Option<Task> {
        self.upkeep_within(u64::MAX, partition_max)
    }

    /// Like [`Engine::upkeep`]. In place of a merge of more than `room_bytes`, carries out the deletes in the smallest
    /// block that has any, because that frees space.
    pub fn upkeep_within(&mut self, room_bytes: u64, partition_max: impl Fn(DatabaseId) -> i64) -> Option<Task> {
        // A compaction leaves out dropped series, so it waits for the flush that holds the drop.
        let store = self.store.as_ref().filter(|_| !self.has_unflushed_drop())?;
        if let Some(inputs) = series_files::plan(store, room_bytes) {
            let (store, format) = (store.clone(), self.format);
            return Some(Task::new(move || {
                series_files::merge(&store, inputs, format).map(TaskOutput::Compacted).map(Outcome)
            }));
        }
        let (blocks, flushes) = (&store.manifest.blocks, self.flushes);
        let merge = plan::plan(blocks, flushes, &partition_max)
            .or_else(|| plan::plan_thinning(&store.manifest, flushes).filter(|_| store.manifest.tombstones.is_empty()))
            .filter(|merge| merge.blocks.iter().map(|index| blocks[*index].meta.bytes).sum::<u64>() <= room_bytes);
        if merge.is_none() && store.manifest.tombstones.is_empty() {
            return None;
        }
        let job = CompactionJob::new(self, store.clone());
        let manifest = Arc::clone(&store.manifest);
        let databases = blocks.iter().map(|record| record.meta.database);
        let longest = BTreeMap::from_iter(databases.map(|database| (database, partition_max(database))));
        Some(Task::new(move || {
            let merges =
                merge.map(|first| plan::batch(&manifest.blocks, first, room_bytes, flushes, |id| longest[&id]));
            job.run(merges.unwrap_or_default()).map(TaskOutput::Compacted).map(Outcome)
        }))
    }
}
