//! The groups in a simulation with crashes that lose unsynced writes, partitions, and handed-over leaders.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use meridian_env::sim::{SimHost, seed_ambient};
use meridian_env::{Env, Rng};
use meridian_raft::{GroupStatus, ProposeError};
use meridian_types::{GroupId, NodeId, ReplicaId};
use parking_lot::Mutex;
use turmoil::{Builder, Sim};

use crate::ledger::{Ledger, Outcome};
use crate::node::{GROUPS, NODES, Node, are_level, replica};

/// Time within which a group has a new leader after it lost the old one. Lease and election timeout are 400 ms each at
/// most.
pub(crate) const ELECTION_MAX: Duration = Duration::from_secs(3);
/// Time within which the groups recover from any fault.
pub(crate) const HEAL_MAX: Duration = Duration::from_secs(10);

/// The running nodes.
pub(crate) type Running = Arc<Mutex<BTreeMap<NodeId, Node>>>;

/// A requested replacement: the node, the group, and the id of the new replica.
type Replacement = Arc<Mutex<Option<(NodeId, GroupId, ReplicaId)>>>;

/// Replaces a replica on request. This runs on the replica's own host, so that the new replica's tasks live as long as
/// the host.
async fn replace(env: Env, mut node: Node, running: Running, asked: Replacement) {
    loop {
        env.clock.sleep(Duration::from_millis(10)).await;
        let wanted = asked.lock().take_if(|(at, ..)| *at == node.id);
        if let Some((_, group, replica)) = wanted {
            node.replace(Path::new("/data"), group, replica).await.expect("it starts");
            running.lock().insert(node.id, node.clone());
        }
    }
}

/// Three hosts, the nodes that run on them, and the ledger of the load.
pub(crate) struct World<'a> {
    pub(crate) sim: Sim<'a>,
    pub(crate) hosts: BTreeMap<NodeId, SimHost>,
    pub(crate) running: Running,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) is_loaded: Arc<AtomicBool>,
    /// Request to replace a replica.
    pub(crate) replacement: Replacement,
    /// True while nodes write files and purge their logs.
    pub(crate) is_maintained: Arc<AtomicBool>,
}

