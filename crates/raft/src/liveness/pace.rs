//! One timer for all replicas of a node. It sends the heartbeats of all quiet leaders together, and notices leaders
//! that have fallen silent. openraft's own timers are off meanwhile, so only its heartbeats wake an idle replica.
//!
//! A quiet leader sends only a few heartbeats itself. In between, its node vouches for it: see `nodes`. That ends
//! when it is *dormant*, because nobody has written or read for a while.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all, select};
use meridian_env::{Instant, deadline};
use meridian_types::{GroupId, NodeId};
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, RaftMetrics, ServerState};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use crate::group::Group;
use crate::liveness::cadence::Cadence;
use crate::liveness::failover::LeaderLoss;
use crate::liveness::nodes::{HeardCall, PulseStep};
use crate::liveness::timing::Timing;
use crate::machine::Machine;
use crate::peers::Peers;
use crate::service::{Replica, ReplicaMap};
use crate::types::TypeConfig;

/// Time without a new entry after which a leader is quiet.
const QUIET_AFTER: Duration = Duration::from_secs(1);
/// Time without a write or a read after which a leader is dormant.
const DORMANT_AFTER: Duration = Duration::from_secs(15);
/// Most members of a group whose leader sends all heartbeats while it has new entries. The catalogue has one on each
/// node, and most of these have no use for heartbeats.
const BEATING_MEMBERS_MAX: usize = 16;

/// Recent activity of one replica.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    state: Mutex<State>,
    /// True if there was a write or a read since the last look.
    was_used: AtomicBool,
    /// True if the last look found the replica dormant, or following a dormant leader.
    rests: AtomicBool,
    /// Held while the replica takes its turns to ask for votes.
    pub(super) election_turns: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// Time at which this follower noticed that its leader is silent.
    silent_since: Option<Instant>,
    /// Time at which this follower gave up its leader. Only a later message of a leader counts.
    given_up_at: Option<Instant>,
    /// Last entry, and the time at which it was first seen.
    last: Option<(Option<u64>, Instant)>,
    /// Time at which a write or a read was last seen.
    used_at: Option<Instant>,
    /// Time at which the next heartbeat is due, if this is a quiet leader.
    beats_at: Option<Instant>,
    /// Number of heartbeats that were left out since the last one.
    left_out: u64,
    /// Last change of leader for which a caller has waited: the term, whether it was ending, and the time.
    leaderless: Option<((u64, bool), Instant)>,
    /// Last term in which this replica began to hand over.
    handed_over: Option<u64>,
}

/// Last signs of life of a follower's leader.
#[derive(Clone, Copy, Debug)]
struct LeaderContact {
    /// Time of its last message; `None` if the follower only remembers it from before a restart.
    replica: Option<Instant>,
    /// The last call of heartbeats from its node.
    node: Option<HeardCall>,
    /// The last entry in the follower's log.
    last: Option<u64>,
}

/// The kind of a look at all replicas. Quiet leaders send at the same looks, so that they share calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Look {
    /// They send nothing.
    Between,
    /// They send a sign of life, or a heartbeat if they have left out enough.
    Beat,
    /// They send a heartbeat.
    Round,
}

impl Look {
    fn of(number: u64, near: Cadence) -> Self {
        match number % (2 * (near.left_out_max() + 1)) {
            0 => Self::Round,
            place if place % 2 == 0 => Self::Beat,
            _ => Self::Between,
        }
    }
}

/// Next step for a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Need {
    /// openraft's own timers have to run.
    Timers,
    /// A heartbeat is due.
    Heartbeat,
    /// A sign of life from this node is due.
    Pulse,
    /// The leader is silent, and is to be replaced.
    Election,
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

impl State {
    /// Returns the time since which the log ends with this entry.
    fn unchanged_since(&mut self, last: Option<u64>, now: Instant) -> Instant {
        let since = self.last.filter(|(known, _)| *known == last).map_or(now, |(_, since)| since);
        self.last = Some((last, since));
        since
    }
}

impl Pace {
    /// True if this leader has had neither a write nor a read for a while. Entries of the cluster's own do not count.
    fn is_dormant(&self, now: Instant) -> bool {
        let mut state = self.state.lock();
        if self.was_used.swap(false, Ordering::Relaxed) {
            state.used_at = Some(now);
        }
        state.used_at.is_none_or(|at| now >= at + DORMANT_AFTER)
    }

