//! Group membership: replicas join as learners, become voters, and leave. Changes run one at a time. Each request names
//! the complete result, so that the next leader can repeat it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Elapsed, Instant};
use meridian_types::{LogIndex, NodeId, ReplicaId};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, ServerState};

use crate::disks::DiskLevel;
use crate::group::{Group, INTERRUPTED, node};
use crate::liveness::cadence::Cadence;
use crate::machine::Machine;
use crate::types::{LogId, Member, StoredMembership, TypeConfig};

/// Time for which a replica counts as running after its last heartbeat answer. Many heartbeats fit in it, but no
/// restart does.
const ALIVE: Duration = Duration::from_secs(1);

/// The replicas of a group, with their nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Members {
    /// Replicas that count for a majority. While the group changes, both the old and the new voters.
    pub voters: BTreeMap<ReplicaId, NodeId>,
    /// Replicas that follow the log and do not vote.
    pub learners: BTreeMap<ReplicaId, NodeId>,
    /// True if a change is half done. Old and new voters must then both agree, until the change is requested again.
    pub is_changing: bool,
}

/// Names the last change of a group's members. A later request can demand that there was no other one since.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MembershipId(Option<LogId>);

/// Replicas that are not to vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Others {
    /// They leave the group, except for its readers.
    Leave,
    /// They follow its log.
    Follow,
}

/// A voter that could take over from the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Successor {
    /// The replica.
    pub replica: ReplicaId,
    /// Node of the replica.
    pub node: NodeId,
    /// Last entry that it is known to have.
    pub last: Option<LogIndex>,
}

/// Reason why a membership is not known to have changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MembershipError {
    /// This replica does not lead. Contains the leader's node, if known. A change of voters has two steps, and the
    /// first may be committed: ask the leader again.
    #[error("this replica does not lead the group")]
    Moved(Option<NodeId>),
    /// Another change is not finished, or came between the two steps of this one. Try again.
    #[error("another change of the group's membership is not finished")]
    InProgress,
    /// Certainly not changed. A replica must be a learner before it becomes a voter, so that it has the data.
    #[error("{0} is not a learner of the group: add it first")]
    NotALearner(ReplicaId),
    /// Certainly not changed: a group needs voters.
    #[error("a group without voters decides nothing")]
    NoVoters,
    /// Certainly not changed. A replica never moves to another node; a new replica takes its place.
    #[error("{0} is on {1}: a replica on another node is another replica")]
    Elsewhere(ReplicaId, NodeId),
    /// The membership may have changed, or may still do so. Try again.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

fn members_of(membership: &StoredMembership) -> Members {
    let membership = membership.membership();
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let (voters, learners) = membership
        .nodes()
        .map(|(replica, member)| (ReplicaId(*replica), member.node))
        .partition(|(replica, _)| voters.contains(&replica.0));
    Members { voters, learners, is_changing: membership.get_joint_config().len() > 1 }
}

impl<M: Machine> Group<M> {
    /// Returns the members of the group, as far as this replica knows.
    pub fn members(&self) -> Members {
        members_of(&self.effective())
    }

    /// Returns the nodes of the voters, without a look at the learners, of which the catalogue has many.
    pub(crate) fn voter_nodes(&self) -> Vec<NodeId> {
        let effective = self.effective();
        let membership = effective.membership();
        membership.voter_ids().filter_map(|id| Some(membership.get_node(&id)?.node)).collect()
    }

    /// Returns the members that a majority has agreed on. [`Group::members`] may still be undone.
    pub fn committed_members(&self) -> Members {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        members_of(&metrics.committed_membership_config)
    }

    /// Names the last change of the members, as far as this replica knows.
    pub fn membership_id(&self) -> MembershipId {
        MembershipId(*self.effective().log_id())
    }

    /// Adds a learner, which follows the log and does not vote. It may start with no data at all. Calling this again
    /// changes nothing.
    pub async fn add_learner(&self, replica: ReplicaId, on: NodeId, at: Instant) -> Result<(), MembershipError> {
        self.add_learners(&[(replica, on)].into(), at).await
    }

