//! Handle to this node's replica of one group: proposals, reads and background work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Class, Elapsed, Env, Halt, Instant, Trace, deadline};
use meridian_types::{GroupId, LogIndex, NodeId, ReplicaId, RequestId};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardToLeader, InitializeError, RaftError};
use openraft::{Instant as _, Raft, ServerState};
use parking_lot::RwLock;
use tokio::sync::{Mutex, watch};

use crate::adapter::Adapter;
use crate::background::{EndReason, Jobs};
use crate::disks::DiskLevel;
use crate::entry::Header;
use crate::groups::GroupSpec;
use crate::liveness::pace::Pace;
use crate::log::GroupLog;
use crate::machine::{JobError, Machine, decode_mark};
use crate::network::Network;
use crate::peers::Peers;
use crate::progress::Progress;
use crate::read::freshness::Freshness;
use crate::run::Run;
use crate::snapshot::SnapshotStaging;
use crate::tail::{LogPin, LogPins, LogReader};
use crate::traced::TracedEntry;
use crate::types::{Command, LogId, Member, TypeConfig};

/// A flush waits until openraft knows its snapshot, for at most so many steps of this length.
const SNAPSHOT_KNOWN_STEP: Duration = Duration::from_millis(500);
const SNAPSHOT_KNOWN_STEPS: usize = 10;
/// Time that a stopped replica has to finish the entries that it is applying.
const STOP_MAX: Duration = Duration::from_secs(10);
/// Bound for the log while a follower catches up, as a multiple of the tail that is always kept. If it needs more than
/// this, it gets another snapshot, and has most of that already.
const TAILS_MAX: u64 = 8;

/// Reason for people, in place of the errors of openraft that show its inner state.
pub(crate) const INTERRUPTED: &str = "the replica stopped or lost leadership before it could answer";

/// Reason why a proposal has no reply.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// Certainly not applied, because this replica does not lead. Contains the leader's node, if known.
    #[error("this replica does not lead the group")]
    Moved(Option<NodeId>),
    /// The entry may have been applied, or may still be.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

/// Status of one replica, for operators.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupStatus {
    /// The replica.
    pub spec: GroupSpec,
    /// `leader`, `follower`, `candidate`, `learner`, `stopped`, `failed`, or `damaged`. A damaged replica must be
    /// replaced.
    pub role: &'static str,
    /// Current term.
    pub term: u64,
    /// Current leader, as far as this replica knows.
    pub leader: Option<ReplicaId>,
    /// Index of the last entry in the log.
    pub last: Option<LogIndex>,
    /// Commit index, as far as this replica knows.
    pub committed: Option<LogIndex>,
    /// Index of the last applied entry.
    pub applied: Option<LogIndex>,
    /// Index of the last entry that the machine's files hold.
    pub snapshot: Option<LogIndex>,
    /// Index of the last entry that is purged from the log.
    pub purged: Option<LogIndex>,
    /// On the leader: the last entry that each replica is known to have; 0 if none is known.
    pub replication: BTreeMap<ReplicaId, LogIndex>,
    /// On the leader: the replicas of the last committed membership; true for voters.
    pub members: BTreeMap<ReplicaId, bool>,
    /// On the leader: time since a majority last answered.
    pub majority: Option<Duration>,
    /// Bytes of a snapshot that have arrived, and its size; both 0 if none arrives.
    pub arrived: (u64, u64),
}

/// Handle to this node's replica of one group. Clones share the replica.
pub struct Group<M: Machine> {
    spec: GroupSpec,
    shared: Arc<Shared<M>>,
}

/// The state behind all handles to a replica. It is one allocation, because each read clones many handles.
struct Shared<M> {
    parts: Parts<M>,
    run: RwLock<Run>,
    /// Held while one run of openraft is replaced by the next, or ends for good.
    run_lock: Mutex<()>,
    progress: Progress,
    pace: Pace,
    log_pins: LogPins,
    freshness: parking_lot::Mutex<Freshness>,
}

