//! Carries the catalogue's fences into the logs of the shards that this node leads, and confirms them. Each pass does
//! what is missing, so it may fail anywhere and be repeated, also by the next leader.

use std::time::Duration;

use futures::future::join_all;
use meridian_env::{Context, deadline};
use meridian_meta::{Catalogue, Fence};
use meridian_raft::Group;
use meridian_shard::{Shard, ShardCommand};
use meridian_types::{ClusterVersion, Code, Failure, ShardId};

use crate::node::Node;
use crate::service::RequiredVersion;

/// Time between two passes while a fence is under way.
const PASS_EVERY: Duration = Duration::from_millis(200);
/// Longest time for one fence in one shard.
const STEP_MAX: Duration = Duration::from_secs(5);

/// Runs passes for as long as it is polled.
pub(crate) async fn run(node: Node) {
    let mut catalogues = node.watch_catalogue();
    while catalogues.wait_for(|catalogue| !catalogue.fences().is_empty()).await.is_ok() {
        let catalogue = node.catalogue();
        let groups = node.shards.read().clone();
        let led = groups.iter().filter(|(_, group)| group.is_leader());
        join_all(led.map(|(shard, group)| fence_shard(&node, &catalogue, *shard, group))).await;
        drop(deadline(&*node.env.clock, node.env.clock.now() + PASS_EVERY, catalogues.changed()).await);
    }
    // The node ends when any service ends, so this one must not return.
    std::future::pending().await
}

/// Stops at the first fence that fails, because a shard skips each one below the newest that it has applied.
async fn fence_shard(node: &Node, catalogue: &Catalogue, shard: ShardId, group: &Group<Shard>) {
    for (version, fence) in catalogue.fences().iter().filter(|(_, fence)| fence.waiting.contains(&shard)) {
        if let Err(failure) = Box::pin(propose(node, (shard, group), *version, fence)).await {
            tracing::debug!(%shard, version, %failure, "the fence is proposed again at the next pass");
            return;
        }
    }
}

async fn propose(
    node: &Node,
    (shard, group): (ShardId, &Group<Shard>),
    version: u64,
    fence: &Fence,
) -> Result<(), Failure> {
    let at = node.env.clock.now() + STEP_MAX;
    let needed = RequiredVersion::Cluster(ClusterVersion::V0_3);
    node.ensure_version(group, needed, at).await.map_err(|(failure, _)| failure)?;
    let command = ShardCommand::Fence { version, measurement: fence.measurement.clone().unwrap_or_default() };
    let proposed = node.propose_own(group, command, fence.database, at).await;
    proposed.map_err(|error| Failure::new(Code::Unknown, error.to_string()))?;
    node.client.confirm_fence(&Context::own(at), version, shard).await
}
