//! The state behind the log's one lock: the queue, the groups' indexes, the cache, and the disk space of the segments.
//!
//! Pure, except for file handles: never waits and never reads. A segment is never released before all records that made
//! it unneeded are synced.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use meridian_env::{File, Halt};

use super::LogCallback;
use super::index::{Amount, FreedRecords, GroupIndex, Location, Slot, step_group};
use super::record::{Key, LogEntry, Record, first_record};
use super::source::Source;
use super::space::Space;

/// Memory that a cached entry takes besides its own bytes.
const CACHED_OVERHEAD_BYTES: usize = 128;

/// One queued record, with its callback.
pub(super) struct QueueItem {
    /// `None` if the caller only waits for the records before it.
    record: Option<(Key, Record)>,
    /// Serial number in the queue, counted since the log was opened.
    serial: u64,
    done: Option<LogCallback>,
}

/// Records for one group commit.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) queued: Vec<QueueItem>,
    /// Serial number up to which all records are in this batch or in earlier ones.
    upto: u64,
    /// True if this is the last batch.
    pub(super) closes: bool,
}

/// An entry that must be copied forward.
pub(super) struct PendingCopy {
    key: Key,
    from: Location,
    source: Source,
}

/// An entry that was read for copying, with its group and its old location.
pub(super) type LoadedCopy = (Key, Location, LogEntry);

/// The state behind the lock.
pub(super) struct State {
    pub(super) groups: BTreeMap<Key, GroupIndex>,
    /// Files of the segments in use.
    pub(super) files: BTreeMap<u64, Arc<dyn File>>,
    pub(super) space: Space,
    /// Files outside the chain of segments, which must be removed.
    pub(super) unused: Vec<u64>,
    /// Files of removed segments that are kept for reuse, with their old numbers.
    pub(super) retired: Vec<(u64, Arc<dyn File>)>,
    /// Newest segment up to which no segment is needed, with the last serial number at the time when that was found.
    unneeded: Option<(u64, u64)>,
    pub(super) queue: VecDeque<QueueItem>,
    /// Newest unwritten commit note of each group, with the serial number of the last record that must be written
    /// before it.
    committed: BTreeMap<Key, (u64, Bytes)>,
    /// Serial number of the last queued record.
    serial: u64,
    /// Serial number of the last synced record.
    synced: u64,
    pub(super) closing: bool,
    cache: Cache,
}

/// Synced entries that are in memory, oldest first. Entries that have left it early count until their turn comes.
struct Cache {
    order: VecDeque<(Key, u64, u64, usize)>,
    bytes: usize,
    bytes_max: usize,
}

impl State {
    /// Makes the state of a recovered log, from its `groups` and the `files` of the segments in use. Each file comes
    /// with its size in bytes.
    pub(super) fn new(
        groups: BTreeMap<Key, GroupIndex>,
        files: BTreeMap<u64, (Arc<dyn File>, u64)>,
        cache_bytes: usize,
    ) -> Self {
        let mut space = Space::default();
        for (number, (_, bytes)) in &files {
            space.used(*number, *bytes);
        }
        for (key, group) in &groups {
            for (_, slot) in group.slots(0, u64::MAX) {
                let at = slot.location.expect("what was read back is on disk");
                space.stored(*key, at.segment, slot.len);
            }
        }
        Self {
            groups,
            files: files.into_iter().map(|(number, (file, _))| (number, file)).collect(),
            space,
            unused: Vec::new(),
            retired: Vec::new(),
            unneeded: None,
            queue: VecDeque::new(),
            committed: BTreeMap::new(),
            serial: 0,
            synced: 0,
            closing: false,
            cache: Cache { order: VecDeque::new(), bytes: 0, bytes_max: cache_bytes },
        }
    }

    /// Queues records of one group. `done` is called with the last of them.
    pub(super) fn submit(&mut self, key: Key, records: Vec<Record>, done: LogCallback) {
        if records.is_empty() {
            self.push(None);
        }
        for record in records {
            self.push(Some((key, record)));
        }
        self.queue.back_mut().expect("just pushed").done = Some(done);
    }

