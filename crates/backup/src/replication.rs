//! Waits until groups that start from the files of one replica have copied them to all others.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_client::health::group_names;
use meridian_proto::v1;
use meridian_types::{Code, Failure, ShardId};

use crate::session::{AdminSession, live_nodes};

/// Shortest wait without any sign of progress. A replica shows none while it opens its files.
pub(crate) const STALL_MIN: Duration = Duration::from_secs(60);
/// Pause between two looks, as a part of the time so far, and its bounds.
const PAUSE_SHARE: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Returns once all replicas of these shards follow a leader, as of this version of the catalogue or a later one.
pub(crate) async fn await_replicas(
    session: &AdminSession,
    shards: &BTreeSet<ShardId>,
    version: u64,
) -> Result<(), Failure> {
    let clock = &session.env.clock;
    let stall_max = session.timeout.max(STALL_MIN);
    let began = clock.now();
    let mut progress = ((usize::MAX, 0), began);
    loop {
        let status = session.status().await?;
        let waiting = if status.map_version < version { shards.clone() } else { incomplete(&status, shards) };
        if waiting.is_empty() {
            return Ok(());
        }
        let replicas = live_nodes(&status).flat_map(|(_, node)| &node.groups);
        let state = (waiting.len(), replicas.map(|replica| replica.arrived_bytes).sum::<u64>());
        if state != progress.0 {
            progress = (state, clock.now());
        } else if clock.now() > progress.1 + stall_max {
            let names = group_names(waiting.into_iter().map(Into::into));
            let text = format!("the replicas of {names} have made no progress for {stall_max:?}");
            return Err(Failure::new(Code::Unknown, text));
        }
        clock.sleep(((clock.now() - began) / PAUSE_SHARE).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

fn incomplete(status: &v1::ClusterStatusReply, shards: &BTreeSet<ShardId>) -> BTreeSet<ShardId> {
    let replicas = live_nodes(status).flat_map(|(_, node)| &node.groups);
    let serving = replicas.filter(|state| state.leader.is_some() && state.applied_index.is_some());
    let serving: BTreeSet<(u32, u64)> = serving.map(|state| (state.group, state.replica)).collect();
    let lacking = status
        .shards
        .iter()
        .filter(|shard| shard.replicas.iter().any(|replica| !serving.contains(&(shard.id, replica.id))));
    lacking.map(|shard| ShardId(shard.id)).filter(|shard| shards.contains(shard)).collect()
}
