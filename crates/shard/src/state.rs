//! State that a shard keeps beside the engine's, as bytes in the manifest: stamp, request table, fences, seal and
//! change index. Layout: docs/internals/formats/manifest.md. The order of variants and fields is stored: only append,
//! never reorder.

use meridian_types::{
    ClusterVersion, Code, Failure, Incarnation, LogIndex, Mutant, SessionId, ShardId, Stamp, Timestamp, Witness,
};
use serde::{Deserialize, Serialize};

use crate::fences::ShardFences;
use crate::forgotten::ForgottenBirths;
use crate::requests::{Outcome, RequestTable, SessionParts};
use crate::seal::SealState;
use crate::{ChangeIndex, REQUEST_TABLE_LIMITS, Reply, Shard};

/// First layout: the state alone. Written while the shard follows the rules of the first cluster version.
const PLAIN: u8 = 1;
/// Second layout: the cluster version comes before the state.
const VERSION: u8 = 2;
/// Third layout: the fences follow. Written once there is one.
const FENCED: u8 = 3;
/// Fourth layout: the seal and the high-water marks follow the fences.
const MARKED: u8 = 4;
/// Fifth layout: the change index follows. Written by the rules of 0.3.
const INDEXED: u8 = 5;
/// Sixth layout: the ranges of forgotten births follow. Written from the rules of 0.4 on.
const RANGED: u8 = 6;

/// The decoded state.
#[derive(Debug)]
pub(crate) struct ShardState {
    pub(crate) version: ClusterVersion,
    pub(crate) stamp: Stamp,
    pub(crate) requests: RequestTable<Reply>,
    pub(crate) fences: ShardFences,
    pub(crate) sealing: SealState,
    pub(crate) change_index: Option<ChangeIndex>,
}

#[derive(Serialize, Deserialize)]
struct State {
    stamp: Stamp,
    floor: Option<Timestamp>,
    sessions: Vec<Session>,
}

#[derive(Serialize, Deserialize)]
struct Session {
    id: SessionId,
    pending_from: u64,
    used: Stamp,
    outcomes: Vec<(u64, u32, StoredReply)>,
}

/// Reply that a repeated request gets.
#[derive(Serialize, Deserialize)]
enum StoredReply {
    Written { at: StoredWitness, points: u64 },
    Refused { code: u16, message: String, retry_after_ms: Option<u32> },
    Dropped,
    Deleted { at: StoredWitness },
    Cut,
    Marked { index: LogIndex },
    DeletedWithBorder { at: StoredWitness, border: Timestamp },
}

#[derive(Serialize, Deserialize)]
struct StoredWitness {
    shard: ShardId,
    incarnation: Incarnation,
    index: LogIndex,
    stamp: Stamp,
}

/// Error for bytes that are no state of a version known here.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum StateError {
    #[error("the shard's state has format version {0}, this binary reads versions {PLAIN} to {RANGED}")]
    Version(u8),
    #[error("the shard's state cannot be read")]
    Malformed,
}

/// Encodes the state of a shard for [`decode`].
pub(super) fn encode(shard: &Shard) -> Vec<u8> {
    let Shard { version, stamp, requests, fences, sealing, change_index, .. } = shard;
    let (ForgottenBirths { floor, ranges }, sessions) = (requests.forgotten(), requests.parts());
    let session = |parts: SessionParts<Reply>| Session {
        id: parts.id,
        pending_from: parts.pending_from,
        used: parts.used,
        outcomes: parts.outcomes.into_iter().map(|(seq, o)| (seq, o.check, stored(o.reply))).collect(),
    };
    let sessions = sessions.filter(|_| !Mutant::DropRequests.is_planted()).map(session).collect();
    let state = State { stamp: *stamp, floor: *floor, sessions };
    let encoded = match *version {
        ClusterVersion::V0_1 => postcard::to_vec(&(PLAIN, state)),
        ClusterVersion::V0_2 if fences.is_empty() => postcard::to_vec(&(VERSION, version, state)),
        ClusterVersion::V0_2 => postcard::to_vec(&(FENCED, version, state, fences)),
        ClusterVersion::V0_3 => postcard::to_vec(&(INDEXED, version, state, fences, sealing, change_index)),
        _ => postcard::to_vec(&(RANGED, version, state, fences, sealing, change_index, ranges)),
    };
    encoded.expect("numbers and texts are encoded into memory")
}

