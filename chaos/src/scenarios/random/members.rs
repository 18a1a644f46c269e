//! Worlds with `members`: nodes join, moves are cancelled, the parties of moves lose their power at each step, and a
//! node or a region is lost for good and replaced. All other faults go on meanwhile.

use std::time::Duration;

use meridian_client::connect;
use meridian_env::{Env, deadline};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::call::call;
use meridian_trial::moves::{MoveFault, begin_move, cluster_status};
use meridian_trial::{TrialError, Violation};
use meridian_types::NodeId;

use super::Clients;
use crate::scenarios::shape::{FRONT, LostForGood, Shape};

/// Longest wait for the moment at which the party of a move fails.
const MOMENT_MAX: Duration = Duration::from_secs(5);
/// Longest time for which nodes that leave are watched.
const DEPARTURE_SPAN: Duration = Duration::from_secs(10);

/// Changes the members of the cluster. Ends when all nodes have joined, and the lost ones are given up.
pub(crate) async fn change(env: &Env, shape: &Shape, clients: &Clients) -> Result<(), TrialError> {
    while clients.load.acked() == 0 && clients.load.is_running() {
        pause(env, 200).await;
    }
    let come_and_go = async {
        for node in shape.nodes().skip(shape.first_nodes() as usize) {
            pause(env, 4_000).await;
            clients.machines.act(move |machines| machines.switch_on(&node.to_string())).await;
            clients.count("joined node".into());
        }
        lose(env, shape, clients).await
    };
    futures::future::try_join(come_and_go, disturb_moves(env, shape, clients)).await.map(drop)
}

/// Begins moves for as long as clients write. At some step of each a party crashes, and some are cancelled there.
async fn disturb_moves(env: &Env, shape: &Shape, clients: &Clients) -> Result<(), TrialError> {
    while clients.load.is_running() {
        pause(env, 1_000).await;
        let Some(moving) = begin_move(env, FRONT, |from, to| shape.allows_move(from, to)).await else { continue };
        let (fault, until) = (MoveFault::draw(&env.rng), env.clock.now() + MOMENT_MAX * shape.slower());
        let Ok(Some(victim)) = deadline(&*env.clock, until, fault.victim(env, FRONT, &moving)).await else { continue };
        if env.rng.chance(0.3) {
            let request =
                v1::StepMoveRequest { r#move: moving.id, step: v1::MoveStep::Cancel.into(), members: Vec::new() };
            if call(env, AdminClient::new(connect(env, FRONT)).step_move(request)).await.is_ok() {
                clients.count("cancelled move".into());
            }
        }
        let Some(host) = shape.host_at(&victim) else { continue };
        clients.machines.act(move |machines| machines.crash(&host.to_string())).await;
        clients.count(format!("crash of a move's {:?}", fault.party).to_lowercase());
        pause(env, 1_500).await;
        clients.machines.act(move |machines| machines.restart(&host.to_string())).await;
    }
    Ok(())
}

/// Switches a node or a region off, once all nodes have joined, and tells the cluster that they are lost.
async fn lose(env: &Env, shape: &Shape, clients: &Clients) -> Result<(), TrialError> {
    let first = NodeId(1 + env.rng.below(shape.nodes.into()) as u32);
    let (hosts, name) = match shape.members {
        Some(LostForGood::Node) => (vec![first], "node lost for good"),
        Some(LostForGood::Region) => (shape.nodes_in(&shape.region_name(first)), "region lost for good"),
        Some(LostForGood::Nothing) | None => return Ok(()),
    };
    let mut known = Vec::new();
    while known.len() < shape.nodes as usize {
        pause(env, 8_000).await;
        known = cluster_status(env, FRONT).await.unwrap_or_default().nodes;
    }
    let is_lost = |node: &&v1::Node| shape.host_at(&node.data_address).is_some_and(|host| hosts.contains(&host));
    let nodes = known.iter().flat_map(|state| &state.node).filter(is_lost).map(|node| node.id).collect();
    clients.removed.lock().extend(&hosts);
    clients.machines.act(move |machines| hosts.iter().for_each(|host| machines.switch_off(&host.to_string()))).await;
    clients.count(name.into());
    let request = v1::RemoveNodesRequest { nodes, how: v1::Departure::Lost.into() };
    loop {
        pause(env, 3_000).await;
        if call(env, AdminClient::new(connect(env, FRONT)).remove_nodes(request.clone())).await.is_ok() {
            return check_departure(env, &request.nodes).await;
        }
    }
}

/// Checks for a while that these nodes are not forgotten before all their copies have moved.
async fn check_departure(env: &Env, leaving: &[u32]) -> Result<(), TrialError> {
    let until = env.clock.now() + DEPARTURE_SPAN;
    while env.clock.now() < until {
        pause(env, 400).await;
        let Ok(status) = cluster_status(env, FRONT).await else { continue };
        let is_known = |id: u32| status.nodes.iter().flat_map(|state| &state.node).any(|node| node.id == id);
        let mut copies = status.shards.iter().flat_map(|shard| &shard.replicas);
        if let Some(copy) = copies.find(|copy| !is_known(copy.node)) {
            return Err(Violation::Other(format!("n{} is forgotten, and still holds a copy", copy.node)).into());
        }
        if !leaving.iter().copied().any(is_known) {
            break;
        }
    }
    Ok(())
}

async fn pause(env: &Env, ms_max: u64) {
    env.clock.sleep(Duration::from_millis(1 + env.rng.below(ms_max))).await;
}
