//! Flushes the memtable to blocks. The memtable and the replicated state are frozen after exactly one log entry, a job
//! writes them to files, and one manifest commits these. New writes go to a new memtable meanwhile.
//!
//! If the job fails, the frozen memtable stays and the next flush writes it again: its rows are nowhere else but in
//! memory and in the log.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use meridian_env::File;
use meridian_types::{DatabaseId, FieldType, SeriesNumber, TimeRange};

use crate::Engine;
use crate::block::{BlockWriter, ChunkInput};
use crate::chunk::contains;
use crate::error::StoreError;
use crate::manifest::{BlockRecord, Manifest, SeriesTableRecord, TombstoneState};
use crate::memtable::frozen::{FrozenMemtable, FrozenRows};
use crate::memtable::small_series::SmallSeries;
use crate::read::after_cutoff;
use crate::rechunk::{ChunkLimits, SealedPart, rechunk};
use crate::sealed_chunk::SealedChunk;
use crate::series_table::SeriesTable;
use crate::store::{ShardDir, Store, StoredBlock, block_name, series_table_name};
use crate::task::{Outcome, Task, TaskOutput};
use crate::tombstone::Tombstone;

/// Blocks that one flush makes of one database, about. If the rows are spread over more time partitions, these are made
/// longer.
const PARTITIONS_MAX: usize = 64;

/// The log entry up to which a flush writes, and what the engine's owner stores with it.
#[derive(Clone, Debug)]
pub struct FlushPoint {
    /// The last applied entry.
    pub index: u64,
    /// Opaque to the engine, which returns it from [`Engine::durable`].
    pub mark: Vec<u8>,
    /// The owner's own replicated state as of that entry, opaque.
    pub state: Vec<u8>,
}

impl Engine {
    /// Freezes the memtable, and returns the job that writes it to files. `point` is the last applied entry.
    /// `partition` gives the length of a database's time partitions in nanoseconds. Returns `None` if everything up to
    /// `point` is in files, or if the engine has no directory.
    pub fn freeze(&mut self, point: FlushPoint, partition: impl Fn(DatabaseId) -> i64) -> Option<Task> {
        let store = self.store.as_ref()?;
        let (dir, base) = (store.dir.clone(), Arc::clone(&store.manifest));
        if self.frozen.is_none() {
            if point.index <= base.applied {
                return None;
            }
            self.frozen = Some(Arc::new(self.freeze_memtable(point, partition)));
        }
        let frozen = Arc::clone(self.frozen.as_ref()?);
        Some(Task::new(move || write(&dir, &base, &frozen)))
    }

    /// True if the next flush removes blocks, because their database was dropped or all their rows have expired.
    pub fn has_obsolete_blocks(&self) -> bool {
        self.store.iter().flat_map(|store| &store.manifest.blocks).any(|block| {
            let database = self.databases.get(&block.meta.database);
            database.is_none_or(|db| db.cutoff.is_some_and(|cutoff| block.meta.time_max < cutoff.nanos()))
        })
    }

    /// Puts the blocks of a flush in the place of the frozen memtable.
    pub(crate) fn install_flush(&mut self, flushed: FlushOutput) {
        let FlushOutput { manifest, new_blocks, new_series_table, kept_series_tables } = flushed;
        let Some(store) = self.store.as_mut() else { return };
        store.series_tables.truncate(kept_series_tables);
        store.series_tables.extend(new_series_table);
        store.replace(manifest, new_blocks);
        let frozen = self.frozen.take().expect("a flush ends once, and the frozen memtable stays until then");
        self.series_in_files = frozen.new_series.end;
        let manifest = &store.manifest;
        let is_needed = |tombstone: &Tombstone| {
            tombstone.index > frozen.last_entry || manifest.tombstones.iter().any(|kept| kept.index == tombstone.index)
        };
        self.tombstones.retain(is_needed);
    }
}

impl Store {
    /// Switches to another manifest. `new_blocks` are those of its files that were not in use before.
    pub(crate) fn replace(&mut self, manifest: Arc<Manifest>, new_blocks: Vec<Arc<StoredBlock>>) {
        let mut all: BTreeMap<u64, Arc<StoredBlock>> =
            self.blocks.drain(..).chain(new_blocks).map(|stored| (stored.record.meta.number, stored)).collect();
        let listed = manifest.blocks.iter().map(|record| all.remove(&record.meta.number));
        self.blocks = listed.map(|stored| stored.expect("a manifest lists old blocks and new ones")).collect();
        self.manifest = manifest;
    }
}

