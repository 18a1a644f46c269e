//! Merges several blocks into one, series by series, with memory for one series at a time.
//!
//! Carries out only deletes and cutoffs that the manifest holds already. Otherwise the files would be ahead of the
//! state that is stored with them.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_types::{DatabaseId, FieldType, SeriesNumber, TimeRange, Timestamp};

use super::merge_shared::SharedChunkMerger;
use super::plan;
use crate::Engine;
use crate::block::{BlockScan, BlockWriter};
use crate::error::StoreError;
use crate::flush::{NewFiles, needed_tombstones, write_series};
use crate::index::key_pages::KeyPages;
use crate::manifest::{BlockRecord, Manifest};
use crate::read::after_cutoff;
use crate::rechunk::{ChunkLimits, SealedPart, rechunk};
use crate::store::{ShardDir, StoredBlock};
use crate::task::{Outcome, Task, TaskOutput};
use crate::tombstone::{self, Tombstone};

/// The files that a compaction has written and committed.
pub(crate) struct CompactionOutput {
    manifest: Arc<Manifest>,
    /// `None` if no row was left.
    new_block: Option<Arc<StoredBlock>>,
}

/// A compaction with all of its inputs.
struct CompactionJob {
    dir: ShardDir,
    base: Arc<Manifest>,
    /// In log order.
    inputs: Vec<Arc<StoredBlock>>,
    /// The partition length of the new block.
    partition: i64,
    /// The tombstones that the manifest holds.
    tombstones: Vec<Tombstone>,
    /// The measurement number of each series, by series number.
    measurement_of: Vec<SeriesNumber>,
    keys: KeyPages,
    /// Column types of each measurement, by the measurement's number.
    types: BTreeMap<SeriesNumber, Arc<[FieldType]>>,
    rows_max: usize,
}

impl Engine {
    /// Returns the next compaction, if there is something to compact. `partition_max` gives the longest time partition,
    /// in nanoseconds, in which old rows of a database may be merged.
    pub fn upkeep(&mut self, partition_max: impl Fn(DatabaseId) -> i64) -> Option<Task> {
        self.upkeep_within(u64::MAX, partition_max)
    }

    /// Like [`Engine::upkeep`]. In place of a merge of more than `room_bytes`, carries out the deletes in the smallest
    /// block that has any, because that frees space.
    pub fn upkeep_within(&mut self, room_bytes: u64, partition_max: impl Fn(DatabaseId) -> i64) -> Option<Task> {
        // A compaction leaves out the series of a dropped measurement, so it waits for the flush that holds the drop.
        let store = self.store.as_ref().filter(|_| !self.has_unflushed_drop())?;
        let base = Arc::clone(&store.manifest);
        let is_in_manifest = |t: &&Tombstone| base.tombstones.iter().any(|kept| kept.index == t.index);
        let tombstones: Vec<Tombstone> = self.tombstones.iter().filter(is_in_manifest).cloned().collect();
        let has_deletes = |record: &BlockRecord| tombstones.iter().any(|tombstone| tombstone.concerns(record));
        let plan::CompactionPlan { mut blocks, mut partition } = plan::plan(&base.blocks, has_deletes, partition_max)?;
        if blocks.iter().map(|index| base.blocks[*index].meta.bytes).sum::<u64>() > room_bytes {
            let with_deletes = base.blocks.iter().enumerate().filter(|(_, record)| has_deletes(record));
            let (index, smallest) = with_deletes.min_by_key(|(_, record)| record.meta.bytes)?;
            blocks = vec![index];
            partition = smallest.partition;
        }
        let inputs: Vec<_> = blocks.into_iter().map(|index| Arc::clone(&store.blocks[index])).collect();
        if inputs.iter().any(|input| !self.databases.contains_key(&input.record.meta.database)) {
            // The database was dropped, and the next flush removes the file.
            return None;
        }
        let measurements = self.databases.values().flat_map(|db| db.measurements.values());
        let job = CompactionJob {
            dir: store.dir.clone(),
            inputs,
            partition,
            tombstones,
            measurement_of: self.series.measurements.clone(),
            keys: self.series.keys.clone(),
            types: measurements.filter_map(|m| Some((m.identity()?.number, m.types().into()))).collect(),
            rows_max: self.chunk_rows_max,
            base,
        };
        Some(Task::new(move || job.run()))
    }

    /// Puts the block of a compaction in the place of its inputs.
    pub(crate) fn install_compaction(&mut self, compacted: CompactionOutput) {
        let CompactionOutput { manifest, new_block } = compacted;
        let Some(store) = self.store.as_mut() else { return };
        store.replace(manifest, new_block.into_iter().collect());
        let manifest = &store.manifest;
        let is_needed =
            |t: &Tombstone| t.index > manifest.applied || manifest.tombstones.iter().any(|kept| kept.index == t.index);
        self.tombstones.retain(is_needed);
    }
}

impl CompactionJob {
    fn run(self) -> Result<Outcome, StoreError> {
        let mut files = NewFiles::new(&self.dir, self.base.next_file);
        let compacted = self.write(&mut files);
        files.discard_after(&compacted);
        compacted.map(|compacted| Outcome(TaskOutput::Compacted(compacted)))
    }

