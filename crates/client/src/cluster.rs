//! Handle to a cluster. Follows the catalogue, knows the leaders, and retries calls that certainly were not applied or
//! are safe to repeat.

mod access; // tokens and limits
mod admin; // changes of the catalogue
mod attempt; // one call to one node
mod backups; // calls for backups
mod bounded_read; // reads from any replica
mod continuous; // continuous queries
mod count; // counts of rows
mod coverage; // reads by a map from before a resize
pub(crate) mod delete; // deletes in one shard
mod distance; // round trips to nodes
mod extra_voter; // the node that is asked only to confirm a read
mod follow; // the watch of the catalogue
mod job_calls; // the call that jobs share
pub(crate) mod map; // the map of the cluster
mod names; // lists of names
mod nodes; // channels to nodes
pub(crate) mod operations; // renames, settings and reports
mod outage; // reasons why a shard does not serve
pub(crate) mod propose; // writes to shards
mod proximity; // rank of each node
mod replica_search; // order in which replicas are asked
mod rollback; // notices nodes with an older directory
mod rule_store; // recording and alerting rules
pub(crate) mod scan; // reads from shards
mod scan_stream; // streams that scans reuse
mod scope; // staleness bound and session of a request
pub(crate) mod seal; // writes at the border of a resize
pub(crate) mod shard_changes; // changes of shards
pub(crate) mod tags; // tags of a measurement
mod task_store; // Flux tasks
pub(crate) mod time; // the time of the cluster
mod votes; // confirms leaders by a majority

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_env::{Backoff, Context, Distances, Env, Instant, ThreadSafe, deadline};
use meridian_proto::{CLUSTER_KEY, failure_of, leader_of};
use meridian_types::{Code, Failure, GroupId, Kind, NodeId, ShardId};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tonic::Status;

use self::coverage::Coverage;
use self::distance::ProbeResult;
use self::follow::follow;
use self::map::Map;
use self::nodes::Channels;
use self::propose::Pipes;
use self::time::CorrectedClock;

pub(crate) use bounded_read::FailedRead;
pub(crate) use coverage::epochs_of;
pub(crate) use proximity::{Liveness, Proximity};
pub use scope::{ReadScope, SessionFloor};

/// Pauses between attempts. They are short, because each one may prolong a failover.
pub(crate) const BACKOFF: Backoff = Backoff::from_millis(10, 200);
/// Redirects that a call follows without a pause. Two nodes may name each other as the leader for a while.
const MOVES_MAX: u32 = 3;
/// Longest wait for a version of the catalogue before another node is watched, if that is within the region.
const WATCH_LAG_MAX: Duration = Duration::from_millis(700);
/// Additional time for a distant node, in round trips. Its connection is opened first, and it asks other nodes that are
/// as far away.
const ROUND_TRIPS: u32 = 4;
/// A group that has answered before, and then answers no call for this long, has probably lost its majority. Calls wait
/// no longer than `LOST_WAIT_MAX` for it. A group that has never answered may be starting.
const LOST_AFTER: Duration = Duration::from_secs(8);
const LOST_WAIT_MAX: Duration = Duration::from_secs(1);
/// Failed calls that are farther apart say nothing about the time between them.
const LOST_GAP_MAX: Duration = Duration::from_secs(10);

/// Handle to a cluster for its clients. Clones share everything.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub(crate) inner: ThreadSafe<Arc<Inner>>,
    scope: Option<Arc<ReadScope>>,
    coverage: Option<Arc<Coverage>>,
    /// True if scans also bring the tags of their measurement.
    scans_tags: bool,
}

