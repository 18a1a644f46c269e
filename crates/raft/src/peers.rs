//! The other nodes: their addresses, their distances, and the connections to each.

use std::collections::btree_map::Entry as MapEntry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, Stream, stream};
use meridian_env::{ChannelSettings, Clock, Distances, Env, Instant, NodeChannel, deadline};
use meridian_proto::v1::peer_client::PeerClient;
use meridian_proto::{CLUSTER_KEY, PROTOCOL_VERSION, failure_of, v1};
use meridian_types::{Code, NodeId, limits};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tonic::metadata::MetadataMap;

use crate::clocks::Clocks;
use crate::disks::Disks;
use crate::generations::Generations;
use crate::liveness::heartbeats::HeartbeatBatcher;
use crate::liveness::nodes::Pulses;
use crate::liveness::timing::Timing;
use crate::memory::MemoryShortages;
use crate::network::{RpcError, unreachable};
use crate::read::confirm::ConfirmTimes;

/// A node with a longer round trip than this counts as absent.
const DISTANCE_MAX: Duration = Duration::from_secs(2);

/// Time that a node has for its first answer after it became a neighbour.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(5);

/// Time without a sign of life after which their stream is closed.
const PULSES_PAUSE_MAX: Duration = Duration::from_secs(2);

/// Purpose of a connection. Each purpose has its own, so that heartbeats never wait behind data, nor data behind
/// snapshots.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Purpose {
    Control,
    /// The entries of all groups, which so share their writes to the socket.
    Append,
    Bulk,
}

/// An open channel, with its address.
type OpenChannel = (Arc<str>, NodeChannel);

/// Another node, or this one.
#[derive(Debug)]
struct KnownNode {
    address: Arc<str>,
    /// Time since which it is probed. `None` if it is no neighbour.
    probed_since: Option<Instant>,
    /// The last probe that has ended, if it was answered.
    answered_probe: Option<Probe>,
}

#[derive(Clone, Copy, Debug)]
struct Probe {
    began: Instant,
    took: Duration,
}

/// Identity of this node, with the addresses of its peers and the connections to them.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) env: Env,
    cluster: Arc<str>,
    node: NodeId,
    /// Timeout for read confirmations and for the answers to a batch of heartbeats, within a region.
    timeout: Duration,
    confirm_times: ConfirmTimes,
    distances: Distances<NodeId>,
    batcher: HeartbeatBatcher,
    pulses: Pulses,
    disks: Disks,
    pub(crate) memory: MemoryShortages,
    pub(crate) clocks: Clocks,
    pub(crate) generations: Generations,
    /// Wakes `read::indexes` when a replica needs one before the next round.
    pub(crate) urgent_read_indexes: watch::Sender<()>,
    /// As [`crate::Groups::expect_peers`] was told.
    pub(crate) expected_peers: Mutex<Option<BTreeSet<NodeId>>>,
    nodes: Mutex<BTreeMap<NodeId, KnownNode>>,
    channels: Mutex<BTreeMap<(NodeId, Purpose), OpenChannel>>,
    /// Nodes that were removed from the cluster. They are neither called nor answered.
    removed: Mutex<BTreeSet<NodeId>>,
    /// True once another node has said that this one was removed.
    is_removed: watch::Sender<bool>,
    /// Takes nodes whose processes may have ended.
    suspects: mpsc::UnboundedSender<NodeId>,
}

impl Peers {
    pub(crate) fn new(
        env: Env,
        cluster: Arc<str>,
        node: NodeId,
        timing: Timing,
        suspects: mpsc::UnboundedSender<NodeId>,
    ) -> Self {
        Self {
            env,
            cluster,
            node,
            // The same time for which openraft waits.
            timeout: Duration::from_millis(timing.election_ms_max),
            confirm_times: ConfirmTimes::default(),
            distances: Distances::default(),
            batcher: HeartbeatBatcher::new(timing.heartbeat_delay()),
            pulses: Pulses::default(),
            disks: Disks::new(),
            memory: MemoryShortages::default(),
            clocks: Clocks::default(),
            generations: Generations::default(),
            urgent_read_indexes: watch::Sender::new(()),
            expected_peers: Mutex::default(),
            nodes: Mutex::default(),
            channels: Mutex::default(),
            removed: Mutex::default(),
            is_removed: watch::Sender::new(false),
            suspects,
        }
    }

