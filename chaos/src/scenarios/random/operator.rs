//! The operator of a simulated cluster: hands leaders over, moves copies to other nodes, and drains nodes, while faults
//! go on. The cluster may refuse all of that, but no promise may break.

use std::time::Duration;

use meridian_client::connect;
use meridian_env::{Env, Rng, deadline};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::moves::begin_move;
use meridian_types::NodeId;

use super::Clients;
use super::health::RegionRules;
use crate::scenarios::shape::{LostDisk, LostForGood, Shape};

const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Longest drain in milliseconds.
const DRAIN_MS_MAX: u64 = 8_000;

/// Operates the cluster for as long as clients write.
pub(crate) async fn operate(env: &Env, shape: &Shape, clients: &Clients) {
    let routers: Vec<_> = shape.routers().collect();
    // A node that returns with an older disk has also forgotten that a copy has left it, which no promise covers.
    let forgets = shape.lost.is_some_and(|lost| matches!(lost.disk, LostDisk::Reverted(_)));
    let mut may_remove = may_lose_one(shape);
    // Drawn apart, so that worlds without them stay as they were.
    let rules = env.rng.child("rules");
    let mut may_change = may_remove && shape.regions > 1 && rules.chance(0.5);
    while clients.load.is_running() {
        env.clock.sleep(Duration::from_millis(500 + env.rng.below(3_000))).await;
        let via = format!("{}:7171", routers[env.rng.below(routers.len() as u64) as usize]);
        let until = env.clock.now() + ANSWER_MAX;
        if may_change && rules.chance(0.3) {
            may_change = false;
            let done = deadline(&*env.clock, until, change_rules(env, shape, &rules, &via)).await.ok().flatten();
            tracing::debug!(done = done.is_some(), "the operator");
            *clients.rules.lock() = done.unwrap_or_default();
            continue;
        }
        let done = match env.rng.below(10) {
            0..4 if std::mem::take(&mut may_remove) => deadline(&*env.clock, until, remove(env, shape, &via)).await,
            0..3 if !forgets => deadline(&*env.clock, until, move_copy(env, shape, &via)).await,
            0..5 => deadline(&*env.clock, until, drain(env, shape, &via)).await,
            _ => deadline(&*env.clock, until, hand_over(env, shape, &via)).await,
        };
        tracing::debug!(done = done.is_ok_and(|done| done.is_some()), "the operator");
    }
}

/// True if the cluster can do without a node for good, even if another one is lost later.
fn may_lose_one(shape: &Shape) -> bool {
    let is_told = shape.mixed.is_none() && shape.lost.is_none_or(|lost| lost.disk == LostDisk::Kept);
    is_told
        && shape.members.is_none_or(|lost| lost == LostForGood::Nothing)
        && shape.nodes as usize >= shape.copies() + 2
}

/// Has a node leave that is not to be lost later. Some may stay after all.
async fn remove(env: &Env, shape: &Shape, via: &str) -> Option<()> {
    let node = draw(env, shape.nodes);
    if shape.lost.is_some_and(|lost| lost.node.0 == node) {
        return None;
    }
    // Hosts and ids may have other numbers.
    let status = AdminClient::new(connect(env, &format!("n{node}:7172"))).node_status(v1::NodeStatusRequest {}).await;
    let nodes = vec![status.ok()?.into_inner().node];
    let request = |how: v1::Departure| v1::RemoveNodesRequest { nodes: nodes.clone(), how: how.into() };
    tracing::debug!(node, "removes");
    let left = AdminClient::new(connect(env, via)).remove_nodes(request(v1::Departure::Leaves)).await;
    if env.rng.chance(0.3) {
        env.clock.sleep(Duration::from_millis(env.rng.below(1_500))).await;
        drop(AdminClient::new(connect(env, via)).remove_nodes(request(v1::Departure::Unspecified)).await);
    }
    left.ok().map(drop)
}

/// Has the copies of all shards go to regions that are drawn, and their leaders to one of these.
async fn change_rules(env: &Env, shape: &Shape, rules: &Rng, via: &str) -> Option<RegionRules> {
    let mut voters = RegionRules::new();
    for _ in 0..shape.copies() {
        let node = NodeId(1 + rules.below(shape.nodes.into()) as u32);
        *voters.entry(shape.region_name(node)).or_default() += 1;
    }
    let wanted = voters.clone();
    let lead = voters.keys().next().cloned().into_iter().collect();
    let voters = voters.into_iter().map(|(region, voters)| v1::RegionVoters { region, voters }).collect();
    let placement = Some(v1::Placement { name: "default".into(), voters, lead, ..v1::Placement::default() });
    tracing::debug!(?placement, "changes the rules");
    let request = v1::ApplyPlacementRequest { placement, start_in: None };
    AdminClient::new(connect(env, via)).apply_placement(request).await.ok().map(|_| wanted)
}

fn draw(env: &Env, count: u32) -> u32 {
    1 + env.rng.below(count.into()) as u32
}

async fn hand_over(env: &Env, shape: &Shape, via: &str) -> Option<()> {
    let request = v1::TransferShardLeaderRequest { shard: draw(env, shape.shards), to_node: draw(env, shape.nodes) };
    tracing::debug!(?request, "hands over");
    AdminClient::new(connect(env, via)).transfer_leader(request).await.ok().map(drop)
}

async fn drain(env: &Env, shape: &Shape, via: &str) -> Option<()> {
    let span = env.rng.below(DRAIN_MS_MAX).cast_signed() * 1_000_000;
    let request = v1::DrainNodeRequest { node: draw(env, shape.nodes), span, begun: 0 };
    tracing::debug!(?request, "drains");
    AdminClient::new(connect(env, via)).drain_node(request).await.ok().map(drop)
}

async fn move_copy(env: &Env, shape: &Shape, via: &str) -> Option<()> {
    begin_move(env, via, |from, to| shape.allows_move(from, to)).await.map(drop)
}
