//! The time of the cluster. No decision of a node goes by its wall clock alone: [`ClusterClock::now`] is the time on
//! which most nodes agree, and [`ClusterClock::steady`] does not follow a jump of that for an hour. Whatever cannot be
//! undone goes by the steady time. Why: docs/internals/design/clocks.md.

mod majority; // the time on which most clocks agree
mod steady; // the time that does not jump

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meridian_client::health::describe_offset;
use meridian_env::{Class, Clock, Env};
use meridian_proto::v1;
use meridian_raft::Groups;
use meridian_types::{Code, Failure, Timestamp};
use parking_lot::{Mutex, MutexGuard};

use self::majority::{ClockComparison, compare, corroborated, is_close};
use self::steady::{SavedTime, SteadyTime};
use crate::identity::{LOG, read_note, write_note};
use crate::ticker::Ticker;

/// File with the steady time.
const FILE: &str = "clock.toml";
/// Time between two checks for changes that are logged and saved at once.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Checks in a row after which a wrong clock is logged. If all clocks jump, each looks wrong until the next probe.
const WRONG_CHECKS_MIN: u32 = 3;
/// Longest time between two saves.
const SAVE_EVERY: Duration = Duration::from_secs(60);
/// The clocks are compared again after this time, or if the wall clock has moved by as much.
const COMPARE_AFTER_NANOS: u64 = 250_000_000;

/// The time of the cluster, as one node knows it.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    clock: Arc<dyn Clock>,
    groups: Groups,
    state: Mutex<State>,
    /// Held during a save, so that an older state never replaces a newer one.
    saving: tokio::sync::Mutex<()>,
}

/// Clocks are kept as the time that they give to this machine's boot.
#[derive(Debug)]
struct State {
    saved: Option<SavedTime>,
    /// The last comparison, with the time since boot and this node's clock at that moment.
    compared: Option<(ClockComparison, i64, i64)>,
    /// `None` until a majority has agreed for the first time since the start.
    agreed: Option<AgreedTime>,
}

#[derive(Clone, Copy, Debug)]
struct AgreedTime {
    first: i64,
    last: i64,
    steady: SteadyTime,
}

/// All times at one moment.
#[derive(Clone, Copy, Debug)]
struct Times {
    wall: Timestamp,
    now: Timestamp,
    steady: Timestamp,
    comparison: ClockComparison,
    agreed: Option<AgreedTime>,
}

/// The steady time that a directory has kept, if it has run before.
pub(crate) struct StoredTime(Option<SavedTime>);

impl StoredTime {
    /// Reads the time. Call it before the log is opened: a directory of an earlier release has no other record of its
    /// time than the age of its log.
    pub(crate) async fn read(env: &Env, dir: &Path) -> Self {
        if let Some(saved) = read_note(env, dir.join(FILE)).await {
            return Self(Some(saved));
        }
        let (disk, log) = (Arc::clone(&env.disk), dir.join(LOG));
        let newest = move || {
            let names = disk.list(&log).ok()?;
            names.iter().filter_map(|name| Some(disk.status(&log.join(name)).ok()?.modified.nanos())).max()
        };
        let newest = meridian_env::run(&*env.work, Class::Serial, newest).await;
        Self(newest.map(|time_nanos| SavedTime { time_nanos, since_boot_nanos: 0, jump: None }))
    }
}

impl ClusterClock {
    pub(crate) fn new(env: &Env, groups: Groups, stored: StoredTime) -> Self {
        let state = Mutex::new(State { saved: stored.0, compared: None, agreed: None });
        Self { clock: Arc::clone(&env.clock), groups, state, saving: tokio::sync::Mutex::default() }
    }

    /// Returns the time on which a majority of the nodes agrees. Without one, the last such time goes on.
    pub(crate) fn now(&self) -> Timestamp {
        self.read().now
    }

    /// Returns the time that advances with elapsed time. It equals [`Self::now`] unless that has just jumped.
    pub(crate) fn steady(&self) -> Timestamp {
        self.read().steady
    }