/// Decodes any of the layouts.
pub(crate) fn decode(bytes: &[u8]) -> Result<ShardState, StateError> {
    let (&layout, mut body) = bytes.split_first().ok_or(StateError::Malformed)?;
    if !(PLAIN..=RANGED).contains(&layout) {
        return Err(StateError::Version(layout));
    }
    let version = if layout >= VERSION { take(&mut body)? } else { ClusterVersion::V0_1 };
    let state: State = take(&mut body)?;
    let fences = if layout >= FENCED { take(&mut body)? } else { ShardFences::new() };
    let sealing = if layout >= MARKED { take(&mut body)? } else { SealState::default() };
    let change_index: Option<ChangeIndex> = if layout >= INDEXED { Some(take(&mut body)?) } else { None };
    let ranges = if layout >= RANGED { take(&mut body)? } else { Vec::new() };
    let forgotten = ForgottenBirths { floor: state.floor, ranges };
    if change_index.as_ref().is_some_and(|index| !index.is_sound()) || !forgotten.is_sound() {
        return Err(StateError::Malformed);
    }
    // The request table relies on this: ids and sequence numbers rise, and no session was used after the last entry.
    let is_sound = |session: &Session| session.used <= state.stamp && session.outcomes.is_sorted_by(|a, b| a.0 < b.0);
    if !state.sessions.iter().all(is_sound) || !state.sessions.is_sorted_by(|a, b| a.id < b.id) {
        return Err(StateError::Malformed);
    }
    let sessions: Option<Vec<_>> = state.sessions.into_iter().map(session).collect();
    let sessions = sessions.ok_or(StateError::Malformed)?;
    let requests = RequestTable::restore(REQUEST_TABLE_LIMITS, forgotten, sessions);
    Ok(ShardState { version, stamp: state.stamp, requests, fences, sealing, change_index })
}

fn take<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, StateError> {
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|_| StateError::Malformed)?;
    *bytes = rest;
    Ok(value)
}

fn session(stored: Session) -> Option<SessionParts<Reply>> {
    let outcome = |(seq, check, stored)| Some((seq, Outcome { check, reply: reply(stored)? }));
    let outcomes: Option<Vec<_>> = stored.outcomes.into_iter().map(outcome).collect();
    Some(SessionParts { id: stored.id, pending_from: stored.pending_from, used: stored.used, outcomes: outcomes? })
}

fn stored(reply: Reply) -> StoredReply {
    let at = |w: Witness| StoredWitness { shard: w.shard, incarnation: w.incarnation, index: w.index, stamp: w.stamp };
    match reply {
        Reply::Written { witness, points, .. } => StoredReply::Written { at: at(witness), points },
        Reply::Refused(failure) => StoredReply::Refused {
            code: failure.code as u16,
            message: failure.message,
            retry_after_ms: failure.retry_after_ms,
        },
        Reply::Dropped => StoredReply::Dropped,
        Reply::Deleted { witness, newest_border: None } => StoredReply::Deleted { at: at(witness) },
        Reply::Deleted { witness, newest_border: Some(border) } => {
            StoredReply::DeletedWithBorder { at: at(witness), border }
        }
        Reply::Cut => StoredReply::Cut,
        Reply::Marked { index } => StoredReply::Marked { index },
        Reply::Batch(_) => unreachable!("each write of a batch is recorded by itself"),
    }
}

fn reply(stored: StoredReply) -> Option<Reply> {
    let at = |w: StoredWitness| Witness { shard: w.shard, incarnation: w.incarnation, index: w.index, stamp: w.stamp };
    Some(match stored {
        StoredReply::Written { at: w, points } => Reply::Written { witness: at(w), points, series: Vec::new() },
        StoredReply::Refused { code, message, retry_after_ms } => {
            let mut failure = Failure::new(Code::from_number(code)?, message);
            failure.retry_after_ms = retry_after_ms;
            Reply::Refused(failure)
        }
        StoredReply::Dropped => Reply::Dropped,
        StoredReply::Deleted { at: w } => Reply::Deleted { witness: at(w), newest_border: None },
        StoredReply::DeletedWithBorder { at: w, border } => {
            Reply::Deleted { witness: at(w), newest_border: Some(border) }
        }
        StoredReply::Cut => Reply::Cut,
        StoredReply::Marked { index } => Reply::Marked { index },
    })
}

#[cfg(test)]
mod tests {
    use meridian_types::RequestId;

    use super::*;

    fn request(birth: i64, seq: u64) -> RequestId {
        RequestId { session: SessionId { birth: Timestamp::new(birth).expect("in range"), nonce: 3 }, seq }
    }

    fn example() -> RequestTable<Reply> {
        let witness = Witness { shard: ShardId(4), incarnation: Incarnation(1), index: LogIndex(9), stamp: Stamp(100) };
        let mut requests = RequestTable::new(REQUEST_TABLE_LIMITS);
        let written = Outcome { check: 7, reply: Reply::Written { witness, points: 5, series: Vec::new() } };
        requests.record(request(1, 5), 5, Stamp(100), written);
        let refused = Reply::Refused(Failure::new(Code::TypeConflict, "no").retry_after_ms(5));
        requests.record(request(2, 0), 0, Stamp(101), Outcome { check: 8, reply: refused });
        requests.record(
            request(2, 1),
            0,
            Stamp(102),
            Outcome { check: 9, reply: Reply::Deleted { witness, newest_border: None } },
        );
        requests
    }

