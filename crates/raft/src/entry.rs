//! Encoding of log entries: Raft's log id, a fixed header, and the payload. The log and the network carry the same
//! bytes. Layout: `docs/internals/formats/entry.md`. Entry kinds are stored: never renumber them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use meridian_types::{DatabaseId, RequestId, SessionId, Stamp, Timestamp, limits};
use openraft::entry::RaftEntry;
use openraft::vote::RaftLeaderId;

use crate::types::{Command, Entry, LogId, Member, Membership, Payload, TypeConfig, Vote};

type LeaderId = openraft::type_config::alias::LeaderIdOf<TypeConfig>;

/// Version of everything that this file encodes. Replicas compare checksums of these bytes (`history.rs`), so an entry
/// that is written in a later version must not be taken for another entry.
const VERSION: u8 = 1;
/// Kinds of Raft's own entries.
const KIND_BLANK: u8 = 0;
const KIND_MEMBERSHIP: u8 = 1;
/// First kind that machines may use for their entries.
pub const KIND_MACHINE_MIN: u8 = 16;

/// Fixed header of an entry that a machine applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// Kind of the payload. The machine defines the kinds from [`KIND_MACHINE_MIN`] on.
    pub kind: u8,
    /// Version of the catalogue with which the entry was routed.
    pub map_version: u64,
    /// Proposed hybrid logical time. Apply makes it strictly increasing.
    pub stamp: Stamp,
    /// The request that the entry belongs to.
    pub request: RequestId,
    /// Lowest sequence number of the request's session that is still pending.
    pub pending_from: u64,
    /// The database, for entries that have one.
    pub database: DatabaseId,
}

/// Size of the head: all bytes before the payload.
pub(crate) const HEAD_BYTES: usize = VERSION_AT + 4 + 8 + 8 + 24 + 8 + 4;
/// Offset of the version byte. It is the same in every version.
const VERSION_AT: usize = 24;

const _: () = assert!(HEAD_BYTES + limits::FRAME_BYTES_MAX <= limits::RECORD_BYTES_MAX, "a frame fits a record");

/// Error for bytes that are not an entry of a version that this binary knows. It never becomes a refusal: a reader of
/// the log halts.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EntryError {
    /// The entry has another version.
    #[error("the entry has format version {0}, this binary reads version {VERSION}")]
    Version(u8),
    /// The bytes are not an entry.
    #[error("the entry is malformed: {0}")]
    Malformed(&'static str),
}

/// Encodes an entry as head and payload, as the log and the network carry it.
pub(crate) fn encode(entry: &Entry) -> (Bytes, Bytes) {
    let (leader, index) = entry.log_id_parts();
    let mut head = BytesMut::with_capacity(HEAD_BYTES);
    head.put_u64_le(leader.term);
    head.put_u64_le(leader.node_id);
    head.put_u64_le(index);
    head.put_u8(VERSION);
    let payload = match &entry.payload {
        Payload::Blank => {
            head.put_u8(KIND_BLANK);
            Bytes::new()
        }
        Payload::Membership(membership) => {
            head.put_u8(KIND_MEMBERSHIP);
            encode_membership(membership)
        }
        Payload::Normal(command) => {
            put_header(&mut head, &command.header);
            command.payload.clone()
        }
    };
    head.resize(HEAD_BYTES, 0);
    (head.freeze(), payload)
}

fn put_header(head: &mut BytesMut, header: &Header) {
    head.put_u8(header.kind);
    head.put_u16_le(0);
    head.put_u64_le(header.map_version);
    head.put_i64_le(header.stamp.0);
    head.put_i64_le(header.request.session.birth.nanos());
    head.put_u64_le(header.request.session.nonce);
    head.put_u64_le(header.request.seq);
    head.put_u64_le(header.pending_from);
    head.put_u32_le(header.database.0);
}

/// Decodes an entry.
pub(crate) fn decode(head: &[u8], payload: Bytes) -> Result<Entry, EntryError> {
    // The version comes before the size, because another version may have a head of another size.
    match head.get(VERSION_AT) {
        Some(&VERSION) => {}
        Some(&version) => return Err(EntryError::Version(version)),
        None => return Err(EntryError::Malformed("its head is truncated")),
    }
    if head.len() != HEAD_BYTES {
        return Err(EntryError::Malformed("its head has another size"));
    }
    let mut head = head;
    let id = log_id(head.get_u64_le(), head.get_u64_le(), head.get_u64_le());
    head.advance(1);
    let kind = head.get_u8();
    let payload = match kind {
        KIND_BLANK | KIND_MEMBERSHIP if head.iter().any(|byte| *byte != 0) => {
            return Err(EntryError::Malformed("an entry of Raft's own has a header"));
        }
        KIND_BLANK if !payload.is_empty() => return Err(EntryError::Malformed("a blank entry has a payload")),
        KIND_BLANK => Payload::Blank,
        KIND_MEMBERSHIP => {
            let membership = decode_membership(payload)?;
            if membership.get_joint_config().is_empty() {
                return Err(EntryError::Malformed("its membership has no voters"));
            }
            Payload::Membership(membership)
        }
        KIND_MACHINE_MIN.. => Payload::Normal(Command { header: get_header(kind, &mut head)?, payload }),
        _ => return Err(EntryError::Malformed("its kind is unknown")),
    };
    Ok(Entry::new(id, payload))
}

