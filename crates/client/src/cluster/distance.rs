//! Measures the round trip to each node, so that a distant one is not taken for dead, and notices nodes that answer
//! again or have full disks. The calls also keep the connections open.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use meridian_env::deadline;
use meridian_proto::HEALTH_DISK;
use meridian_types::NodeId;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;

use crate::cluster::Inner;

/// Interval between two measurements.
const LOOK_EVERY: Duration = Duration::from_secs(2);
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
    loop {
        let Some(held) = inner.upgrade() else { return };
        let (clock, mut maps) = (Arc::clone(&held.env.clock), held.map.subscribe());
        let map = Arc::clone(&maps.borrow_and_update());
        join_all(map.nodes.iter().map(|(id, node)| measure(&held, *id, &node.data_address))).await;
        drop(held);
        if map.nodes.is_empty() {
            drop(deadline(&*clock, clock.now() + LOOK_EVERY, maps.changed()).await);
        } else {
            clock.sleep(LOOK_EVERY).await;
        }
    }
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
