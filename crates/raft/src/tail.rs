//! Reads a group's log from outside of Raft, for backups and recoveries, and encodes the entries for a file. Layout:
//! `docs/internals/formats/backup.md`. Never changes the log.

use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use meridian_env::Halt;
use meridian_types::{LogIndex, LogPosition, Mutant, ReplicaId};
use parking_lot::Mutex;

use crate::entry::{self, EntryError, HEAD_BYTES};
use crate::log::GroupLog;
use crate::machine::Entry;
use crate::types::{LogId, Payload};

/// Bytes of entries after which one read takes no more.
const READ_BYTES_MAX: usize = 1 << 20;

/// Reader of one replica's log. While that of a running replica lives, the log is not purged, unless it is far over
/// its budget or a snapshot replaces it.
#[derive(Clone, Debug)]
pub struct LogReader {
    log: GroupLog,
    _pin: LogPin,
}

/// The pins of one replica's log.
#[derive(Default, Debug)]
pub(crate) struct LogPins(Mutex<Vec<Weak<LogIndex>>>);

/// Keeps the entries of a log from an index on, until its last clone is dropped.
#[derive(Clone, Default, Debug)]
pub struct LogPin {
    _from: Arc<LogIndex>,
}

impl LogPins {
    pub(crate) fn add(&self, from: LogIndex) -> LogPin {
        let (from, mut all) = (Arc::new(from), self.0.lock());
        all.retain(|pin| pin.strong_count() > 0);
        all.push(Arc::downgrade(&from));
        LogPin { _from: from }
    }

    /// Returns the first entry that a pin keeps.
    pub(crate) fn first_kept(&self) -> Option<LogIndex> {
        self.0.lock().iter().filter_map(|pin| pin.upgrade().map(|from| *from)).min()
    }
}

/// Consecutive entries of a log.
#[derive(Clone, Debug)]
pub struct LogTail {
    /// Indexes of all entries, including Raft's own.
    pub indexes: Range<u64>,
    /// The entries that a machine applies.
    pub entries: Vec<Entry>,
}

