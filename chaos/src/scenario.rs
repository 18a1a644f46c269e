//! The course of every run. Clients write, overwrite, delete and read, while processes, links, disks and clocks fail as
//! the seed draws it. Then all faults end, and the stored rows must be those that were promised.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::Rng;
use meridian_trial::{Fault, Faults, ReadCounts, TrialError, Victim, Violation};
use meridian_types::NodeId;

use crate::drills::DRILL_MAX;
use crate::record::Record;
use crate::report::Target;
use crate::rest::REST_MAX;
use crate::shape::{LostDisk, LostNode, Shape};
use crate::time;
use crate::trouble::{Layer, Trouble};
use crate::workload::{self, Clients, LEAVE_MAX, WithoutNode};
use crate::world::World;

/// Time before the first fault, in which the cluster forms and the first rows are written.
const CALM: Duration = Duration::from_secs(3);
/// Longest simulated time after the last write until everything is answered and checked.
const HEAL_MAX: Duration = Duration::from_secs(120);
/// Time for which a node that has ended by itself stays down.
const BURIED: Duration = Duration::from_millis(400);
/// Least number of acknowledged rows. With fewer, a run proves nothing.
const ACKED_MIN: usize = 100;
/// Longest extra time in which clients may reach that number, while no new faults begin. Some seeds hit their only
/// router all the time before.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);

/// Event that ends a fault of a node: it is started again, or its messages are released.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FaultEnd {
    Start,
    Release,
}

/// A run under way.
struct Run {
    world: World,
    clients: Clients,
    /// Faults of processes; `None` if this world has none.
    faults: Option<Faults>,
    rng: Rng,
    /// Draws whether a node that goes down loses only its process; `None` if each one loses its power.
    kills: Option<Rng>,
    next: (Duration, Option<Fault>),
    /// Events that are due for nodes that were hit, by time.
    due: BTreeMap<(Duration, NodeId), FaultEnd>,
    layers: Vec<Active>,
    /// True once a row was acknowledged, so all nodes have joined. Faults may delay that, and until then no node may be
    /// lost.
    has_formed: bool,
    is_healed: bool,
    record: Record,
}

/// One layer of faults.
struct Active {
    layer: Layer,
    /// Start of the next fault, the fault, and its length.
    next: (Duration, Trouble, Duration),
    /// End of the current fault, and the fault.
    on: Option<(Duration, Trouble)>,
}

impl Active {
    fn new(mut layer: Layer, from: Duration) -> Self {
        let next = following(&mut layer, from);
        Self { layer, next, on: None }
    }
}

fn following(layer: &mut Layer, from: Duration) -> (Duration, Trouble, Duration) {
    let (wait, trouble, lasts) = layer.next().expect("the list has no end");
    (from + wait, trouble, lasts)
}

/// Result of a run.
pub(crate) struct RunResult {
    /// Summary in words, or the promise that was broken.
    pub(crate) outcome: Result<String, TrialError>,
    pub(crate) record: Record,
}

/// Returns the world that a seed draws.
pub(crate) fn shape(seed: u64) -> Shape {
    Shape::draw(&Rng::from_seed(seed).child("shape"))
}

/// Runs the scenario of a seed with `seconds` of writes. `again` is the command that repeats it.
pub(crate) fn run(seed: u64, seconds: u64, again: &str) -> RunResult {
    let rng = Rng::from_seed(seed).child("trial");
    let shape = shape(seed);
    // The planner begins only after ten seconds under one leader, so worlds whose nodes come and go need more time.
    let (times, rest) = if shape.members.is_some() { (2, LEAVE_MAX + REST_MAX) } else { (1, Duration::ZERO) };
    let writes_end = Duration::from_secs(seconds * times);
    let drill = shape.drill.map_or(Duration::ZERO, |_| DRILL_MAX);
    let limit = writes_end + (CATCH_UP_MAX + HEAL_MAX + rest + drill) * shape.slower();
    let mut world = World::new(seed, shape, limit);
    let clients = workload::start(&mut world, &rng);
    let nodes = world.shape.nodes as usize;
    let faults = world.shape.processes.then(|| Faults::new(rng.child("faults"), nodes, true));
    let layers = world.shape.layers.iter().map(|kind| Active::new(Layer::new(*kind, &world.shape, &rng), CALM));
    let (layers, record) = (layers.collect(), Record::new(seed, writes_end, world.shape.to_string(), again));
    let next = (CALM, None);
    let kills = rng.child("kills");
    let kills = kills.chance(0.5).then_some(kills);
    let rng = rng.child("crashes");
    let due = BTreeMap::new();
    let (has_formed, is_healed) = (false, false);
    let mut run = Run { world, clients, faults, rng, kills, next, due, layers, has_formed, is_healed, record };
    let outcome = run.live(writes_end);
    let Run { world, clients, mut record, .. } = run;
    clients.caused.lock().iter().for_each(|(name, times)| record.count(name, *times));
    record.end(world.sim.elapsed(), time::cpu(), &clients, outcome.as_ref().err());
    RunResult { outcome: outcome.map(|checked| record.summary(&clients.load.summary(), checked.values)), record }
}

