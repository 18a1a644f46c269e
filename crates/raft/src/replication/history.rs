//! Detects entries in this replica's log that contradict the leader's log and that openraft cannot simply truncate:
//! this replica knows them to be committed, or they have the same log ids as the leader's entries. Both cases need a
//! fault that Raft does not cover. Another replica came back without entries that it had acknowledged, from an older
//! copy of its directory or from a disk that lied about its syncs, and a majority has agreed on other entries since. A
//! replica that has lost its last vote may even lead twice in one term, and assign the same log ids again.
//!
//! openraft must never be asked to truncate such entries. Instead, the replica goes back to its machine's files, which
//! are mostly older than these entries, and applies the log anew. If the files already hold such entries, they are
//! damaged.

use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use meridian_env::Halt;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use tonic::Status;

use crate::background::EndReason;
use crate::entry;
use crate::group::Group;
use crate::log::{GroupLog, LogEntry};
use crate::machine::{JobError, Machine, decode_mark};
use crate::types::{LogId, TypeConfig, Vote};

/// An entry of the leader, at an index where this replica may have another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LeaderEntry {
    id: LogId,
    /// Checksum of the entry's bytes, if the leader has sent it.
    crc: Option<u32>,
}

/// Returns the checksum of the entry at `index`; `None` if the log does not hold the entry. The checksum tells
/// different entries with the same log id apart.
pub(crate) async fn crc_at(log: &GroupLog, index: u64) -> Option<u32> {
    entry_at(log, index).await.map(|entry| crc(&entry.head, &entry.payload))
}

fn crc(head: &[u8], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(head), payload)
}

async fn entry_at(log: &GroupLog, index: u64) -> Option<LogEntry> {
    let entries = log.read(index, index + 1, 0).await.ok()?;
    entries.into_iter().find(|entry| entry.index == index)
}

/// Limits the leader's commit index to the last entry for which the request itself shows that this replica has the same
/// one. openraft takes over the commit index even if it refuses the request, and would apply its own entries up to
/// there.
fn bound_commit(request: &mut AppendEntriesRequest<TypeConfig>, agrees: bool) {
    let last = request.entries.last().map(RaftEntry::log_id).or(request.prev_log_id).filter(|_| agrees);
    if request.leader_commit.map(|id| id.index) > last.map(|id| id.index) {
        request.leader_commit = last;
    }
}

