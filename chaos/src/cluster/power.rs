//! Ends and starts the processes of hosts, and judges those that end by themselves.

use meridian_env::sim::SimHost;
use meridian_node::RunError;
use meridian_trial::TrialError;
use meridian_types::Code;

use super::SimCluster;
use super::host::{Host, HostState, PlannedCrash};
use crate::checks::Checked;

/// Treatment of a node that ends by itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HaltPolicy {
    /// A fault must explain it. It starts again at once, unless its cluster has refused it.
    Restart,
    /// A fault must explain it. It stays down until the scenario starts it.
    StayDown,
    /// It needs no reason, because a story says when it must run. It stays down.
    AllowAny,
}

impl SimCluster {
    pub(crate) fn state(&self, name: &str) -> HostState {
        self.hosts[name].state
    }

    pub(crate) fn is_down(&self, name: &str) -> bool {
        self.state(name) != HostState::Running
    }

    pub(crate) fn restarts(&self, name: &str) -> u32 {
        self.hosts[name].restarts
    }

    /// Cuts the power of a host: unsynced bytes are lost, kept or torn.
    pub(crate) fn crash(&mut self, name: &str) {
        if self.end_process(name, SimHost::crash) {
            tracing::info!(host = name, "crashed");
        }
    }

    /// Cuts the power in the middle of a sync, after so many further ones, unless [`Self::restart`] comes first.
    pub(crate) fn crash_in_sync(&mut self, name: &str, syncs: u64) {
        let host = self.host_mut(name);
        if host.state == HostState::Running {
            host.planned_crash = Some(PlannedCrash::InSync(host.parts.disk().syncs() + syncs));
            arm_crash(host);
        }
    }

    /// Cuts the power within one step of the end of the next sync.
    pub(crate) fn crash_after_sync(&mut self, name: &str) {
        let host = self.host_mut(name);
        host.planned_crash = Some(PlannedCrash::AfterSync(host.parts.disk().syncs()));
    }

    /// Ends a process as `kill -9` does: what it wrote stays, and the host refuses connections.
    pub(crate) fn kill(&mut self, name: &str) {
        if self.end_process(name, SimHost::kill) {
            self.hosts[name].process.is_killed.set(true);
            self.sim.bounce(self.hosts[name].parts.name());
            tracing::info!(host = name, "killed");
        }
    }

    /// Asks a process to stop in order, as SIGTERM does. Once it has, it is down like a killed one.
    pub(crate) fn terminate(&mut self, name: &str) {
        let host = self.host_mut(name);
        host.stays_down = true;
        host.process.stop.take();
        tracing::info!(host = name, "asked to stop");
    }

    /// Starts a host that is down, with what its disk has, unless it is switched off. One that is stopping starts again
    /// when it has stopped. Cancels a planned loss of power.
    pub(crate) fn restart(&mut self, name: &str) {
        let host = self.host_mut(name);
        if host.is_switched_off {
            return;
        }
        host.stays_down = false;
        cancel_crash(host);
        if std::mem::replace(&mut host.state, HostState::Running) != HostState::Running {
            host.restarts += 1;
            host.process.is_killed.set(false);
            self.draw_release(name);
            self.sim.bounce(self.hosts[name].parts.name());
            tracing::info!(host = name, "started again");
        }
    }

    /// Cuts the power of a host until [`Self::switch_on`], whatever other faults end meanwhile.
    pub(crate) fn switch_off(&mut self, name: &str) {
        self.crash(name);
        self.host_mut(name).is_switched_off = true;
    }

    pub(crate) fn switch_on(&mut self, name: &str) {
        self.host_mut(name).is_switched_off = false;
        self.restart(name);
    }

    /// Kills the node on a host. Starts one with another directory and without `--join` there, or the host's own again.
    pub(crate) fn lend_address(&mut self, name: &str, is_lent: bool) {
        self.kill(name);
        self.hosts[name].process.is_lent.set(is_lent);
        self.restart(name);
    }

    /// Makes the disk of a host lie about every sync from here on, if it does not already.
    pub(crate) fn lie(&mut self, name: &str) {
        let host = self.host_mut(name);
        host.image.get_or_insert_with(|| host.parts.image());
    }

    /// Removes everything that its disk has lied about from a host that is down.
    pub(crate) fn roll_back(&mut self, name: &str) {
        assert!(self.is_down(name), "{name} is rolled back while it runs");
        if let Some(image) = self.host_mut(name).image.take() {
            self.revert(name, image);
        }
    }

