//! Measures the round trip to nodes, so that a distant one is not taken for dead, and notices nodes that answer again
//! or have full disks. In a large cluster it asks only a few nodes at a time, and those that it has a reason to doubt.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use meridian_env::deadline;
use meridian_proto::HEALTH_DISK;
use meridian_types::NodeId;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;

use crate::cluster::Inner;
use crate::cluster::map::Map;

/// Interval between two measurements.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Nodes that are asked at a time without a reason.
const IN_TURN_NODES: usize = 8;
/// Longest round trip. A node that takes longer counts as unreachable.
const DISTANCE_MAX: Duration = Duration::from_secs(2);

/// State of a node at its last measurement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProbeResult {
    Up,
    DiskFull,
    Down,
}

/// Measures until the last handle to the cluster is dropped.
pub(crate) async fn follow(inner: Weak<Inner>) {
    for turn in 0.. {
        let Some(held) = inner.upgrade() else { return };
        let (clock, mut maps) = (Arc::clone(&held.env.clock), held.map.subscribe());
        let map = Arc::clone(&maps.borrow_and_update());
        join_all(due(&held, &map, turn).iter().map(|id| measure(&held, *id, &map.nodes[id].data_address))).await;
        drop(held);
        if map.nodes.is_empty() {
            drop(deadline(&*clock, clock.now() + LOOK_EVERY, maps.changed()).await);
        } else {
            clock.sleep(LOOK_EVERY).await;
        }
    }
}

/// Returns the nodes to ask now.
fn due(inner: &Inner, map: &Map, turn: usize) -> Vec<NodeId> {
    let mut wanted = std::mem::take(&mut *inner.awaited.lock());
    wanted.extend(inner.silent.lock().keys());
    if !inner.calls_few_nodes || map.nodes.len() <= IN_TURN_NODES {
        wanted.extend(in_turn(map, turn));
    }
    let is_due = |node: &NodeId| {
        let last = inner.probes.lock().get(node).copied();
        match last {
            Some(result) => result != ProbeResult::Up,
            None => !inner.calls_few_nodes || inner.heard.lock().contains_key(node),
        }
    };
    map.nodes.keys().copied().filter(|node| wanted.contains(node) || is_due(node)).collect()
}

/// Returns the nodes whose turn it is. In a small cluster, these are all.
pub(super) fn in_turn(map: &Map, turn: usize) -> impl Iterator<Item = NodeId> {
    let turns = map.nodes.len().div_ceil(IN_TURN_NODES).max(1);
    map.nodes.keys().copied().skip(turn % turns).step_by(turns)
}

async fn measure(inner: &Inner, node: NodeId, address: &Arc<str>) {
    let clock = &*inner.env.clock;
    let mut health = inner.channels.health(address);
    loop {
        let began = clock.now();
        let asked = health.check(HealthCheckRequest { service: HEALTH_DISK.into() });
        let answered = deadline(clock, began + DISTANCE_MAX, asked).await;
        let now = clock.now();
        let result = match answered {
            Ok(Ok(reply)) if reply.get_ref().status() == ServingStatus::NotServing => ProbeResult::DiskFull,
            Ok(Ok(_)) => ProbeResult::Up,
            // Nodes of 0.2 do not know the name.
            Ok(Err(status)) if status.code() == tonic::Code::NotFound => ProbeResult::Up,
            _ => ProbeResult::Down,
        };
        inner.probes.lock().insert(node, result);
        if result == ProbeResult::Down {
            return;
        }
        inner.note_answer(node);
        if inner.distances.note(node, now - began, now) {
            return;
        }
    }
}
