//! A shard that this node leads, as the work on its cold tier sees it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use meridian_engine::ColdCommand;
use meridian_env::{Class, Context, Instant};
use meridian_proto::v1;
use meridian_raft::{Group, ProposeError};
use meridian_shard::{Reply, Shard, ShardCommand};
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, NodeId, ReplicaId, ShardId};
use parking_lot::Mutex;

use super::ColdTier;
use super::store::ColdStore;
use crate::process::Process;
use crate::replicas::RequiredVersion;

/// Longest wait for a proposal, or for the answer of another node.
pub(super) const STEP_MAX: Duration = Duration::from_secs(5);
/// Longest time for which a range or a delete waits for further changes.
pub(super) const QUIET_MAX: Duration = Duration::from_secs(3_600);

/// The state of one shard that outlives a term.
#[derive(Default)]
pub(super) struct ShardWork {
    /// Held while jobs are chosen and run, so that the schedule and a sync do not void each other's.
    pub(super) turn: tokio::sync::Mutex<()>,
    /// The last entry by which this node has moved rows.
    pub(super) last_move: AtomicU64,
    /// Number of times that the size of jobs was halved, because a commit did not fit an entry.
    pub(super) halvings: AtomicU64,
    /// The reason why a voter has refused the last position, since it sees another store.
    pub(super) objection: Mutex<Option<String>>,
    /// The last applied entry at some moments, oldest first.
    history: Mutex<VecDeque<(Instant, u64)>>,
}

impl ShardWork {
    pub(super) fn note_applied(&self, now: Instant, index: u64) {
        let mut history = self.history.lock();
        if history.back().is_none_or(|(_, last)| *last != index) {
            history.push_back((now, index));
        }
        while history.get(1).is_some_and(|(at, _)| now - *at > QUIET_MAX) {
            history.pop_front();
        }
    }

    /// Returns the last entry that was applied `ago` before `now`. Those from before this process count as old.
    pub(super) fn applied_before(&self, now: Instant, ago: Duration) -> u64 {
        let history = self.history.lock();
        let older = history.partition_point(|(at, _)| now - *at >= ago);
        history.get(older.saturating_sub(1)).map_or(0, |(_, index)| *index)
    }
}

/// See the module.
#[derive(Clone)]
pub(super) struct LedShard {
    pub(super) cold: ColdTier,
    pub(super) id: ShardId,
    pub(super) group: Group<Shard>,
    pub(super) store: Arc<ColdStore>,
    pub(super) marker: u64,
    pub(super) work: Arc<ShardWork>,
}

impl LedShard {
    /// Fails unless this node leads the shard, and has its store.
    pub(super) fn new(cold: &ColdTier, id: ShardId) -> Result<Self, Failure> {
        let group = cold.replicas.running.read().get(&id).filter(|group| group.is_leader()).cloned();
        let group = group.ok_or_else(|| not_leading(&cold.process, id))?;
        let (store, marker) = cold.store_of(&cold.meta.catalogue(), id)?;
        let work = Arc::clone(cold.shards.lock().entry(id).or_default());
        Ok(Self { cold: cold.clone(), id, group, store: Arc::clone(store), marker, work })
    }

    pub(super) fn check_leading(&self) -> Result<(), Failure> {
        if self.group.is_leader() { Ok(()) } else { Err(not_leading(&self.cold.process, self.id)) }
    }

    /// Has a majority confirm that this replica leads, and waits until it has applied all that is committed.
    pub(super) async fn confirm_leading(&self) -> Result<(), Failure> {
        let groups = std::slice::from_ref(&self.group);
        let read = Group::prepare_read(groups, self.cold.env.clock.now() + STEP_MAX).await;
        let (_, unconfirmed) = read.map_err(|_| not_leading(&self.cold.process, self.id))?;
        unconfirmed.confirm().await.map_err(|_| not_leading(&self.cold.process, self.id))
    }

    /// Fails unless the job may still commit, even by the entries of a later leader.
    pub(super) async fn confirm_open(&self, job: u64) -> Result<(), Failure> {
        self.confirm_leading().await?;
        let is_open = self.look(move |machine| machine.engine().open_cold_job() == Some(job)).await;
        if is_open { Ok(()) } else { Err(Failure::new(Code::NotReady, format!("a job of {} is void", self.id))) }
    }

    /// Looks at the machine, on a thread that may wait for its lock.
    pub(super) async fn look<T: Send + 'static>(&self, look: impl FnOnce(&Shard) -> T + Send + 'static) -> T {
        let group = self.group.clone();
        meridian_env::run(&*self.cold.env.work, Class::Control, move || look(&group.machine().read())).await
    }

    /// Proposes an entry, and returns its index once it has taken effect.
    pub(super) async fn propose(&self, command: &ColdCommand) -> Result<u64, Failure> {
        let at = self.cold.env.clock.now() + STEP_MAX;
        let version = RequiredVersion::Cluster(ClusterVersion::V0_4);
        Box::pin(self.cold.replicas.ensure_version(&self.group, version, at)).await.map_err(|(failure, _)| failure)?;
        let command = ShardCommand::Cold(command.encode().into());
        match Box::pin(self.cold.replicas.propose_own(&self.group, command, DatabaseId(0), at)).await {
            Ok(Reply::Marked { index }) => Ok(index.0),
            Ok(Reply::Refused(failure)) => Err(failure),
            Ok(reply) => Err(Failure::new(Code::Internal, format!("{} has answered {reply:?}", self.id))),
            Err(ProposeError::Moved(_)) => Err(not_leading(&self.cold.process, self.id)),
            Err(error @ ProposeError::Unknown(_)) => Err(Failure::new(Code::Unknown, format!("{}: {error}", self.id))),
        }
    }

    /// Asks for the state of a replica. Returns `None` if its node does not answer, or it does not run.
    pub(super) async fn state_of(&self, replica: ReplicaId, node: NodeId) -> Option<v1::GroupState> {
        let context = Context::own(self.cold.env.clock.now() + STEP_MAX);
        let groups = Box::pin(self.cold.process.client.node_status(&context, node)).await.ok()?.groups;
        let meant = (self.id.0, self.group.spec().incarnation.0, replica.0);
        groups.into_iter().find(|state| (state.group, state.incarnation, state.replica) == meant)
    }
}

fn not_leading(process: &Process, shard: ShardId) -> Failure {
    Failure::new(Code::Moved, format!("{} does not lead {shard}", process.id))
}