    /// Sets the address of `node`, from the next call on.
    pub(crate) fn set_address(&self, node: NodeId, address: &str) {
        if self.has_forgotten(node) {
            return;
        }
        let mut nodes = self.nodes.lock();
        let probed_since = nodes.get(&node).map_or_else(|| Some(self.env.clock.now()), |known| known.probed_since);
        let before = nodes.insert(node, KnownNode { address: address.into(), probed_since, answered_probe: None });
        if before.is_some_and(|before| *before.address != *address) {
            self.pulses.end_stream(node);
        }
    }

    /// Sets the nodes that are probed; `None` stands for all. Closes the connections to the others, once their calls
    /// have ended. Returns the nodes that were not probed before.
    pub(crate) fn set_neighbours(&self, neighbours: Option<&BTreeSet<NodeId>>) -> Vec<NodeId> {
        let is_neighbour = |node: &NodeId| neighbours.is_none_or(|neighbours| neighbours.contains(node));
        let mut new = Vec::new();
        for (node, known) in self.nodes.lock().iter_mut() {
            if !is_neighbour(node) {
                (known.probed_since, known.answered_probe) = (None, None);
            } else if known.probed_since.is_none() {
                known.probed_since = Some(self.env.clock.now());
                new.push(*node);
            }
        }
        self.channels.lock().retain(|(node, _), _| is_neighbour(node));
        new
    }