/// State behind all handles.
#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) env: Env,
    pub(crate) channels: Channels,
    pub(crate) pipes: Pipes,
    pub(crate) clock: Arc<CorrectedClock>,
    pub(crate) map: watch::Sender<Arc<Map>>,
    /// Notified when a caller waits for a version that the watched node has not reported.
    pub(crate) behind: Notify,
    leaders: Mutex<BTreeMap<GroupId, NodeId>>,
    /// Groups that have answered once. For those that no longer do: the time since when, and the time when this was
    /// last seen.
    unanswered: Mutex<BTreeMap<GroupId, Option<(Instant, Instant)>>>,
    /// Time of each node's last answer.
    heard: Mutex<BTreeMap<NodeId, Instant>>,
    /// Time of each node's last answer other than that it does not lead.
    served: Mutex<BTreeMap<NodeId, Instant>>,
    /// Time until which a node counts as working after its last report.
    at_work: Mutex<BTreeMap<NodeId, Instant>>,
    pub(crate) distances: Distances<NodeId>,
    /// Time until which scans are not asked for the version of the catalogue, because their nodes could not confirm it.
    pub(crate) version_apart: Mutex<Option<Instant>>,
    /// Nodes that did not answer the last call, with the time until which redirects to them are ignored. Others are
    /// asked first. The flag is true if the call failed at once, so that asking again costs little.
    silent: Mutex<BTreeMap<NodeId, (Instant, bool)>>,
    pub(crate) probes: Mutex<BTreeMap<NodeId, ProbeResult>>,
    /// Nodes for which a long call waits, and which the next probes must therefore ask.
    awaited: Mutex<BTreeSet<NodeId>>,
    /// True in a node. In a large cluster, it measures only those that it has called.
    calls_few_nodes: bool,
    /// Region of this process, if it has named one.
    region: Mutex<Option<String>>,
    /// True once there is a region, or a read with a staleness bound. The catalogue is then watched on a near node.
    pub(crate) reads_nearby: AtomicBool,
    /// Set while no cluster is followed, because the seeds belong to different ones.
    pub(crate) conflict: watch::Sender<Option<Failure>>,
}

impl Inner {
    /// Starts without a map, which [`follow`] fetches.
    fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            channels: Channels::new(env.clone()),
            pipes: Pipes::default(),
            clock: Arc::new(CorrectedClock::new(Arc::clone(&env.clock))),
            map: watch::Sender::new(Arc::default()),
            behind: Notify::new(),
            leaders: Mutex::default(),
            unanswered: Mutex::default(),
            heard: Mutex::default(),
            served: Mutex::default(),
            at_work: Mutex::default(),
            distances: Distances::default(),
            version_apart: Mutex::default(),
            silent: Mutex::default(),
            probes: Mutex::default(),
            awaited: Mutex::default(),
            calls_few_nodes: false,
            region: Mutex::default(),
            reads_nearby: AtomicBool::new(false),
            conflict: watch::Sender::new(None),
        }
    }

    /// Records that a call to `group`, begun at `since`, has no answer yet. Returns true if it is time to give up.
    fn note_no_answer(&self, group: GroupId, since: Instant) -> bool {
        let (now, mut lost) = (self.env.clock.now(), self.unanswered.lock());
        let Some(lost) = lost.get_mut(&group) else { return false };
        // The group may have served until a moment ago, however old the call is.
        let (first, last) = lost.get_or_insert((now, now));
        if now > *last + LOST_GAP_MAX {
            *first = now;
        }
        *last = now;
        now > *first + LOST_AFTER && now > since + LOST_WAIT_MAX
    }

    /// Removes a node that has answered from the silent ones.
    pub(crate) fn note_answer(&self, node: NodeId) {
        self.silent.lock().remove(&node);
    }
}

/// Longest wait for one attempt of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AttemptLimit {
    /// As long as the caller waits. The call must not be repeated.
    UntilDeadline,
    /// As long as such an answer may take. The call may be repeated.
    Repeatable,
    /// The same for a call that changes nothing, so that its outcome is never unknown.
    ShortRead,
    /// As long as the node answers probes. For a long read that sends no signs of work.
    WhileReachable,
    /// As long as the node shows that it is at work. A repeated call would begin the same work again.
    WhileAtWork,
}

/// A failed attempt of a call.
pub(crate) struct FailedAttempt {
    pub(crate) failure: Failure,
    /// The leader, if the node that was asked has named one.
    pub(crate) leader: Option<NodeId>,
}

impl FailedAttempt {
    /// Converts the status of a call. With `sent`, the request may have arrived, unless no connection was made.
    pub(crate) fn status(status: &Status, sent: bool) -> Self {
        let mut cause = std::error::Error::source(status);
        let mut connected = true;
        while let Some(error) = cause {
            connected &= !error.is::<tonic::ConnectError>();
            cause = error.source();
        }
        let failure = if !connected {
            Failure::new(Code::Unreachable, status.message())
        } else if status.metadata().contains_key(CLUSTER_KEY) || failure_of(status, sent).code == Code::Tls {
            // A node of another cluster has refused the call, or one that now requires TLS. Others may still serve.
            Failure { code: Code::Unreachable, ..failure_of(status, false) }
        } else {
            failure_of(status, sent)
        };
        Self { failure, leader: leader_of(status) }
    }
}

