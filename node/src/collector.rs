//! Figures of the groups and of the log, read at each scrape. Names: `docs/reference/metrics.md`.
//!
//! Never waits for a machine's lock, because `apply` holds it for as long as it computes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use meridian_meta::Catalogue;
use meridian_proto::v1;
use meridian_raft::{Group, GroupStatus, LogFigures, Machine};
use meridian_types::{LogIndex, NodeId, ReplicaId, ShardId, Timestamp};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use crate::backup::Backups;
use crate::replicas::Replicas;
use crate::write::WritePath;

/// Sources of the figures.
pub(crate) struct NodeCollector {
    pub(crate) replicas: Replicas,
    pub(crate) backups: Backups,
    pub(crate) writes: WritePath,
}

impl fmt::Debug for NodeCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeCollector").finish_non_exhaustive()
    }
}

/// Figures of one group, from this node's replica.
struct GroupRow {
    name: String,
    status: GroupStatus,
    log_bytes: u64,
    /// True if enough voters answer for the group to accept reads and writes.
    has_majority: bool,
    /// Number of voters on nodes that do not answer, and of replicas that still catch up to become voters.
    missing: usize,
    /// Node of each replica.
    nodes: BTreeMap<ReplicaId, NodeId>,
}

fn row<M: Machine>(name: String, group: &Group<M>, silent: &BTreeSet<NodeId>) -> GroupRow {
    let members = group.members();
    let filling = members.learners.keys().filter(|replica| !group.is_reader(**replica)).count();
    let missing = members.voters.values().filter(|node| silent.contains(node)).count() + filling;
    let (status, log_bytes, has_majority) = (group.status(), group.log_bytes(), group.hears_majority());
    let nodes = members.voters.into_iter().chain(members.learners).collect();
    GroupRow { name, status, log_bytes, has_majority, missing, nodes }
}

impl NodeCollector {
    fn rows(&self) -> Vec<GroupRow> {
        let process = &self.replicas.process;
        let meta = &self.replicas.meta.group;
        let silent =
            process.raft.reachable().into_iter().filter(|(_, answers)| !answers).map(|(node, _)| node).collect();
        let shards: Vec<_> = self.replicas.running.read().values().cloned().collect();
        let shards = shards.iter().map(|group| row(ShardId(group.spec().group.0).to_string(), group, &silent));
        let meta = row(meta.spec().group.to_string(), meta, &silent);
        std::iter::once(meta).chain(shards).collect()
    }
}

impl Collector for NodeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let process = &self.replicas.process;
        let catalogue = self.replicas.meta.catalogue();
        let help = "Bytes of proposals in progress, from their arrival until they are applied";
        gauge(&mut encoder, "meridian_node_proposal_bytes", help, self.writes.held_bytes() as u64)?;
        let help = "Replicas that left service because of their files";
        gauge(&mut encoder, "meridian_node_damaged_replicas", help, self.replicas.damages.lock().len() as u64)?;
        let help = "Memory of answers that scans have computed and not sent yet";
        gauge(&mut encoder, "meridian_node_scan_memory_bytes", help, process.scan_memory.held() as u64)?;
        let help = "Memory of the writes that are kept for readers of the change feed";
        gauge(&mut encoder, "meridian_node_change_buffer_bytes", help, self.replicas.change_buffers.bytes() as u64)?;
        let (scans, oldest) = process.metrics.scans.under_way(process.env.clock.now());
        gauge(&mut encoder, "meridian_node_scans_under_way", "Reads of a shard that are in progress", scans)?;
        let help = "How long the oldest of them has been";
        encoder
            .encode_descriptor("meridian_node_oldest_scan_seconds", help, None, MetricType::Gauge)?
            .encode_gauge(&oldest.as_secs_f64())?;
        gauge(&mut encoder, "meridian_node_log_bytes", "Bytes of the log's files", process.raft.log_bytes())?;
        let help = "Time of the cut of the last complete backup; 0 if none is recorded";
        let seconds = catalogue.last_backup().map_or(0, |time| time.nanos() / 1_000_000_000);
        gauge(&mut encoder, "meridian_last_backup_timestamp_seconds", help, u64::try_from(seconds).unwrap_or(0))?;
        let help = "Time of the newest restore point that `backup follow` has reported since the node started, or 0";
        let seconds = self.backups.holds.last_point_seconds.load(std::sync::atomic::Ordering::Relaxed);
        gauge(&mut encoder, "meridian_last_restore_point_timestamp_seconds", help, seconds)?;

        resizes(&mut encoder, &catalogue, process.clock.now())?;
        clock(&mut encoder, &process.clock.report())?;
        let help = "1 while this node has started from an older copy of its directory, and has not caught up";
        gauge(&mut encoder, "meridian_node_rolled_back", help, process.raft.generations().is_rolled_back().into())?;
        log(&mut encoder, &process.raft.log_figures())?;
        let help = "1 for each neighbour that answers this node. A voter of the catalogue has all nodes as neighbours";
        let mut reachable = encoder.encode_descriptor("meridian_node_reachable", help, None, MetricType::Gauge)?;
        for (node, answers) in process.raft.reachable() {
            reachable.encode_family(&[("node", node.to_string())])?.encode_gauge(&u64::from(answers))?;
        }
        groups(&mut encoder, &self.rows())
    }
}

fn gauge(encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str, value: u64) -> fmt::Result {
    encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
}

