//! Decides who should lead the groups that this node leads. Shards go home to the replica that the catalogue prefers,
//! or else to the best region that their placement names, so that leaders stay spread and near their users. A node that
//! is drained, or whose disk hangs or is short of space, hands all of them over. One that lacks a cold store hands over
//! the shards that need it.
//!
//! A transfer stops the writes of a shard for a moment, and may fail. So leaders go home only if the node there is sure
//! to take over, and never soon after another change.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::{Context, Instant, deadline};
use meridian_meta::{Catalogue, Command, Move, MovePhase};
use meridian_proto::v1;
use meridian_raft::{DiskLevel, Group, Machine, Successor};
use meridian_types::{GroupId, LogIndex, NodeId, ReplicaId};

use super::Control;
use crate::cold::peers::PeerStores;
use crate::join::formation::replica_id;
use crate::meta::{DISK_HANGS, MetaReplica};
use crate::process::Process;

/// Time between two passes when the catalogue does not change. A replica that lacks less than the writes of this time
/// can take over at once.
const PASS_EVERY: Duration = Duration::from_secs(1);
/// Time for which a node must have answered before leaders go home to it.
const STEADY: Duration = Duration::from_secs(10);
/// The same for a node that has just joined.
const STEADY_NEW: Duration = Duration::from_secs(60);
/// Time that a group keeps a leader before it goes home.
const SETTLED: Duration = Duration::from_secs(30);
/// The wait for going home doubles with every transfer that did not last, up to so many times.
const DOUBLED_MAX: u32 = 6;
/// A transfer has lasted if the group does not come back within this time.
const LASTED: Duration = Duration::from_secs(600);
/// Time that a group keeps a leader whose disk hangs. If all disks hang, leaders would change all the time otherwise.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// Time between two requests to take over the same group, longer than an election.
const ASK_EVERY: Duration = Duration::from_secs(2);
const STEP_MAX: Duration = Duration::from_secs(1);

/// Looks after the groups for as long as the node lives.
pub(crate) async fn run(control: Control) {
    let mut catalogues = control.meta.watch_catalogue();
    let mut levels = control.process.disk.levels();
    let mut keeper = LeaderKeeper {
        process: control.process.clone(),
        meta: control.meta.clone(),
        control,
        steady: BTreeMap::new(),
        last_node: None,
        led: BTreeMap::new(),
        started: None,
        peer_stores: PeerStores::default(),
    };
    loop {
        catalogues.mark_unchanged();
        keeper.pass().await;
        keeper.end_drains().await;
        let clock = &*keeper.process.env.clock;
        // If the present write of the log hangs, the next pass comes as soon as that is certain.
        let left = DISK_HANGS.checked_sub(keeper.meta.group.log_stalled()).filter(|left| !left.is_zero());
        let next = keeper.process.ticker.next(PASS_EVERY);
        let next = left.map_or(next, |left| next.min(clock.now() + left));
        tokio::select! {
            biased;
            _ = deadline(clock, next, catalogues.changed()) => {}
            Ok(()) = levels.changed() => {}
        }
    }
}

struct LeaderKeeper {
    process: Process,
    meta: MetaReplica,
    control: Control,
    /// Time from which leaders may go home to each other node, if it goes on answering.
    steady: BTreeMap<NodeId, Instant>,
    /// Highest id in the formed cluster at the pass before. Nodes with higher ones have joined since.
    last_node: Option<NodeId>,
    led: BTreeMap<GroupId, LedGroup>,
    /// Version of the catalogue when this node started. A drain that is not later was for this start.
    started: Option<u64>,
    peer_stores: PeerStores,
}

/// A group that this node has led at some pass.
#[derive(Clone, Debug)]
struct LedGroup {
    term: u64,
    since: Instant,
    /// Last entry of the log at the pass before.
    last: Option<LogIndex>,
    /// Time at which another replica was last asked to take over.
    asked: Option<Instant>,
    /// Time at which the group was last sent home.
    sent_home: Option<Instant>,
    /// Number of times in a row that it was sent home and soon came back.
    returned: u32,
}