    /// Returns the earliest time that may be right, by which data expires; `None` until a majority has agreed once.
    pub(crate) fn earliest(&self) -> Option<Timestamp> {
        let times = self.read();
        times.agreed.map(|_| times.now.min(times.steady))
    }

    /// Returns the latest time that may be right.
    pub(crate) fn latest(&self) -> Timestamp {
        let times = self.read();
        times.steady.max(if times.agreed.is_some() { times.now } else { times.wall })
    }

    /// Returns the present time, unless the nodes have never agreed on it or it has jumped while they ran.
    pub(crate) fn credible(&self) -> Option<Timestamp> {
        let times = self.read();
        times.agreed.filter(|_| times.jump().is_none_or(|jump| jump.may_be_downtime)).map(|_| times.now)
    }

    /// Returns the time for routers, if it is more credible than the clock of a single machine.
    pub(crate) fn for_routers(&self) -> Option<Timestamp> {
        let times = self.read();
        if times.agreed.is_some() {
            // Also once the majority is lost: the router may run on the machine whose wrong clock has ended it.
            return (times.comparison.nodes > 1 && times.jump().is_none()).then_some(times.now);
        }
        let since_boot = self.clock.since_boot_nanos();
        let [own, steady] = [times.wall, times.steady].map(|time| time.nanos().saturating_sub(since_boot));
        let boot = corroborated(own, steady, &self.groups.clocks())?;
        Some(Timestamp::default().saturating_add(boot.saturating_add(since_boot)))
    }

    /// Returns the steady time, if the time has jumped while this node ran and may yet be corrected.
    pub(crate) fn without_jump(&self) -> Option<Timestamp> {
        let times = self.read();
        times.jump().filter(|jump| !jump.may_be_downtime).map(|_| times.steady)
    }

    /// Lets a jump take effect, if it has led to the time that an operator has seen.
    pub(crate) fn confirm(&self, confirmed: Timestamp) -> Result<(), Failure> {
        let (mut state, times) = self.update();
        let Some(agreed) = state.agreed.as_mut().filter(|_| times.comparison.agreed.is_some()) else {
            let text = "no quorum of nodes agrees on the time: start the nodes that are down, and set the clocks";
            return Err(Failure::new(Code::NotReady, text));
        };
        if !is_close(confirmed.nanos(), times.now.nanos()) {
            let text = format!("the time of the cluster is {}, not {confirmed}: set the clocks first", times.now);
            return Err(Failure::new(Code::BadRequest, text));
        }
        agreed.steady.accept(agreed.last);
        Ok(())
    }

    /// Returns the state for operators, without the cutoffs.
    pub(crate) fn report(&self) -> v1::NodeClock {
        let times = self.read();
        let ClockComparison { agreed, has_dissent, .. } = times.comparison;
        v1::NodeClock {
            time: times.now.nanos(),
            steady: times.steady.nanos(),
            offset: if has_dissent || agreed.is_some() {
                times.wall.nanos().saturating_sub(times.now.nanos())
            } else {
                0
            },
            has_majority: agreed.is_some(),
            jump: times.jump(),
            future_cutoffs: Vec::new(),
        }
    }

    /// Saves the steady time, and logs when a clock is wrong, for as long as it is polled.
    pub(crate) async fn run(self: Arc<Self>, env: Env, ticker: Ticker, dir: PathBuf) {
        let (mut logged, mut save_at, mut wrong_checks) = ((false, false), env.clock.now(), 0_u32);
        loop {
            let report = self.report();
            // A node that is cut off reports no offset either, which does not make its clock right.
            if !is_close(report.offset, 0) {
                wrong_checks = wrong_checks.saturating_add(1);
            } else if report.has_majority {
                wrong_checks = 0;
            }
            let faults = (wrong_checks >= WRONG_CHECKS_MIN, report.jump.is_some());
            log_changes(logged, faults, &report);
            if self.read().agreed.is_some() && (faults != logged || env.clock.now() >= save_at) {
                self.save(&env, &dir).await;
                save_at = env.clock.now() + SAVE_EVERY;
            }
            logged = faults;
            ticker.tick(CHECK_EVERY).await;
        }
    }