/// The files that a flush has written and committed.
pub(crate) struct FlushOutput {
    manifest: Arc<Manifest>,
    new_blocks: Vec<Arc<StoredBlock>>,
    new_series_table: Option<Arc<dyn File>>,
    /// Number of previous files of the series table that stay.
    kept_series_tables: usize,
}

/// Writes and commits a frozen memtable, or removes its files if that fails.
fn write(dir: &ShardDir, base: &Manifest, frozen: &FrozenMemtable) -> Result<Outcome, StoreError> {
    let mut files = NewFiles::new(dir, base.next_file);
    let flushed = flush(&mut files, base, frozen);
    files.discard_after(&flushed);
    flushed.map(|flushed| Outcome(TaskOutput::Flushed(flushed)))
}

fn flush(files: &mut NewFiles<'_>, base: &Manifest, frozen: &FrozenMemtable) -> Result<FlushOutput, StoreError> {
    let dir = files.dir;
    let mut new_blocks = Vec::new();
    for (database, rows) in &frozen.rows {
        new_blocks.extend(files.write_blocks(*database, rows, base.applied + 1, frozen)?);
    }
    let (new_series_table, kept_series_tables) = files.write_series_table(base, frozen)?;
    let mut blocks = kept_blocks(base, frozen);
    blocks.extend(new_blocks.iter().map(|stored| stored.record.clone()));
    let mut series_tables = base.series_tables[..kept_series_tables].to_vec();
    series_tables.extend(new_series_table.iter().map(|(record, _)| record.clone()));
    let manifest = Manifest {
        owner: base.owner.clone(),
        applied: frozen.last_entry,
        mark: frozen.flush_point.mark.clone(),
        state: frozen.flush_point.state.clone(),
        databases: frozen.databases.clone(),
        dropped: frozen.dropped.clone(),
        next_series: frozen.new_series.end,
        tombstones: needed_tombstones(&frozen.tombstones, &blocks),
        series_tables,
        blocks,
        next_file: files.next_file,
    };
    dir.commit(base, &manifest)?;
    let new_series_table = new_series_table.map(|(_, file)| file);
    Ok(FlushOutput { manifest: Arc::new(manifest), new_blocks, new_series_table, kept_series_tables })
}

/// Returns the blocks that stay. Blocks of dropped databases and blocks with only expired rows do not.
fn kept_blocks(base: &Manifest, frozen: &FrozenMemtable) -> Vec<BlockRecord> {
    let stays = |record: &&BlockRecord| {
        let state = frozen.databases.get(&record.meta.database);
        state.is_some_and(|state| state.cutoff.is_none_or(|cutoff| record.meta.time_max >= cutoff))
    };
    base.blocks.iter().filter(stays).cloned().collect()
}

/// Returns the tombstones that may still hide rows of some block.
pub(crate) fn needed_tombstones(tombstones: &[Tombstone], blocks: &[BlockRecord]) -> Vec<TombstoneState> {
    let is_needed = |tombstone: &&Tombstone| blocks.iter().any(|block| tombstone.concerns(block));
    let state = |tombstone: &Tombstone| TombstoneState {
        database: tombstone.database,
        index: tombstone.index,
        selection: tombstone.selection.encode(),
    };
    tombstones.iter().filter(is_needed).map(state).collect()
}

/// The files that a job writes. Remembers their paths, so that the files of a failed job can be removed.
pub(crate) struct NewFiles<'a> {
    pub(crate) dir: &'a ShardDir,
    /// The number that the next file gets.
    pub(crate) next_file: u64,
    paths: Vec<std::path::PathBuf>,
}

impl<'a> NewFiles<'a> {
    pub(crate) fn new(dir: &'a ShardDir, next_file: u64) -> Self {
        Self { dir, next_file, paths: Vec::new() }
    }

    /// Removes the files of a job that failed. After an error of the disk the files stay: the manifest that names them
    /// may be in place or not. Then the node halts, and the next start removes the files that are not needed.
    pub(crate) fn discard_after<T>(&self, result: &Result<T, StoreError>) {
        if matches!(result, Err(StoreError::Full(_) | StoreError::Damaged(_))) {
            self.discard();
        }
    }

    pub(crate) fn discard(&self) {
        self.paths.iter().for_each(|path| self.dir.discard(path));
    }