/// The parts of a replica that stay the same over all runs of openraft.
pub(crate) struct Parts<M> {
    pub(crate) env: Env,
    pub(crate) jobs: Arc<Jobs<M>>,
    pub(crate) network: Network,
    pub(crate) staging: SnapshotStaging,
    pub(crate) halted: watch::Sender<Option<Halt>>,
}

impl<M: Machine> Clone for Group<M> {
    fn clone(&self) -> Self {
        Self { spec: self.spec, shared: Arc::clone(&self.shared) }
    }
}

impl<M: Machine> std::fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Group").field(&self.spec).finish()
    }
}

impl<M: Machine> Group<M> {
    pub(crate) fn new(spec: GroupSpec, parts: Parts<M>, run: Run) -> Self {
        let (run_lock, progress, pace, log_pins, freshness) = Default::default();
        let shared = Arc::new(Shared { parts, run: RwLock::new(run), run_lock, progress, pace, log_pins, freshness });
        let group = Self { spec, shared };
        group.watch();
        group
    }

    pub(crate) fn raft(&self) -> Raft<TypeConfig, Adapter> {
        self.shared.run.read().raft.clone()
    }

    pub(crate) fn run(&self) -> Run {
        self.shared.run.read().clone()
    }

    pub(crate) fn set_run(&self, run: Run) {
        *self.shared.run.write() = run;
    }

    pub(crate) fn pace(&self) -> &Pace {
        &self.shared.pace
    }

    pub(crate) fn freshness(&self) -> &parking_lot::Mutex<Freshness> {
        &self.shared.freshness
    }

    pub(crate) fn run_lock(&self) -> &Mutex<()> {
        &self.shared.run_lock
    }

    pub(crate) fn network(&self) -> &Network {
        &self.shared.parts.network
    }

    pub(crate) fn halted(&self) -> &watch::Sender<Option<Halt>> {
        &self.shared.parts.halted
    }

    pub(crate) fn env(&self) -> &Env {
        &self.shared.parts.env
    }

    pub(crate) fn jobs(&self) -> &Arc<Jobs<M>> {
        &self.shared.parts.jobs
    }

    pub(crate) fn log(&self) -> &GroupLog {
        &self.shared.parts.network.log
    }

    pub(crate) fn peers(&self) -> &Arc<Peers> {
        &self.shared.parts.network.peers
    }

    pub(crate) fn staging(&self) -> &SnapshotStaging {
        &self.shared.parts.staging
    }

    /// Returns the ids of the group and the replica.
    pub fn spec(&self) -> GroupSpec {
        self.spec
    }

    /// Returns the machine. Hold the lock for a short time only, because apply waits for it.
    pub fn machine(&self) -> &RwLock<M> {
        self.shared.parts.jobs.machine()
    }

    /// Forms the group with these members, unless this replica has entries already. Returns false if it has none but
    /// has voted: openraft then refuses to form the group, and [`Group::form_after_vote`] may do so.
    pub async fn initialize(&self, members: &BTreeMap<ReplicaId, NodeId>) -> Result<bool, Halt> {
        match self.raft().initialize(members_out(members)).await {
            Ok(()) => Ok(true),
            Err(RaftError::APIError(InitializeError::NotAllowed(known))) => Ok(known.last_log_id.is_some()),
            Err(error) => Err(Halt::new(format!("forming {}: {error}", self.spec.group))),
        }
    }

