//! Measures how writes go on while a cluster of real processes grows to twice its nodes, and shrinks again.

use std::time::Duration;

use meridian_env::{Env, Instant};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;

use crate::beat::Beat;
use crate::call::call;
use crate::moves::open_moves;
use crate::nodes::statuses;
use crate::pace::{Pace, SERIES, interval_at_peak, write_open_loop};
use crate::real::{Cluster, NODES, form};
use crate::registers::TrialError;

/// Longest time for all copies to move.
const MOVES_MAX: Duration = Duration::from_secs(600);
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Result of a measurement.
#[derive(Clone, Debug)]
pub struct Resized {
    /// Writes before anything moved.
    pub before: Pace,
    /// Writes while nodes came and went.
    pub meanwhile: Pace,
}

/// Writes at half of the highest rate: for `calm` as the cluster is, and then while as many nodes join as there are,
/// get their share of the copies, and leave again.
pub async fn grow_and_shrink(env: &Env, cluster: &mut Cluster, calm: Duration) -> Result<Resized, TrialError> {
    form(env, cluster).await?;
    let beat = Beat::new(env, &cluster.fronts()[0], SERIES);
    let half = interval_at_peak(env, &beat).await * 2;
    let (before, ()) = write_open_loop(env, &beat, half, env.clock.sleep(calm)).await;
    let (meanwhile, resized) = write_open_loop(env, &beat, half, resize(env, cluster)).await;
    resized?;
    beat.check().await?;
    Ok(Resized { before, meanwhile })
}

async fn resize(env: &Env, cluster: &mut Cluster) -> Result<(), TrialError> {
    let front = cluster.fronts()[0].clone();
    let until = env.clock.now() + MOVES_MAX;
    // One after the other: a new node fills its first log segment at full speed, and here all nodes share one disk.
    for _ in 0..NODES {
        cluster.add_node(env).await?;
        while !is_spread(env, &cluster.nodes(), &front).await {
            wait(env, until, "a new node never got its share").await?;
        }
    }
    let new = statuses(env, &cluster.nodes()[NODES..]).await;
    let nodes = new.iter().flatten().map(|status| status.node).collect();
    let request = v1::RemoveNodesRequest { nodes, how: v1::Departure::Leaves.into() };
    let removed = call(env, AdminClient::new(meridian_client::connect(env, &front)).remove_nodes(request)).await;
    removed.map_err(|failure| TrialError::Liveness(format!("the new nodes cannot leave: {failure}")))?;
    while !(NODES..2 * NODES).all(|node| cluster.has_ended(node)) {
        wait(env, until, "the new nodes never left").await?;
    }
    Ok(())
}

/// True if each node has copies of shards, and no copy moves or is to move.
async fn is_spread(env: &Env, nodes: &[String], front: &str) -> bool {
    let has_copies = |status: &Option<v1::NodeStatusReply>| status.as_ref().is_some_and(|s| s.groups.len() > 1);
    statuses(env, nodes).await.iter().all(has_copies) && open_moves(env, front).await.is_ok_and(|open| open.is_empty())
}

async fn wait(env: &Env, until: Instant, late: &str) -> Result<(), TrialError> {
    env.clock.sleep(LOOK_EVERY).await;
    if env.clock.now() > until { Err(TrialError::Liveness(late.into())) } else { Ok(()) }
}
