//! This node's replica of the catalogue, as the services above it read and change it.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use meridian_env::{Class, Context, Env, Instant, ThreadSafe, deadline};
use meridian_meta::{Catalogue, Command, Refused, Reply};
use meridian_raft::{Group, Header, Machine, ProposeError, ReadError};
use meridian_types::{Code, DatabaseId, Failure, GroupId, RequestId, SessionId, Stamp, limits};
use tokio::sync::watch::Receiver;

use super::{KIND_COMMAND, Meta};
use crate::call::{FailureWithLeader, not_leader};
use crate::process::Process;

/// Time for which the log may wait for one write. After that this node hands its groups over, and proposes nothing.
pub(crate) const DISK_HANGS: Duration = Duration::from_secs(1);
/// If proposals have waited for this long and none has ended, no more are accepted.
const STALL_MAX: Duration = Duration::from_secs(3);
/// Longest wait for the newest catalogue.
const REFRESH_MAX: Duration = Duration::from_secs(5);

/// Size of a cluster from which commands that come in crowds wait for each other.
const GATHERING_NODES_MIN: usize = 10;
/// Time for which they wait, for each node and at most.
const GATHER_PER_NODE: Duration = Duration::from_millis(5);
const GATHER_MAX: Duration = Duration::from_millis(500);

/// This node's replica of the meta group.
#[derive(Clone)]
pub(crate) struct MetaReplica(ThreadSafe<Arc<MetaState>>);

/// The state behind [`MetaReplica`].
pub(crate) struct MetaState {
    pub(crate) env: Env,
    pub(crate) process: Process,
    pub(crate) group: Group<Meta>,
    published: Receiver<Arc<Catalogue>>,
    /// The era of the positions that this process gives out as leader of the catalogue.
    pub(super) era: OnceLock<u64>,
}

impl Deref for MetaReplica {
    type Target = MetaState;

    fn deref(&self) -> &MetaState {
        &self.0
    }
}

impl MetaReplica {
    pub(crate) fn new(process: &Process, group: Group<Meta>) -> Self {
        let published = group.machine().read().published();
        let state =
            MetaState { env: process.env.clone(), process: process.clone(), group, published, era: OnceLock::new() };
        Self(ThreadSafe::new(Arc::new(state)))
    }

    /// True if this node leads the catalogue.
    pub(crate) fn is_leader(&self) -> bool {
        self.group.is_leader()
    }