    /// Like [`Group::add_learner`], for several in one entry.
    pub async fn add_learners(
        &self,
        replicas: &BTreeMap<ReplicaId, NodeId>,
        at: Instant,
    ) -> Result<(), MembershipError> {
        self.check_leads()?;
        let (effective, mut new) = (self.effective(), BTreeMap::new());
        for (replica, on) in replicas {
            match effective.membership().get_node(&replica.0) {
                Some(known) if known.node == *on => {}
                Some(known) => return Err(MembershipError::Elsewhere(*replica, known.node)),
                None => _ = new.insert(replica.0, Member { node: *on }),
            }
        }
        if new.is_empty() {
            return Ok(());
        }
        // A node that joins needs the catalogue at once.
        if self.spec().group != meridian_types::GroupId::META {
            let (last, members) = (self.status().last.unwrap_or_default(), self.members());
            new.keys().for_each(|replica| self.network().backlog.add(ReplicaId(*replica), last, &members));
        }
        self.change(ChangeMembers::AddNodes(new), Others::Follow, &effective, at).await
    }

    /// Removes learners from the group. Calling this again changes nothing.
    pub async fn remove_learners(&self, replicas: &BTreeSet<ReplicaId>, at: Instant) -> Result<(), MembershipError> {
        self.check_leads()?;
        let (members, effective) = (self.members(), self.effective());
        let known = replicas.iter().filter(|replica| members.learners.contains_key(replica));
        let known: BTreeSet<u64> = known.map(|replica| replica.0).collect();
        if known.is_empty() {
            return Ok(());
        }
        self.change(ChangeMembers::RemoveNodes(known), Others::Follow, &effective, at).await
    }

    /// Makes exactly these replicas the group's voters. Each must already be a voter or a learner. Changes nothing if
    /// the members have changed since `seen`. Also finishes a change that was left half done. Calling this again
    /// changes nothing.
    pub async fn set_voters(
        &self,
        voters: &BTreeMap<ReplicaId, NodeId>,
        others: Others,
        seen: &MembershipId,
        at: Instant,
    ) -> Result<(), MembershipError> {
        self.check_leads()?;
        let effective = self.effective();
        if *effective.log_id() != seen.0 {
            return Err(MembershipError::InProgress);
        }
        let membership = effective.membership();
        for (replica, on) in voters {
            match membership.get_node(&replica.0) {
                None => return Err(MembershipError::NotALearner(*replica)),
                Some(known) if known.node != *on => return Err(MembershipError::Elsewhere(*replica, known.node)),
                Some(_) => {}
            }
        }
        let wanted: BTreeSet<u64> = voters.keys().map(|replica| replica.0).collect();
        let all: BTreeSet<u64> = membership.nodes().map(|(replica, _)| *replica).collect();
        let is_alone = others == Others::Follow || all.difference(&wanted).all(|id| self.is_reader(ReplicaId(*id)));
        if membership.get_joint_config() == std::slice::from_ref(&wanted) && is_alone {
            return Ok(());
        }
        if wanted.is_empty() {
            return Err(MembershipError::NoVoters);
        }
        if others == Others::Follow {
            return self.change(ChangeMembers::ReplaceAllVoters(wanted), others, &effective, at).await;
        }
        // Old voters stay in the list of nodes until the change no longer needs them. Unwanted learners leave
        // immediately.
        let old: BTreeSet<u64> = membership.voter_ids().collect();
        let stay = membership.nodes().filter(|(replica, _)| {
            wanted.contains(replica) || old.contains(replica) || self.is_reader(ReplicaId(**replica))
        });
        let stay = stay.map(|(replica, member)| (*replica, *member)).collect();
        let change =
            ChangeMembers::Batch(vec![ChangeMembers::ReplaceAllNodes(stay), ChangeMembers::ReplaceAllVoters(wanted)]);
        self.change(change, others, &effective, at).await
    }