    /// Gives a host that is down the files of an image.
    pub(crate) fn revert(&mut self, name: &str, image: meridian_env::sim::Image) {
        self.parts(name).revert(image);
        self.observer.forget_history();
    }

    /// Allows the next process of a node to end by itself, for any reason.
    pub(crate) fn allow_halt(&mut self, name: &str) {
        self.host_mut(name).may_halt = true;
    }

    /// Allows a node to end because its cluster refuses it with this code.
    pub(crate) fn allow_refusal(&mut self, name: &str, code: Code) {
        self.host_mut(name).allowed_refusal = Some(code);
    }

    /// True if a node has ever ended with the refusal that is allowed.
    pub(crate) fn was_refused(&self, name: &str) -> bool {
        self.hosts[name].was_refused
    }

    /// Returns the nodes that have ended by themselves since the last call.
    pub(crate) fn take_halted(&mut self) -> Vec<String> {
        std::mem::take(&mut self.halted)
    }

    /// Cuts the power of the hosts whose sync has come, and handles the processes that have ended.
    pub(super) fn supervise(&mut self) -> Checked {
        let (mut crashed, mut exits) = (Vec::new(), Vec::new());
        for (name, host) in &self.hosts {
            let disk = host.parts.disk();
            let has_synced = matches!(host.planned_crash, Some(PlannedCrash::AfterSync(syncs)) if disk.syncs() > syncs);
            // A process may notice that its disk has died, and end with an error. That is a part of the crash.
            if disk.has_died() || has_synced {
                crashed.push(name.clone());
            } else if let Some(exit) = host.process.exit.take() {
                exits.push((name.clone(), exit));
            } else {
                arm_crash(host);
            }
        }
        crashed.iter().for_each(|name| self.crash(name));
        exits.into_iter().try_for_each(|(name, exit)| match exit {
            Ok(()) => self.handle_stop(&name),
            Err(error) => self.handle_halt(&name, &error),
        })
    }

    fn handle_stop(&mut self, name: &str) -> Checked {
        if self.hosts[name].process.stop.borrow().is_some() {
            return Err(TrialError::Crash(format!("{name} has stopped, and nobody asked it to")));
        }
        self.kill(name);
        if !self.hosts[name].stays_down {
            self.restart(name);
        }
        Ok(())
    }

    fn handle_halt(&mut self, name: &str, error: &RunError) -> Checked {
        let (host, policy) = (&self.hosts[name], self.settings.on_halt);
        let is_refused = matches!(error, RunError::Start(failure) if Some(failure.code) == host.allowed_refusal);
        if !(is_refused
            || host.may_halt
            || policy == HaltPolicy::AllowAny
            || self.is_outdated(name, &error.to_string()))
        {
            return Err(TrialError::Crash(format!("{name} has ended: {error}")));
        }
        tracing::info!(host = name, %error, "ended by itself");
        // The power stays on, so the page cache keeps what a failed sync has lost.
        self.end_process(name, SimHost::kill);
        let host = self.host_mut(name);
        host.state = HostState::Halted;
        host.was_refused |= is_refused;
        if policy == HaltPolicy::Restart && !is_refused && !host.stays_down {
            self.restart(name);
        } else {
            self.halted.push(name.to_owned());
        }
        Ok(())
    }

    /// Ends a process in this way, unless it is down. Returns true if it ran.
    fn end_process(&mut self, name: &str, way: fn(&SimHost)) -> bool {
        if self.is_down(name) {
            self.host_mut(name).planned_crash = None;
            return false;
        }
        self.sim.crash(self.hosts[name].parts.name());
        let host = self.host_mut(name);
        host.state = HostState::Down;
        host.process.exit.take();
        way(&host.parts);
        cancel_crash(host);
        host.may_halt = host.parts.disk().faults().fail_next_sync;
        true
    }
}

/// Lets the disk die in its next sync, if that is the planned one.
fn arm_crash(host: &Host) {
    let disk = host.parts.disk();
    if matches!(host.planned_crash, Some(PlannedCrash::InSync(syncs)) if disk.syncs() >= syncs) {
        disk.change_faults(|faults| faults.crash_next_sync = true);
    }
}

fn cancel_crash(host: &mut Host) {
    host.planned_crash = None;
    host.parts.disk().change_faults(|faults| faults.crash_next_sync = false);
}