    fn shard_at(version: ClusterVersion, stamp: i64, requests: RequestTable<Reply>) -> Shard {
        Shard { version, stamp: Stamp(stamp), requests, ..crate::tests::shard() }
    }

    #[test]
    fn what_is_stored_comes_back_and_answers_alike() {
        let before = example();
        for (written, first) in
            [(ClusterVersion::V0_1, 1), (ClusterVersion::V0_2, 2), (ClusterVersion::V0_3, 5), (ClusterVersion::V0_4, 6)]
        {
            let bytes = encode(&shard_at(written, 102, example()));
            assert_eq!(bytes[0], first, "older releases read their own layouts alone");
            let ShardState { version, stamp, requests: after, .. } = decode(&bytes).expect("it was just encoded");
            assert_eq!((version, stamp), (written, Stamp(102)));
            for (id, check) in
                [(request(1, 5), 7), (request(1, 4), 7), (request(2, 0), 8), (request(2, 1), 9), (request(2, 2), 0)]
            {
                assert_eq!(after.find(id, check), before.find(id, check), "{id:?}");
            }
            assert_eq!(encode(&shard_at(version, stamp.0, after)), bytes);
        }
    }

    /// These bytes are in stored manifests. If this test fails, the format needs a new version.
    #[test]
    fn states_are_written_as_they_were() {
        let empty = |version| shard_at(version, 3, RequestTable::new(REQUEST_TABLE_LIMITS));
        assert_eq!(encode(&empty(ClusterVersion::V0_1)), [1, 6, 0, 0]);
        assert_eq!(encode(&empty(ClusterVersion::V0_2)), [2, 2, 6, 0, 0]);
        let database = meridian_types::DatabaseId(4);
        let mut shard = empty(ClusterVersion::V0_3);
        shard.fences.insert(database, 9);
        shard.sealing = SealState {
            seal: crate::Seal { attempt: 7, border: Timestamp::new(10).ok() },
            marks: [(database, Timestamp::new(8).expect("in range"))].into_iter().collect(),
        };
        assert_eq!(decode(&[3, 3, 6, 0, 0, 1, 4, 9]).expect("the third layout").fences, shard.fences);
        let marked = decode(&[4, 3, 6, 0, 0, 1, 4, 9, 7, 1, 20, 1, 4, 16]).expect("the fourth layout");
        assert_eq!((&marked.sealing, marked.change_index), (&shard.sealing, None));
        let frame = meridian_frame::Frame::check(crate::tests::frame(1)).expect("a frame");
        shard.change_index.note_write(database, LogIndex(5), &frame);
        shard.change_index.note_delete(database, LogIndex(6), &[8]);
        let indexed = encode(&shard);
        assert_eq!(indexed, [5, 3, 6, 0, 0, 1, 4, 9, 7, 1, 20, 1, 4, 16, 1, 4, 1, 0, 2, 5, 1, 4, 6, 1, 8, 0]);
        shard.change_index = decode(&indexed).expect("it was just encoded").change_index.expect("the fifth layout");
        assert_eq!(encode(&shard), indexed);

        let ranges = vec![(Timestamp::new(2).expect("in range"), Timestamp::new(3).expect("in range"))];
        let forgotten = ForgottenBirths { floor: Timestamp::new(1).ok(), ranges };
        let requests = RequestTable::restore(REQUEST_TABLE_LIMITS, forgotten.clone(), Vec::new());
        let ranged = encode(&shard_at(ClusterVersion::V0_4, 3, requests));
        assert_eq!(ranged, [6, 4, 6, 1, 2, 0, 0, 0, 0, 0, 0, 0, 0, 1, 4, 6]);
        assert_eq!(decode(&ranged).expect("the sixth layout").requests.forgotten(), &forgotten);
    }

    #[test]
    fn other_bytes_are_refused() {
        let bytes = encode(&shard_at(ClusterVersion::V0_3, 102, example()));
        assert!(matches!(decode(&[7]), Err(StateError::Version(7))));
        let ahead = encode(&shard_at(ClusterVersion::V0_1, 101, example()));
        assert!(matches!(decode(&ahead), Err(StateError::Malformed)), "a session was used after the last entry");
        (0..bytes.len()).for_each(|at| assert!(decode(&bytes[..at]).is_err(), "cut at {at}"));
    }
}
