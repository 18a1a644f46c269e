//! Adds up the histories of routers and nodes to the series that the overview of the console draws. Pure.

use meridian_client::LoadHistory;
use meridian_proto::v1;
use meridian_types::{Failure, Timestamp};
use serde::Serialize;
use utoipa::ToSchema;

use crate::metrics::quantile_seconds;

type Report = (v1::ProcessRef, Result<v1::ProcessReport, Failure>);

/// The load of the cluster. Each list of numbers has a value for each step, or null where there is none.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LoadOverview {
    /// End of the first step, in seconds since 1970.
    start: i64,
    /// Length of a step.
    step_seconds: i64,
    /// Number of routers whose requests are counted.
    routers: usize,
    /// Field values that were acknowledged.
    points_per_second: Vec<Option<f64>>,
    /// Queries that ended, including those of rules, tasks and continuous queries.
    queries_per_second: Vec<Option<f64>>,
    /// Requests that were wholly or partly invalid, or not allowed.
    rejected_per_second: Vec<Option<f64>>,
    /// Requests that the cluster could not serve, or whose outcome is unknown.
    failed_per_second: Vec<Option<f64>>,
    /// Median duration of writes.
    write_p50_seconds: Vec<Option<f64>>,
    /// 99th percentile of the duration of writes.
    write_p99_seconds: Vec<Option<f64>>,
    /// Median duration of queries.
    query_p50_seconds: Vec<Option<f64>>,
    /// 99th percentile of the duration of queries.
    query_p99_seconds: Vec<Option<f64>>,
    /// The nodes that have answered, in the order of their ids.
    nodes: Vec<NodeLoad>,
    /// Names of the nodes and routers that have not.
    unanswered: Vec<String>,
}

/// The disk and the memory of one node.
#[derive(Debug, Serialize, ToSchema)]
struct NodeLoad {
    /// Such as `n1`.
    id: String,
    /// Used bytes of the volume that has its data directory.
    disk_bytes: Vec<Option<u64>>,
    /// Size of that volume.
    disk_total_bytes: Option<u64>,
    /// Resident memory of its process.
    memory_bytes: Vec<Option<u64>>,
    /// Memory limit of the node.
    memory_limit_bytes: Option<u64>,
}

impl LoadOverview {
    pub(super) fn new(now: Timestamp, mut routers: Vec<Report>, mut nodes: Vec<Report>) -> Self {
        // A router may not have taken the sample of a step that has only just ended, and its part would be missing.
        let end = LoadHistory::step_at(now.saturating_add(-500_000_000));
        let start = end - (LoadHistory::SAMPLES_MAX as i64 - 1) * LoadHistory::STEP_SECONDS;
        nodes.sort_by_key(|(process, _)| process.node);
        routers.sort_by(|one, other| one.0.name.cmp(&other.0.name));
        let silent = nodes.iter().chain(&routers).filter(|(_, report)| report.is_err());
        let histories = Vec::from_iter(routers.iter().filter_map(|(_, report)| report.as_ref().ok()));
        let steps = by_step(start, histories.iter().flat_map(|report| &report.load));
        let rate = |count: fn(&v1::LoadSample) -> f64| {
            let of_sample = |sample: &&v1::LoadSample| 1e3 * count(sample) / f64::from(sample.duration_ms.max(1));
            steps.iter().map(|step| (!step.is_empty()).then(|| rounded(step.iter().map(of_sample).sum()))).collect()
        };
        let latency = |buckets: fn(&v1::LoadSample) -> &[u64], quantile| {
            let of_step = |step: &Vec<&v1::LoadSample>| quantile_seconds(&added(step, buckets), quantile).map(rounded);
            steps.iter().map(of_step).collect()
        };
        Self {
            start,
            step_seconds: LoadHistory::STEP_SECONDS,
            routers: histories.len(),
            points_per_second: rate(|sample| sample.points as f64),
            queries_per_second: rate(|sample| sample.queries.iter().map(|count| *count as f64).sum()),
            rejected_per_second: rate(|sample| sample.rejected as f64),
            failed_per_second: rate(|sample| sample.failed as f64),
            write_p50_seconds: latency(|sample| &sample.writes, 0.5),
            write_p99_seconds: latency(|sample| &sample.writes, 0.99),
            query_p50_seconds: latency(|sample| &sample.queries, 0.5),
            query_p99_seconds: latency(|sample| &sample.queries, 0.99),
            nodes: nodes.iter().filter_map(|report| NodeLoad::new(start, report)).collect(),
            unanswered: silent.map(|(process, _)| process.name.clone()).collect(),
        }
    }
}

