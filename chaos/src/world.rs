//! The hosts of a simulation: nodes and routers run as they ship, on simulated parts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::sim::{Faults, Image, SimHost, seed_ambient};
use meridian_env::{Env, Rng};
use meridian_node::RunError;
use meridian_types::{ClusterVersion, Code, NodeId};
use parking_lot::Mutex;

use crate::cities::City;
use crate::hosts::{begin, config};
use crate::processes::{EndedNodes, Killed, Starts};
use crate::releases::Releases;
use crate::shape::{Mixed, NEAR, Shape};
use crate::trouble::Trouble;
use crate::{time, upgrade};

/// Host of the client that plays a story.
pub(crate) const PEOPLE: &str = "people";
/// Shortest time of a message.
const WAY_MIN: Duration = Duration::from_millis(1);
/// Share of messages that a lossy link loses.
const LOSS: f64 = 0.02;

/// A simulation and what survives the crashes of its hosts. Wide because each kind of fault leaves another trace.
pub(crate) struct World {
    pub(crate) sim: turmoil::Sim<'static>,
    pub(crate) shape: Shape,
    hosts: BTreeMap<String, SimHost>,
    /// City of each host that is in one.
    stands: BTreeMap<String, City>,
    down: BTreeSet<String>,
    /// Hosts in `down` that ended by themselves.
    halted: BTreeSet<String>,
    /// Hosts in `down` that the end of another fault does not start.
    off: BTreeSet<String>,
    /// Hosts in `down` of which only the process has ended: they refuse connections.
    killed: Killed,
    /// Hosts that crash once their disk has made more syncs than this.
    doomed: BTreeMap<String, u64>,
    /// Durable content of the disks that lie about syncs.
    lying: BTreeMap<String, Image>,
    starts: Starts,
    ended: Arc<Mutex<EndedNodes>>,
    releases: Releases,
    rng: Rng,
}

impl World {
    /// Makes a world of this shape, and starts its nodes and routers. Everything else is drawn from the seed.
    pub(crate) fn new(seed: u64, shape: Shape, limit: Duration) -> Self {
        time::set(Duration::ZERO);
        seed_ambient(seed);
        let rng = Rng::from_seed(seed);
        let sim = turmoil::Builder::new()
            .simulation_duration(limit)
            .tick_duration(Duration::from_millis(1))
            .min_message_latency(WAY_MIN)
            .max_message_latency(NEAR)
            .tcp_capacity(65_536)
            .rng_seed(rng.child("network").u64())
            .build();
        let (hosts, stands, down, halted, off, killed, doomed, lying, starts) = <_>::default();
        let (ended, releases) = (Arc::default(), Releases::new(&shape, &rng));
        let mut world =
            Self { sim, shape, hosts, stands, down, halted, off, killed, doomed, lying, starts, ended, releases, rng };
        tracing::info!(shape = %world.shape, "the world");
        for node in world.shape.nodes() {
            world.start_node(node);
            if node.0 > world.shape.first_nodes() {
                world.crash(&node.to_string());
            }
        }
        for router in world.shape.routers() {
            world.start_router(&router);
        }
        for host in world.shape.servers() {
            if let Some(city) = world.shape.cities.get(world.region(&host) as usize) {
                world.stands.insert(host, *city);
            }
        }
        for (a, b) in world.links() {
            world.set_way(&a, &b, Duration::ZERO);
        }
        let shape = world.shape.clone();
        world.client("operator", move |env| async move {
            let nodes = shape.addresses();
            let is_mixed = shape.mixed == Some(Mixed::Drawn);
            begin(&env, shape).await;
            if is_mixed {
                upgrade::run(&env, &nodes).await;
            }
            Ok(())
        });
        world
    }

    fn host(&mut self, name: &str) -> SimHost {
        let host = SimHost::new(name, &self.rng);
        self.hosts.insert(name.to_owned(), host.clone());
        host
    }

