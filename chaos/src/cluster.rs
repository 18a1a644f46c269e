//! The one simulator. It owns the hosts, on which nodes and routers run as they ship, their links and their faults, and
//! checks the invariants while it runs. It knows no scenario: those bring a workload and a model of the answers.

mod actions; // lets simulated clients act on machines
pub(crate) mod cities; // how far regions are apart
mod faults; // faults of hosts and links
mod host; // one machine and its process
mod links; // latencies
mod power; // ends and starts processes
mod releases; // the release of each node
pub(crate) mod settings; // settings of simulated nodes and routers

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures::TryFutureExt;
use futures::future::try_join_all;
use meridian_env::sim::{SimHost, SimTls, seed_ambient};
use meridian_env::{Env, Rng};
use meridian_trial::TrialError;
use meridian_types::Timestamp;

pub(crate) use self::actions::ClusterHandle;
pub(crate) use self::faults::{HostFault, StoredFile};
use self::host::{Host, ServerProcess};
pub(crate) use self::host::{HostState, Program};
use self::links::{LATENCY_MIN, Links};
pub(crate) use self::power::HaltPolicy;
pub(crate) use self::releases::ReleaseDraw;
use crate::checks::{Checked, InvariantObserver, ObservedNode};
use crate::time;

/// Settings of a simulation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SimSettings {
    /// Length of a step. Most steps are idle, so longer ones make a seed cheaper.
    pub(crate) tick: Duration,
    /// Longest time of a message, unless its link has another.
    pub(crate) latency_max: Duration,
    /// Simulated time after which the run fails.
    pub(crate) time_limit: Duration,
    /// True if all servers have certificates.
    pub(crate) has_tls: bool,
    pub(crate) on_halt: HaltPolicy,
}

/// A simulation, and all that survives the crashes of its hosts. It may hold the nodes of several clusters.
pub(crate) struct SimCluster {
    sim: turmoil::Sim<'static>,
    rng: Rng,
    settings: SimSettings,
    /// Nodes and routers. Clients have no faults of their own, so they are not listed.
    hosts: BTreeMap<String, Host>,
    links: Links,
    /// Set while each restart of a node draws its release.
    release_draw: Option<ReleaseDraw>,
    /// Nodes that have ended by themselves since [`Self::take_halted`].
    halted: Vec<String>,
    handle: ClusterHandle,
    observer: InvariantObserver,
}

impl SimCluster {
    /// Begins a simulation without hosts. A process runs one at a time, because its clock is that of the process.
    pub(crate) fn new(seed: u64, settings: SimSettings) -> Self {
        time::set(Duration::ZERO);
        seed_ambient(seed);
        let rng = Rng::from_seed(seed);
        let sim = turmoil::Builder::new()
            .simulation_duration(settings.time_limit)
            .tick_duration(settings.tick)
            .min_message_latency(LATENCY_MIN)
            .max_message_latency(settings.latency_max)
            .tcp_capacity(65_536)
            // turmoil never frees the port of a connection that was refused, and dozens of lost nodes refuse many.
            .ephemeral_ports(10_000..=u16::MAX)
            .rng_seed(rng.child("network").u64())
            .build();
        let (hosts, links, release_draw, halted, handle, observer) = <_>::default();
        Self { sim, rng, settings, hosts, links, release_draw, halted, handle, observer }
    }

    /// Starts a node with an empty disk.
    pub(crate) fn add_node(&mut self, name: &str, config: meridian_node::Config) {
        self.add_server(name, Program::Node(Box::new(config)), Timestamp::END);
    }

    pub(crate) fn add_router(&mut self, name: &str, config: meridian_router::Config) {
        self.add_server(name, Program::Router(Box::new(config)), Timestamp::END);
    }

    /// Starts a node or a router. With TLS, its certificate expires at the given time.
    pub(crate) fn add_server(&mut self, name: &str, program: Program, expiry: Timestamp) {
        self.add_host(SimHost::new(name, &self.rng), program, expiry);
    }

    /// Starts a node on a new machine, with a copy of the synced files of another one.
    pub(crate) fn add_clone(&mut self, name: &str, original: &str) {
        let parts = SimHost::new(name, &self.rng);
        parts.revert(self.parts(original).image());
        let mut config = self.node_config(original).clone();
        config.advertise = settings::addresses(name);
        self.add_host(parts, Program::Node(Box::new(config)), Timestamp::END);
    }

