//! Replacing a replica: a new one follows the log, gets a vote, and takes the place of another.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use meridian_raft::{MembershipError, Others, TransferError};
use meridian_types::{GroupId, NodeId, ReplicaId};

use crate::node::{GROUPS, NODES, replica};
use crate::simulated::{ELECTION_MAX, HEAL_MAX, World};

const GROUP: GroupId = GROUPS[2];
const NEW: ReplicaId = ReplicaId(99);

fn voters(nodes: &[NodeId]) -> BTreeMap<ReplicaId, NodeId> {
    nodes.iter().map(|node| (replica(GROUP, *node), *node)).collect()
}

impl World<'_> {
    /// Asks the leader to make these replicas the voters.
    fn set_voters(&mut self, voters: &BTreeMap<ReplicaId, NodeId>) -> Result<(), MembershipError> {
        let leader = self.lead();
        let voters = voters.clone();
        self.on(leader, async move |node| {
            let group = &node.replicas[&GROUP];
            group.set_voters(&voters, Others::Leave, &group.membership_id(), node.call_deadline()).await
        })
    }

    fn add_learner(&mut self, new: ReplicaId, on: NodeId) -> Result<(), MembershipError> {
        let leader = self.lead();
        self.on(leader, async move |node| node.replicas[&GROUP].add_learner(new, on, node.call_deadline()).await)
    }

    /// Waits for a leader, and returns its node.
    fn lead(&mut self) -> NodeId {
        let leader = |world: &World<'_>| {
            let leads = |node: &&crate::node::Node| node.replicas[&GROUP].is_leader();
            world.nodes().iter().find(leads).map(|node| node.id)
        };
        self.run_until(ELECTION_MAX, "there is a leader", |world| leader(world).is_some());
        leader(self).expect("there is one")
    }
}

#[test]
fn a_new_replica_takes_the_place_of_another_while_writes_go_on() {
    let mut world = World::new(8);
    world.await_nodes();
    world.await_leaders(&NODES);
    world.is_maintained.store(true, Ordering::Relaxed);
    world.await_acks(100);
    let leader = world.lead();
    let at = NODES.into_iter().find(|node| *node != leader).expect("three nodes");
    let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != at).collect();

    // The old replica leaves for good.
    assert_eq!(world.set_voters(&voters(&others)), Ok(()));
    assert_eq!(world.set_voters(&voters(&others)), Ok(()), "asked for again, nothing changes");
    let members = world.running.lock()[&leader].replicas[&GROUP].members();
    assert_eq!((members.voters, members.learners, members.is_changing), (voters(&others), BTreeMap::new(), false));
    world.run_until(HEAL_MAX, "the log is purged", |world| {
        world.running.lock()[&leader].replicas[&GROUP].status().purged.is_some()
    });

    // The new replica joins on the same node, without data, and gets a snapshot.
    let mut all = voters(&others);
    all.insert(NEW, at);
    assert_eq!(world.set_voters(&all), Err(MembershipError::NotALearner(NEW)));
    *world.replacement.lock() = Some((at, GROUP, NEW));
    world.run_until(HEAL_MAX, "the new replica runs", |world| {
        world.running.lock()[&at].replicas[&GROUP].spec().replica == NEW
    });
    assert_eq!(world.add_learner(NEW, at), Ok(()));
    assert_eq!(world.add_learner(NEW, at), Ok(()), "asked for again, nothing changes");
    assert_eq!(world.add_learner(NEW, leader), Err(MembershipError::Elsewhere(NEW, at)));
    world.run_until(HEAL_MAX, "the learner has nearly all", |world| {
        let status = world.running.lock()[&leader].replicas[&GROUP].status();
        let has = |replica| status.replication.get(&replica).map_or(0, |index| index.0);
        status.last.is_some_and(|last| has(NEW) + 20 > last.0)
    });
    assert_eq!(world.running.lock()[&at].replicas[&GROUP].status().role, "learner");
    assert!(world.running.lock()[&at].replicas[&GROUP].machine().read().adopted > 0, "it came by a snapshot");
    let handed = world.on(leader, async |node| node.replicas[&GROUP].transfer_leader(NEW).await);
    assert_eq!(handed, Err(TransferError::NoVoter(NEW)));
    assert_eq!(world.set_voters(&all), Ok(()));
    assert_eq!(world.running.lock()[&leader].replicas[&GROUP].members().voters, all);

    // Only the leader changes the membership, and a learner that is not named leaves.
    let refused = world.on(at, async |node| {
        let group = &node.replicas[&GROUP];
        group.set_voters(&BTreeMap::new(), Others::Leave, &group.membership_id(), node.call_deadline()).await
    });
    assert_eq!(refused, Err(MembershipError::Moved(Some(leader))));
    assert_eq!(world.set_voters(&BTreeMap::new()), Err(MembershipError::NoVoters));
    assert_eq!(world.add_learner(ReplicaId(100), NodeId(9)), Ok(()));
    assert_eq!(world.running.lock()[&leader].replicas[&GROUP].members().learners.len(), 1);
    assert_eq!(world.set_voters(&all), Ok(()));
    assert_eq!(world.running.lock()[&leader].replicas[&GROUP].members().learners.len(), 0);

    a_voter_becomes_a_learner_and_a_voter_again(&mut world, leader, &all);

    // The new replica counts as a voter: with one of the others gone, it forms a majority with the third.
    let crashed = others.into_iter().find(|node| *node != leader).expect("two others");
    world.crash(crashed);
    world.await_acks(30);
    world.restart(crashed);
    world.await_nodes();
    world.settle();
}

/// A request that has seen other members than there are changes nothing.
fn a_voter_becomes_a_learner_and_a_voter_again(
    world: &mut World<'_>,
    leader: NodeId,
    all: &BTreeMap<ReplicaId, NodeId>,
) {
    let (all, at) = (all.clone(), all[&NEW]);
    let two: BTreeMap<_, _> = all.clone().into_iter().filter(|(replica, _)| *replica != NEW).collect();
    let learners = world.on(leader, async move |node| {
        let (group, by) = (&node.replicas[&GROUP], node.call_deadline());
        let seen = group.membership_id();
        assert_eq!(group.set_voters(&two, Others::Follow, &seen, by).await, Ok(()));
        let learners = group.members().learners;
        assert_eq!(group.set_voters(&all, Others::Follow, &seen, by).await, Err(MembershipError::InProgress));
        assert_eq!(group.set_voters(&all, Others::Follow, &group.membership_id(), by).await, Ok(()));
        assert_eq!(group.add_learner(ReplicaId(100), NodeId(9), by).await, Ok(()));
        for _ in 0..2 {
            assert_eq!(group.remove_learners(&[ReplicaId(100), NEW].into(), by).await, Ok(()), "a voter stays");
        }
        assert_eq!((group.members().voters, group.members().learners.len()), (all, 0));
        learners
    });
    assert_eq!(learners, [(NEW, at)].into());
}
