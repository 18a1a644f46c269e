//! Encoding of records and group commits. Layout: docs/internals/formats/log.md. Record kinds are stored: never
//! renumber them.
//!
//! Pure: never touches a file, and never relies on a length before it was compared with the bytes that remain.

use bytes::{Buf, BufMut, Bytes, TryGetError};
use meridian_types::{GroupId, Incarnation, Mutant, limits};

use super::index::GroupMetadata;

/// Sector size in bytes. Commits start on multiples of it, so that writing one never rewrites a sector with synced
/// bytes.
pub(super) const SECTOR: u64 = 512;

const COMMIT_MAGIC: [u8; 4] = *b"MCMT";
const COMMIT_HEADER_BYTES: usize = 24;
const RECORD_HEADER_BYTES: usize = 17;
/// Size of an entry's record without its head and payload.
pub(super) const ENTRY_OVERHEAD_BYTES: usize = RECORD_HEADER_BYTES + 12;
/// Names of the record kinds. The number of a kind is its position here, counted from 1.
pub(super) const KIND_NAMES: [&str; 8] =
    ["entry", "vote", "committed", "truncate", "purge", "group removed", "checkpoint", "copy"];

const _: () =
    assert!(limits::MESSAGE_BYTES_MAX < u32::MAX as usize / 2, "whatever a peer sends fits a record's length");

/// Key of a record: one incarnation of one group.
pub(super) type Key = (GroupId, Incarnation);

/// One entry of a group, opaque to the log. It has two parts, so that its owner does not have to copy them into one
/// buffer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LogEntry {
    /// Index in the group's log. Indexes are contiguous.
    pub(crate) index: u64,
    /// The owner's metadata of the entry: its log id and kind.
    pub(crate) head: Bytes,
    /// Content of the entry.
    pub(crate) payload: Bytes,
}

impl LogEntry {
    /// Returns the size of both parts in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.head.len() + self.payload.len()
    }
}

/// One change to the log of a group.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Record {
    /// Appends an entry after the last one.
    Entry(LogEntry),
    /// Replaces the vote.
    Vote(Bytes),
    /// Notes how far the group is committed. It is written along with other records, and never causes a sync.
    Committed(Bytes),
    /// Removes the entries from `next` on. The next entry gets the index `next`.
    Truncate { next: u64 },
    /// Removes the entries up to and including `upto`. `id` is the log id of that entry.
    Purge { upto: u64, id: Bytes },
    /// Removes the group.
    GroupRemoved,
    /// The group's metadata at the start of a segment.
    Checkpoint(GroupMetadata),
    /// Repeats the entry at this index, so that the segment that held it can be removed.
    Copy(LogEntry),
}

/// Reason why bytes are not a record.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum DecodeError {
    /// There are fewer bytes than the record claims, or the checksum does not match. The record is torn or damaged.
    #[error("its checksum or length is wrong")]
    Damaged,
    /// The checksum is right, but this version does not know the content.
    #[error("kind {0} with this body is unknown to this version: run the version that wrote it")]
    Foreign(u8),
}

impl From<TryGetError> for DecodeError {
    fn from(_: TryGetError) -> Self {
        Self::Damaged
    }
}

impl Record {
    /// Returns the number of this kind on disk.
    pub(super) fn kind(&self) -> u8 {
        match self {
            Self::Entry(_) => 1,
            Self::Vote(_) => 2,
            Self::Committed(_) => 3,
            Self::Truncate { .. } => 4,
            Self::Purge { .. } => 5,
            Self::GroupRemoved => 6,
            Self::Checkpoint(_) => 7,
            Self::Copy(_) => 8,
        }
    }

    fn body_len(&self) -> usize {
        match self {
            Self::Entry(entry) | Self::Copy(entry) => ENTRY_OVERHEAD_BYTES - RECORD_HEADER_BYTES + entry.bytes(),
            Self::Vote(bytes) | Self::Committed(bytes) => bytes.len(),
            Self::Truncate { .. } => 8,
            Self::Purge { id, .. } => 8 + id.len(),
            Self::GroupRemoved => 0,
            Self::Checkpoint(metadata) => {
                let purged = metadata.purged.as_ref().map(|(_, id)| id);
                let parts = [metadata.vote.as_ref(), metadata.committed.as_ref(), purged];
                16 + parts.into_iter().map(|part| 5 + part.map_or(0, Bytes::len)).sum::<usize>()
            }
        }
    }

    /// Returns the size of the record on disk in bytes, header included.
    pub(super) fn encoded_len(&self) -> usize {
        RECORD_HEADER_BYTES + self.body_len()
    }

