//! Admits nodes to a cluster. The first node begins the cluster. The others are registered in the catalogue after they
//! were reached at the addresses that they advertise.

use std::time::Duration;

use meridian_client::connect;
use meridian_env::{AuditEvent, Context, Env, Identity, deadline};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{PROTOCOL_VERSION, failure_of, v1};
use meridian_types::{ClusterVersion, Code, Failure, GroupId, NodeId, TokenHash};
use tokio::sync::oneshot;

use super::NodeService;
use crate::call::{FailureWithLeader, not_leader};
use crate::identity::FoundingSpec;
use crate::join::bootstrap::JOIN_MAX;
use crate::join::register::record_node;
use crate::join::{InitRequest, Phase, address, duplicate};
use crate::meta::MetaReplica;
use crate::process::Process;

/// Longest wait for a joining node to answer at its advertised address.
const REACH_MAX: Duration = Duration::from_secs(2);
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
            let event = AuditEvent::new(peer, "initialize cluster", &self.membership.advertised.data_address);
            self.env.audit.outcome(&event, begun.as_ref().err());
        }
        begun
    }

    async fn found_cluster(
        &self,
        request: v1::InitClusterRequest,
        admin_token: Option<TokenHash>,
    ) -> Result<v1::InitClusterReply, Failure> {
        if let Some(services) = self.member() {
            let process = &services.process;
            if request.if_absent && !matches!(self.membership.phase(), Phase::Stopping) {
                return Ok(v1::InitClusterReply { cluster: process.cluster.to_string(), node: process.id.0 });
            }
            return Err(cluster_exists(&self.membership.advertised.data_address, process));
        }
        let copies = if request.replication == 0 { request.nodes.min(3) } else { request.replication };
        let replication = u8::try_from(copies).unwrap_or(u8::MAX);
        let founding = FoundingSpec { nodes: request.nodes, shards: request.shards, replication, admin_token };
        let (answer, answered) = oneshot::channel();
        let busy = || Failure::new(Code::NotReady, "a cluster is already being initialized here: check the result");
        let request = InitRequest { founding, if_absent: request.if_absent, answer };
        self.membership.begin.try_send(request).map_err(|_| busy())?;
        answered.await.map_err(|_| busy())??;
        let at = self.env.clock.now() + INIT_MAX;
        let late = |_| Failure::new(Code::Unknown, "the cluster is still being initialized here: check again later");
        deadline(&*self.env.clock, at, self.first_node()).await.map_err(late)?
    }

    async fn first_node(&self) -> Result<v1::InitClusterReply, Failure> {
        let stopped = || Failure::new(Code::Unknown, "the node is shutting down");
        let mut phases = self.membership.phases();
        phases.wait_for(|phase| matches!(phase, Phase::Member(_))).await.map_err(|_| stopped())?;
        let meta = self.meta().map_err(|_| stopped())?;
        let mut catalogues = meta.watch_catalogue();
        let id = meta.process.id;
        catalogues.wait_for(|catalogue| catalogue.nodes().contains_key(&id)).await.map_err(|_| stopped())?;
        Ok(v1::InitClusterReply { cluster: meta.process.cluster.to_string(), node: meta.process.id.0 })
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
        let Ok(meta) = self.meta() else {
            if request.cluster.is_empty() {
                let asking = check_node(request.node).map_err(plain)?;
                self.membership.remember_asking(asking.data_address);
            }
            return Err(plain(self.not_initialised()));
        };
        if !request.cluster.is_empty() && request.cluster != *meta.process.cluster {
            let message = format!(
                "the joining node belongs to cluster {}, and {} at {} to cluster {}: correct its --join",
                request.cluster, meta.process.id, self.membership.advertised.data_address, meta.process.cluster
            );
            return Err(plain(Failure::new(Code::WrongCluster, message)));
        }
        if !meta.is_leader() {
            return forward_join(meta, request).await;
        }
        if !meta.catalogue().nodes().contains_key(&meta.process.id) {
            // This node must get the first id, and has not got it yet.
            return Err(plain(Failure::new(Code::NotReady, "the cluster is being initialized here: retry")));
        }
        let newest = ClusterVersion::from_number(request.newest);
        let written = meta.catalogue().cluster_version();
        if newest < written {
            let message = format!(
                "the joining node runs {newest}, which does not support cluster version {written}: install {written} \
                 or a later one there"
            );
            return Err(plain(Failure::new(Code::WrongVersion, message)));
        }
        let at = check_node(request.node.clone()).map_err(plain)?;
        let reachable = check_reachable(&self.env, meta.process.id, &at, request.nonce);
        tokio::try_join!(biased; reachable, duplicate::check_registration(meta, &at, request.nonce)).map_err(plain)?;
        meta.wait_for_others().await;
        let id = record_node(meta, at, request.nonce, newest).await?;
        Ok(v1::JoinReply {
            cluster: meta.process.cluster.to_string(),
            node: id.0,
            nodes: address::node_records(&meta.catalogue()),
        })
    }
}

fn cluster_exists(address: &str, process: &Process) -> Failure {
    let message = format!(
        "{address} is {} of cluster {} already: `meridian cluster init` is sent once, to one node; the others join \
         automatically. See `meridian cluster status`",
        process.id, process.cluster
    );
    Failure::new(Code::ClusterExists, message)
}

/// Forwards the request to the leader of the catalogue. A request that was forwarded before is refused, so that it
/// is not sent in circles.
async fn forward_join(meta: &MetaReplica, request: v1::JoinRequest) -> Result<v1::JoinReply, FailureWithLeader> {
    if request.forwarded {
        let leader = meta.group.leader().filter(|leader| *leader != meta.process.id);
        return Err(not_leader(&GroupId::META, leader));
    }
    let context = Context::own(meta.env.clock.now() + FORWARD_MAX);
    let request = v1::JoinRequest { forwarded: true, ..request };
    meta.process.client.join(&context, request).await.map_err(|failure| (failure, None))
}

/// Checks the record that a joining node sends.
fn check_node(record: Option<v1::Node>) -> Result<v1::Node, Failure> {
    let record = record.ok_or_else(|| Failure::new(Code::BadRequest, "the joining node did not identify itself"))?;
    address::check_node(&record)?;
    Ok(record)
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
