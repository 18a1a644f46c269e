//! The node as its callers see it, and its phase. Until the node belongs to a cluster, it refuses calls and names the
//! command to type.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Env, Instant, Plaintext};
use meridian_meta::Catalogue;
use meridian_metrics::{Page, ProcessFigures};
use meridian_proto::v1::admin_server::AdminServer;
use meridian_proto::v1::backups_server::BackupsServer;
use meridian_proto::v1::continuous_queries_server::ContinuousQueriesServer;
use meridian_proto::v1::rule_store_server::RuleStoreServer;
use meridian_proto::v1::shards_server::ShardsServer;
use meridian_proto::v1::task_store_server::TaskStoreServer;
use meridian_proto::{status_of, v1};
use meridian_types::{ClusterVersion, Code, Failure, ShardId, limits};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::Status;

use super::affiliation::Affiliation;
use super::convert;
use crate::control::reclaim;
use crate::cutoffs;
use crate::disk::DiskStatus;
use crate::identity::FoundingSpec;
use crate::node::Node;

/// Committed entries that a caught-up replica may still have to apply, because some are always under way.
const LAG_MAX: u64 = 1_024;

/// After a start, a node is not ready for this long while others lead the shards that it is preferred for.
const LEADS_AFTER: Duration = Duration::from_secs(15);
/// Time after a start from which nodes that have not answered count as down.
const HEARD_AFTER: Duration = Duration::from_secs(5);

/// Phase in the life of a node.
#[derive(Clone)]
pub(crate) enum Phase {
    /// The node belongs to no cluster yet, for this reason.
    Waiting(String),
    /// The node is about to begin a cluster.
    Initialising,
    /// The node belongs to a cluster, and has run since this time.
    Member(Node, Instant),
    /// The node is about to end, and still serves.
    Stopping(Node),
}

/// Request to begin a cluster here, and the channel for its answer.
pub(crate) struct InitRequest {
    pub(crate) founding: FoundingSpec,
    /// True if the cluster may begin only once all its nodes answer that they belong to none.
    pub(crate) if_absent: bool,
    pub(crate) answer: oneshot::Sender<Result<(), Failure>>,
}

/// Services of a node. Clones are the same node.
#[derive(Clone)]
pub(crate) struct NodeService {
    pub(crate) env: Env,
    /// Record that the node advertises: its region and addresses, without an id.
    pub(crate) advertised: Arc<v1::Node>,
    pub(crate) nonce: u64,
    /// Random number that tells this process from any other with the same nonce.
    pub(crate) process: u64,
    /// Newest version of formats and rules that this node can follow.
    pub(crate) newest: ClusterVersion,
    /// Time after a start during which a replica may name a leader that it only remembers.
    settle_time: Duration,
    phase: watch::Sender<Phase>,
    /// gRPC addresses of nodes that asked to be let in before this one belonged to a cluster.
    asking: Arc<Mutex<BTreeSet<String>>>,
    pub(super) begin: mpsc::Sender<InitRequest>,
    pub(crate) affiliation: Affiliation,
    pub(crate) disk: Arc<DiskStatus>,
}

impl NodeService {
    /// Returns the services of a node that belongs to no cluster yet, and the requests to begin one.
    pub(crate) fn new(
        env: Env,
        at: v1::Node,
        (nonce, newest): (u64, ClusterVersion),
        settle_time: Duration,
    ) -> (Self, mpsc::Receiver<InitRequest>) {
        let (begin, init_requests) = mpsc::channel(1);
        let phase = watch::Sender::new(Phase::Waiting("it has just started".into()));
        let (advertised, asking) = (Arc::new(at), Arc::default());
        let affiliation = Affiliation::new(&env.clock);
        let (disk, process) = (Arc::default(), env.rng.u64());
        (
            Self { env, advertised, nonce, process, newest, settle_time, phase, asking, begin, affiliation, disk },
            init_requests,
        )
    }

    /// Remembers the address of a node that looks for a cluster.
    pub(super) fn remember_asking(&self, address: String) {
        let mut asking = self.asking.lock();
        if asking.len() < limits::NODES_MAX as usize {
            asking.insert(address);
        }
    }