    fn next_number(&mut self) -> u64 {
        let number = self.next_file;
        self.next_file += 1;
        self.paths.push(self.dir.temporary_file(number));
        number
    }

    /// Begins a block.
    pub(crate) fn create_block(&mut self, database: DatabaseId) -> Result<BlockWriter, StoreError> {
        let number = self.next_number();
        let path = self.dir.temporary_file(number);
        BlockWriter::create(&*self.dir.disk, &path, number, database)
            .map_err(|error| StoreError::io(format_args!("making {}", path.display()), &error))
    }

    /// Finishes a block and opens it for reading. `record` completes the manifest's record of the file.
    pub(crate) fn finish_block(
        &mut self,
        writer: BlockWriter,
        record: impl FnOnce(crate::block::BlockMeta) -> BlockRecord,
    ) -> Result<Arc<StoredBlock>, StoreError> {
        let meta = writer.finish().map_err(|error| StoreError::io("ending a block", &error))?;
        let name = block_name(&meta);
        self.dir.rename_temporary(meta.number, &name)?;
        self.paths.push(self.dir.file(&name));
        self.dir.open_block(&record(meta))
    }

    /// Writes the frozen rows of one database, one block for each time partition. `first_entry` is the first log entry
    /// whose rows may be among them.
    fn write_blocks(
        &mut self,
        database: DatabaseId,
        rows: &FrozenRows,
        first_entry: u64,
        frozen: &FrozenMemtable,
    ) -> Result<Vec<Arc<StoredBlock>>, StoreError> {
        let Some(range) = after_cutoff(frozen.cutoff(database), TimeRange::ALL) else { return Ok(Vec::new()) };
        let Some((min, max)) = rows.span() else { return Ok(Vec::new()) };
        let partition = partition_length(frozen.partitions[&database], min.max(range.start().nanos()), max);
        let limits = ChunkLimits { rows_max: frozen.rows_max, partition };
        let (recent, writers) = (limits.partition_of(min), BTreeMap::new());
        let mut writer = PartitionedWriter { files: self, database, range, limits, recent, frozen, writers };
        let mut small_series = SmallSeries::default();
        for series in &rows.series {
            let is_small = small_series.add(series, &rows.buffer);
            if !is_small || small_series.is_full() {
                writer.add_small_series(&small_series)?;
                small_series.clear();
            }
            if !is_small {
                writer.add_series((series.measurement, series.number), series.rows.sealed(&rows.buffer, range))?;
            }
        }
        writer.add_small_series(&small_series)?;
        let writers = writer.writers;
        let record = |meta| BlockRecord { meta, first: first_entry, last: frozen.last_entry, clean: 0, partition };
        writers.into_values().map(|writer| self.finish_block(writer, record)).collect()
    }

    /// Writes the new series to a file of the series table, if there are any. Also returns how many of the previous
    /// files stay: the new file takes over the content of files that are not much larger than itself. So there are few
    /// files, and each series is rewritten seldom.
    fn write_series_table(
        &mut self,
        base: &Manifest,
        frozen: &FrozenMemtable,
    ) -> Result<(NewSeriesTable, usize), StoreError> {
        let first = if frozen.rewrites_series { 0 } else { frozen.new_series.start };
        let previous = if frozen.rewrites_series { &[][..] } else { &base.series_tables };
        let mut table = SeriesTable::of(frozen.keys.range(first..frozen.new_series.end));
        if table.is_empty() {
            return Ok((None, previous.len()));
        }
        let mut kept = previous.len();
        let mut bytes = table.bytes();
        while let Some(record) = previous[..kept].last().filter(|record| record.bytes <= 2 * bytes) {
            bytes += record.bytes;
            kept -= 1;
        }
        if let Some(oldest) = previous.get(kept) {
            table = SeriesTable::of(frozen.keys.range(oldest.first.0..frozen.new_series.end));
        }
        let number = self.next_number();
        let record = table.write(&*self.dir.disk, &self.dir.temporary_file(number), number)?;
        self.dir.rename_temporary(number, &series_table_name(&record))?;
        self.paths.push(self.dir.file(&series_table_name(&record)));
        let file = self.dir.open_series_table(&record)?;
        Ok((Some((record, file)), kept))
    }
}

type NewSeriesTable = Option<(SeriesTableRecord, Arc<dyn File>)>;