impl World<'_> {
    pub(crate) fn new(seed: u64) -> Self {
        seed_ambient(seed);
        let rng = Rng::from_seed(seed);
        let mut sim = Builder::new()
            .tick_duration(Duration::from_millis(1))
            .simulation_duration(Duration::from_secs(120))
            .max_message_latency(Duration::from_millis(5))
            .tcp_capacity(65_536)
            .rng_seed(seed)
            .build();
        let hosts: BTreeMap<NodeId, SimHost> = NODES.map(|node| (node, SimHost::new(&node.to_string(), &rng))).into();
        let (running, ledger, is_loaded) = (Arc::default(), Arc::default(), Arc::new(AtomicBool::new(true)));
        let (is_maintained, replacement) = (Arc::new(AtomicBool::new(false)), Replacement::default());
        for (id, host) in &hosts {
            let (id, host) = (*id, host.clone());
            let switches = (Arc::clone(&is_loaded), Arc::clone(&is_maintained), Arc::clone(&replacement));
            let shared: (Running, Arc<Ledger>, _) = (Arc::clone(&running), Arc::clone(&ledger), switches);
            sim.host(id.to_string(), move || {
                let (env, (running, ledger, (is_loaded, is_maintained, replacement))) = (host.env(), shared.clone());
                async move {
                    let addresses = NODES.map(|node| (node, format!("{node}:7000"))).into();
                    let listener = env.net.listen("0.0.0.0:7000").await?;
                    let (node, server) = Node::start(id, env.clone(), Path::new("/data"), listener, &addresses).await?;
                    node.load(&ledger, &is_loaded);
                    node.maintain(&is_maintained);
                    env.spawn(replace(env.clone(), node.clone(), Arc::clone(&running), replacement));
                    running.lock().insert(id, node.clone());
                    tokio::select! {
                        halt = node.groups.halted() => Err(halt.into()),
                        ended = server => Ok(ended?),
                    }
                }
            });
        }
        Self { sim, hosts, running, ledger, is_loaded, is_maintained, replacement }
    }

    pub(crate) fn step(&mut self) {
        self.sim.step().expect("no node halts");
        self.ledger.check_reads();
    }

    pub(crate) fn run(&mut self, span: Duration) {
        let end = self.sim.elapsed() + span;
        while self.sim.elapsed() < end {
            self.step();
        }
    }

    pub(crate) fn run_until(&mut self, within: Duration, what: &str, done: impl Fn(&Self) -> bool) {
        let end = self.sim.elapsed() + within;
        while !done(self) {
            assert!(self.sim.elapsed() < end, "not within {within:?}: {what}: {:#?}", self.status());
            self.step();
        }
    }

    fn status(&self) -> Vec<GroupStatus> {
        self.nodes()
            .iter()
            .flat_map(|node| node.replicas.values().map(|group| group.status()).collect::<Vec<_>>())
            .collect()
    }

    pub(crate) fn nodes(&self) -> Vec<Node> {
        self.running.lock().values().cloned().collect()
    }

    /// Returns the leader of a group, if all running nodes in `among` agree on it, and it is one of them.
    pub(crate) fn leader(&self, group: GroupId, among: &[NodeId]) -> Option<NodeId> {
        let nodes = self.nodes().into_iter().filter(|node| among.contains(&node.id));
        let said: Vec<_> = nodes.map(|node| (node.id, node.replicas[&group].leader())).collect();
        let leader = said.first()?.1?;
        said.iter().all(|(_, said)| *said == Some(leader)).then_some(leader).filter(|leader| among.contains(leader))
    }

    pub(crate) fn await_nodes(&mut self) {
        self.run_until(HEAL_MAX, "all nodes run", |world| world.nodes().len() == NODES.len());
    }

    pub(crate) fn await_leaders(&mut self, among: &[NodeId]) {
        self.run_until(ELECTION_MAX, "every group has a leader", |world| {
            GROUPS.iter().all(|group| world.leader(*group, among).is_some())
        });
    }

    /// Waits for this many more acknowledgements in every group.
    pub(crate) fn await_acks(&mut self, more: usize) {
        let wanted = GROUPS.map(|group| (group, self.ledger.acked(group).len() + more));
        self.run_until(HEAL_MAX, "acks in every group", |world| {
            wanted.iter().all(|(group, count)| world.ledger.acked(*group).len() >= *count)
        });
    }

    /// Cuts the power of one host.
    pub(crate) fn crash(&mut self, node: NodeId) {
        self.running.lock().remove(&node);
        self.sim.crash(node.to_string());
        self.hosts[&node].crash();
    }

    pub(crate) fn restart(&mut self, node: NodeId) {
        self.sim.bounce(node.to_string());
    }

    /// Ends the load, and waits until all nodes have the same content. It must agree with the ledger.
    pub(crate) fn settle(&mut self) {
        self.is_loaded.store(false, Ordering::Relaxed);
        self.run_until(HEAL_MAX, "all machines have applied the same", |world| {
            let nodes = world.nodes();
            nodes.len() == NODES.len() && GROUPS.iter().all(|group| are_level(&nodes, *group))
        });
        for group in GROUPS {
            let lists: Vec<_> = self.nodes().iter().map(|node| node.list(group)).collect();
            self.ledger.check(group, &lists[0]);
            assert!(lists.iter().all(|list| *list == lists[0]), "{group}: {lists:?}");
        }
    }

    /// Runs a call on a node from within its simulation, as the node's own code would.
    pub(crate) fn on<T: 'static>(&mut self, node: NodeId, call: impl AsyncFnOnce(Node) -> T + 'static) -> T {
        let place = Arc::new(Mutex::new(None));
        let (answer, node) = (Arc::clone(&place), self.running.lock()[&node].clone());
        self.sim.client(format!("caller{}", self.sim.elapsed().as_millis()), async move {
            let answered = call(node).await;
            *answer.lock() = Some(answered);
            Ok(())
        });
        self.run_until(HEAL_MAX, "an answer", |_| place.lock().is_some());
        place.lock().take().expect("there")
    }
}

fn crash_leaders(seed: u64) {
    let mut world = World::new(seed);
    world.await_nodes();
    world.await_leaders(&NODES);
    world.await_acks(50);
    for round in 0..4 {
        let leader = world.leader(GROUPS[round % GROUPS.len()], &NODES).expect("there is one");
        world.crash(leader);
        let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leader).collect();
        world.await_leaders(&others);
        world.await_acks(20);
        world.restart(leader);
        world.await_acks(20);
        world.await_leaders(&NODES);
    }
    world.settle();
    assert!(NODES.iter().map(|node| world.ledger.reads(*node)).sum::<u64>() > 50, "reads were confirmed and checked");
}

fn lose_power(seed: u64, is_maintained: bool) {
    let mut world = World::new(seed);
    world.is_maintained.store(is_maintained, Ordering::Relaxed);
    let rng = Rng::from_seed(seed);
    for _ in 0..12 {
        world.await_nodes();
        world.await_acks(10);
        world.run(Duration::from_millis(rng.below(300)));
        NODES.into_iter().for_each(|node| world.crash(node));
        NODES.into_iter().for_each(|node| world.restart(node));
    }
    world.await_nodes();
    world.await_acks(10);
    world.settle();
}

/// These seeds found a leader that resumed its old term after a restart, and a machine that was ahead of its own log.
#[test]
fn what_was_acked_survives_when_the_power_of_all_goes() {
    [2, 4].into_iter().for_each(|seed| lose_power(seed, false));
}

#[test]
fn what_was_acked_survives_in_files_and_a_purged_log() {
    [2, 5].into_iter().for_each(|seed| lose_power(seed, true));
}

#[test]
fn a_crashed_leader_is_replaced_and_comes_back() {
    crash_leaders(1);
}