/// Reason why entries cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TailError {
    /// The entry is purged, replaced, or not there yet.
    #[error("the log does not hold entry {0}")]
    Missing(LogIndex),
    /// The replica was removed, or the log has failed.
    #[error(transparent)]
    Closed(#[from] Halt),
    /// The bytes are no entry.
    #[error(transparent)]
    Entry(#[from] EntryError),
}

impl LogReader {
    pub(crate) fn new(log: GroupLog, pin: LogPin) -> Self {
        Self { log, _pin: pin }
    }

    /// Waits until all entries so far are synced. Until then a crash may shorten the log.
    pub async fn synced(&self) -> Result<(), Halt> {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        self.log.append(Vec::new(), Box::new(move |result| drop(sender.send(result))));
        receiver.await.unwrap_or_else(|_| Err(Halt::new("the log's writer task was stopped")))
    }

    /// True if this entry was in the log, and no longer is.
    pub fn is_purged(&self, index: LogIndex) -> bool {
        self.log.state().purged.is_some_and(|(purged, _)| index.0 <= purged)
    }

    /// Returns the last entry, committed or not. It may be purged.
    pub async fn last(&self) -> Result<Option<LogPosition>, TailError> {
        let state = self.log.state();
        match (state.last, state.purged) {
            (last, Some((purged, id))) if last <= Some(purged) => Ok(Some(position(entry::decode_log_id(&id)?))),
            (Some(last), _) => self.position_at(LogIndex(last)).await.map(Some),
            (None, _) => Ok(None),
        }
    }

    /// Encodes some entries from `from` on, and none after `last`. Also returns the index that follows them. Fails
    /// unless the log holds `last`: only then are the earlier entries those of its leader.
    pub async fn read(&self, from: LogIndex, last: LogPosition) -> Result<(Bytes, LogIndex), TailError> {
        self.check_holds(last).await?;
        let entries = self.log.read(from.min(last.index).0, last.index.0 + 1, READ_BYTES_MAX).await?;
        if entries.first().is_none_or(|first| first.index != from.0) {
            return Err(TailError::Missing(from));
        }
        self.check_holds(last).await?;
        let mut bytes = BytesMut::new();
        let kept = entries.iter().filter(|entry| !Mutant::ShortTail.is_planted() || entry.index < last.index.0);
        kept.for_each(|entry| put(&mut bytes, &entry.head, &entry.payload));
        Ok((bytes.freeze(), LogIndex(from.0 + entries.len() as u64)))
    }

    /// Like [`LogReader::read`], decoded. Returns `None` if `from` is after `last`.
    pub async fn tail(&self, from: LogIndex, last: Option<LogPosition>) -> Result<Option<LogTail>, TailError> {
        let Some(last) = last.filter(|last| from <= last.index) else { return Ok(None) };
        Ok(Some(decode_tail(self.read(from, last).await?.0)?))
    }

    async fn check_holds(&self, wanted: LogPosition) -> Result<(), TailError> {
        if self.position_at(wanted.index).await? == wanted { Ok(()) } else { Err(TailError::Missing(wanted.index)) }
    }

    async fn position_at(&self, index: LogIndex) -> Result<LogPosition, TailError> {
        let found = self.log.read(index.0, index.0.saturating_add(1), 0).await?.pop();
        let found = found.ok_or(TailError::Missing(index))?;
        Ok(position(entry::decode(&found.head, found.payload)?.log_id))
    }
}

pub(crate) fn position(id: LogId) -> LogPosition {
    LogPosition { term: id.leader_id.term, leader: ReplicaId(id.leader_id.node_id), index: LogIndex(id.index) }
}

fn put(bytes: &mut BytesMut, head: &[u8], payload: &[u8]) {
    bytes.put_u32_le(u32::try_from(payload.len()).expect("a record of the log is smaller"));
    bytes.put_slice(head);
    bytes.put_slice(payload);
}

/// Decodes what [`LogReader::read`] returned.
pub fn decode_tail(mut bytes: Bytes) -> Result<LogTail, EntryError> {
    let mut tail = LogTail { indexes: 0..0, entries: Vec::new() };
    while tail.indexes.is_empty() || !bytes.is_empty() {
        let length = bytes.try_get_u32_le().ok().map(|length| length as usize);
        let length = length.filter(|length| bytes.len().checked_sub(*length) >= Some(HEAD_BYTES));
        let length = length.ok_or(EntryError::Malformed("it is truncated"))?;
        let entry = entry::decode(&bytes.split_to(HEAD_BYTES), bytes.split_to(length))?;
        let index = entry.log_id.index;
        if tail.indexes.is_empty() {
            tail.indexes = index..index;
        }
        if index != tail.indexes.end || index == u64::MAX {
            return Err(EntryError::Malformed("it does not follow the entry before"));
        }
        tail.indexes.end += 1;
        if let Payload::Normal(command) = entry.payload {
            tail.entries.push(Entry { index: LogIndex(index), header: command.header, payload: command.payload });
        }
    }
    Ok(tail)
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry;
    use proptest::prelude::*;

    use super::*;
    use crate::KIND_MACHINE_MIN;

    /// Entries at odd indexes are Raft's own.
    fn encoded(indexes: &[u64]) -> BytesMut {
        let mut bytes = BytesMut::new();
        for index in indexes {
            let blank = crate::types::Entry::new(entry::log_id(1, 2, *index), Payload::Blank);
            let mut head = entry::encode(&blank).0.to_vec();
            let is_own = index % 2 == 1;
            head[25] = if is_own { 0 } else { KIND_MACHINE_MIN };
            put(&mut bytes, &head, if is_own { b"" } else { b"rows" });
        }
        bytes
    }

    #[test]
    fn only_the_entries_of_the_machine_are_returned() {
        let tail = decode_tail(encoded(&[7, 8, 9]).freeze()).unwrap();
        assert_eq!(tail.indexes, 7..10);
        let entries: Vec<_> = tail.entries.iter().map(|entry| (entry.index.0, &entry.payload[..])).collect();
        assert_eq!(entries, [(8, &b"rows"[..])]);
    }

    #[test]
    fn a_gap_or_a_part_of_an_entry_is_refused() {
        assert!(decode_tail(encoded(&[7, 9]).freeze()).is_err());
        let one = encoded(&[8]).freeze();
        assert!((0..one.len()).all(|length| decode_tail(one.slice(..length)).is_err()));
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_tail_or_refused(at in 0..256_usize, byte: u8) {
            let mut bytes = encoded(&[7, 8, 9]);
            bytes[at] = byte;
            if let Ok(tail) = decode_tail(bytes.freeze()) {
                prop_assert!(tail.entries.iter().all(|entry| tail.indexes.contains(&entry.index.0)));
            }
        }
    }
}