    /// Returns the other nodes whose addresses are known.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        self.nodes.lock().keys().copied().filter(|node| *node != self.node).collect()
    }

    /// Has `failover` check if the process of a node has ended.
    pub(crate) fn suspect(&self, node: NodeId) {
        if node != self.node {
            // Nobody listens any more once this node stops.
            let _ = self.suspects.send(node);
        }
    }

    /// Ends all contact with a node that was removed from the cluster.
    pub(crate) fn forget(&self, node: NodeId) {
        self.removed.lock().insert(node);
        self.nodes.lock().remove(&node);
        self.channels.lock().retain(|(known, _), _| *known != node);
    }

    /// True if the node was removed from the cluster.
    pub(crate) fn has_forgotten(&self, node: NodeId) -> bool {
        self.removed.lock().contains(&node)
    }

    /// Returns a flag that turns true when another node says that this one was removed.
    pub(crate) fn is_removed(&self) -> watch::Receiver<bool> {
        self.is_removed.subscribe()
    }

    pub(crate) fn cluster(&self) -> &str {
        &self.cluster
    }

    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.env.clock
    }

    /// Returns the time that each node usually takes to confirm a read.
    pub(crate) fn confirm_times(&self) -> &ConfirmTimes {
        &self.confirm_times
    }

    /// Returns the batcher for heartbeats.
    pub(crate) fn batcher(&self) -> &HeartbeatBatcher {
        &self.batcher
    }

    pub(crate) fn disks(&self) -> &Disks {
        &self.disks
    }

    pub(crate) fn pulses(&self) -> &Pulses {
        &self.pulses
    }

    /// Returns the round-trip times to the other nodes.
    pub(crate) fn distances(&self) -> &Distances<NodeId> {
        &self.distances
    }

    /// Returns the timeout for an answer of this node.
    pub(crate) fn timeout(&self, node: NodeId) -> Duration {
        self.timeout.max(3 * self.distances.to(node).unwrap_or_default())
    }

    /// Returns the neighbours. The flag is true if the node has answered recently or at its last probe, or has not had
    /// enough time to answer yet.
    pub(crate) fn reachable(&self) -> Vec<(NodeId, bool)> {
        let (now, nodes) = (self.env.clock.now(), self.nodes.lock());
        let others = nodes.iter().filter(|(node, _)| **node != self.node);
        let answers = |node, known: &KnownNode| {
            let is_new = now < known.probed_since? + FIRST_ANSWER_MAX;
            Some(known.answered_probe.is_some() || is_new || self.distances.is_heard(node, now))
        };
        others.filter_map(|(node, known)| Some((*node, answers(*node, known)?))).collect()
    }

    /// True if a node has answered recently, or at its last probe.
    pub(crate) fn hears(&self, node: NodeId, now: Instant) -> bool {
        self.distances.is_heard(node, now)
            || self.nodes.lock().get(&node).is_some_and(|known| known.answered_probe.is_some())
    }

    /// Returns the time that the last probe of a node took, if it was answered.
    pub(crate) fn last_round_trip(&self, node: NodeId) -> Option<Duration> {
        Some(self.nodes.lock().get(&node)?.answered_probe?.took)
    }

    /// Returns the number of nodes whose addresses are known.
    pub(crate) fn count(&self) -> usize {
        self.nodes.lock().len()
    }

    /// Measures the round-trip time to neighbours, with empty calls. Leaves out those that have answered a probe that
    /// began less than `age_max` ago.
    pub(crate) async fn measure(&self, age_max: Duration) {
        let now = self.env.clock.now();
        let is_due = |(node, known): &(&NodeId, &KnownNode)| {
            **node != self.node
                && known.probed_since.is_some()
                && known.answered_probe.is_none_or(|probe| now >= probe.began + age_max)
        };
        let due = Vec::from_iter(self.nodes.lock().iter().filter(is_due).map(|(node, _)| *node));
        join_all(due.into_iter().map(|node| self.measure_one(node))).await;
    }

    pub(crate) async fn measure_one(&self, node: NodeId) {
        let clock = &*self.env.clock;
        loop {
            let began = clock.now();
            let answered = self.ask(node, Vec::new(), DISTANCE_MAX).await;
            let now = clock.now();
            if let Some(known) = self.nodes.lock().get_mut(&node) {
                known.answered_probe = answered.is_ok().then_some(Probe { began, took: now - began });
            }
            if answered.is_err() || self.distances.note(node, now - began, now) {
                return;
            }
        }
    }

    /// True if the process of this node answers. Returns false at once if its connections are closed.
    pub(crate) async fn answers(&self, node: NodeId) -> bool {
        self.ask(node, Vec::new(), self.timeout(node)).await.is_ok()
    }

    /// Returns the address of a node, if it is known.
    pub(crate) fn address(&self, node: NodeId) -> Option<Arc<str>> {
        self.nodes.lock().get(&node).map(|known| Arc::clone(&known.address))
    }

    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    pub(crate) fn client(&self, to: NodeId, purpose: Purpose) -> Result<PeerClient<NodeChannel>, RpcError> {
        if to == self.node {
            return Err(unreachable("a node never calls itself"));
        }
        let address = self.address(to).ok_or_else(|| unreachable(&format!("the address of {to} is not known")))?;
        let open = || NodeChannel::new(&self.env, &address, ChannelSettings::default());
        let channel = match self.channels.lock().entry((to, purpose)) {
            MapEntry::Vacant(place) => place.insert((Arc::clone(&address), open())).1.clone(),
            MapEntry::Occupied(mut place) => {
                if place.get().0 != address {
                    place.insert((Arc::clone(&address), open()));
                }
                place.get().1.clone()
            }
        };
        Ok(PeerClient::new(channel)
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX))
    }

    /// Asks replicas on `to` if they hold these votes. Returns one answer for each vote.
    pub(crate) async fn confirm(&self, to: NodeId, leaderships: Vec<v1::Leadership>) -> Result<Vec<bool>, RpcError> {
        self.ask(to, leaderships, self.timeout(to)).await
    }

    async fn ask(
        &self,
        to: NodeId,
        leaderships: Vec<v1::Leadership>,
        timeout: Duration,
    ) -> Result<Vec<bool>, RpcError> {
        let (mut client, count) = (self.client(to, Purpose::Control)?, leaderships.len());
        let mut request = tonic::Request::new(v1::ConfirmRequest { leaderships });
        self.identify(to, request.metadata_mut());
        let clock = &*self.env.clock;
        // Only probes compare clocks and generations, so that reads do not pay for it.
        let probed_at = (count == 0).then(|| clock.since_boot());
        if probed_at.is_some() {
            self.generations.tell(to, request.metadata_mut());
        }
        match deadline(clock, clock.now() + timeout, client.confirm(request)).await {
            Ok(Ok(reply)) if reply.get_ref().held.len() == count => {
                if let Some(probed_at) = probed_at {
                    self.clocks.learn(clock, to, probed_at, reply.metadata());
                    self.generations.learn(to, reply.metadata());
                }
                self.disks.learn(to, reply.metadata());
                self.memory.learn(to, reply.metadata());
                Ok(reply.into_inner().held)
            }
            Ok(Ok(_)) => Err(unreachable(&format!("{to} does not say of each vote whether it holds"))),
            Ok(Err(status)) => {
                if failure_of(&status, true).code == Code::Removed {
                    self.is_removed.send_replace(true);
                }
                Err(unreachable(&format!("{to}: {status}")))
            }
            Err(_) => Err(unreachable(&format!("{to} did not answer within {} ms", timeout.as_millis()))),
        }
    }

    /// Sends heartbeats of any groups to their replicas on `to`, in one call. Without any, it is a sign of life.
    pub(crate) async fn heartbeats(
        &self,
        to: NodeId,
        requests: Vec<v1::AppendRequest>,
    ) -> Result<tonic::Streaming<v1::HeartbeatsReply>, RpcError> {
        let mut client = self.client(to, Purpose::Control)?;
        let mut request = tonic::Request::new(v1::HeartbeatsRequest { requests });
        self.identify(to, request.metadata_mut());
        let is_dormant = self.pulses.send(to, self.env.clock.now(), request.metadata_mut());
        let replies = client.heartbeats(request).await.map_err(|status| unreachable(&status.to_string()))?;
        self.pulses.learn(to, is_dormant, replies.metadata());
        self.disks.learn(to, replies.metadata());
        self.memory.learn(to, replies.metadata());
        Ok(replies.into_inner())
    }

    /// Sends signs of life to `to`, until none has come for a while or the connection breaks.
    pub(crate) async fn stream_pulses(&self, to: NodeId, pulses: mpsc::Receiver<v1::Pulse>) {
        let Ok(mut client) = self.client(to, Purpose::Control) else { return };
        let mut request = tonic::Request::new(until_pause(pulses, Arc::clone(self.clock())));
        self.identify(to, request.metadata_mut());
        // If it fails, the next sign of life opens another one.
        drop(client.pulses(request).boxed().await);
    }

    pub(crate) fn identify(&self, to: NodeId, metadata: &mut MetadataMap) {
        let cluster = self.cluster.parse().expect("a cluster id is hexadecimal digits");
        metadata.insert(CLUSTER_KEY, cluster);
        metadata.insert("meridian-from", self.node.0.into());
        metadata.insert("meridian-to", to.0.into());
        metadata.insert("meridian-protocol", PROTOCOL_VERSION.into());
    }
}

fn until_pause(pulses: mpsc::Receiver<v1::Pulse>, clock: Arc<dyn Clock>) -> impl Stream<Item = v1::Pulse> + Send {
    stream::unfold((pulses, clock), |(mut pulses, clock)| async move {
        let pulse = deadline(&*clock, clock.now() + PULSES_PAUSE_MAX, pulses.recv()).await.ok()??;
        Some((pulse, (pulses, clock)))
    })
}

/// Returns the number under a key of a call's or an answer's metadata.
pub(crate) fn number_in<T: std::str::FromStr>(metadata: &MetadataMap, key: &str) -> Option<T> {
    metadata.get(key)?.to_str().ok()?.parse().ok()
}
