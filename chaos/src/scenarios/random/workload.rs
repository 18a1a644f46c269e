//! The clients of a run: writers, deleters and readers on hosts of their own, spread over all routers, and the
//! judge.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_client::connect;
use meridian_env::{Env, Rng, deadline};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::call::call;
use meridian_trial::moves::cluster_status;
use meridian_trial::{
    Generator, Load, ReadCounts, TrialError, Violation, checksums, create_database, led_by, statuses, verify,
    wait_settled,
};
use meridian_types::NodeId;
use parking_lot::Mutex;

use super::metrics::MetricsLoad;
use super::operator::operate;
use super::{drills, health, members, rest};
use crate::checks::META;
use crate::cluster::{ClusterHandle, SimCluster};
use crate::scenarios::shape::{FRONT, HEAL_MAX, LostDisk, Shape};

const SERIES: u32 = 24;
const PAUSE_MS_MAX: u64 = 60;
/// Interval between two looks at the nodes.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Longest wait for the status of a node.
const ANSWER_MAX: Duration = Duration::from_millis(200);
/// Longest time in which a node that leaves must be gone.
pub(crate) const LEAVE_MAX: Duration = Duration::from_secs(60);

/// Observation of a node that says that it leads a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Sighting {
    pub(crate) at: Duration,
    pub(crate) shard: u32,
    pub(crate) node: u32,
    pub(crate) term: u64,
}

/// Progress of a cluster that must serve without one of its nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum WithoutNode {
    /// Other faults still go on.
    #[default]
    Waits,
    /// The node is down, and nothing else goes wrong.
    Serves,
    /// The cluster has served, so the node may come back.
    Served,
    /// The node was refused, because it came back without its disk.
    Refused,
}

/// State that the clients of a run share with the scenario.
#[derive(Clone)]
pub(crate) struct Clients {
    pub(crate) load: Load,
    /// The node that leads the most groups, counted from 0, as last seen.
    pub(crate) busiest: Arc<Mutex<Option<usize>>>,
    pub(crate) sightings: Arc<Mutex<Vec<Sighting>>>,
    /// Progress of a cluster that must serve without one of its nodes.
    pub(crate) without: Arc<Mutex<WithoutNode>>,
    /// Nodes that have left the cluster.
    pub(crate) removed: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Numbers of the faults and changes that clients have caused, by their names.
    pub(crate) caused: Arc<Mutex<BTreeMap<String, u64>>>,
    pub(super) machines: ClusterHandle,
    pub(super) metrics: Option<MetricsLoad>,
    pub(super) rules: Arc<Mutex<health::RegionRules>>,
    /// True once all drawn faults have ended.
    pub(crate) is_healed: Arc<Mutex<bool>>,
    /// Verdict of the judge at the end.
    pub(crate) verdict: Arc<Mutex<Option<Result<ReadCounts, TrialError>>>>,
}

impl Clients {
    fn new(load: Load, machines: ClusterHandle, metrics: Option<MetricsLoad>) -> Self {
        let (busiest, sightings, without, removed, caused, rules, is_healed, verdict) = <_>::default();
        Self { load, busiest, sightings, without, removed, caused, machines, metrics, rules, is_healed, verdict }
    }

    /// Counts a fault or a change that a client has caused.
    pub(crate) fn count(&self, name: String) {
        *self.caused.lock().entry(name).or_default() += 1;
    }
}