/// Writes the rows of one database to one block for each time partition.
struct PartitionedWriter<'m, 'p> {
    files: &'m mut NewFiles<'p>,
    database: DatabaseId,
    /// Times that are not expired.
    range: TimeRange,
    limits: ChunkLimits,
    /// Start of the partition that was found last. The next time probably is in it, too, and finding one takes a
    /// division.
    recent: i64,
    frozen: &'m FrozenMemtable,
    /// By the start of their partition.
    writers: BTreeMap<i64, BlockWriter>,
}

impl PartitionedWriter<'_, '_> {
    /// Writes the rows of a series, given in log order. Series come in order of their numbers. `numbers` are those of
    /// the measurement and of the series.
    fn add_series(&mut self, numbers: (SeriesNumber, SeriesNumber), rows: Vec<SealedChunk>) -> Result<(), StoreError> {
        let (frozen, limits) = (self.frozen, self.limits);
        let types = &frozen.types[&numbers.0];
        let parts: Vec<SealedPart> = rows.into_iter().map(SealedPart::whole).collect();
        let partition = |chunk: &SealedChunk| limits.partition_of(chunk.span().map_or(0, |(first, _)| first));
        for chunks in rechunk(&parts, types, self.range, limits)?.chunk_by(|a, b| partition(a) == partition(b)) {
            write_series(self.writer(partition(&chunks[0]))?, numbers, chunks, types)?;
        }
        Ok(())
    }

    /// Writes small series, as many at once as possible.
    fn add_small_series(&mut self, small_series: &SmallSeries) -> Result<(), StoreError> {
        let (frozen, range, mut index) = (self.frozen, self.range, 0);
        while index < small_series.len() {
            let series = small_series.get(index);
            let ((number, _), (first, last)) = (series.series_range(), series.span());
            let measurement = series.measurement();
            let partition = self.partition_of(first);
            if !contains(range, first) || !contains(range, last) || partition != self.partition_of(last) {
                self.add_series((measurement, number), vec![SealedChunk::Columns(Arc::new(series.chunk()))])?;
                index += 1;
                continue;
            }
            let io = |error| StoreError::io("writing a block", &error);
            let room = self.writer(partition)?.room_for_small_series(measurement).map_err(io)?;
            let group = small_series.group(index, room, |(first, last)| {
                contains(range, first)
                    && contains(range, last)
                    && partition == self.partition_of(first)
                    && partition == self.partition_of(last)
            });
            self.writer(partition)?.add_small_series(&group, &frozen.types[&measurement]);
            index += group.series_count();
        }
        Ok(())
    }

    fn partition_of(&mut self, time: i64) -> i64 {
        // The first partition begins at `i64::MIN`, which is no multiple of the length.
        if self.recent == i64::MIN || !(0..self.limits.partition).contains(&time.saturating_sub(self.recent)) {
            self.recent = self.limits.partition_of(time);
        }
        self.recent
    }

    /// Returns the block of a partition, and begins one if there is none.
    fn writer(&mut self, partition: i64) -> Result<&mut BlockWriter, StoreError> {
        Ok(match self.writers.entry(partition) {
            btree_map::Entry::Occupied(entry) => entry.into_mut(),
            btree_map::Entry::Vacant(entry) => entry.insert(self.files.create_block(self.database)?),
        })
    }
}

/// Adds the chunks of one series to a block. `numbers` are those of the measurement and of the series.
pub(crate) fn write_series(
    writer: &mut BlockWriter,
    numbers: (SeriesNumber, SeriesNumber),
    chunks: &[SealedChunk],
    types: &[FieldType],
) -> Result<(), StoreError> {
    let chunks = chunks.iter().map(|chunk| match chunk {
        SealedChunk::Columns(chunk) => ChunkInput::Chunk(chunk),
        SealedChunk::Encoded(encoded) => ChunkInput::Encoded(encoded),
    });
    writer.add_series(numbers, chunks, types).map_err(|error| StoreError::io("writing a block", &error))
}

/// Returns a length of partitions that splits the times from `min` to `max` into about [`PARTITIONS_MAX`] or fewer.
/// Doubles the wanted length until it does.
fn partition_length(wanted: i64, min: i64, max: i64) -> i64 {
    let mut length = wanted;
    while max.abs_diff(min) / length.unsigned_abs() >= PARTITIONS_MAX as u64 {
        length = length.saturating_mul(2);
    }
    length
}