fn resizes(encoder: &mut DescriptorEncoder<'_>, catalogue: &Catalogue, now: Timestamp) -> fmt::Result {
    gauge(encoder, "meridian_epochs", "Epochs of all placements", catalogue.epochs().len() as u64)?;
    let help = "Resizes that are neither published nor fully cancelled";
    gauge(encoder, "meridian_resizes_pending", help, catalogue.resizes().len() as u64)?;
    let border = catalogue.resizes().values().filter_map(|resize| resize.seal.border).min().unwrap_or(now);
    let nanos = u64::try_from(now.nanos().saturating_sub(border.nanos())).unwrap_or(0);
    let help = "Time since the border of a resize that is sealed and not published; 0 if none has passed";
    gauge(encoder, "meridian_resize_overdue_seconds", help, nanos.div_ceil(1_000_000_000))
}

fn clock(encoder: &mut DescriptorEncoder<'_>, report: &v1::NodeClock) -> fmt::Result {
    let mut seconds = |name: &str, help: &str, nanos: i64| {
        encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&(nanos as f64 / 1e9))
    };
    let help = "How far this node's clock is ahead of the time on which most nodes agree";
    seconds("meridian_node_clock_offset_seconds", help, report.offset)?;
    let help = "Jump of the cluster's time that retention has not followed yet";
    seconds("meridian_node_clock_jump_seconds", help, report.time.saturating_sub(report.steady))
}

fn log(encoder: &mut DescriptorEncoder<'_>, figures: &LogFigures) -> fmt::Result {
    let bounds = LogFigures::BOUNDS.iter().map(std::time::Duration::as_secs_f64).chain([f64::INFINITY]);
    let buckets: Vec<(f64, u64)> = bounds.zip(figures.commits).collect();
    let help = "Time of a group commit of the log, from the first byte to the end of the sync";
    encoder
        .encode_descriptor("meridian_node_log_commit_seconds", help, None, MetricType::Histogram)?
        .encode_histogram::<NoLabelSet>(figures.took.as_secs_f64(), figures.commits.iter().sum(), &buckets, None)?;
    let help = "Bytes of group commits of the log";
    encoder
        .encode_descriptor("meridian_node_log_written_bytes", help, None, MetricType::Counter)?
        .encode_counter::<NoLabelSet, _, u64>(&figures.bytes, None)
}

fn groups(encoder: &mut DescriptorEncoder<'_>, rows: &[GroupRow]) -> fmt::Result {
    let index = |index: Option<LogIndex>| index.map_or(0, |index| index.0);
    let mut family = |name: &str, help: &str, value: &dyn Fn(&GroupRow) -> u64| -> fmt::Result {
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        rows.iter().try_for_each(|row| metric.encode_family(&[("group", &*row.name)])?.encode_gauge(&value(row)))
    };
    family("meridian_group_leader", "1 where this node leads the group", &|row| {
        u64::from(row.status.role == "leader")
    })?;
    family("meridian_group_has_leader", "1 where this replica knows a leader", &|row| {
        u64::from(row.status.leader.is_some())
    })?;
    family("meridian_group_has_majority", "1 where so many voters answer that they can elect a leader", &|row| {
        u64::from(row.has_majority)
    })?;
    family(
        "meridian_group_copies_missing",
        "On the leader: voters that do not answer, and replicas still filled",
        &|row| {
            if row.status.role == "leader" { row.missing as u64 } else { 0 }
        },
    )?;
    family("meridian_group_term", "Term of the group", &|row| row.status.term)?;
    family("meridian_group_last_index", "Last entry in the log", &|row| index(row.status.last))?;
    family("meridian_group_committed_index", "Last entry known committed", &|row| index(row.status.committed))?;
    family("meridian_group_applied_index", "Last entry applied", &|row| index(row.status.applied))?;
    family("meridian_group_flushed_index", "Last entry whose effect is in files", &|row| index(row.status.snapshot))?;
    family("meridian_group_purged_index", "Last entry removed from the log", &|row| index(row.status.purged))?;
    family("meridian_group_log_bytes", "Bytes of entries in the log", &|row| row.log_bytes)?;
    let help = "On the leader: entries that a replica is not known to have";
    let mut metric =
        encoder.encode_descriptor("meridian_group_replication_lag_entries", help, None, MetricType::Gauge)?;
    for row in rows {
        for (replica, last) in &row.status.replication {
            let lag = index(row.status.last).saturating_sub(last.0);
            let node = row.nodes.get(replica).map(NodeId::to_string).unwrap_or_default();
            let labels = [("group", row.name.clone()), ("replica", replica.to_string()), ("node", node)];
            metric.encode_family(&labels)?.encode_gauge(&lag)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use prometheus_client::registry::Registry;

    use super::*;

    #[derive(Debug)]
    struct Log(LogFigures);

    impl Collector for Log {
        fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
            log(&mut encoder, &self.0)
        }
    }

    #[test]
    fn the_histogram_of_group_commits_ends_at_infinity() {
        let mut figures = LogFigures { bytes: 7, took: Duration::from_secs(20), ..LogFigures::default() };
        figures.commits[LogFigures::BOUNDS.len()] = 2;
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Log(figures)));
        let text = meridian_metrics::page(Some(&registry), Default::default(), None).text;
        let has = |line: &str| assert!(text.lines().any(|l| l == line), "{line} in\n{text}");
        has("meridian_node_log_commit_seconds_bucket{le=\"8.192\"} 0");
        has("meridian_node_log_commit_seconds_bucket{le=\"+Inf\"} 2");
        has("meridian_node_log_written_bytes_total 7");
    }
}
