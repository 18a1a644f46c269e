//! Collects the status of the cluster from its nodes. Passes on what they report, and judges nothing.

mod poll; // one poll for all viewers

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join, join_all};
use meridian_client::{Map, Node, Shard};
use meridian_env::{Context, Instant, deadline};
use meridian_proto::v1;
use meridian_types::{Code, Failure, NodeId, ReplicaId, ShardId, Timestamp};

use crate::process::Process;

pub(crate) use poll::SharedPoll;

/// Longest wait for the catalogue before the status of the cluster, by which operators find out what is wrong.
pub(crate) const STATUS_WAIT_MAX: Duration = Duration::from_secs(1);
/// Longest wait for the status of one node. A node that is down must not delay the status of the others.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for the newest map before the status of the cluster.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait for a node that has not answered to refuse a connection.
const REFUSAL_WAIT_MAX: Duration = Duration::from_millis(300);

/// The version and the time of the cluster, as one node has reported them.
struct ClusterView {
    version: u32,
    /// 0 from a node of 0.3.
    time_nanos: i64,
    received: Instant,
}

/// Asks every node for its state. Needs no majority.
pub(crate) async fn cluster_status(router: &Process, context: &Context) -> Result<v1::ClusterStatusReply, Failure> {
    // The guard has waited for the first map.
    let known = router.cluster.map();
    // The node that this router watches may lag behind. Without the catalogue's group, what is known must do.
    let map = router.cluster.refresh(&within(router, context, REFRESH_TIMEOUT)).await.unwrap_or(known);
    let context = within(router, context, NODE_TIMEOUT);
    let nodes = map.nodes.iter().map(|(id, node)| node_state(router, &context, &map, *id, node));
    // Without the catalogue's group, the status comes without the placements.
    let (nodes, placements) = join(join_all(nodes), router.cluster.placements(&context)).await;
    let (nodes, views): (Vec<_>, Vec<_>) = nodes.into_iter().unzip();
    let views: Vec<ClusterView> = views.into_iter().flatten().collect();
    Ok(v1::ClusterStatusReply {
        cluster_version: views.iter().map(|view| view.version).max().unwrap_or(0),
        time_nanos: median_time(&views, router.env.clock.now()),
        cluster: map.cluster.clone(),
        map_version: map.version,
        nodes,
        shards: shards_to_proto(&map),
        placements: placements.unwrap_or_default(),
    })
}

/// Advances each time to `now`, because the status may have waited for a silent node since.
fn median_time(views: &[ClusterView], now: Instant) -> i64 {
    let age = |view: &ClusterView| i64::try_from((now - view.received).as_nanos()).unwrap_or(i64::MAX);
    let known = views.iter().filter(|view| view.time_nanos != 0);
    let mut times: Vec<i64> = known.map(|view| view.time_nanos.saturating_add(age(view))).collect();
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or(0)
}

/// Returns the moves under way and the last ones that have ended; `None` if the catalogue does not answer in time.
pub(crate) async fn moves(router: &Process, context: &Context) -> Option<Vec<v1::Move>> {
    router.cluster.moves(&within(router, context, REFRESH_TIMEOUT + NODE_TIMEOUT)).await.ok()
}

fn within(router: &Process, context: &Context, timeout: Duration) -> Context {
    Context { deadline: context.deadline.min(router.env.clock.now() + timeout), ..context.clone() }
}

/// Returns the state of a node of this map, and its view of the cluster if it answers.
async fn node_state(
    router: &Process,
    context: &Context,
    map: &Map,
    id: NodeId,
    node: &Node,
) -> (v1::NodeState, Option<ClusterView>) {
    router.metrics.node_status_calls.inc();
    let status = router.cluster.short_node_status(context, id).await;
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
            (v1::NodeState { disk: status.disk, ..state }, None)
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
            cold,
            ..
        }) => {
            let time_nanos = clock.as_ref().map_or(0, |clock| clock.time);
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
                cold,
                ..<_>::default()
            };
            let received = router.env.clock.now();
            (state, Some(ClusterView { version: cluster_version, time_nanos, received }))
        }
        Err(failure) => {
            let is_late = failure.code == Code::Unreachable && !refuses_connections(router, &node.data_address).await;
            (v1::NodeState { is_late, ..unreachable(node, &failure) }, None)
        }
    }
}

/// Tells a stopped node from a slow one. A failed call does not, since silent connections are closed as well.
async fn refuses_connections(router: &Process, address: &str) -> bool {
    let clock = &*router.env.clock;
    matches!(deadline(clock, clock.now() + REFUSAL_WAIT_MAX, router.env.net.connect(address)).await, Ok(Err(_)))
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