impl LedGroup {
    fn new(term: u64, now: Instant) -> Self {
        Self { term, since: now, last: None, asked: None, sent_home: None, returned: 0 }
    }

    /// Returns the state after the group was led elsewhere and has come back.
    fn again(&self, term: u64, now: Instant) -> Self {
        let returned = match self.sent_home {
            None => self.returned,
            Some(sent) if now < sent + LASTED => self.returned + 1,
            Some(_) => 0,
        };
        Self { returned, ..Self::new(term, now) }
    }
}

/// Reason why this node should not lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reason {
    /// The node is drained, or leaves the cluster.
    Drained,
    DiskHangs,
    /// The disk is short of space.
    DiskSpace,
    /// The replica here is about to leave the group.
    Leaves,
    /// The node lacks the cold store of the shard.
    NoColdStore,
}

impl LeaderKeeper {
    async fn pass(&mut self) {
        let now = self.process.env.clock.now();
        let silent: Vec<NodeId> =
            self.process.raft.reachable().into_iter().filter(|(_, answers)| !answers).map(|(node, _)| node).collect();
        let catalogue = self.meta.catalogue();
        for node in catalogue.nodes().keys().filter(|node| **node != self.process.id) {
            let is_new = self.last_node.is_some_and(|last| *node > last);
            let from = self.steady.entry(*node).or_insert(now + if is_new { STEADY_NEW } else { STEADY });
            if silent.contains(node) {
                *from = (*from).max(now + STEADY);
            }
        }
        self.last_node = catalogue.nodes().keys().copied().next_back().filter(|_| catalogue.is_formed());
        let reason = match () {
            () if !catalogue.may_lead(self.process.id, self.process.clock.now()) => Some(Reason::Drained),
            () if self.meta.group.log_stalled() >= DISK_HANGS => Some(Reason::DiskHangs),
            () if self.process.disk.level() > DiskLevel::Enough => Some(Reason::DiskSpace),
            () => None,
        };
        if self.meta.is_leader() {
            let own = reason.is_none().then_some(self.process.id);
            let homes = catalogue.catalogue_homes(own).into_iter().map(replica_id).collect::<Vec<_>>();
            self.tend(&catalogue, &self.meta.group.clone(), &homes, reason, None, None).await;
        }
        for (shard, group) in self.control.replicas.all() {
            if let Some(shard) = catalogue.shards().get(&shard).filter(|_| group.is_leader()) {
                let members = group.members();
                let leaves = |moving: &&Move| match moving.phase {
                    MovePhase::Switching => true,
                    // The change had begun when the move was cancelled, and is finished.
                    MovePhase::Returning => members.voters.values().any(|node| moving.is_to(*node)),
                    _ => false,
                };
                let leaving = catalogue.move_of(shard.id).filter(leaves).and_then(|moving| moving.from);
                let leaving = leaving.map(|from| from.id);
                let own = group.spec().replica;
                let reason = (Some(own) == leaving).then_some(Reason::Leaves).or(reason);
                let reason =
                    reason.or(self.control.cold.lacks_store_of(&catalogue, shard.id).then_some(Reason::NoColdStore));
                let mut homes = catalogue.homes(shard, reason.is_none().then_some(own));
                homes.retain(|home| Some(*home) != leaving);
                self.tend(&catalogue, &group, &homes, reason, leaving, catalogue.cold_store_of(shard.id)).await;
            }
        }
    }

