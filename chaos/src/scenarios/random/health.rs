//! Invariant: the status is never healthy while a placement is unmet or a shard cannot write. The truth comes from the
//! simulated machines and from the operator, never from a node. A status takes time, so only what held from the
//! question to the answer counts against it. `drills` adds the causes that nodes need seconds to notice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_client::health::ClusterHealth;
use meridian_env::Env;
use meridian_trial::moves::cluster_status;
use meridian_trial::{TrialError, Violation};
use meridian_types::{NodeId, ShardId};

use super::Clients;
use crate::cluster::SimCluster;
use crate::scenarios::shape::Shape;

const ASK_EVERY: Duration = Duration::from_millis(400);

/// Voters that each shard must have in each region. Empty until the cluster has acknowledged such rules.
pub(crate) type RegionRules = BTreeMap<String, u32>;

/// Asks the routers in turn, for as long as clients write.
pub(crate) async fn watch(env: &Env, shape: &Shape, clients: &Clients) -> Result<(), TrialError> {
    let routers: Vec<_> = shape.routers().collect();
    for router in routers.iter().cycle().take_while(|_| clients.load.is_running()) {
        env.clock.sleep(ASK_EVERY).await;
        let rules = clients.rules.lock().clone();
        let nodes = shape.nodes();
        let down = clients.machines.act(move |machines| down_nodes(machines, nodes)).await;
        let status = cluster_status(env, &format!("{router}:7171")).await;
        if !status.is_ok_and(|status| ClusterHealth::of(&status).is_healthy()) {
            continue;
        }
        tracing::debug!(router, "the status is healthy");
        let own_shape = shape.clone();
        for (shard, regions) in clients.machines.act(move |machines| replica_regions(machines, &own_shape, &down)).await
        {
            if !can_meet(&regions, shape.copies(), &rules) {
                let why = format!("{router} says healthy, but {shard} runs only in {regions:?}; rules: {rules:?}");
                return Err(Violation::Other(why).into());
            }
        }
    }
    Ok(())
}

/// Returns the nodes that are down, each with the number of its starts.
fn down_nodes(machines: &SimCluster, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<(NodeId, u32)> {
    let down = nodes.filter(|node| machines.is_down(&node.to_string()));
    down.map(|node| (node, machines.restarts(&node.to_string()))).collect()
}

/// Returns, for each shard, the region of every node that has a directory for it and was not down all the time.
fn replica_regions(
    machines: &SimCluster,
    shape: &Shape,
    down_before: &BTreeSet<(NodeId, u32)>,
) -> BTreeMap<ShardId, Vec<String>> {
    let down: BTreeSet<_> =
        down_nodes(machines, shape.nodes()).intersection(down_before).map(|(node, _)| *node).collect();
    let mut regions: BTreeMap<_, _> = (1..=shape.shards).map(|shard| (ShardId(shard), Vec::new())).collect();
    for node in shape.nodes().filter(|node| !down.contains(node)) {
        let stored = machines.parts(&node.to_string()).disk().mount().list("/data/shards".as_ref()).unwrap_or_default();
        for (_, regions) in regions.iter_mut().filter(|(shard, _)| stored.contains(&shard.to_string())) {
            regions.push(shape.region_name(node));
        }
    }
    regions
}

/// True if replicas in these regions are enough for the placement.
fn can_meet(regions: &[String], replicas: usize, rules: &RegionRules) -> bool {
    regions.len() >= replicas
        && rules
            .iter()
            .all(|(wanted, voters)| regions.iter().filter(|region| *region == wanted).count() >= *voters as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_few_replicas_or_wrong_regions_meet_no_placement() {
        let regions = ["eu", "eu", "us"].map(str::to_owned);
        assert!(can_meet(&regions, 3, &[("eu".into(), 2), ("us".into(), 1)].into()));
        assert!(!can_meet(&regions, 3, &[("eu".into(), 1), ("us".into(), 2)].into()));
        assert!(!can_meet(&regions[1..], 3, &RegionRules::new()));
    }
}