/// Starts writers, deleters and readers, an observer of leaders, and a judge that waits for them.
pub(crate) fn start(machines: &mut SimCluster, shape: &Shape, rng: &Rng) -> Clients {
    let load = Load::new(Generator::new(rng.child("rows"), SERIES), shape.rows, PAUSE_MS_MAX);
    let clients = Clients::new(load.clone(), machines.handle(), shape.has_metrics.then(MetricsLoad::default));
    let routers: Vec<_> = shape.routers().collect();
    // Each client holds a handle. The judge waits until only its own is left.
    let writing = Arc::new(());
    let writers = shape.clients as usize;
    for client in 0..writers + routers.len() {
        let (load, writing) = (load.clone(), Arc::clone(&writing));
        let router = routers[client % routers.len()].clone();
        let (grpc, http) = (format!("{router}:7171"), format!("{router}:8086"));
        machines.add_client(&format!("c{client}"), move |env| async move {
            ready(&env, &grpc, &load).await?;
            // Every router has a reader, because a router that is cut off with an old leader must not answer with old
            // rows.
            match (client < writers).then_some(client % 6) {
                Some(0 | 2 | 4) => load.write_rows(env, grpc).await,
                Some(1 | 3) => load.write_lines(env, http).await,
                Some(_) => load.delete(env, grpc).await,
                None => load.read(env, grpc).await,
            }
            drop(writing);
            Ok(())
        });
    }
    let (fronts, handle, asking) =
        (routers.iter().map(|router| format!("{router}:7171")).collect(), Arc::clone(&writing), load.clone());
    machines.add_client("asker", move |env| async move {
        ready(&env, &format!("{}:7171", routers[0]), &asking).await?;
        asking.ask(env, fronts).await;
        drop(handle);
        Ok(())
    });
    start_operators(machines, shape, &clients, &writing);
    let (shape, watched) = (shape.clone(), clients.clone());
    machines.add_client("judge", move |env| async move {
        let metrics = async {
            let Some(metrics) = &watched.metrics else { return Ok(()) };
            metrics.run(&env, &shape, &watched.load).await
        };
        let (health, metrics) = futures::future::join(health::watch(&env, &shape, &watched), metrics).await;
        while Arc::strong_count(&writing) > 1 {
            env.clock.sleep(Duration::from_millis(100)).await;
        }
        let judged = judge(&env, &shape, &watched).await;
        *watched.verdict.lock() = Some(health.and(metrics).and(judged));
        Ok(())
    });
    clients
}

/// Starts the clients that watch and change the cluster. The judge waits for those that hold a clone of `writing`.
fn start_operators(machines: &mut SimCluster, shape: &Shape, clients: &Clients, writing: &Arc<()>) {
    let (own_shape, watched) = (shape.clone(), clients.clone());
    machines.add_client("observer", move |env| async move {
        watch_leaders(&env, &own_shape, &watched).await;
        Ok(())
    });
    if shape.transfers {
        let (shape, clients) = (shape.clone(), clients.clone());
        machines.add_client("mover", move |env| async move {
            operate(&env, &shape, &clients).await;
            Ok(())
        });
    }
    if shape.members.is_some() {
        let (shape, clients, handle) = (shape.clone(), clients.clone(), Arc::clone(writing));
        shape.nodes().skip(shape.first_nodes() as usize).for_each(|late| machines.switch_off(&late.to_string()));
        machines.add_client("members", move |env| async move {
            members::change(&env, &shape, &clients).await?;
            drop(handle);
            Ok(())
        });
    }
}

/// Creates the database, once the cluster is there. Faults may keep it from forming for as long as the writes last.
async fn ready(env: &Env, grpc: &str, load: &Load) -> turmoil::Result {
    loop {
        let made = create_database(env, grpc, env.clock.now() + HEAL_MAX).await;
        if made.is_ok() || !load.is_running() {
            return made.map_err(|failure| format!("the database was not made: {failure}").into());
        }
    }
}

/// Returns the status of each node; `None` for a node that is down.
pub(crate) async fn look(env: &Env, nodes: &[String]) -> Vec<Option<v1::NodeStatusReply>> {
    let asked = nodes.iter().map(|node| statuses(env, std::slice::from_ref(node)));
    let soon = env.clock.now() + ANSWER_MAX;
    // A node that is down must not keep the others from being seen.
    let asked = asked.map(async |status| deadline(&*env.clock, soon, status).await.ok()?.pop()?);
    futures::future::join_all(asked).await
}

/// Records the leaders, for as long as clients write. Where nodes come and go, copies move after that as well, so it
/// goes on until the verdict.
async fn watch_leaders(env: &Env, shape: &Shape, clients: &Clients) {
    let nodes = shape.addresses();
    while clients.load.is_running() || shape.members.is_some() && clients.verdict.lock().is_none() {
        let seen = look(env, &nodes).await;
        let led = led_by(&seen);
        let most = led.iter().max().filter(|most| **most > 0);
        if let Some(most) = most {
            *clients.busiest.lock() = led.iter().position(|led| led == most);
        }
        let at = turmoil::sim_elapsed().unwrap_or_default();
        let groups = (1..)
            .zip(&seen)
            .flat_map(|(node, status)| status.iter().flat_map(move |s| s.groups.iter().map(move |g| (node, g))));
        let leads = groups.filter(|(_, group)| group.group != META && group.role == "leader");
        let sightings = leads.map(|(node, group)| Sighting { at, shard: group.group, node, term: group.term });
        clients.sightings.lock().extend(sightings);
        env.clock.sleep(if clients.load.is_running() { LOOK_EVERY } else { 5 * LOOK_EVERY }).await;
    }
}