    /// Hands a group over if this node leads it and another one should, but never to the replica that is about to leave
    /// the group. `cold_store` is the one that its leader needs.
    async fn tend<M: Machine>(
        &mut self,
        catalogue: &Catalogue,
        group: &Group<M>,
        homes: &[ReplicaId],
        reason: Option<Reason>,
        leaving: Option<ReplicaId>,
        cold_store: Option<&str>,
    ) {
        let id = group.spec().group;
        let clock = &*self.process.env.clock;
        if !group.is_leader() {
            return;
        }
        let now = clock.now();
        let status = group.status();
        let led = self.led.entry(id).or_insert_with(|| LedGroup::new(status.term, now));
        if led.term != status.term {
            *led = led.again(status.term, now);
        }
        let before = std::mem::replace(&mut led.last, status.last);
        let wall = self.process.clock.now();
        let is_ready = |other: &Successor| before.is_some() && other.last >= before;
        let may_lead = |other: &&Successor| catalogue.may_lead(other.node, wall);
        let mut others = group.successors();
        others.retain(|other| Some(other.replica) != leaving);
        let own = self.process.disk.level();
        others.retain(|other| has_space_to_lead(group.disk_level(other.node), own, reason));
        let mut successors: Vec<Successor> = others.iter().filter(may_lead).copied().collect();
        if successors.is_empty() && (reason == Some(Reason::Leaves) || own >= DiskLevel::Full) {
            // A node that is drained or leaves has to lead, because this leader cannot change the voters, or has no
            // space.
            others.retain(|other| reason == Some(Reason::Leaves) || group.disk_level(other.node) < DiskLevel::Full);
            successors = others;
        }
        if let Some(store) = cold_store.filter(|_| reason.is_some() || !homes.is_empty()) {
            let having = self.peer_stores.having(&self.process, store, &successors).await;
            // For the other reasons, a leader that fails queries of cold rows is better than this one.
            if !having.is_empty() || matches!(reason, None | Some(Reason::NoColdStore)) {
                successors = having;
            }
        }
        let is_steady = |node| self.steady.get(&node).is_some_and(|from| now >= *from);
        let led_for = now.saturating_duration_since(led.since);
        let next = next_leader(led, led_for, homes, reason, &successors, is_ready, is_steady);
        let Some(next) = next.filter(|_| led.asked.is_none_or(|asked| now >= asked + ASK_EVERY)) else { return };
        led.asked = Some(now);
        led.sent_home = reason.is_none().then_some(now);
        tracing::info!(node = %self.process.id, group = %id, to = %next.node, ?reason, "a group is handed over");
        if let Ok(Err(error)) = deadline(clock, now + STEP_MAX, group.transfer_leader(next.replica)).await {
            tracing::warn!(group = %id, %error, "the group is not handed over");
        }
    }

    /// Ends the drain of this node that began before it started, once it is back in service. As leader of the
    /// catalogue, also ends drains whose time is over.
    async fn end_drains(&mut self) {
        let clock = &*self.process.env.clock;
        let context = Context::own(clock.now() + STEP_MAX);
        if self.started.is_none() {
            self.started = self.process.client.refresh(&context).await.ok().map(|map| map.version);
        }
        let catalogue = self.meta.catalogue();
        let started = self.started.unwrap_or(0);
        if let Some(drain) = catalogue.drains().get(&self.process.id).filter(|drain| drain.begun <= started)
            && self.control.ready().is_ok()
        {
            let request = v1::DrainNodeRequest { node: self.process.id.0, span: 0, begun: drain.begun };
            match self.process.client.drain_node(&context, request).await {
                Ok(()) => tracing::info!(node = %self.process.id, "this node is back, and may lead again"),
                Err(failure) => tracing::debug!(%failure, "the drain of this node is ended later"),
            }
        }
        if !self.meta.is_leader() {
            return;
        }
        let wall = self.process.clock.now();
        for (node, drain) in catalogue.drains().iter().filter(|(_, drain)| drain.until <= wall) {
            let over = Command::Undrain { node: *node, begun: Some(drain.begun) };
            drop(self.meta.command(&over, clock.now() + STEP_MAX).await);
        }
    }
}

/// True if a node whose disk is at the level `other` may take over from this one. It must not want to hand back.
fn has_space_to_lead(other: DiskLevel, own: DiskLevel, reason: Option<Reason>) -> bool {
    match reason {
        None | Some(Reason::NoColdStore) => other == DiskLevel::Enough,
        Some(Reason::DiskSpace) => other < own.min(DiskLevel::Full),
        Some(Reason::Drained | Reason::DiskHangs) => other < DiskLevel::Full || own >= DiskLevel::Full,
        Some(Reason::Leaves) => true,
    }
}