impl Cluster {
    /// Follows the catalogue of the cluster to which the nodes at `seeds` belong (`host:port` of their gRPC), for as
    /// long as a clone of the handle is held. While they belong to different clusters, all calls fail.
    pub fn connect(env: &Env, seeds: Vec<String>) -> Self {
        Self::start(Inner::new(env), seeds)
    }

    /// Like [`Cluster::connect`], for a caller that knows the id of its cluster.
    #[doc(hidden)]
    pub fn connect_to(env: &Env, cluster: &str, seeds: Vec<String>) -> Self {
        let inner = Inner::new(env);
        inner.channels.bind(cluster);
        Self::start(inner, seeds)
    }

    /// Like [`Cluster::connect_to`], for a node, which seldom calls another one than the leader of the catalogue.
    #[doc(hidden)]
    pub fn connect_node(env: &Env, cluster: &str, seeds: Vec<String>) -> Self {
        let inner = Inner { calls_few_nodes: true, ..Inner::new(env) };
        inner.channels.bind(cluster);
        Self::start(inner, seeds)
    }

    /// Resolves if the seeds turn out to belong to different clusters. That never happens once there is a map.
    #[doc(hidden)]
    pub async fn conflict(&self) -> Failure {
        let mut conflicts = self.inner.conflict.subscribe();
        let conflict = conflicts.wait_for(Option::is_some).await.expect("the sender lives as long as self");
        conflict.clone().expect("waited for")
    }

    fn new(inner: Inner) -> Self {
        Self { inner: ThreadSafe::new(Arc::new(inner)), scope: None, coverage: None, scans_tags: false }
    }

    fn start(inner: Inner, seeds: Vec<String>) -> Self {
        let cluster = Self::new(inner);
        cluster.inner.env.spawn(follow(Arc::downgrade(&cluster.inner), seeds.into_iter().map(Arc::from).collect()));
        cluster.inner.env.spawn(distance::follow(Arc::downgrade(&cluster.inner)));
        cluster
    }

    /// Returns the newest map that is known here.
    pub fn map(&self) -> Arc<Map> {
        Arc::clone(&self.inner.map.borrow())
    }

    /// Returns the map once it has at least `version`.
    pub async fn map_at(&self, context: &Context, version: u64) -> Result<Arc<Map>, Failure> {
        let clock = &*self.inner.env.clock;
        let mut updates = self.inner.map.subscribe();
        while clock.now() < context.deadline {
            let lag_max = WATCH_LAG_MAX + ROUND_TRIPS * self.inner.distances.farthest();
            let end = context.deadline.min(clock.now() + lag_max);
            if let Ok(Ok(map)) = deadline(clock, end, updates.wait_for(|map| map.version >= version)).await {
                return Ok(Arc::clone(&map));
            }
            // The watched node may be cut off from the others, so another one is watched. A watch that begins later is
            // not to blame.
            self.inner.behind.notify_waiters();
        }
        let conflict = self.inner.conflict.borrow().clone();
        Err(conflict
            .unwrap_or_else(|| Failure::new(Code::NotReady, "the catalogue has not reached this process in time")))
    }

    /// Returns a map that holds everything acknowledged anywhere before this call, or before the staleness bound of
    /// [`Cluster::within`].
    pub async fn refresh(&self, context: &Context) -> Result<Arc<Map>, Failure> {
        let version = self.recent_version(context).await?;
        self.map_at(context, version).await
    }

