//! Collects the status of the cluster from its nodes. Passes on what they report, and judges nothing.

mod poll; // one poll for all viewers

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join, join_all};
use meridian_client::{Map, Node, Shard};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{Code, Failure, NodeId, ReplicaId, ShardId, Timestamp};

use crate::state::RouterState;

pub(crate) use poll::SharedPoll;

/// Longest wait for the catalogue before the status of the cluster, by which operators find out what is wrong.
pub(crate) const STATUS_WAIT_MAX: Duration = Duration::from_secs(1);
/// Longest wait for the status of one node. A node that is down must not delay the status of the others.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for the newest map before the status of the cluster.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks every node for its state. Needs no majority.
pub(crate) async fn cluster_status(router: &RouterState, context: &Context) -> Result<v1::ClusterStatusReply, Failure> {
    // The guard has waited for the first map.
    let known = router.cluster.map();
    // The node that this router watches may lag behind. Without the catalogue's group, what is known must do.
    let map = router.cluster.refresh(&within(router, context, REFRESH_TIMEOUT)).await.unwrap_or(known);
    let context = within(router, context, NODE_TIMEOUT);
    let nodes = map.nodes.iter().map(|(id, node)| node_state(router, &context, &map, *id, node));
    // Without the catalogue's group, the status comes without the placements.
    let (nodes, placements) = join(join_all(nodes), router.cluster.placements(&context)).await;
    let (nodes, versions): (Vec<_>, Vec<_>) = nodes.into_iter().unzip();
    Ok(v1::ClusterStatusReply {
        cluster_version: versions.into_iter().max().unwrap_or(0),
        cluster: map.cluster.clone(),
        map_version: map.version,
        nodes,
        shards: shards_to_proto(&map),
        placements: placements.unwrap_or_default(),
    })
}

/// Returns the moves under way and the last ones that have ended; `None` if the catalogue does not answer in time.
pub(crate) async fn moves(router: &RouterState, context: &Context) -> Option<Vec<v1::Move>> {
    router.cluster.moves(&within(router, context, REFRESH_TIMEOUT + NODE_TIMEOUT)).await.ok()
}

fn within(router: &RouterState, context: &Context, timeout: Duration) -> Context {
    Context { deadline: context.deadline.min(router.env.clock.now() + timeout), ..context.clone() }
}

/// Returns the state of a node of this map, and the version in which the cluster writes as far as this node knows. The
/// version is 0 if the node does not answer.
async fn node_state(
    router: &RouterState,
    context: &Context,
    map: &Map,
    id: NodeId,
    node: &Node,
) -> (v1::NodeState, u32) {
    router.metrics.node_status_calls.inc();
    let status = router.cluster.node_status(context, id).await;
    let node = v1::Node {
        id: id.0,
        region: node.region.clone(),
        data_address: node.data_address.to_string(),
        raft_address: node.raft_address.to_string(),
        http_address: node.http_address.to_string(),
        zone: String::new(),
        provider: String::new(),
        drained_until: map
            .drained_until(id)
            .filter(|until| *until > router.env.clock.wall())
            .map_or(0, Timestamp::nanos),
        departure: map.departure(id).into(),
    };
    match status {
        Ok(status) if status.node == 0 => {
            let why = if status.waits_for.is_empty() { "it initializes a new cluster" } else { &status.waits_for };
            let state = unreachable(node, &Failure::new(Code::NotReady, why));
            (v1::NodeState { disk: status.disk, ..state }, 0)
        }
        Ok(v1::NodeStatusReply {
            at,
            groups,
            round_trips,
            version,
            newest,
            cluster_version,
            disk,
            requires_tls,
            clock,
            rolled_back,
            ..
        }) => {
            let v1::Node { zone, provider, .. } = at.unwrap_or_default();
            let node = Some(v1::Node { zone, provider, ..node });
            let state = v1::NodeState {
                node,
                reachable: true,
                groups,
                round_trips,
                version,
                newest,
                disk,
                requires_tls,
                clock,
                rolled_back,
                ..<_>::default()
            };
            (state, cluster_version)
        }
        Err(failure) => (unreachable(node, &failure), 0),
    }
}

fn unreachable(node: v1::Node, failure: &Failure) -> v1::NodeState {
    let error = format!("{}: {}", failure.code, failure.message);
    v1::NodeState { node: Some(node), error, error_code: failure.code as u32, ..Default::default() }
}

fn shards_to_proto(map: &Map) -> Vec<v1::Shard> {
    let shard = |(id, shard): (&ShardId, &Shard)| {
        let replicas = replicas_to_proto(&shard.replicas);
        let preferred = shard.replicas.iter().find(|(_, node)| Some(**node) == shard.preferred);
        v1::Shard {
            id: id.0,
            incarnation: shard.incarnation.0,
            replicas,
            preferred: preferred.map_or(0, |(id, _)| id.0),
            placement: shard.placement.clone(),
            readers: replicas_to_proto(map.readers(*id)),
            range: map.epoch_of(*id).map(|epoch| epoch.range.into()),
        }
    };
    map.shards.iter().map(shard).collect()
}

fn replicas_to_proto(replicas: &BTreeMap<ReplicaId, NodeId>) -> Vec<v1::Replica> {
    replicas.iter().map(|(id, node)| v1::Replica { id: id.0, node: node.0 }).collect()
}