impl Run {
    fn live(&mut self, writes_end: Duration) -> Result<ReadCounts, TrialError> {
        loop {
            let is_over = self.world.step().map_err(|error| failed(&*error))?;
            let now = self.world.sim.elapsed();
            for node in self.world.bury() {
                if self.world.is_removed(node) {
                    self.clients.removed.lock().insert(node);
                    continue;
                }
                if self.is_healed && self.world.shape.lost == Some(LostNode { node, disk: LostDisk::Wiped }) {
                    *self.clients.without.lock() = WithoutNode::Refused;
                    continue;
                }
                self.due.insert((now + BURIED, node), FaultEnd::Start);
                self.record.hit("halt", vec![Target::Node(node.to_string())], now..now + BURIED, "a sync failed");
            }
            self.clients.world.execute(&mut self.world);
            if let Some(broken) = self.clients.broken.lock().take() {
                return Err(Violation::Other(broken.to_string()).into());
            }
            if is_over {
                return self.verdict();
            }
            let is_writing = now < writes_end;
            if is_writing {
                self.hit(now);
            } else if self.clients.load.is_running()
                && (self.clients.load.acked() >= ACKED_MIN
                    || now >= writes_end + CATCH_UP_MAX * self.world.shape.slower())
            {
                self.clients.load.stop();
            }
            // The last fault may end after the writes.
            self.recover(now);
            self.trouble(now, is_writing);
            self.has_formed = self.has_formed || self.clients.load.acked() > 0;
            if let Some(LostNode { node, disk: LostDisk::Reverted(before) }) = self.world.shape.lost
                && self.has_formed
                && now >= CALM.max(writes_end.saturating_sub(before))
            {
                self.world.lie(&node.to_string());
            }
            if !is_writing && !self.is_healed && self.due.is_empty() && self.layers.iter().all(|l| l.on.is_none()) {
                self.world.heal();
                self.world.install_everywhere();
                self.is_healed = true;
                *self.clients.is_healed.lock() = true;
            }
            if self.is_healed && self.has_formed {
                self.lose(now);
            }
            self.find();
        }
    }

    /// Begins the next fault of processes, once its time has come. The one after it begins only when this one has
    /// ended.
    fn hit(&mut self, now: Duration) {
        let Some(faults) = self.faults.as_mut().filter(|_| now >= self.next.0) else { return };
        let (wait, next) = faults.next().expect("the list has no end");
        let end = match self.next.1.replace(next) {
            None => now,
            Some(Fault::Kill(victim, down)) => self.crash("crash", victim, now, now + down),
            Some(Fault::Away(node, down)) => self.crash("away", Victim::Node(node), now, now + down),
            Some(Fault::Pause(victim, stop)) => self.hold(victim, now, now + stop),
        };
        self.next.0 = end + wait;
    }

    fn crash(&mut self, kind: &'static str, victim: Victim, now: Duration, until: Duration) -> Duration {
        for node in self.victims(victim) {
            let in_sync = self.rng.chance(0.7);
            match self.kills.as_ref().is_some_and(|kills| kills.chance(0.5)) {
                true => self.world.kill(&node.to_string()),
                false if in_sync => self.world.crash_in_sync(node),
                false => self.world.crash(&node.to_string()),
            }
            self.due.insert((until, node), FaultEnd::Start);
            self.record.hit(kind, vec![Target::Node(node.to_string())], now..until, word(victim));
        }
        until
    }

    fn hold(&mut self, victim: Victim, now: Duration, until: Duration) -> Duration {
        for node in self.victims(victim) {
            self.world.hold(&node.to_string());
            self.due.insert((until, node), FaultEnd::Release);
            self.record.hit("pause", vec![Target::Node(node.to_string())], now..until, word(victim));
        }
        until
    }