    /// Writes the steady time. A failure is only logged: on a full disk, retention must go on all the more.
    pub(crate) async fn save(&self, env: &Env, dir: &Path) {
        let _saving = self.saving.lock().await;
        if let Some(agreed) = self.read().agreed {
            write_note(env, dir.join(FILE), agreed.steady.saved(self.clock.since_boot_nanos())).await;
        }
    }

    fn read(&self) -> Times {
        self.update().1
    }

    /// Compares the clocks if that is due.
    fn update(&self) -> (MutexGuard<'_, State>, Times) {
        let mut state = self.state.lock();
        let (wall, since_boot) = (self.clock.wall(), self.clock.since_boot_nanos());
        let own = wall.nanos().saturating_sub(since_boot);
        let is_recent = |(_, at, then): &(_, i64, i64)| {
            state.agreed.is_some() && at.abs_diff(since_boot).max(then.abs_diff(own)) < COMPARE_AFTER_NANOS
        };
        let comparison = match state.compared.filter(is_recent) {
            Some((comparison, ..)) => comparison,
            None => {
                let comparison = compare(own, &self.groups.clocks());
                state.compared = Some((comparison, since_boot, own));
                state.observe(comparison, since_boot);
                self.groups.set_majority_time(comparison.agreed.filter(|_| comparison.is_first_hand));
                state.agreed.inspect(|agreed| self.groups.set_steady_time(agreed.steady.beside(agreed.last)));
                comparison
            }
        };
        let (now, steady) = match state.agreed {
            Some(agreed) => (agreed.last, agreed.steady.beside(agreed.last)),
            None => [SteadyTime::resume(state.saved, own, since_boot).beside(own); 2].into(),
        };
        let [now, steady] =
            [now, steady].map(|boot| Timestamp::default().saturating_add(boot.saturating_add(since_boot)));
        let times = Times { wall, now, steady, comparison, agreed: state.agreed };
        (state, times)
    }
}

impl State {
    fn observe(&mut self, comparison: ClockComparison, since_boot: i64) {
        let Some(time) = comparison.agreed else { return };
        let first = || AgreedTime { first: time, last: time, steady: SteadyTime::resume(self.saved, time, since_boot) };
        let mut agreed = self.agreed.unwrap_or_else(first);
        agreed.last = time;
        agreed.steady.observe(time, since_boot);
        if agreed.steady.jump().is_some() && comparison.is_steady_elsewhere {
            // The others have seen this time pass, while this node was down.
            agreed.steady.accept(time);
        }
        self.agreed = Some(agreed);
    }
}

impl Times {
    fn jump(&self) -> Option<v1::ClockJump> {
        let AgreedTime { first, last, steady } = self.agreed?;
        let may_be_downtime = self.now > self.steady && is_close(first, last);
        Some(v1::ClockJump { remaining: steady.jump()?.remaining_nanos(), may_be_downtime })
    }
}

/// Logs the changes of two flags: this node's clock is wrong, and a jump waits.
fn log_changes(before: (bool, bool), after: (bool, bool), report: &v1::NodeClock) {
    match (before.0, after.0) {
        (false, true) => {
            let offset = describe_offset(report.offset);
            tracing::error!(offset, "the clock of this node is wrong, and is ignored: set it");
        }
        (true, false) => tracing::info!("the clock of this node agrees with the others again"),
        _ => {}
    }
    match (before.1, after.1) {
        (false, true) => tracing::warn!(
            offset = describe_offset(report.time.saturating_sub(report.steady)),
            "the time has jumped: retention follows in an hour, or after `meridian cluster clocks confirm`"
        ),
        (true, false) => tracing::info!("retention goes by the present time again"),
        _ => {}
    }
}