    /// Returns the catalogue as applied on this node. Never waits.
    pub(crate) fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.published.borrow())
    }

    /// Returns the catalogue, with a notification for every new version.
    pub(crate) fn watch_catalogue(&self) -> Receiver<Arc<Catalogue>> {
        self.published.clone()
    }

    /// Returns once this node's catalogue contains every change that was acknowledged before the call.
    pub(crate) async fn confirm_current(&self, at: Instant) -> Result<(), FailureWithLeader> {
        self.group.read_index(at).await.map(drop).map_err(|error| match error {
            ReadError::Moved(leader) => not_leader(&GroupId::META, leader),
            ReadError::Unconfirmed(why) => (Failure::new(Code::NoLeader, format!("g0: {why}")), None),
        })
    }

    /// Returns this node's catalogue once it has all that was decided before the call, unless that takes too long.
    pub(crate) async fn newest_catalogue(&self) -> Option<Arc<Catalogue>> {
        let context = Context::own(self.env.clock.now() + REFRESH_MAX);
        let newest = self.process.client.refresh(&context).await.ok()?.version;
        // The client may watch another node, which has applied that version before this one.
        let mut published = self.watch_catalogue();
        let caught_up = async { published.wait_for(|catalogue| catalogue.version() >= newest).await.is_ok() };
        deadline(&*self.env.clock, context.deadline, caught_up).await.ok()?.then(|| self.catalogue())
    }

    /// Computes something from the catalogue in a job, because planning for hundreds of nodes takes a while.
    pub(crate) async fn in_job<T: Send + 'static>(&self, job: impl FnOnce(&Catalogue) -> T + Send + 'static) -> T {
        let catalogue = self.catalogue();
        meridian_env::run(&*self.env.work, Class::Control, move || job(&catalogue)).await
    }

    /// Delays a command that many nodes or shards send at about the same time. Every node stores each version of the
    /// catalogue, so in a large cluster such commands are proposed together, and become one.
    pub(crate) async fn wait_for_others(&self) {
        let nodes = self.catalogue().nodes().len();
        if nodes >= GATHERING_NODES_MIN && self.is_leader() {
            self.process.ticker.tick((GATHER_PER_NODE * nodes as u32).min(GATHER_MAX)).await;
        }
    }

    /// Proposes a command to the catalogue's group and waits for its reply.
    pub(crate) async fn command(&self, command: &Command, at: Instant) -> Result<Reply, FailureWithLeader> {
        let payload = command.encode();
        let limit = limits::PROPOSAL_BYTES_MAX;
        if payload.len() > limit {
            let bytes = payload.len();
            let message =
                format!("a change with {bytes} bytes of names is over the limit of {limit}: use shorter ones");
            return Err((Failure::new(Code::OverLimit, message), None));
        }
        if self.is_leader() {
            let checked = self.check_log_writes().and_then(|()| self.check_log_space());
            checked.and_then(|()| check_not_stalled(&self.group)).map_err(|failure| (failure, None))?;
        }
        self.can_follow(command, at).await?;
        let now = self.process.clock.steady();
        // A command is safe to repeat by its own content. Its request id only names it in traces.
        let session = SessionId { birth: now, nonce: self.env.rng.u64() };
        let header = Header {
            kind: KIND_COMMAND,
            map_version: 0,
            stamp: Stamp(now.nanos()),
            request: RequestId { session, seq: 0 },
            pending_from: 0,
            database: DatabaseId(0),
        };
        match self.group.propose(header, payload.into(), at).await {
            Ok((_, Reply::Refused(refused))) => Err((refused.into(), None)),
            Ok((_, reply)) => Ok(reply),
            Err(ProposeError::Moved(leader)) => Err(not_leader(&GroupId::META, leader)),
            Err(ProposeError::Unknown(why)) => Err((Failure::new(Code::Unknown, why), None)),
        }
    }

    /// Refuses a command on which nodes of earlier releases would halt.
    async fn can_follow(&self, command: &Command, at: Instant) -> Result<(), FailureWithLeader> {
        let since = command.since();
        if since <= self.catalogue().cluster_version() || matches!(command, Command::RaiseVersion { .. }) {
            return Ok(());
        }
        // This node's catalogue may be behind.
        self.confirm_current(at).await?;
        let written = self.catalogue().cluster_version();
        if since <= written { Ok(()) } else { Err((Refused::NotYet { since, written }.into(), None)) }
    }

    /// Refuses any entry once even the reserve is used up.
    pub(crate) fn check_log_space(&self) -> Result<(), Failure> {
        if !self.group.is_log_blocked() {
            return Ok(());
        }
        let message = format!(
            "the disk of {} is full, and its reserve is used up: remove other files, or grow the volume",
            self.process.id
        );
        Err(Failure::new(Code::Overloaded, message).retry_after_ms(1_000))
    }

    /// Refuses a proposal while the disk of this node hangs. The node may have handed over, and cannot even store that.
    pub(crate) fn check_log_writes(&self) -> Result<(), Failure> {
        if self.group.log_stalled() < DISK_HANGS {
            return Ok(());
        }
        let message = format!(
            "the disk of {} is stalled: it accepts no writes until it recovers, or another node leads",
            self.process.id
        );
        Err(Failure::new(Code::NoLeader, message).retry_after_ms(50))
    }
}

/// Refuses a proposal that would have to wait, because earlier ones are stuck.
pub(crate) fn check_not_stalled<M: Machine>(group: &Group<M>) -> Result<(), Failure> {
    let refused = |message| Err(Failure::new(Code::Overloaded, message).retry_after_ms(1_000));
    let stalled = group.stalled();
    if stalled > STALL_MAX {
        return refused(format!(
            "nothing was stored for {:.0} s: too many nodes are out of space or unreachable to form a quorum; see \
             `meridian cluster status`",
            stalled.as_secs_f64()
        ));
    }
    Ok(())
}