fn get_header(kind: u8, head: &mut &[u8]) -> Result<Header, EntryError> {
    if head.get_u16_le() != 0 {
        return Err(EntryError::Malformed("its reserved bytes are not 0"));
    }
    let map_version = head.get_u64_le();
    let stamp = Stamp(head.get_i64_le());
    let birth = Timestamp::new(head.get_i64_le()).map_err(|_| EntryError::Malformed("its session's birth"))?;
    let session = SessionId { birth, nonce: head.get_u64_le() };
    let request = RequestId { session, seq: head.get_u64_le() };
    let pending_from = head.get_u64_le();
    Ok(Header { kind, map_version, stamp, request, pending_from, database: DatabaseId(head.get_u32_le()) })
}

pub(crate) fn log_id(term: u64, replica: u64, index: u64) -> LogId {
    LogId::new(LeaderId::new(term, replica), index)
}

/// Encodes a vote: `term:u64 replica:u64 committed:u8`.
pub(crate) fn encode_vote(vote: &Vote) -> Bytes {
    let mut bytes = BytesMut::with_capacity(17);
    bytes.put_u64_le(vote.leader_id.term);
    bytes.put_u64_le(vote.leader_id.node_id);
    bytes.put_u8(u8::from(vote.committed));
    bytes.freeze()
}

pub(crate) fn decode_vote(mut bytes: &[u8]) -> Result<Vote, EntryError> {
    if bytes.len() != 17 {
        return Err(EntryError::Malformed("a vote has 17 bytes"));
    }
    let leader = LeaderId::new(bytes.get_u64_le(), bytes.get_u64_le());
    let committed = match bytes.get_u8() {
        0 => false,
        1 => true,
        _ => return Err(EntryError::Malformed("a vote is committed or not")),
    };
    Ok(Vote { leader_id: leader, committed })
}

/// Encodes a log id: `term:u64 replica:u64 index:u64`.
pub(crate) fn encode_log_id(id: &LogId) -> Bytes {
    let mut bytes = BytesMut::with_capacity(24);
    put_log_id(&mut bytes, id);
    bytes.freeze()
}

pub(crate) fn put_log_id(bytes: &mut BytesMut, id: &LogId) {
    bytes.put_u64_le(id.leader_id.term);
    bytes.put_u64_le(id.leader_id.node_id);
    bytes.put_u64_le(id.index);
}

pub(crate) fn decode_log_id(mut bytes: &[u8]) -> Result<LogId, EntryError> {
    if bytes.len() != 24 {
        return Err(EntryError::Malformed("a log id has 24 bytes"));
    }
    Ok(log_id(bytes.get_u64_le(), bytes.get_u64_le(), bytes.get_u64_le()))
}

/// Encodes a membership: `configs:u8 (voters:u16 replica:u64*)* nodes:u16 (replica:u64 node:u32)*`.
pub(crate) fn encode_membership(membership: &Membership) -> Bytes {
    let mut bytes = BytesMut::new();
    put_membership(&mut bytes, membership);
    bytes.freeze()
}

pub(crate) fn put_membership(bytes: &mut BytesMut, membership: &Membership) {
    let configs = membership.get_joint_config();
    bytes.put_u8(u8::try_from(configs.len()).expect("a joint configuration has two parts"));
    for config in configs {
        bytes.put_u16_le(u16::try_from(config.len()).expect("a group has few voters"));
        config.iter().for_each(|replica| bytes.put_u64_le(*replica));
    }
    bytes.put_u16_le(u16::try_from(membership.nodes().count()).expect("a group has few replicas"));
    for (replica, member) in membership.nodes() {
        bytes.put_u64_le(*replica);
        bytes.put_u32_le(member.node.0);
    }
}

pub(crate) fn decode_membership(mut bytes: Bytes) -> Result<Membership, EntryError> {
    let short = |_| EntryError::Malformed("its membership is truncated");
    let mut configs = Vec::new();
    for _ in 0..bytes.try_get_u8().map_err(short)? {
        let mut config = BTreeSet::new();
        for _ in 0..bytes.try_get_u16_le().map_err(short)? {
            config.insert(bytes.try_get_u64_le().map_err(short)?);
        }
        configs.push(config);
    }
    let mut nodes = BTreeMap::new();
    for _ in 0..bytes.try_get_u16_le().map_err(short)? {
        let replica = bytes.try_get_u64_le().map_err(short)?;
        nodes.insert(replica, Member { node: meridian_types::NodeId(bytes.try_get_u32_le().map_err(short)?) });
    }
    if !bytes.is_empty() {
        return Err(EntryError::Malformed("its membership has bytes left over"));
    }
    membership(configs, nodes)
}

/// Makes a membership that can decide. openraft also takes an empty set of voters, which no replica could read back.
pub(crate) fn membership(configs: Vec<BTreeSet<u64>>, nodes: BTreeMap<u64, Member>) -> Result<Membership, EntryError> {
    let has_voters = configs.iter().all(|voters| !voters.is_empty());
    let membership = Membership::new(configs, nodes).ok().filter(|_| has_voters);
    membership.ok_or(EntryError::Malformed("its membership lacks voters or their nodes"))
}

#[cfg(test)]
pub(crate) mod tests;
