//! All Raft groups of one node. They share one log, one set of connections and one Peer service, and each has a typed
//! handle.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use meridian_env::{Env, Halt, Instant};
use meridian_types::{GroupId, Incarnation, NodeId, ReplicaId};
use tokio::sync::{mpsc, watch};

use crate::background::Jobs;
use crate::clocks::PeerClock;
use crate::disks::{DiskLevel, DiskRoom};
use crate::generations::Generations;
use crate::group::{Group, Parts};
use crate::liveness::failover;
use crate::liveness::neighbours;
use crate::liveness::pace;
use crate::liveness::timeouts;
use crate::liveness::timing::Timing;
use crate::log::{Log, LogFigures, LogSettings};
use crate::machine::{Machine, MachineFile};
use crate::network::Network;
use crate::peers::Peers;
use crate::read::indexes;
use crate::replication::lazy::SpareSlot;
use crate::run::Run;
use crate::service::{Replicas, Service};
use crate::snapshot::{SnapshotStaging, Transfers};
use crate::tail::{LogPin, LogReader};

/// Settings for the Raft groups of a node.
#[derive(Clone, Debug)]
pub struct GroupsConfig {
    /// Cluster id, in hexadecimal digits.
    pub cluster: String,
    /// Id of this node.
    pub node: NodeId,
    /// Heartbeat interval and election timeouts.
    pub timing: Timing,
    /// Size limits of the log.
    pub log: LogSettings,
    /// Directory in which received snapshots are staged, with a subdirectory for each group. It must be on the same
    /// file system as the machines' files, because staged files are renamed into place.
    pub incoming: PathBuf,
    /// Bytes of snapshots that the node may send per second, over all groups. Use [`SNAPSHOT_BYTES_PER_SECOND`] unless
    /// there is a reason for another value.
    pub snapshot_bytes_per_second: u64,
}

/// Snapshot bytes per second at which the load on disk and network does not slow writers down.
pub const SNAPSHOT_BYTES_PER_SECOND: u64 = 64 << 20;

/// Ids of one replica on this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupSpec {
    /// The group.
    pub group: GroupId,
    /// Incarnation of the group.
    pub incarnation: Incarnation,
    /// This node's replica of the group.
    pub replica: ReplicaId,
}

/// All Raft groups of a node. Clones share them.
#[derive(Clone)]
pub struct Groups {
    env: Env,
    timing: Timing,
    log: Log,
    peers: Arc<Peers>,
    transfers: Arc<Transfers>,
    incoming: Arc<Path>,
    replicas: Replicas,
    halted: watch::Sender<Option<Halt>>,
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Groups").field("node", &self.peers.node()).finish_non_exhaustive()
    }
}

impl Groups {
    /// Opens the node's log in `dir`, and prepares to start groups.
    pub async fn open(env: Env, dir: &Path, config: GroupsConfig) -> Result<Self, Halt> {
        let log = Log::open(&env, dir, config.log).await?;
        let (suspects, ended) = mpsc::unbounded_channel();
        let peers = Arc::new(Peers::new(env.clone(), config.cluster.into(), config.node, config.timing, suspects));
        let transfers = Arc::new(Transfers::new(Arc::clone(&env.clock), config.snapshot_bytes_per_second));
        let groups = Self {
            env,
            timing: config.timing,
            log,
            peers,
            transfers,
            incoming: config.incoming.into(),
            replicas: Replicas::default(),
            halted: watch::Sender::new(None),
        };
        let (env, log, halted) = (&groups.env, groups.log.clone(), groups.halted.clone());
        env.spawn(async move { halt(&halted, log.failed().await) });
        env.spawn(timeouts::adjust(Arc::downgrade(&groups.peers), Arc::downgrade(&groups.replicas), groups.timing));
        let replicas = Arc::downgrade(&groups.replicas);
        env.spawn(pace::keep(Arc::downgrade(&groups.peers), replicas, groups.log.written(), groups.timing));
        env.spawn(failover::watch(ended, Arc::downgrade(&groups.peers), Arc::downgrade(&groups.replicas)));
        env.spawn(indexes::refresh(Arc::downgrade(&groups.peers), Arc::downgrade(&groups.replicas)));
        Ok(groups)
    }

    /// Sets the address of `node`. Later calls to its replicas use it.
    pub fn set_address(&self, node: NodeId, address: &str) {
        self.peers.set_address(node, address);
    }

    /// Ends all contact with a node that was removed from the cluster.
    pub fn forget(&self, node: NodeId) {
        self.peers.forget(node);
    }

