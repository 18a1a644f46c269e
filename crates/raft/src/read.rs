//! Linearizable reads from the leader. They see what the machine has applied, once a majority has confirmed the
//! leader's vote. The caller chooses who asks the majority: this node, or a client that talks to the other nodes
//! anyway.
//!
//! Reads never rely on a clock. They also never rely on the commit index that openraft reports, because it lags behind
//! the commits.

mod bounded; // reads from any replica, within a staleness bound

pub(crate) mod confirm;
pub(crate) mod freshness; // staleness of one replica
pub(crate) mod indexes; // keeps the staleness known

use std::sync::Arc;

use futures::future::try_join_all;
use meridian_env::{Elapsed, Instant, deadline};
use meridian_proto::v1;
use meridian_types::{GroupId, LogIndex, LogPosition, Mutant, NodeId};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{ReadPolicy, ServerState};

use crate::entry;
use crate::group::{Group, INTERRUPTED, node};
use crate::groups::GroupSpec;
use crate::machine::Machine;
use crate::peers::Peers;
use crate::read::confirm::{Claim, confirm, no_majority};
use crate::types::Vote;

/// Reason why a read has no read index.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// This replica does not lead. Contains the leader's node, if known.
    #[error("this replica does not lead the group")]
    Moved(Option<NodeId>),
    /// No majority has confirmed the leader, or not in time.
    #[error("the read could not be confirmed: {0}")]
    Unconfirmed(String),
}

/// A group that cannot be read, and the reason.
pub type FailedRead = (GroupSpec, ReadError);

/// Reads that still need a confirmation of the leader. Their results must not be returned before that. Either this node
/// asks the other nodes, or a client has asked them for the votes that they hold.
#[derive(Debug)]
#[must_use = "a read that nothing confirms is none"]
pub struct UnconfirmedReads {
    peers: Arc<Peers>,
    specs: Vec<GroupSpec>,
    /// Claims that a majority must still confirm.
    claims: Vec<Claim>,
    until: Instant,
}

impl UnconfirmedReads {
    /// Asks the other nodes, with one call to each node that is needed. Fails with the first group that no majority has
    /// confirmed.
    pub async fn confirm(self) -> Result<(), FailedRead> {
        let Self { peers, specs, mut claims, until } = self;
        deadline(&**peers.clock(), until, confirm(&peers, &mut claims)).await.map_err(late(specs[0]))?.map_err(
            |(id, why)| {
                let spec = specs.iter().find(|spec| spec.group == id);
                (*spec.unwrap_or(&specs[0]), ReadError::Unconfirmed(why))
            },
        )
    }

    /// Returns the votes by which the groups are led, for a client that asks the other nodes itself.
    pub fn claims(&self) -> Vec<v1::Claim> {
        self.claims.iter().map(Claim::to_proto).collect()
    }
}

fn late(spec: GroupSpec) -> impl Fn(Elapsed) -> FailedRead {
    move |Elapsed| (spec, ReadError::Unconfirmed("the deadline passed".into()))
}

impl<M: Machine> Group<M> {
    /// Confirms with a majority that this replica leads. Returns the last applied index, which covers all writes that
    /// were acknowledged before the call. A read of the machine is linearizable from then on.
    pub async fn read_index(&self, until: Instant) -> Result<LogIndex, ReadError> {
        let plain = |(_, error)| error;
        let (indexes, reads) = Self::prepare_read(std::slice::from_ref(self), until).await.map_err(plain)?;
        reads.confirm().await.map_err(plain)?;
        Ok(indexes[0])
    }

    /// Prepares a read of several groups. Returns their read indexes, which the machines have reached, and the
    /// confirmations that are still needed. The machines may be read in the meantime. Fails with the first group that
    /// cannot be read.
    ///
    /// Panics if there are no groups.
    pub async fn prepare_read(
        groups: &[Self],
        until: Instant,
    ) -> Result<(Vec<LogIndex>, UnconfirmedReads), FailedRead> {
        let specs: Vec<GroupSpec> = groups.iter().map(Self::spec).collect();
        groups.iter().for_each(Self::note_use);
        let is_stale = Mutant::StaleRead.is_planted() && groups.iter().all(Self::is_leader);
        let (indexes, claims): (Vec<_>, Vec<_>) = if is_stale {
            groups.iter().map(|group| (group.status().applied.unwrap_or_default(), None)).unzip()
        } else if let Some(settled) = groups.iter().map(Self::settled_read_point).collect::<Option<Vec<_>>>() {
            settled.into_iter().map(|(index, claim)| (index, Some(claim))).unzip()
        } else {
            let read = try_join_all(groups.iter().map(|group| group.read_point(until)));
            deadline(&*groups[0].env().clock, until, read).await.map_err(late(specs[0]))??.into_iter().unzip()
        };
        let claims = claims.into_iter().flatten().collect();
        Ok((indexes, UnconfirmedReads { peers: Arc::clone(groups[0].peers()), specs, claims, until }))
    }

