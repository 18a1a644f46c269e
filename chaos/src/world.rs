//! The hosts of a simulation: nodes and routers run as they ship, on simulated parts.

mod links;
mod troubles;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_env::sim::{Faults, Image, SimHost, seed_ambient};
use meridian_env::{Env, Rng};
use meridian_node::RunError;
use meridian_types::{ClusterVersion, Code, NodeId};
use parking_lot::Mutex;

use crate::cities::City;
use crate::hosts::{begin, config, scan_memory_bytes};
use crate::processes::{EndedNodes, Killed, Starts, Terminated};
use crate::releases::Releases;
use crate::shape::{Mixed, NEAR, Shape};
use crate::{time, upgrade};

/// Host of the client that plays a story.
pub(crate) const PEOPLE: &str = "people";
/// Shortest time of a message.
const WAY_MIN: Duration = Duration::from_millis(1);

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
    terminated: Terminated,
    /// Hosts that crash once their disk has made more syncs than this.
    doomed: BTreeMap<String, u64>,
    /// Durable content of the disks that lie about syncs.
    lying: BTreeMap<String, Image>,
    starts: Starts,
    /// Hosts that run a node of another cluster in place of their own.
    lent: Arc<Mutex<BTreeSet<NodeId>>>,
    ended: Arc<Mutex<EndedNodes>>,
    pub(crate) releases: Releases,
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
        let (hosts, stands, down, halted, off, killed, terminated, doomed, lying, starts) = <_>::default();
        let (ended, releases) = (Arc::default(), Releases::new(seed, &shape, &rng));
        let mut world = Self {
            sim,
            shape,
            hosts,
            stands,
            down,
            halted,
            off,
            killed,
            terminated,
            doomed,
            lying,
            starts,
            lent: Arc::default(),
            ended,
            releases,
            rng,
        };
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
        let (releases, killed, terminated) = (self.releases.clone(), self.killed.clone(), self.terminated.clone());
        let lent = Arc::clone(&self.lent);
        let scan_memory_bytes = scan_memory_bytes(&self.rng.child(&format!("scan memory of {node}")));
        self.sim.host(node.to_string(), move || {
            let lives = !killed.has(&node.to_string());
            let (releases, ended) = (releases.clone(), Arc::clone(&ended));
            let stop = terminated.listen(node);
            let started = lives.then(|| {
                let newest = releases.start(node);
                let mut config = config(node, newest, &shape);
                config.storage.scan_memory_bytes = scan_memory_bytes;
                if lent.lock().contains(&node) {
                    config.data = "/other".into();
                    config.join.clear();
                }
                (newest, host.env(), config)
            });
            async move {
                let Some((newest, env, config)) = started else { return std::future::pending().await };
                let run = meridian_node::run(env, config, |_| {}, stop).await;
                if run.is_ok() {
                    ended.lock().stopped.push(node);
                    return std::future::pending().await;
                }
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
                ..meridian_router::Config::default()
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
        let stopped = std::mem::take(&mut self.ended.lock().stopped);
        for node in stopped {
            self.kill(&node.to_string());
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

    /// Returns the nodes that have just ended by themselves, and marks them as down. Their power stays on, so the page
    /// cache keeps what a failed sync has lost.
    pub(crate) fn bury(&mut self) -> Vec<NodeId> {
        let ended = std::mem::take(&mut self.ended.lock().nodes);
        for node in &ended {
            self.ended.lock().expected.remove(node);
            self.end(&node.to_string(), SimHost::kill);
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

    /// Asks a node to stop in order, as SIGTERM does. Once it has, it is down like a killed one.
    pub(crate) fn terminate(&self, node: NodeId) {
        self.terminated.send(node);
        tracing::info!(%node, "asked to stop");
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

    /// Kills the node on a host. Starts one with another directory and without `--join` there, or the host's own again.
    pub(crate) fn lend_address(&mut self, node: NodeId, is_lent: bool) {
        self.kill(&node.to_string());
        match is_lent {
            true => self.lent.lock().insert(node),
            false => self.lent.lock().remove(&node),
        };
        self.restart(&node.to_string());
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

    fn fault(&self, node: NodeId, change: impl FnOnce(&mut Faults)) {
        self.hosts[&node.to_string()].disk().change_faults(change);
    }
}