    /// Returns the same size in the type that the format uses.
    pub(super) fn encoded_len_u32(&self) -> u32 {
        len_u32(self.encoded_len())
    }

    fn encode(&self, segment: u64, key: Key, buffer: &mut Vec<u8>) {
        let start = buffer.len();
        buffer.put_u32_le(len_u32(self.body_len()));
        buffer.put_u32_le(0);
        buffer.put_u8(self.kind());
        buffer.put_u32_le(key.0.0);
        buffer.put_u32_le(key.1.0);
        match self {
            Self::Entry(entry) | Self::Copy(entry) => {
                buffer.put_u64_le(entry.index);
                buffer.put_u32_le(len_u32(entry.head.len()));
                buffer.put_slice(&entry.head);
                buffer.put_slice(&entry.payload);
            }
            Self::Vote(bytes) | Self::Committed(bytes) => buffer.put_slice(bytes),
            Self::Truncate { next } => buffer.put_u64_le(*next),
            Self::Purge { upto, id } => {
                buffer.put_u64_le(*upto);
                buffer.put_slice(id);
            }
            Self::GroupRemoved => {}
            Self::Checkpoint(metadata) => {
                buffer.put_u64_le(metadata.next);
                buffer.put_u64_le(metadata.purged.as_ref().map_or(0, |(index, _)| *index));
                put_optional(buffer, metadata.vote.as_ref());
                put_optional(buffer, metadata.committed.as_ref());
                put_optional(buffer, metadata.purged.as_ref().map(|(_, id)| id));
            }
        }
        assert_eq!(buffer.len() - start, self.encoded_len(), "record of {key:?}");
        let crc = record_crc(segment, &buffer[start..start + 4], &buffer[start + 8..]);
        buffer[start + 4..start + 8].copy_from_slice(&crc.to_le_bytes());
    }

    /// Decodes the record at the start of `input`, and removes it from there. An entry shares the memory of `input`;
    /// everything else is copied.
    pub(super) fn decode(segment: u64, input: &mut Bytes) -> Result<(Key, Self), DecodeError> {
        let len = input.try_get_u32_le()?;
        let crc = input.try_get_u32_le()?;
        let covered = RECORD_HEADER_BYTES - 8 + len as usize;
        if input.len() < covered {
            return Err(DecodeError::Damaged);
        }
        let mut body = input.split_to(covered);
        if record_crc(segment, &len.to_le_bytes(), &body) != crc && !Mutant::TrustTornRecord.is_planted() {
            return Err(DecodeError::Damaged);
        }
        let kind = body.try_get_u8()?;
        let key = (GroupId(body.try_get_u32_le()?), Incarnation(body.try_get_u32_le()?));
        let record = Self::decode_body(kind, body).ok_or(DecodeError::Foreign(kind))?;
        Ok((key, record))
    }

    fn decode_body(kind: u8, mut body: Bytes) -> Option<Self> {
        let record = match kind {
            1 => Self::Entry(take_entry(&mut body)?),
            2 => Self::Vote(take_copy(&mut body)),
            3 => Self::Committed(take_copy(&mut body)),
            4 => Self::Truncate { next: body.try_get_u64_le().ok()? },
            5 => Self::Purge { upto: body.try_get_u64_le().ok()?, id: take_copy(&mut body) },
            6 => Self::GroupRemoved,
            7 => {
                let next = body.try_get_u64_le().ok()?;
                let purged = body.try_get_u64_le().ok()?;
                let vote = take_optional(&mut body)?;
                let committed = take_optional(&mut body)?;
                let purged = take_optional(&mut body)?.map(|id| (purged, id));
                Self::Checkpoint(GroupMetadata { vote, committed, purged, next })
            }
            8 => Self::Copy(take_entry(&mut body)?),
            _ => return None,
        };
        body.is_empty().then_some(record)
    }
}

/// Returns the CRC-32C of the segment's number, the length, and everything from the kind on. The number keeps records
/// of other segments from being accepted.
fn record_crc(segment: u64, len: &[u8], covered: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(crc32c::crc32c(&segment.to_le_bytes()), len), covered)
}

fn len_u32(len: usize) -> u32 {
    u32::try_from(len).expect("records are bounded by what a message or a proposal can hold, far below 4 GiB")
}

fn put_optional(buffer: &mut Vec<u8>, bytes: Option<&Bytes>) {
    buffer.put_u8(u8::from(bytes.is_some()));
    buffer.put_u32_le(bytes.map_or(0, |b| len_u32(b.len())));
    buffer.put_slice(bytes.map_or(&[], |b| b));
}

