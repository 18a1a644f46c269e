//! A group that is formed among nodes which already know that they are far apart, as the shards of a resize are.

use std::path::Path;
use std::time::Duration;

use meridian_env::sim::{SimHost, seed_ambient};
use meridian_env::{Env, Rng};
use meridian_raft::GroupSpec;
use meridian_types::{GroupId, Incarnation, NodeId};

use crate::list::List;
use crate::node::{NODES, Node, replica};

const GROUP: GroupId = GroupId(3);
const ONE_WAY: Duration = Duration::from_millis(60);
/// Longer than nodes need to measure distances, and to change the timeouts of a leader.
const SETTLE: Duration = Duration::from_secs(8);

#[test]
fn a_group_of_far_replicas_keeps_its_first_leader() {
    seed_ambient(1);
    let world = Rng::from_seed(1);
    let mut sim = turmoil::Builder::new()
        .rng_seed(1)
        .min_message_latency(ONE_WAY)
        .max_message_latency(ONE_WAY)
        .tcp_capacity(65_536)
        .simulation_duration(4 * SETTLE)
        .build();
    for id in NODES {
        let host = SimHost::new(&id.to_string(), &world);
        sim.client(id.to_string(), async move { run_node(id, host.env()).await });
    }
    sim.run().expect("the simulation ends well");
}

async fn run_node(id: NodeId, env: Env) -> turmoil::Result {
    let began = env.clock.now();
    let addresses = NODES.map(|node| (node, format!("{node}:7000"))).into();
    let listener = env.net.listen("0.0.0.0:7000").await?;
    let (node, _server) = Node::start(id, env.clone(), Path::new("/data"), listener, &addresses).await?;
    env.clock.sleep_until(began + SETTLE).await;

    let spec = GroupSpec { group: GROUP, incarnation: Incarnation(1), replica: replica(GROUP, id) };
    let group = node.groups.start_among(spec, List::filed(&env, Path::new("/data/far")).await, &NODES).await?;
    if id == NODES[0] {
        group.initialize(&NODES.map(|node| (replica(GROUP, node), node)).into()).await?;
    }
    while group.leader().is_none() {
        env.clock.sleep(ONE_WAY).await;
    }
    let first = (group.leader(), group.status().term);
    env.clock.sleep_until(began + 2 * SETTLE).await;
    assert_eq!((group.leader(), group.status().term), first);
    Ok(())
}
