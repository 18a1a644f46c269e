//! Index of a group: the metadata that its records add up to (vote, commit index, purge point and next index), and the
//! location of each entry.
//!
//! Pure. The same rules apply to calls, to the writer's checkpoints and to the replay, so these cannot disagree. The
//! index never reads a segment, and never decides what is durable.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::record::{Key, LogEntry, Record};

/// Everything that the log knows of a group, except its entries.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct GroupMetadata {
    /// Last vote.
    pub(super) vote: Option<Bytes>,
    /// Last known committed log id.
    pub(super) committed: Option<Bytes>,
    /// Index and log id of the last purged entry.
    pub(super) purged: Option<(u64, Bytes)>,
    /// Index of the next entry. It is always above the purge point.
    pub(super) next: u64,
}

/// Reason why a record cannot follow the ones before it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum StepError {
    /// There is a gap or an overlap.
    #[error("entry {got} where entry {expected} must follow")]
    NotContiguous { got: u64, expected: u64 },
    /// Purged entries are committed and must stay.
    #[error("cannot truncate to {next}: entries below {kept} are purged, hence committed")]
    TruncatesPurged { next: u64, kept: u64 },
    /// No index is left after the purge point.
    #[error("cannot purge up to {0}: no index would be left")]
    PurgesAll(u64),
    /// Only an existing entry can be copied.
    #[error("a copy of entry {index}, while the group has entries {kept} to {next}, the last one excluded")]
    CopyOfNothing { index: u64, kept: u64, next: u64 },
    /// Checkpoints stand only at the start of a segment.
    #[error("a checkpoint in the middle of a segment")]
    Checkpoint,
    /// No records lead to this checkpoint.
    #[error("a checkpoint of a group that purged up to {purged}, although entry {next} comes next")]
    ImpossibleCheckpoint { purged: u64, next: u64 },
}

impl GroupMetadata {
    /// Returns the index of the first entry that is not purged.
    pub(super) fn first_kept(&self) -> u64 {
        self.purged.as_ref().map_or(0, |(index, _)| index + 1)
    }

    /// Checks that a group can have this metadata. Checkpoints need the check, because they were read from a disk.
    pub(super) fn check(&self) -> Result<(), StepError> {
        match self.purged {
            Some((purged, _)) if purged >= self.next => {
                Err(StepError::ImpossibleCheckpoint { purged, next: self.next })
            }
            _ => Ok(()),
        }
    }

    fn step(&mut self, record: &Record) -> Result<(), StepError> {
        match record {
            Record::Entry(entry) if entry.index != self.next || entry.index == u64::MAX => {
                return Err(StepError::NotContiguous { got: entry.index, expected: self.next });
            }
            Record::Entry(_) => self.next += 1,
            Record::Vote(vote) => self.vote = Some(vote.clone()),
            Record::Committed(committed) => self.committed = Some(committed.clone()),
            Record::Truncate { next } if *next < self.first_kept() => {
                return Err(StepError::TruncatesPurged { next: *next, kept: self.first_kept() });
            }
            Record::Truncate { next } => self.next = self.next.min(*next),
            Record::Purge { upto: u64::MAX, .. } => return Err(StepError::PurgesAll(u64::MAX)),
            // A purge below the purge point changes nothing.
            Record::Purge { upto, .. } if *upto < self.first_kept() => {}
            Record::Purge { upto, id } => {
                self.purged = Some((*upto, id.clone()));
                self.next = self.next.max(upto + 1);
            }
            Record::Copy(entry) if entry.index < self.first_kept() || entry.index >= self.next => {
                return Err(StepError::CopyOfNothing { index: entry.index, kept: self.first_kept(), next: self.next });
            }
            Record::Copy(_) => {}
            Record::GroupRemoved | Record::Checkpoint(_) => return Err(StepError::Checkpoint),
        }
        Ok(())
    }
}

/// Location of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Location {
    /// Segment number.
    pub(super) segment: u64,
    /// Offset of the record's header in the segment.
    pub(super) offset: u64,
}