    /// Starts a node. Its host is named like the id that the node gets if all join in order, which they need not.
    fn start_node(&mut self, node: NodeId) {
        let (host, shape, ended) = (self.host(&node.to_string()), self.shape.clone(), Arc::clone(&self.ended));
        let (releases, killed) = (self.releases.clone(), self.killed.clone());
        self.sim.host(node.to_string(), move || {
            let lives = !killed.has(&node.to_string());
            let (releases, ended) = (releases.clone(), Arc::clone(&ended));
            let started = lives.then(|| {
                let newest = releases.start(node);
                (newest, host.env(), config(node, newest, &shape))
            });
            async move {
                let Some((newest, env, config)) = started else { return std::future::pending().await };
                let run = meridian_node::run(env, config, |_| {}, std::future::pending()).await;
                let is_removed = matches!(&run, Err(RunError::Start(failure)) if failure.code == Code::Removed);
                if is_removed {
                    ended.lock().removed.insert(node);
                }
                if let Err(error) = &run
                    && (is_removed || ended.lock().may(node) || releases.explain(newest, &error.to_string()))
                {
                    tracing::info!(%node, %error, "ended by itself");
                    ended.lock().nodes.push(node);
                    return std::future::pending().await;
                }
                Ok(run?)
            }
        });
    }

    fn start_router(&mut self, name: &str) {
        let (host, nodes) = (self.host(name), self.shape.addresses());
        let request_timeout = Duration::from_millis(350) * (1 + self.shape.slower());
        let (own_name, killed) = (name.to_owned(), self.killed.clone());
        self.sim.host(name, move || {
            let env = (!killed.has(&own_name)).then(|| host.env());
            let config = meridian_router::Config {
                http: "0.0.0.0:8086".into(),
                grpc: "0.0.0.0:7171".into(),
                nodes: nodes.clone(),
                auto_create_databases: false,
                // Shorter than many faults, so that some outcomes are unknown, but enough for five ways around the
                // world.
                request_timeout,
            };
            async move {
                let Some(env) = env else { return std::future::pending().await };
                Ok(meridian_router::run(env, config, |_| {}, std::future::pending()).await?)
            }
        });
    }

    /// Runs `program` on a host of its own.
    pub(crate) fn client<F>(&mut self, name: &str, program: impl FnOnce(Env) -> F)
    where
        F: Future<Output = turmoil::Result> + 'static,
    {
        let env = self.host(name).env();
        self.sim.client(name, program(env));
    }

    /// Makes one step. Returns true when all clients are done.
    pub(crate) fn step(&mut self) -> turmoil::Result<bool> {
        time::set(self.sim.elapsed());
        let is_over = self.sim.step()?;
        let synced = |(host, syncs): &(&String, &u64)| self.hosts[*host].disk().syncs() > **syncs;
        let due = self.doomed.iter().filter(synced).map(|(host, _)| host.clone());
        let died = self.hosts.iter().filter(|(_, parts)| parts.disk().has_died()).map(|(host, _)| host.clone());
        for host in due.chain(died).collect::<Vec<_>>() {
            // The process may have noticed the failure of its disk first.
            self.ended.lock().nodes.retain(|node| node.to_string() != host);
            self.crash(&host);
        }
        Ok(is_over)
    }

    /// Cuts the power of a node in the middle of its next sync, unless it is started before.
    pub(crate) fn crash_in_sync(&mut self, node: NodeId) {
        if !self.down.contains(&node.to_string()) {
            self.ended.lock().expected.insert(node);
            self.fault(node, |faults| faults.crash_next_sync = true);
        }
    }

    /// Cuts the power of a host within a millisecond of the end of its next sync.
    pub(crate) fn crash_after_sync(&mut self, host: &str) {
        self.doomed.insert(host.to_owned(), self.hosts[host].disk().syncs());
    }

    /// Makes the disk of a host lie about every sync from here on, if it does not already.
    pub(crate) fn lie(&mut self, host: &str) {
        if !self.lying.contains_key(host) {
            self.lying.insert(host.to_owned(), self.hosts[host].image());
        }
    }

    /// Removes from the disk of a host that is down everything that the disk lied about.
    pub(crate) fn fall_back(&mut self, host: &str) {
        self.lying.remove(host).into_iter().for_each(|image| self.hosts[host].revert(image));
    }

