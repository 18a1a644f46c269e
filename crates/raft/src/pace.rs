//! One clock for all quiet replicas of a node. openraft's own clock wakes a replica five times for each heartbeat,
//! which keeps a node with many idle groups busy. So it stands still while a follower hears its leader. It also stands
//! still while a leader has nothing to replicate, and the heartbeats of all such leaders are sent from here, together.
//!
//! A quiet leader sends only a few heartbeats itself. In between, its node vouches for it: see `pulses`.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use meridian_env::{Instant, deadline};
use meridian_types::NodeId;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use parking_lot::{Mutex, RwLock};

use crate::group::Group;
use crate::machine::Machine;
use crate::peers::Peers;
use crate::service::ReplicaMap;
use crate::timing::Timing;

/// Time without a new entry after which a leader is quiet.
const QUIET_AFTER: Duration = Duration::from_secs(1);
/// Longest time from one heartbeat of a quiet leader to the answer to the next one, if its node vouches for it. Whoever
/// asks which replicas answer wants to have heard of them within a second.
const SPARSE_MS: u64 = 850;

/// Recent activity of one replica.
#[derive(Debug, Default)]
pub(crate) struct Pace(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    heard: Option<LastHeartbeat>,
    /// Last entry, and the time at which it was first seen.
    last: Option<(Option<u64>, Instant)>,
    /// Time at which the next heartbeat is due, if this is a quiet leader.
    beats_at: Option<Instant>,
    /// Number of heartbeats that were left out since the last one.
    left_out: u64,
    /// Last change of leader for which a caller has waited: the term, whether this replica led in it, and the time.
    leaderless: Option<((u64, bool), Instant)>,
    /// Last term in which this replica began to hand over.
    handed_over: Option<u64>,
}

/// The last heartbeat that a follower got.
#[derive(Clone, Copy, Debug)]
struct LastHeartbeat {
    at: Instant,
    /// Node of the leader.
    from: NodeId,
    /// Time for which this node may be silent. It is drawn at random, so that not all followers stand for election at
    /// once.
    patience: Duration,
}

/// Next step for the clock of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Need {
    /// openraft's own clock has to run.
    Clock,
    /// A heartbeat is due.
    Heartbeat,
    /// A sign of life from this node is due.
    Pulse,
    /// Nothing is due.
    Nothing,
}

/// A message of a quiet leader.
pub(crate) enum Beat {
    /// The call that sends its heartbeats.
    Heartbeat(BoxFuture<'static, ()>),
    /// A sign of life to each of these nodes.
    Pulse(Vec<NodeId>),
}

/// Returns the number of heartbeats that a quiet leader leaves out before each that it sends.
fn left_out_max(timing: Timing) -> u64 {
    // An answer takes at most two thirds of an interval: see `Timing::stretched`.
    let sparse = SPARSE_MS.saturating_sub(timing.heartbeat_ms * 2 / 3);
    (sparse / (timing.heartbeat_ms * 17 / 16)).saturating_sub(1)
}

impl Pace {
    fn hear(&self, heartbeat: LastHeartbeat) {
        self.0.lock().heard = Some(heartbeat);
    }

    /// Forgets the leader, because its process has ended.
    pub(crate) fn forget_leader(&self) {
        self.0.lock().heard = None;
    }

    /// True if this is a leader that has had no new entry for a while.
    pub(crate) fn is_quiet(&self) -> bool {
        self.0.lock().beats_at.is_some()
    }

    /// Returns the time at which a caller first waited for the end of this change of leader.
    pub(crate) fn leaderless_since(&self, change: (u64, bool), now: Instant) -> Instant {
        let mut state = self.0.lock();
        let since = state.leaderless.filter(|(known, _)| *known == change).map_or(now, |(_, since)| since);
        state.leaderless = Some((change, since));
        since
    }

    /// True if a follower hears its leader, whose node was last heard at the time that `pulse` returns.
    fn is_led(&self, now: Instant, timing: Timing, pulse: impl FnOnce(NodeId) -> Option<Instant>) -> bool {
        let mut state = self.0.lock();
        state.beats_at = None;
        let Some(LastHeartbeat { at, from, patience }) = state.heard else { return false };
        let node_heard = pulse(from).map_or(at, |pulse| pulse.max(at));
        // The node goes on, and the leader should have sent another heartbeat.
        let sparse = Duration::from_millis(timing.heartbeat_ms) * (left_out_max(timing) as u32 + 1);
        let is_left = node_heard > at + sparse * 3 / 2;
        now < node_heard + patience && !is_left
    }

