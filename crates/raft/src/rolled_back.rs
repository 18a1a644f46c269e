//! Elections with a replica whose directory was rolled back. It may have lost entries that it had acknowledged, so a
//! majority with it may lack committed entries. Until it has caught up with a leader, it therefore gives and gets a
//! vote only if all voters answer, and none has a newer log than the candidate.
//!
//! If it took no part at all, a cluster whose machines were all restored from images would never elect a leader.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::join_all;
use meridian_env::deadline;
use meridian_proto::v1;
use meridian_types::{NodeId, ReplicaId};
use openraft::raft::AppendEntriesRequest;
use tonic::metadata::MetadataMap;

use crate::entry;
use crate::group::Group;
use crate::machine::Machine;
use crate::peers::{Peers, Purpose};
use crate::types::{LogId, TypeConfig};
use crate::wire;

/// Metadata key by which a candidate says that it may have lost entries.
const CANDIDATE_KEY: &str = "meridian-may-lack-entries";

/// Progress of a replica towards the state of its group, since its process has started.
#[derive(Debug, Default)]
pub(crate) struct CatchUpProgress {
    /// The first commit index that a leader has sent. No entry beyond it was committed before the start.
    target: OnceLock<u64>,
    is_complete: AtomicBool,
}

impl CatchUpProgress {
    /// True if the replica may have lost entries.
    pub(crate) fn may_lack_entries(&self, peers: &Peers) -> bool {
        !self.is_complete.load(Ordering::Relaxed) && peers.generations.is_rolled_back()
    }
}

/// Marks a request for a vote as that of a candidate which may have lost entries.
pub(crate) fn mark_candidate(request: &mut MetadataMap) {
    request.insert(CANDIDATE_KEY, 1.into());
}

pub(crate) fn is_marked(request: &MetadataMap) -> bool {
    request.contains_key(CANDIDATE_KEY)
}

impl<M: Machine> Group<M> {
    /// True if this replica has led since its process started, or a leader has reached it.
    pub fn has_had_leader(&self) -> bool {
        self.has_caught_up() || self.network().progress.target.get().is_some()
    }

    /// True if this replica has led since its process started, or has applied all that was committed before.
    pub fn has_caught_up(&self) -> bool {
        let CatchUpProgress { target, is_complete } = &*self.network().progress;
        let has_applied = |target: &u64| self.reached().is_some_and(|reached| reached.0 >= *target);
        if !is_complete.load(Ordering::Relaxed) && (self.is_leader() || target.get().is_some_and(has_applied)) {
            is_complete.store(true, Ordering::Relaxed);
        }
        is_complete.load(Ordering::Relaxed)
    }

    /// Notes the commit index of a leader. A new leader knows it only once it has committed an entry of its own.
    pub(crate) fn note_leader_commit(&self, request: &AppendEntriesRequest<TypeConfig>) {
        let target = &self.network().progress.target;
        if target.get().is_none()
            && let Some(commit) = request.leader_commit.filter(|commit| commit.leader_id == request.vote.leader_id)
            && self.is_led_by(&request.vote)
        {
            target.get_or_init(|| commit.index);
        }
    }

    /// True unless a vote for a candidate whose log ends with `last` could lose committed entries.
    pub(crate) async fn may_support(&self, candidate: ReplicaId, last: Option<LogId>, is_marked: bool) -> bool {
        if !is_marked && (!self.peers().generations.is_rolled_back() || self.has_caught_up()) {
            return true;
        }
        // openraft compares the candidate's log with that of this replica.
        let (own, voters) = (self.spec().replica, self.members().voters);
        let others = voters.into_iter().filter(|(replica, _)| ![own, candidate].contains(replica));
        let ends = join_all(others.map(|(replica, node)| self.ask_last_entry(replica, node))).await;
        ends.into_iter().all(|end| end.is_some_and(|end| end <= last))
    }

    /// Returns the id of the last entry in this replica's log, also if it is purged.
    pub(crate) async fn last_entry(&self) -> Option<LogId> {
        let log = self.log().state();
        let purged = log.purged.and_then(|(_, id)| entry::decode_log_id(&id).ok());
        match log.last {
            Some(index) => self.id_at(index).await.max(purged),
            None => purged,
        }
    }

    /// Returns `None` if the replica does not answer.
    async fn ask_last_entry(&self, replica: ReplicaId, node: NodeId) -> Option<Option<LogId>> {
        let (peers, spec) = (self.peers(), self.spec());
        let group =
            v1::GroupRef { group: spec.group.0, incarnation: spec.incarnation.0, from: spec.replica.0, to: replica.0 };
        let mut request = tonic::Request::new(group);
        peers.identify(node, request.metadata_mut());
        let mut client = peers.client(node, Purpose::Control).ok()?;
        let until = peers.clock().now() + peers.timeout(node);
        let reply = deadline(&**peers.clock(), until, client.last_entry(request)).await.ok()?.ok()?;
        wire::id_in(reply.into_inner().last).ok()
    }
}