    pub(crate) fn rests(&self) -> bool {
        self.rests.load(Ordering::Relaxed)
    }

    /// Stops waiting for the leader, because its process has ended or it is silent.
    pub(crate) fn give_up_leader(&self, now: Instant) {
        self.state.lock().given_up_at = Some(now);
    }

    /// True if this is a leader that has had no new entry for a while.
    pub(crate) fn is_quiet(&self) -> bool {
        self.state.lock().beats_at.is_some()
    }

    /// Returns the time at which a caller first waited for the end of this change of leader.
    pub(crate) fn leaderless_since(&self, change: (u64, bool), now: Instant) -> Instant {
        let mut state = self.state.lock();
        let since = state.leaderless.filter(|(known, _)| *known == change).map_or(now, |(_, since)| since);
        state.leaderless = Some((change, since));
        since
    }

    /// True if a follower hears its leader, or the leader's node.
    fn is_led(&self, now: Instant, cadence: Cadence, contact: LeaderContact) -> bool {
        let (mut state, timing) = (self.state.lock(), cadence.timing);
        let written_at = state.unchanged_since(contact.last, now);
        let Some(at) = contact.replica.filter(|at| Some(*at) > state.given_up_at) else { return false };
        let node_heard = contact.node.map_or(at, |call| call.at.max(at));
        // The node goes on, and the leader should have sent another heartbeat.
        let sparse = Duration::from_millis(timing.heartbeat_ms) * (cadence.left_out_max() as u32 + 1);
        let is_left = node_heard > at + sparse * 3 / 2;
        // An entry shows that the leader has woken, even before its node says so.
        let is_dormant = contact.node.is_some_and(|call| call.is_dormant && call.at > written_at);
        let pause = if is_dormant { sparse } else { Duration::ZERO };
        now < node_heard + pause + Duration::from_millis(timing.election_ms_max) && !is_left
    }

    /// Returns what a replica needs that does not lead. There is no `contact` if it knows no leader.
    fn need_of_follower(&self, now: Instant, cadence: Cadence, contact: Option<LeaderContact>) -> Need {
        let (is_led, timing) = (contact.is_some_and(|contact| self.is_led(now, cadence, contact)), cadence.timing);
        let is_dormant = contact.and_then(|contact| contact.node).is_some_and(|call| call.is_dormant);
        self.rests.store(is_led && is_dormant, Ordering::Relaxed);
        let mut state = self.state.lock();
        state.beats_at = None;
        let silent_since = state.silent_since.take().unwrap_or(now);
        let Some(contact) = contact.filter(|contact| state.given_up_at.is_none_or(|at| contact.replica > Some(at)))
        else {
            return Need::Timers;
        };
        if is_led {
            return Need::Nothing;
        }
        // The silence may be a stall of this machine. So the leader gets time for one more heartbeat, counted from the
        // moment at which this process noticed it. After a restart it gets a whole lease.
        let grace_ms = if contact.replica.is_some() { timing.heartbeat_ms } else { timing.election_ms_max };
        if now < silent_since + Duration::from_millis(grace_ms) {
            state.silent_since = Some(silent_since);
            return Need::Nothing;
        }
        state.given_up_at = Some(now);
        Need::Election
    }

