//! The state of a running node, which its services and background tasks share.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use meridian_client::Cluster;
use meridian_engine::{Engine, StoreError};
use meridian_env::{Context, Env, Halt, Instant, ThreadSafe, Trace};
use meridian_meta::Catalogue;
use meridian_raft::{Group, Groups, Header, JobError, ProposeError};
use meridian_shard::{ChangeBuffers, Reply, Shard, ShardCommand, ShardVersions};
use meridian_types::{
    ClusterVersion, Code, DatabaseId, Failure, Incarnation, Mutant, NodeId, ReplicaId, RequestId, SessionId, ShardId,
    Stamp, Timestamp, limits,
};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;
use tokio::sync::watch::{Receiver, Sender};

use crate::StorageSettings;
use crate::backup::BackupState;
use crate::clock::{ClusterClock, StoredTime};
use crate::cold::{ColdSettings, ColdTier};
use crate::control::reports::{Silence, UsageReports};
use crate::damage::Damage;
use crate::disk::DiskStatus;
use crate::memory::MemoryPressure;
use crate::meta::Meta;
use crate::metrics::{Metrics, NodeCollector, ScanMetrics};
use crate::scan_memory::ScanMemory;
use crate::service::{AttendingRouters, Batcher, JobLeases, RuleStatusBoard};

/// Handle that the services share once the node belongs to a cluster. Clones are the same node.
#[derive(Clone)]
pub(crate) struct Node(ThreadSafe<Arc<NodeParts>>);

impl std::ops::Deref for Node {
    type Target = NodeParts;

    fn deref(&self) -> &NodeParts {
        &self.0
    }
}

/// State of a node. Wide because every service and every background task of a node takes one handle to it.
pub(crate) struct NodeParts {
    pub(crate) env: Env,
    pub(crate) id: NodeId,
    pub(crate) cluster: Arc<str>,
    /// Newest version of formats and rules that this node can follow.
    pub(crate) newest: ClusterVersion,
    /// Time at which this process opened the node.
    pub(crate) started: Timestamp,
    pub(crate) raft: Groups,
    pub(crate) meta: Group<Meta>,
    published: Receiver<Arc<Catalogue>>,
    pub(crate) shards: Arc<RwLock<BTreeMap<ShardId, Group<Shard>>>>,
    /// Semaphore over the bytes of proposals, from their arrival to the reply.
    pub(crate) budget: Arc<Semaphore>,
    pub(crate) batcher: Batcher,
    pub(crate) metrics: Arc<Metrics>,
    /// Memory that the node uses, and its limits.
    pub(crate) pressure: Arc<MemoryPressure>,
    pub(crate) scan_memory: Arc<ScanMemory>,
    pub(crate) change_buffers: ChangeBuffers,
    pub(crate) disk: Arc<DiskStatus>,
    /// Replicas that left service because their files are damaged.
    pub(crate) damages: Arc<Mutex<BTreeMap<ShardId, Damage>>>,
    /// Data directory, with the files of the replicas.
    pub(crate) dir: Arc<Path>,
    /// Time of the cluster. Use it instead of the wall clock.
    pub(crate) clock: Arc<ClusterClock>,
    /// Version by whose rules each shard here applies entries.
    pub(crate) shard_versions: ShardVersions,
    /// Nodes that do not answer this one.
    pub(crate) silence: Arc<Silence>,
    /// Sizes and write rates that the nodes have reported to this one.
    pub(crate) usage: Arc<UsageReports>,
    pub(crate) backups: BackupState,
    pub(crate) cold: ColdTier,
    pub(crate) job_leases: JobLeases,
    pub(crate) routers: AttendingRouters,
    pub(crate) load: meridian_client::LoadHistory,
    pub(crate) rule_status: parking_lot::Mutex<RuleStatusBoard>,
    /// Longest time partition of a block.
    pub(crate) partition_max: std::time::Duration,
    /// First local fault that was found outside of Raft.
    halted: Sender<Option<Halt>>,
    /// Client for calls to the other nodes.
    pub(crate) client: Cluster,
    /// Becomes true when open streams must end.
    closing: Receiver<bool>,
}

/// Parts of the node's storage that its services need.
pub(crate) struct Storage<'a> {
    /// Data directory, with the files of the replicas.
    pub(crate) dir: &'a Path,
    pub(crate) settings: &'a StorageSettings,
    pub(crate) cold: &'a ColdSettings,
    /// Raft groups and their log.
    pub(crate) groups: &'a Groups,
    pub(crate) disk: Arc<DiskStatus>,
    pub(crate) time: StoredTime,
}