impl<M: Machine> Group<M> {
    /// Returns the requests of one append stream, up to the first one that contradicts this replica's history.
    /// `previous_crc` is the checksum of the entry before the first request's entries.
    pub(crate) fn check_requests(
        self,
        requests: BoxStream<'static, AppendEntriesRequest<TypeConfig>>,
        previous_crc: Option<u32>,
    ) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
        let last = self.log().state().last;
        futures::stream::unfold((requests, previous_crc, false), move |(mut requests, previous_crc, agrees)| {
            let group = self.clone();
            async move {
                let mut request = requests.next().await?;
                group.check_history(group.known(&request, previous_crc, last)).await.ok()?;
                let agrees = agrees || group.agrees(request.prev_log_id).await;
                bound_commit(&mut request, agrees);
                Some((request, (requests, None, agrees)))
            }
        })
    }

    /// Refuses a heartbeat that contradicts this replica's history.
    pub(crate) async fn check_heartbeat(&self, request: &mut AppendEntriesRequest<TypeConfig>) -> Result<(), Status> {
        self.check_history(self.known(request, None, None)).await?;
        let is_news = request.leader_commit.map(|id| id.index) > self.settled().map(|id| id.index);
        bound_commit(request, is_news && self.agrees(request.prev_log_id).await);
        Ok(())
    }

    /// Returns the entries of a request that this replica may already have: those up to the last committed one, or up
    /// to `last` in the log. Returns none as long as the leader sends new entries only. `previous_crc` is the checksum
    /// of the entry before the request's first one.
    fn known(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        previous_crc: Option<u32>,
        last: Option<u64>,
    ) -> Vec<LeaderEntry> {
        let settled = self.settled();
        let is_settled = |id: &LogId| settled.is_some_and(|settled| id.index <= settled.index && *id != settled);
        let previous = request.prev_log_id.filter(|id| previous_crc.is_some() || is_settled(id));
        let previous = previous.map(|id| LeaderEntry { id, crc: previous_crc });
        let reach = last.max(settled.map(|settled| settled.index));
        let known = request.entries.iter().take_while(|entry| Some(entry.log_id().index) <= reach);
        let entries = known.map(|one| {
            let (head, payload) = entry::encode(one);
            LeaderEntry { id: one.log_id(), crc: Some(crc(&head, &payload)) }
        });
        let known: Vec<LeaderEntry> = previous.into_iter().chain(entries).collect();
        // openraft tells a deposed leader that it is deposed. The last entries of such a leader may be anything.
        if known.is_empty() || !self.is_led_by(&request.vote) { Vec::new() } else { known }
    }

    /// True if this replica knows of no later leader than the one of this vote.
    pub(crate) fn is_led_by(&self, vote: &Vote) -> bool {
        let own = self.log().vote().and_then(|own| entry::decode_vote(&own).ok());
        own.is_none_or(|own| own.leader_id <= vote.leader_id)
    }

    /// True if this replica has the entry that precedes the request. It then has all earlier entries of the leader,
    /// too.
    async fn agrees(&self, previous: Option<LogId>) -> bool {
        let Some(id) = previous else { return true };
        if self.log().state().purged.is_some_and(|(upto, _)| id.index <= upto) {
            return true;
        }
        self.id_at(id.index).await == Some(id)
    }

    /// Refuses a request if it contradicts this replica's history in a way that openraft cannot repair. The replica
    /// then goes back to its files.
    async fn check_history(&self, known: Vec<LeaderEntry>) -> Result<(), Status> {
        for leader_entry in known {
            if self.contradicts(&leader_entry).await {
                let group = self.clone();
                self.env().spawn(async move { group.roll_back(leader_entry).await });
                let why = "this replica takes back what it has applied: its group has agreed on something else";
                return Err(Status::unavailable(why));
            }
        }
        Ok(())
    }

    /// Returns the last entry that this replica must not give up: it is applied, or openraft knows it to be committed.
    fn settled(&self) -> Option<LogId> {
        let committed = self.log().state().committed.and_then(|id| entry::decode_log_id(&id).ok());
        committed.into_iter().chain(self.jobs().position.reached()).max_by_key(|id| id.index)
    }

    /// True if this replica has another entry in that place and knows it to be committed, or if its entry has the same
    /// log id but other bytes. Purged entries cannot be compared.
    async fn contradicts(&self, leader_entry: &LeaderEntry) -> bool {
        let settled = self.settled();
        let Some(own) = entry_at(self.log(), leader_entry.id.index).await else {
            return settled.is_some_and(|settled| settled.index == leader_entry.id.index && settled != leader_entry.id);
        };
        match entry::decode(&own.head, own.payload.clone()) {
            Ok(entry) if entry.log_id() == leader_entry.id => {
                leader_entry.crc.is_some_and(|crc| crc != self::crc(&own.head, &own.payload))
            }
            _ => settled.is_some_and(|settled| settled.index >= leader_entry.id.index),
        }
    }

    pub(crate) async fn id_at(&self, index: u64) -> Option<LogId> {
        let own = entry_at(self.log(), index).await?;
        entry::decode(&own.head, own.payload).ok().map(|own| own.log_id())
    }

    /// Resets the machine to its files, and then applies the leader's entries that follow.
    async fn roll_back(&self, leader_entry: LeaderEntry) {
        let _lock = self.run_lock().lock().await;
        if self.jobs().ended().is_some() || !self.contradicts(&leader_entry).await {
            return;
        }
        let (group, replica) = (self.spec().group, self.spec().replica);
        tracing::error!(
            %group, %replica, entry = leader_entry.id.index,
            "the group has agreed on other entries than this replica has: another replica came back without what it \
             had acknowledged, from a backup or a disk that lied; this one goes back to its files"
        );
        if !self.stop_run().await {
            return;
        }
        match self.jobs().reopen().await {
            Ok(()) => {}
            Err(JobError::Halt(halt)) => return crate::groups::halt(self.halted(), halt),
            Err(error) => return self.jobs().note_end(EndReason::Damaged(error.to_string())),
        }
        match self.cut_log(&leader_entry).await {
            Ok(true) => drop(self.begin_run(self.run().timing).await),
            Ok(false) => {
                let why = "they hold entries that the group has not agreed on";
                self.jobs().note_end(EndReason::Damaged(why.into()));
            }
            Err(halt) => crate::groups::halt(self.halted(), halt),
        }
    }

    /// Cuts the log back to the state of the files, as far as openraft cannot do that itself. Returns true if the files
    /// are older than the leader's entry.
    async fn cut_log(&self, leader_entry: &LeaderEntry) -> Result<bool, Halt> {
        let files = self.machine().read().applied().map(|mark| decode_mark(&mark)).transpose();
        let files = files.map_err(|error| Halt::new(format!("{}: {error}", self.spec().group)))?;
        let applied = files.and_then(|(applied, _)| applied);
        if leader_entry.id.index == 0 || applied.is_some_and(|applied| applied.index >= leader_entry.id.index) {
            return Ok(false);
        }
        // Entries that are known to be committed are applied without asking another replica. So only those in the files
        // may count as committed, or else the entry that formed the group.
        let committed = applied.or(self.id_at(0).await);
        committed.iter().for_each(|id| self.log().save_committed(entry::encode_log_id(id)));
        if self.id_at(leader_entry.id.index).await == Some(leader_entry.id) {
            // To openraft, entries with the same log id are the same entry, so this one must be removed here. Those
            // before it stay: they include the membership, and a replica that has forgotten the other members would
            // lead alone.
            self.log().truncate_after(leader_entry.id.index.checked_sub(1)).await?;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::entry::log_id;
    use crate::types::Entry;

    #[test]
    fn a_commit_reaches_no_farther_than_what_is_known_to_agree() {
        let told = |previous, entries: &[LogId], commit, agrees| {
            let entry = |id: &LogId| Entry::new(*id, EntryPayload::Blank);
            let mut request = AppendEntriesRequest {
                vote: Vote::new_committed(3, 2),
                prev_log_id: previous,
                entries: entries.iter().map(entry).collect(),
                leader_commit: commit,
            };
            bound_commit(&mut request, agrees);
            request.leader_commit
        };
        let of_old_leader = Some(log_id(2, 1, 16));
        assert_eq!(told(None, &[], of_old_leader, true), None, "a heartbeat to a replica of which nothing is known");
        assert_eq!(told(Some(log_id(1, 1, 7)), &[], of_old_leader, true), Some(log_id(1, 1, 7)));
        assert_eq!(told(Some(log_id(1, 1, 7)), &[], of_old_leader, false), None, "it has another entry there");
        let entries = [log_id(1, 1, 8), log_id(3, 2, 9)];
        assert_eq!(told(Some(log_id(1, 1, 7)), &entries, Some(log_id(1, 1, 8)), true), Some(log_id(1, 1, 8)));
        assert_eq!(told(Some(log_id(1, 1, 7)), &entries, of_old_leader, true), Some(log_id(3, 2, 9)));
    }
}
