//! Takes back the leadership of shards after a restart, where this node is the preferred leader. Otherwise, after a
//! rolling restart, one node would lead most shards and the last one none.
//!
//! Each shard is taken back once per start. After other changes of a leader, `leaders` sends it home.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_env::{Context, Instant};
use meridian_raft::DiskLevel;
use meridian_types::{NodeId, ShardId};

use super::Control;
use crate::cold::ColdTier;
use crate::join::Phase;

/// Time between two checks.
const POLL_EVERY: Duration = Duration::from_millis(250);
const STEP_MAX: Duration = Duration::from_secs(2);
/// After this time, shards that are still led elsewhere stay there.
const RECLAIM_MAX: Duration = Duration::from_secs(60);

/// Returns the shards for which this node is preferred, each with its present leader. None while the node is not to
/// lead.
fn preferred_shards(cold: &ColdTier) -> Vec<(ShardId, NodeId)> {
    let catalogue = cold.meta.catalogue();
    let groups = cold.replicas.running.read();
    if !catalogue.may_lead(cold.process.id, cold.process.clock.now()) || cold.process.disk.level() > DiskLevel::Enough {
        return Vec::new();
    }
    // A copy that has moved here since the start has nothing to take back.
    let has_come = |shard| {
        catalogue
            .moves()
            .any(|moved| moved.shard == shard && moved.is_to(cold.process.id) && moved.ended >= cold.process.started)
    };
    let shards =
        catalogue.shards().values().filter(|shard| shard.home() == Some(cold.process.id) && !has_come(shard.id));
    let shards = shards.filter(|shard| !cold.lacks_store_of(&catalogue, shard.id));
    shards.filter_map(|shard| Some((shard.id, groups.get(&shard.id)?.leader()?))).collect()
}

/// Returns one shard that another node leads although this one is preferred, with that leader.
pub(crate) fn led_elsewhere(cold: &ColdTier) -> Option<(ShardId, NodeId)> {
    preferred_shards(cold).into_iter().find(|(_, leader)| *leader != cold.process.id)
}

/// Asks the present leaders to hand over, one after the other.
pub(crate) async fn run(control: Control, since: Instant) {
    let clock = &*control.env.clock;
    let mut done = BTreeSet::new();
    while clock.now() < since + RECLAIM_MAX {
        control.process.ticker.tick_or_rest(POLL_EVERY).await;
        for (shard, leader) in preferred_shards(&control.cold) {
            if done.contains(&shard) || leader == control.process.id {
                done.insert(shard);
                continue;
            }
            // A node that stops gives its shards away.
            if matches!(control.membership.phase(), Phase::Stopping) {
                break;
            }
            let context = Context::own(clock.now() + STEP_MAX);
            match control.process.client.transfer_leader(&context, shard, control.process.id).await {
                Ok(_) => {
                    tracing::info!(
                        node = %control.process.id, %shard, from = %leader,
                        "this node leads the shard again"
                    );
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