    /// Calls the node that should lead `group`, then the others, until the call succeeds, its failure is final, or the
    /// deadline passes. An unknown outcome is retried too, except with [`AttemptLimit::UntilDeadline`]. If the group
    /// has long had no leader, gives up after a moment.
    pub(crate) async fn on_leader<'a, T>(
        &'a self,
        context: &'a Context,
        group: GroupId,
        patience: AttemptLimit,
        call: impl Fn(NodeId, Arc<str>) -> BoxFuture<'a, Result<T, FailedAttempt>>,
    ) -> Result<T, Failure> {
        let clock = &*self.inner.env.clock;
        let mut maybe_applied = None;
        let mut last = Failure::new(Code::NoLeader, format!("{group} has no reachable leader within the timeout"));
        let (began, mut moves) = (clock.now(), 0);
        for attempt in 0_u32.. {
            if let Some((node, address)) = self.target(group, attempt) {
                let tried = match self.try_on(context, node, patience, call(node, address)).await {
                    Ok(value) => {
                        self.inner.leaders.lock().insert(group, node);
                        self.inner.unanswered.lock().insert(group, None);
                        return Ok(value);
                    }
                    Err(tried) => tried,
                };
                self.note_leader(group, node, tried.leader);
                match tried.failure.kind() {
                    // The same bytes would get the same answer.
                    _ if matches!(tried.failure.code, Code::SendKeys | Code::StaleCatalogue) => {
                        return Err(tried.failure);
                    }
                    // The node has retried, and all replicas share the store.
                    _ if tried.failure.code == Code::ColdStore => return Err(tried.failure),
                    // A redirect does not say why the call fails.
                    Kind::Retry if tried.failure.code == Code::Moved && tried.leader.is_some() => {
                        last.retry_after_ms = last.retry_after_ms.or(tried.failure.retry_after_ms);
                    }
                    Kind::Retry => last = tried.failure,
                    // An earlier attempt may have been applied, and this refusal says nothing about it.
                    Kind::Overloaded if maybe_applied.is_some() => {}
                    Kind::Fix if tried.failure.code == Code::SeriesLimit && maybe_applied.is_some() => {}
                    Kind::Unknown
                        if patience != AttemptLimit::UntilDeadline && tried.failure.code != Code::SessionExpired =>
                    {
                        maybe_applied = Some(tried.failure);
                    }
                    _ => return Err(tried.failure),
                }
                if group != GroupId::META && self.map().is_removed(ShardId(group.0)) {
                    return Err(maybe_applied.unwrap_or_else(|| removed(ShardId(group.0))));
                }
                if moves < MOVES_MAX && self.known_leader(group).is_some() {
                    moves += 1;
                    continue;
                }
            }
            moves = 0;
            let pause = BACKOFF.pause(&self.inner.env.rng, attempt);
            if self.inner.note_no_answer(group, began) || clock.now() + pause >= context.deadline {
                break;
            }
            clock.sleep(pause).await;
        }
        let conflict = self.inner.conflict.borrow().clone();
        Err(conflict.unwrap_or_else(|| self.explain(group, maybe_applied.unwrap_or(last))))
    }

    /// Chooses the node for this attempt: the last known leader, otherwise the replicas in turn, the preferred one
    /// first. Nodes that were silent are asked only if all were, or if they had refused at once and may be back.
    fn target(&self, group: GroupId, attempt: u32) -> Option<(NodeId, Arc<str>)> {
        if let Some(leader) = self.known_leader(group) {
            return Some(leader);
        }
        let map = self.map();
        let candidates: Vec<NodeId> = match map.shards.get(&ShardId(group.0)) {
            Some(shard) => shard.preferred.into_iter().chain(shard.replicas.values().copied()).collect(),
            None => map.nodes.keys().copied().collect(),
        };
        let (silent, now) = (self.inner.silent.lock(), self.inner.env.clock.now());
        let may_be_back = |(until, was_quick): &(Instant, bool)| *was_quick && attempt > 0 && *until <= now;
        let heard: Vec<NodeId> =
            candidates.iter().copied().filter(|node| silent.get(node).is_none_or(may_be_back)).collect();
        let candidates = if heard.is_empty() { candidates } else { heard };
        let node = *candidates.get(attempt as usize % candidates.len().max(1))?;
        map.nodes.get(&node).map(|n| (node, Arc::clone(&n.data_address)))
    }

    /// Returns the last known leader of `group`, and its address.
    pub(crate) fn known_leader(&self, group: GroupId) -> Option<(NodeId, Arc<str>)> {
        let node = self.inner.leaders.lock().get(&group).copied()?;
        self.map().nodes.get(&node).map(|known| (node, Arc::clone(&known.data_address)))
    }

    /// Records the leader of a group that the node `asked` has named, or that it named none.
    pub(crate) fn note_leader(&self, group: GroupId, asked: NodeId, leader: Option<NodeId>) {
        let now = self.inner.env.clock.now();
        let is_doubted = |node: &NodeId| self.inner.silent.lock().get(node).is_some_and(|(until, _)| *until > now);
        let mut leaders = self.inner.leaders.lock();
        match leader.filter(|leader| *leader != asked && !is_doubted(leader)) {
            Some(leader) => leaders.insert(group, leader),
            None => leaders.remove(&group),
        };
    }
}

