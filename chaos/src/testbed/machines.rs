//! The hosts of a simulation with several clusters. Hosts are added while it runs. Knows no scenario.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use meridian_env::Rng;
use meridian_env::sim::SimHost;
use meridian_node::RunError;
use meridian_types::Code;

use crate::time;

/// Longest time of a message on a link that is not slow.
pub(crate) const LATENCY_MAX: Duration = Duration::from_millis(10);
/// Length of a step. Most steps are idle, so longer ones make a seed cheaper.
const TICK: Duration = Duration::from_millis(3);

/// The simulation and its hosts.
pub(crate) struct Machines {
    pub(crate) sim: turmoil::Sim<'static>,
    rng: Rng,
    hosts: BTreeMap<String, Machine>,
    nodes: BTreeMap<String, Rc<RefCell<NodeProcess>>>,
}

struct Machine {
    parts: SimHost,
    is_on: bool,
    /// Count of syncs after which the power fails in the next one.
    last_sync: Option<u64>,
}

/// Settings for the next start of a node, and the way in which it is to end.
pub(crate) struct NodeProcess {
    pub(crate) config: meridian_node::Config,
    /// A node that ends in any other way fails the run.
    pub(crate) expected_refusal: Option<Code>,
    pub(crate) is_refused: bool,
}

impl Machines {
    pub(crate) fn new(rng: &Rng) -> Self {
        let sim = turmoil::Builder::new()
            .simulation_duration(Duration::from_mins(15))
            .tick_duration(TICK)
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(LATENCY_MAX)
            .tcp_capacity(65_536)
            .rng_seed(rng.child("network").u64())
            .build();
        Self { sim, rng: rng.clone(), hosts: BTreeMap::new(), nodes: BTreeMap::new() }
    }

    pub(crate) fn add_node(&mut self, name: &str, config: meridian_node::Config) {
        let host = self.add(name);
        let process = Rc::new(RefCell::new(NodeProcess { config, expected_refusal: None, is_refused: false }));
        self.nodes.insert(name.into(), Rc::clone(&process));
        self.sim.host(name, move || run_node(host.clone(), Rc::clone(&process)));
    }

    pub(crate) fn add_router(&mut self, name: &str, config: meridian_router::Config) {
        let host = self.add(name);
        self.sim.host(name, move || {
            let running = meridian_router::run(host.env(), config.clone(), |_| {}, std::future::pending());
            async move { Ok(running.await?) }
        });
    }

    fn add(&mut self, name: &str) -> SimHost {
        let parts = SimHost::new(name, &self.rng);
        self.hosts.insert(name.into(), Machine { parts: parts.clone(), is_on: true, last_sync: None });
        parts
    }

    pub(crate) fn node(&self, name: &str) -> std::cell::RefMut<'_, NodeProcess> {
        self.nodes[name].borrow_mut()
    }

    /// Sets the time by which the wall clock of a host is ahead.
    pub(crate) fn set_clock(&self, name: &str, ahead_nanos: i64) {
        tracing::info!(name, ahead_nanos, "clock");
        self.hosts[name].parts.clock().set_offset_nanos(ahead_nanos);
    }

    /// Makes one step, and cuts the power of the hosts whose sync has come.
    pub(crate) fn step(&mut self) -> turmoil::Result {
        time::set(self.sim.elapsed());
        self.sim.step()?;
        let mut died = Vec::new();
        for (name, host) in &self.hosts {
            let disk = host.parts.disk();
            if disk.has_died() {
                died.push(name.clone());
            } else if host.last_sync.is_some_and(|last| disk.syncs() >= last) {
                disk.change_faults(|faults| faults.crash_next_sync = true);
            }
        }
        died.iter().for_each(|name| self.power_off(name));
        Ok(())
    }

    /// Cuts the power in the middle of a sync, after at least `syncs` further ones, unless `power_on` comes first.
    pub(crate) fn power_off_in_sync(&mut self, name: &str, syncs: u64) {
        let host = self.hosts.get_mut(name).expect("a host that was added");
        host.last_sync = Some(host.parts.disk().syncs() + syncs);
    }

    /// Cuts the power: unsynced bytes are lost, kept or torn.
    pub(crate) fn power_off(&mut self, name: &str) {
        if self.switch(name, false) {
            self.sim.crash(name);
            self.hosts[name].parts.crash();
        }
    }

    pub(crate) fn power_on(&mut self, name: &str) {
        if self.switch(name, true) {
            self.sim.bounce(name);
        }
    }

    /// Cancels a planned loss of power. Returns true if the host was in the other state.
    fn switch(&mut self, name: &str, is_on: bool) -> bool {
        tracing::info!(name, is_on, "power");
        let host = self.hosts.get_mut(name).expect("a host that was added");
        host.last_sync = None;
        host.parts.disk().change_faults(|faults| faults.crash_next_sync = false);
        std::mem::replace(&mut host.is_on, is_on) != is_on
    }
}

async fn run_node(host: SimHost, process: Rc<RefCell<NodeProcess>>) -> turmoil::Result {
    let config = process.borrow().config.clone();
    let ended = meridian_node::run(host.env(), config, |_| {}, std::future::pending()).await;
    let mut process = process.borrow_mut();
    match ended {
        _ if host.disk().has_died() => {}
        Err(RunError::Start(failure)) if Some(failure.code) == process.expected_refusal => process.is_refused = true,
        other => return Err(format!("{} has ended with {other:?}", host.name()).into()),
    }
    Ok(())
}