    /// Proposes an entry and waits for its reply, but not longer than until `at`.
    pub async fn propose(
        &self,
        header: Header,
        payload: bytes::Bytes,
        at: Instant,
    ) -> Result<(LogIndex, M::Reply), ProposeError> {
        if self.is_damaged() {
            return Err(ProposeError::Moved(None));
        }
        if M::adds_data(header.kind) || self.spec.group == GroupId::META {
            self.note_use();
        }
        let raft = self.raft();
        let clock = &*self.env().clock;
        let waiting = self.shared.progress.begin(clock.now());
        let write = || raft.client_write(Command { header, payload: payload.clone() });
        let ended = self.with_lease(at, write).await;
        if ended.is_ok() {
            waiting.ended(clock.now());
        }
        match ended {
            Err(Elapsed) => Err(ProposeError::Unknown("the deadline passed after it was proposed".into())),
            Ok(Ok(response)) => {
                let reply = response.data.0.and_then(|any| any.downcast::<M::Reply>().ok());
                let reply = *reply.expect("this group's machine made the reply to its own entry");
                Ok((LogIndex(response.log_id.index), reply))
            }
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => {
                Err(ProposeError::Moved(Box::pin(self.next_leader(at)).await.or(node(&to))))
            }
            Ok(Err(_)) => Err(ProposeError::Unknown(INTERRUPTED.into())),
        }
    }

    /// Returns the time for which proposals have been waiting here without any of them ending; zero if none is waiting.
    pub fn stalled(&self) -> Duration {
        self.shared.progress.stalled(self.env().clock.now())
    }

    /// Returns the time for which the node's log has waited for one write to the disk; zero if it does not wait.
    pub fn log_stalled(&self) -> Duration {
        self.log().writes_for(self.env().clock.now())
    }

    /// Returns all groups of which this node's log holds anything.
    pub fn logged_groups(&self) -> Vec<GroupId> {
        self.log().all_groups()
    }

    /// Returns the last entry whose effect the machine has.
    pub fn reached(&self) -> Option<LogIndex> {
        self.jobs().position.reached().map(|id| LogIndex(id.index))
    }