    /// Returns the gRPC addresses of the nodes that have asked this one to let them in.
    pub(crate) fn asking(&self) -> BTreeSet<String> {
        self.asking.lock().clone()
    }

    pub(crate) fn set(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase.borrow().clone()
    }

    pub(crate) fn phases(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }

    /// Returns the node, once it belongs to a cluster.
    pub(super) fn node(&self) -> Result<Node, Status> {
        match self.phase() {
            Phase::Member(node, _) | Phase::Stopping(node) => Ok(node),
            Phase::Waiting(_) | Phase::Initialising => Err(status_of(&self.not_initialised())),
        }
    }

    pub(super) fn not_initialised(&self) -> Failure {
        let message = self.absence().unwrap_or_else(|| {
            format!(
                "this node belongs to no cluster yet: create one with `meridian cluster init --server {} --nodes N`, \
                 or start it with --join HOST:PORT of a node in an existing cluster",
                self.advertised.data_address
            )
        });
        Failure::new(Code::NotReady, message).retry_after_ms(500)
    }

    /// Returns why a node does not serve yet, if its cluster exists and must not be initialized.
    fn absence(&self) -> Option<String> {
        match self.affiliation.is_set() {
            true if self.disk.check().is_err() => Some(
                "the disk is full, and the node needs space to start: remove other files, or grow the volume".into(),
            ),
            true => Some("the node is opening its directory".into()),
            false => self.affiliation.lost_member(),
        }
    }

    /// Returns an error with the reason if the node is not ready. A rolling restart waits for this between two nodes.
    pub(crate) fn ready(&self) -> Result<(), String> {
        match self.phase() {
            Phase::Waiting(why) => Err(self.absence().unwrap_or_else(|| format!("not initialised: {why}"))),
            Phase::Initialising => Err("the cluster is being initialized here".into()),
            Phase::Stopping(_) => Err("stopping".into()),
            Phase::Member(_, since) if self.env.clock.now() < since + self.settle_time => {
                Err("it has just started".into())
            }
            Phase::Member(node, since) => {
                self.disk.check()?;
                caught_up(&node, self.is_long_since(since))?;
                let is_early = self.env.clock.now() < since + LEADS_AFTER;
                match reclaim::led_elsewhere(&node).filter(|_| is_early) {
                    Some((shard, leader)) => {
                        Err(format!("{leader} still leads {shard}, which this node is preferred for"))
                    }
                    None => Ok(()),
                }
            }
        }
    }

    /// True if since then there was enough time to hear from all other nodes.
    fn is_long_since(&self, since: Instant) -> bool {
        self.env.clock.now() > since + HEARD_AFTER
    }

    /// Returns the metrics for a scrape.
    pub(crate) fn metrics(&self, accept: Option<&str>) -> Page {
        let process = ProcessFigures::of(&self.env);
        match self.phase() {
            Phase::Member(node, _) | Phase::Stopping(node) => {
                if let Some(disk) = self.disk.report() {
                    node.metrics.storage.set_free_bytes(disk.free_bytes);
                }
                node.metrics.page(process, accept)
            }
            Phase::Waiting(_) | Phase::Initialising => meridian_metrics::page(None, process, accept),
        }
    }