fn take_optional(body: &mut Bytes) -> Option<Option<Bytes>> {
    let there = body.try_get_u8().ok()?;
    let len = body.try_get_u32_le().ok()? as usize;
    let bytes = (len <= body.len()).then(|| Bytes::copy_from_slice(&body.split_to(len)))?;
    match there {
        0 if len == 0 => Some(None),
        1 => Some(Some(bytes)),
        _ => None,
    }
}

fn take_entry(body: &mut Bytes) -> Option<LogEntry> {
    let index = body.try_get_u64_le().ok()?;
    let head = body.try_get_u32_le().ok()? as usize;
    let head = (head <= body.len()).then(|| body.split_to(head))?;
    Some(LogEntry { index, head, payload: std::mem::take(body) })
}

fn take_copy(body: &mut Bytes) -> Bytes {
    Bytes::copy_from_slice(&std::mem::take(body))
}

/// Header of a group commit: of records that were written and synced together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CommitHeader {
    /// Size of the records in bytes.
    pub(super) length: u32,
    /// Number of records.
    pub(super) count: u32,
    /// Everything before this offset in the segment was synced when this commit was written. So a readable commit
    /// proves that unreadable bytes before this offset were damaged, not torn.
    pub(super) synced_upto: u64,
}

impl CommitHeader {
    /// Size of a commit header on disk in bytes.
    pub(super) const BYTES: usize = COMMIT_HEADER_BYTES;

    fn encode(&self, segment: u64, offset: u64) -> [u8; COMMIT_HEADER_BYTES] {
        let mut bytes = [0; COMMIT_HEADER_BYTES];
        let mut out = &mut bytes[..];
        out.put_slice(&COMMIT_MAGIC);
        out.put_u32_le(self.length);
        out.put_u32_le(self.count);
        out.put_u64_le(self.synced_upto);
        let crc = commit_crc(segment, offset, &bytes[..COMMIT_HEADER_BYTES - 4]);
        bytes[COMMIT_HEADER_BYTES - 4..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the header of the commit at `offset` of `segment`; `None` if there is no valid header.
    pub(super) fn decode(segment: u64, offset: u64, bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..COMMIT_HEADER_BYTES)?;
        let mut fields = bytes.strip_prefix(&COMMIT_MAGIC)?;
        let (length, count) = (fields.try_get_u32_le().ok()?, fields.try_get_u32_le().ok()?);
        let synced_upto = fields.try_get_u64_le().ok()?;
        let crc = commit_crc(segment, offset, &bytes[..COMMIT_HEADER_BYTES - 4]);
        (fields.try_get_u32_le() == Ok(crc) || Mutant::TrustTornRecord.is_planted()).then_some(Self {
            length,
            count,
            synced_upto,
        })
    }

    /// Returns the bytes that the whole commit takes in the segment.
    pub(super) fn span(&self) -> u64 {
        commit_span(self.length as usize)
    }
}

/// Returns the CRC-32C of the segment's number, the commit's own offset, and the fields. The offset detects a write
/// that went to the wrong place.
fn commit_crc(segment: u64, offset: u64, fields: &[u8]) -> u32 {
    let seed = crc32c::crc32c_append(crc32c::crc32c(&segment.to_le_bytes()), &offset.to_le_bytes());
    crc32c::crc32c_append(seed, fields)
}

/// Returns the bytes that a commit takes in the segment if its records take `records` bytes.
pub(super) fn commit_span(records: usize) -> u64 {
    ((COMMIT_HEADER_BYTES + records) as u64).next_multiple_of(SECTOR)
}

/// Appends one complete commit to `buffer`. The caller must write the buffer so that the commit lands at `offset` of
/// `segment`.
pub(super) fn encode_commit<'a>(
    segment: u64,
    offset: u64,
    synced_upto: u64,
    records: impl Iterator<Item = (Key, &'a Record)>,
    buffer: &mut Vec<u8>,
) {
    assert!(offset.is_multiple_of(SECTOR) && synced_upto <= offset, "commit at {offset}, synced up to {synced_upto}");
    let start = buffer.len();
    buffer.put_bytes(0, COMMIT_HEADER_BYTES);
    let mut count = 0;
    for (key, record) in records {
        record.encode(segment, key, buffer);
        count += 1;
    }
    let length = len_u32(buffer.len() - start - COMMIT_HEADER_BYTES);
    let header = CommitHeader { length, count, synced_upto };
    buffer[start..start + COMMIT_HEADER_BYTES].copy_from_slice(&header.encode(segment, offset));
    buffer.resize(start + header.span() as usize, 0);
}

/// Returns the offset of the first record in the commit at `offset`.
pub(super) fn first_record(offset: u64) -> u64 {
    offset + COMMIT_HEADER_BYTES as u64
}

#[cfg(test)]
mod tests;
