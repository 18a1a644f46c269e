//! Takes back the leadership of shards after a restart, where this node is the preferred leader. Otherwise, after a
//! rolling restart, one node would lead most shards and the last one none.
//!
//! Each shard is taken back once per start. After other changes of a leader, `leaders` sends it home.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_env::{Context, Instant};
use meridian_raft::DiskLevel;
use meridian_types::{NodeId, ShardId};

use crate::node::Node;
use crate::service::{NodeService, Phase};

/// Time between two checks.
const POLL_EVERY: Duration = Duration::from_millis(250);
const STEP_MAX: Duration = Duration::from_secs(2);
/// After this time, shards that are still led elsewhere stay there.
const RECLAIM_MAX: Duration = Duration::from_secs(60);

/// Returns the shards for which this node is preferred, each with its present leader. None while the node is not to
/// lead.
fn preferred_shards(node: &Node) -> Vec<(ShardId, NodeId)> {
    let (catalogue, groups) = (node.catalogue(), node.shards.read());
    if !catalogue.may_lead(node.id, node.clock.now()) || node.disk.level() > DiskLevel::Enough {
        return Vec::new();
    }
    // A copy that has moved here since the start has nothing to take back.
    let has_come = |shard| {
        catalogue.moves().any(|moved| moved.shard == shard && moved.is_to(node.id) && moved.ended >= node.started)
    };
    let shards = catalogue.shards().values().filter(|shard| shard.home() == Some(node.id) && !has_come(shard.id));
    let shards = shards.filter(|shard| !node.cold.lacks_store_of(&catalogue, shard.id));
    shards.filter_map(|shard| Some((shard.id, groups.get(&shard.id)?.leader()?))).collect()
}

/// Returns one shard that another node leads although this one is preferred, with that leader.
pub(crate) fn led_elsewhere(node: &Node) -> Option<(ShardId, NodeId)> {
    preferred_shards(node).into_iter().find(|(_, leader)| *leader != node.id)
}

/// Asks the present leaders to hand over, one after the other.
pub(crate) async fn run(node: Node, service: NodeService, since: Instant) {
    let clock = &*node.env.clock;
    let mut done = BTreeSet::new();
    while clock.now() < since + RECLAIM_MAX {
        clock.sleep(POLL_EVERY).await;
        for (shard, leader) in preferred_shards(&node) {
            if done.contains(&shard) || leader == node.id {
                done.insert(shard);
                continue;
            }
            // A node that stops gives its shards away.
            if matches!(service.phase(), Phase::Stopping(_)) {
                break;
            }
            let context = Context::own(clock.now() + STEP_MAX);
            match node.client.transfer_leader(&context, shard, node.id).await {
                Ok(_) => {
                    tracing::info!(node = %node.id, %shard, from = %leader, "this node leads the shard again");
                    done.insert(shard);
                }
                // This node is behind or has no vote yet, or there is no leader at the moment.
                Err(failure) => tracing::debug!(%shard, %failure, "the shard is led elsewhere for now"),
            }
        }
    }
    // The node ends when any service ends, so this one must not return.
    std::future::pending().await
}