fn cut_off(seed: u64) {
    let mut world = World::new(seed);
    world.await_nodes();
    world.await_leaders(&NODES);
    world.await_acks(20);
    let cut = world.leader(GROUPS[1], &NODES).expect("there is one");
    let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != cut).collect();
    others.iter().for_each(|other| world.sim.partition(cut.to_string(), other.to_string()));
    // A read that was confirmed before the partition may still be on its way back to its caller.
    let (first, reads) = (world.ledger.proposed(), world.ledger.reads(cut));
    world.await_leaders(&others);
    world.run(Duration::from_secs(3));
    let since = world.ledger.since(first, cut);
    let (unknown, moved) =
        [Outcome::Unknown, Outcome::Moved].map(|o| since.iter().filter(|p| p.outcome == o).count()).into();
    assert_eq!(unknown + moved, since.len(), "{since:?}");
    assert!(unknown > 0 && moved > 0, "it says what it can know: {unknown} unknown, {moved} moved");
    assert!(world.ledger.reads(cut) <= reads + 9, "it confirms no read");

    let read = world.on(cut, async |node| node.read(GROUPS[1]).await);
    assert!(read.is_err(), "{read:?}");
    others.iter().for_each(|other| world.sim.repair(cut.to_string(), other.to_string()));
    world.await_leaders(&NODES);
    world.await_acks(20);
    world.settle();
}

#[test]
fn a_leader_that_is_cut_off_never_says_yes() {
    cut_off(3);
}

#[test]
fn a_silent_leader_is_replaced_soon_after_its_lease() {
    let mut world = World::new(6);
    world.await_nodes();
    world.await_leaders(&NODES);
    for (is_loaded, calm_ms) in [(true, 300), (true, 647), (false, 2_000), (false, 2_400)] {
        world.is_loaded.store(is_loaded, Ordering::Relaxed);
        world.run(Duration::from_millis(calm_ms));
        let cut = world.leader(GROUPS[0], &NODES).expect("there is one");
        let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != cut).collect();
        others.iter().for_each(|other| world.sim.hold(cut.to_string(), other.to_string()));
        world.run_until(Duration::from_millis(750), "every group has another leader", |world| {
            GROUPS.iter().all(|group| world.leader(*group, &others).is_some())
        });
        others.iter().for_each(|other| world.sim.release(cut.to_string(), other.to_string()));
    }
    world.settle();
}

#[test]
fn a_group_has_a_leader_again_if_the_successor_is_cut_off() {
    let mut world = World::new(7);
    world.await_nodes();
    world.await_leaders(&NODES);
    world.await_acks(5);
    let group = GROUPS[0];
    let leader = world.leader(group, &NODES).expect("there is one");
    let to = NODES.into_iter().find(|node| *node != leader).expect("three nodes");
    let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != to).collect();
    others.iter().for_each(|other| world.sim.hold(to.to_string(), other.to_string()));
    let term = |world: &World<'_>| world.running.lock()[&leader].replicas[&group].status().term;
    let before = term(&world);
    let asked = world.on(leader, async move |node| node.replicas[&group].transfer_leader(replica(group, to)).await);
    asked.expect("it was asked");
    world.run_until(Duration::from_secs(1), "a leader of a later term", |world| {
        term(world) > before && world.leader(group, &others).is_some()
    });
    others.iter().for_each(|other| world.sim.release(to.to_string(), other.to_string()));
    world.await_acks(20);
    world.settle();
}

#[test]
fn a_follower_names_the_leader_and_a_leader_hands_over() {
    let mut world = World::new(4);
    world.await_nodes();
    world.await_leaders(&NODES);
    world.await_acks(5);
    for group in GROUPS {
        let leader = world.leader(group, &NODES).expect("there is one");
        let to = NODES.into_iter().find(|node| *node != leader).expect("three nodes");
        let refused = world.on(to, async move |node| (node.propose(group, u64::MAX).await, node.read(group).await));
        assert_eq!(refused.0, Err(ProposeError::Moved(Some(leader))));
        assert_eq!(refused.1, Err(meridian_raft::ReadError::Moved(Some(leader))));
        world
            .on(leader, async move |node| node.replicas[&group].transfer_leader(replica(group, to)).await)
            .expect("it was asked");
        world.run_until(ELECTION_MAX, "the leader is who was named", |world| {
            world.leader(group, &NODES) == Some(to) && world.running.lock()[&to].replicas[&group].is_leader()
        });
        assert_eq!(world.running.lock()[&to].replicas[&group].status().role, "leader");
    }
    world.await_acks(20);
    world.settle();
}

/// A quiet leader sends few heartbeats, so its lease has ended at some of these times.
#[test]
fn a_quiet_group_takes_an_entry_at_any_time() {
    let mut world = World::new(5);
    world.await_nodes();
    world.await_leaders(&NODES);
    world.await_acks(5);
    world.is_loaded.store(false, Ordering::Relaxed);
    let group = GROUPS[0];
    for number in 0..12 {
        world.run(Duration::from_millis(2_000 + 47 * number));
        let leader = world.leader(group, &NODES).expect("there is one");
        let begin = world.sim.elapsed();
        let proposed = world.on(leader, async move |node| node.propose(group, u64::MAX - number).await);
        let took = world.sim.elapsed() - begin;
        assert!(proposed.is_ok() && took < Duration::from_millis(60), "{number}: {proposed:?} after {took:?}");
    }
}