    /// Queues copies of the entries that are still at the location where they were read. So, in the order of the queue,
    /// a copied entry always exists. `done` is called after all copies.
    pub(super) fn submit_copies(&mut self, moved: Vec<LoadedCopy>, done: LogCallback) {
        for (key, from, entry) in moved {
            let slot = self.groups.get(&key).and_then(|group| group.slot(entry.index));
            if slot.is_some_and(|slot| slot.location == Some(from)) {
                self.push(Some((key, Record::Copy(entry))));
            }
        }
        self.push(None);
        self.queue.back_mut().expect("just pushed").done = Some(done);
    }

    fn push(&mut self, record: Option<(Key, Record)>) {
        self.serial += 1;
        if let Some((key, record)) = &record {
            let freed = step_group(&mut self.groups, *key, record, self.serial, None);
            assert!(freed.is_ok(), "{}/{}: {freed:?}", key.0, key.1);
            self.space.freed(*key, &freed.unwrap_or_default());
            if matches!(record, Record::GroupRemoved) {
                self.committed.remove(key);
            }
        }
        self.queue.push_back(QueueItem { record, serial: self.serial, done: None });
    }

    /// Notes how far a group is committed. The note is written after all records that are queued now.
    pub(super) fn save_committed(&mut self, key: Key, committed: Bytes) {
        if let Some(group) = self.groups.get_mut(&key) {
            group.metadata.committed = Some(committed.clone());
            self.committed.insert(key, (self.serial, committed));
        }
    }

    /// Takes the next batch: at most `bytes_max` bytes of records, but at least one record if there is any.
    pub(super) fn take(&mut self, bytes_max: usize) -> Batch {
        let (mut queued, mut bytes) = (Vec::new(), 0);
        while let Some(next) = self.queue.front() {
            bytes += next.encoded_len();
            if bytes > bytes_max && !queued.is_empty() {
                break;
            }
            queued.extend(self.queue.pop_front());
        }
        let upto = self.serial - self.queue.len() as u64;
        let notes = self.committed.extract_if(.., |_, (after, _)| *after <= upto);
        queued.extend(notes.map(|(key, (serial, committed))| {
            let record = Some((key, Record::Committed(committed)));
            QueueItem { record, serial, done: None }
        }));
        Batch { queued, upto, closes: self.closing && self.queue.is_empty() }
    }

    /// Records that a batch is synced. The records are in the commit at `offset` of `segment`, whose file has
    /// `file_bytes` bytes.
    pub(super) fn complete(&mut self, batch: &Batch, segment: u64, offset: u64, file_bytes: u64) {
        self.space.grown(segment, file_bytes);
        let mut at = first_record(offset);
        for queued in &batch.queued {
            let Some((key, record)) = &queued.record else { continue };
            if let Record::Entry(entry) | Record::Copy(entry) = record {
                self.stored(*key, entry, queued.serial, Location { segment, offset: at });
            }
            at += record.encoded_len() as u64;
        }
        self.synced = batch.upto;
    }

    /// Records that an entry is on disk. Its cached form may be dropped from now on, and its earlier record is no
    /// longer needed.
    fn stored(&mut self, key: Key, entry: &LogEntry, serial: u64, location: Location) {
        let group = self.groups.get_mut(&key);
        if let Some(slot) = group.and_then(|group| group.slot_mut(entry.index, serial)) {
            if let Some(before) = slot.location.replace(location) {
                self.space.freed(key, &FreedRecords::from([(before.segment, Amount::one(slot.len))]));
            }
            self.space.stored(key, location.segment, slot.len);
            if slot.cached.is_some() {
                let bytes = entry.bytes() + CACHED_OVERHEAD_BYTES;
                self.cache.order.push_back((key, entry.index, serial, bytes));
                self.cache.bytes += bytes;
            }
        }
        while self.cache.bytes > self.cache.bytes_max {
            let (key, index, serial, bytes) =
                self.cache.order.pop_front().expect("it holds the bytes that are counted");
            self.cache.bytes -= bytes;
            if let Some(slot) = self.groups.get_mut(&key).and_then(|group| group.slot_mut(index, serial)) {
                slot.cached = None;
            }
        }
    }