impl NodeLoad {
    fn new(start: i64, (process, report): &Report) -> Option<Self> {
        let samples = &report.as_ref().ok()?.load;
        let (steps, last) = (by_step(start, samples), samples.last());
        Some(Self {
            id: process.name.clone(),
            disk_bytes: steps.iter().map(|step| Some(step.last()?.disk?.used_bytes)).collect(),
            disk_total_bytes: last.and_then(|sample| Some(sample.disk?.total_bytes)),
            memory_bytes: steps.iter().map(|step| Some(step.last()?.memory_bytes)).collect(),
            memory_limit_bytes: last.map(|sample| sample.memory_limit_bytes),
        })
    }
}

/// Sorts samples into the steps from `start` on, and leaves out those of other times.
fn by_step<'a>(start: i64, samples: impl IntoIterator<Item = &'a v1::LoadSample>) -> Vec<Vec<&'a v1::LoadSample>> {
    let mut steps = vec![Vec::new(); LoadHistory::SAMPLES_MAX];
    for sample in samples {
        let index = usize::try_from(sample.time.saturating_sub(start).div_euclid(LoadHistory::STEP_SECONDS));
        if let Some(step) = index.ok().and_then(|index| steps.get_mut(index)) {
            step.push(sample);
        }
    }
    steps
}

/// Adds buckets, since quantiles of different routers cannot be combined.
fn added(samples: &[&v1::LoadSample], buckets: fn(&v1::LoadSample) -> &[u64]) -> Vec<u64> {
    let mut sums: Vec<u64> = Vec::new();
    for counts in samples.iter().map(|sample| buckets(sample)) {
        sums.resize(sums.len().max(counts.len()), 0);
        sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
    }
    sums
}

/// Keeps the answer short. Adding zero removes the sign of `-0.0`, which is the sum of no floats.
fn rounded(value: f64) -> f64 {
    (value * 1e5).round() / 1e5 + 0.0
}

#[cfg(test)]
mod tests {
    use meridian_types::Code;

    use super::*;

    #[test]
    fn routers_are_added_up_and_silent_processes_are_named() {
        let named = |name: &str| v1::ProcessRef { name: name.into(), ..<_>::default() };
        let router = |name, duration_ms, writes: &[u64]| {
            let sample =
                |time| v1::LoadSample { time, duration_ms, points: 100, writes: writes.into(), ..<_>::default() };
            (
                named(name),
                Ok(v1::ProcessReport { load: [i64::MIN, 4_000, i64::MAX].map(sample).into(), ..<_>::default() }),
            )
        };
        let routers = vec![router("a", 5_000, &[0, 0, 95]), router("b", 2_000, &[0, 0, 0, 0, 0, 0, 5])];
        let nodes = vec![(named("n2"), Err(Failure::new(Code::Unreachable, "")))];
        let overview = LoadOverview::new(Timestamp::default().saturating_add(4_001_000_000_000), routers, nodes);
        assert_eq!(overview.points_per_second[718..], [None, Some(70.0)]);
        assert_eq!(overview.points_per_second.iter().flatten().count(), 1);
        assert_eq!(overview.queries_per_second[719].map(f64::is_sign_positive), Some(true));
        assert_eq!((overview.write_p50_seconds[719], overview.write_p99_seconds[719]), (Some(0.00017), Some(0.00075)));
        assert_eq!((overview.routers, overview.unanswered), (2, vec!["n2".to_owned()]));
    }
}
