//! Converts openraft's messages to protobuf and back. Incoming messages are checked here, because openraft asserts that
//! its peers behave, and adds numbers without checking for overflow. No message from a peer may make it panic.

use meridian_proto::v1;
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};

use crate::entry::{self, EntryError};
use crate::types::{LogId, TypeConfig, Vote};

/// Highest term that is accepted from a peer. Every election adds one. Half of the range leaves more elections than a
/// cluster can ever hold, even after a peer has made up a term.
const TERM_MAX: u64 = u64::MAX / 2;

fn term_in(term: u64) -> Result<u64, EntryError> {
    if term > TERM_MAX {
        return Err(EntryError::Malformed("its term is one that no election reaches"));
    }
    Ok(term)
}

pub(crate) fn vote_out(vote: &Vote) -> v1::Vote {
    v1::Vote { term: vote.leader_id.term, replica: vote.leader_id.node_id, committed: vote.committed }
}

pub(crate) fn vote_in(vote: Option<v1::Vote>) -> Result<Vote, EntryError> {
    let vote = vote.ok_or(EntryError::Malformed("a vote is missing"))?;
    let leader_id = openraft::impls::leader_id_adv::LeaderId { term: term_in(vote.term)?, node_id: vote.replica };
    Ok(Vote { leader_id, committed: vote.committed })
}

pub(crate) fn id_out(id: &LogId) -> v1::LogId {
    v1::LogId { term: id.leader_id.term, replica: id.leader_id.node_id, index: id.index }
}

fn one_id_in(id: v1::LogId) -> Result<LogId, EntryError> {
    log_id_in(entry::log_id(id.term, id.replica, id.index))
}

/// Checks a log id that arrived in another message than those below, such as an applied mark.
pub(crate) fn log_id_in(id: LogId) -> Result<LogId, EntryError> {
    term_in(id.leader_id.term)?;
    with_successor(id)
}

pub(crate) fn id_in(id: Option<v1::LogId>) -> Result<Option<LogId>, EntryError> {
    id.map(one_id_in).transpose()
}

fn with_successor(id: LogId) -> Result<LogId, EntryError> {
    if id.index == u64::MAX {
        return Err(EntryError::Malformed("no entry follows the last index"));
    }
    Ok(id)
}

pub(crate) fn append_out(group: v1::GroupRef, request: AppendEntriesRequest<TypeConfig>) -> v1::AppendRequest {
    let entries = request.entries.iter().map(|e| {
        let (head, payload) = entry::encode(e);
        v1::Entry { head, payload }
    });
    v1::AppendRequest {
        group: Some(group),
        vote: Some(vote_out(&request.vote)),
        previous: request.prev_log_id.as_ref().map(id_out),
        committed: request.leader_commit.as_ref().map(id_out),
        entries: entries.collect(),
        previous_crc: None,
    }
}