    /// True if this replica leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.raft().metrics().borrow_watched().state == ServerState::Leader
    }

    /// Returns the leader's node, as far as this replica knows.
    pub fn leader(&self) -> Option<NodeId> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        metrics.membership_config.membership().get_node(&leader).map(|m| m.node)
    }

    /// Returns the replica's status.
    pub fn status(&self) -> GroupStatus {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let index = |id: &Option<LogId>| id.as_ref().map(|id| LogIndex(id.index));
        let role = match (&metrics.running_state, metrics.state) {
            _ if self.is_damaged() => "damaged",
            (Err(Fatal::Stopped), _) => "stopped",
            (Err(_), _) => "failed",
            (_, ServerState::Leader) => "leader",
            (_, ServerState::Follower) => "follower",
            (_, ServerState::Candidate) => "candidate",
            (_, ServerState::Learner) => "learner",
            (_, ServerState::Shutdown) => "stopped",
        };
        let matched = metrics.replication.iter().flatten();
        let replication = matched.map(|(replica, last)| (ReplicaId(*replica), index(last).unwrap_or_default()));
        let committed = (role == "leader").then(|| metrics.committed_membership_config.membership());
        let is_voter =
            |replica: u64| committed.is_some_and(|members| members.voter_ids().any(|voter| voter == replica));
        let members = committed.iter().flat_map(|members| members.nodes());
        let members = members.map(|(replica, _)| (ReplicaId(*replica), is_voter(*replica))).collect();
        GroupStatus {
            spec: self.spec,
            role,
            term: metrics.current_term,
            leader: metrics.current_leader.map(ReplicaId),
            last: metrics.last_log_index.map(LogIndex),
            committed: index(&metrics.cluster_committed),
            applied: index(&metrics.last_applied),
            snapshot: index(&metrics.snapshot),
            purged: index(&metrics.purged),
            replication: replication.collect(),
            members,
            majority: metrics.last_quorum_acked.map(|at| at.elapsed()),
            arrived: self.staging().arrived(),
        }
    }

    /// Flushes the machine, so that its files hold all applied entries, and reports the files to openraft. Returns true
    /// if there was anything to write.
    pub async fn flush(&self) -> Result<bool, JobError> {
        self.flush_on(Class::Flush).await
    }

    /// Like [`Group::flush`], on the threads of `class`.
    pub async fn flush_on(&self, class: Class) -> Result<bool, JobError> {
        let flushed = self.jobs().flush(class).await;
        self.check_damage(&flushed).await;
        if flushed? {
            self.make_snapshot_known().await?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Runs the machine's next upkeep job, as [`Machine::upkeep_within`] chooses it. Returns true if there was one.
    pub async fn upkeep(&self, room_bytes: u64) -> Result<bool, JobError> {
        let kept = self.jobs().upkeep(room_bytes).await;
        self.check_damage(&kept).await;
        kept
    }

    /// Purges log entries that the machine's files cover. Keeps about `keep_bytes` of them, so that slow followers do
    /// not need a snapshot. Within a bound, also keeps the entries that a replica needs next which answers, or which
    /// gets a snapshot. Otherwise one that catches up could be overtaken again and again. Only a `keep_bytes` of 0
    /// purges what a [`LogPin`] keeps.
    pub async fn purge(&self, keep_bytes: u64) -> Result<(), Halt> {
        let Some(mut upto) = self.log().index_keeping(keep_bytes) else { return Ok(()) };
        let sent = self.shared.parts.network.transfers.needed_after(self.spec.group);
        if let Some(needed_after) = sent.into_iter().chain(self.slowest_follower(DiskLevel::Exhausted)).min() {
            let bound = self.log().index_keeping(keep_bytes.saturating_mul(TAILS_MAX));
            upto = upto.min(bound.map_or(needed_after, |bound| bound.max(needed_after)));
        }
        if keep_bytes > 0 { self.purge_unpinned(upto).await } else { self.purge_flushed(upto).await }
    }

    /// Purges all entries that the machine's files cover, except those that a replica needs next and can take now.
    pub async fn trim(&self) -> Result<(), Halt> {
        let sent = self.shared.parts.network.transfers.needed_after(self.spec.group);
        let needed_after = sent.into_iter().chain(self.slowest_follower(DiskLevel::Full)).min();
        self.purge_unpinned(needed_after.unwrap_or(u64::MAX)).await
    }

    async fn purge_unpinned(&self, upto: u64) -> Result<(), Halt> {
        match self.shared.log_pins.first_kept() {
            Some(LogIndex(0)) => Ok(()),
            kept => self.purge_flushed(kept.map_or(upto, |kept| upto.min(kept.0 - 1))).await,
        }
    }

    /// Purges the entries up to `upto`, as far as the machine's files cover them.
    async fn purge_flushed(&self, upto: u64) -> Result<(), Halt> {
        let (snapshot, purged) = {
            let metrics = self.raft().metrics();
            let metrics = metrics.borrow_watched();
            (metrics.snapshot.map(|id| id.index), metrics.purged.map(|id| id.index))
        };
        let Some(upto) = snapshot.map(|snapshot| snapshot.min(upto)).filter(|upto| Some(*upto) > purged) else {
            return Ok(());
        };
        match self.raft().trigger().purge_log(upto).await {
            Ok(()) | Err(Fatal::Stopped) => Ok(()),
            Err(error) => Err(Halt::new(format!("purging {}: {error}", self.spec.group))),
        }
    }

    /// Returns the damage that was found in this replica's files while they were sent as a snapshot. Each finding is
    /// returned once. The replica must then leave service, or other replicas wait for that snapshot for ever.
    pub fn take_suspicion(&self) -> Option<String> {
        self.shared.parts.network.transfers.take_suspicion(self.spec.group, self.spec.replica)
    }

    /// Returns a reader of the log, which delays purges.
    pub fn pin_log(&self) -> LogReader {
        LogReader::new(self.log().clone(), self.pin_log_from(LogIndex(0)))
    }

    /// Delays the purge of the entries from this one on.
    pub fn pin_log_from(&self, index: LogIndex) -> LogPin {
        self.shared.log_pins.add(index)
    }

    /// True while a pin keeps the oldest entry of the log, so that a flush frees nothing of it.
    pub fn is_log_pinned(&self) -> bool {
        let first = || self.log().state().purged.map_or(0, |(purged, _)| purged + 1);
        self.shared.log_pins.first_kept().is_some_and(|kept| kept.0 <= first())
    }

    /// Records spans below `parent` while the entry with this request id is synced and applied here.
    pub fn trace_entry(&self, request: RequestId, parent: &Trace) -> TracedEntry {
        self.log().traced.add(self.env(), request, parent)
    }

    /// Returns the bytes of the entries in the log.
    pub fn log_bytes(&self) -> u64 {
        self.log().bytes()
    }

    /// Reports the flushed files to openraft as a snapshot, and waits for a while until it knows them. openraft purges
    /// no further than the snapshot that it knows.
    async fn make_snapshot_known(&self) -> Result<(), Halt> {
        let Some(applied) = self.jobs().snapshot().await.map(|snapshot| snapshot.applied) else { return Ok(()) };
        let (last, _) = decode_mark(&applied).map_err(|error| Halt::new(format!("the files' mark: {error}")))?;
        let clock = &*self.env().clock;
        for _ in 0..SNAPSHOT_KNOWN_STEPS {
            if self.raft().trigger().snapshot().await.is_err() {
                return Ok(());
            }
            let mut metrics = self.raft().metrics();
            let known = async {
                while metrics.borrow_watched().snapshot < last {
                    if metrics.changed().await.is_err() {
                        return;
                    }
                }
            };
            // A snapshot that was already being built may show older files, so another one is requested.
            if deadline(clock, clock.now() + SNAPSHOT_KNOWN_STEP, known).await.is_ok() {
                return Ok(());
            }
        }
        tracing::warn!(group = %self.spec.group, "openraft does not know of a flush yet: the next one tells it");
        Ok(())
    }

    pub(crate) fn is_damaged(&self) -> bool {
        matches!(self.jobs().ended(), Some(EndReason::Damaged(_)))
    }

    /// Stops the replica if its files are damaged. Whatever it would serve or send from them cannot be trusted.
    async fn check_damage<T>(&self, result: &Result<T, JobError>) {
        if let Err(JobError::Damaged(reason)) = result {
            tracing::debug!(group = %self.spec.group, replica = %self.spec.replica, reason, "a replica leaves service");
            self.shutdown().await;
        }
    }

    /// Stops this replica. No part of it runs any more when this returns.
    pub async fn shutdown(&self) {
        let clock = &*self.env().clock;
        // A run that is being replaced may itself wait for space in the log, so this wait has a limit.
        let _lock = deadline(clock, clock.now() + STOP_MAX, self.shared.run_lock.lock()).await;
        let run = self.run();
        match deadline(clock, clock.now() + STOP_MAX, run.raft.shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(group = %self.spec.group, %error, "the replica did not stop cleanly"),
            // The replica may wait for its log, and the log for disk space. Closing the log ends both.
            Err(_) => tracing::warn!(group = %self.spec.group, "the replica did not stop in time"),
        }
        self.jobs().note_end(EndReason::Stopped);
        if deadline(clock, clock.now() + STOP_MAX, run.stopped_applying()).await.is_err() {
            tracing::warn!(group = %self.spec.group, "the replica still applies entries");
        }
        self.jobs().finished().await;
    }
}

pub(crate) fn members_out(members: &BTreeMap<ReplicaId, NodeId>) -> BTreeMap<u64, Member> {
    members.iter().map(|(replica, node)| (replica.0, Member { node: *node })).collect()
}

pub(crate) fn node(to: &ForwardToLeader<TypeConfig>) -> Option<NodeId> {
    to.leader_node.map(|member| member.node)
}