/// Makes the failure for a call to a shard that no longer exists. The caller plans again by the map at hand.
pub(crate) fn removed(shard: ShardId) -> Failure {
    Failure::new(Code::StaleCatalogue, format!("{shard} was removed"))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use meridian_env::{Rng, sim::SimHost};

    use super::*;
    use crate::cluster::map::Node;

    #[tokio::test(start_paused = true)]
    async fn a_group_that_is_long_without_a_leader_is_not_waited_for() {
        let env = SimHost::new("client", &Rng::from_seed(1)).env();
        let cluster = Cluster::new(Inner::new(&env));
        let node =
            Node { region: "".into(), data_address: "".into(), raft_address: "".into(), http_address: "".into() };
        let mut map = Map::default();
        map.nodes = Arc::new([(NodeId(1), node)].into());
        cluster.inner.map.send_replace(Arc::new(map));

        let waits = async |is_led: bool| {
            let began = env.clock.now();
            let context = Context { principal: "test".into(), deadline: began + Duration::from_secs(30), trace: None };
            let call = |_, _| {
                let failed = FailedAttempt { failure: Failure::new(Code::NoLeader, "as told"), leader: None };
                async move { if is_led { Ok(()) } else { Err(failed) } }.boxed()
            };
            let answered = cluster.on_leader(&context, GroupId(1), AttemptLimit::Repeatable, call).await;
            assert_eq!(answered.map_err(|failure| failure.code), if is_led { Ok(()) } else { Err(Code::NoLeader) });
            (env.clock.now() - began).as_secs()
        };
        assert_eq!(waits(false).await, 29, "it may be starting");
        assert_eq!((waits(true).await, waits(false).await), (0, 8), "an election may take long");
        assert_eq!((waits(false).await, waits(false).await), (1, 1));
        assert_eq!((waits(true).await, waits(false).await), (0, 8), "it had a leader in between");
        env.clock.sleep(Duration::from_secs(60)).await;
        assert_eq!(waits(false).await, 8, "nobody has asked since");
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_is_asked_once_it_is_named_and_a_dead_one_now_and_then() {
        let env = SimHost::new("client", &Rng::from_seed(1)).env();
        let cluster = Cluster::new(Inner::new(&env));
        let node =
            Node { region: "".into(), data_address: "".into(), raft_address: "".into(), http_address: "".into() };
        let nodes = [1, 2, 3].map(NodeId);
        let [dead, second, third] = nodes;
        let mut map = Map::default();
        map.nodes = Arc::new(nodes.map(|id| (id, node.clone())).into());
        cluster.inner.map.send_replace(Arc::new(map));

        let (start, elected_after) = (env.clock.now(), Duration::from_millis(700));
        let (calls, leader) = (Mutex::new(Vec::new()), Mutex::new(None));
        let call = |node, _| {
            let at = env.clock.now() - start;
            calls.lock().push((node, at));
            // The first node that is asked after the election names the other one as the leader.
            let mut leader = leader.lock();
            if at >= elected_after && node != dead {
                leader.get_or_insert(if node == second { third } else { second });
            }
            let named = leader.unwrap_or(dead);
            let failed = |code, leader| Err(FailedAttempt { failure: Failure::new(code, "as told"), leader });
            let answer = match node {
                _ if node == dead => failed(Code::Unreachable, None),
                _ if node == named => Ok(node),
                _ => failed(Code::Moved, Some(named)),
            };
            async { answer }.boxed()
        };
        let context = Context { principal: "test".into(), deadline: start + Duration::from_secs(10), trace: None };
        let answered = cluster.on_leader(&context, GroupId(1), AttemptLimit::Repeatable, call).await;

        let calls = calls.into_inner();
        assert_eq!(answered.ok(), *leader.lock());
        let [.., (_, named_at), (_, asked_at)] = calls[..] else { panic!("too few calls: {calls:?}") };
        assert!(named_at == asked_at && asked_at < elected_after + BACKOFF.longest, "{calls:?}");
        assert!(calls.iter().filter(|(node, _)| *node == dead).count() <= 7, "{calls:?}");
    }
}