    fn recover(&mut self, now: Duration) {
        while let Some(entry) = self.due.first_entry()
            && entry.key().0 <= now
        {
            let ((_, node), due) = entry.remove_entry();
            match due {
                FaultEnd::Start => self.world.restart(&node.to_string()),
                FaultEnd::Release => {
                    self.world.release(&node.to_string());
                    self.cut_and_hold_on();
                }
            }
        }
    }

    /// Ends and begins the faults in all layers, as they are due.
    fn trouble(&mut self, now: Duration, may_begin: bool) {
        let leader = NodeId(self.clients.busiest.lock().unwrap_or_default() as u32 + 1);
        let mut mended = false;
        for active in &mut self.layers {
            if let Some((_, trouble)) = active.on.take_if(|(until, _)| *until <= now) {
                self.world.lift(&trouble);
                mended |= matches!(trouble, Trouble::Cut { .. } | Trouble::Flap { .. });
            }
            if may_begin && active.on.is_none() && now >= active.next.0 {
                let end = now + active.next.2;
                let (_, trouble, _) = std::mem::replace(&mut active.next, following(&mut active.layer, end));
                let trouble = trouble.resolved(leader, &self.world.shape);
                self.world.strike(&trouble);
                self.record.hit(trouble.kind(), trouble.targets(), now..end, &trouble.detail());
                active.on = Some((end, trouble));
            }
        }
        if mended {
            self.cut_and_hold_on();
        }
    }

    /// Cuts and holds links anew after a fault has ended. A link has only one state, so the end of one fault repairs it
    /// for all other faults that should still cut or hold it.
    fn cut_and_hold_on(&self) {
        self.layers.iter().filter_map(|active| active.on.as_ref()).for_each(|(_, trouble)| self.world.cut(trouble));
        let held = self.due.iter().filter(|(_, due)| matches!(due, FaultEnd::Release));
        held.for_each(|((_, node), _)| self.world.hold(&node.to_string()));
    }

    /// Crashes the node that stays away when all other faults have ended, once.
    fn lose(&mut self, now: Duration) {
        let is_due = *self.clients.without.lock() == WithoutNode::Waits;
        let Some(LostNode { node, disk }) = self.world.shape.lost.filter(|_| is_due) else { return };
        self.world.crash(&node.to_string());
        let detail = match disk {
            LostDisk::Kept => "it comes back",
            LostDisk::Wiped => "it must be refused",
            LostDisk::Reverted(_) => "it comes back as it was before",
        };
        self.record.hit(disk.name(), vec![Target::Node(node.to_string())], now..now, detail);
        *self.clients.without.lock() = WithoutNode::Serves;
    }

    /// Starts the lost node again, with what is left of its disk, once the others have served without it.
    fn find(&mut self) {
        let served = *self.clients.without.lock() == WithoutNode::Served;
        let Some(LostNode { node, disk }) = self.world.shape.lost.filter(|_| served) else { return };
        let host = node.to_string();
        if self.world.is_down(&host) {
            match disk {
                LostDisk::Kept => {}
                LostDisk::Wiped => {
                    self.world.parts(&host).wipe();
                    self.world.let_end(node);
                }
                LostDisk::Reverted(_) => self.world.fall_back(&host),
            }
        }
        self.world.restart(&host);
    }

    fn victims(&self, victim: Victim) -> Vec<NodeId> {
        let node = |node: usize| NodeId(node as u32 + 1);
        match victim {
            Victim::Node(hit) => vec![node(hit)],
            Victim::Leader => vec![node(self.clients.busiest.lock().unwrap_or_default())],
            Victim::All => self.world.shape.nodes().collect(),
        }
    }

    fn verdict(&self) -> Result<ReadCounts, TrialError> {
        let verdict = self.clients.verdict.lock().take();
        let checked = verdict.ok_or_else(|| TrialError::Liveness("nothing was read back".into()))??;
        let acked = self.clients.load.acked();
        if acked < ACKED_MIN {
            return Err(TrialError::Liveness(format!("only {acked} rows were acknowledged")));
        }
        Ok(checked)
    }
}

/// Describes the victim of a fault; empty for a node that was drawn by its number.
fn word(victim: Victim) -> &'static str {
    match victim {
        Victim::Node(_) => "",
        Victim::Leader => "the busiest leader",
        Victim::All => "all at once",
    }
}

pub(crate) fn failed(error: &(dyn std::error::Error + 'static)) -> TrialError {
    let text = error.to_string();
    // turmoil has only this text for a simulation that has not ended in its time.
    let late = text.starts_with("Ran for duration");
    if late { TrialError::Liveness(text) } else { TrialError::Crash(text) }
}
