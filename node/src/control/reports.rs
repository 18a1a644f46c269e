//! Knowledge of the other nodes that the rebalancer needs and the catalogue does not have: who is silent, and how large
//! and busy the shards are. It is kept in memory, so each new leader of the catalogue asks again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use meridian_env::{Context, Instant};
use meridian_meta::{Reports, ShardUsage};
use meridian_proto::v1;
use meridian_types::{GroupId, NodeId, ShardId};
use parking_lot::Mutex;

use super::Control;

/// Time after which others take the place of a silent node.
const SILENT_MAX: Duration = Duration::from_secs(300);
/// Age at which the report of a node is asked for again.
const REPORT_EVERY: Duration = Duration::from_secs(60);
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Time since which each silent node has not answered this one.
#[derive(Debug, Default)]
pub(crate) struct Silence(Mutex<BTreeMap<NodeId, Instant>>);

impl Silence {
    pub(crate) fn observe(&self, reachable: &[(NodeId, bool)], now: Instant) {
        let mut since = self.0.lock();
        since.retain(|node, _| reachable.contains(&(*node, false)));
        for (node, _) in reachable.iter().filter(|(_, answers)| !answers) {
            since.entry(*node).or_insert(now);
        }
    }

    /// Returns the nodes that have not answered for at least this time.
    fn longer_than(&self, span: Duration, now: Instant) -> BTreeSet<NodeId> {
        self.0.lock().iter().filter(|(_, since)| now >= **since + span).map(|(node, _)| *node).collect()
    }
}

/// The last report of each node.
#[derive(Debug, Default)]
pub(crate) struct UsageReports(Mutex<BTreeMap<NodeId, UsageReport>>);

#[derive(Debug)]
struct UsageReport {
    at: Instant,
    shards: Vec<(ShardId, ShardUsage)>,
}

impl UsageReports {
    fn record(&self, node: NodeId, replicas: &[v1::GroupState], at: Instant) {
        let usage = |state: &v1::GroupState| {
            (ShardId(state.group), ShardUsage { bytes: state.file_bytes, points_per_second: state.points_per_second })
        };
        let shards = replicas.iter().filter(|state| state.group != GroupId::META.0).map(usage).collect();
        self.0.lock().insert(node, UsageReport { at, shards });
    }

    /// Returns the highest figures of each shard, because a new copy has not seen all of it yet.
    fn by_shard(&self) -> BTreeMap<ShardId, ShardUsage> {
        let mut all = BTreeMap::<ShardId, ShardUsage>::new();
        for (shard, copy) in self.0.lock().values().flat_map(|report| &report.shards) {
            let usage = all.entry(*shard).or_default();
            usage.bytes = usage.bytes.max(copy.bytes);
            usage.points_per_second = usage.points_per_second.max(copy.points_per_second);
        }
        all
    }
}

impl Control {
    /// Returns what this node knows of the others.
    pub(crate) fn reports(&self) -> Reports {
        let now = self.env.clock.now();
        Reports {
            now: self.process.clock.now(),
            absent: self.silence.longer_than(Duration::ZERO, now),
            silent: self.silence.longer_than(SILENT_MAX, now),
            usage: self.usage.by_shard(),
        }
    }

    /// Asks the live nodes for their reports, where these are old or from before `since`. Returns true if all answered.
    pub(crate) async fn collect_reports(&self, since: Instant) -> bool {
        let now = self.env.clock.now();
        let catalogue = self.meta.catalogue();
        let absent = self.silence.longer_than(Duration::ZERO, now);
        self.usage.0.lock().retain(|node, _| catalogue.nodes().contains_key(node));
        let is_recent = |report: &UsageReport| report.at >= since && now < report.at + REPORT_EVERY;
        let is_due = |node: &NodeId| !absent.contains(node) && !self.usage.0.lock().get(node).is_some_and(is_recent);
        let due: Vec<NodeId> = catalogue.nodes().keys().copied().filter(is_due).collect();
        let context = &Context::own(now + ANSWER_MAX);
        let ask = |node| async move {
            let status = self.process.client.short_node_status(context, node).await;
            status.map(|status| self.usage.record(node, &status.groups, now))
        };
        join_all(due.into_iter().map(ask)).await.iter().all(Result::is_ok)
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    #[test]
    fn silence_counts_from_its_beginning() {
        let start = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now();
        let (silence, at) = (Silence::default(), |seconds| start + Duration::from_secs(seconds));
        let (two, three) = (NodeId(2), NodeId(3));
        let silent =
            |span, now| silence.longer_than(Duration::from_secs(span), at(now)).into_iter().collect::<Vec<_>>();
        silence.observe(&[(two, false), (three, true)], at(0));
        silence.observe(&[(two, false), (three, false)], at(10));
        assert_eq!((silent(0, 10), silent(10, 10), silent(11, 10)), (vec![two, three], vec![two], vec![]));
        silence.observe(&[(two, true), (three, false)], at(11));
        assert_eq!(silent(0, 11), [three], "it is back");
        silence.observe(&[], at(12));
        assert_eq!(silent(0, 12), [], "it was removed");
    }

    #[test]
    fn a_shard_is_as_large_and_busy_as_its_copies_last_said() {
        let (now, reports) = (SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now(), UsageReports::default());
        let copy = |group, file_bytes, points_per_second| v1::GroupState {
            group,
            file_bytes,
            points_per_second,
            ..Default::default()
        };
        reports.record(NodeId(1), &[copy(1, 999, 999), copy(2, 9, 9)], now);
        reports.record(NodeId(1), &[copy(0, 7, 0), copy(1, 500, 2)], now);
        reports.record(NodeId(2), &[copy(1, 30, 40)], now);
        assert_eq!(reports.by_shard(), [(ShardId(1), ShardUsage { bytes: 500, points_per_second: 40 })].into());
    }
}