    fn write(&self, files: &mut NewFiles<'_>) -> Result<CompactionOutput, StoreError> {
        let records = || self.inputs.iter().map(|input| &input.record);
        let entries = records().map(|record| record.first).min().zip(records().map(|record| record.last).max());
        let (Some(any), Some((first, last))) = (records().next(), entries) else {
            return Err(StoreError::Io("a merge of no blocks".into()));
        };
        let mut writer = files.create_block(any.meta.database)?;
        let has_rows = self.merge(&mut writer)?;
        let record = |meta| BlockRecord { meta, first, last, clean: self.base.applied, partition: self.partition };
        let new_block = if has_rows { Some(files.finish_block(writer, record)?) } else { None };
        if new_block.is_none() {
            files.discard();
        }
        let is_input =
            |record: &BlockRecord| self.inputs.iter().any(|input| input.record.meta.number == record.meta.number);
        let mut blocks: Vec<BlockRecord> =
            self.base.blocks.iter().filter(|record| !is_input(record)).cloned().collect();
        blocks.extend(new_block.iter().map(|stored| stored.record.clone()));
        blocks.sort_by_key(|record| (record.first, record.meta.number));
        let tombstones = needed_tombstones(&self.tombstones, &blocks);
        let manifest = Manifest { tombstones, blocks, next_file: files.next_file, ..(*self.base).clone() };
        self.dir.commit(&self.base, &manifest)?;
        Ok(CompactionOutput { manifest: Arc::new(manifest), new_block })
    }

    /// Writes all series that have rows left. Returns true if there was one.
    fn merge(&self, writer: &mut BlockWriter) -> Result<bool, StoreError> {
        let database = self.inputs[0].record.meta.database;
        let cutoff = self.base.databases.get(&database).and_then(|state| state.cutoff);
        let cutoff = cutoff.and_then(|nanos| Timestamp::new(nanos).ok());
        let Some(range) = after_cutoff(cutoff, TimeRange::ALL) else { return Ok(false) };
        let scans = self.inputs.iter().map(|input| BlockScan::start(&input.block));
        let mut scans = scans.collect::<Result<Vec<_>, _>>()?;
        let mut has_rows = false;
        while let Some(number) = scans.iter().filter_map(BlockScan::series).min() {
            // If the measurement is unknown, it or its database was dropped, and the series is skipped.
            let measurement = self.measurement_of.get(number.0 as usize).copied();
            if let Some((measurement, types)) = measurement.and_then(|m| Some((m, self.types.get(&m)?))) {
                let measurement_of = &self.measurement_of;
                let mut merger = SharedChunkMerger { writer, measurement_of, types, range };
                if self.tombstones.is_empty()
                    && (copy_shared_chunk(merger.writer, &mut scans, number, range)?
                        || merger.merge(number, &mut scans)?)
                {
                    has_rows = true;
                    continue;
                }
                has_rows |= self.merge_series(writer, &mut scans, (measurement, number), types, range)?;
            }
            for scan in scans.iter_mut().filter(|scan| scan.series() == Some(number)) {
                scan.next_series()?;
            }
        }
        Ok(has_rows)
    }

    /// Merges the rows of one series from all blocks whose scans are at it. Returns true if the series has rows left.
    fn merge_series(
        &self,
        writer: &mut BlockWriter,
        scans: &mut [BlockScan],
        (measurement, number): (SeriesNumber, SeriesNumber),
        types: &[FieldType],
        range: TimeRange,
    ) -> Result<bool, StoreError> {
        let is_here = |scan: &BlockScan| scan.series() == Some(number);
        let identity = self.keys.get(number);
        let mut parts = Vec::new();
        for (input, scan) in self.inputs.iter().zip(scans).filter(|(_, scan)| is_here(scan)) {
            let hidden = |identity| tombstone::hidden(&self.tombstones, identity, input.record.deletes_after()).into();
            let hidden: Arc<[TimeRange]> = identity.map(hidden).unwrap_or_default();
            let chunks = scan.chunks(range)?.into_iter();
            parts.extend(chunks.map(|rows| SealedPart { rows, hidden: Arc::clone(&hidden) }));
        }
        // All inputs are of one partition, so there is no need to split by time.
        let limits = ChunkLimits { rows_max: self.rows_max, partition: i64::MAX };
        let chunks = rechunk(&parts, types, range, limits)?;
        if !chunks.is_empty() {
            write_series(writer, (measurement, number), &chunks, types)?;
        }
        Ok(!chunks.is_empty())
    }
}

/// Copies the shared chunk that begins with series `number`, if no other block has rows of its series. Returns true if
/// so.
fn copy_shared_chunk(
    writer: &mut BlockWriter,
    scans: &mut [BlockScan],
    number: SeriesNumber,
    range: TimeRange,
) -> Result<bool, StoreError> {
    let Some(index) = scans.iter().position(|scan| scan.series() == Some(number)) else { return Ok(false) };
    let others = scans.iter().enumerate().filter(|(other, _)| *other != index);
    let before = others.filter_map(|(_, scan)| scan.series()).min();
    let Some(shared) = scans[index].take_shared_chunk(before, range)? else { return Ok(false) };
    writer.add_shared_chunk(&shared).map_err(|error| StoreError::io("writing a block", &error))?;
    Ok(true)
}
