//! Admits nodes to a cluster. The first node begins the cluster. The others are registered in the catalogue after they
//! were reached at the addresses that they advertise.

use std::time::Duration;

use meridian_client::connect;
use meridian_env::{AuditEvent, Context, Env, Identity, deadline};
use meridian_meta::{Command, Location, NodeSpec, Reply};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{PROTOCOL_VERSION, failure_of, v1};
use meridian_types::{ClusterVersion, Code, Failure, GroupId, NodeId, TokenHash};
use tokio::sync::oneshot;

use super::node_service::{InitRequest, NodeService, Phase};
use super::{FailureWithLeader, convert, not_leader};
use crate::identity::FoundingSpec;
use crate::join::{address, duplicate};
use crate::node::Node;

/// Longest wait for a joining node to answer at its advertised address.
const REACH_MAX: Duration = Duration::from_secs(2);
/// Longest time of one join, with the way to the leader and back.
pub(crate) const JOIN_MAX: Duration = Duration::from_secs(8);
/// Longest time for the part of a join that is forwarded to another node.
const FORWARD_MAX: Duration = Duration::from_secs(5);
/// Longest time until a new cluster has its first node.
const INIT_MAX: Duration = Duration::from_secs(20);

const _: () =
    assert!(REACH_MAX.as_secs() * 2 < FORWARD_MAX.as_secs(), "the wait for an address leaves time for the log");
const _: () = assert!(FORWARD_MAX.as_secs() < JOIN_MAX.as_secs(), "the answer of another node comes in time");

impl NodeService {
    /// Begins a cluster here. Returns once this node is its first.
    pub(super) async fn begin_cluster(
        &self,
        peer: &Identity,
        request: v1::InitClusterRequest,
        admin_token: Option<TokenHash>,
    ) -> Result<v1::InitClusterReply, Failure> {
        let begun = self.found_cluster(request, admin_token).await;
        // Scripts ask again and again until all nodes are there.
        if !begun.as_ref().is_err_and(|failure| failure.code == Code::NotReady) {
            let event = AuditEvent::new(peer, "initialize cluster", &self.advertised.data_address);
            self.env.audit.outcome(&event, begun.as_ref().err());
        }
        begun
    }

    async fn found_cluster(
        &self,
        request: v1::InitClusterRequest,
        admin_token: Option<TokenHash>,
    ) -> Result<v1::InitClusterReply, Failure> {
        match self.phase() {
            Phase::Member(node, _) if request.if_absent => {
                return Ok(v1::InitClusterReply { cluster: node.cluster.to_string(), node: node.id.0 });
            }
            Phase::Member(node, _) | Phase::Stopping(node) => {
                return Err(cluster_exists(&self.advertised.data_address, &node));
            }
            Phase::Waiting(_) | Phase::Initialising => {}
        }
        let copies = if request.replication == 0 { request.nodes.min(3) } else { request.replication };
        let replication = u8::try_from(copies).unwrap_or(u8::MAX);
        let founding = FoundingSpec { nodes: request.nodes, shards: request.shards, replication, admin_token };
        let (answer, answered) = oneshot::channel();
        let busy = || Failure::new(Code::NotReady, "a cluster is already being initialized here: check the result");
        self.begin.try_send(InitRequest { founding, if_absent: request.if_absent, answer }).map_err(|_| busy())?;
        answered.await.map_err(|_| busy())??;
        let at = self.env.clock.now() + INIT_MAX;
        let late = |_| Failure::new(Code::Unknown, "the cluster is still being initialized here: check again later");
        deadline(&*self.env.clock, at, self.first_node()).await.map_err(late)?
    }

    async fn first_node(&self) -> Result<v1::InitClusterReply, Failure> {
        let stopped = || Failure::new(Code::Unknown, "the node is shutting down");
        let mut phases = self.phases();
        let phase = phases.wait_for(|phase| matches!(phase, Phase::Member(..))).await.map_err(|_| stopped())?.clone();
        let Phase::Member(node, _) = phase else { return Err(stopped()) };
        let mut catalogues = node.watch_catalogue();
        catalogues.wait_for(|catalogue| catalogue.nodes().contains_key(&node.id)).await.map_err(|_| stopped())?;
        Ok(v1::InitClusterReply { cluster: node.cluster.to_string(), node: node.id.0 })
    }

    /// Registers a node, or forwards the request to the leader of the catalogue.
    pub(super) async fn handle_join(&self, request: v1::JoinRequest) -> Result<v1::JoinReply, FailureWithLeader> {
        let plain = |failure: Failure| (failure, None);
        if request.protocol != PROTOCOL_VERSION {
            let found = request.protocol;
            let message = format!(
                "the joining node speaks protocol version {found}, this one {PROTOCOL_VERSION}: run the same version \
                 of meridian everywhere"
            );
            return Err(plain(Failure::new(Code::WrongVersion, message)));
        }
        let (Phase::Member(node, _) | Phase::Stopping(node)) = self.phase() else {
            if request.cluster.is_empty() {
                let asking = check_node(request.node).map_err(plain)?;
                self.remember_asking(asking.data_address);
            }
            return Err(plain(self.not_initialised()));
        };
        if !request.cluster.is_empty() && request.cluster != *node.cluster {
            let message = format!(
                "the joining node belongs to cluster {}, and {} at {} to cluster {}: correct its --join",
                request.cluster, node.id, self.advertised.data_address, node.cluster
            );
            return Err(plain(Failure::new(Code::WrongCluster, message)));
        }
        if !node.meta.is_leader() {
            return node.forward_join(request).await;
        }
        if !node.catalogue().nodes().contains_key(&node.id) {
            // This node must get the first id, and has not got it yet.
            return Err(plain(Failure::new(Code::NotReady, "the cluster is being initialized here: retry")));
        }
        let (newest, written) = (ClusterVersion::from_number(request.newest), node.catalogue().cluster_version());
        if newest < written {
            let message = format!(
                "the joining node runs {newest}, which does not support cluster version {written}: install {written} \
                 or a later one there"
            );
            return Err(plain(Failure::new(Code::WrongVersion, message)));
        }
        let at = check_node(request.node.clone()).map_err(plain)?;
        let reachable = check_reachable(&self.env, node.id, &at, request.nonce);
        tokio::try_join!(biased; reachable, duplicate::check_registration(&node, &at, request.nonce)).map_err(plain)?;
        let id = node.register(at, request.nonce, newest).await?;
        Ok(v1::JoinReply { cluster: node.cluster.to_string(), node: id.0, nodes: convert::nodes(&node.catalogue()) })
    }
}