/// One entry. It is on disk, in memory, or both.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    /// Serial number of the entry in the queue. It tells the entry from a truncated one with the same index. A copy
    /// gets a new number.
    pub(super) serial: u64,
    /// Size of the entry's record in bytes, header included.
    pub(super) len: u32,
    /// Running total of the record sizes up to this entry. The total may begin at any entry, because only differences
    /// are used.
    sum: u64,
    /// Location on disk; `None` before the entry is synced.
    pub(super) location: Option<Location>,
    /// The entry, while it is cached in memory.
    pub(super) cached: Option<LogEntry>,
}

/// Number and size of some records of one group in one segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Amount {
    /// Number of records.
    pub(super) entries: u64,
    /// Size of the records in bytes, headers included.
    pub(super) bytes: u64,
}

impl Amount {
    /// Returns the amount for one record of `len` bytes.
    pub(super) fn one(len: u32) -> Self {
        Self { entries: 1, bytes: u64::from(len) }
    }
}

/// Stored records that are no longer needed, as amounts by segment number. A segment may occur more than once.
pub(super) type FreedRecords = Vec<(u64, Amount)>;

/// Index of one group: its metadata, and its entries from the first one that is kept.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupIndex {
    /// Everything except the entries.
    pub(super) metadata: GroupMetadata,
    slots: VecDeque<Slot>,
    /// During recovery: copies of entries that come before `slots`, because the entries' own segment is gone.
    copies: BTreeMap<u64, Slot>,
}

impl GroupIndex {
    /// Makes the index of a group that is only known from an older segment's checkpoint.
    pub(super) fn from_metadata(metadata: GroupMetadata) -> Self {
        Self { metadata, ..Self::default() }
    }

    /// Returns the index of the first entry that is here, or of the next one if there is none.
    pub(super) fn first(&self) -> u64 {
        self.metadata.next - self.slots.len() as u64
    }

    /// Returns the size of the entries' records in bytes.
    pub(super) fn bytes(&self) -> u64 {
        let before = self.slots.front().map_or(0, |slot| slot.sum - u64::from(slot.len));
        self.sum() - before
    }

    /// Returns the highest index up to which entries can be purged so that at least `bytes` bytes of entries stay.
    /// Returns `None` if no entry can be purged.
    pub(super) fn index_keeping(&self, bytes: u64) -> Option<u64> {
        let all = self.sum();
        let purgeable = self.slots.partition_point(|slot| all - slot.sum >= bytes);
        purgeable.checked_sub(1).map(|last| self.first() + last as u64)
    }

    fn sum(&self) -> u64 {
        self.slots.back().map_or(0, |slot| slot.sum)
    }

    /// Returns the first range of entries that are neither purged nor here. After a complete recovery there is none.
    pub(super) fn missing(&self) -> Option<RangeInclusive<u64>> {
        let mut next = self.metadata.first_kept();
        let here = self.copies.keys().copied().chain([self.first()]);
        for index in here {
            if index > next {
                return Some(next..=index - 1);
            }
            next = index.saturating_add(1);
        }
        None
    }

    /// Puts the copies from the recovery in front of the other entries. No entry may be missing.
    pub(super) fn settle(&mut self) {
        assert_eq!(self.missing(), None, "entries are missing");
        for slot in std::mem::take(&mut self.copies).into_values().rev() {
            self.slots.push_front(slot);
        }
        let mut sum = 0;
        for slot in &mut self.slots {
            sum += u64::from(slot.len);
            slot.sum = sum;
        }
    }

    /// Applies one record. `serial` is its number in the queue, and `location` its place on disk, if it is there
    /// already. Returns the stored records that are no longer needed.
    pub(super) fn step(
        &mut self,
        record: &Record,
        serial: u64,
        location: Option<Location>,
    ) -> Result<FreedRecords, StepError> {
        let (first, next) = (self.first(), self.metadata.next);
        self.metadata.step(record)?;
        let freed = match record {
            Record::Entry(entry) => {
                let len = record.encoded_len_u32();
                let sum = self.sum() + u64::from(len);
                let cached = location.is_none().then(|| entry.clone());
                self.slots.push_back(Slot { serial, len, sum, location, cached });
                FreedRecords::new()
            }
            Record::Copy(entry) => {
                self.copied(entry, record.encoded_len_u32(), serial, location);
                FreedRecords::new()
            }
            Record::Truncate { .. } => {
                drop(self.copies.split_off(&self.metadata.next));
                let gone = usize::try_from(next - self.metadata.next).unwrap_or(usize::MAX);
                let kept = self.slots.len().saturating_sub(gone);
                freed(self.slots.drain(kept..))
            }
            Record::Purge { .. } => {
                let kept = self.metadata.first_kept();
                self.copies = self.copies.split_off(&kept);
                let gone = usize::try_from(kept.saturating_sub(first)).unwrap_or(usize::MAX).min(self.slots.len());
                freed(self.slots.drain(..gone))
            }
            _ => FreedRecords::new(),
        };
        Ok(freed)
    }