    /// Returns what a leader needs whose log ends with the entry `last`. `is_vouched` is true if all of its followers
    /// take signs of life from its node. Leaders beat only if `is_beat`, so that they do it together.
    fn need_of_leader(
        &self,
        (now, is_beat): (Instant, bool),
        timing: Timing,
        last: Option<u64>,
        is_vouched: impl FnOnce() -> bool,
    ) -> Need {
        let mut state = self.0.lock();
        let since = match state.last {
            Some((known, since)) if known == last => since,
            _ => now,
        };
        state.last = Some((last, since));
        if now < since + QUIET_AFTER {
            state.beats_at = None;
            return Need::Clock;
        }
        if !is_beat || state.beats_at.is_some_and(|at| now < at) {
            return Need::Nothing;
        }
        // openraft sends none that comes too early.
        state.beats_at = Some(now + interval(timing) * 2 - interval(timing) / 8);
        if state.left_out < left_out_max(timing) && is_vouched() {
            state.left_out += 1;
            return Need::Pulse;
        }
        state.left_out = 0;
        Need::Heartbeat
    }
}

/// Returns the pause between two looks at the replicas. A heartbeat is due at every second one.
fn interval(timing: Timing) -> Duration {
    Duration::from_millis(timing.heartbeat_ms) * 17 / 32
}

/// Looks after all replicas of a node for as long as it lives. `near` are the timeouts within a region.
pub(crate) async fn keep(peers: Weak<Peers>, replicas: Weak<RwLock<ReplicaMap>>, near: Timing) {
    let mut is_beat = false;
    loop {
        is_beat = !is_beat;
        let Some(clock) = peers.upgrade().map(|peers| Arc::clone(peers.clock())) else { return };
        clock.sleep(interval(near)).await;
        let (Some(peers), Some(replicas)) = (peers.upgrade(), replicas.upgrade()) else { return };
        let all: Vec<_> = replicas.read().values().cloned().collect();
        drop(replicas);
        let (mut heartbeats, mut pulses) = (Vec::new(), BTreeSet::new());
        for beat in all.iter().filter_map(|replica| replica.pace(clock.now(), is_beat)) {
            match beat {
                Beat::Heartbeat(heartbeat) => heartbeats.push(heartbeat),
                Beat::Pulse(nodes) => pulses.extend(nodes),
            }
        }
        join_all(heartbeats).await;
        for node in pulses {
            // Heartbeats of other groups are signs of life, too.
            if peers.pulses().is_due(node, interval(near), clock.now()) {
                let (env, peers) = (&peers.env, Arc::clone(&peers));
                env.spawn(async move { pulse(&peers, node).await });
            }
        }
    }
}

/// Sends a sign of life. If it does not arrive, the next one may.
async fn pulse(peers: &Peers, to: NodeId) {
    let until = peers.clock().now() + peers.timeout(to);
    drop(deadline(&**peers.clock(), until, peers.heartbeats(to, Vec::new())).await);
}

impl<M: Machine> Group<M> {
    /// Records a heartbeat of the leader, which is on the node `from`.
    pub(crate) fn hear_leader(&self, from: NodeId) {
        let (env, Timing { election_ms_min, election_ms_max, .. }) = (self.env(), self.run().timing);
        let patience = election_ms_min + env.rng.below((election_ms_max - election_ms_min).max(1));
        let patience = Duration::from_millis(patience);
        self.pace().hear(LastHeartbeat { at: env.clock.now(), from, patience });
    }

    /// True if this follower hears its leader, or the leader's node.
    pub fn hears_leader(&self, now: Instant) -> bool {
        self.pace().is_led(now, self.run().timing, |node| self.peers().pulses().heard(node))
    }

    /// Records that this leader hands over, and so must not stand in the way of an election.
    pub(crate) fn note_hand_over(&self) {
        let term = self.raft().metrics().borrow_watched().current_term;
        self.pace().0.lock().handed_over = Some(term);
    }