    /// Returns the oldest segments, if no record in them is needed and everything that made them unneeded is synced.
    /// Records that are needed later are in later segments, so a removed segment is never missed, wherever a crash cuts
    /// the log.
    pub(super) fn removable(&mut self) -> Vec<u64> {
        if self.unneeded.is_none() {
            self.unneeded = self.space.unneeded().last().map(|newest| (newest, self.serial));
        }
        let synced = self.synced;
        match self.unneeded.take_if(|(_, serial)| *serial <= synced) {
            Some((newest, _)) => self.files.range(..=newest).map(|(number, _)| *number).collect(),
            None => Vec::new(),
        }
    }

    /// Takes a retired file, with the number of its old segment. The file no longer counts towards the size of the log.
    pub(super) fn pop_retired(&mut self) -> Option<(u64, Arc<dyn File>)> {
        let retired = self.retired.pop()?;
        self.space.removed(retired.0);
        Some(retired)
    }

    /// Returns the needed entries of a segment.
    pub(super) fn remainder(&self, segment: u64) -> Vec<PendingCopy> {
        let mut moves = Vec::new();
        for (key, needed) in self.space.needed(segment) {
            let slots = self.groups.get(&key).into_iter().flat_map(|group| group.slots(0, u64::MAX));
            let here = slots.filter_map(|(index, slot)| {
                let from = slot.location.filter(|at| at.segment == segment)?;
                Some(PendingCopy { key, from, source: self.source(key, index, slot) })
            });
            moves.extend(here.take(usize::try_from(needed.entries).unwrap_or(usize::MAX)));
        }
        moves
    }

    fn source(&self, key: Key, index: u64, slot: &Slot) -> Source {
        match (&slot.cached, slot.location) {
            (Some(entry), _) => Source::Cached(entry.clone()),
            (None, Some(at)) => {
                let file = Arc::clone(self.files.get(&at.segment).expect("segments with live entries are kept"));
                Source::Stored { key, index, at, len: slot.len, file }
            }
            (None, None) => unreachable!("entry {index} of {key:?} is neither on disk nor in memory"),
        }
    }

    /// Returns the sources of the entries in `range`: at most `bytes_max` bytes, but at least one entry if there is
    /// any.
    pub(super) fn sources(&self, key: Key, range: Range<u64>, bytes_max: usize) -> Vec<Source> {
        let (mut sources, mut bytes) = (Vec::new(), 0);
        let slots = self.groups.get(&key).into_iter().flat_map(|group| group.slots(range.start, range.end));
        for (index, slot) in slots {
            let source = self.source(key, index, slot);
            bytes += source.bytes();
            if bytes > bytes_max && !sources.is_empty() {
                break;
            }
            sources.push(source);
        }
        sources
    }
}

impl Batch {
    /// Returns the records in order.
    pub(super) fn records(&self) -> impl Iterator<Item = (Key, &Record)> {
        self.queued.iter().filter_map(|queued| queued.record.as_ref()).map(|(key, record)| (*key, record))
    }
}

impl QueueItem {
    /// Returns the callback.
    pub(super) fn done(self) -> Option<LogCallback> {
        self.done
    }

    pub(super) fn encoded_len(&self) -> usize {
        self.record.as_ref().map_or(0, |(_, record)| record.encoded_len())
    }
}

impl PendingCopy {
    /// Reads the entry.
    pub(super) fn load(self) -> Result<LoadedCopy, Halt> {
        Ok((self.key, self.from, self.source.load()?))
    }
}

impl fmt::Debug for QueueItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queued").field("record", &self.record).finish_non_exhaustive()
    }
}