    pub(crate) fn shards_server(&self) -> ShardsServer<Self> {
        ShardsServer::new(self.clone())
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn backups_server(&self) -> BackupsServer<Self> {
        BackupsServer::new(self.clone()).max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn continuous_queries_server(&self) -> ContinuousQueriesServer<Self> {
        ContinuousQueriesServer::new(self.clone())
    }

    pub(crate) fn rule_store_server(&self) -> RuleStoreServer<Self> {
        RuleStoreServer::new(self.clone()).max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn task_store_server(&self) -> TaskStoreServer<Self> {
        TaskStoreServer::new(self.clone())
    }

    pub(crate) fn admin_server(&self) -> AdminServer<Self> {
        AdminServer::new(self.clone())
    }

    /// Returns the answer to `NodeStatus`.
    pub(super) fn status(&self) -> v1::NodeStatusReply {
        let (phase, waits_for, node) = match self.phase() {
            Phase::Waiting(why) => (v1::Phase::NotInitialised, self.absence().unwrap_or(why), None),
            Phase::Initialising => (v1::Phase::Initialising, String::new(), None),
            Phase::Member(node, since) => {
                let waits_for = caught_up(&node, self.is_long_since(since)).err().unwrap_or_default();
                (v1::Phase::Member, waits_for, Some(node))
            }
            Phase::Stopping(node) => (v1::Phase::Stopping, String::new(), Some(node)),
        };
        v1::NodeStatusReply {
            node: node.as_ref().map_or(0, |node| node.id.0),
            groups: node.as_ref().map_or_else(Vec::new, Node::groups),
            cold: node.as_ref().and_then(crate::cold::status::of_node),
            round_trips: node.as_ref().map_or_else(Vec::new, Node::round_trips),
            logged_groups: node.iter().flat_map(|node| node.meta.logged_groups()).map(|group| group.0).collect(),
            phase: phase.into(),
            cluster: node.as_ref().map_or_else(String::new, |node| node.cluster.to_string()),
            at: Some((*self.advertised).clone()),
            nonce: self.nonce,
            process: self.process,
            clock: node
                .as_ref()
                .map(|node| v1::NodeClock { future_cutoffs: cutoffs::report(node), ..node.clock.report() }),
            rolled_back: node.as_ref().is_some_and(|node| node.raft.generations().is_rolled_back()),
            generation: node.as_ref().map(|node| node.raft.generations().report()),
            version: env!("CARGO_PKG_VERSION").into(),
            newest: self.newest.number(),
            waits_for,
            disk: self.disk.report(),
            requires_tls: !Plaintext::of(&*self.env.net).cluster,
            authentication: node.as_ref().is_some_and(|node| node.catalogue().authentication().is_enabled),
            cluster_version: node.as_ref().map_or(0, |node| node.catalogue().cluster_version().number()),
            formation: node.and_then(|node| formation(&node.catalogue())),
        }
    }
}

fn formation(catalogue: &Catalogue) -> Option<v1::Formation> {
    let begun = catalogue.formation()?;
    Some(v1::Formation {
        nodes: begun.nodes,
        shards: begun.shards,
        replication: begun.replication.into(),
        joined: convert::nodes(catalogue),
        formed: catalogue.is_formed(),
    })
}

/// Checks that every voter that belongs here runs, knows a leader and has applied the entries that it knows to be
/// committed. If `is_certain`, skips groups without a majority, because these wait for other nodes and not for this
/// one.
fn caught_up(node: &Node, is_certain: bool) -> Result<(), String> {
    let catalogue = node.catalogue();
    if let Some(begun) = catalogue.formation().filter(|_| !catalogue.is_formed()) {
        return Err(format!("{} of {} nodes have joined", catalogue.nodes().len(), begun.nodes));
    }
    // Such a node may be unknown to the others at its address, although they answer it.
    if !node.meta.has_had_leader() {
        return Err("no leader has reached this node since its start".into());
    }
    if node.raft.generations().is_rolled_back() {
        return Err("it has started from an older copy of its directory, and has not caught up yet".into());
    }
    let running = node.shards.read();
    // The node is ready without readers, and without replicas that are still copying or own no points yet. Otherwise
    // a resize or a distant outage would take healthy nodes out of service.
    let voted_on = catalogue.shards().values().filter(|shard| shard.replicas.iter().any(|r| r.node == node.id));
    let needed: Vec<ShardId> = voted_on.map(|shard| shard.id).filter(|id| catalogue.epoch_of(*id).is_some()).collect();
    if let Some(shard) = needed.iter().find(|shard| !running.contains_key(shard)) {
        return Err(format!("the replica of {shard} has not started yet"));
    }
    let shards = needed.iter().map(|shard| (running[shard].status(), running[shard].hears_majority()));
    for (status, hears_majority) in std::iter::once((node.meta.status(), node.meta.hears_majority())).chain(shards) {
        let group = status.spec.group;
        if is_certain && !hears_majority {
            continue;
        }
        if status.leader.is_none() {
            return Err(format!("{group} has no known leader"));
        }
        let next = |index: Option<meridian_types::LogIndex>| index.map_or(0, |index| index.0 + 1);
        let lag = next(status.committed).saturating_sub(next(status.applied));
        if lag > LAG_MAX {
            return Err(format!("{group} has {lag} entries to apply"));
        }
    }
    Ok(())
}