fn cluster_exists(address: &str, node: &Node) -> Failure {
    let message = format!(
        "{address} is {} of cluster {} already: `meridian cluster init` is sent once, to one node; the others join \
         automatically. See `meridian cluster status`",
        node.id, node.cluster
    );
    Failure::new(Code::ClusterExists, message)
}

impl Node {
    /// Forwards the request to the leader of the catalogue. A request that was forwarded before is refused, so that it
    /// is not sent in circles.
    async fn forward_join(&self, request: v1::JoinRequest) -> Result<v1::JoinReply, FailureWithLeader> {
        if request.forwarded {
            let leader = self.meta.leader().filter(|leader| *leader != self.id);
            return Err(not_leader(&GroupId::META, leader));
        }
        let context = Context::own(self.env.clock.now() + FORWARD_MAX);
        let request = v1::JoinRequest { forwarded: true, ..request };
        self.client.join(&context, request).await.map_err(|failure| (failure, None))
    }

    /// Registers a node, as leader of the catalogue: `nonce` names its directory, `at` has its addresses, and `newest`
    /// is the newest version that it can read. Returns the node's id.
    pub(crate) async fn register(
        &self,
        at: v1::Node,
        nonce: u64,
        newest: ClusterVersion,
    ) -> Result<NodeId, FailureWithLeader> {
        let v1::Node { id, region, zone, provider, .. } = at;
        let (addr_data, addr_raft, addr_http) = (at.data_address, at.raft_address, at.http_address);
        let command = if self.catalogue().cluster_version() > ClusterVersion::V0_1 {
            let node = NodeSpec { id: NodeId(id), region, addr_data, addr_raft, addr_http, nonce };
            Command::Register { node, location: Location { zone, provider }, newest }
        } else if id == 0 {
            Command::Join { nonce, region, addr_data, addr_raft, addr_http }
        } else {
            Command::RegisterNode(NodeSpec { id: NodeId(id), region, addr_data, addr_raft, addr_http, nonce })
        };
        match self.command(&command, self.env.clock.now() + JOIN_MAX).await? {
            Reply::Joined(node) => Ok(node),
            Reply::NodeRegistered => Ok(NodeId(id)),
            other => {
                let message = format!("registering a node was answered with {other:?}");
                Err((Failure::new(Code::Internal, message), None))
            }
        }
    }
}

/// Checks the record that a joining node sends.
fn check_node(node: Option<v1::Node>) -> Result<v1::Node, Failure> {
    let node = node.ok_or_else(|| Failure::new(Code::BadRequest, "the joining node did not identify itself"))?;
    address::check_node(&node)?;
    Ok(node)
}

/// Checks that the node with `nonce` answers at its advertised addresses, because all other nodes will call it there.
async fn check_reachable(env: &Env, own: NodeId, at: &v1::Node, nonce: u64) -> Result<(), Failure> {
    let clock = &*env.clock;
    let end = clock.now() + REACH_MAX;
    let unreachable = |what: &str, address: &str, why: &str| {
        let message = format!(
            "{own} cannot reach the joining node at {address}, which it advertises as its {what} address: {why}. Set \
             --advertise to a host that the other nodes can reach, and check for firewalls between them"
        );
        Failure::new(Code::Unreachable, message).retry_after_ms(500)
    };
    let mut client = AdminClient::new(connect(env, &at.data_address));
    let status = deadline(clock, end, client.node_status(v1::NodeStatusRequest {})).await;
    let status = match status {
        Err(_) => return Err(unreachable("gRPC", &at.data_address, "no answer")),
        Ok(Err(status)) => {
            return Err(unreachable("gRPC", &at.data_address, &failure_of(&status, false).to_string()));
        }
        Ok(Ok(reply)) => reply.into_inner(),
    };
    if status.nonce != nonce {
        let who = if status.node == 0 { "another node".to_owned() } else { NodeId(status.node).to_string() };
        let message = format!(
            "at {}, which the joining node advertises as its own address, {own} finds {who}: set --advertise to a \
             host that the other nodes can reach, and give each node addresses of its own",
            at.data_address
        );
        return Err(Failure::new(Code::BadRequest, message));
    }
    for (what, address) in [("Raft", &at.raft_address), ("HTTP", &at.http_address)] {
        match deadline(clock, end, env.net.connect_plain(address)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return Err(unreachable(what, address, &error.to_string())),
            Err(_) => return Err(unreachable(what, address, "no answer")),
        }
    }
    Ok(())
}