pub(crate) fn append_in(request: v1::AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, EntryError> {
    let vote = vote_in(request.vote)?;
    if !vote.committed {
        return Err(EntryError::Malformed("an append comes from a leader, and its vote is not committed"));
    }
    let (previous, committed) = (id_in(request.previous)?, id_in(request.committed)?);
    let entries: Result<Vec<_>, _> = request.entries.into_iter().map(|e| entry::decode(&e.head, e.payload)).collect();
    let entries = entries?;
    let mut last = previous;
    for entry in &entries {
        let id = with_successor(entry.log_id())?;
        if id.index != last.map_or(0, |last| last.index + 1) {
            return Err(EntryError::Malformed("the entries of an append do not follow each other"));
        }
        if last.is_some_and(|last| id.leader_id < last.leader_id) {
            return Err(EntryError::Malformed("an entry of an append has an earlier leader than the one before it"));
        }
        last = Some(id);
    }
    // The leaders of the entries never go back, so the last entry has the latest one. This check bounds their terms as
    // well.
    if last.max(committed).is_some_and(|id| id.leader_id > vote.leader_id) {
        return Err(EntryError::Malformed("an append names an entry of a later leader than its own"));
    }
    Ok(AppendEntriesRequest { vote, prev_log_id: previous, entries, leader_commit: committed })
}

/// Encodes the reply to an append or a heartbeat.
pub(crate) fn appended_out(result: AppendResult<TypeConfig>) -> v1::AppendReply {
    use v1::append_reply::Result as Part;
    let result = match result {
        Ok(last) => Part::Appended(v1::Appended { last: last.as_ref().map(id_out), partial: false }),
        // Without the hint, the leader finds the last common entry by a binary search.
        Err(AppendError::Conflict { log_id, hint: _ }) => Part::Conflict(id_out(&log_id)),
        Err(AppendError::HigherVote(vote)) => Part::HigherVote(vote_out(&vote)),
    };
    v1::AppendReply { result: Some(result) }
}

/// Decodes the reply to one request of a stream.
pub(crate) fn appended_in(reply: v1::AppendReply) -> Result<AppendResult<TypeConfig>, EntryError> {
    use v1::append_reply::Result as Part;
    Ok(match reply.result.ok_or(EntryError::Malformed("an append's result is missing"))? {
        Part::Appended(appended) => Ok(id_in(appended.last)?),
        Part::Conflict(at) => Err(AppendError::Conflict { log_id: one_id_in(at)?, hint: None }),
        Part::HigherVote(vote) => Err(AppendError::HigherVote(vote_in(Some(vote))?)),
    })
}

/// Decodes the reply to a heartbeat that named the entry `previous`.
pub(crate) fn heartbeat_reply_in(
    reply: v1::AppendReply,
    previous: Option<LogId>,
) -> Result<AppendResult<TypeConfig>, EntryError> {
    match appended_in(reply)? {
        // Nodes of 0.3 and earlier do not repeat the entry.
        Ok(_) => Ok(Ok(previous)),
        Err(AppendError::Conflict { .. }) if previous.is_none() => {
            Err(EntryError::Malformed("a heartbeat that names no entry is answered with a conflict"))
        }
        refused => Ok(refused),
    }
}

pub(crate) fn vote_request_out(group: v1::GroupRef, request: &VoteRequest<TypeConfig>) -> v1::VoteRequest {
    v1::VoteRequest {
        group: Some(group),
        vote: Some(vote_out(&request.vote)),
        last: request.last_log_id.as_ref().map(id_out),
        leader_transfer: request.leadership_transfer_from.is_some(),
    }
}

/// Decodes a request for the vote of a replica that holds `own`.
pub(crate) fn vote_request_in(request: v1::VoteRequest, own: Vote) -> Result<VoteRequest<TypeConfig>, EntryError> {
    let vote = vote_in(request.vote)?;
    if vote.committed {
        return Err(EntryError::Malformed("a vote that is asked for is committed already"));
    }
    // A successor stands in the term after that of the leader which hands over. So the message need not name that
    // leader, and a transfer that was delayed from an earlier term does not depose the present one.
    let is_successor = request.leader_transfer && vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
    Ok(VoteRequest { vote, last_log_id: id_in(request.last)?, leadership_transfer_from: is_successor.then_some(own) })
}

pub(crate) fn vote_reply_out(reply: &VoteResponse<TypeConfig>) -> v1::VoteReply {
    v1::VoteReply {
        vote: Some(vote_out(&reply.vote)),
        granted: reply.vote_granted,
        last: reply.last_log_id.as_ref().map(id_out),
    }
}

pub(crate) fn vote_reply_in(reply: v1::VoteReply) -> Result<VoteResponse<TypeConfig>, EntryError> {
    Ok(VoteResponse { vote: vote_in(reply.vote)?, vote_granted: reply.granted, last_log_id: id_in(reply.last)? })
}

#[cfg(test)]
mod tests;