    /// True if this is a quiet leader that is not handing over, and a majority has answered its last heartbeat.
    pub(crate) fn leads_quietly(&self) -> bool {
        let status = self.status();
        let patience = Duration::from_millis(SPARSE_MS + self.run().timing.heartbeat_ms);
        let is_handing_over = self.pace().0.lock().handed_over == Some(status.term);
        self.pace().is_quiet() && !is_handing_over && status.majority.is_some_and(|since| since < patience)
    }

    /// Stops or starts openraft's clock. Returns what is to be sent. Quiet leaders send nothing unless `is_beat`.
    pub(crate) fn keep_pace(&self, now: Instant, is_beat: bool) -> Option<Beat> {
        let (run, pulses, mut nodes) = (self.run(), self.peers().pulses(), Vec::new());
        let need = {
            let metrics = run.raft.metrics();
            let metrics = metrics.borrow_watched();
            match metrics.state {
                ServerState::Leader => {
                    self.pace().need_of_leader((now, is_beat), run.timing, metrics.last_log_index, || {
                        let own = self.spec().replica.0;
                        let members =
                            metrics.membership_config.membership().nodes().filter(|(replica, _)| **replica != own);
                        nodes = members.map(|(_, member)| member.node).collect();
                        pulses.are_taken_by(&nodes)
                    })
                }
                ServerState::Follower | ServerState::Learner if self.hears_leader(now) => Need::Nothing,
                _ => Need::Clock,
            }
        };
        run.raft.runtime_config().tick(need == Need::Clock);
        match need {
            // An error means that the replica has ended.
            Need::Heartbeat => Some(Beat::Heartbeat(async move { drop(run.raft.trigger().heartbeat().await) }.boxed())),
            Need::Pulse => Some(Beat::Pulse(nodes)),
            Need::Clock | Need::Nothing => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    const PATIENCE: Duration = Duration::from_millis(350);

    /// Returns the needs of a replica at its first looks, in the usual interval.
    fn needs(looks: usize, mut look: impl FnMut(&Pace, Instant, usize) -> Need) -> Vec<Need> {
        let pace = Pace::default();
        let start = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now();
        (0..looks).map(|number| look(&pace, start + interval(Timing::default()) * number as u32, number)).collect()
    }

    fn leads(looks: usize, is_vouched: bool) -> Vec<Need> {
        needs(looks, |pace, now, number| {
            pace.need_of_leader((now, number % 2 == 0), Timing::default(), Some(number.min(10) as u64), || is_vouched)
        })
    }

    #[test]
    fn a_quiet_leader_beats_at_every_second_look() {
        let all = leads(40, false);
        assert!(all[..26].iter().all(|need| *need == Need::Clock), "it has just written: {all:?}");
        assert!(all[26..].chunks(2).all(|pair| pair == [Need::Heartbeat, Need::Nothing]), "{all:?}");
    }

    #[test]
    fn its_node_vouches_for_a_quiet_leader() {
        let due: Vec<Need> = leads(62, true)[26..].iter().copied().step_by(2).collect();
        let expected = [Need::Pulse, Need::Pulse, Need::Pulse, Need::Pulse, Need::Pulse, Need::Heartbeat];
        assert!(due.chunks(6).all(|six| six == expected), "{due:?}");
    }

    /// Returns the needs of a follower that hears its leader only at the first look, and the leader's node at `pulses`
    /// more.
    fn follows(pulses: usize) -> Vec<Need> {
        let mut heard = None;
        needs(24, |pace, now, number| {
            if number == 0 {
                pace.hear(LastHeartbeat { at: now, from: NodeId(2), patience: PATIENCE });
            }
            heard = if number <= pulses { Some(now) } else { heard };
            if pace.is_led(now, Timing::default(), |_| heard) { Need::Nothing } else { Need::Clock }
        })
    }

    #[test]
    fn a_follower_needs_its_clock_once_its_leader_or_the_node_is_silent() {
        let waits = |pulses| follows(pulses).iter().take_while(|need| **need == Need::Nothing).count();
        assert_eq!((waits(0), waits(4)), (6, 10), "the node is silent: it waits out its patience");
        assert_eq!(waits(23), 17, "the node goes on without the leader");
        assert!(follows(0)[6..].iter().all(|need| *need == Need::Clock));
    }
}