    /// Returns what a leader needs whose log ends with the entry `last`. `is_vouched` is true if all of its followers
    /// take signs of life from its node.
    fn need_of_leader(
        &self,
        now: Instant,
        look: Look,
        cadence: Cadence,
        last: Option<u64>,
        is_vouched: impl FnOnce() -> bool,
    ) -> Need {
        let (mut state, timing) = (self.state.lock(), cadence.timing);
        if now < state.unchanged_since(last, now) + QUIET_AFTER {
            state.beats_at = None;
            return Need::Timers;
        }
        // openraft sends none that comes too early. But a round counts after a sign of life, since the node may rest
        // until the next one.
        let is_early = state.beats_at.is_some_and(|at| now < at) && (look != Look::Round || state.left_out == 0);
        if look == Look::Between || is_early {
            return Need::Nothing;
        }
        state.beats_at = Some(now + interval(timing) * 2 - interval(timing) / 8);
        if look != Look::Round && state.left_out < cadence.left_out_max() && is_vouched() {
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
pub(crate) async fn keep(
    peers: Weak<Peers>,
    replicas: Weak<RwLock<ReplicaMap>>,
    mut log_written: watch::Receiver<Option<Instant>>,
    near: Timing,
) {
    let mut number = 0;
    loop {
        let (Some(peers), Some(replicas)) = (peers.upgrade(), replicas.upgrade()) else { return };
        let clock = Arc::clone(peers.clock());
        let all: Vec<_> = replicas.read().values().cloned().collect();
        drop(replicas);
        let cadence = Cadence::of_leader(&peers, near);
        let is_silent = look_at(&peers, &all, Look::of(number, cadence), near).await;
        // With longer timeouts, heartbeats are due between the rounds of a small cluster.
        let can_wait = |timing| timing == near || !cadence.extra_pause().is_zero();
        let is_at_rest = is_silent && all.iter().all(|replica| replica.rests() && can_wait(replica.timing()));
        let (began, stirred) = (clock.now(), Arc::clone(&peers.pulses().stirred));
        drop((all, peers));
        let mut looks = 1;
        if is_at_rest {
            // Each round is met, and one look in between, at which followers may notice a silent leader.
            looks = (number + 1).next_multiple_of(cadence.left_out_max() + 1) - number;
            let (used, written) = (pin!(stirred.notified()), pin!(log_written.changed()));
            if deadline(&*clock, began + interval(near) * looks as u32, select(used, written)).await.is_ok() {
                looks = looks.min(1 + (clock.now() - began).div_duration_f64(interval(near)) as u64);
            }
        }
        clock.sleep_until(began + interval(near) * looks as u32).await;
        number += looks;
    }
}

/// Sends what is due for these replicas. Returns true if no node was due a sign of life.
async fn look_at(peers: &Arc<Peers>, replicas: &[Arc<dyn Replica>], look: Look, near: Timing) -> bool {
    let clock = peers.clock();
    let (mut heartbeats, mut pulses) = (Vec::new(), BTreeSet::new());
    for beat in replicas.iter().filter_map(|replica| replica.pace(clock.now(), look)) {
        match beat {
            Beat::Heartbeat(heartbeat) => heartbeats.push(heartbeat),
            Beat::Pulse(nodes) => pulses.extend(nodes),
        }
    }
    join_all(heartbeats).await;
    // Heartbeats of other groups are signs of life, too.
    pulses.retain(|node| peers.pulses().is_due(*node, interval(near), clock.now()));
    for node in &pulses {
        if let Some(step) = peers.pulses().offer(*node, clock.now()) {
            peers.env.spawn(pulse(Arc::clone(peers), *node, step));
        }
    }
    pulses.is_empty()
}

/// Sends a sign of life. If it does not arrive, the next one may.
async fn pulse(peers: Arc<Peers>, to: NodeId, step: PulseStep) {
    let until = peers.clock().now() + peers.timeout(to);
    match step {
        PulseStep::Call => drop(deadline(&**peers.clock(), until, peers.heartbeats(to, Vec::new())).await),
        PulseStep::Open(pulses) => peers.stream_pulses(to, pulses).await,
    }
}

impl<M: Machine> Group<M> {
    /// Wakes a leader, and keeps it from becoming dormant.
    pub(crate) fn note_use(&self) {
        if !self.pace().was_used.swap(true, Ordering::Relaxed) {
            self.peers().pulses().stirred.notify_one();
        }
    }

    /// True if this follower hears its leader, or the leader's node.
    pub fn hears_leader(&self, now: Instant) -> bool {
        let run = self.run();
        let leader = self.leader_contact(&run.raft.metrics().borrow_watched());
        leader.is_some_and(|(_, contact)| {
            self.pace().is_led(now, Cadence::of_follower(self.peers(), run.timing), contact)
        })
    }

    /// Returns the node of the leader that this replica follows, and its last signs of life.
    fn leader_contact(&self, metrics: &RaftMetrics<TypeConfig>) -> Option<(NodeId, LeaderContact)> {
        let node = metrics.membership_config.membership().get_node(&metrics.current_leader?)?.node;
        let replica = metrics.last_leader_contact.and_then(|at| self.env().clock.now().checked_sub(at.elapsed()));
        // A node that only follows the catalogue gets no signs of life after an entry.
        let own = self.spec().replica.0;
        let is_told = self.spec().group != GroupId::META
            || metrics.membership_config.membership().voter_ids().any(|voter| voter == own);
        let last = metrics.last_log_index.filter(|_| is_told);
        Some((node, LeaderContact { replica, node: self.peers().pulses().heard(node), last }))
    }

    /// Records that this leader hands over, and so must not stand in the way of an election.
    pub(crate) fn note_hand_over(&self) {
        let term = self.raft().metrics().borrow_watched().current_term;
        self.pace().state.lock().handed_over = Some(term);
    }

    /// True if this is a quiet leader that is not handing over, and a majority has answered its last heartbeat.
    pub(crate) fn leads_quietly(&self) -> bool {
        let status = self.status();
        let patience = Cadence::of_leader(self.peers(), self.run().timing).answered_within();
        let is_handing_over = self.pace().state.lock().handed_over == Some(status.term);
        self.pace().is_quiet() && !is_handing_over && status.majority.is_some_and(|since| since < patience)
    }

    /// Turns openraft's timers on or off. Returns what is to be sent.
    pub(crate) fn keep_pace(&self, now: Instant, look: Look) -> Option<Beat> {
        let (run, mut followers) = (self.run(), Vec::new());
        let (need, leads, leader) = {
            let metrics = run.raft.metrics();
            let metrics = metrics.borrow_watched();
            if metrics.state == ServerState::Leader {
                let membership = metrics.membership_config.membership();
                let last = metrics.last_log_index.filter(|_| membership.nodes().nth(BEATING_MEMBERS_MAX).is_none());
                let cadence = Cadence::of_leader(self.peers(), run.timing);
                let need = self.pace().need_of_leader(now, look, cadence, last, || {
                    let own = self.spec().replica.0;
                    let others = membership.nodes().filter(|(replica, _)| **replica != own);
                    followers = others.map(|(_, member)| member.node).collect();
                    self.peers().pulses().are_taken_by(&followers)
                });
                let is_dormant = self.pace().is_dormant(now);
                self.pace().rests.store(is_dormant && need != Need::Timers, Ordering::Relaxed);
                if !is_dormant {
                    // Learners elect nobody, and the catalogue has one on almost every node.
                    let voters = membership.voter_ids().filter_map(|id| Some(membership.get_node(&id)?.node));
                    self.peers().pulses().keep_awake(voters, now + Duration::from_millis(run.timing.election_ms_max));
                }
                (need, true, None)
            } else {
                let (leader, contact) = self.leader_contact(&metrics).unzip();
                let cadence = Cadence::of_follower(self.peers(), run.timing);
                (self.pace().need_of_follower(now, cadence, contact), false, leader)
            }
        };
        if leads && need == Need::Timers {
            self.uncache_replicated();
        }
        // A follower's timer for heartbeats stays on, ready for the moment at which it leads. A leader's timer for
        // elections stays on for a transfer that stalls. Setting either wakes openraft, even to the same value.
        let (beats, elects) = (!leads || need == Need::Timers, leads || need == Need::Timers);
        let timers = run.raft.runtime_config();
        if timers.is_tick_enabled() != beats {
            timers.tick(beats);
        }
        if timers.is_elect_enabled() != elects {
            timers.elect(elects);
        }
        match (need, leader) {
            // An error means that the replica has ended.
            (Need::Heartbeat, _) => {
                Some(Beat::Heartbeat(async move { drop(run.raft.trigger().heartbeat().await) }.boxed()))
            }
            (Need::Pulse, _) => Some(Beat::Pulse(followers)),
            (Need::Election, Some(silent)) => {
                let group = self.clone();
                self.env().spawn(async move { group.stand_for_election(silent, LeaderLoss::Silent).await });
                None
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    /// Returns the needs of a replica at its first looks, in the usual interval.
    fn needs(looks: usize, mut look: impl FnMut(&Pace, Instant, usize) -> Need) -> Vec<Need> {
        let pace = Pace::default();
        let start = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now();
        (0..looks).map(|number| look(&pace, start + interval(Timing::default()) * number as u32, number)).collect()
    }

    fn leads(looks: usize, is_vouched: bool) -> Vec<Need> {
        needs(looks, |pace, now, number| {
            let look = Look::of(number as u64, Cadence::default());
            pace.need_of_leader(now, look, Cadence::default(), Some(number.min(10) as u64), || is_vouched)
        })
    }

    #[test]
    fn a_quiet_leader_beats_at_every_second_look() {
        let all = leads(40, false);
        assert!(all[..26].iter().all(|need| *need == Need::Timers), "it has just written: {all:?}");
        assert!(all[26..].chunks(2).all(|pair| pair == [Need::Heartbeat, Need::Nothing]), "{all:?}");
    }

    #[test]
    fn its_node_vouches_for_a_quiet_leader() {
        let due: Vec<Need> = leads(62, true)[26..].iter().copied().step_by(2).collect();
        let expected = [Need::Pulse, Need::Pulse, Need::Pulse, Need::Pulse, Need::Pulse, Need::Heartbeat];
        assert!(due.chunks(6).all(|six| six == expected), "{due:?}");
    }

    #[test]
    fn a_leader_is_dormant_unless_it_is_used() {
        let (pace, start) = (Pace::default(), SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now());
        assert!(pace.is_dormant(start));
        pace.was_used.store(true, Ordering::Relaxed);
        assert_eq!([0, 1, 2].map(|halves| pace.is_dormant(start + DORMANT_AFTER / 2 * halves)), [false, false, true]);
    }

    #[test]
    fn a_follower_waits_longer_for_a_dormant_leader_unless_an_entry_has_come_since() {
        let looks_until_election = |has_entry: bool| {
            let mut contact = LeaderContact { replica: None, node: None, last: None };
            waits(&needs(30, |pace, now, number| {
                if number <= 1 {
                    (contact.replica, contact.node) = (Some(now), Some(HeardCall { at: now, is_dormant: true }));
                    contact.last = has_entry.then_some(number as u64);
                }
                pace.need_of_follower(now, Cadence::default(), Some(contact))
            }))
        };
        assert_eq!([true, false].map(looks_until_election), [10, 21]);
    }

    /// Returns the needs of a follower that hears its leader only at the first look, and the leader's node at `pulses`
    /// more.
    fn follows(pulses: usize) -> Vec<Need> {
        let mut contact = LeaderContact { replica: None, node: None, last: None };
        needs(24, |pace, now, number| {
            contact.replica.get_or_insert(now);
            contact.node = if number <= pulses { Some(HeardCall { at: now, is_dormant: false }) } else { contact.node };
            pace.need_of_follower(now, Cadence::default(), Some(contact))
        })
    }

    fn waits(needs: &[Need]) -> usize {
        let waits = needs.iter().take_while(|need| **need == Need::Nothing).count();
        assert_eq!(needs[waits], Need::Election, "{needs:?}");
        assert!(needs[waits + 1..].iter().all(|need| *need == Need::Timers), "{needs:?}");
        waits
    }

    #[test]
    fn a_follower_stands_for_election_once_its_leader_or_the_node_is_silent() {
        assert_eq!((waits(&follows(0)), waits(&follows(4))), (9, 13), "the lease, and one more heartbeat");
        assert_eq!(waits(&follows(23)), 19, "the node goes on without the leader");
        let remembered = Some(LeaderContact { replica: None, node: None, last: None });
        assert_eq!(waits(&needs(24, |pace, now, _| pace.need_of_follower(now, Cadence::default(), remembered))), 7);
    }

    #[test]
    fn a_follower_whose_machine_has_stalled_waits_for_the_next_heartbeat() {
        let stall = Duration::from_secs(5);
        let all = needs(8, |pace, now, number| {
            let heard = if number < 2 { now } else { now + stall };
            let contact = LeaderContact { replica: Some(heard), node: None, last: None };
            pace.need_of_follower(now + stall, Cadence::default(), Some(contact))
        });
        assert_eq!(all, [Need::Nothing; 8]);
    }
}
