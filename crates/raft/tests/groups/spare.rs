//! A group with a near follower and one that is farther away, under a load of small entries.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_types::{GroupId, NodeId};

use crate::node::{GROUPS, NODES};
use crate::simulated::World;

const GROUP: GroupId = GROUPS[1];

/// Runs for a second. Returns the number of times that each follower got entries, and the longest time without an
/// acknowledgement.
fn watch(world: &mut World<'_>, followers: [NodeId; 2]) -> ([usize; 2], Duration) {
    let (mut lasts, mut gap) = ([BTreeSet::new(), BTreeSet::new()], Duration::ZERO);
    let (end, mut acked) = (world.sim.elapsed() + Duration::from_secs(1), (0, world.sim.elapsed()));
    while world.sim.elapsed() < end {
        world.step();
        for (lasts, node) in lasts.iter_mut().zip(followers) {
            lasts.insert(world.running.lock()[&node].replicas[&GROUP].status().last);
        }
        let (count, now) = (world.ledger.acked(GROUP).len(), world.sim.elapsed());
        gap = gap.max(now - acked.1);
        acked = if count > acked.0 { (count, now) } else { acked };
    }
    (lasts.map(|lasts| lasts.len()), gap)
}

#[test]
fn the_slower_follower_gets_batches_and_takes_over_within_one_pause() {
    let mut world = World::new(6);
    world.await_nodes();
    world.await_leaders(&NODES);
    let leader = world.leader(GROUP, &NODES).expect("there is one");
    let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leader).collect();
    for [near, far] in [[others[0], others[1]], [others[1], others[0]]] {
        for (node, millis) in [(near, 0), (far, 3)] {
            world.sim.set_link_latency(leader.to_string(), node.to_string(), Duration::from_millis(millis));
        }
        world.run(Duration::from_secs(1));
        let ([to_near, to_far], gap) = watch(&mut world, [near, far]);
        assert!(to_near > 120 && to_far < 70 && gap < Duration::from_millis(20), "{to_near}, {to_far}, {gap:?}");
    }
    world.sim.partition(leader.to_string(), others[1].to_string());
    let ([to_far, _], gap) = watch(&mut world, [others[0], others[1]]);
    assert!(to_far > 70 && gap < Duration::from_millis(50), "{to_far}, {gap:?}");
    world.sim.repair(leader.to_string(), others[1].to_string());
    world.settle();
}