/// Returns the replica that should lead in place of this one. `homes` are better than this one, the best first, and
/// `successors` are those that may lead, the longest log first.
fn next_leader(
    led: &LedGroup,
    led_for: Duration,
    homes: &[ReplicaId],
    reason: Option<Reason>,
    successors: &[Successor],
    is_ready: impl Fn(&Successor) -> bool,
    is_steady: impl Fn(NodeId) -> bool,
) -> Option<Successor> {
    let at = |home: &ReplicaId| successors.iter().find(|other| other.replica == *home && is_ready(other));
    let at_home = homes.iter().find_map(at);
    let next = match reason {
        Some(Reason::Drained | Reason::Leaves) => at_home.or(successors.first()),
        Some(Reason::DiskSpace | Reason::NoColdStore) => at_home.or(successors.iter().find(|other| is_ready(other))),
        Some(Reason::DiskHangs) => at_home.or(successors.first()).filter(|_| led_for >= STALLED_AFTER),
        None => {
            let settled = SETTLED * 2_u32.pow(led.returned.min(DOUBLED_MAX));
            let mut steady = homes.iter().filter_map(at).filter(|other| is_steady(other.node));
            steady.next().filter(|_| led_for >= settled)
        }
    };
    next.copied()
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    const HOME: ReplicaId = ReplicaId(3);
    const SECOND: ReplicaId = ReplicaId(4);

    fn successor(id: u32, last: u64) -> Successor {
        Successor { replica: ReplicaId(id.into()), node: NodeId(id), last: Some(LogIndex(last)) }
    }

    /// Returns the node to which a group goes that has been led for so many seconds.
    fn next(
        seconds: u64,
        returned: u32,
        reason: Option<Reason>,
        successors: &[Successor],
        steady: bool,
    ) -> Option<u32> {
        let since = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now();
        let led = LedGroup { returned, ..LedGroup::new(1, since) };
        let is_ready = |other: &Successor| other.last >= Some(LogIndex(90));
        let led_for = Duration::from_secs(seconds);
        let next = next_leader(&led, led_for, &[HOME, SECOND], reason, successors, is_ready, |_| steady);
        next.map(|next| next.node.0)
    }

    #[test]
    fn a_leader_goes_home_once_all_is_calm() {
        let others = [successor(2, 100), successor(3, 95)];
        assert_eq!(next(30, 0, None, &others, true), Some(3));
        assert_eq!(next(29, 0, None, &others, true), None, "the leader has just changed");
        assert_eq!(next(30, 0, None, &others, false), None, "the node at home has just come back");
        assert_eq!(next(30, 0, None, &[successor(2, 100), successor(3, 50)], true), None, "home lacks entries");
        assert_eq!(next(30, 0, None, &others[..1], true), None, "home does not answer");
        assert_eq!((next(100, 2, None, &others, true), next(120, 2, None, &others, true)), (None, Some(3)));
        let second = [successor(2, 100), successor(4, 95)];
        assert_eq!(next(30, 0, None, &second, true), Some(4), "the best home does not answer");
    }

    /// Nodes run for months, and every restart of a home moves its leaders there and back.
    #[test]
    fn only_transfers_that_did_not_last_make_it_wait_longer() {
        let start = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now();
        let sent = LedGroup { sent_home: Some(start), returned: 2, ..LedGroup::new(1, start) };
        let returned = |led: &LedGroup, seconds| led.again(2, start + Duration::from_secs(seconds)).returned;
        assert_eq!((returned(&sent, 5), returned(&sent, 600)), (3, 0));
        assert_eq!(returned(&LedGroup { sent_home: None, ..sent }, 5), 2, "it was not sent");
    }

    #[test]
    fn a_node_that_should_not_lead_hands_over_to_whom_it_can() {
        let others = [successor(2, 100), successor(3, 95)];
        assert_eq!(next(0, 0, Some(Reason::Drained), &others, false), Some(3));
        assert_eq!(next(0, 0, Some(Reason::Drained), &[successor(2, 50), successor(3, 10)], false), Some(2));
        assert_eq!(next(0, 0, Some(Reason::Drained), &[], true), None, "nobody else may lead");
        assert_eq!(next(4, 0, Some(Reason::DiskHangs), &others, true), None);
        assert_eq!(next(5, 0, Some(Reason::DiskHangs), &others, true), Some(3));
    }
}