    /// Waits until another node says that this one was removed from the cluster.
    pub async fn removed(&self) {
        let mut told = self.peers.is_removed();
        // The sender lives as long as `self`.
        drop(told.wait_for(|is_removed| *is_removed).await);
    }

    /// Starts this node's replica of a group. The machine then catches up with the log by itself.
    pub async fn start<M: Machine>(&self, spec: GroupSpec, machine: M) -> Result<Group<M>, Halt> {
        self.start_among(spec, machine, &[]).await
    }

    /// Like [`Groups::start`], with timeouts that suit the known distances to these voters. A new group of far replicas
    /// would otherwise restart them all and change its leader, just as its first writes arrive.
    pub async fn start_among<M: Machine>(
        &self,
        spec: GroupSpec,
        machine: M,
        voters: &[NodeId],
    ) -> Result<Group<M>, Halt> {
        self.remove_earlier(spec.group, spec.incarnation).await?;
        let jobs = Jobs::new(machine, self.env.clone(), self.halted.clone());
        let network = Network {
            backlog: <_>::default(),
            readers: <_>::default(),
            progress: <_>::default(),
            spare: SpareSlot::default(),
            peers: Arc::clone(&self.peers),
            transfers: Arc::clone(&self.transfers),
            log: self.log.group(spec.group, spec.incarnation),
            group: spec.group,
            incarnation: spec.incarnation,
            replica: spec.replica,
        };
        let farthest = timeouts::farthest(&self.peers, voters.iter().copied());
        let timing = farthest.map_or(self.timing, |farthest| self.timing.stretched(farthest));
        let run = Run::begin(spec, Arc::clone(&jobs) as _, self.env.clone(), network.clone(), timing).await?;
        let (env, staging, halted) = (self.env.clone(), self.staging(spec.group), self.halted.clone());
        let group = Group::new(spec, Parts { env, jobs, network, staging, halted }, run);
        self.replicas.write().insert(spec.group, Arc::new(group.clone()));
        Ok(group)
    }

    /// Stops this node's replica of a group, if one runs. No part of it runs any more when this returns, and it may be
    /// started again.
    pub async fn stop(&self, group: GroupId) {
        let replica = self.replicas.write().remove(&group);
        if let Some(replica) = replica {
            replica.stop().await;
        }
    }

    /// Removes a replaced replica for good, running or not: stops it, and removes its log and its staged snapshot
    /// files. The caller removes the machine's files. Only for replicas that are no longer members, because a replica
    /// that came back would have forgotten its votes.
    pub async fn remove(&self, group: GroupId, incarnation: Incarnation) -> Result<(), Halt> {
        let runs = self.replicas.read().get(&group).map(|replica| replica.incarnation());
        if runs.is_some_and(|runs| runs <= incarnation) {
            self.stop(group).await;
        }
        self.remove_earlier(group, incarnation).await?;
        // The log removes only groups that it knows, so this creates the group first.
        drop(self.log.group(group, incarnation));
        self.log.remove_group(group, incarnation).await?;
        if runs.is_none_or(|runs| runs <= incarnation) {
            let cleared = self.staging(group).clear().await;
            cleared.map_err(|status| Halt::new(format!("clearing what arrived for {group}: {}", status.message())))?;
        }
        Ok(())
    }

    /// Removes the logs of the incarnations before this one.
    async fn remove_earlier(&self, group: GroupId, incarnation: Incarnation) -> Result<(), Halt> {
        for (_, earlier) in self.log.groups().into_iter().filter(|(id, found)| *id == group && *found < incarnation) {
            self.log.remove_group(group, earlier).await?;
        }
        Ok(())
    }

    /// Returns a reader of the log of a replica that does not run.
    pub fn stopped_log(&self, group: GroupId, incarnation: Incarnation) -> LogReader {
        LogReader::new(self.log.group(group, incarnation), LogPin::default())
    }

    /// Reads the part of a snapshot's file that begins at `offset`, within the node's limit on bytes per second.
    pub async fn read_part(&self, file: &MachineFile, offset: u64) -> Result<bytes::Bytes, String> {
        self.transfers.read_part(&*self.env.work, file, offset).await
    }

    /// True if the log holds everything that this replica of a group has received, so its machine can be rebuilt from
    /// it. Also true if it has received nothing.
    pub fn has_whole_log(&self, group: GroupId, incarnation: Incarnation) -> bool {
        self.log.group(group, incarnation).state().purged.is_none()
    }

