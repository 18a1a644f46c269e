//! The hosts of a simulation with several clusters. Hosts are added while it runs. Knows no scenario.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::sim::{SimHost, SimTls};
use meridian_env::{Env, Plaintext, Rng, TlsPurpose};
use meridian_node::RunError;
use meridian_types::{CertificateRole, Code, Timestamp};
use tokio::sync::oneshot;

use crate::time;

/// Longest time of a message on a link that is not slow.
pub(crate) const LATENCY_MAX: Duration = Duration::from_millis(10);
/// Length of a step. Most steps are idle, so longer ones make a seed cheaper.
const TICK: Duration = Duration::from_millis(3);

/// The simulation and its hosts.
pub(crate) struct Machines {
    pub(crate) sim: turmoil::Sim<'static>,
    rng: Rng,
    has_tls: bool,
    hosts: BTreeMap<String, Machine>,
    nodes: BTreeMap<String, Rc<RefCell<NodeProcess>>>,
}

struct Machine {
    parts: SimHost,
    is_on: bool,
    /// Count of syncs after which the power fails in the next one.
    last_sync: Option<u64>,
    process: Rc<ServerProcess>,
    /// True if its process is not started again when it has ended by itself.
    stays_down: bool,
}

/// The process on a host, as its supervisor sees it.
#[derive(Default)]
struct ServerProcess {
    /// Role of its certificate, if it has one.
    role: Option<CertificateRole>,
    /// Dropping it asks the process to stop in order.
    running: Cell<Option<oneshot::Sender<()>>>,
    /// True if it may end with an error, because a sync fails.
    may_halt: Cell<bool>,
    has_ended: Cell<bool>,
}

impl ServerProcess {
    /// Returns the environment of a new start, and the signal to stop.
    fn start(&self, host: &SimHost) -> (Env, impl Future<Output = ()> + use<>) {
        let (running, stop) = oneshot::channel();
        self.running.set(Some(running));
        let mut env = host.env();
        if self.role.is_some() {
            let tls = SimTls::new(Arc::clone(&env.clock), self.role, Timestamp::END);
            env = env.with_tls(Arc::new(tls), TlsPurpose::Server(Plaintext::default()));
        }
        (env, async move { stop.await.unwrap_or_default() })
    }
}

/// Settings for the next start of a node, and the way in which it is to end.
pub(crate) struct NodeProcess {
    pub(crate) config: meridian_node::Config,
    /// A node that ends in any other way fails the run.
    pub(crate) expected_refusal: Option<Code>,
    pub(crate) is_refused: bool,
}

impl Machines {
    pub(crate) fn new(rng: &Rng, has_tls: bool) -> Self {
        let sim = turmoil::Builder::new()
            .simulation_duration(Duration::from_mins(15))
            .tick_duration(TICK)
            .min_message_latency(Duration::from_millis(1))
            .max_message_latency(LATENCY_MAX)
            .tcp_capacity(65_536)
            .rng_seed(rng.child("network").u64())
            .build();
        Self { sim, rng: rng.clone(), has_tls, hosts: BTreeMap::new(), nodes: BTreeMap::new() }
    }

    pub(crate) fn add_node(&mut self, name: &str, config: meridian_node::Config) {
        let (host, process) = self.add(name, CertificateRole::Node);
        let node = Rc::new(RefCell::new(NodeProcess { config, expected_refusal: None, is_refused: false }));
        self.nodes.insert(name.into(), Rc::clone(&node));
        self.sim.host(name, move || run_node(host.clone(), Rc::clone(&process), Rc::clone(&node)));
    }

    pub(crate) fn add_router(&mut self, name: &str, config: meridian_router::Config) {
        let (host, process) = self.add(name, CertificateRole::Router);
        self.sim.host(name, move || run_router(host.clone(), Rc::clone(&process), config.clone()));
    }

    fn add(&mut self, name: &str, role: CertificateRole) -> (SimHost, Rc<ServerProcess>) {
        let parts = SimHost::new(name, &self.rng);
        let process = Rc::new(ServerProcess { role: self.has_tls.then_some(role), ..Default::default() });
        let machine = Machine {
            parts: parts.clone(),
            is_on: true,
            last_sync: None,
            process: Rc::clone(&process),
            stays_down: false,
        };
        self.hosts.insert(name.into(), machine);
        (parts, process)
    }