    /// Returns the last applied entry, if this replica takes itself for the leader and has applied one of its own term.
    /// It covers all writes that were acknowledged, unless there is a newer leader.
    pub fn leading_position(&self) -> Option<LogPosition> {
        let (index, claim) = self.settled_read_point()?;
        Some(LogPosition { term: claim.vote().leader_id.term, leader: self.spec().replica, index })
    }

    /// Returns the last vote in this replica's log, for a client that must confirm a read of the group's leader.
    pub fn held_vote(&self) -> Option<v1::HeldVote> {
        let vote = entry::decode_vote(&self.log().vote()?).ok()?.leader_id;
        let (shard, replica) = (self.spec().group.0, self.spec().replica.0);
        Some(v1::HeldVote { shard, replica, leader: vote.node_id, term: vote.term })
    }

    /// Returns a read index for any replica of the group, and the claim that a majority must still confirm. Unlike
    /// [`Group::prepare_read`], never waits and never wakes the Raft core.
    pub(crate) fn claimed_read_index(&self) -> Option<(LogIndex, Claim)> {
        self.note_use();
        let claim = self.claim().filter(|_| !self.is_damaged())?;
        let applied = self.applied_as_leader(claim.vote())?;
        // As in `settled_read_point`, writes may rely on entries of the catalogue that only followers have applied.
        let is_catalogue = self.spec().group == GroupId::META;
        Some((if is_catalogue { applied.max(self.last_logged()) } else { applied }, claim))
    }

    /// Returns the index of the last entry in the log, synced or not.
    pub(crate) fn last_logged(&self) -> LogIndex {
        LogIndex(self.log().state().last.unwrap_or(0))
    }

    /// Returns the read index, which the machine has reached, and the claim that a majority must still confirm. There
    /// is no claim if a majority has confirmed already.
    async fn read_point(&self, until: Instant) -> Result<(LogIndex, Option<Claim>), FailedRead> {
        if let Some((index, claim)) = self.settled_read_point() {
            return Ok((index, Some(claim)));
        }
        if self.is_damaged() {
            return Err((self.spec(), ReadError::Moved(None)));
        }
        // This replica does not lead, was elected just now, or may lag. openraft reports the leader, or asks the other
        // replicas itself.
        let linearizer = match self.raft().get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => linearizer,
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                return Err((self.spec(), ReadError::Moved(self.next_leader(until).await.or(node(&to)))));
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(quorum))) => {
                let why = no_majority(&self.effective(), |id| quorum.got.contains(&id));
                return Err((self.spec(), ReadError::Unconfirmed(why)));
            }
            Err(_) => return Err((self.spec(), ReadError::Unconfirmed(INTERRUPTED.into()))),
        };
        let ready = linearizer.await_ready(&self.raft()).await;
        let state = ready.map_err(|_| (self.spec(), ReadError::Unconfirmed(INTERRUPTED.into())))?;
        Ok((LogIndex(state.applied().map_or(0, |id| id.index)), None))
    }

    /// Returns the read index and the claim of a leader that has applied an entry of its own term.
    ///
    /// The vote is read before the index. Otherwise, an index of an earlier term could be combined with a later vote,
    /// and would lack writes that were acknowledged between the two.
    fn settled_read_point(&self) -> Option<(LogIndex, Claim)> {
        let claim = self.claim().filter(|_| !self.is_damaged())?;
        let index = self.applied_as_leader(claim.vote())?;
        // Routers watch the catalogue on followers too, which apply an entry before a leader with a slow disk does. A
        // write may rely on it by then. So while entries are not applied here, the read index is the commit index.
        let may_lag = self.spec().group == GroupId::META && self.log().state().last > Some(index.0);
        (!may_lag).then_some((index, claim))
    }

    /// Returns the last applied index if this replica leads under `vote`. It must have become leader after this process
    /// started, and must have applied an entry of its own term. The index covers all acknowledged writes: those of
    /// earlier leaders come before the first entry of this term, and this leader's own are recorded before they are
    /// answered. The machine may answer a write while it is still applying it, but it holds its lock then, and a reader
    /// needs the same lock.
    fn applied_as_leader(&self, vote: &Vote) -> Option<LogIndex> {
        let metrics = self.raft().metrics();
        let leads = {
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader && metrics.vote.leader_id == vote.leader_id
        };
        let applied = self.jobs().position.applied().filter(|applied| leads && applied.leader_id == vote.leader_id)?;
        Some(LogIndex(applied.index))
    }

    /// Returns this replica's claim to lead, if the last vote in its log is its own.
    fn claim(&self) -> Option<Claim> {
        let spec = self.spec();
        let vote = entry::decode_vote(&self.log().vote()?).ok()?;
        let (replica, group, incarnation) = (spec.replica.0, spec.group.0, spec.incarnation.0);
        let own = v1::GroupRef { group, incarnation, from: replica, to: replica };
        (vote.leader_id.node_id == replica).then(|| Claim::new(vote, own, self.effective()))
    }
}