    /// Names the nodes with which this one shares shards, or soon will. From now on only its *neighbours* are probed:
    /// these, the voters of its groups, and on a voter of the catalogue all nodes. With `None`, all nodes are
    /// neighbours. Returns once new ones are measured, so that replicas start with timeouts for their distance.
    pub async fn expect_peers(&self, nodes: Option<BTreeSet<NodeId>>) {
        *self.peers.expected_peers.lock() = nodes;
        let neighbours = neighbours::of(&self.peers, &self.replicas.read());
        let new = self.peers.set_neighbours(neighbours.as_ref());
        join_all(new.into_iter().map(|node| self.peers.measure_one(node))).await;
    }

    /// Returns the neighbours. The flag is true if the node has answered recently.
    pub fn reachable(&self) -> Vec<(NodeId, bool)> {
        self.peers.reachable()
    }

    /// Returns what is known of the clock of each other node.
    pub fn clocks(&self) -> Vec<PeerClock> {
        self.peers.others().into_iter().map(|node| self.peers.clocks.of(&*self.env.clock, node)).collect()
    }

    /// Sets the steady time that this node reports to the others, as in [`crate::ClockReading`].
    pub fn set_steady_time(&self, boot_nanos: i64) {
        self.peers.clocks.set_steady(boot_nanos);
    }

    /// Sets the time of the majority that this node reports, as in [`crate::ClockReading`].
    pub fn set_majority_time(&self, boot_nanos: Option<i64>) {
        self.peers.clocks.set_majority(boot_nanos);
    }

    /// Returns the generations of this node's directory and of the others'.
    pub fn generations(&self) -> &Generations {
        &self.peers.generations
    }

    /// Probes all neighbours now instead of within the next seconds, so that they learn this node's generation.
    pub async fn probe(&self) {
        self.peers.measure(Duration::ZERO).await;
    }

    /// Returns write statistics of the log since this node started.
    pub fn log_figures(&self) -> LogFigures {
        self.log.figures()
    }

    /// Returns the start of the last write of the log, with a notification for each.
    pub fn log_written(&self) -> watch::Receiver<Option<Instant>> {
        self.log.written()
    }

    /// Returns the size of the log's files in bytes.
    pub fn log_bytes(&self) -> u64 {
        self.log.bytes()
    }

    /// Returns the group that keeps a log over its budget from shrinking, because it needs too much of the oldest
    /// segment for copying that forward. Flush and purge this group.
    pub fn log_pinned(&self) -> Option<GroupId> {
        self.log.pinned().map(|(group, ..)| group)
    }

    /// Waits until the log has its first file. A new log needs disk space for that. Until then, its directory looks
    /// like that of a lost log.
    pub async fn log_begun(&self) {
        self.log.begun().await;
    }

    /// True while the log finds no space for its next segment, or for the entries that a leader sends.
    pub fn lacks_space(&self) -> bool {
        *self.log.full().borrow() || self.peers.disks().is_outgrown(self.env.clock.now())
    }

    /// Sets the level of this node's disk, which its peers then learn, and the room on it.
    pub fn set_disk(&self, level: DiskLevel, room: DiskRoom) {
        self.peers.disks().set_own(self.peers.node(), level, room);
        self.log.keep_short(level >= DiskLevel::Low);
    }

    /// Changes the speed at which this node sends snapshots and the files of backups.
    pub fn set_snapshot_rate(&self, bytes_per_second: u64) {
        self.transfers.set_rate(bytes_per_second);
    }

    /// Returns the bytes of snapshots that this node has sent since it started.
    pub fn snapshot_bytes_sent(&self) -> u64 {
        self.transfers.sent_bytes()
    }

    fn staging(&self, group: GroupId) -> SnapshotStaging {
        SnapshotStaging::new(self.env.clone(), self.incoming.join(group.to_string()), self.halted.clone())
    }

    /// Returns the gRPC service that other nodes' replicas call.
    pub fn service(&self) -> tonic::service::Routes {
        let (peers, replicas) = (Arc::clone(&self.peers), Arc::clone(&self.replicas));
        let service = Service { peers, replicas };
        tonic::service::Routes::new(service.server())
    }

    /// Waits until the log or a machine has failed. The process must then halt.
    pub async fn halted(&self) -> Halt {
        let mut halted = self.halted.subscribe();
        let seen = halted.wait_for(Option::is_some).await.ok().and_then(|h| h.clone());
        match seen {
            Some(halt) => halt,
            None => std::future::pending().await,
        }
    }

    /// Writes what is queued, and closes the log. All groups must be shut down before.
    pub async fn close(self) {
        self.log.close().await;
    }
}

pub(crate) fn halt(halted: &watch::Sender<Option<Halt>>, reason: Halt) {
    tracing::error!(%reason, "this node halts");
    halted.send_if_modified(|h| h.is_none() && h.replace(reason).is_none());
}