async fn judge(env: &Env, shape: &Shape, clients: &Clients) -> Result<ReadCounts, TrialError> {
    if let Some(lost) = shape.lost {
        while *clients.without.lock() == WithoutNode::Waits {
            env.clock.sleep(LOOK_EVERY).await;
        }
        serves(env, shape, clients).await?;
        *clients.without.lock() = WithoutNode::Served;
        if lost.disk == LostDisk::Wiped {
            refused(env, clients).await?;
            return serves(env, shape, clients).await;
        }
    }
    let nodes = staying(env, shape, clients).await?;
    if shape.members.is_some() {
        rest::check(env, shape, clients).await?;
    }
    while !shape.drills.is_empty() && !*clients.is_healed.lock() {
        env.clock.sleep(LOOK_EVERY).await;
    }
    let mut checked = converges(env, shape, clients, &nodes).await?;
    let moves = call(env, AdminClient::new(connect(env, FRONT)).list_moves(v1::ListMovesRequest {})).await;
    let is_done = |one: &&v1::Move| one.phase() == v1::MovePhase::Done;
    moves.unwrap_or_default().moves.iter().filter(is_done).for_each(|_| clients.count("moved copy".into()));
    for drill in &shape.drills {
        drills::run(*drill, env, shape, clients, &nodes).await?;
        checked = converges(env, shape, clients, &nodes).await?;
    }
    Ok(checked)
}

/// Checks that the cluster settles and serves, and that its replicas are alike.
async fn converges(env: &Env, shape: &Shape, clients: &Clients, nodes: &[String]) -> Result<ReadCounts, TrialError> {
    wait_settled(env, nodes, shape.copies(), env.clock.now() + HEAL_MAX * shape.slower()).await?;
    let checked = serves(env, shape, clients).await?;
    // Reading everything back from far regions takes long, so the comparison has a deadline of its own.
    let until = env.clock.now() + HEAL_MAX * shape.slower();
    checksums(env, (nodes, shape.copies()), &clients.load.last_entries(), until).await?;
    Ok(checked)
}

/// Waits until no node is about to leave, and returns the addresses of those that are there.
async fn staying(env: &Env, shape: &Shape, clients: &Clients) -> Result<Vec<String>, TrialError> {
    let until = env.clock.now() + LEAVE_MAX * shape.slower();
    loop {
        let nodes = cluster_status(env, FRONT).await.unwrap_or_default().nodes;
        let left = shape.nodes as usize - clients.removed.lock().len();
        let leaves = |state: &v1::NodeState| state.node.as_ref().is_none_or(|node| node.departure != 0);
        if nodes.len() == left && !nodes.iter().any(leaves) {
            break;
        }
        if env.clock.now() > until {
            let why = format!("{left} nodes should be left, and the cluster knows {nodes:?}");
            return Err(TrialError::Liveness(why));
        }
        env.clock.sleep(LOOK_EVERY).await;
    }
    let removed = clients.removed.lock().clone();
    let nodes = shape.nodes().zip(shape.addresses());
    Ok(nodes.filter(|(node, _)| !removed.contains(node)).map(|(_, address)| address).collect())
}

/// Waits until the lost node has been refused. It has forgotten its votes, and the entries that it acknowledged.
async fn refused(env: &Env, clients: &Clients) -> Result<(), TrialError> {
    let until = env.clock.now() + HEAL_MAX;
    while *clients.without.lock() != WithoutNode::Refused {
        if env.clock.now() > until {
            let why = "a node that has lost its disk is taken back under its old id";
            return Err(Violation::Other(why.into()).into());
        }
        env.clock.sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// Checks that new rows are taken through every router, and that all rows are there that must be.
async fn serves(env: &Env, shape: &Shape, clients: &Clients) -> Result<ReadCounts, TrialError> {
    if let Some(metrics) = &clients.metrics {
        for router in shape.routers() {
            metrics.check(env, &router, env.clock.now() + HEAL_MAX * shape.slower()).await?;
        }
    }
    let (load, until) = (&clients.load, env.clock.now() + HEAL_MAX * shape.slower());
    let fronts: Vec<_> = shape.routers().map(|router| format!("{router}:7171")).collect();
    for front in &fronts {
        load.write_once(env, front, until).await?;
    }
    load.ask_each(env, &fronts, until).await?;
    verify(env, &fronts, &load.judge()?, until, |_| Ok(())).await
}