    /// Records a copy of an entry that is here, or whose segment is gone. A copy without a location is not written yet,
    /// so the old location stays valid until then.
    fn copied(&mut self, entry: &LogEntry, len: u32, serial: u64, location: Option<Location>) {
        if let Some(at) = self.position(entry.index) {
            let slot = &mut self.slots[at];
            slot.serial = serial;
            slot.location = location.or(slot.location);
        } else {
            let cached = location.is_none().then(|| entry.clone());
            self.copies.insert(entry.index, Slot { serial, len, sum: 0, location, cached });
        }
    }

    fn position(&self, index: u64) -> Option<usize> {
        index.checked_sub(self.first()).and_then(|at| usize::try_from(at).ok())
    }

    /// Returns the entry at `index`, if it is here.
    pub(super) fn slot(&self, index: u64) -> Option<&Slot> {
        self.slots.get(self.position(index)?)
    }

    /// Returns the entry that was queued as `serial` at `index`, unless it has been truncated or purged since.
    pub(super) fn slot_mut(&mut self, index: u64, serial: u64) -> Option<&mut Slot> {
        let at = self.position(index)?;
        self.slots.get_mut(at).filter(|slot| slot.serial == serial)
    }

    /// Drops the cached form of the entries in `range` that are on disk. Entries leave the cache in order, so this
    /// begins with the last, and stops at one that has left.
    pub(super) fn uncache(&mut self, range: Range<u64>) {
        for index in (range.start..range.end.min(self.metadata.next)).rev() {
            match self.position(index).and_then(|at| self.slots.get_mut(at)) {
                Some(Slot { location: None, .. }) => {}
                Some(Slot { cached: cached @ Some(_), .. }) => *cached = None,
                _ => break,
            }
        }
    }

    /// Returns the entries in `[from, to)` that are here, with their indexes.
    pub(super) fn slots(&self, from: u64, to: u64) -> impl Iterator<Item = (u64, &Slot)> {
        let first = self.first();
        let start = self.position(from.max(first)).unwrap_or(0).min(self.slots.len());
        let entries = self.slots.range(start..).zip(first + start as u64..);
        entries.map(|(slot, index)| (index, slot)).take_while(move |(index, _)| *index < to)
    }
}

/// Returns the records that removed entries leave on disk.
fn freed(slots: impl IntoIterator<Item = Slot>) -> FreedRecords {
    let mut freed = FreedRecords::new();
    for slot in slots {
        let Some(at) = slot.location else { continue };
        match freed.last_mut() {
            Some((segment, amount)) if *segment == at.segment => {
                amount.entries += 1;
                amount.bytes += u64::from(slot.len);
            }
            _ => freed.push((at.segment, Amount::one(slot.len))),
        }
    }
    freed
}

/// Applies one record of any group to the metadata of all groups.
pub(super) fn step_metadata(
    groups: &mut BTreeMap<Key, GroupMetadata>,
    key: Key,
    record: &Record,
) -> Result<(), StepError> {
    if matches!(record, Record::GroupRemoved) {
        groups.remove(&key);
        return Ok(());
    }
    groups.entry(key).or_default().step(record)
}

/// Applies one record of any group to its index: see [`GroupIndex::step`].
pub(super) fn step_group(
    groups: &mut BTreeMap<Key, GroupIndex>,
    key: Key,
    record: &Record,
    serial: u64,
    location: Option<Location>,
) -> Result<FreedRecords, StepError> {
    if matches!(record, Record::GroupRemoved) {
        return Ok(groups.remove(&key).map(|group| freed(group.slots)).unwrap_or_default());
    }
    groups.entry(key).or_default().step(record, serial, location)
}

#[cfg(test)]
mod tests;