    /// Starts named servers that share an address and its links, but no disk or clock. Their processes must always end
    /// and start together.
    pub(crate) fn add_machine(&mut self, machine: &str, servers: impl Iterator<Item = (String, Program)>) {
        let mut starts = Vec::new();
        for (name, program) in servers {
            let parts = SimHost::new(machine, &self.rng.child(&name));
            starts.push((self.list_host(&name, parts.clone(), program, Timestamp::END), parts));
        }
        self.sim.host(machine, move || {
            try_join_all(starts.iter().map(|(process, parts)| process.start(parts))).map_ok(drop)
        });
    }

    fn add_host(&mut self, parts: SimHost, program: Program, expiry: Timestamp) {
        let name = parts.name().to_owned();
        let process = self.list_host(&name, parts.clone(), program, expiry);
        self.sim.host(name, move || process.start(&parts));
    }

    fn list_host(&mut self, name: &str, parts: SimHost, program: Program, expiry: Timestamp) -> Rc<ServerProcess> {
        let host = Host::new(self.hosts.len() as u32 + 1, parts, program, self.settings.has_tls.then_some(expiry));
        let process = Rc::clone(&host.process);
        assert!(self.hosts.insert(name.to_owned(), host).is_none(), "there are two hosts called {name}");
        process
    }

    /// Runs `program` on a host of its own.
    pub(crate) fn add_client<F>(&mut self, name: &str, program: impl FnOnce(Env) -> F)
    where
        F: Future<Output = turmoil::Result> + 'static,
    {
        self.sim.client(name, program(SimHost::new(name, &self.rng).env()));
    }

    /// Runs `scenario` on a host of its own, and the simulation until it has ended.
    pub(crate) fn play<T: 'static>(
        &mut self,
        name: &str,
        scenario: impl AsyncFnOnce(SimHost, ClusterHandle) -> T + 'static,
    ) -> Checked<T> {
        let outcome = Rc::new(Cell::new(None));
        let (host, handle, result) = (SimHost::new(name, &self.rng), self.handle(), Rc::clone(&outcome));
        self.sim.client(name, async move {
            result.set(Some(Box::pin(scenario(host, handle)).await));
            Ok(())
        });
        loop {
            self.step()?;
            if let Some(outcome) = outcome.take() {
                return Ok(outcome);
            }
        }
    }

    /// Makes one step, checks the invariants, and does what clients have asked for. Returns true when all are done.
    pub(crate) fn step(&mut self) -> Checked<bool> {
        time::set(self.sim.elapsed());
        let is_over = self.sim.step().map_err(|error| step_failure(error.to_string()))?;
        self.supervise()?;
        self.observe()?;
        self.handle().execute(self);
        Ok(is_over)
    }

    fn observe(&mut self) -> Checked {
        let now = self.sim.elapsed();
        if !self.observer.begin_look(now) {
            return Ok(());
        }
        for (name, host) in self.hosts.iter().filter(|(_, host)| host.is_observed) {
            if let Some(probe) = &*host.process.probe.lock() {
                self.observer
                    .see(now, &ObservedNode { host: name, number: host.number, start: host.restarts, probe })?;
            }
        }
        Ok(())
    }

    /// Leaves a node out of the invariants, in a story that breaks Raft's assumptions on purpose.
    pub(crate) fn stop_observing(&mut self, name: &str) {
        self.host_mut(name).is_observed = false;
    }

    /// Returns the number of reports of nodes whose invariants were checked.
    pub(crate) fn checked_reports(&self) -> u64 {
        self.observer.reports()
    }

    pub(crate) fn handle(&self) -> ClusterHandle {
        self.handle.clone()
    }

    /// Returns the simulated time since the start.
    pub(crate) fn elapsed(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Returns the names of all nodes and routers.
    pub(crate) fn servers(&self) -> Vec<String> {
        self.hosts.keys().cloned().collect()
    }

    /// Returns the simulated disk and clock of a server.
    pub(crate) fn parts(&self, name: &str) -> &SimHost {
        &self.hosts[name].parts
    }

    /// Returns the certificate of a server in a simulation with TLS.
    pub(crate) fn certificate(&self, name: &str) -> &SimTls {
        self.hosts[name].process.certificate.as_ref().expect("the simulation has TLS")
    }

    /// Returns the settings for the next start of a node.
    pub(crate) fn node_config(&self, name: &str) -> std::cell::RefMut<'_, meridian_node::Config> {
        self.hosts[name].process.node_config().expect("the host has a node")
    }

    fn host_mut(&mut self, name: &str) -> &mut Host {
        self.hosts.get_mut(name).expect("a host that was added")
    }
}

fn step_failure(text: String) -> TrialError {
    // turmoil has only this text for a simulation that has not ended in its time.
    if text.starts_with("Ran for duration") { TrialError::Liveness(text) } else { TrialError::Crash(text) }
}