    /// Returns the simulated parts of a host.
    pub(super) fn parts(&self, name: &str) -> &SimHost {
        &self.hosts[name].parts
    }

    pub(crate) fn node(&self, name: &str) -> std::cell::RefMut<'_, NodeProcess> {
        self.nodes[name].borrow_mut()
    }

    /// Sets the time by which the wall clock of a host is ahead.
    pub(crate) fn set_clock(&self, name: &str, ahead_nanos: i64) {
        tracing::info!(name, ahead_nanos, "clock");
        self.hosts[name].parts.clock().set_offset_nanos(ahead_nanos);
    }

    /// Makes one step. Cuts the power of the hosts whose sync has come, and starts the processes that have ended.
    pub(crate) fn step(&mut self) -> turmoil::Result {
        time::set(self.sim.elapsed());
        self.sim.step()?;
        let (mut died, mut ended) = (Vec::new(), Vec::new());
        for (name, host) in &self.hosts {
            let disk = host.parts.disk();
            if disk.has_died() {
                died.push(name.clone());
            } else if host.process.has_ended.get() {
                ended.push((name.clone(), host.stays_down));
            } else if host.last_sync.is_some_and(|last| disk.syncs() >= last) {
                disk.change_faults(|faults| faults.crash_next_sync = true);
            }
        }
        died.iter().for_each(|name| self.power_off(name));
        for (name, stays_down) in ended {
            self.end(&name, SimHost::kill);
            if !stays_down {
                self.power_on(&name);
            }
        }
        Ok(())
    }

    /// Asks the process to stop in order, as SIGTERM does. It starts again after [`Self::power_on`].
    pub(super) fn stop(&mut self, name: &str) {
        tracing::info!(name, "asked to stop");
        let host = self.hosts.get_mut(name).expect("a host that was added");
        host.stays_down = true;
        host.process.running.take();
    }

    /// Lets the next sync of a node fail, or no longer. The node may then stop itself, and is started again.
    pub(super) fn fail_next_sync(&self, name: &str, fails: bool) {
        let host = &self.hosts[name];
        host.parts.disk().change_faults(|faults| {
            // If a sync has failed already, the node may still be about to end.
            if std::mem::replace(&mut faults.fail_next_sync, fails) || fails {
                host.process.may_halt.set(fails);
            }
        });
    }

    /// Cuts the power in the middle of a sync, after at least `syncs` further ones, unless `power_on` comes first.
    pub(crate) fn power_off_in_sync(&mut self, name: &str, syncs: u64) {
        let host = self.hosts.get_mut(name).expect("a host that was added");
        host.last_sync = Some(host.parts.disk().syncs() + syncs);
    }

    /// Cuts the power: unsynced bytes are lost, kept or torn.
    pub(crate) fn power_off(&mut self, name: &str) {
        self.end(name, SimHost::crash);
    }

    fn end(&mut self, name: &str, way: fn(&SimHost)) {
        if self.switch(name, false) {
            self.sim.crash(name);
            self.hosts[name].process.has_ended.set(false);
            way(&self.hosts[name].parts);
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
        host.stays_down = false;
        host.parts.disk().change_faults(|faults| faults.crash_next_sync = false);
        std::mem::replace(&mut host.is_on, is_on) != is_on
    }
}

async fn run_node(host: SimHost, process: Rc<ServerProcess>, node: Rc<RefCell<NodeProcess>>) -> turmoil::Result {
    let config = node.borrow().config.clone();
    let (env, stop) = process.start(&host);
    let ended = meridian_node::run(env, config, |_| {}, stop).await;
    let mut node = node.borrow_mut();
    match ended {
        _ if host.disk().has_died() => {}
        Err(RunError::Start(failure)) if Some(failure.code) == node.expected_refusal => node.is_refused = true,
        Err(_) if process.may_halt.replace(host.disk().faults().fail_next_sync) => process.has_ended.set(true),
        Ok(()) if process.running.take().is_none() => process.has_ended.set(true),
        other => return Err(format!("{} has ended with {other:?}", host.name()).into()),
    }
    Ok(())
}

async fn run_router(host: SimHost, process: Rc<ServerProcess>, config: meridian_router::Config) -> turmoil::Result {
    let (env, stop) = process.start(&host);
    meridian_router::run(env, config, |_| {}, stop).await?;
    process.has_ended.set(true);
    Ok(())
}