    /// Allows this node to end by itself from here on, for whatever reason.
    pub(crate) fn let_end(&self, node: NodeId) {
        self.ended.lock().expected.insert(node);
    }

    /// Allows every node to end by itself from here on.
    pub(crate) fn let_nodes_end(&self) {
        self.ended.lock().anyone = true;
    }

    /// Returns the nodes that have just ended by themselves, and marks them as down.
    pub(crate) fn bury(&mut self) -> Vec<NodeId> {
        let ended = std::mem::take(&mut self.ended.lock().nodes);
        for node in &ended {
            self.ended.lock().expected.remove(node);
            self.crash(&node.to_string());
            self.halted.insert(node.to_string());
        }
        ended
    }

    /// True if the node was removed from the cluster, and has ended.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.ended.lock().removed.contains(&node)
    }

    pub(crate) fn starts(&self) -> Starts {
        self.starts.clone()
    }

    pub(crate) fn is_down(&self, host: &str) -> bool {
        self.down.contains(host)
    }

    /// True if a host that is down ended by itself.
    pub(crate) fn has_halted(&self, host: &str) -> bool {
        self.halted.contains(host)
    }

    /// Returns the simulated parts of a host, to inject faults.
    pub(crate) fn parts(&self, host: &str) -> &SimHost {
        &self.hosts[host]
    }

    /// Cuts the power of a host: unsynced bytes are lost, kept or torn.
    pub(crate) fn crash(&mut self, host: &str) {
        if self.end(host, SimHost::crash) {
            tracing::info!(host, "crashed");
        }
    }

    /// Ends the process of a host, as `kill -9` does: what it wrote stays, and the host refuses connections.
    pub(crate) fn kill(&mut self, host: &str) {
        if self.end(host, SimHost::kill) {
            self.killed.0.lock().insert(host.to_owned());
            // turmoil answers for a host only while a program runs there.
            self.sim.bounce(host);
            tracing::info!(host, "killed");
        }
    }

    /// Ends a host in this way, unless it is down. Returns true if it ran.
    fn end(&mut self, host: &str, way: fn(&SimHost)) -> bool {
        self.doomed.remove(host);
        let ran = self.down.insert(host.to_owned());
        if ran {
            self.sim.crash(host);
            way(&self.hosts[host]);
            self.disarm(host);
        }
        ran
    }

    /// Cancels a crash that was planned for the next sync.
    fn disarm(&self, host: &str) {
        let disk = self.hosts[host].disk();
        disk.change_faults(|faults| faults.crash_next_sync = false);
        if !disk.faults().fail_next_sync {
            self.ended.lock().expected.retain(|node| node.to_string() != host);
        }
    }

    /// Cuts the power of a host until [`World::switch_on`].
    pub(crate) fn switch_off(&mut self, host: &str) {
        self.crash(host);
        self.off.insert(host.to_owned());
    }

    pub(crate) fn switch_on(&mut self, host: &str) {
        self.off.remove(host);
        self.restart(host);
    }

    /// Starts a host that is down, with what its disk has, unless it is switched off.
    pub(crate) fn restart(&mut self, host: &str) {
        if self.off.contains(host) {
            return;
        }
        self.doomed.remove(host);
        if self.hosts[host].disk().faults().crash_next_sync {
            self.disarm(host);
        }
        self.halted.remove(host);
        self.killed.0.lock().remove(host);
        if self.down.remove(host) {
            if let Some(Ok(id)) = host.strip_prefix('n').map(str::parse) {
                self.releases.again(NodeId(id));
            }
            *self.starts.0.lock().entry(host.to_owned()).or_default() += 1;
            self.sim.bounce(host);
            tracing::info!(host, "started again");
        }
    }

    /// Installs another release on a node, and restarts it if it runs.
    pub(crate) fn install(&mut self, node: NodeId, version: ClusterVersion) {
        self.releases.install(node, version);
        self.bounce(node);
    }

    /// Installs the newest release on all nodes, and restarts those that run an older one.
    pub(crate) fn install_everywhere(&mut self) {
        self.releases.finish().into_iter().for_each(|node| self.bounce(node));
    }

    fn bounce(&mut self, node: NodeId) {
        let host = node.to_string();
        if !self.is_down(&host) {
            self.crash(&host);
            self.restart(&host);
        }
    }

    /// Holds all messages to and from a host until it is released, without loss, as if the host stood still.
    pub(crate) fn hold(&self, host: &str) {
        self.others(host).for_each(|other| self.sim.hold(host, &*other));
        tracing::info!(host, "held");
    }

    pub(crate) fn release(&self, host: &str) {
        self.others(host).for_each(|other| self.sim.release(host, &*other));
        tracing::info!(host, "released");
    }

    /// Repairs all links.
    pub(crate) fn heal(&self) {
        self.links().iter().for_each(|(a, b)| self.sim.release(a.as_str(), b.as_str()));
        if self.hosts.contains_key(PEOPLE) {
            self.shape.routers().for_each(|router| self.sim.release(router, PEOPLE));
        }
        tracing::info!("healed");
    }

    /// Returns the nodes and routers that a node or router talks to.
    fn others(&self, host: &str) -> impl Iterator<Item = String> + use<> {
        let host = host.to_owned();
        self.shape.servers().filter(move |other| *other != host)
    }

    /// Returns all pairs of nodes and routers.
    fn links(&self) -> Vec<(String, String)> {
        let servers: Vec<_> = self.shape.servers().collect();
        let pairs = servers.iter().enumerate().flat_map(|(at, a)| servers[at + 1..].iter().map(move |b| (a, b)));
        pairs.map(|(a, b)| (a.clone(), b.clone())).collect()
    }

    /// Returns the region of a host. Routers are in the first regions.
    fn region(&self, host: &str) -> u32 {
        self.shape.region(host[1..].parse().expect("a letter and a number"))
    }

    /// Puts a host into a city.
    pub(crate) fn stand(&mut self, host: &str, city: City) {
        self.stands.insert(host.to_owned(), city);
        for other in self.others(host) {
            // A link between two cities has a shortest time, too, which must go if both are in one city.
            self.sim.set_link_latency(host, &*other, WAY_MIN);
            self.set_way(host, &other, Duration::ZERO);
        }
    }

    /// Sets the time of messages between two hosts: a fixed time between cities, and a longest time elsewhere. On a
    /// slow link, `more` is added between cities, and is the longest time elsewhere.
    fn set_way(&self, a: &str, b: &str, more: Duration) {
        let way = self.stands.get(a).zip(self.stands.get(b)).and_then(|(a, b)| a.way_to(*b));
        match way {
            Some(way) => self.sim.set_link_latency(a, b, way + more),
            None => {
                let most = if more.is_zero() { self.shape.apart(self.region(a), self.region(b)) } else { more };
                self.sim.set_link_max_message_latency(a, b, most);
            }
        }
    }

    fn fault(&self, node: NodeId, change: impl FnOnce(&mut Faults)) {
        self.hosts[&node.to_string()].disk().change_faults(change);
    }

    /// Begins a fault.
    pub(crate) fn strike(&mut self, trouble: &Trouble) {
        tracing::info!(?trouble, "begins");
        match trouble {
            Trouble::Cut { .. } | Trouble::Flap { .. } => self.cut(trouble),
            Trouble::CutLeader { .. } => unreachable!("it is resolved before it strikes"),
            Trouble::Flaky { from, to } => self.sim.set_link_fail_rate(from.as_str(), to.as_str(), LOSS),
            Trouble::Slow { from, to, latency } => self.set_way(from, to, *latency),
            Trouble::Full { node, bytes } => {
                let capacity = self.hosts[&node.to_string()].disk().used_bytes() + bytes;
                self.fault(*node, |faults| faults.capacity_bytes = Some(capacity));
            }
            Trouble::SlowDisk { node, wait } => self.hosts[&node.to_string()].slow_disk(wait.as_millis() as u64),
            Trouble::FailSync { node } => {
                self.ended.lock().expected.insert(*node);
                self.fault(*node, |faults| faults.fail_next_sync = true);
            }
            Trouble::Clock { host, ahead } => self.hosts[host].clock().set_offset_nanos(*ahead),
            Trouble::Drift { host, a_second } => self.hosts[host].clock().drift(*a_second),
            Trouble::RouterDown { router } => self.crash(router),
            Trouble::NodesDown { nodes, .. } => nodes.iter().for_each(|node| self.crash(&node.to_string())),
            Trouble::Rot { node, block, bit } => {
                self.rot(*node, (*block, *bit), |path| path.extension().is_some_and(|end| end == "block"));
            }
            Trouble::RotManifest { node, shard, bit } => {
                self.rot(*node, (*shard, *bit), |path| path.file_name().is_some_and(|name| name == "MANIFEST"));
            }
            Trouble::Misdirect { node } => self.fault(*node, |faults| faults.misdirect_next_in = Some("blocks")),
        }
    }

    /// Cuts the links of a fault that does that. This ends whatever else was done to these links, and the other way
    /// round.
    pub(crate) fn cut(&self, trouble: &Trouble) {
        match trouble {
            Trouble::Cut { from, to, one_way } => pairs(from, to).for_each(|(a, b)| match one_way {
                true => self.sim.partition_oneway(a, b),
                false => self.sim.partition(a, b),
            }),
            Trouble::Flap { from, to } => self.sim.partition(from.as_str(), to.as_str()),
            _ => {}
        }
    }

    /// Flips a bit in one of a node's files of a kind.
    fn rot(&self, node: NodeId, (which, bit): (u64, u64), is_kind: fn(&Path) -> bool) {
        let disk = self.hosts[&node.to_string()].disk();
        let files: Vec<_> = disk.files().into_iter().filter(|(path, bytes)| is_kind(path) && *bytes > 0).collect();
        let Some((path, bytes)) = files.get((which % files.len().max(1) as u64) as usize) else { return };
        let bit = bit % (8 * bytes);
        disk.flip_bit(path, bit).expect("the file has so many bits");
        tracing::info!(%node, path = %path.display(), bit, "rots");
    }

    /// Ends a fault.
    pub(crate) fn lift(&mut self, trouble: &Trouble) {
        tracing::info!(?trouble, "ends");
        match trouble {
            Trouble::Cut { from, to, .. } => pairs(from, to).for_each(|(a, b)| self.sim.repair(a, b)),
            Trouble::Flap { from, to } => self.sim.repair(from.as_str(), to.as_str()),
            Trouble::CutLeader { .. } => {}
            Trouble::Flaky { from, to } => self.sim.set_link_fail_rate(from.as_str(), to.as_str(), 0.0),
            Trouble::Slow { from, to, .. } => self.set_way(from, to, Duration::ZERO),
            Trouble::Full { node, .. } => self.fault(*node, |faults| faults.capacity_bytes = None),
            // If the node had nothing to sync in the meantime, it runs on. Otherwise it ends, if it has not yet.
            Trouble::FailSync { node } => self.fault(*node, |faults| {
                if std::mem::take(&mut faults.fail_next_sync) {
                    self.ended.lock().expected.remove(node);
                }
            }),
            Trouble::Clock { host, .. } | Trouble::Drift { host, .. } => self.hosts[host].clock().set_offset_nanos(0),
            Trouble::SlowDisk { node, .. } => self.hosts[&node.to_string()].slow_disk(0),
            Trouble::RouterDown { router } => self.restart(router),
            Trouble::NodesDown { nodes, .. } => nodes.iter().for_each(|node| self.restart(&node.to_string())),
            Trouble::Misdirect { node } => self.fault(*node, |faults| faults.misdirect_next_in = None),
            // Damaged files stay damaged, until the replica is replaced.
            Trouble::Rot { .. } | Trouble::RotManifest { .. } => {}
        }
    }
}

fn pairs<'a>(from: &'a [String], to: &'a [String]) -> impl Iterator<Item = (&'a str, &'a str)> {
    from.iter().flat_map(move |a| to.iter().map(move |b| (a.as_str(), b.as_str())))
}