    /// On the leader, returns the voters that could take over: those that have answered just now, the longest log
    /// first, and those with full disks last.
    pub fn successors(&self) -> Vec<Successor> {
        let pause = Cadence::of_leader(self.peers(), self.run().timing).extra_pause();
        let alive = if self.pace().is_quiet() { ALIVE + pause } else { ALIVE };
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let successor = |id: u64| {
            let heard = metrics.heartbeat.as_ref()?.get(&id).copied().flatten()?;
            let matched = metrics.replication.as_ref()?.get(&id)?.as_ref().map(|log_id| LogIndex(log_id.index));
            let node = membership.get_node(&id)?.node;
            (heard.elapsed() < alive).then_some(Successor { replica: ReplicaId(id), node, last: matched })
        };
        let others = membership.voter_ids().filter(|id| *id != self.spec().replica.0);
        let mut successors: Vec<_> = others.filter_map(successor).collect();
        successors.sort_by_key(|other| (self.disk_level(other.node) >= DiskLevel::Full, std::cmp::Reverse(other.last)));
        successors
    }

    /// On the leader, returns the last entry of the replica that is furthest behind, among those whose nodes answer
    /// and whose disks are at most at this level.
    pub(crate) fn slowest_follower(&self, level_max: DiskLevel) -> Option<u64> {
        let (metrics, peers) = (self.raft().metrics(), self.peers());
        let metrics = metrics.borrow_watched();
        let (membership, now) = (metrics.membership_config.membership(), peers.clock().now());
        let answers = |id| {
            membership
                .get_node(id)
                .is_some_and(|member| peers.hears(member.node, now) && self.disk_level(member.node) <= level_max)
        };
        let followers = metrics.replication.iter().flatten().filter(|(id, _)| answers(id));
        followers.map(|(_, last)| last.map_or(0, |last| last.index)).min()
    }

    /// True if enough voters have answered recently to elect a leader, including this replica.
    pub fn hears_majority(&self) -> bool {
        let now = self.env().clock.now();
        self.is_quorum(|node| node == self.peers().node() || self.peers().hears(node, now))
    }

    /// True if the voters on the nodes that count are a quorum.
    pub(crate) fn is_quorum(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        let effective = self.effective();
        let membership = effective.membership();
        let is_there = |id: &&u64| membership.get_node(id).is_some_and(|member| counts(member.node));
        membership.get_joint_config().iter().all(|voters| 2 * voters.iter().filter(is_there).count() > voters.len())
    }

    /// Returns the known round-trip times to the nodes of the group's other members.
    pub fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        let effective = self.effective();
        let nodes = effective.membership().nodes().map(|(_, member)| member.node);
        nodes.filter_map(|node| Some((node, self.peers().distances().to(node)?))).collect()
    }

    pub(crate) fn effective(&self) -> Arc<StoredMembership> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        Arc::clone(&metrics.membership_config)
    }

    fn check_leads(&self) -> Result<(), MembershipError> {
        let leads = self.raft().metrics().borrow_watched().state == ServerState::Leader;
        if leads { Ok(()) } else { Err(MembershipError::Moved(self.leader())) }
    }

    /// Changes the membership, provided that it is still `from`.
    async fn change(
        &self,
        change: ChangeMembers<u64, Member>,
        others: Others,
        from: &StoredMembership,
        at: Instant,
    ) -> Result<(), MembershipError> {
        let unchanged = Precondition::<TypeConfig>::LastMembershipLogId { last_membership_log_id: *from.log_id() };
        let raft = self.raft();
        let write = || raft.change_membership_if(change.clone(), others == Others::Follow, [unchanged.clone()]);
        match self.with_lease(at, write).await {
            Err(Elapsed) => Err(MembershipError::Unknown("the deadline passed after it was proposed".into())),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => {
                Err(MembershipError::Moved(node(&to)))
            }
            Ok(Err(RaftError::APIError(
                ClientWriteError::PreconditionFailed(_)
                | ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)),
            ))) => Err(MembershipError::InProgress),
            Ok(Err(error)) => {
                tracing::debug!(%error, "a change of members has no outcome");
                Err(MembershipError::Unknown(INTERRUPTED.into()))
            }
        }
    }
}