impl Node {
    pub(crate) fn new(
        env: Env,
        (cluster, id, newest): (Arc<str>, NodeId, ClusterVersion),
        storage: Storage<'_>,
        meta: Group<Meta>,
        client: Cluster,
        closing: Receiver<bool>,
    ) -> Self {
        let published = meta.machine().read().published();
        let (shards, damages) = (Arc::default(), Arc::default());
        let budget = Arc::new(Semaphore::new(limits::NODE_PROPOSAL_BYTES_MAX));
        let scan_memory = Arc::new(ScanMemory::new(storage.settings.scan_memory_bytes));
        let change_buffers = ChangeBuffers::default();
        let clock = Arc::new(ClusterClock::new(&env, storage.groups.clone(), storage.time));
        let backups = BackupState::default();
        let collector = NodeCollector {
            groups: storage.groups.clone(),
            meta: meta.clone(),
            catalogue: published.clone(),
            shards: Arc::clone(&shards),
            damages: Arc::clone(&damages),
            budget: Arc::clone(&budget),
            scans: ScanMetrics::default(),
            scan_memory: Arc::clone(&scan_memory),
            change_buffers: change_buffers.clone(),
            clock: Arc::clone(&env.clock),
            cluster_clock: Arc::clone(&clock),
            last_point_seconds: Arc::clone(&backups.holds.last_point_seconds),
        };
        let metrics = Arc::new(Metrics::new(collector));
        Self(ThreadSafe::new(Arc::new(NodeParts {
            cold: ColdTier::new(&env, (&cluster, id), (storage.dir, storage.cold), &metrics.cold),
            started: env.clock.wall(),
            env,
            id,
            cluster,
            newest,
            meta,
            published,
            shards,
            budget,
            batcher: Batcher::default(),
            metrics,
            pressure: Arc::new(MemoryPressure::new(storage.settings)),
            scan_memory,
            change_buffers,
            disk: storage.disk,
            damages,
            dir: storage.dir.into(),
            clock,
            shard_versions: ShardVersions::default(),
            usage: Arc::default(),
            silence: Arc::default(),
            raft: storage.groups.clone(),
            backups,
            job_leases: JobLeases::default(),
            routers: AttendingRouters::default(),
            load: <_>::default(),
            rule_status: <_>::default(),
            partition_max: storage.settings.partition_max,
            halted: Sender::new(None),
            client,
            closing,
        })))
    }

    /// Resolves when open streams must end.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut closing = self.closing.clone();
        // A closed sender means the same.
        async move { drop(closing.wait_for(|closing| *closing).await) }
    }

    /// Takes a replica with damaged files out of service. `replicas` then asks for another one.
    pub(crate) fn report_damage(&self, shard: ShardId, why: &str) {
        let replica = self.shards.read().get(&shard).map(|group| group.spec().replica);
        if let Some(replica) = replica.filter(|_| !Mutant::ServeDamaged.is_planted()) {
            self.record_damage(shard, replica, why.to_owned());
        }
    }

    /// Returns the failure for the caller. Takes a replica with damaged files out of service, and halts the node if its
    /// disk fails. A view may outlive its replica, so files that the shard no longer uses prove neither.
    pub(crate) fn files_failed(
        &self,
        shard: ShardId,
        error: StoreError,
        are_used_by: impl FnOnce(&Engine) -> bool,
    ) -> Failure {
        let error = meridian_shard::failed(error);
        let message = format!("{} cannot read its replica of {shard}: {error}", self.id);
        let group = self.shards.read().get(&shard).cloned();
        let are_in_use = group.is_some_and(|group| are_used_by(group.machine().read().engine()));
        match error {
            _ if !are_in_use => {}
            JobError::Halt(halt) => self.halt(halt),
            error => self.report_damage(shard, &error.to_string()),
        }
        Failure::new(Code::Moved, message).retry_after_ms(100)
    }

    pub(crate) fn record_damage(&self, shard: ShardId, replica: ReplicaId, why: String) {
        let mut damages = self.damages.lock();
        if damages.get(&shard).is_none_or(|known| known.replica != replica) {
            tracing::error!(
                node = %self.id, %shard, %replica, why,
                "a replica's files are damaged: it leaves service"
            );
            damages.insert(shard, Damage { replica, why });
        }
    }

    /// Makes the node halt, because it can no longer keep its promises.
    pub(crate) fn halt(&self, halt: Halt) {
        self.halted.send_if_modified(|halted| halted.is_none() && halted.replace(halt).is_none());
    }

    /// Resolves when the node must halt.
    pub(crate) async fn wait_for_halt(&self) -> Halt {
        let mut halted = self.halted.subscribe();
        let seen = halted.wait_for(Option::is_some).await.ok().and_then(|halt| halt.clone());
        match seen {
            Some(halt) => halt,
            None => std::future::pending().await,
        }
    }

    /// Returns the catalogue as applied on this node. Never waits.
    pub(crate) fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.published.borrow())
    }

    /// Returns the catalogue, with a notification for every new version.
    pub(crate) fn watch_catalogue(&self) -> Receiver<Arc<Catalogue>> {
        self.published.clone()
    }

    pub(crate) fn shard(&self, shard: u32, incarnation: u32) -> Result<Group<Shard>, Failure> {
        let group = self.shards.read().get(&ShardId(shard)).cloned();
        let group = group.ok_or_else(|| {
            // The sender may have a newer catalogue than this node. Then the replica will be started shortly.
            Failure::new(Code::Moved, format!("{} has no replica of {}", self.id, ShardId(shard)))
        })?;
        if group.spec().incarnation != Incarnation(incarnation) {
            let message = format!("{} is in incarnation {}", ShardId(shard), group.spec().incarnation.0);
            return Err(Failure::new(Code::Moved, message));
        }
        Ok(group)
    }

    /// Proposes an entry of this node's own, which has no further effect if it is applied twice.
    pub(crate) async fn propose_own(
        &self,
        group: &Group<Shard>,
        command: ShardCommand,
        database: DatabaseId,
        at: Instant,
    ) -> Result<Reply, ProposeError> {
        let now = self.clock.steady();
        let (header, payload) = command.encode(Header {
            kind: 0,
            map_version: self.catalogue().version(),
            stamp: Stamp(now.nanos()),
            request: RequestId { session: SessionId { birth: now, nonce: 0 }, seq: 0 },
            pending_from: 0,
            database,
        });
        group.propose(header, payload, at).await.map(|(_, reply)| reply)
    }

    pub(crate) fn context(&self, deadline: Instant, traceparent: &str) -> Context {
        Context { principal: "router".into(), deadline, trace: Trace::named(traceparent) }
    }
}
